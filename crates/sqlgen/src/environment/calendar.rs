//! Changes of UTC offsets, and the times around them.

use rand::{Rng, RngExt};

use crate::value::{chance, pick};

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
pub(super) const DAY: i64 = 24 * HOUR;

/// A transition of the time zone database. Offsets are in seconds east of UTC.
pub(super) struct ClockChange {
    pub(super) zone: &'static str,
    instant: i64,
    offset_before: i64,
    offset_after: i64,
}

/// Most repeat local times, which is harder to handle than skipping them.
const CHANGES: &[ClockChange] = &[
    ClockChange::new("Europe/Berlin", 1_729_990_800, 120, 60),
    ClockChange::new("Europe/Berlin", 1_711_846_800, 60, 120),
    ClockChange::new("America/New_York", 1_699_164_000, -240, -300),
    // By half an hour.
    ClockChange::new("Australia/Lord_Howe", 1_712_415_600, 660, 630),
    ClockChange::new("Australia/Lord_Howe", 1_728_142_200, 630, 660),
    ClockChange::new("America/St_Johns", 1_636_259_400, -150, -210),
    // The last hour of a day repeats, the first is skipped, and the first repeats.
    ClockChange::new("America/Santiago", 1_680_404_400, -180, -240),
    ClockChange::new("America/Santiago", 1_693_713_600, -240, -180),
    ClockChange::new("America/Havana", 1_667_710_800, -240, -300),
    // On New Year's Day, when week numbers depend most on their mode.
    ClockChange::new("Africa/Sao_Tome", 1_546_304_400, 60, 0),
];

/// The named time zones that scripts use. MySQL must have them in its time zone tables.
pub fn zones() -> Vec<&'static str> {
    let mut zones: Vec<_> = CHANGES.iter().map(|change| change.zone).collect();
    zones.dedup();
    zones
}

impl ClockChange {
    const fn new(zone: &'static str, instant: i64, minutes_before: i64, minutes_after: i64) -> Self {
        Self { zone, instant, offset_before: minutes_before * MINUTE, offset_after: minutes_after * MINUTE }
    }

    pub(super) fn any(random: &mut impl Rng) -> &'static Self {
        pick(random, CHANGES)
    }

    /// A Unix time near the change, or near a local midnight. Few are possible, so that values are often equal.
    pub(super) fn instant(&self, random: &mut impl Rng) -> i64 {
        if chance(random, 65) {
            let shift = (self.offset_before - self.offset_after).abs();
            let within = *pick(random, &[0, shift / 3, shift / 3, shift - 1]);
            return self.instant + within + shift * pick(random, &[-2, -1, -1, 0, 0, 0, 1]);
        }
        let midnight = (self.instant + self.offset_before) / DAY * DAY + DAY * random.random_range(-1..=2);
        midnight - self.offset(random) + pick(random, &[-1, 0, 11 * HOUR])
    }

    /// A local time, which may be skipped or repeated in the zone.
    pub(super) fn local_time(&self, random: &mut impl Rng) -> i64 {
        self.instant(random) + self.offset(random)
    }

    /// A local time that occurs exactly once in the zone.
    pub(super) fn unambiguous_time(&self, random: &mut impl Rng) -> i64 {
        let (before, after) = (self.instant + self.offset_before, self.instant + self.offset_after);
        let (time, ambiguous) = (self.local_time(random), before.min(after)..before.max(after));
        if ambiguous.contains(&time) { *pick(random, &[ambiguous.start - 1, ambiguous.end]) } else { time }
    }

    fn offset(&self, random: &mut impl Rng) -> i64 {
        *pick(random, &[self.offset_before, self.offset_after, self.offset_after, 0])
    }
}

/// Formats seconds since 1970 as a `DATETIME`.
pub(super) fn datetime(seconds: i64) -> String {
    format!("{} {}", date(seconds), time_of_day(seconds))
}

pub(super) fn date(seconds: i64) -> String {
    // Every fourth year from 1970 to 2099 is a leap year.
    let (mut year, mut month, mut day) = (1970, 0, seconds / DAY);
    loop {
        let length = [31, 28 + i64::from(year % 4 == 0), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31][month];
        if day < length {
            return format!("{year}-{:02}-{:02}", month + 1, day + 1);
        }
        day -= length;
        month = (month + 1) % 12;
        year += i64::from(month == 0);
    }
}

pub(super) fn time_of_day(seconds: i64) -> String {
    format!("{:02}:{:02}:{:02}", seconds % DAY / HOUR, seconds % HOUR / MINUTE, seconds % MINUTE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_are_formatted_as_utc() {
        assert_eq!(datetime(1_729_990_800), "2024-10-27 01:00:00");
        assert_eq!(datetime(1_709_251_199), "2024-02-29 23:59:59");
        assert_eq!(datetime(1_546_300_800), "2019-01-01 00:00:00");
    }
}
