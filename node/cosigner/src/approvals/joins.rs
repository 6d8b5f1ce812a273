//! Approval requests to join a wallet that this node does not have yet, and therefore has no database for.
//!
//! The requests and their answers are in memory only. After a restart the other members repeat the request and the
//! operator is asked again.

use tss_wallet::policy::Denial;
use tss_wallet::store::Batch;

use crate::approvals::{Answer, AnswerError, Approval, Approvals, Asked};
use crate::core::Core;
use crate::refusal::Refusal;

impl Core {
    /// Returns the operator's answer on joining a wallet, opening an approval request if there is none.
    pub(crate) fn ask_about_join(&self, name: &str, request: [u8; 32], question: Approval) -> Result<(), Refusal> {
        let asked = {
            let mut joins = self.join_questions();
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
                        "others ask this node to join a wallet: listpendingapprovals shows which"
                    );
                    self.env().observer.approval_requested(name, &self.me(), &request, &question);
                }
                Err(Refusal::NeedsApproval)
            }
            Ok(None) => Err(Refusal::TooManyQuestions),
            Err(error) => Err(Refusal::Storage(error.to_string())),
        }
    }

    /// The join requests that currently await an answer.
    pub fn open_joins(&self) -> Vec<([u8; 32], Approval)> {
        self.join_questions().unanswered(self.chain().now())
    }

    /// Records the operator's answer to a join request.
    pub fn answer_join(&self, request: &[u8; 32], answer: Answer) -> Result<(), AnswerError> {
        let now = self.chain().now();
        let mut joins = self.join_questions();
        let row = joins.waiting(request, &answer, now)?.clone();
        let answered = Approval { answer: Some(answer), ..row };
        tracing::warn!(question = answered.text, answer = ?answered.answer, "a join answered by the operator");
        joins.all.insert(*request, answered);
        Ok(())
    }
}

impl Approvals {
    pub(super) fn unanswered(&self, now: u64) -> Vec<([u8; 32], Approval)> {
        let open =
            self.all.iter().filter(|(request, row)| self.is_wanted(request, row, now) && !self.is_withdrawn(request));
        open.map(|(request, row)| (*request, row.clone())).collect()
    }

    /// Looks up the request that an answer applies to. Until the request expires, an approval can be changed to a
    /// rejection and vice versa.
    pub(super) fn waiting(&self, request: &[u8; 32], answer: &Answer, now: u64) -> Result<&Approval, AnswerError> {
        let is_new = |row: &&Approval| {
            let is_other = |known: &Answer| (*known == Answer::Approved) != (*answer == Answer::Approved);
            row.answer.as_ref().map_or_else(|| !self.is_withdrawn(request), is_other)
        };
        let row = self.all.get(request).filter(is_new).ok_or(AnswerError::Unknown)?;
        if row.expires <= now { Err(AnswerError::Expired) } else { Ok(row) }
    }
}
