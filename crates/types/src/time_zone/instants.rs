//! TIMESTAMP values as instants.
//!
//! Storage holds a TIMESTAMP in UTC. Everywhere else it is the local time of the session, because that is what
//! functions and clients need. When clocks are set back, a local time occurs twice, so a value of the second pass
//! carries a mark, like the `fold` of Python's `datetime`:
//!
//! ```text
//! UTC             00:20    00:59    01:00     01:20     02:00
//! Europe/Berlin   02:20    02:59    02:00'    02:20'    03:00      (' is the mark)
//! ```
//!
//! # Invariants
//! * Within one zone, TIMESTAMP values and instants correspond one to one. Equality and hashes of [`Time`] are thus
//!   those of instants, and a row that is read and written again keeps its keys.
//! * The order of [`Time`] is that of local times. Sorting by instants needs [`order_key`].
//! * Only values of type TIMESTAMP have the mark, and it is never stored. [`local_part`] removes it.

use jiff::tz::AmbiguousOffset;

use super::{LocalTimeError, Rules, SYSTEM, TimeZone, civil};
use crate::Time;
use crate::time::{MICROS_PER_SECOND, SECOND_PASS};

/// The bit of [`Time::packed`] that marks the second pass.
pub const SECOND_PASS_BIT: u64 = SECOND_PASS;

/// Returns the local time of a TIMESTAMP: the value that it has as a DATETIME.
#[inline]
pub const fn local_part(time: Time) -> Time {
    time.without_pass()
}

/// Returns the TIMESTAMP of an instant given in microseconds since the epoch.
pub fn timestamp_at(zone: &TimeZone, utc_micros: i64) -> Time {
    let local = zone.local_time(utc_micros);
    let is_second_pass = matches!(zone.rules, Rules::Named(_))
        && zone.marks_passes
        && zone.utc_micros(local).is_ok_and(|first| first < utc_micros);
    if is_second_pass { local.in_second_pass() } else { local }
}

/// The two instants of a local time that occurs twice, as TIMESTAMP values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Passes {
    /// The earlier instant.
    pub first: Time,
    /// The instant at which the clocks are set back, which is the start of the second pass.
    pub change: Time,
    /// The later instant.
    pub second: Time,
}

/// Returns `None` unless the local time occurs twice.
pub fn passes(zone: &TimeZone, time: Time) -> Option<Passes> {
    let Rules::Named(rules) = &zone.rules else { return None };
    let AmbiguousOffset::Fold { after, .. } = rules.to_ambiguous_timestamp(civil(time)?).offset() else {
        return None;
    };
    let second = time.micros_since_epoch()? - i64::from(after.seconds()) * MICROS_PER_SECOND;
    let change = rules.preceding(jiff::Timestamp::from_microsecond(second + 1).ok()?).next()?;
    let change = zone.local_time(change.timestamp().as_microsecond()).in_second_pass();
    Some(Passes { first: time.without_pass(), change, second: time.in_second_pass() })
}

/// Returns a number that sorts as the instant does: the packed time in UTC. A local time that the clocks skipped sorts
/// between its neighbors, and the zero date first.
pub fn order_key(zone: &TimeZone, time: Time) -> u64 {
    match zone.utc_micros(time) {
        Ok(micros) => Time::from_micros_since_epoch(micros).unwrap_or(time).packed(),
        Err(LocalTimeError::Gap { jump_micros }) => {
            Time::from_micros_since_epoch(jump_micros).map_or(time.packed(), |jump| jump.packed() - 1)
        }
        Err(LocalTimeError::Invalid) => time.packed(),
    }
}

/// Returns a name under which another machine finds the same rules. `SYSTEM` remains only if the system's zone has
/// neither a name nor a constant offset.
pub fn portable_name(zone: &TimeZone) -> String {
    match &zone.rules {
        _ if zone.name() != SYSTEM => zone.name().to_owned(),
        Rules::Fixed(offset) if offset % 60 == 0 => TimeZone::fixed(*offset).name().to_owned(),
        Rules::Fixed(_) => SYSTEM.to_owned(),
        Rules::Named(rules) => rules.iana_name().unwrap_or(SYSTEM).to_owned(),
    }
}

/// Returns the value of `system_time_zone`: the portable name of the zone, or else its offset at this instant.
pub fn reported_name(zone: &TimeZone, utc_micros: i64) -> String {
    let name = match portable_name(zone) {
        name if name == SYSTEM => TimeZone::fixed(zone.offset_seconds(utc_micros)).name().to_owned(),
        name => name,
    };
    if name == "+00:00" { "UTC".to_owned() } else { name }
}

/// Returns the zone for a client that does not know the mark: both passes of a local time then have the same value.
pub fn without_pass_marks(zone: TimeZone) -> TimeZone {
    TimeZone { marks_passes: false, ..zone }
}

/// Whether TIMESTAMP values of this zone can have the mark.
pub fn marks_passes(zone: &TimeZone) -> bool {
    zone.marks_passes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::SqlMode;

    const HOUR: i64 = 3600 * MICROS_PER_SECOND;
    /// Zones and instants of a change: back by an hour, half an hour and two hours, at midnight, and forward.
    const CHANGES: [(&str, i64); 6] = [
        ("Europe/Berlin", 1_729_990_800),
        ("America/New_York", 1_730_613_600),
        ("Australia/Lord_Howe", 1_712_415_600),
        ("Antarctica/Troll", 1_729_990_800),
        ("America/Sao_Paulo", 1_550_368_800),
        ("Europe/Berlin", 1_711_846_800),
    ];

    fn time(text: &str) -> Time {
        Time::parse(text, 6, SqlMode::empty()).unwrap().time
    }

    proptest! {
        #[test]
        fn timestamps_keep_their_instants_and_order(
            (name, change) in prop::sample::select(&CHANGES[..]),
            distances in [-3 * HOUR..3 * HOUR, -3 * HOUR..3 * HOUR],
        ) {
            let zone = TimeZone::parse(name).unwrap();
            let instants = distances.map(|distance| change * MICROS_PER_SECOND + distance);
            let values = instants.map(|instant| timestamp_at(&zone, instant));
            prop_assert_eq!(zone.utc_micros(values[0]), Ok(instants[0]));
            prop_assert_eq!(local_part(values[0]), zone.local_time(instants[0]));
            prop_assert_eq!(values[0].format(6), zone.local_time(instants[0]).format(6));
            prop_assert_eq!(Time::from_packed(values[0].packed()), Some(values[0]));
            let keys = values.map(|value| order_key(&zone, value));
            prop_assert_eq!(keys[0].cmp(&keys[1]), instants[0].cmp(&instants[1]));
        }
    }

    #[test]
    fn a_repeated_time_has_two_passes() {
        let berlin = TimeZone::parse("Europe/Berlin").unwrap();
        let Passes { first, change, second } = passes(&berlin, time("2024-10-27 02:20:00")).unwrap();
        let utc = [first, change, second].map(|own| berlin.local_to_timestamp(own).unwrap().format(0));
        assert_eq!(utc, ["2024-10-27 00:20:00", "2024-10-27 01:00:00", "2024-10-27 01:20:00"]);
        assert_eq!(passes(&berlin, time("2024-10-27 02:00:00")).map(|own| own.second), Some(change));
        for text in ["2024-10-27 03:00:00", "2024-10-27 01:59:59", "2024-03-31 02:30:00", "0000-00-00"] {
            assert_eq!(passes(&berlin, time(text)), None);
        }
        assert_eq!(without_pass_marks(berlin).timestamp_to_local(time("2024-10-27 01:20:00")), first);
    }

    #[test]
    fn a_system_zone_is_reported_by_its_name_or_offset() {
        let berlin = TimeZone::parse("Europe/Berlin").unwrap().rules;
        let unnamed = Rules::Named(jiff::tz::TimeZone::posix("EST5EDT,M3.2.0,M11.1.0").unwrap());
        let zones = [berlin, unnamed, Rules::Fixed(3600), Rules::Fixed(0)];
        let names = zones.map(|rules| reported_name(&TimeZone::new(SYSTEM, rules), 0));
        assert_eq!(names, ["Europe/Berlin", "-05:00", "+01:00", "UTC"]);
    }

    #[test]
    fn a_skipped_time_sorts_between_its_neighbors() {
        let berlin = TimeZone::parse("Europe/Berlin").unwrap();
        let texts =
            ["0000-00-00", "2024-03-31 01:59:59.999999", "2024-03-31 02:30:00", "2024-03-31 03:00:00"];
        assert!(texts.map(|text| order_key(&berlin, time(text))).is_sorted_by(|a, b| a < b));
    }
}
