//! Approval requests to join a wallet that this node does not have yet, and therefore has no database for.
//!
//! The operator's answers are kept in a file of the node. Open requests are in memory only: after a restart, the member that
//! asked notices and repeats them.

use keyless_signer::policy::questions::{AnswerError, Asked, Questions};
use keyless_signer::schema::approval::{Answer, Question};
use keyless_signer::wire::consent::Consent;
use keyless_signer::wire::refusal::Refusal;
use parking_lot::Mutex;
use tss_wallet::MemberId;
use tss_wallet::policy::Denial;
use tss_wallet::store::Batch;

use crate::env::Observer;
use crate::share::membership::journal::{Journal, JournalFile};

/// The approval requests of wallets that this node is asked to join.
#[derive(Default)]
pub struct JoinApprovals(Mutex<Questions>, Journal);

impl JoinApprovals {
    /// Loads the stored answers, and stores them in this file from now on.
    pub(crate) fn open(&self, file: Box<dyn JournalFile>) {
        self.0.lock().all.extend(self.1.open::<([u8; 32], Question)>(file));
    }

    /// Returns the operator's answer on joining a wallet, opening an approval request if there is none.
    pub(crate) fn ask_about_join(
        &self,
        observer: &dyn Observer,
        me: &MemberId,
        name: &str,
        request: [u8; 32],
        question: Question,
    ) -> Result<(), Refusal> {
        let asked = {
            let mut joins = self.0.lock();
            if let Some(answer) = joins.answer(&request, question.asked) {
                return answer.map_err(|reason| Refusal::Policy(Denial::Rejected(reason)));
            }
            joins.ask(&mut Batch::new(), request, question.clone())
        };
        match asked {
            Ok(Some(Asked { opened, .. })) => {
                if opened {
                    tracing::warn!(
                        wallet = name,
                        "a request to join a wallet waits for this node's operator; see listpendingapprovals"
                    );
                    observer.approval_requested(name, me, &request, &question);
                }
                Err(Refusal::NeedsApproval)
            }
            Ok(None) => Err(Refusal::TooManyApprovals),
            Err(error) => Err(Refusal::Storage(error.to_string())),
        }
    }

    pub(crate) fn consent(&self, request: &[u8; 32], now: u64) -> Consent {
        self.0.lock().consent(request, now)
    }

    /// The join requests that currently await an answer.
    pub fn open_joins(&self, now: u64) -> Vec<([u8; 32], Question)> {
        self.0.lock().unanswered(now)
    }

    /// Records the operator's answer to a join request.
    pub fn answer_join(&self, request: &[u8; 32], answer: Answer, now: u64) -> Result<(), AnswerError> {
        let mut joins = self.0.lock();
        let row = joins.waiting(request, &answer, now)?.clone();
        let answered = Question { answer: Some(answer), ..row };
        tracing::warn!(
            question = answered.text,
            answer = ?answered.answer,
            "the operator answered a request to join a wallet"
        );
        joins.all.insert(*request, answered);
        self.1.save(&Vec::from_iter(joins.all.iter().filter(|(_, row)| row.answer.is_some() && row.expires > now)));
        Ok(())
    }
}
