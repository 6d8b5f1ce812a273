//! A walk over the UTXO set. Unlike `scantxoutset`, it does not keep clients from scanning.

use std::os::raw::{c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};

use bitcoin::{OutPoint, ScriptBuf};

use crate::codec::{Answer, Fields};
use crate::error::KernelError;
use crate::ffi;
use crate::node::Kernel;

/// An unspent output, the height of its block and its script.
pub type Utxo = (OutPoint, u32, ScriptBuf);

type Visitor<'a> = &'a mut dyn FnMut(&[Utxo]) -> bool;

impl Kernel {
    /// Flushes the chainstate, and passes a snapshot of its coins to `visit` in batches until that returns false. Core's locks
    /// are not held meanwhile. Returns whether the walk reached the end. It does not when the node is stopping, or while an
    /// assumeutxo snapshot is loaded or validated.
    pub fn walk_utxo_set(&self, mut visit: impl FnMut(&[Utxo]) -> bool) -> Result<bool, KernelError> {
        let mut visitor: Visitor<'_> = &mut visit;
        // SAFETY: `visit_batch` expects a pointer to a `Visitor`, and the shim uses it only during this call.
        Answer::new(unsafe { ffi::kl_walk_utxo_set(visit_batch, (&raw mut visitor).cast()) }).fields()?.bool()
    }
}

fn read_utxo(f: &mut Fields<'_>) -> Result<Utxo, KernelError> {
    Ok((OutPoint::new(f.txid()?, f.u32()?), f.u32()?, ScriptBuf::from_bytes(f.bytes()?.to_vec())))
}

extern "C" fn visit_batch(ctx: *mut c_void, data: *const u8, len: usize) -> c_int {
    // SAFETY: `ctx` is the `Visitor` of the running `walk_utxo_set`, on this thread.
    let visit = unsafe { &mut *ctx.cast::<Visitor<'_>>() };
    // SAFETY: the shim lends `len` bytes at `data`, never none, for the time of this call.
    let bytes = unsafe { std::slice::from_raw_parts(data, len) };
    let visited =
        catch_unwind(AssertUnwindSafe(|| Fields::new(bytes).list(read_utxo).is_ok_and(|batch| visit(&batch))));
    c_int::from(visited.unwrap_or(false))
}
