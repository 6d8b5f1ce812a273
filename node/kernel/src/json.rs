//! A parsed JSON value in the form that `shim/json.cpp` reads, so that Core need not parse a request again.
//!
//! Each value starts with a byte that names its type. A text follows with its length, and a container with the count of its items,
//! both as a compact size.

use bitcoin::VarInt;
use bitcoin::consensus::Encodable;
use keyless_api::json::Value;

pub(crate) fn encode(value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    append(value, &mut out);
    out
}

fn append(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.push(b'n'),
        Value::Bool(true) => out.push(b't'),
        Value::Bool(false) => out.push(b'f'),
        Value::Num(text) => {
            out.push(b'0');
            append_text(text, out);
        }
        Value::Str(text) => {
            out.push(b'"');
            append_text(text, out);
        }
        Value::Arr(items) => {
            out.push(b'[');
            append_size(items.len(), out);
            items.iter().for_each(|item| append(item, out));
        }
        Value::Obj(members) => {
            out.push(b'{');
            append_size(members.len(), out);
            for (key, member) in members {
                append_text(key, out);
                append(member, out);
            }
        }
        Value::Raw(text) => append(&Value::parse(text).unwrap_or_default(), out),
    }
}

fn append_text(text: &str, out: &mut Vec<u8>) {
    append_size(text.len(), out);
    out.extend_from_slice(text.as_bytes());
}

fn append_size(size: usize, out: &mut Vec<u8>) {
    // Writing to a vector cannot fail.
    let _ = VarInt::from(size).consensus_encode(out);
}
