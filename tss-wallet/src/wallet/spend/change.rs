//! The change output of a payment: its script, its cost, and the address that it takes.

use bitcoin::ScriptBuf;

use super::fees::{dust_threshold, input_weight, output_size, vbytes};
use super::{SpendError, SpendParams, sats};
use crate::wallet::Wallet;
use crate::wallet::addresses::{AddressError, Reserved};
use crate::wallet::keychain::{AddressType, Branch, ChainId, KeyId};

/// Size of an input that spends change, where the change script is not ours.
const FOREIGN_CHANGE_SPEND_VBYTES: u64 = 91;

/// The change script and what it costs; the address is taken from the pool only when it is used.
pub(super) struct ChangePlan {
    pub script: ScriptBuf,
    fresh: Option<ChainId>,
    /// The type of the active descriptor it comes from, in a wallet without a quorum.
    imported: Option<AddressType>,
    missing: Option<AddressError>,
    pub min_viable: i64,
    /// The fee of the output, and that of spending it at the discard rate.
    pub fee: i64,
    pub spend_fee: i64,
    pub output_vbytes: u64,
}

impl Wallet {
    /// Core's choice of the type of change.
    pub fn change_type(&self, params: &SpendParams) -> AddressType {
        if let Some(chosen) = params.change.address_type {
            return chosen;
        }
        if params.default_address_type == AddressType::Legacy && self.keys.fallback().is_none() {
            return AddressType::Legacy;
        }
        let types: Vec<_> =
            params.recipients.iter().filter_map(|recipient| AddressType::of_script(&recipient.script)).collect();
        let order = [AddressType::Bech32m, AddressType::Bech32, AddressType::P2shSegwit, AddressType::Legacy];
        let mut possible = order.into_iter().filter(|kind| self.hands_out(*kind, true));
        possible
            .clone()
            .find(|kind| types.contains(kind))
            .or_else(|| possible.find(|kind| matches!(kind, AddressType::Bech32m | AddressType::Bech32)))
            .unwrap_or(params.default_address_type)
    }

    pub(super) fn plan_change(&self, params: &SpendParams) -> ChangePlan {
        let mut imported = None;
        let (script, fresh, missing) = match &params.change.script {
            Some(script) => (script.clone(), None, None),
            None if !self.is_generated_active(ChainId::new(self.change_type(params), Branch::Change)) => {
                let kind = self.change_type(params);
                match self.peek_imported(kind, true) {
                    Some(script) => {
                        imported = Some(kind);
                        (script, None, None)
                    }
                    None => (ScriptBuf::new(), None, Some(AddressError::NoAddresses(kind))),
                }
            }
            None => {
                let chain = ChainId::new(self.change_type(params), Branch::Change);
                let key = (self.pool.available(chain) > 0)
                    .then(|| self.keys.derive(KeyId { chain, index: self.pool.next_index(chain) }))
                    .flatten();
                match key {
                    Some(key) => (key.script, Some(chain), None),
                    None => (ScriptBuf::new(), None, Some(AddressError::PoolEmpty(chain))),
                }
            }
        };
        let ours = fresh
            .map(|chain| input_weight(chain.address_type))
            .or_else(|| self.keys.spending(&script).map(|spending| spending.weight));
        let spend_vbytes = ours.map_or(FOREIGN_CHANGE_SPEND_VBYTES, vbytes);
        let output_vbytes = output_size(&script);
        let fee = sats(params.fee_rate.fee(output_vbytes));
        let spend_fee = sats(params.discard_rate.fee(spend_vbytes));
        let dust = sats(dust_threshold(&script, params.discard_rate));
        ChangePlan {
            script,
            fresh,
            imported,
            missing,
            min_viable: dust.max(spend_fee + 1),
            fee,
            spend_fee,
            output_vbytes,
        }
    }

    /// Takes the planned address. Returns it if it came from the quorum's pool.
    pub(super) fn take_change(&mut self, plan: ChangePlan) -> Result<Option<Reserved>, SpendError> {
        let taken = match plan {
            ChangePlan { missing: Some(error), .. } => Err(error),
            ChangePlan { fresh: Some(chain), .. } => self.change_address(chain.address_type).map(Some),
            ChangePlan { imported: Some(kind), .. } => {
                self.take_imported(kind, true, None).map(|_| None).map_err(AddressError::Storage)
            }
            _ => Ok(None),
        };
        taken.map_err(SpendError::NoChangeAddress)
    }
}
