//! A Byzantine member: a real member whose outgoing messages are changed, and signed again with its identity.

use bitcoin::{Amount, Psbt};
use keyless_cosigner::wire::{Blob, CoinChoice, Message, SessionHeader, SignRequest, Subject};
use keyless_signer::wire::refusal::Refusal;
use rand::Rng;
use rand::seq::{IteratorRandom, SliceRandom};
use rand_chacha::ChaCha8Rng;
use tss_wallet::wallet::keychain::ChainId;
use tss_wallet::{MemberId, SessionId};

use crate::sweep::frames::Packet;
use crate::sweep::trace::Event;

/// What is sent in the place of one message.
pub struct Lie {
    pub event: Event,
    pub packets: Vec<Packet>,
}

pub struct Liar {
    me: MemberId,
    rng: ChaCha8Rng,
    /// What its engine sent so far, and to whom.
    sent: Vec<(usize, Packet)>,
    /// The idempotency keys of the workload so far.
    keys: Vec<String>,
}

impl Liar {
    pub fn new(me: MemberId, rng: ChaCha8Rng) -> Self {
        Self { me, rng, sent: Vec::new(), keys: Vec::new() }
    }

    pub fn learn_key(&mut self, key: &str) {
        self.keys.push(key.to_owned());
    }

    /// `None` leaves the message as it is.
    pub fn lie(&mut self, to: usize, packet: &Packet) -> Option<Lie> {
        let lie = self.change(packet).or_else(|| self.replay(to, packet));
        self.sent.push((to, packet.clone()));
        lie
    }

    fn change(&mut self, original: &Packet) -> Option<Lie> {
        let mut packet = original.clone();
        let event = match &mut packet.message {
            Message::Sign(request) if request.idempotency_key.is_none() && self.rng.gen_bool(0.5) => {
                request.idempotency_key = Some(self.keys.choose(&mut self.rng)?.clone());
                Event::RequestWithUsedKey
            }
            Message::Sign(request) if !request.nonces.is_empty() && self.rng.gen_bool(0.7) => {
                change_transaction(request);
                packet.header =
                    SessionHeader { session: SessionId::opened_by(&self.me, self.rng.r#gen()), ..packet.header };
                return Some(Lie { event: Event::RequestWithUsedNonce, packets: vec![original.clone(), packet] });
            }
            Message::Share { answer, .. } if self.rng.gen_bool(0.4) => {
                self.flip_bit(answer);
                Event::CorruptPartialSignature
            }
            Message::Protocol(bodies) if self.rng.gen_bool(0.25) => {
                let body = bodies.choose_mut(&mut self.rng)?;
                self.flip_bit(body);
                Event::CorruptProtocolMessage
            }
            Message::Status(status) if self.rng.gen_bool(0.2) => {
                self.falsify(&mut status.wallets.first_mut()?.marks);
                Event::FalseHighWaterMarks
            }
            Message::Behind(marks) if self.rng.gen_bool(0.5) => {
                self.falsify(marks);
                Event::FalseHighWaterMarks
            }
            Message::Share { .. } | Message::Nonces(_) | Message::Granted { .. } | Message::KeyLease(_)
                if self.rng.gen_bool(0.2) =>
            {
                packet.message = Message::Refuse(self.refusal());
                Event::FalseRefusal
            }
            Message::Protocol(_) if self.rng.gen_bool(0.05) => {
                packet.message = Message::Refuse(self.refusal());
                Event::FalseRefusal
            }
            _ => return None,
        };
        Some(Lie { event, packets: vec![packet] })
    }

    fn replay(&mut self, to: usize, packet: &Packet) -> Option<Lie> {
        if !self.rng.gen_bool(0.1) {
            return None;
        }
        let (_, earlier) = self.sent.iter().filter(|(receiver, _)| *receiver == to).choose(&mut self.rng)?;
        Some(Lie { event: Event::Replay, packets: vec![packet.clone(), earlier.clone()] })
    }

    fn flip_bit(&mut self, blob: &mut Blob) {
        if let Some(byte) = blob.0.choose_mut(&mut self.rng) {
            *byte ^= 1 << self.rng.gen_range(0..8);
        }
    }

    /// Too low invites a second lease of the same indexes, and too high wastes them.
    fn falsify(&mut self, marks: &mut [(ChainId, u32)]) {
        for (_, mark) in marks {
            *mark = *[0, *mark / 2, mark.saturating_add(10)].choose(&mut self.rng).unwrap();
        }
    }

    fn refusal(&mut self) -> Refusal {
        let refusals = [
            Refusal::Busy,
            Refusal::Locked,
            Refusal::NonceUsed,
            Refusal::NonceUnknown,
            Refusal::KeyHeld,
            Refusal::OtherTransaction,
            Refusal::CoinTaken(0),
            Refusal::OtherEpoch(7),
            Refusal::Excluded(self.rng.gen_range(1..=3)),
            Refusal::Failed("a false reason".to_owned()),
        ];
        refusals.choose(&mut self.rng).unwrap().clone()
    }
}

/// Makes it a request for another transaction, which a signer has no other reason to refuse: the same, with a higher fee.
fn change_transaction(request: &mut SignRequest) {
    let Subject::Transaction { psbt, .. } = &mut request.subject else { return };
    let mut changed = Psbt::deserialize(&psbt.0).unwrap();
    changed.unsigned_tx.output[0].value -= Amount::ONE_SAT;
    psbt.0 = changed.serialize();
    request.coins = CoinChoice::Caller;
    request.idempotency_key = None;
}
