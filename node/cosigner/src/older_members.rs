//! The rules that serve only members of earlier releases (ADR 23). Their gossip sends messages, so it is a layer higher, in
//! `protocol::older_members`.

pub(crate) mod ceremonies;
pub(crate) mod messages;
pub mod protocol13;
