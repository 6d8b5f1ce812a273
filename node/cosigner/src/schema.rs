//! What a co-signer stores beside its share: the keys, the row types, and how rows are read. The golden-byte tests pin them.

pub mod accusation;
