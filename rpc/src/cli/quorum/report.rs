//! The state of one wallet's quorum as text.

use super::advice;
use super::view::View;
use crate::cli::format::{ago, count};
use crate::cli::node::{is_set, text};
use crate::json::Value;

impl View<'_> {
    /// `command` completes a command line for this node and wallet.
    pub fn lines(&self, command: &dyn Fn(&str) -> String) -> Vec<String> {
        let members = self.quorum.member("members").as_arr().unwrap_or_default();
        let threshold = self.quorum.member("threshold").as_i64().unwrap_or(0);
        let width =
            members.iter().map(|member| self.label(member).chars().count()).max().unwrap_or(0).max("member".len());
        let mut lines = vec![
            format!(
                "Wallet {}: {threshold} of {} members sign, {}",
                self.quorum.member("wallet").val_str(),
                members.len(),
                self.verdict()
            ),
            format!(
                "Epoch {}, fingerprint {}, this node at block {}",
                self.quorum.member("epoch").val_str(),
                self.quorum.member("fingerprint").val_str(),
                self.height
            ),
            String::new(),
            format!(
                "{:>3}  {:<width$}  {:<9} {:>9} {:>7} {:>8}  {:<13}  {:<8} {:>8}  seen",
                "", "member", "state", "block", "behind", "ping ms", "link", "version", "protocol"
            ),
        ];
        lines.extend(members.iter().map(|member| self.member_line(member, width)));
        lines.push(String::new());
        lines.extend(self.refuses().map(|why| format!("This node signs nothing: {why}")));
        lines.extend(
            members
                .iter()
                .filter(|member| !member.member("refuses").is_null() && state(member) != "ahead")
                .map(|member| format!("{} signs nothing: {}", self.name(member), text(member, "refuses"))),
        );
        lines.extend(self.margin_line());
        // The table and the warnings show the other reasons.
        let reasons =
            self.reasons().iter().filter(|reason| !matches!(text(reason, "type"), "member" | "rule_unmeetable"));
        lines.extend(reasons.map(|reason| text(reason, "message").to_owned()));
        lines.extend(self.sync.clone());
        lines.extend(advice::who_is_behind(self));
        lines.extend(self.missing_link_lines(members));
        lines.extend(self.backup_line());
        lines.extend(advice::taproot_only_members(self));
        let warnings = self.quorum.member("warnings").as_arr().unwrap_or_default();
        lines.extend(warnings.iter().map(|warning| format!("Warning: {}", warning.val_str())));
        if let Some(checklist) =
            self.checklist.filter(|checklist| !checklist.is_done() && !is_set(self.quorum, "removed"))
        {
            lines.push("Checklist:".to_owned());
            lines.extend(checklist.lines());
        }
        let steps = advice::next_steps(self, command);
        lines.extend((!steps.is_empty()).then(|| "Next:".to_owned()));
        lines.extend(steps);
        lines.push(format!("Sessions under way: {}", if self.sessions.is_empty() { "none" } else { "" }).trim().into());
        lines.extend(self.sessions.iter().map(|session| self.session_line(session)));
        if let Some(progress) = self.scanning.member("progress").as_f64() {
            let seconds = self.scanning.member("duration").val_str();
            lines.push(format!("Rescan: {:.1} % after {seconds} s", progress * 100.0));
        }
        lines
    }

    fn verdict(&self) -> String {
        let health = self.quorum.member("health");
        let words = match text(health, "state") {
            "" => return "no verdict: the node runs an earlier release than this keyless-cli".to_owned(),
            "can_sign" => "it can sign",
            "limited" => "it cannot sign every payment",
            "others_only" => "the others can sign, this node cannot",
            "frozen" => "it is frozen",
            "cannot_sign" if is_set(self.quorum, "behind") => "this node cannot sign with the others",
            "cannot_sign" if health.member("ready").as_i64() < self.quorum.member("threshold").as_i64() => {
                "too few members are ready to sign"
            }
            _ => text(health, "summary"),
        };
        format!("{} ready: {words}", text(health, "ready"))
    }

    fn margin_line(&self) -> Option<String> {
        let health = self.quorum.member("health");
        let (members, shares) = (health.member("can_lose").as_i64()?, health.member("spare_shares").as_i64()?);
        Some(format!("Can lose {} now; {}", count(members, "more member"), count(shares, "spare share")))
    }

    /// The member's name, or else its whole peer ID.
    fn label(&self, member: &Value) -> String {
        self.members.named(text(member, "peerid")).unwrap_or_else(|| text(member, "peerid").to_owned())
    }

    /// Pairs of other members without a link, and members that others reach but this node does not.
    fn missing_link_lines(&self, members: &[Value]) -> Vec<String> {
        let id = |peer: &Value| peer.member("peerid").val_str().to_owned();
        let listed = |peer: &Value, key: &str, other: &Value| {
            let names = |entry: &Value| entry.val_str() == id(other) || id(entry) == id(other);
            peer.member(key).as_arr().unwrap_or_default().iter().any(names)
        };
        let peers: Vec<&Value> = members.iter().filter_map(|member| self.peer(member)).collect();
        let mut lines = Vec::new();
        for (index, peer) in peers.iter().enumerate() {
            let name = self.name(peer);
            let unlinked = peers.iter().skip(index + 1).filter(|other| listed(peer, "missing_links", other));
            lines.extend(unlinked.map(|other| format!("No link between {name} and {}", self.name(other))));
            if peer.member("online").as_bool() == Some(false)
                && let Some(witness) = peers.iter().find(|other| listed(other, "peer_links", peer))
            {
                lines.push(format!("No link between this node and {name}, which {} reaches", self.name(witness)));
            }
        }
        lines
    }

    /// `None` for a node that does not report backups.
    fn backup_line(&self) -> Option<String> {
        let outdated = self.quorum.member("backup_outdated").as_bool()?;
        Some(match self.quorum.member("last_backup_epoch").as_i64() {
            Some(epoch) => format!("Last backup: epoch {epoch} ({})", if outdated { "outdated" } else { "current" }),
            None => "Last backup: none".to_owned(),
        })
    }

    /// Why this node's share signs nothing.
    fn refuses(&self) -> Option<&str> {
        let why = self.quorum.member("refuses");
        (!why.is_null()).then(|| why.val_str())
    }

    fn peer(&self, member: &Value) -> Option<&Value> {
        self.members.other(text(member, "peerid"))
    }

    fn member_line(&self, member: &Value, width: usize) -> String {
        let own = member.member("self").as_bool().unwrap_or(false);
        let blocks = member.member("blocks").as_i64();
        let best = self.others().filter_map(|other| other.member("blocks").as_i64()).fold(self.height, i64::max);
        let behind = blocks.map_or_else(|| "-".to_owned(), |blocks| (best - blocks).max(0).to_string());
        let peer = self.peer(member).unwrap_or(&Value::Null);
        let link = peer.member("link");
        let ping = or_dash(if link.is_null() { peer.member("latency_ms") } else { link.member("round_trip_ms") });
        let route = match link.member("via").val_str() {
            "" => or_dash(link.member("type")).to_owned(),
            relay => format!("via {}", self.members.short(relay)),
        };
        let (version, protocol) = (or_dash(peer.member("software_version")), or_dash(peer.member("version")));
        let seen = match (own, member.member("lastseen").as_i64()) {
            (true, _) => "this node".to_owned(),
            (false, Some(seen)) => ago(self.now - seen),
            (false, None) if is_set(member, "online") => "now".to_owned(),
            (false, None) => "never".to_owned(),
        };
        format!(
            "{:>3}  {:<width$}  {:<9} {:>9} {behind:>7} {ping:>8}  {route:<13}  {version:<8} {protocol:>8}  {seen}",
            member.member("index").val_str(),
            self.label(member),
            state(member),
            blocks.map_or_else(|| "-".to_owned(), |blocks| blocks.to_string()),
        )
    }

    fn session_line(&self, session: &Value) -> String {
        let age = session.member("started").as_i64().map_or(0, |started| (self.now - started).max(0));
        let mut line = format!(
            "  {} ({}), {age} s, coordinated by {}",
            session.member("kind").val_str(),
            session.member("state").val_str(),
            self.members.short(text(session, "coordinator")),
        );
        let waiting = self.members.list(session.member("waiting_for"));
        if !waiting.is_empty() {
            line.push_str(&format!(", waits for {waiting}"));
        }
        let txid = session.member("txid").val_str();
        if !txid.is_empty() {
            line.push_str(&format!(", transaction {txid}"));
        }
        if let Some(obstacle) = session.member("obstacle").member("message").as_str() {
            line.push_str(&format!(". {obstacle}"));
        }
        line
    }
}

/// The table's word for a member's state.
fn state(member: &Value) -> &str {
    match text(member, "state") {
        // A node of 0.2.0 or earlier gives no state.
        "" if is_set(member, "suspended") => "suspended",
        "" if !member.member("refuses").is_null() => "refuses",
        "" if member.member("share").as_bool() == Some(false) => "no share",
        "" if is_set(member, "online") => "online",
        "" => "offline",
        "ready" => "online",
        "banned" => "excluded",
        "no_share" => "no share",
        other => other,
    }
}

fn or_dash(value: &Value) -> &str {
    if value.is_null() { "-" } else { value.val_str() }
}
