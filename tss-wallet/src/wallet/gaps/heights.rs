//! A set of block heights.

use std::fmt;
use std::ops::RangeInclusive;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

/// A set of block heights, as ascending ranges that do not touch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heights(Vec<RangeInclusive<u32>>);

impl Heights {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn ranges(&self) -> &[RangeInclusive<u32>] {
        &self.0
    }

    /// Returns false if the height was in the set.
    pub fn insert(&mut self, height: u32) -> bool {
        if self.0.iter().any(|range| range.contains(&height)) {
            return false;
        }
        let touches =
            |range: &mut RangeInclusive<u32>| range.start().abs_diff(height) == 1 || range.end().abs_diff(height) == 1;
        let neighbours = self.0.extract_if(.., touches);
        let (first, last) = neighbours
            .fold((height, height), |(first, last), range| (first.min(*range.start()), last.max(*range.end())));
        let place = self.0.partition_point(|range| *range.start() < first);
        self.0.insert(place, first..=last);
        true
    }

    /// Returns false if none of the heights was in the set.
    pub fn remove(&mut self, heights: &RangeInclusive<u32>) -> bool {
        let (first, last) = (*heights.start(), *heights.end());
        if heights.is_empty() || self.0.iter().all(|range| *range.end() < first || last < *range.start()) {
            return false;
        }
        let rest = self.0.iter().flat_map(|range| {
            let (start, end) = (*range.start(), *range.end());
            [(start < first).then(|| start..=end.min(first - 1)), (last < end).then(|| start.max(last + 1)..=end)]
        });
        self.0 = rest.flatten().collect();
        true
    }

    /// The heights up to `last` that are not in the set.
    #[must_use]
    pub fn complement(&self, last: u32) -> Self {
        let mut others = Self(std::iter::once(0..=last).collect());
        for range in &self.0 {
            others.remove(range);
        }
        others
    }
}

impl fmt::Display for Heights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|range| [range.start(), range.end()].iter().dedup().join(" to ")).join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_merge_and_split() {
        let mut heights = Heights::default();
        assert!([9, 0, 3, 5, 4, 6].into_iter().all(|height| heights.insert(height)) && !heights.insert(4));
        assert_eq!(heights.to_string(), "0, 3 to 6, 9");
        assert_eq!(heights.complement(7).to_string(), "1 to 2, 7");
        assert!(heights.remove(&(4..=4)) && heights.remove(&(6..=u32::MAX)) && !heights.remove(&(1..=2)));
        assert_eq!(heights.to_string(), "0, 3, 5");
    }
}
