//! Helpers that decode messages on the transport, and a scripted member that sends whatever a test wants.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use bitcoin::absolute::LockTime;
use bitcoin::{Amount, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut, transaction};
use keyless_cosigner::EpochState;
use keyless_cosigner::env::{Disk, open_when_free};
use keyless_cosigner::wire::{self, Frame, Message, SessionHeader};
use keyless_p2p::cosigners::memory::{Hub, Memory};
use keyless_p2p::cosigners::{Carrier, Event, Events, PeerId, peer_id_of, public_key_of};
use keyless_sim::cluster::{Cluster, Node, WAIT_TIMEOUT};
use keyless_wallet::WalletOptions;
use tempfile::TempDir;
use tss_wallet::{Envelope, Expected, MemberId, SessionId, SigningIdentity};

/// Decodes a frame in transit into its session id and message.
pub fn message(from: &PeerId, to: &PeerId, bytes: &[u8]) -> Option<(SessionId, Message)> {
    let frame = Frame::parse(bytes.to_vec()).ok()?;
    let (me, sender) = (MemberId(public_key_of(to)?), MemberId(public_key_of(from)?));
    let expected = Expected { me, sender, wallet: None, epoch: None, session: None, attempt: None, round: None };
    let envelope = Envelope::open(&frame.envelope, &expected).ok()?.into_envelope();
    Some((envelope.session, wire::decode(&envelope.body).ok()?))
}

/// Builds a PSBT that spends one 50 BTC coin to a throwaway script.
pub fn spend(coin: OutPoint) -> Psbt {
    spend_to(coin, Amount::from_int_btc(50) - Amount::from_sat(10_000))
}

/// Builds a PSBT that spends one coin and pays `value` to a throwaway script.
pub fn spend_to(coin: OutPoint, value: Amount) -> Psbt {
    spend_all(&[coin], value)
}

/// Builds a PSBT that spends several coins and pays `value` to a throwaway script.
pub fn spend_all(coins: &[OutPoint], value: Amount) -> Psbt {
    let input = |coin: &OutPoint| TxIn { previous_output: *coin, sequence: Sequence::MAX, ..TxIn::default() };
    let output = TxOut { value, script_pubkey: ScriptBuf::new_p2wsh(&ScriptBuf::new().wscript_hash()) };
    Psbt::from_unsigned_tx(Transaction {
        version: transaction::Version::TWO,
        lock_time: LockTime::ZERO,
        input: coins.iter().map(input).collect(),
        output: vec![output],
    })
    .unwrap()
}

/// A co-signer identity driven by a test instead of a node.
pub struct ScriptedPeer {
    pub identity: SigningIdentity,
    pub me: MemberId,
    pub carrier: Memory,
    pub events: Events,
    /// How long to wait for a reply. Scenarios on threads raise it, because their machine may be busy.
    pub reply_timeout: Duration,
}

impl ScriptedPeer {
    /// Takes over the identity of a stopped node.
    pub fn of(hub: &Hub, options: &WalletOptions) -> Self {
        let identity = SigningIdentity::from_seed(options.identity.seed());
        let (carrier, events) = hub.member(options.identity.peer_id());
        Self { me: identity.member_id(), identity, carrier, events, reply_timeout: Duration::from_secs(10) }
    }

    /// Returns a fresh id for a session opened by this member.
    pub fn fresh(&self) -> SessionId {
        SessionId::opened_by(&self.me, rand::random())
    }

    pub fn send(&self, to: MemberId, header: &SessionHeader, message: &Message) {
        let frame = wire::seal(&self.identity, header, 0, to, message).unwrap();
        let _ = self.carrier.send(&peer_id_of(to.0), frame);
    }

    /// Returns the next message of a session, dropping messages of other sessions.
    pub async fn next_in_session(&mut self, header: &SessionHeader) -> Message {
        let timeout = self.reply_timeout;
        let wait = async {
            loop {
                let Some(Event::Frame { from, bytes }) = self.events.recv().await else { continue };
                let Ok(frame) = Frame::parse(bytes) else { continue };
                if frame.opens || frame.session != header.session {
                    continue;
                }
                let from = MemberId(public_key_of(&from).unwrap());
                if let Ok(message) = wire::open(&frame.envelope, self.me, from, header) {
                    return message;
                }
            }
        };
        tokio::time::timeout(timeout, wait).await.expect("an answer")
    }

    /// Returns the messages received so far in the given sessions, in any order.
    pub async fn heard(&mut self, topics: &[SessionHeader]) -> Vec<Message> {
        let mut heard = Vec::new();
        while let Ok(Some(event)) = tokio::time::timeout(Duration::from_millis(100), self.events.recv()).await {
            let Event::Frame { from, bytes } = event else { continue };
            let Ok(frame) = Frame::parse(bytes) else { continue };
            let from = MemberId(public_key_of(&from).unwrap());
            let header = topics.iter().find(|header| header.session == frame.session && !frame.opens);
            heard.extend(header.and_then(|header| wire::open(&frame.envelope, self.me, from, header).ok()));
        }
        heard
    }

    /// Waits for another member to abort the session, and returns the reason.
    pub async fn wait_for_refusal(&mut self, header: &SessionHeader) -> String {
        loop {
            if let Message::Refuse(refusal) = self.next_in_session(header).await {
                return refusal.to_string();
            }
        }
    }

    pub async fn ask_in(&mut self, header: &SessionHeader, to: MemberId, message: &Message) -> Message {
        self.send(to, header, message);
        self.next_in_session(header).await
    }
}

/// A cluster member driven by a test, with access to its share.
pub struct ScriptedMember {
    pub voice: ScriptedPeer,
    pub share_state: EpochState,
    _dir: TempDir,
}

impl Deref for ScriptedMember {
    type Target = ScriptedPeer;

    fn deref(&self) -> &ScriptedPeer {
        &self.voice
    }
}

impl DerefMut for ScriptedMember {
    fn deref_mut(&mut self) -> &mut ScriptedPeer {
        &mut self.voice
    }
}

impl ScriptedMember {
    /// Stops a node and takes its place.
    pub async fn replace(cluster: &mut Cluster, index: usize) -> Self {
        let node = cluster.nodes.remove(index);
        cluster.hub.detach(&node.options.identity.peer_id());
        node.manager.shutdown().await;
        let (me, dir) = (MemberId(node.options.identity.public_key()), node.options.wallets_dir.join("w"));
        let seal_key = node.options.files.seal_key();
        let Node { manager, options, dir: kept } = node;
        drop(manager);
        // A remaining task of the stopped node may still have the database open.
        let db = open_when_free(&Disk, &dir.join("db"), WAIT_TIMEOUT).await.unwrap();
        let share_state = EpochState::open("w", &dir, db, &seal_key, me).unwrap();
        Self { voice: ScriptedPeer::of(&cluster.hub, &options), share_state, _dir: kept }
    }

    /// Returns the header for a new session on the wallet.
    pub fn header(&self) -> SessionHeader {
        SessionHeader { wallet: self.share_state.wallet(), epoch: self.share_state.epoch(), session: self.fresh() }
    }

    /// Sends a request in a new session and returns the response.
    pub async fn ask(&mut self, to: MemberId, message: &Message) -> Message {
        let header = self.header();
        self.ask_in(&header, to, message).await
    }
}

/// Whether this is the message with which a member sends its state to one that has connected or asked for it.
pub fn is_greeting(message: &Message) -> bool {
    matches!(message, Message::Replicate(wire::replication::Request::Announce { wants_answer: true, .. }))
}
