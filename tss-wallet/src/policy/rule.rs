//! Rules: conditions, and what follows when all of them hold.

use std::collections::BTreeSet;

use bitcoin::{Amount, Network, Script, ScriptBuf};
use serde::{Deserialize, Serialize};

use super::hours::Hours;
use super::miss::Miss;
use super::recipient::{DestinationError, Recipient};
use super::{Facts, Limit, Spend, SpendBook, Subject, TIME_OF_DAY};
use crate::ids::MemberId;

/// A fee up to this never keeps a rule from matching, so that small payments pass when fees are high.
pub(super) const ORDINARY_FEE: Amount = Amount::from_sat(100_000);

/// What follows when a rule fits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Sign,
    /// The operator decides.
    Ask,
    Refuse,
}

/// Whom a rule is about: an address, or all scripts of a descriptor in its window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// As the operator wrote it.
    pub text: String,
    scripts: BTreeSet<ScriptBuf>,
}

impl Destination {
    /// Reads an address of this network, or a descriptor.
    ///
    /// # Errors
    /// Fails for what is neither, and for descriptors whose scripts cannot be derived here.
    pub fn parse(text: &str, network: Network) -> Result<Self, DestinationError> {
        Self::derive(&Recipient::parse(text, network)?)
    }

    /// Derives a recipient's scripts. A ranged descriptor takes tens of milliseconds: run it on a blocking thread.
    ///
    /// # Errors
    /// Fails for descriptors whose scripts cannot be derived here.
    pub fn derive(recipient: &Recipient) -> Result<Self, DestinationError> {
        Ok(Self { text: recipient.text().to_owned(), scripts: recipient.scripts()? })
    }

    pub(super) fn scripts(&self) -> &BTreeSet<ScriptBuf> {
        &self.scripts
    }

    fn covers(&self, script: &Script) -> bool {
        self.scripts.contains(script)
    }
}

/// All that is set must hold. A condition on payments never holds for a message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions {
    /// The payments sum up to no more.
    #[serde(with = "bitcoin::amount::serde::as_sat::opt")]
    pub max_amount: Option<Amount>,
    /// Every payment goes to one of these, and nobody can change that. For a rule that refuses it is enough that one may;
    /// and for one that asks, where a later rule would sign.
    pub recipients: Option<Vec<Destination>>,
    /// One of these asks.
    pub coordinators: Option<BTreeSet<MemberId>>,
    pub hours: Option<Hours>,
    /// With this request, no more has left in the window.
    pub limit: Option<Limit>,
}

/// One rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    pub name: String,
    pub conditions: Conditions,
    pub action: Action,
}

/// How far the conditions of a rule hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    No(Miss),
    /// The rule asks, and covers some of what the transaction spends.
    InPart(Miss),
    Whole,
}

impl Rule {
    /// Whether all conditions hold, and the rule's fee budget if it has one; the error names what is not known.
    pub(super) fn fits(&self, budget: Option<&Limit>, facts: &Facts, book: &SpendBook) -> Result<Fit, &'static str> {
        self.fits_as(self.action, budget, facts, book)
    }

    /// How far the conditions would hold if the rule had this action, which decides how its recipients are matched.
    pub(super) fn fits_as(
        &self,
        action: Action,
        budget: Option<&Limit>,
        facts: &Facts,
        book: &SpendBook,
    ) -> Result<Fit, &'static str> {
        let Conditions { max_amount, recipients, coordinators, hours, limit } = &self.conditions;
        if coordinators.as_ref().is_some_and(|list| !list.contains(&facts.coordinator)) {
            return Ok(Fit::No(Miss::Coordinators));
        }
        let closed = match hours {
            Some(hours) if !hours.hold(facts.time_of_day.ok_or(TIME_OF_DAY)?) => Some(Fit::No(Miss::Hours(*hours))),
            _ => None,
        };
        let spend = match &facts.subject {
            Subject::Transaction(spend) => spend,
            Subject::Message if max_amount.is_none() && recipients.is_none() && limit.is_none() => {
                return Ok(closed.unwrap_or(Fit::Whole));
            }
            Subject::Message => return Ok(Fit::No(Miss::NoTransaction)),
        };
        let mut fit = recipients.as_ref().map_or(Fit::Whole, |list| Self::pays(action, list, spend));
        if matches!(fit, Fit::No(_)) {
            return Ok(fit);
        }
        if let Some(closed) = closed {
            return Ok(closed);
        }
        if let Some(most) = max_amount.filter(|most| spend.amount() > *most) {
            return Ok(Fit::No(Miss::Amount { amount: spend.amount(), most }));
        }
        match (self.uncovered_fee(spend).filter(|_| fit == Fit::Whole && budget.is_none()), action) {
            (Some(miss), Action::Sign) => return Ok(Fit::No(miss)),
            (Some(miss), Action::Ask) => fit = Fit::InPart(miss),
            _ => {}
        }
        if let Some(&limit) = limit.as_ref() {
            let total = book.total_with(facts, spend, &limit)?;
            if total > limit.amount {
                return Ok(Fit::No(Miss::Limit { total, limit }));
            }
        }
        if let Some(&budget) = budget {
            let total = book.fees_with(facts, spend, &budget)?;
            if total > budget.amount {
                return Ok(Fit::No(Miss::FeeBudget { total, budget }));
            }
        }
        Ok(fit)
    }

    /// Why the fee is not incidental to the payments that the rule allows. Miners are on no allow-list, and must not get more
    /// than a recipient could. An empty list is a rule about transactions without payments.
    fn uncovered_fee(&self, spend: &Spend) -> Option<Miss> {
        let most = match (&self.conditions.recipients, self.conditions.max_amount) {
            (Some(list), _) if self.action == Action::Sign && !list.is_empty() && spend.recipients.is_empty() => {
                return Some(Miss::Recipients);
            }
            (Some(_), _) => spend.amount(),
            (None, most) => most?,
        };
        let (fee, most) = (spend.most_fee(), most.max(ORDINARY_FEE));
        fee.is_none_or(|fee| fee > most).then_some(Miss::Fee { fee, most })
    }

    /// How far a spend goes to these. What is exposed may go to anybody.
    fn pays(action: Action, list: &[Destination], spend: &Spend) -> Fit {
        let listed = || spend.recipients.iter().map(|(script, _)| list.iter().any(|one| one.covers(script)));
        let is_exposed = spend.exposed > Amount::ZERO;
        let (all, any) = (!is_exposed && listed().all(|is| is), is_exposed || listed().any(|is| is));
        match action {
            Action::Sign | Action::Ask if all => Fit::Whole,
            Action::Ask if any => Fit::InPart(Miss::Recipients),
            Action::Refuse if any => Fit::Whole,
            _ => Fit::No(Miss::Recipients),
        }
    }
}
