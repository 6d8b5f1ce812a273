//! What the operators meant, by the rules of the manual. Nothing here imports a Keyless crate.
//!
//! | Module | Answers |
//! | --- | --- |
//! | `knowledge` | Must this member have heard of that act? |
//! | `consent` | May this member sign or approve that request? |
//! | `money` | May this member broadcast that transaction? Can a payment be made twice? |
//! | `listings` | Is this listed row true? |

pub mod consent;
pub mod knowledge;
pub mod listings;
pub mod money;

pub const MEMBERS: usize = 3;
pub const THRESHOLD: usize = 2;
pub const HOUR_S: u64 = 3_600;
pub const DAY_S: u64 = 24 * HOUR_S;

pub type Member = usize;
/// One invoice. Each has its own recipient, and is to be paid at most once.
pub type Payment = usize;
/// The error describes a broken rule.
pub type Checked = Result<(), String>;

pub fn require(holds: bool, otherwise: &str) -> Checked {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}

#[derive(Clone, Default)]
pub struct Model {
    pub knowledge: knowledge::Knowledge,
    pub consent: consent::Consent,
    pub money: money::Money,
}
