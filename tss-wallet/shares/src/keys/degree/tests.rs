/// The threshold that a dealer really uses.
pub(crate) fn dealt_threshold(threshold: u8) -> u8 {
    threshold
}
