//! How scripts that are not the wallet's are spent, from what the caller says of them: keys, scripts, descriptors.
//!
//! It only tells what a signed input will weigh at the most; nothing is signed or kept. Source: Core's
//! `solving_data`, `InferDescriptor`.

use bitcoin::{PublicKey, Script, ScriptBuf};
use miniscript::descriptor::{DefiniteDescriptorKey, Descriptor};

use super::engine::{ScriptEngine, Solver};
use super::keychain::AddressType;
use super::keychain::described::spending_of;
use super::keychain::imported::{BARE_INPUT_WEIGHT, Spending};

/// What the caller says of scripts of others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SolvingData {
    pub keys: Vec<PublicKey>,
    pub scripts: Vec<ScriptBuf>,
    pub descriptors: Vec<Descriptor<DefiniteDescriptorKey>>,
}

impl SolvingData {
    /// What spending a script takes; none where that cannot be known.
    pub(super) fn solve(&self, engine: &dyn ScriptEngine, script: &Script) -> Option<Spending> {
        let solver = Solver { descriptors: Vec::new(), keys: self.keys.clone(), scripts: self.scripts.clone() };
        self.by_descriptor(script).or_else(|| spending_of(&engine.solve(&solver, script, false).ok()?, script))
    }

    pub(super) fn by_descriptor(&self, script: &Script) -> Option<Spending> {
        let found = self.descriptors.iter().find(|found| found.script_pubkey().as_script() == script)?;
        Some(Spending {
            weight: BARE_INPUT_WEIGHT + found.max_weight_to_satisfy().ok()?.to_wu(),
            segwit: found.desc_type().segwit_version().is_some(),
            address_type: AddressType::of_script(script).unwrap_or(AddressType::Legacy),
        })
    }
}
