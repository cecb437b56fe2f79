//! The forms of Unicode with two or four bytes even for ASCII.

use super::list::Form;

/// The first character of bytes in a wide form, and how many bytes it has.
pub(super) fn first(form: Form, bytes: &[u8]) -> Option<(char, usize)> {
    if form == Form::Utf32 {
        return Some((char::from_u32(u32::from_be_bytes(*bytes.first_chunk()?))?, 4));
    }
    let unit = if form == Form::Utf16le { u16::from_le_bytes } else { u16::from_be_bytes };
    let character = char::decode_utf16(bytes.as_chunks().0.iter().copied().map(unit)).next()?.ok()?;
    (form != Form::Ucs2 || character.len_utf16() == 1).then_some((character, 2 * character.len_utf16()))
}

pub(super) fn write(form: Form, character: char, out: &mut Vec<u8>) {
    if form == Form::Utf32 {
        return out.extend(u32::from(character).to_be_bytes());
    }
    let bytes = if form == Form::Utf16le { u16::to_le_bytes } else { u16::to_be_bytes };
    out.extend(character.encode_utf16(&mut [0; 2]).iter().copied().flat_map(bytes));
}
