//! The Japanese, Korean and Chinese sets that go by a table, and how long the codes of all sets of their kind are.
//!
//! A character has one byte (ASCII, or a narrow katakana in Shift-JIS), two, or in EUC-JP three. Its code is these
//! bytes as a number.
//!
//! Only ASCII bytes are ASCII characters. MySQL reads one code of `sjis` and `ujis` as a backslash, and one of `ujis`
//! as a tilde; here they are the wide forms, since statements are decoded before they are parsed.

use std::sync::OnceLock;

use super::Charset;
use crate::collation::read_single;

/// Added in a table to a second code of a character, which is read but never written.
const READ_ONLY: usize = 0x100_0000;
/// The first byte of all codes with three.
const THREE_BYTES: usize = 0x8f_0000;

static TABLES: [OnceLock<CodeTable>; Charset::ALL.len()] = [const { OnceLock::new() }; Charset::ALL.len()];

/// Which bytes make a code, whether or not it means a character.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scheme {
    ShiftJis,
    EucJp,
    EucKr,
    EucCn,
    Big5,
    Gbk,
}

impl Scheme {
    /// The length of the code that the bytes begin with; 1 for a byte that begins none.
    pub(super) fn length(self, bytes: &[u8]) -> usize {
        match (self, bytes) {
            (Self::EucJp, [0x8f, 0xa1..=0xfe, 0xa1..=0xfe, ..]) => 3,
            (Self::ShiftJis, [0x81..=0x9f | 0xe0..=0xfc, 0x40..=0x7e | 0x80..=0xfc, ..])
            | (Self::EucJp, [0x8e, 0xa1..=0xdf, ..] | [0xa1..=0xfe, 0xa1..=0xfe, ..])
            | (Self::EucKr, [0x81..=0xfe, 0x41..=0x5a | 0x61..=0x7a | 0x81..=0xfe, ..])
            | (Self::EucCn, [0xa1..=0xf7, 0xa1..=0xfe, ..])
            | (Self::Big5, [0xa1..=0xf9, 0x40..=0x7e | 0xa1..=0xfe, ..])
            | (Self::Gbk, [0x81..=0xfe, 0x40..=0x7e | 0x80..=0xfe, ..]) => 2,
            _ => 1,
        }
    }
}

/// The characters of a set beyond ASCII. All lie in Unicode's first plane; 0 is none.
pub(crate) struct CodeTable {
    /// By [`place`].
    characters: Box<[u16]>,
    /// By code point.
    codes: Box<[u32]>,
}

impl CodeTable {
    pub(crate) fn of(charset: Charset) -> &'static Self {
        TABLES[charset as usize].get_or_init(|| {
            let (mut characters, mut codes) = (vec![0; 0x2_0000], vec![0; 0x1_0000]);
            read_single(packed(charset), |code, character| {
                characters[place(code % READ_ONLY)] = character;
                if code < READ_ONLY {
                    codes[usize::from(character)] = code as u32;
                }
            });
            Self { characters: characters.into(), codes: codes.into() }
        })
    }

    /// The character of one whole code.
    pub(super) fn character(&self, bytes: &[u8]) -> Option<char> {
        let code = bytes.iter().fold(0, |code, byte| code << 8 | usize::from(*byte));
        char::from_u32(u32::from(*self.characters.get(place(code))?)).filter(|character| *character != '\0')
    }

    pub(crate) fn code(&self, code_point: u32) -> Option<u32> {
        if code_point < 0x80 {
            return Some(code_point);
        }
        self.codes.get(code_point as usize).copied().filter(|code| *code != 0)
    }
}

fn place(code: usize) -> usize {
    code.checked_sub(THREE_BYTES).map_or(code, |rest| 0x1_0000 + rest)
}

fn packed(charset: Charset) -> &'static [u8] {
    match charset {
        Charset::Big5 => include_bytes!("data/big5.bin"),
        Charset::Cp932 => include_bytes!("data/cp932.bin"),
        Charset::Eucjpms => include_bytes!("data/eucjpms.bin"),
        Charset::Euckr => include_bytes!("data/euckr.bin"),
        Charset::Gb2312 => include_bytes!("data/gb2312.bin"),
        Charset::Sjis => include_bytes!("data/sjis.bin"),
        Charset::Ujis => include_bytes!("data/ujis.bin"),
        other => unreachable!("{} has no table of codes", other.name()),
    }
}
