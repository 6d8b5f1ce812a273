//! The part of the day in which a rule applies.

use serde::{Deserialize, Serialize};

/// A part of the day, UTC. A range that ends before it begins goes over midnight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hours {
    pub from_minute: u16,
    pub to_minute: u16,
}

const MINUTES_OF_DAY: u16 = 24 * 60;

impl Hours {
    pub(super) fn is_valid(self) -> bool {
        self.from_minute < MINUTES_OF_DAY && self.to_minute <= MINUTES_OF_DAY && self.from_minute != self.to_minute
    }

    pub(super) fn hold(self, time_of_day: u32) -> bool {
        let minute = time_of_day / 60;
        let (from, to) = (u32::from(self.from_minute), u32::from(self.to_minute));
        if from < to { (from..to).contains(&minute) } else { minute >= from || minute < to }
    }
}
