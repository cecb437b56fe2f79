//! The sets with one byte for each character. Their lower half is ASCII.

use std::sync::OnceLock;

use super::Charset;

/// For each set its name and the code points of the bytes from 0x80 on, in hexadecimal; `-` is a byte without meaning.
const TABLES: &str = include_str!("code_pages.tsv");

static PAGES: [OnceLock<CodePage>; Charset::ALL.len()] = [const { OnceLock::new() }; Charset::ALL.len()];

pub(crate) struct CodePage {
    characters: [Option<char>; 128],
    /// The same pairs, in the order of the characters.
    bytes: Box<[(char, u8)]>,
}

impl CodePage {
    pub(crate) fn of(charset: Charset) -> &'static Self {
        PAGES[charset as usize].get_or_init(|| {
            let mut cells = cells(TABLES, charset.name());
            let characters: [_; 128] =
                std::array::from_fn(|_| char::from_u32(u32::from_str_radix(cells.next()?, 16).ok()?));
            let pairs = characters.iter().zip(0x80..=0xff);
            let mut bytes: Box<[_]> = pairs.filter_map(|(own, byte)| Some(((*own)?, byte))).collect();
            bytes.sort_unstable();
            Self { characters, bytes }
        })
    }

    pub(super) fn character(&self, byte: u8) -> Option<char> {
        match byte.checked_sub(0x80) {
            None => Some(char::from(byte)),
            Some(place) => self.characters[usize::from(place)],
        }
    }

    pub(crate) fn byte(&self, character: char) -> Option<u8> {
        if character.is_ascii() {
            return Some(character as u8);
        }
        let place = self.bytes.binary_search_by_key(&character, |(own, _)| *own).ok()?;
        Some(self.bytes[place].1)
    }
}

/// The words of a table's line that begins with this name and a tab.
pub(crate) fn cells(tables: &'static str, name: &str) -> impl Iterator<Item = &'static str> {
    let line = tables.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('\t'));
    line.expect("each code page and each of its collations has a line").split(' ')
}
