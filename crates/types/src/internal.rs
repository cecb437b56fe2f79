//! Items that only other Tidewater crates use. They are not part of the stable API.

pub mod outage;
mod shortcuts;
mod thread_safety;

pub use crate::collation::prefix::floor_of_prefixes;
pub use crate::duration::{duration_from_decimal, parse_duration};
pub use crate::internal_send_and_sync as send_and_sync;
pub use crate::json::editor::JsonEditor;
pub use crate::time::{fit_duration, fit_time, parse_with_time_of_day, seconds_to_micros, time_from_decimal};
pub use crate::time_zone::instants::{
    Passes, SECOND_PASS_BIT, local_part, marks_passes, order_key, passes, portable_name, reported_name,
    timestamp_at, without_pass_marks,
};

pub use shortcuts::{Shortcut, Shortcuts, UnknownShortcut};

/// The length of a string or of a JSON document in its binary form; zero for other values.
#[inline]
pub fn variable_bytes(value: &crate::Datum) -> usize {
    match value {
        crate::Datum::Bytes(bytes) => bytes.len(),
        crate::Datum::Json(json) => json.as_bytes().len(),
        _ => 0,
    }
}

/// Like [`String::from_utf8_lossy`], but faster for valid text: validation costs less than a search for invalid parts.
#[inline]
pub fn utf8_lossy(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), std::borrow::Cow::Borrowed)
}

/// The collation that a value has of its own where a string is needed. `BIT` is then a binary string; the text of a
/// number or a time takes the collation of its context.
pub fn own_collation(field_type: &crate::FieldType) -> Option<crate::Collation> {
    match field_type.code {
        crate::TypeCode::Bit => Some(crate::Collation::Binary),
        _ => field_type.has_charset().then_some(field_type.collation),
    }
}

/// Whether a value is a binary string where a string is needed.
pub fn is_bytes(field_type: &crate::FieldType) -> bool {
    own_collation(field_type) == Some(crate::Collation::Binary)
}

/// Whether a set has several bytes for a character, and is not an encoding of Unicode.
pub fn is_east_asian(charset: crate::Charset) -> bool {
    !charset.is_unicode() && charset.max_bytes() > 1
}

/// Whether an `ENUM` or `SET` has members with characters that its set lacks.
pub fn has_foreign_members(field_type: &crate::FieldType) -> bool {
    matches!(field_type.code, crate::TypeCode::Enum | crate::TypeCode::Set)
        && field_type.elements.iter().any(|member| field_type.charset().accepts(member.as_bytes()).is_err())
}

/// A member or a partition bound as it is compared. It can have characters that its set lacks. In the East Asian sets,
/// these count as `?`.
pub fn compared_definition(charset: crate::Charset, text: &[u8]) -> std::borrow::Cow<'_, [u8]> {
    if is_east_asian(charset) { charset.without_unknown(text) } else { text.into() }
}

/// Whether two time zones are equal, or have the same offset at all times because both are fixed.
pub fn are_equivalent_zones(one: &crate::TimeZone, other: &crate::TimeZone) -> bool {
    let are_fixed = || one.has_one_offset() && other.has_one_offset();
    one == other || (are_fixed() && one.offset_seconds(0) == other.offset_seconds(0))
}

/// Whether two values are stored alike. Unlike `==`, it tells `2` from `2.0` in JSON, and zero from negative zero.
#[inline]
pub fn is_identical(one: &crate::Datum, other: &crate::Datum) -> bool {
    use crate::Datum::{Double, Float, Json};
    match (one, other) {
        (Double(one), Double(other)) => one.to_bits() == other.to_bits(),
        (Float(one), Float(other)) => one.to_bits() == other.to_bits(),
        // Equal documents can differ in bytes that no client sees.
        (Json(one), Json(other)) => {
            one.as_bytes() == other.as_bytes() || (one == other && one.to_string() == other.to_string())
        }
        _ => one == other,
    }
}

/// The session variables that can change the values that a query computes from given rows.
pub const EVALUATION_SETTINGS: [&str; 9] = [
    "block_encryption_mode",
    "collation_connection",
    "default_collation_for_utf8mb4",
    "default_week_format",
    "div_precision_increment",
    "group_concat_max_len",
    "lc_time_names",
    "sql_mode",
    "time_zone",
];
