//! The stored rows that only the co-signer uses. All keys, and the other rows, are in [`keyless_signer::schema`].

pub mod accusation;
