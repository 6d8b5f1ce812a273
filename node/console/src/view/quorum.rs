//! A wallet's quorum as this node sees it: the state of each member and link, and the sessions in progress.

use maud::{Markup, html};
use serde_json::Value;

use super::member::{chip, prose};
use crate::json::Fields as _;
use crate::markup::format::{capitalized, relative_time, round_trip};
use crate::markup::{Tone, badge, banner, card, hidden, table};
use crate::node::CallResult;
use crate::page::Page;

pub struct Quorum {
    /// The result of `getquoruminfo`.
    pub info: Value,
    /// The result of `enumeratecosigners`.
    pub cosigners: Value,
    /// The result of `getwalletinfo`.
    pub wallet: Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    Ready,
    Offline,
    Suspended,
    Banned,
    Locked,
    Refuses,
    NoShare,
}

impl MemberState {
    pub fn describe(self) -> (Tone, &'static str) {
        match self {
            Self::Ready => (Tone::Good, "Online"),
            Self::Offline => (Tone::Bad, "Offline"),
            Self::Suspended => (Tone::Warn, "Suspended"),
            Self::Banned => (Tone::Bad, "Banned"),
            Self::Locked => (Tone::Warn, "Locked"),
            Self::Refuses => (Tone::Warn, "Not signing"),
            Self::NoShare => (Tone::Bad, "No share"),
        }
    }
}

/// The connection between two members.
#[derive(Debug, PartialEq)]
pub enum Link {
    /// `route` is "direct", "relayed", "tor" or "proxy", or "" between two other members.
    Up {
        route: String,
        round_trip_ms: Option<f64>,
    },
    Down,
    /// Neither end reports on it.
    Unknown,
}

impl Link {
    pub fn label(&self) -> String {
        match self {
            Self::Up { route, round_trip_ms } => {
                let time = round_trip_ms.map_or_else(|| "connected".to_owned(), round_trip);
                if matches!(route.as_str(), "" | "direct") { time } else { format!("{time}, {route}") }
            }
            Self::Down => "no link".to_owned(),
            Self::Unknown => "unknown".to_owned(),
        }
    }
}

impl Quorum {
    /// `None` for a watch-only wallet.
    pub async fn load(page: &Page) -> CallResult<Option<Self>> {
        page.require_wallet().await?;
        let wallet = page.rpc.get("getwalletinfo").await?;
        if !wallet["quorum"].is_object() {
            return Ok(None);
        }
        let (info, cosigners) = (page.rpc.get("getquoruminfo").await?, page.rpc.get("enumeratecosigners").await?);
        Ok(Some(Self { info, cosigners, wallet }))
    }

    pub fn members(&self) -> &[Value] {
        self.info["members"].items()
    }

    pub fn threshold(&self) -> i64 {
        self.info["threshold"].int()
    }

    pub fn is_embedded(&self) -> bool {
        self.info["devquorum"].is_true()
    }

    pub fn is_encrypted(&self) -> bool {
        !self.wallet["unlocked_until"].is_null()
    }

    pub fn is_locked(&self) -> bool {
        self.wallet["unlocked_until"] == 0
    }

    /// Whether the wallet is frozen on this node.
    pub fn is_frozen(&self) -> bool {
        self.info["warning_details"].items().iter().any(|warning| warning["type"] == "wallet_frozen")
    }

    /// The member's row in `enumeratecosigners`, or null.
    pub fn cosigner(&self, member: &Value) -> &Value {
        self.cosigners.items().iter().find(|peer| peer["peerid"] == member["peerid"]).unwrap_or(&Value::Null)
    }

    /// Why a member that is online will not sign.
    pub fn refusal<'a>(&'a self, member: &'a Value) -> Option<&'a str> {
        if member["self"].is_true() { self.info["refuses"].as_str() } else { member["refuses"].as_str() }
    }

    pub fn state(&self, member: &Value) -> MemberState {
        if member["suspended"].is_true() {
            MemberState::Suspended
        } else if !member["online"].is_true() {
            MemberState::Offline
        } else if self.cosigner(member)["banned"].is_true() {
            MemberState::Banned
        } else if member["self"].is_true() && self.is_locked() {
            MemberState::Locked
        } else if member["share"] == false {
            MemberState::NoShare
        } else if self.refusal(member).is_some() {
            MemberState::Refuses
        } else {
            MemberState::Ready
        }
    }

    pub fn ready(&self) -> i64 {
        self.members().iter().map(|member| i64::from(self.state(member) == MemberState::Ready)).sum()
    }

    /// Whether a payment can be signed now.
    pub fn verdict(&self) -> (Tone, &'static str) {
        let own = self.members().iter().find(|member| member["self"].is_true());
        if self.ready() < self.threshold() {
            (Tone::Bad, if self.is_frozen() { "Frozen" } else { "Cannot sign" })
        } else if own.is_some_and(|own| self.state(own) != MemberState::Ready) {
            (Tone::Warn, "Only the others can sign")
        } else {
            (Tone::Good, "Can sign")
        }
    }

    /// Whether this member's share has a current and verified backup.
    pub fn backup_state(&self) -> (Tone, String) {
        match (self.info["last_backup_epoch"].as_i64(), self.info["backup_outdated"].is_true()) {
            (None, _) => (Tone::Warn, "This share has no backup.".to_owned()),
            (Some(epoch), true) => (Tone::Warn, format!("The backup of epoch {epoch} is outdated.")),
            (Some(epoch), false) if !self.info["backup_verified"].is_true() => {
                (Tone::Warn, format!("The backup of epoch {epoch} is current, but not verified."))
            }
            (Some(epoch), false) => (Tone::Good, format!("The backup of epoch {epoch} is current.")),
        }
    }

    /// The wallet's warnings. Those about the backup are left out: they name commands, and the pages show its state.
    pub fn warning_banners(&self, page: &Page) -> Markup {
        html! {
            @for warning in self.info["warning_details"].items() {
                @let message = prose(page, warning["message"].text());
                @match warning["type"].text() {
                    "backup_outdated" | "backup_unverified" => {}
                    "departed_members" | "disk_unwritable" | "wallet_frozen" => { (banner(Tone::Bad, message)) }
                    _ => { (banner(Tone::Warn, message)) }
                }
            }
        }
    }

    pub fn link(&self, a: &Value, b: &Value) -> Link {
        if self.is_embedded() {
            return Link::Up { route: String::new(), round_trip_ms: None };
        }
        if a["self"].is_true() || b["self"].is_true() {
            let peer = self.cosigner(if a["self"].is_true() { b } else { a });
            let round_trip_ms = peer["link"]["round_trip_ms"].as_f64().or(peer["latency_ms"].as_f64());
            let route = peer["link"]["type"].text().to_owned();
            return if peer["online"].is_true() { Link::Up { route, round_trip_ms } } else { Link::Down };
        }
        let ends = [(self.cosigner(a), &b["peerid"]), (self.cosigner(b), &a["peerid"])];
        if ends.iter().any(|(peer, other)| peer["missing_links"].items().contains(other)) {
            return Link::Down;
        }
        let mut reports = ends
            .iter()
            .flat_map(|(peer, other)| peer["peer_links"].items().iter().filter(move |link| link["peerid"] == **other));
        match reports.next() {
            Some(link) => Link::Up { route: String::new(), round_trip_ms: link["round_trip_ms"].as_f64() },
            None if ends.iter().any(|(peer, _)| peer["peer_links"].is_array()) => Link::Down,
            None => Link::Unknown,
        }
    }
}

/// The sessions in progress for the page's wallet, or nothing if there are none.
pub async fn sessions(page: &Page) -> Markup {
    let all = page.rpc.get("listsigningsessions").await.unwrap_or_default();
    let is_open = |session: &&Value| !matches!(session["state"].text(), "done" | "failed");
    let open: Vec<&Value> = all.items().iter().filter(is_open).collect();
    // A payment's row stands for its signing session, and address leases need nobody's attention.
    let is_paid_by = |session: &Value, other: &Value| other["kind"] == "payment" && other["txid"] == session["txid"];
    let shown = |session: &&&Value| match session["kind"].text() {
        "lease" => false,
        "transaction" => !open.iter().any(|other| is_paid_by(session, other)),
        _ => true,
    };
    let rows: Vec<Markup> = open.iter().filter(shown).map(|session| session_row(page, session)).collect();
    html! {
        @if !rows.is_empty() {
            (card("In progress", table(&["Session", "State", "Waiting for", "Started", ">Action"], html! {
                @for row in &rows { (row) }
            })))
        }
    }
}

fn session_row(page: &Page, session: &Value) -> Markup {
    let id = session["id"].text();
    let kind = match session["kind"].text() {
        "keygeneration" => "Creating a wallet",
        "redeal" => "Changing shares",
        "change" => "Change awaiting approval",
        "message" => "Signing a message",
        "transaction" => "Signing a transaction",
        other => &capitalized(other),
    };
    html! {
        tr id={ "session-" (id) } {
            td { strong { (kind) } }
            td { (badge(Tone::Plain, &capitalized(session["state"].text()))) }
            td { @for member in session["waiting_for"].items() { (chip(page, member.text())) " " } }
            td.muted { (relative_time(session["started"].int())) }
            td.right {
                @if session["kind"] == "payment" {
                    a.button.small href=(page.url_with("/send/status", &[("id", id)])) { "View" }
                } @else if page.rpc.is_administrator() || matches!(session["kind"].text(), "transaction" | "message") {
                    (page.post("/sessions/abort", "", html! { (hidden("id", id)) button.small { "Abort" } }))
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn links_and_the_verdict_follow_the_reports() {
        let member = |id: &str, online: bool| json!({"peerid": id, "self": id == "a", "online": online, "share": true});
        let members = [member("a", true), member("b", true), member("c", true), member("d", false), member("e", false)];
        let mut quorum = Quorum {
            info: json!({"threshold": 3, "members": members}),
            cosigners: json!([
                {"peerid": "b", "online": true, "link": {"type": "relayed", "round_trip_ms": 41.2},
                 "peer_links": [{"peerid": "c", "round_trip_ms": 7}]},
                {"peerid": "c", "online": true, "latency_ms": 0.4},
                {"peerid": "d", "online": false},
                {"peerid": "e", "online": false},
            ]),
            wallet: json!({}),
        };
        let links = [(0, 1), (2, 0), (0, 3), (2, 1), (1, 3), (3, 4)];
        let labels = links.map(|(a, b): (usize, usize)| quorum.link(&members[a], &members[b]).label());
        assert_eq!(labels, ["41 ms, relayed", "<1 ms", "no link", "7 ms", "no link", "unknown"]);
        assert_eq!(quorum.verdict().0, Tone::Good);
        quorum.wallet = json!({"unlocked_until": 0});
        assert_eq!((quorum.ready(), quorum.verdict().0), (2, Tone::Bad));
    }
}
