//! Collations that give each character one weight, and how text is taken apart.

use std::cmp::Ordering;

use super::data::{GB_UPPER, GBK, GENERAL, PINYIN};
use crate::charset;

/// What bytes that are no text count as, and the weight of characters without one.
pub(super) const REPLACEMENT: u16 = 0xfffd;
/// The weight of `?`, for a character that has none of its own.
const UNKNOWN: u32 = 0x3f;
/// The weight of a character that an East Asian set lacks. No column holds one, so it must equal no other character.
pub(super) const FOREIGN: u32 = 0xffff;

/// Compares text by the weights of its characters.
pub(super) fn compare(a: &[u8], b: &[u8], weight: impl Fn(u32) -> u32) -> Ordering {
    let (mut a, mut b) = skip_common(a, b);
    loop {
        match (next_character(&mut a), next_character(&mut b)) {
            (None, None) => return Ordering::Equal,
            (None, Some(_)) => return Ordering::Less,
            (Some(_), None) => return Ordering::Greater,
            (Some(x), Some(y)) => {
                if x != y {
                    let order = weight(x).cmp(&weight(y));
                    if order.is_ne() {
                        return order;
                    }
                }
            }
        }
    }
}

/// Gives the weights of all characters to `take`.
pub(super) fn for_each(text: &[u8], weight: impl Fn(u32) -> u32, mut take: impl FnMut(u32)) {
    let mut rest = text;
    while let Some(character) = next_character(&mut rest) {
        take(weight(character));
    }
}

/// `general_ci`: upper case without accents, as Unicode had it when MySQL made the table.
pub(super) fn general(code_point: u32) -> u32 {
    if code_point < 0x80 {
        return u32::from((code_point as u8).to_ascii_uppercase());
    }
    u32::from(GENERAL.get(code_point as usize).copied().unwrap_or(REPLACEMENT))
}

/// `gbk_bin`: the character's code.
pub(super) fn gbk_code(code_point: u32) -> u32 {
    match char::from_u32(code_point) {
        Some(character) if character.is_ascii() => code_point,
        character => character.and_then(charset::gbk_code).map_or(FOREIGN, u32::from),
    }
}

/// `gb18030_bin`: the character's code.
pub(super) fn gb18030_code(code_point: u32) -> u32 {
    char::from_u32(code_point).and_then(charset::gb18030_code).unwrap_or(UNKNOWN)
}

/// `gbk_chinese_ci`.
pub(super) fn gbk_chinese(code_point: u32) -> u32 {
    gbk_weight(code_point).map_or(FOREIGN, u32::from)
}

/// The weight of a character of GBK; none for what is no such character.
pub(crate) fn gbk_weight(code_point: u32) -> Option<u16> {
    GBK.get(code_point as usize).copied().filter(|weight| *weight != 0 || code_point == 0)
}

/// `gb18030_chinese_ci`: ideographs by their pronunciation after everything with a two-byte code, other characters by
/// the code of their upper case.
pub(super) fn gb18030_chinese(code_point: u32) -> u32 {
    if code_point < 0x80 {
        return u32::from((code_point as u8).to_ascii_uppercase());
    }
    match PINYIN.get(code_point as usize) {
        None | Some(0) => {}
        Some(place) => return 0xffa0_0000 + u32::from(*place),
    }
    let upper = match GB_UPPER.get(code_point as usize) {
        None | Some(0) => code_point,
        Some(upper) => code_point & !0xffff | u32::from(*upper),
    };
    let code = gb18030_code(upper);
    match charset::four_byte_place(code) {
        Some(place) => 0xff00_0000 + place,
        None => code,
    }
}

/// Drops what both texts begin with, up to the beginning of a character.
pub(super) fn skip_common<'a, 'b>(a: &'a [u8], b: &'b [u8]) -> (&'a [u8], &'b [u8]) {
    let mut common = a.iter().zip(b).take_while(|(x, y)| x == y).count();
    let within = |text: &[u8], at: usize| text.get(at).is_some_and(|byte| byte & 0xc0 == 0x80);
    while common > 0 && (within(a, common) || within(b, common)) {
        common -= 1;
    }
    (&a[common..], &b[common..])
}

/// Takes one code point off the front of UTF-8 text; a byte that belongs to none becomes U+FFFD.
#[inline]
pub(super) fn next_character(text: &mut &[u8]) -> Option<u32> {
    let tail = |byte: u8| u32::from(byte & 0x3f);
    let (code_point, length) = match **text {
        [] => return None,
        [a @ 0..0x80, ..] => (u32::from(a), 1),
        [a @ 0xc2..=0xdf, b @ 0x80..=0xbf, ..] => (u32::from(a & 0x1f) << 6 | tail(b), 2),
        [a @ 0xe0..=0xef, b @ 0x80..=0xbf, c @ 0x80..=0xbf, ..] => {
            match u32::from(a & 0x0f) << 12 | tail(b) << 6 | tail(c) {
                code_point @ (0x800..0xd800 | 0xe000..) => (code_point, 3),
                _ => (u32::from(REPLACEMENT), 1),
            }
        }
        [a @ 0xf0..=0xf4, b @ 0x80..=0xbf, c @ 0x80..=0xbf, d @ 0x80..=0xbf, ..] => {
            match u32::from(a & 0x07) << 18 | tail(b) << 12 | tail(c) << 6 | tail(d) {
                code_point @ 0x1_0000..=0x10_ffff => (code_point, 4),
                _ => (u32::from(REPLACEMENT), 1),
            }
        }
        _ => (u32::from(REPLACEMENT), 1),
    };
    *text = &text[length..];
    Some(code_point)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn general_weights() {
        for (character, weight) in [
            ('a', 'A'),
            ('ü', 'U'),
            ('ÿ', 'Y'),
            ('ç', 'C'),
            ('ß', 'S'),
            ('æ', 'Æ'),
            ('ø', 'Ø'),
            ('ά', 'Α'),
            ('ς', 'Σ'),
            ('ё', 'Е'),
            ('й', 'Й'),
            ('ế', 'E'),
            ('ა', 'ა'),
            ('가', '가'),
            ('中', '中'),
            ('が', 'が'),
            ('\u{1f600}', '\u{fffd}'),
        ] {
            assert_eq!(general(character.into()), u32::from(weight), "{character}");
        }
    }

    #[test]
    fn only_characters_that_gbk_lacks_are_foreign() {
        for character in '\0'..='\u{10000}' {
            let weights = [gbk_code(character.into()), gbk_chinese(character.into())];
            match charset::Charset::Gbk.has(character) {
                true => assert!(weights.iter().all(|weight| *weight < FOREIGN), "{character}"),
                false => assert!(!weights.contains(&UNKNOWN), "{character}"),
            }
        }
    }

    #[test]
    fn weights_of_other_charsets() {
        assert_eq!(gbk_chinese('啊'.into()), 0x8454);
        assert_eq!(gbk_chinese('a'.into()), 0x41);
        assert_eq!(gb18030_chinese('阿'.into()), 0xffa0_0001);
        assert_eq!(gb18030_chinese('ａ'.into()), gb18030_chinese('Ａ'.into()));
        assert_eq!(gb18030_chinese('é'.into()), gb18030_chinese('É'.into()));
        assert_eq!(gb18030_chinese('😀'.into()), 0xff00_0000 + 189_000 + 0xf600);
    }

    #[test]
    fn broken_text_is_replaced_byte_by_byte() {
        let mut text: &[u8] = b"a\xe4\xb8\xc3\xa4\xff\xed\xa0\x80";
        let mut characters = Vec::new();
        while let Some(character) = next_character(&mut text) {
            characters.push(character);
        }
        assert_eq!(characters, [0x61, 0xfffd, 0xfffd, 0xe4, 0xfffd, 0xfffd, 0xfffd, 0xfffd]);
    }

    #[test]
    fn what_is_common_ends_between_characters() {
        let rest = |a: &str, b: &str| {
            let (a, b) = skip_common(a.as_bytes(), b.as_bytes());
            (String::from_utf8(a.to_vec()).unwrap(), String::from_utf8(b.to_vec()).unwrap())
        };
        assert_eq!(rest("aé", "aê"), ("é".into(), "ê".into()));
        assert_eq!(rest("中文", "中文"), (String::new(), String::new()));
        assert_eq!(rest("中文", "中"), ("文".into(), String::new()));
    }
}
