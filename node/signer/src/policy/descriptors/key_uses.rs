//! Finds where a descriptor in Core's normalized form uses its keys. It is no parser: Core has read the text before.

/// One argument of a descriptor's function that is no function itself.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct KeyUse<'a> {
    pub key: &'a str,
    /// The function's name, with any miniscript wrappers before it.
    pub function: &'a str,
    /// Where the function's arguments start. It is the same for the keys of one call.
    pub call: usize,
}

pub(super) fn key_uses(text: &str) -> Vec<KeyUse<'_>> {
    let mut calls = Vec::new();
    let mut uses = Vec::new();
    let mut start = 0;
    for (position, separator) in text.match_indices(['(', ')', ',', '{', '}']) {
        let piece = &text[start..position];
        start = position + 1;
        if separator == "(" {
            calls.push((piece, start));
            continue;
        }
        if let Some(&(function, call)) = calls.last().filter(|_| !piece.is_empty()) {
            uses.push(KeyUse { key: piece, function, call });
        }
        if separator == ")" {
            calls.pop();
        }
    }
    uses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_found_with_its_innermost_function() {
        let uses = key_uses("tr(musig(A,B),{multi_a(1,A,C),v:pk(A)})#checksum");
        let found = Vec::from_iter(uses.iter().map(|found| (found.key, found.function)));
        let in_multi = [("1", "multi_a"), ("A", "multi_a"), ("C", "multi_a")];
        assert_eq!(found, [&[("A", "musig"), ("B", "musig")][..], &in_multi, &[("A", "v:pk")]].concat());
        assert!(uses[0].call == uses[1].call && uses[1].call != uses[2].call);
    }
}
