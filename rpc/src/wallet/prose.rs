//! Puts members' names into the messages of a call: its error, and the result fields that hold sentences.
//!
//! Everything else keeps peer IDs. That includes the audit log, whose hashes cover its text.

use crate::json::Value;
use crate::table::RpcResult;

use super::backend::Wallets;

/// The fields of a method's result that hold sentences, at any depth. Any method may also have `warnings`.
fn prose_fields(method: &str) -> &'static [&'static str] {
    match method {
        "getquoruminfo" => &["refuses", "message", "cause", "next_step"],
        "listsigningsessions" => &["error", "message"],
        "listpaymentrequests" | "listchangerequests" => &["reason", "message"],
        "listblame" | "testsigningpolicy" | "verifysharebackup" => &["reason"],
        "comparesigningpolicy" | "getsigningpolicy" | "setsigningpolicy" => &["loosens"],
        "listpendingapprovals" => &["message", "rule"],
        _ => &[],
    }
}

pub(crate) fn with_names(wallets: &dyn Wallets, method: &str, outcome: RpcResult) -> RpcResult {
    let describe = |text: &str| wallets.describe_members(text);
    let mut result = outcome.map_err(|error| error.reworded(describe(&error.message)))?;
    rewrite_result(&mut result, method, &describe);
    Ok(result)
}

fn rewrite_result(result: &mut Value, method: &str, describe: &dyn Fn(&str) -> String) {
    if let Value::Obj(members) = result {
        members.iter_mut().filter(|(key, _)| key == "warnings").for_each(|(_, value)| rewrite_text(value, describe));
    }
    let fields = prose_fields(method);
    if !fields.is_empty() {
        rewrite_fields(result, fields, describe);
    }
}

fn rewrite_fields(value: &mut Value, fields: &[&str], describe: &dyn Fn(&str) -> String) {
    // Beside an address, `message` is the text to be signed, which the operator must see exactly.
    let is_signed = value.find("address").is_some();
    match value {
        Value::Arr(items) => items.iter_mut().for_each(|item| rewrite_fields(item, fields, describe)),
        Value::Obj(members) if !is_signed => {
            for (key, member) in members {
                if fields.contains(&key.as_str()) {
                    rewrite_text(member, describe);
                } else {
                    rewrite_fields(member, fields, describe);
                }
            }
        }
        _ => {}
    }
}

fn rewrite_text(value: &mut Value, describe: &dyn Fn(&str) -> String) {
    match value {
        Value::Str(text) => *text = describe(text),
        Value::Arr(items) => items.iter_mut().for_each(|item| rewrite_text(item, describe)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn only_sentences_get_names() {
        for (method, expected) in [
            ("getquoruminfo", r#"{"members":[{"peerid":"ID","refuses":"bob"}],"warnings":["bob"]}"#),
            ("listpendingapprovals", r#"[{"coordinator":"ID","message":"bob"},{"message":"ID","address":"a"}]"#),
            ("getauditlog", r#"[{"reason":"ID"}]"#),
        ] {
            let mut result = Value::parse(&expected.replace("bob", "ID")).unwrap();
            rewrite_result(&mut result, method, &|text| text.replace("ID", "bob"));
            assert_eq!(result.compact(), expected);
        }
    }
}
