//! The Chinese sets: GB 18030 and its older part GBK.
//!
//! A character has one byte (ASCII), two, or in GB 18030 four. The code of a character is these bytes as a number.

use std::sync::LazyLock;

use crate::collation::gbk_weight;

/// Four-byte codes count from here.
const FIRST_OF_FOUR: u32 = 0x8130_8130;
/// The place of U+10000 among the four-byte codes.
const SUPPLEMENTARY: u32 = 189_000;

/// Codes of the Basic Multilingual Plane; 0 for a character that has none.
static CODES: LazyLock<Box<[u32]>> = LazyLock::new(codes);
/// Characters by two-byte code (see [`two_byte_place`]).
static BY_TWO_BYTES: LazyLock<Box<[u16]>> = LazyLock::new(|| {
    let mut characters = vec![0; 126 * 191].into_boxed_slice();
    for (character, code) in CODES.iter().enumerate() {
        // A code that a private character had before it got one of its own is the own one's.
        let is_private = (0xe000..0xf900).contains(&character);
        if let Some(place) = two_byte_place(*code)
            && !(is_private && characters[place] != 0)
        {
            characters[place] = character as u16;
        }
    }
    characters
});
/// Characters of the Basic Multilingual Plane by the place of their four-byte code.
static BY_FOUR_BYTES: LazyLock<Box<[u16]>> = LazyLock::new(|| {
    let mut characters = vec![0; 39_420].into_boxed_slice();
    for (character, code) in CODES.iter().enumerate() {
        if let Some(slot) = four_byte_place(*code).and_then(|place| characters.get_mut(place as usize)) {
            *slot = character as u16;
        }
    }
    characters
});

/// The code of a character in GB 18030.
pub(crate) fn gb18030_code(character: char) -> Option<u32> {
    let character = u32::from(character);
    match CODES.get(character as usize) {
        Some(0) if character != 0 => None,
        Some(code) => Some(*code),
        None => Some(four_byte_code(SUPPLEMENTARY + character - 0x1_0000)),
    }
}

/// The code of a character in GBK.
pub(crate) fn gbk_code(character: char) -> Option<u16> {
    gbk_weight(u32::from(character))?;
    u16::try_from(gb18030_code(character)?).ok()
}

/// The first character of bytes in GB 18030 that do not begin with ASCII, and its length.
pub(super) fn decode(bytes: &[u8]) -> Option<(char, usize)> {
    let (&[first, second], rest) = bytes.split_first_chunk::<2>()?;
    if !second.is_ascii_digit() {
        let place = two_byte_place(u32::from(first) << 8 | u32::from(second))?;
        let character = *BY_TWO_BYTES.get(place).filter(|character| **character != 0)?;
        return Some((char::from_u32(character.into())?, 2));
    }
    let &[third, fourth] = rest.first_chunk::<2>()?;
    let place = four_byte_place(u32::from_be_bytes([first, second, third, fourth]))?;
    let character = match BY_FOUR_BYTES.get(place as usize) {
        Some(0) => return None,
        Some(character) => u32::from(*character),
        None => place.checked_sub(SUPPLEMENTARY)? + 0x1_0000,
    };
    Some((char::from_u32(character)?, 4))
}

/// The place of a four-byte code among all of these.
pub(crate) fn four_byte_place(code: u32) -> Option<u32> {
    let [a, b, c, d] = code.to_be_bytes();
    let lead = |byte: u8| (0x81..=0xfe).contains(&byte).then(|| u32::from(byte - 0x81));
    let digit = |byte: u8| byte.is_ascii_digit().then(|| u32::from(byte - b'0'));
    Some(((lead(a)? * 10 + digit(b)?) * 126 + lead(c)?) * 10 + digit(d)?)
}

fn four_byte_code(place: u32) -> u32 {
    let digits = [place / 12_600, place / 1_260 % 10, place / 10 % 126, place % 10];
    FIRST_OF_FOUR + u32::from_be_bytes(digits.map(|digit| digit as u8))
}

fn two_byte_place(code: u32) -> Option<usize> {
    let [0, 0, first @ 0x81..=0xfe, second @ 0x40..=0xfe] = code.to_be_bytes() else { return None };
    Some(usize::from(first - 0x81) * 191 + usize::from(second - 0x40))
}

fn codes() -> Box<[u32]> {
    let mut codes: Box<[u32]> = (0..0x1_0000).map(|code| if code < 0x80 { code } else { 0 }).collect();
    let text: String = ('\u{80}'..='\u{ffff}').collect();
    let mut encoder = encoding_rs::GB18030.new_encoder();
    let mut bytes = vec![0; text.len() * 2 + 16];
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let (result, read, written) = encoder.encode_from_utf8_without_replacement(rest, &mut bytes, true);
        let mut encoded = &bytes[..written];
        for character in rest[..read].chars() {
            let length = if encoded.get(1).is_some_and(u8::is_ascii_digit) { 4 } else { 2 };
            // What has no code ends what was read.
            let Some((code, after)) = encoded.split_at_checked(length) else { break };
            codes[character as usize] = code.iter().fold(0, |code, byte| code << 8 | u32::from(*byte));
            encoded = after;
        }
        rest = &rest[read..];
        if matches!(result, encoding_rs::EncoderResult::InputEmpty) {
            break;
        }
    }
    codes
}
