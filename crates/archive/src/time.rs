//! Timestamps as users write and read them.

use tidewater_codec::TimeStamp;
use tidewater_types::TimeZone;

use crate::error::{Result, invalid};

/// Parses a value of `@@tidb_current_ts`, or a date and time. One without an offset is in `zone`.
pub fn parse_time(text: &str, zone: &TimeZone) -> Result<TimeStamp> {
    if let Ok(number) = text.parse() {
        return Ok(TimeStamp::new(number));
    }
    let local = || {
        let as_utc = jiff::tz::Offset::UTC.to_timestamp(text.parse().ok()?).ok()?;
        zone.utc_micros(TimeZone::utc().local_time(as_utc.as_microsecond())).ok()
    };
    let micros = text.parse::<jiff::Timestamp>().ok().map(jiff::Timestamp::as_microsecond).or_else(local);
    let ms = micros.and_then(|micros| u64::try_from(micros / 1000).ok());
    let ms = ms.filter(|ms| *ms <= TimeStamp::new(u64::MAX).physical_ms());
    ms.map(|ms| TimeStamp::compose(ms, 0)).ok_or_else(|| {
        invalid(format!("'{text:.64}' is neither a time such as '2030-01-31 12:00:00' nor a timestamp"))
    })
}

pub(crate) fn micros(ts: u64) -> i64 {
    TimeStamp::new(ts).physical_ms() as i64 * 1000
}

pub(crate) fn describe(ts: u64) -> String {
    jiff::Timestamp::from_microsecond(micros(ts))
        .map_or_else(|_| ts.to_string(), |time| format!("{time} ({ts})"))
}
