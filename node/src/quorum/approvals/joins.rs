//! Questions about wallets that this node does not hold, so in no wallet's database: whether it joins them.
//!
//! They and their answers are in memory alone. After a restart the others ask again, and so does this node its operator.

use tss_wallet::policy::Denial;
use tss_wallet::store::Batch;

use super::{Answer, AnswerError, Approval, Approvals, Asked, pending};
use crate::quorum::core::Core;
use crate::quorum::refusal::Refusal;

impl Core {
    /// What the operator says to joining a wallet; it is asked where it has not been.
    pub(in crate::quorum) fn ask_about_join(
        &self,
        name: &str,
        request: [u8; 32],
        question: Approval,
    ) -> Result<(), Refusal> {
        let row = pending(self, &request, &question);
        let asked = {
            let mut joins = self.join_questions();
            if let Some(answer) = joins.answer(&request, question.asked) {
                return answer.map_err(|reason| Refusal::Policy(Denial::Rejected(reason)));
            }
            joins.ask(&mut Batch::new(), request, question)
        };
        match asked {
            Ok(Some(Asked { opened, .. })) => {
                if opened {
                    tracing::warn!(
                        wallet = name,
                        "others ask this node to join a wallet: listpendingapprovals shows which"
                    );
                    self.alerts().tell(name, || Some(row));
                }
                Err(Refusal::NeedsApproval)
            }
            Ok(None) => Err(Refusal::TooManyQuestions),
            Err(error) => Err(Refusal::Storage(error.to_string())),
        }
    }

    /// Those that wait for an answer now.
    pub fn open_joins(&self) -> Vec<([u8; 32], Approval)> {
        self.join_questions().unanswered(self.chain().now())
    }

    /// Takes the operator's answer.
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

    /// The question that an answer is for. A yes can become a no, and a no a yes, for as long as it holds.
    pub(super) fn waiting(&self, request: &[u8; 32], answer: &Answer, now: u64) -> Result<&Approval, AnswerError> {
        let is_new = |row: &&Approval| {
            let is_other = |known: &Answer| (*known == Answer::Approved) != (*answer == Answer::Approved);
            row.answer.as_ref().map_or_else(|| !self.is_withdrawn(request), is_other)
        };
        let row = self.all.get(request).filter(is_new).ok_or(AnswerError::Unknown)?;
        if row.expires <= now { Err(AnswerError::Expired) } else { Ok(row) }
    }
}
