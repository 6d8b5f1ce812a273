//! The invariants, judged from what members sent, stored and returned. None of the engine's own checks is used.
//!
//! Each method takes one observation and fails if it breaks a rule. Byzantine members' frames are facts too, but only honest
//! members are held to the rules.

mod epochs;

use std::collections::{BTreeMap, BTreeSet};

use bitcoin::{Address, Amount, OutPoint, ScriptBuf, Transaction, Txid};
use keyless_cosigner::wire::{LeaseRange, Message, SignRequest, Subject};
use tss_wallet::sign::nonces::COMMITMENT_BYTES;
use tss_wallet::wallet::keychain::AddressType;
use tss_wallet::{Epoch, SessionId};

use self::epochs::Epochs;
use crate::sweep::frames::{Packet, SigningBody, transaction_of};
use crate::sweep::plan::{Allowance, Plan};
use crate::sweep::stored::{Promises, Shares};
use crate::sweep::trace::Event;

/// An ECDSA partial signature is two scalars for each input. The other messages have kilobytes for each input.
const ECDSA_PARTIAL_BYTES: usize = 256;

/// The invariant that is broken, and how.
pub type Checked<T = ()> = Result<T, String>;

fn require(holds: bool, invariant: &str, detail: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(format!("broken invariant \"{invariant}\": {}", detail())) }
}

/// A transaction that a member was asked to sign.
#[derive(Clone)]
struct Spend {
    txid: Txid,
    inputs: BTreeSet<OutPoint>,
    /// The workload pays only to P2WSH scripts, and the wallet has none.
    recipients: Vec<ScriptBuf>,
    /// Without the fee, so at most what a policy counts.
    amount: Amount,
    key: Option<String>,
}

impl Spend {
    fn of(transaction: &Transaction, key: Option<String>) -> Self {
        let payments = || transaction.output.iter().filter(|output| output.script_pubkey.is_p2wsh());
        Self {
            txid: transaction.compute_txid(),
            inputs: transaction.input.iter().map(|input| input.previous_output).collect(),
            recipients: payments().map(|output| output.script_pubkey.clone()).collect(),
            amount: payments().map(|output| output.value).sum(),
            key,
        }
    }

    /// Whether at most one of the two can confirm.
    fn excludes(&self, other: &Self) -> bool {
        !self.inputs.is_disjoint(&other.inputs)
    }
}

/// The most that can confirm of these transactions together.
fn most_spendable(spends: &[&Spend]) -> Amount {
    let Some((first, rest)) = spends.split_first() else { return Amount::ZERO };
    let compatible: Vec<&Spend> = rest.iter().copied().filter(|other| !first.excludes(other)).collect();
    let with_first = first.amount + most_spendable(&compatible);
    if compatible.len() == rest.len() { with_first } else { with_first.max(most_spendable(rest)) }
}

/// A signing request as one signer has it.
#[derive(Clone)]
struct Request {
    spend: Spend,
    has_taproot: bool,
    has_ecdsa: bool,
    /// The commitments of all signers, in one-round signing.
    commitments: Vec<Vec<u8>>,
}

impl Request {
    fn of(request: &SignRequest) -> Option<Self> {
        let Subject::Transaction { inputs, .. } = &request.subject else { return None };
        let taproot = inputs.iter().filter(|input| input.key.chain.address_type == AddressType::Bech32m).count();
        let commitments = request.nonces.iter().flat_map(|signer| signer.commitments.0.chunks(COMMITMENT_BYTES));
        Some(Self {
            spend: Spend::of(&transaction_of(request)?, request.idempotency_key.clone()),
            has_taproot: taproot > 0,
            has_ecdsa: taproot < inputs.len(),
            commitments: commitments.map(<[u8]>::to_vec).collect(),
        })
    }
}

#[derive(Default)]
struct Member {
    is_honest: bool,
    allowance: Option<Allowance>,
    requests: BTreeMap<SessionId, Request>,
    asked_leases: BTreeMap<SessionId, Vec<LeaseRange>>,
    granted: Vec<LeaseRange>,
    /// The transactions for which it released a partial signature.
    signed: Vec<Spend>,
    /// Its public nonces, with the session in which it published each.
    published: BTreeMap<Vec<u8>, SessionId>,
    /// The commitments that it signed with in one round, each with the partial signature.
    used: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The commitments that it named as a coordinator, with the session.
    named: BTreeMap<Vec<u8>, SessionId>,
}

pub struct Invariants {
    pub epochs: Epochs,
    members: Vec<Member>,
    /// The recipients that are paid under an idempotency key. Each has a key of its own.
    keyed_recipients: BTreeSet<ScriptBuf>,
    /// Partial signatures of different epochs do not combine.
    signers: BTreeMap<(Txid, Epoch), BTreeSet<usize>>,
    /// The transactions that t members of one epoch have signed.
    complete: Vec<Spend>,
    addresses: BTreeMap<ScriptBuf, usize>,
}

impl Invariants {
    pub fn new(plan: &Plan) -> Self {
        let member = |(index, allowance): (usize, &Option<Allowance>)| Member {
            is_honest: !plan.byzantine.contains(&index),
            allowance: *allowance,
            ..Member::default()
        };
        Self {
            epochs: Epochs::new(plan),
            members: plan.allowances.iter().enumerate().map(member).collect(),
            keyed_recipients: BTreeSet::new(),
            signers: BTreeMap::new(),
            complete: Vec::new(),
            addresses: BTreeMap::new(),
        }
    }

    pub fn is_honest(&self, member: usize) -> bool {
        self.members[member].is_honest
    }

    pub fn pays_under_key(&mut self, recipient: ScriptBuf) {
        self.keyed_recipients.insert(recipient);
    }

    /// The member's operator is about to remove its cap and limit.
    pub fn lift_allowance(&mut self, member: usize) {
        self.members[member].allowance = None;
    }

    /// Whether signing would break the member's policy.
    pub fn is_outside_policy(&self, member: usize, request: &SignRequest) -> bool {
        Request::of(request).is_some_and(|request| self.check_policy(member, &request.spend).is_err())
    }

    /// Notes a request that is on its way to `to`.
    pub fn request_sent(&mut self, to: usize, packet: &Packet) {
        let (receiver, session) = (&mut self.members[to], packet.header.session);
        match &packet.message {
            Message::Sign(request) => receiver.requests.extend(Request::of(request).map(|request| (session, request))),
            Message::Lease(ranges) => drop(receiver.asked_leases.insert(session, ranges.clone())),
            _ => {}
        }
    }

    /// Checks a message as the sender's engine wrote it. Returns whether it releases a partial signature.
    pub fn message_written(&mut self, from: usize, packet: &Packet) -> Checked<bool> {
        let session = packet.header.session;
        let request = self.members[from].requests.get(&session).cloned();
        let releases = match (&packet.message, &request) {
            (Message::Sign(request), _) => {
                self.request_sent(from, packet);
                for commitment in Request::of(request).into_iter().flat_map(|request| request.commitments) {
                    self.named_by_coordinator(from, session, commitment)?;
                }
                false
            }
            (Message::Granted { .. }, _) => {
                let Member { granted, asked_leases, .. } = &mut self.members[from];
                granted.extend(&asked_leases[&session]);
                false
            }
            (Message::Nonces(commitments), _) => {
                self.publish(from, session, commitments.0.chunks(COMMITMENT_BYTES))?;
                false
            }
            (Message::Share { answer, next }, Some(request)) => {
                self.publish(from, session, next.0.chunks(COMMITMENT_BYTES))?;
                self.use_nonces(from, request, &answer.0)?;
                true
            }
            // A one-round coordinator's partial signature leaves only as part of the final signatures.
            (Message::Signatures(_), Some(_)) => true,
            (Message::Protocol(bodies), Some(request)) => {
                let mut releases = false;
                for body in bodies {
                    releases |= self.signing_round(from, session, request, &SigningBody::parse(&body.0))?;
                }
                releases
            }
            _ => false,
        };
        if let Some(request) = request.filter(|_| releases) {
            self.release(from, packet.header.epoch, request.spend)?;
        }
        Ok(releases)
    }

    /// Returns whether a message of multi-round signing has a partial signature.
    fn signing_round(
        &mut self,
        from: usize,
        session: SessionId,
        request: &Request,
        body: &SigningBody,
    ) -> Checked<bool> {
        if request.has_taproot && body.round == 1 {
            self.publish(from, session, body.parts[body.parts.len() - 1].chunks(COMMITMENT_BYTES))?;
        }
        // From round 3 on, every other ECDSA message begins with a hash of the points R that the sender computed.
        let knows_r = request.has_ecdsa && body.round >= 3 && body.round % 2 == 1;
        if knows_r {
            self.publish(from, session, [&body.parts[0][..32]])?;
        }
        let is_ecdsa_partial = knows_r && body.parts[0].len() <= ECDSA_PARTIAL_BYTES * request.spend.inputs.len();
        Ok(is_ecdsa_partial || (request.has_taproot && body.round == 2))
    }

    fn publish<'a>(&mut self, from: usize, session: SessionId, nonces: impl IntoIterator<Item = &'a [u8]>) -> Checked {
        for nonce in nonces {
            let first = *self.members[from].published.entry(nonce.to_vec()).or_insert(session);
            require(first == session || !self.is_honest(from), "no nonce is used twice", || {
                format!("member {from} published one nonce in sessions {first} and {session}")
            })?;
        }
        Ok(())
    }

    /// A coordinator names its own fresh commitments and those that it drew from its stock, each in one attempt only.
    fn named_by_coordinator(&mut self, from: usize, session: SessionId, commitment: Vec<u8>) -> Checked {
        let first = *self.members[from].named.entry(commitment).or_insert(session);
        require(first == session || !self.is_honest(from), "no nonce is used twice", || {
            format!("coordinator {from} named one commitment in sessions {first} and {session}")
        })
    }

    fn use_nonces(&mut self, from: usize, request: &Request, partial: &[u8]) -> Checked {
        let Member { published, used, is_honest, .. } = &mut self.members[from];
        for commitment in request.commitments.iter().filter(|commitment| published.contains_key(*commitment)) {
            let first = used.entry(commitment.clone()).or_insert_with(|| partial.to_vec());
            require(first == partial || !*is_honest, "no nonce is used twice", || {
                format!("member {from} made a second partial signature with one nonce, for {}", request.spend.txid)
            })?;
        }
        Ok(())
    }

    fn check_policy(&self, member: usize, spend: &Spend) -> Checked {
        let Member { allowance: Some(allowance), signed, .. } = &self.members[member] else { return Ok(()) };
        let total = most_spendable(&signed.iter().chain([spend]).collect::<Vec<_>>());
        let is_allowed = spend.amount <= allowance.per_payment && total <= allowance.total;
        require(is_allowed, "no signature outside a policy", || {
            let Allowance { per_payment, total: limit } = allowance;
            format!(
                "member {member} signed {} for {} (cap {per_payment}), which makes {total} (limit {limit})",
                spend.txid, spend.amount
            )
        })
    }

    fn release(&mut self, from: usize, epoch: Epoch, spend: Spend) -> Checked {
        let threshold = self.epochs.threshold_for_signer(from, epoch)?;
        self.check_policy(from, &spend)?;
        let Member { signed, is_honest, .. } = &mut self.members[from];
        for earlier in signed.iter().filter(|earlier| *is_honest && spend.key.is_some() && earlier.key == spend.key) {
            require(earlier.excludes(&spend), "at most one payment for an idempotency key", || {
                format!("member {from} signed {} and {} under {:?}", earlier.txid, spend.txid, spend.key)
            })?;
        }
        if !signed.iter().any(|earlier| (earlier.txid, &earlier.key) == (spend.txid, &spend.key)) {
            signed.push(spend.clone());
        }
        let signers = self.signers.entry((spend.txid, epoch)).or_default();
        if signers.insert(from) && signers.len() == threshold { self.completed(spend) } else { Ok(()) }
    }

    /// Two sets of t members may have only a Byzantine member in common. The rule still holds here, because that member's
    /// engine keeps its records and refuses to sign.
    fn completed(&mut self, spend: Spend) -> Checked {
        let is_keyed = spend.recipients.iter().any(|recipient| self.keyed_recipients.contains(recipient));
        for earlier in self.complete.iter().filter(|earlier| is_keyed && earlier.recipients == spend.recipients) {
            require(earlier.excludes(&spend), "at most one payment for an idempotency key", || {
                format!("t members signed both {} and {}, and both can confirm", earlier.txid, spend.txid)
            })?;
        }
        self.complete.push(spend);
        Ok(())
    }

    /// A transaction is in the mempool, or a call returned it. This also shows that no partial signature escapes the checks.
    pub fn payment_seen(&self, txid: Txid) -> Checked {
        require(self.complete.iter().any(|spend| spend.txid == txid), "every payment has t signers", || {
            let of_txid = self.signers.iter().filter(|((signed, _), _)| *signed == txid);
            let signers: Vec<_> = of_txid.map(|((_, epoch), signers)| (epoch, signers)).collect();
            format!("only {signers:?} were seen to sign {txid}")
        })
    }

    /// A call returned `txid` as its payment to `recipient`.
    pub fn payment_returned(&self, txid: Txid, recipient: &ScriptBuf) -> Checked {
        self.payment_seen(txid)?;
        let pays = self.complete.iter().any(|spend| spend.txid == txid && spend.recipients.contains(recipient));
        require(pays, "a call returns its own payment", || format!("{txid} pays somebody else"))
    }

    /// Whether t members have signed a payment to this recipient.
    pub fn is_signed(&self, recipient: &ScriptBuf) -> bool {
        self.complete.iter().any(|spend| spend.recipients.contains(recipient))
    }

    /// The scripts of all addresses that calls have returned.
    pub fn handed_out(&self) -> Vec<ScriptBuf> {
        self.addresses.keys().cloned().collect()
    }

    pub fn address_returned(&mut self, member: usize, address: &Address) -> Checked {
        let earlier = self.addresses.insert(address.script_pubkey(), member);
        require(earlier.is_none(), "no address is handed out twice", || {
            format!("members {} and {member} both returned {address}", earlier.unwrap())
        })
    }

    /// `kind` is that of an accusation, or a ban.
    pub fn blamed(&self, by: usize, member: usize, kind: &str) -> Checked {
        require(!(self.is_honest(by) && self.is_honest(member)), "no honest member is blamed", || {
            format!("member {by} holds \"{kind}\" against member {member}")
        })
    }

    /// Takes the shares that are now on a member's disk. Returns what has changed for it.
    pub fn shares_stored(&mut self, member: usize, shares: Shares) -> Checked<Vec<Event>> {
        shares.banned.iter().try_for_each(|banned| self.blamed(member, *banned, "pair ban"))?;
        self.epochs.stored(member, shares)
    }

    /// After a restart, a member's disk must have everything that its messages promised.
    pub fn restarted(&self, index: usize, stored: &Promises) -> Checked {
        const DURABLE: &str = "what is sent is durable";
        let member = &self.members[index];
        for range in &member.granted {
            let mark = stored.high_water_mark(range.chain);
            require(mark >= range.first + range.count, DURABLE, || {
                format!("member {index} granted {range:?}, and restarted with high-water mark {mark}")
            })?;
        }
        for spend in &member.signed {
            require(spend.key.as_ref().is_none_or(|key| stored.has_key(key)), DURABLE, || {
                format!("member {index} signed {} under {:?}, and restarted without the key", spend.txid, spend.key)
            })?;
            require(member.allowance.is_none() || stored.has_reserved(&spend.inputs, spend.amount), DURABLE, || {
                format!("member {index} signed {}, and restarted without counting it toward its limit", spend.txid)
            })?;
        }
        Ok(())
    }
}
