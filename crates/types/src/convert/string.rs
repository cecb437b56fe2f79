//! To CHAR, VARCHAR, TEXT and their binary kin.

use super::{ConvertError, Source, Stored, ValueKind};
use crate::charset::shown_bytes;
use crate::collation::char_boundary_before;
use crate::{Charset, Datum, FieldType, TypeCode};

pub(super) fn to_string(source: &Source<'_>, to: &FieldType) -> Stored {
    let (mut bytes, wrong) = in_charset(source, to.charset());
    let mut problem = wrong.map(|value| ConvertError::IncorrectValue { kind: ValueKind::String, value });
    let mut noted = false;
    // An approximate number is rounded to the width of the column.
    if let (Datum::Double(value), Ok(width)) = (source.value, usize::try_from(to.length))
        && bytes.len() > width
        && let Some(fitted) = crate::number::fitted_f64(*value, width)
    {
        bytes = fitted.into_bytes();
    }
    if let Some(kept) = too_long(&bytes, to) {
        // Spaces at the end do not count, so that their loss is no error.
        let only_spaces = to.is_text() && bytes[kept..].iter().all(u8::is_ascii_whitespace);
        bytes.truncate(kept);
        match (only_spaces, to.code) {
            (true, TypeCode::String) => {}
            (true, _) => noted = true,
            (false, _) => problem = problem.or(Some(ConvertError::DataTooLong)),
        }
    }
    if to.code == TypeCode::String {
        match to.is_binary_string() {
            // CHAR is stored without its padding, BINARY with it.
            false => bytes.truncate(bytes.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)),
            true if to.length > 0 => bytes.resize((to.length as usize).max(bytes.len()), 0),
            true => {}
        }
    }
    Stored { value: Datum::Bytes(bytes), problem, noted }
}

/// The value as text or bytes of this set, and what was wrong with it: characters that the set does not have become
/// question marks, text ends where bytes come that are none.
fn in_charset(source: &Source<'_>, to: Charset) -> (Vec<u8>, Option<String>) {
    let mut bytes = source.bytes();
    let from = source.field_type.filter(|from| from.has_charset()).map(FieldType::charset);
    match from {
        Some(from) if to == Charset::Binary && !from.is_utf8() => {
            return (from.encode(&bytes).into_owned(), None);
        }
        Some(Charset::Binary) if !to.is_utf8() => {
            return match to.decode(&bytes) {
                Ok(text) => (text.into_owned(), None),
                Err(valid) => {
                    let text = to.decode(&bytes[..valid]).unwrap_or_default().into_owned();
                    (text, Some(shown_bytes(&bytes[valid..])))
                }
            };
        }
        _ => {}
    }
    let Err(valid) = to.accepts(&bytes) else { return (bytes, None) };
    let wrong = shown_bytes(&bytes[valid..]);
    if from != Some(Charset::Binary) && std::str::from_utf8(&bytes).is_ok() {
        return (to.without_unknown(&bytes).into_owned(), Some(wrong));
    }
    bytes.truncate(valid);
    (bytes, Some(wrong))
}

/// How many bytes fit, if not all do. Characters count in text, bytes in binary strings and in BLOB and TEXT.
fn too_long(bytes: &[u8], to: &FieldType) -> Option<usize> {
    let limit = usize::try_from(to.length).ok()?;
    if to.is_blob() && to.is_text() && !to.charset().is_utf8() {
        return encoded_too_long(bytes, to.charset(), limit);
    }
    if bytes.len() <= limit {
        return None;
    }
    if to.is_binary_string() {
        return Some(limit);
    }
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    if to.is_blob() {
        return Some(char_boundary_before(text, limit));
    }
    text.char_indices().nth(limit).map(|(at, _)| at)
}

/// The limit of a TEXT column counts bytes of its character set, although values are stored as UTF-8.
fn encoded_too_long(bytes: &[u8], charset: Charset, limit: usize) -> Option<usize> {
    if bytes.len().saturating_mul(charset.max_bytes()) <= limit {
        return None;
    }
    let mut total = 0;
    std::str::from_utf8(bytes).ok()?.char_indices().find_map(|(at, character)| {
        total += charset.encode(&bytes[at..at + character.len_utf8()]).len();
        (total > limit).then_some(at)
    })
}
