//! Character sets: which characters they have, and their bytes.
//!
//! Text is UTF-8 in memory whatever its declared character set; `binary` is plain bytes. The set limits what a column
//! accepts ([`Charset::accepts`]), and gives text its bytes where these count: towards clients, in `HEX` or `LENGTH`,
//! and when text becomes a binary string ([`Charset::encode`], [`Charset::decode`]).
//!
//! `gbk` is code page 936 without the euro sign, and `latin1` is code page 1252 whose five free bytes are control
//! characters, both as MySQL has them.

pub(crate) mod code_page;
pub(crate) mod east_asian;
mod gb;
mod list;
mod wide;

use std::borrow::Cow;

use crate::collation::Collation;
use code_page::CodePage;
use east_asian::{CodeTable, Scheme};
pub use list::Charset;
use list::Form;

/// What stands for a character that a set does not have.
const UNKNOWN: u8 = b'?';
/// Bytes that messages show of what is no text.
const SHOWN_MAX: usize = 6;

impl Charset {
    /// `utf8mb4`.
    pub const fn name(self) -> &'static str {
        self.definition().name
    }

    /// From its name in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        if name.eq_ignore_ascii_case("utf8mb3") {
            return Some(Self::Utf8);
        }
        Self::ALL.into_iter().find(|charset| charset.name().eq_ignore_ascii_case(name))
    }

    /// What SHOW CHARACTER SET says of it.
    pub const fn description(self) -> &'static str {
        self.definition().description
    }

    /// The collation used when none is named: TiDB's choice for the sets that it has, MySQL's for the others.
    pub const fn default_collation(self) -> Collation {
        self.definition().default_collation
    }

    /// The default collation for a given value of `default_collation_for_utf8mb4`.
    /// A server that has chosen a case-insensitive one expects MySQL's defaults for the other character sets too.
    pub fn default_collation_with(self, utf8mb4: Collation) -> Collation {
        match self {
            Self::Utf8mb4 => utf8mb4,
            _ if utf8mb4 == Collation::Utf8mb4Bin => self.default_collation(),
            Self::Utf8 => Collation::Utf8GeneralCi,
            Self::Latin1 => Collation::Latin1SwedishCi,
            Self::Ascii => Collation::AsciiGeneralCi,
            _ => self.default_collation(),
        }
    }

    /// Its collation that goes by the codes of characters.
    pub fn bin_collation(self) -> Collation {
        Collation::from_name(&format!("{}_bin", self.name())).unwrap_or(Collation::Binary)
    }

    /// Bytes of the longest character.
    pub const fn max_bytes(self) -> usize {
        match self.definition().form {
            Form::Utf8(last) => last.len_utf8(),
            Form::Bytes | Form::CodePage => 1,
            Form::Table(Scheme::EucJp) => 3,
            Form::Gbk | Form::Table(_) | Form::Ucs2 => 2,
            Form::Gb18030 | Form::Utf16 | Form::Utf16le | Form::Utf32 => 4,
        }
    }

    /// Bytes of the shortest character.
    const fn min_bytes(self) -> usize {
        match self.definition().form {
            Form::Utf8(_) | Form::Bytes | Form::CodePage | Form::Gbk | Form::Gb18030 | Form::Table(_) => 1,
            Form::Ucs2 | Form::Utf16 | Form::Utf16le => 2,
            Form::Utf32 => 4,
        }
    }

    /// Whether even ASCII has other bytes in it. Neither statements nor files of rows can be written in such a set.
    pub const fn is_wide(self) -> bool {
        self.min_bytes() > 1
    }

    /// Whether text in memory has the set's own bytes, so that [`Self::encode`] and [`Self::decode`] change nothing.
    pub const fn is_utf8(self) -> bool {
        matches!(self.definition().form, Form::Utf8(_) | Form::Bytes)
    }

    /// Whether the set has all characters of Unicode, or of its first plane.
    pub const fn is_unicode(self) -> bool {
        matches!(self, Self::Utf8mb4 | Self::Utf8) || self.is_wide()
    }

    /// Whether every character of the text belongs to the set; otherwise where the first wrong one begins.
    pub fn accepts(self, bytes: &[u8]) -> Result<(), usize> {
        if self == Self::Binary || bytes.is_ascii() {
            return Ok(());
        }
        let (text, error) = match std::str::from_utf8(bytes) {
            Ok(text) => (text, None),
            Err(error) => {
                let valid = error.valid_up_to();
                (std::str::from_utf8(&bytes[..valid]).unwrap_or_default(), Some(valid))
            }
        };
        // Most text needs no look at single characters.
        if self != Self::Utf8mb4
            && let Some((at, _)) = text.char_indices().find(|(_, character)| !self.has(*character))
        {
            return Err(at);
        }
        error.map_or(Ok(()), Err)
    }

    /// Whether the set has this character.
    pub fn has(self, character: char) -> bool {
        match self.definition().form {
            Form::Utf8(last) => character <= last,
            Form::CodePage => CodePage::of(self).byte(character).is_some(),
            Form::Gbk => character.is_ascii() || gb::gbk_code(character).is_some(),
            Form::Gb18030 => character.is_ascii() || gb::gb18030_code(character).is_some(),
            Form::Table(_) => CodeTable::of(self).code(character.into()).is_some(),
            Form::Ucs2 => character.len_utf16() == 1,
            Form::Bytes | Form::Utf16 | Form::Utf16le | Form::Utf32 => true,
        }
    }

    /// The text's bytes in this set; `?` stands for characters that it does not have.
    pub fn encode(self, text: &[u8]) -> Cow<'_, [u8]> {
        // Nearly all text is ASCII.
        if matches!(self, Self::Binary | Self::Utf8mb4) || (!self.is_wide() && text.is_ascii()) {
            return Cow::Borrowed(text);
        }
        if self.is_utf8() {
            return self.without_unknown(text);
        }
        let mut out = Vec::with_capacity(text.len());
        for character in String::from_utf8_lossy(text).chars() {
            if self.write(character, &mut out).is_none() {
                self.write(char::from(UNKNOWN), &mut out);
            }
        }
        Cow::Owned(out)
    }

    /// Text from its bytes in this set. The error tells where the first byte stands that begins no character. As in
    /// MySQL, zeros in front make up for what a wide set lacks to whole characters.
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, [u8]>, usize> {
        if self == Self::Binary || (!self.is_wide() && bytes.is_ascii()) {
            return Ok(Cow::Borrowed(bytes));
        }
        if self.is_utf8() {
            return self.accepts(bytes).map(|()| Cow::Borrowed(bytes));
        }
        let zeros = bytes.len().next_multiple_of(self.min_bytes()) - bytes.len();
        let whole = if zeros == 0 { Cow::Borrowed(bytes) } else { [&[0; 4][..zeros], bytes].concat().into() };
        let mut out = String::with_capacity(bytes.len() * 2);
        let mut rest = &whole[..];
        while !rest.is_empty() {
            let (character, length) = self.first(rest).ok_or(bytes.len().saturating_sub(rest.len()))?;
            out.push(character);
            rest = &rest[length..];
        }
        Ok(Cow::Owned(out.into_bytes()))
    }

    /// As [`Self::decode`], with `?` for each code that means no character, and each byte that begins no code.
    pub fn decode_lossy(self, bytes: &[u8]) -> Cow<'_, [u8]> {
        if let Ok(text) = self.decode(bytes) {
            return text;
        }
        let mut out = String::with_capacity(bytes.len() * 2);
        let mut rest = bytes;
        while !rest.is_empty() {
            let (character, length) =
                self.first(rest).unwrap_or_else(|| (char::from(UNKNOWN), self.unknown_length(rest)));
            out.push(character);
            rest = &rest[length..];
        }
        Cow::Owned(out.into_bytes())
    }

    /// The text of bytes that [`Self::encode`] gives back. Not so with a second code of a character, which `cp932` and
    /// others have.
    pub fn decode_reversibly(self, bytes: &[u8]) -> Option<Cow<'_, [u8]>> {
        let text = self.decode(bytes).ok()?;
        let has_one_code_each = !matches!(self.definition().form, Form::Table(_) | Form::Gb18030);
        (has_one_code_each || self.encode(&text) == bytes).then_some(text)
    }

    /// How many of the first bytes belong together, whether or not they mean a character. Only the first of them can be
    /// a quote, a backslash or a separator.
    pub fn code_length(self, bytes: &[u8]) -> usize {
        self.first(bytes).map_or_else(|| self.unknown_length(bytes), |(_, length)| length)
    }

    /// Text or bytes of this set as they are in another one: characters that the other does not have become `?`, a text
    /// becomes a binary string with its bytes in this set, and a binary string is read as text of the other. The error
    /// tells where bytes begin that are no such text.
    pub fn convert(self, value: &[u8], to: Self) -> Result<Cow<'_, [u8]>, usize> {
        match (self, to) {
            _ if self == to => Ok(Cow::Borrowed(value)),
            (Self::Binary, _) => to.decode(value),
            (_, Self::Binary) => Ok(self.encode(value)),
            _ => Ok(to.without_unknown(value)),
        }
    }

    /// The first character of bytes in this set, and how many bytes it has.
    fn first(self, bytes: &[u8]) -> Option<(char, usize)> {
        let first = *bytes.first()?;
        match self.definition().form {
            form @ (Form::Ucs2 | Form::Utf16 | Form::Utf16le | Form::Utf32) => wide::first(form, bytes),
            _ if first.is_ascii() => Some((char::from(first), 1)),
            Form::CodePage => Some((CodePage::of(self).character(first)?, 1)),
            Form::Gbk => gb::decode(bytes).filter(|(character, _)| gb::gbk_code(*character).is_some()),
            Form::Gb18030 => gb::decode(bytes),
            Form::Table(scheme) => {
                let length = scheme.length(bytes);
                Some((CodeTable::of(self).character(&bytes[..length])?, length))
            }
            Form::Utf8(_) => {
                let chunk = bytes[..bytes.len().min(4)].utf8_chunks().next()?;
                let character = chunk.valid().chars().next()?;
                self.has(character).then_some((character, character.len_utf8()))
            }
            Form::Bytes => None,
        }
    }

    /// How many bytes one `?` stands for. A second byte that looks like a backslash has to go with its first: clients
    /// do not escape it, and it would take the quote behind it into the text.
    fn unknown_length(self, bytes: &[u8]) -> usize {
        match self.definition().form {
            Form::Gbk | Form::Gb18030 => Scheme::Gbk.length(bytes),
            Form::Table(scheme) => scheme.length(bytes),
            _ => self.min_bytes().min(bytes.len()),
        }
    }

    /// `None` if the set does not have the character.
    fn write(self, character: char, out: &mut Vec<u8>) -> Option<()> {
        match self.definition().form {
            form @ (Form::Ucs2 | Form::Utf16 | Form::Utf16le | Form::Utf32) => {
                self.has(character).then(|| wide::write(form, character, out))?;
            }
            _ if character.is_ascii() => out.push(character as u8),
            Form::CodePage => out.push(CodePage::of(self).byte(character)?),
            Form::Gbk => write_code(u32::from(gb::gbk_code(character)?), out),
            Form::Gb18030 => write_code(gb::gb18030_code(character)?, out),
            Form::Table(_) => write_code(CodeTable::of(self).code(character.into())?, out),
            Form::Utf8(_) | Form::Bytes => {
                self.has(character).then(|| out.extend(character.encode_utf8(&mut [0; 4]).bytes()))?;
            }
        }
        Some(())
    }

    /// The text with `?` in place of what the set does not have.
    pub(crate) fn without_unknown(self, text: &[u8]) -> Cow<'_, [u8]> {
        if self.accepts(text).is_ok() {
            return Cow::Borrowed(text);
        }
        let text = String::from_utf8_lossy(text);
        let known = |character| if self.has(character) { character } else { char::from(UNKNOWN) };
        Cow::Owned(text.chars().map(known).collect::<String>().into_bytes())
    }
}

/// Appends the bytes of a code, as many as it needs.
pub(crate) fn write_code(code: u32, out: &mut Vec<u8>) {
    let zeros = (code.leading_zeros() / 8).min(3) as usize;
    out.extend_from_slice(&code.to_be_bytes()[zeros..]);
}

/// Bytes that are no text as messages show them, at most six: `\xFF\x01...`.
pub fn shown_bytes(bytes: &[u8]) -> String {
    let mut shown = String::new();
    for byte in bytes.iter().take(SHOWN_MAX) {
        match byte {
            b' '..=b'~' => shown.push(char::from(*byte)),
            other => shown.push_str(&format!("\\x{other:02X}")),
        }
    }
    if bytes.len() > SHOWN_MAX {
        shown.push_str("...");
    }
    shown
}

pub(crate) use gb::{four_byte_place, gb18030_code, gbk_code};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        for charset in Charset::ALL {
            assert_eq!(Charset::from_name(&charset.name().to_uppercase()), Some(charset));
            assert_eq!(charset.default_collation().charset(), charset);
            assert_eq!(charset.bin_collation().charset(), charset);
        }
        assert_eq!(Charset::from_name("utf8mb3"), Some(Charset::Utf8));
        assert_eq!(Charset::from_name("klingon"), None);
    }

    #[test]
    fn charsets_accept_their_characters() {
        assert_eq!(Charset::Ascii.accepts("aé".as_bytes()), Err(1));
        assert_eq!(Charset::Latin1.accepts("aé€“”".as_bytes()), Ok(()));
        assert_eq!(Charset::Latin1.accepts("aéж".as_bytes()), Err(3));
        assert_eq!(Charset::Utf8.accepts("a\u{1f600}".as_bytes()), Err(1));
        assert_eq!(Charset::Utf8mb4.accepts("a\u{1f600}".as_bytes()), Ok(()));
        assert_eq!(Charset::Utf8mb4.accepts(b"ab\xff"), Err(2));
        assert_eq!(Charset::Binary.accepts(b"ab\xff"), Ok(()));
        assert_eq!(Charset::Gbk.accepts("a中文".as_bytes()), Ok(()));
        assert_eq!(Charset::Gbk.accepts("a€".as_bytes()), Err(1));
        assert_eq!(Charset::Gbk.accepts("a\u{1f600}".as_bytes()), Err(1));
        assert_eq!(Charset::Gb18030.accepts("a€\u{1f600}".as_bytes()), Ok(()));
    }

    #[test]
    fn text_has_the_bytes_of_its_charset() {
        let cases: &[(Charset, &str, &[u8])] = &[
            (Charset::Latin1, "é€Ÿ", b"\xe9\x80\x9f"),
            (Charset::Gbk, "一二三", b"\xd2\xbb\xb6\xfe\xc8\xfd"),
            (Charset::Gbk, "a丂—", b"a\x81\x40\xa1\xaa"),
            (Charset::Gb18030, "一€", b"\xd2\xbb\xa2\xe3"),
            (Charset::Gb18030, "\u{80}\u{1f600}", b"\x81\x30\x81\x30\x94\x39\xfc\x36"),
            (Charset::Gb18030, "\u{10000}\u{10ffff}", b"\x90\x30\x81\x30\xe3\x32\x9a\x35"),
            (Charset::Sjis, "表ｱ＼", b"\x95\x5c\xb1\x81\x5f"),
            (Charset::Cp932, "①≒", b"\x87\x40\x81\xe0"),
            (Charset::Ujis, "あｱé", b"\xa4\xa2\x8e\xb1\x8f\xab\xb1"),
            (Charset::Euckr, "가똠", b"\xb0\xa1\x8c\x63"),
            (Charset::Big5, "一許\u{fffd}", b"\xa4\x40\xb3\x5c\xa2\xce"),
            (Charset::Gb2312, "a一", b"a\xd2\xbb"),
            (Charset::Cp1251, "aЖ€", b"a\xc6\x88"),
            (Charset::Latin2, "Łódź", b"\xa3\xf3d\xbc"),
            (Charset::Ucs2, "aж", b"\0a\x04\x36"),
            (Charset::Utf16, "a😀", b"\0a\xd8\x3d\xde\0"),
            (Charset::Utf16le, "a😀", b"a\0\x3d\xd8\0\xde"),
            (Charset::Utf32, "a😀", b"\0\0\0a\0\x01\xf6\0"),
            (Charset::Utf8mb4, "é😀", "é😀".as_bytes()),
        ];
        for (charset, text, bytes) in cases {
            assert_eq!(charset.encode(text.as_bytes()), *bytes, "{text} in {}", charset.name());
            assert_eq!(charset.decode(bytes).unwrap(), text.as_bytes(), "{bytes:x?} in {}", charset.name());
        }
        assert_eq!(Charset::Latin1.encode("aжb".as_bytes()), &b"a?b"[..]);
        assert_eq!(Charset::Ascii.encode("aéb".as_bytes()), &b"a?b"[..]);
        assert_eq!(Charset::Utf8.encode("a😀b".as_bytes()), &b"a?b"[..]);
    }

    #[test]
    fn values_go_from_one_charset_to_another() {
        use Charset as C;
        let convert = |from: Charset, value: &[u8], to| from.convert(value, to).map(Cow::into_owned);
        assert_eq!(convert(C::Gbk, "一".as_bytes(), C::Binary), Ok(b"\xd2\xbb".to_vec()));
        assert_eq!(convert(C::Binary, b"\xd2\xbb", C::Gbk), Ok("一".into()));
        assert_eq!(convert(C::Binary, b"a\xff", C::Utf8mb4), Err(1));
        assert_eq!(convert(C::Utf8mb4, "aж€".as_bytes(), C::Latin1), Ok("a?€".into()));
        assert_eq!(convert(C::Latin1, "é".as_bytes(), C::Utf8mb4), Ok("é".into()));
    }

    #[test]
    fn bytes_that_are_no_text_are_found() {
        assert_eq!(Charset::Gbk.decode(b"ab\x80c"), Err(2));
        assert_eq!(Charset::Gbk.decode(b"\xd2\xbb\xd2"), Err(2));
        assert_eq!(Charset::Gbk.decode_lossy(b"\xd2\xbb\xffx\xd2"), "一?x?".as_bytes());
        assert_eq!(Charset::Utf8mb4.decode_lossy(b"\xc3\xa9\xffx"), "é?x".as_bytes());
        assert_eq!(Charset::Latin1.decode_lossy(b"\xe9\x81"), "é\u{81}".as_bytes());
        assert_eq!(Charset::Cp1251.decode(b"a\x98"), Err(1));
        assert_eq!(Charset::Utf16.decode(b"\0a\xd8\x3d"), Err(2));
        assert_eq!(Charset::Ucs2.decode(b"\xd8\x3d\xde\0"), Err(0));
        assert_eq!(Charset::Utf32.decode(b"abc"), Err(0));
        assert_eq!(Charset::Utf32.decode_lossy(b"abcde"), &b"??"[..]);
        assert_eq!(Charset::Gb18030.decode(b"\x81\x30\x81"), Err(0));
    }

    #[test]
    fn no_code_of_two_bytes_leaves_a_backslash() {
        use Charset as C;
        for (charset, firsts) in [
            (C::Gbk, 0x81..=0xfe),
            (C::Gb18030, 0x81..=0xfe),
            (C::Big5, 0xa1..=0xf9),
            (C::Sjis, 0x81..=0x9f),
            (C::Sjis, 0xe0..=0xfc),
            (C::Cp932, 0xe0..=0xfc),
        ] {
            for first in firsts {
                assert!(!charset.decode_lossy(&[first, b'\\']).contains(&b'\\'), "{first:x} in {charset:?}");
            }
        }
        assert_eq!(C::Ujis.decode(b"\xa1\xc0").unwrap(), "＼".as_bytes());
        assert_eq!(C::Euckr.decode_lossy(b"\xb0\\'"), &b"?\\'"[..]);
    }

    #[test]
    fn every_character_of_a_charset_comes_back() {
        use Charset as C;
        // The counts are those of MySQL's tables, without private characters.
        for (charset, count) in [
            (C::Latin1, 256),
            (C::Gbk, 21_919),
            (C::Gb18030, 122_624),
            (C::Big5, 13_839),
            (C::Cp932, 7_517),
            (C::Eucjpms, 13_302),
            (C::Euckr, 17_176),
            (C::Gb2312, 7_573),
            (C::Sjis, 7_070),
            (C::Ujis, 13_137),
        ] {
            // Of the private characters some have the codes of those that took their place.
            let has =
                |character: &char| charset.has(*character) && !('\u{e000}'..='\u{f8ff}').contains(character);
            let text: String = ('\0'..='\u{1ffff}').filter(has).collect();
            let back = charset.decode(&charset.encode(text.as_bytes())).unwrap().into_owned();
            let back = String::from_utf8(back).unwrap();
            assert_eq!(back.chars().zip(text.chars()).find(|(back, character)| back != character), None);
            assert_eq!(text.chars().count(), count, "{charset:?}");
        }
    }
}
