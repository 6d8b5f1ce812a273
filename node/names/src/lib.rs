//! When two names are one person's. The console's list of people and the signer's `one_approval_per_user` must agree on that.

use icu_normalizer::DecomposingNormalizerBorrowed;

/// Whether two names differ only in letter case, Unicode normalization form or the amount of white space.
#[must_use]
pub fn is_same_name(left: &str, right: &str) -> bool {
    folded(left).split_whitespace().eq(folded(right).split_whitespace())
}

fn folded(name: &str) -> String {
    let nfkd = DecomposingNormalizerBorrowed::new_nfkd();
    // Only both mappings join "ẞ", "ß" and "ss". Their result need not be normalized.
    nfkd.normalize(&nfkd.normalize(name).to_lowercase().to_uppercase()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_and_encoding_make_no_other_name_but_an_accent_does() {
        for (left, right) in [("Zoë", "ZOE\u{308}"), ("STRAUẞ", "Strauss"), ("ｂｏｂ", "Bob"), ("a  b ", "A\u{a0}B")]
        {
            assert!(is_same_name(left, right), "{left}");
        }
        assert!(!is_same_name("Zoë", "Zoe"));
        assert!(!is_same_name("Ann A", "Anna"));
    }
}
