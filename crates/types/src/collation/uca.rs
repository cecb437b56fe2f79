//! Collations by the Unicode collation algorithm, with the weights of its published tables.
//!
//! MySQL takes the tables as they are: no normalization, no contractions, and punctuation counts. A character has no
//! weight (a combining accent), one, or several (`ß` is `ss`); what the table lacks, such as ideographs, has weights
//! made of its code point. Collations that tell accents and case apart compare all first weights, then all second, then
//! all third ones.
//!
//! **Hot path**: a character is one look-up, ASCII a smaller one; nothing allocates.

use std::cmp::Ordering;
use std::sync::{LazyLock, OnceLock};

use super::data;
use super::single::{next_character, skip_common};

/// Whose weights these are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Table {
    /// `unicode_ci`.
    V400,
    /// `unicode_520_ci`.
    V520,
    /// `0900`.
    V900,
    /// The oldest table with a language's own letters.
    Language(Language),
}

/// Languages with a collation of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Language {
    Icelandic,
    Latvian,
    Romanian,
    Slovenian,
    Polish,
    Estonian,
    Spanish,
    Swedish,
    Turkish,
    Czech,
    Danish,
    Lithuanian,
    Slovak,
    Spanish2,
    Roman,
    Persian,
    Esperanto,
    Hungarian,
    Sinhala,
    German2,
    Croatian,
    Vietnamese,
}

/// As many as there are languages.
const LANGUAGES: usize = Language::Vietnamese as usize + 1;

/// An entry of a character that the table does not have.
const IMPLICIT: u32 = u32::MAX;
/// Set in entries that are places in [`Level::long`].
const LONG: u32 = 0x1_0000;

/// The weights of all characters at one level.
pub(super) struct Level {
    table: Table,
    number: u8,
    /// For each 256 code points the number of their block among `entries`; 0 if none has an entry.
    blocks: Box<[u16]>,
    /// 0, the one weight, [`IMPLICIT`], or [`LONG`] and a place in `long`.
    entries: Box<[u32]>,
    /// Up to eight weights, the first in the lowest bits.
    long: Box<[u128]>,
    ascii: [u16; 128],
    /// Two characters that are one letter, and its weight; no table but those of languages has any.
    digraphs: Box<[([u32; 2], u128)]>,
}

static LEVELS_OF_LANGUAGES: [OnceLock<Level>; LANGUAGES] = [const { OnceLock::new() }; LANGUAGES];
static V400: LazyLock<Level> = LazyLock::new(|| Level::new(Table::V400, data::UCA_400, 0));
static V520: LazyLock<Level> = LazyLock::new(|| Level::new(Table::V520, data::UCA_520, 0));
static V900: [LazyLock<Level>; 3] = [
    LazyLock::new(|| Level::new(Table::V900, data::UCA_900, 0)),
    LazyLock::new(|| Level::new(Table::V900, data::UCA_900, 1)),
    LazyLock::new(|| Level::new(Table::V900, data::UCA_900, 2)),
];

/// The level of a table, from 0 on; only the newest has more than one.
pub(super) fn level(table: Table, number: u8) -> &'static Level {
    match table {
        Table::V400 => &V400,
        Table::V520 => &V520,
        Table::V900 => &V900[usize::from(number)],
        Table::Language(language) => {
            LEVELS_OF_LANGUAGES[language as usize].get_or_init(|| Level::of_language(language))
        }
    }
}

impl Level {
    fn new(table: Table, packed: &[u8], number: u8) -> Self {
        let mut blocks = vec![0u16; 0x1100].into_boxed_slice();
        let mut entries = vec![IMPLICIT; 256];
        let mut long = Vec::new();
        data::read_elements(packed, |code_point, elements| {
            let block = &mut blocks[code_point as usize >> 8];
            if *block == 0 {
                *block = (entries.len() / 256) as u16;
                entries.resize(entries.len() + 256, IMPLICIT);
            }
            let weights = elements.iter().map(|weights| weights[usize::from(number)]);
            let weights = pack(weights.filter(|weight| *weight != 0));
            let entry = usize::from(*block) * 256 + (code_point as usize & 0xff);
            entries[entry] = match u16::try_from(weights) {
                Ok(weight) => u32::from(weight),
                Err(_) => {
                    long.push(weights);
                    LONG | (long.len() - 1) as u32
                }
            };
        });
        let mut level = Self {
            table,
            number,
            blocks,
            entries: entries.into(),
            long: long.into(),
            ascii: [0; 128],
            digraphs: Box::default(),
        };
        level.fill_ascii();
        level
    }

    /// The characters that make one letter with certain characters behind them.
    pub(super) fn beginnings_of_digraphs(&self) -> impl Iterator<Item = char> {
        self.digraphs.iter().filter_map(|([first, _], _)| char::from_u32(*first))
    }

    fn fill_ascii(&mut self) {
        self.ascii = std::array::from_fn(|code_point| self.packed(code_point as u32) as u16);
    }

    fn of_language(language: Language) -> Self {
        let mut level = Self::new(Table::V400, data::UCA_400, 0);
        let (mut long, mut digraphs) = (level.long.into_vec(), Vec::new());
        for (letter, weights) in data::letters(&format!("{language:?}").to_lowercase()) {
            let mut characters = letter.chars().map(u32::from);
            match (characters.next(), characters.next()) {
                (Some(first), Some(second)) => digraphs.push(([first, second], weights)),
                (Some(single), None) => {
                    // All of these letters are in blocks that the table has.
                    let block = usize::from(level.blocks[single as usize >> 8]);
                    long.push(weights);
                    level.entries[block * 256 + (single as usize & 0xff)] = LONG | (long.len() - 1) as u32;
                }
                _ => {}
            }
        }
        (level.long, level.digraphs) = (long.into(), digraphs.into());
        level.fill_ascii();
        level
    }

    /// The weight of the letter that a character makes with the next one, which is taken off the text then.
    fn digraph(&self, first: u32, text: &mut &[u8]) -> Option<u128> {
        let mut rest = *text;
        let second = next_character(&mut rest)?;
        let (_, weights) = self.digraphs.iter().find(|(letter, _)| *letter == [first, second])?;
        *text = rest;
        Some(*weights)
    }

    /// The weights of a code point, the first in the lowest bits.
    fn packed(&self, code_point: u32) -> u128 {
        if self.table == Table::V400 && code_point > 0xffff {
            return 0xfffd;
        }
        let block = usize::from(self.blocks[code_point as usize >> 8]);
        match self.entries[block * 256 + (code_point as usize & 0xff)] {
            IMPLICIT => self.implicit(code_point),
            weight @ 0..LONG => u128::from(weight),
            place => self.long[(place ^ LONG) as usize],
        }
    }

    /// The weights of a code point that the table does not have.
    #[cold]
    fn implicit(&self, code_point: u32) -> u128 {
        let base = if self.table == Table::V900 {
            match code_point {
                0xac00..=0xd7a3 => return self.hangul(code_point - 0xac00),
                0x1_7000..=0x1_8aff => return self.made_of(0xfb00, code_point - 0x1_7000),
                0x3400..=0x4db5
                | 0x2_0000..=0x2_a6d6
                | 0x2_a700..=0x2_b734
                | 0x2_b740..=0x2_b81d
                | 0x2_b820..=0x2_cea1 => 0xfb80,
                0x4e00..=0x9fd5 | 0xfa0e..=0xfa29 => 0xfb40,
                _ => 0xfbc0,
            }
        } else {
            match code_point {
                0x3400..=0x4db5 => 0xfb80,
                0x4e00..=0x9fa5 => 0xfb40,
                _ => 0xfbc0,
            }
        };
        self.made_of(base + (code_point >> 15), code_point)
    }

    fn made_of(&self, first: u32, code_point: u32) -> u128 {
        match self.number {
            0 => u128::from(first) | u128::from(code_point & 0x7fff | 0x8000) << 16,
            1 => 0x20,
            _ => 0x02,
        }
    }

    /// A syllable weighs as its letters, but is another text than these at the third level.
    fn hangul(&self, syllable: u32) -> u128 {
        let letters = [0x1100 + syllable / 588, 0x1161 + syllable % 588 / 28, 0x11a7 + syllable % 28];
        let used = if syllable.is_multiple_of(28) { 2 } else { 3 };
        let third = u16::from(self.number == 2);
        pack(letters[..used].iter().map(|letter| self.packed(*letter) as u16 + third))
    }
}

fn pack(weights: impl Iterator<Item = u16>) -> u128 {
    weights.enumerate().fold(0, |packed, (place, weight)| packed | u128::from(weight) << (16 * place))
}

/// The weights of a text at one level.
pub(super) struct Weights<'a> {
    level: &'static Level,
    text: &'a [u8],
    /// What is left of the current character.
    pending: u128,
}

impl<'a> Weights<'a> {
    pub(super) fn new(level: &'static Level, text: &'a [u8]) -> Self {
        Self { level, text, pending: 0 }
    }
}

impl Iterator for Weights<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        while self.pending == 0 {
            let has_digraphs = !self.level.digraphs.is_empty();
            if let ([byte @ 0..0x80, rest @ ..], false) = (self.text, has_digraphs) {
                self.text = rest;
                self.pending = u128::from(self.level.ascii[usize::from(*byte)]);
                continue;
            }
            let code_point = next_character(&mut self.text)?;
            let digraph = if has_digraphs { self.level.digraph(code_point, &mut self.text) } else { None };
            self.pending = digraph.unwrap_or_else(|| self.level.packed(code_point));
        }
        let weight = self.pending as u16;
        self.pending >>= 16;
        Some(u32::from(weight))
    }
}

/// Compares text level by level.
pub(super) fn compare(table: Table, levels: u8, a: &[u8], b: &[u8]) -> Ordering {
    // What is common may end within a letter of two characters.
    let (a, b) = if level(table, 0).digraphs.is_empty() { skip_common(a, b) } else { (a, b) };
    if a == b {
        return Ordering::Equal;
    }
    (0..levels)
        .map(|number| level(table, number))
        .map(|level| Weights::new(level, a).cmp(Weights::new(level, b)))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

/// Appends the big-endian weights of a level without digraphs. Runs of ASCII take a loop without calls.
pub(super) fn write_weights(level: &Level, mut text: &[u8], out: &mut Vec<u8>) {
    while !text.is_empty() {
        let (start, mut count) = (out.len(), 0);
        // The limit keeps text with little ASCII from clearing much more than it writes.
        out.resize(start + 2 * text.len().min(64), 0);
        for (room, byte) in out[start..].as_chunks_mut().0.iter_mut().zip(text) {
            let Some(weight @ 1..) = level.ascii.get(usize::from(*byte)).copied() else { break };
            *room = weight.to_be_bytes();
            count += 1;
        }
        out.truncate(start + 2 * count);
        text = &text[count..];
        while let Some(character) = next_character(&mut text) {
            let mut weights = level.packed(character);
            while weights != 0 {
                out.extend_from_slice(&(weights as u16).to_be_bytes());
                weights >>= 16;
            }
            if text.first().is_some_and(u8::is_ascii) {
                break;
            }
        }
    }
}

/// Gives the weights of all levels to `take`, with 0 between the levels.
pub(super) fn for_each(table: Table, levels: u8, text: &[u8], mut take: impl FnMut(u32)) {
    for number in 0..levels {
        if number > 0 {
            take(0);
        }
        Weights::new(level(table, number), text).for_each(&mut take);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn weights(table: Table, number: u8, text: &str) -> Vec<u32> {
        Weights::new(level(table, number), text.as_bytes()).collect()
    }

    #[test]
    fn written_weights_are_those_of_the_iterator() {
        let text: String = ('\0'..'\u{400}').chain("a가b漢\u{1}😀z".chars()).collect();
        for table in [Table::V400, Table::V520, Table::V900] {
            let mut key = Vec::new();
            write_weights(level(table, 0), text.as_bytes(), &mut key);
            assert!(
                weights(table, 0, &text).iter().flat_map(|weight| (*weight as u16).to_be_bytes()).eq(key)
            );
        }
    }

    /// A text, and its first weights in each table.
    type Weighted<'a> = (&'a str, &'a [u32], &'a [u32], &'a [u32]);

    /// What MySQL's and MariaDB's WEIGHT_STRING say.
    #[test]
    fn first_weights_are_those_of_the_published_tables() {
        let cases: &[Weighted<'_>] = &[
            ("a", &[0x0e33], &[0x120f], &[0x1c47]),
            (" ", &[0x0209], &[0x020a], &[0x0209]),
            ("ß", &[0x0fea, 0x0fea], &[0x1410, 0x1410], &[0x1e71, 0x1e71]),
            ("\u{301}\0", &[], &[], &[]),
            ("中", &[0xfb40, 0xce2d], &[0xfb40, 0xce2d], &[0xfb40, 0xce2d]),
            ("😀", &[0xfffd], &[0xfbc3, 0xf600], &[0x15fb]),
            ("가", &[0xfbc1, 0xac00], &[0xfbc1, 0xac00], &[0x3bf5, 0x3c73]),
        ];
        for (text, v400, v520, v900) in cases {
            assert_eq!(weights(Table::V400, 0, text), *v400, "{text}");
            assert_eq!(weights(Table::V520, 0, text), *v520, "{text}");
            assert_eq!(weights(Table::V900, 0, text), *v900, "{text}");
        }
        // The longest expansion is cut to eight, or in the oldest table left out.
        assert_eq!(weights(Table::V900, 0, "\u{fdfa}").len(), 8);
        assert_eq!(weights(Table::V400, 0, "\u{fdfa}"), [0xfbc1, 0xfdfa]);
    }

    #[test]
    fn languages_have_letters_of_their_own() {
        let first = |language, text| weights(Table::Language(language), 0, text);
        assert_eq!(first(Language::Polish, "aą"), [0x0e33, 0x0e34]);
        assert_eq!(first(Language::Czech, "cchCh"), [0x0e60, 0x0ee2, 0x0ee2]);
        assert_eq!(first(Language::German2, "ä"), [0x0e33, 0x0e8b]);
        assert_eq!(first(Language::Turkish, "ıIi"), [0x0ee2, 0x0ee2, 0x0efb]);
        assert!(compare(Table::Language(Language::Czech), 1, b"ch", b"cz").is_gt());
        assert!(compare(Table::Language(Language::Danish), 1, b"aa", b"az").is_gt());
    }

    #[test]
    fn accents_and_case_have_weights_of_their_own() {
        assert_eq!(weights(Table::V900, 1, "aé"), [0x20, 0x20, 0x24]);
        assert_eq!(weights(Table::V900, 2, "aAé"), [0x02, 0x08, 0x02, 0x02]);
        assert_eq!(weights(Table::V900, 2, "가"), [0x03, 0x03]);
        assert_eq!(weights(Table::V900, 1, "中"), [0x20]);
    }
}
