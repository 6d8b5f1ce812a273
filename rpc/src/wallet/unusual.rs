//! What is unusual about a payment, by this member's own ledger, address book and record of requests.
//!
//! The ledger and the address book are read through indexes, and all of the history counts. So do the records of the
//! wallet's predecessors and successors, but they only add findings: a thief may have held a retired key.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bitcoin::{Amount, Network, Script, ScriptBuf, Transaction, TxOut, Txid};
use keyless_api::payments::{Finding, OtherRequest, SingledOut, Unusual};
use tss_wallet::text::escape_controls;
use tss_wallet::wallet::ledger::{AddressEnds, Lookalikes};

use super::backend::{Ledger, Payment, RequestCourse, RequestState, Result, WalletHandle};
use super::params::address_text;
use super::relatives::{self, Relative};
use super::replacements::{is_live, spenders};
use super::select;
use crate::backend::Ctx;

/// How many addresses of one name are considered.
const MAX_NAMESAKES: usize = 64;
/// An identical payment is recent for about two weeks.
const RECENT_BLOCKS: i64 = 2_016;
const SHOWN_NAME_CHARACTERS: usize = 40;
/// How many of a wallet's newest requests are compared.
const COMPARED_REQUESTS: u64 = 100;
/// The record of a request lists no more recipients than this.
const RECORDED_RECIPIENTS: usize = 100;

/// Ways to pay twice that the ledger cannot show: a request that still waits, a gap in the history, and another wallet of the
/// treasury.
#[derive(Default)]
pub(super) struct OutsideLedger {
    /// Each with the name of its wallet, if that is a relative.
    requests: Vec<(Option<String>, RequestCourse)>,
    has_gap: bool,
    relatives: Vec<Relative>,
}

impl OutsideLedger {
    pub(super) async fn read(ctx: &Ctx, wallet: &dyn WalletHandle) -> Self {
        let (mut outside, relatives) = (Self::default(), relatives::of(ctx, wallet).await);
        outside.add(None, wallet).await;
        for relative in &relatives {
            if let Some(other) = &relative.wallet {
                outside.add(Some(&relative.name), other.as_ref()).await;
            }
        }
        Self { relatives, ..outside }
    }

    async fn add(&mut self, name: Option<&str>, wallet: &dyn WalletHandle) {
        // A wallet without a share has no requests.
        let requests = wallet.request_courses(false, COMPARED_REQUESTS, 0).await.unwrap_or_default();
        self.requests.extend(requests.into_iter().map(|request| (name.map(str::to_owned), request)));
        self.has_gap |= wallet.balance_warning().is_some();
    }

    /// Whether a request for this very transaction waits.
    pub(super) fn is_waiting(&self, txid: Txid) -> bool {
        self.requests.iter().any(|(_, request)| request.state == RequestState::Waiting && request.txid == Some(txid))
    }

    /// A finding without its message, about the first wanted request with the same payments.
    fn same_request(
        &self,
        kind: Unusual,
        payments: &[Payment],
        is_wanted: impl Fn(bool, &RequestCourse) -> bool,
    ) -> Option<Finding> {
        let wanted = output_set(payments);
        let (wallet, same) = self.requests.iter().find(|(wallet, request)| {
            let recorded = output_set(&request.payments);
            is_wanted(wallet.is_some(), request)
                && (recorded == wanted
                    || (request.payments.len() >= RECORDED_RECIPIENTS && recorded.is_subset(&wanted)))
        })?;
        let RequestCourse { id, coordinator, user, asked, .. } = same.clone();
        let request = Some(OtherRequest { id, coordinator, user, asked });
        Some(Finding { kind, request, wallet: wallet.clone(), ..Finding::default() })
    }

    fn also_waiting(&self, txid: Txid, payments: &[Payment]) -> Option<Finding> {
        let is_other =
            |_, request: &RequestCourse| request.state == RequestState::Waiting && request.txid != Some(txid);
        let found = self.same_request(Unusual::AlsoWaiting, payments, is_other)?;
        let place = found.wallet.as_ref().map(|name| format!(" of the wallet \"{name}\"")).unwrap_or_default();
        let message = format!("The same payment is waiting in another request{place}. Approving both can pay twice.");
        Some(Finding { message, ..found })
    }

    /// The wallet's own rejections are shown with each request, as its earlier answers.
    fn rejected_in_relative(&self, payments: &[Payment]) -> Option<Finding> {
        let is_rejected = |in_relative, request: &RequestCourse| in_relative && request.state == RequestState::Rejected;
        let found = self.same_request(Unusual::Rejected, payments, is_rejected)?;
        let message =
            format!("The same payment was rejected in the wallet \"{}\". Find out why.", found.wallet.as_ref()?);
        Some(Finding { message, ..found })
    }

    fn incomplete_history(&self) -> Option<Finding> {
        let wallet = self.relatives.iter().find(|other| other.wallet.is_none()).map(|other| other.name.clone());
        let cause = match &wallet {
            Some(name) => format!("The wallet \"{name}\" of this treasury is not loaded, so this node"),
            None if self.has_gap => "This node's history may be incomplete, so it".to_owned(),
            None => return None,
        };
        let message = format!("{cause} can miss a repeated payment or a lookalike address.");
        Some(Finding { wallet, ..finding(Unusual::IncompleteHistory, message, Vec::new()) })
    }
}

fn output_set(payments: &[Payment]) -> BTreeSet<(&Script, Amount)> {
    payments.iter().map(|paid| (paid.script.as_script(), paid.amount)).collect()
}

/// What one wallet's records say about a new payment.
#[derive(Default)]
struct Past {
    /// The name of the wallet, if it is a relative.
    wallet: Option<String>,
    /// Those of the recipients, of their namesakes and of their lookalikes that a payment has reached or still can.
    paid: BTreeSet<ScriptBuf>,
    /// The latest payment of the same amounts to the same addresses, and its time.
    repeated: Option<(Txid, u64)>,
    /// The saved addresses of each recipient's name.
    namesakes: BTreeMap<String, Vec<ScriptBuf>>,
    /// The saved addresses that may look like a recipient's.
    near: BTreeSet<ScriptBuf>,
    /// The recipients that are this wallet's own addresses.
    own: Vec<ScriptBuf>,
}

impl Past {
    /// `wanted` is sorted. `names` are those of its recipients.
    fn read(ledger: &dyn Ledger, tx: &Transaction, wanted: &[(&Script, Amount)], names: &Names<'_>) -> Self {
        let recipients = || wanted.iter().map(|(script, _)| *script);
        let named = |name: &String| (name.clone(), ledger.recipients_named(name, MAX_NAMESAKES));
        let namesakes = BTreeMap::from_iter(names.values().flatten().map(named));
        // A transaction that spends one of the same coins cannot pay beside this one.
        let rivals: BTreeSet<Txid> =
            tx.input.iter().flat_map(|input| ledger.spenders(&input.previous_output)).collect();
        let scripts = Vec::from_iter(recipients().chain(namesakes.values().flatten().map(ScriptBuf::as_script)));
        let mut past = Self::default();
        ledger.outlines_for_payees(wanted, &scripts, &mut |outline| {
            // Anyone can put an address into a deposit or a joint transaction.
            let is_own = outline.own_funding(ledger).is_some_and(|funding| !funding.has_foreign_input);
            if is_own
                && (outline.is_confirmed || ledger.transaction(&outline.txid, false).is_some_and(|tx| is_live(&tx)))
            {
                let all =
                    outline.outputs.iter().map(|TxOut { script_pubkey, value }| (script_pubkey.as_script(), *value));
                let paid = to_others(ledger, all);
                let is_recent = || ledger.confirmations(&outline.txid).is_some_and(|depth| depth <= RECENT_BLOCKS);
                if past.repeated.is_none() && paid == wanted && !rivals.contains(&outline.txid) && is_recent() {
                    past.repeated = Some((outline.txid, outline.time));
                }
                past.paid.extend(paid.into_iter().map(|(script, _)| script.to_owned()));
            }
            ControlFlow::Continue(())
        });
        let near = recipients().flat_map(|script| ledger.book_neighbours(script)).collect();
        let own = recipients().filter(|script| ledger.is_mine(script)).map(Script::to_owned).collect();
        Self { namesakes, near, own, ..past }
    }

    fn repeated(&self, recipients: usize) -> Option<Finding> {
        let (txid, time) = self.repeated?;
        let what = if recipients == 1 { "The same amount was paid to this address" } else { "The same list was paid" };
        let place = self.wallet.as_ref().map(|name| format!(", from the wallet \"{name}\"")).unwrap_or_default();
        let found = finding(Unusual::Repeated, format!("{what} recently{place}. This pays it again."), Vec::new());
        Some(Finding { txid: Some(txid.to_string()), time: Some(time), wallet: self.wallet.clone(), ..found })
    }

    /// For the records of a predecessor: whether it is paid.
    fn retired_key(&self, network: Network) -> Option<Finding> {
        let name = self.wallet.as_ref().filter(|_| !self.own.is_empty())?;
        let addresses = self.own.iter().filter_map(|script| address_text(script, network));
        let message = format!("This pays the retired wallet \"{name}\", whose key may have leaked.");
        let found = finding(Unusual::RetiredKey, message, addresses.map(alone).collect());
        Some(Finding { wallet: Some(name.clone()), ..found })
    }
}

fn alone(address: String) -> SingledOut {
    SingledOut { address, ..SingledOut::default() }
}

/// The outputs that pay someone else, sorted.
fn to_others<'a>(
    ledger: &dyn Ledger,
    outputs: impl Iterator<Item = (&'a Script, Amount)>,
) -> Vec<(&'a Script, Amount)> {
    let mut paid = Vec::from_iter(outputs.filter(|(script, _)| !script.is_op_return() && !ledger.is_mine(script)));
    paid.sort_unstable();
    paid
}

/// The payer's name for each recipient, and its label.
type Names<'a> = BTreeMap<&'a Script, Vec<String>>;

fn finding(kind: Unusual, message: String, recipients: Vec<SingledOut>) -> Finding {
    Finding { kind, message, recipients, ..Finding::default() }
}

/// The recipients that this wallet has not paid before.
struct Newcomers<'a> {
    network: Network,
    /// The records of the wallet and of its relatives.
    records: &'a [Past],
    scripts: BTreeSet<&'a Script>,
}

impl Newcomers<'_> {
    fn address(&self, script: &Script) -> Option<String> {
        address_text(script, self.network)
    }

    fn was_paid(&self, script: &Script) -> bool {
        self.records.iter().any(|past| past.paid.contains(script))
    }

    fn beside(&self, script: &Script, known: &Script) -> Option<SingledOut> {
        let (known_address, known_paid) = (self.address(known), Some(self.was_paid(known)));
        Some(SingledOut { address: self.address(script)?, known_address, known_paid })
    }

    fn with_known_names(&self, names: &Names<'_>) -> Option<Finding> {
        let moved = |script: &&Script| {
            names.get(*script)?.iter().find_map(|name| {
                let namesakes = self.records.iter().filter_map(|past| past.namesakes.get(name)).flatten();
                let others = namesakes.filter(|other| !self.scripts.contains(other.as_script()));
                Some((name, self.beside(script, others.max_by_key(|other| self.was_paid(other))?)?))
            })
        };
        let (names, rows): (Vec<&String>, Vec<SingledOut>) = self.scripts.iter().filter_map(moved).unzip();
        let first: String = escape_controls(names.first()?).chars().take(SHOWN_NAME_CHARACTERS).collect();
        let subject = match (names.len() - 1, any_paid(&rows)) {
            (0, true) => format!("\"{first}\" has a new address"),
            (0, false) => format!("\"{first}\" is saved with another address, which was never paid"),
            (others, true) => format!("\"{first}\" and {others} more have new addresses"),
            (others, false) => {
                format!("\"{first}\" and {others} more are saved with other addresses, which were never paid")
            }
        };
        Some(finding(Unusual::NewAddress, format!("{subject}. Check with them by phone."), rows))
    }

    fn like_known_addresses(&self) -> Option<Finding> {
        self.scripts.first()?;
        let (paid, saved) = (self.records.iter().map(|past| &past.paid), self.records.iter().map(|past| &past.near));
        let known = paid.chain(saved).flatten().filter(|script| !self.scripts.contains(script.as_script()));
        let new = Vec::from_iter(self.scripts.iter().copied());
        let lookalikes = Lookalikes::among(new.iter().map(|script| AddressEnds::of(script, self.network)));
        let mut found = BTreeMap::new();
        for script in known {
            let alike = lookalikes.of(AddressEnds::of(script, self.network));
            for row in alike.filter_map(|position| self.beside(new[position], script)) {
                found.entry(row.address.clone()).or_insert(row);
            }
        }
        let rows = Vec::from_iter(found.into_values());
        let subject = match (rows.len(), any_paid(&rows)) {
            (0, _) => return None,
            (1, true) => "An address looks like a known one, but differs".to_owned(),
            (1, false) => "An address looks like a saved one that was never paid, but differs".to_owned(),
            (several, true) => format!("{several} addresses look like known ones, but differ"),
            (several, false) => format!("{several} addresses look like saved ones that were never paid, but differ"),
        };
        Some(finding(Unusual::Lookalike, format!("{subject}. Compare every character."), rows))
    }

    fn first_payments(&self, recipients: usize, has_relatives: bool) -> Option<Finding> {
        let whom = match self.scripts.len() {
            0 => return None,
            _ if recipients == 1 => "this address".to_owned(),
            new => format!("{new} of {recipients} addresses"),
        };
        let payer = if has_relatives { " from this wallet" } else { "" };
        let rows = self.scripts.iter().filter_map(|script| self.address(script)).map(alone);
        Some(finding(Unusual::FirstPayment, format!("First payment{payer} to {whom}."), rows.collect()))
    }
}

fn any_paid(rows: &[SingledOut]) -> bool {
    rows.iter().any(|row| row.known_paid == Some(true))
}

/// The field `unusual`, the gravest finding first. `given` are the payer's names for recipients, beside their labels. It reads one
/// ledger at a time.
pub(super) fn describe(
    wallet: &dyn WalletHandle,
    outside: &OutsideLedger,
    tx: &Transaction,
    payments: &[Payment],
    given: &BTreeMap<ScriptBuf, String>,
    network: Network,
) -> Result<Vec<Finding>> {
    let (wanted, names, own, keeps_coins, is_replacement) = select::query(wallet, |ledger| {
        let wanted = to_others(ledger, payments.iter().map(|paid| (paid.script.as_script(), paid.amount)));
        let names_of = |script: &Script| given.get(script).cloned().into_iter().chain(ledger.label(script)).collect();
        let names: Names<'_> = wanted.iter().map(|(script, _)| (*script, names_of(script))).collect();
        let own = if wanted.is_empty() { Past::default() } else { Past::read(ledger, tx, &wanted, &names) };
        let keeps_coins = tx.output.iter().any(|output| ledger.is_mine(&output.script_pubkey));
        (wanted, names, own, keeps_coins, !spenders(ledger, tx).others.is_empty())
    })?;
    let kept = relatives::pays_retired_key(wallet).filter(|_| keeps_coins);
    let mut to_retired = Vec::from_iter(kept.map(|message| finding(Unusual::RetiredKey, message, Vec::new())));
    if wanted.is_empty() {
        return Ok(to_retired);
    }
    let scripts = wanted.iter().map(|(script, _)| *script).filter(|script| !own.paid.contains(*script)).collect();
    let mut records = vec![own];
    for Relative { name, is_predecessor, wallet: other } in &outside.relatives {
        let Some(other) = other else { continue };
        let past = select::query(other.as_ref(), |ledger| Past::read(ledger, tx, &wanted, &names))?;
        let past = Past { wallet: Some(name.clone()), ..past };
        to_retired.extend(past.retired_key(network).filter(|_| *is_predecessor));
        records.push(past);
    }
    let new = Newcomers { network, records: &records, scripts };
    let repeated = records.iter().find_map(|past| past.repeated(wanted.len()));
    let mut found = vec![new.like_known_addresses(), new.with_known_names(&names), repeated];
    // A replacement takes the place of a payment, and adds none.
    if !is_replacement {
        let waiting = outside.also_waiting(tx.compute_txid(), payments);
        found.extend([waiting, outside.rejected_in_relative(payments), outside.incomplete_history()]);
    }
    let first = new.first_payments(wanted.len(), !outside.relatives.is_empty());
    Ok(found.into_iter().flatten().chain(to_retired).chain(first).collect())
}

#[cfg(test)]
mod tests {
    use bitcoin::hashes::Hash;

    use super::*;
    use crate::wallet::backend::ApprovalKind;

    fn payments(count: u8, sats: u64) -> Vec<Payment> {
        (0..count)
            .map(|number| Payment { script: ScriptBuf::from(vec![number]), amount: Amount::from_sat(sats) })
            .collect()
    }

    #[test]
    fn a_waiting_request_for_the_same_list_is_pointed_out() {
        let [own, other] = [2, 3].map(|byte| Txid::from_byte_array([byte; 32]));
        for (txid, state, recorded, count, is_told) in [
            (other, RequestState::Waiting, payments(2, 500), 2, true),
            (other, RequestState::Waiting, payments(100, 500), 150, true),
            (own, RequestState::Waiting, payments(2, 500), 2, false),
            (other, RequestState::Rejected, payments(2, 500), 2, false),
            (other, RequestState::Waiting, payments(2, 400), 2, false),
            (other, RequestState::Waiting, payments(1, 500), 2, false),
        ] {
            let request = RequestCourse {
                id: "01".to_owned(),
                kind: ApprovalKind::Transaction,
                coordinator: "B".to_owned(),
                user: None,
                state,
                reason: None,
                txid: Some(txid),
                payments: recorded,
                fee: None,
                quorum: None,
                waiting_for: Vec::new(),
                answers: Vec::new(),
                asked: 0,
                expires: 0,
                ended: None,
            };
            let outside = OutsideLedger { requests: vec![(None, request)], ..OutsideLedger::default() };
            assert_eq!(outside.also_waiting(own, &payments(count, 500)).is_some(), is_told, "{:?}", outside.requests);
        }
    }

    #[test]
    fn a_node_with_a_gap_says_that_it_can_miss_a_repeated_payment() {
        for has_gap in [false, true] {
            let found = OutsideLedger { has_gap, ..OutsideLedger::default() }.incomplete_history();
            assert_eq!(found.map(|found| found.kind), has_gap.then_some(Unusual::IncompleteHistory));
        }
    }
}
