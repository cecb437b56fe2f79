//! Collations: how text is compared.
//!
//! Text is UTF-8 in memory whatever its character set (see [`Charset`]). A collation gives a text a sequence of
//! weights; comparisons, hashes and sort keys all go by these.
//!
//! # Versions of weights
//! Indexes hold sort keys, so weights never change under stored data. Where better weights were taken over, the
//! collation that has the old ones stays as a member of its own (`...V0`) with the same SQL name. A column keeps the
//! weights it was stored with ([`Collation::version`], [`Collation::stored`]); everything else uses the newest. They
//! are different collations to everything that compares collations, so an index serves no comparison by other weights
//! than its own.
//!
//! # What differs from MySQL
//! * PAD SPACE collations drop trailing spaces before they compare (as TiDB does); MySQL compares as if the shorter
//!   text were padded, which differs only for characters below the space.
//! * `latin1_bin` orders the characters of bytes 0x80 to 0x9F, such as the euro sign, after all others.
//! * `big5_chinese_ci` and `gb2312_chinese_ci` order the signs of ASCII by their codes; to MySQL `~` equals `Y` there.
//!
//! **Hot path**: comparing and hashing do not allocate.

mod code_page;
mod data;
mod list;
pub(crate) mod prefix;
mod single;
mod stand_in;
mod uca;
mod version0;

use std::cmp::Ordering;
use std::collections::HashMap;
use std::hash::Hasher;
use std::sync::LazyLock;

use foldhash::fast::FixedState;

pub use crate::charset::Charset;
use crate::charset::code_page::CodePage;
use crate::charset::east_asian::CodeTable;
use crate::charset::write_code;
pub(crate) use data::read_single;
pub use list::Collation;
use list::{Padding, VERSION_0, WITH_OLD, Weighing};
pub(crate) use single::gbk_weight;

/// A number that is no collation's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("unknown collation {0}")]
pub struct UnknownCollation(pub u16);

impl TryFrom<u16> for Collation {
    type Error = UnknownCollation;

    fn try_from(id: u16) -> Result<Self, Self::Error> {
        Self::from_id(id).ok_or(UnknownCollation(id))
    }
}

impl From<Collation> for u16 {
    fn from(collation: Collation) -> u16 {
        collation.id()
    }
}

impl Collation {
    /// All of them, by number, without those that have older weights.
    pub const ALL: [Self; 218] = *WITH_OLD.first_chunk().unwrap();

    /// MySQL's number, or 2048 more for a collation with older weights. Clients know only [`Self::current`] ones.
    pub const fn id(self) -> u16 {
        self as u16
    }

    /// `utf8mb4_bin`. A collation with older weights has the name of the current one.
    pub const fn name(self) -> &'static str {
        self.definition().name
    }

    /// The collation with the newest weights of this name in any case; `utf8mb3_...` is `utf8_...`. For some
    /// collations that we lack it is the nearest one: see [`Self::replacement_note`].
    pub fn from_name(name: &str) -> Option<Self> {
        Self::named(name).or_else(|| stand_in::nearest(name))
    }

    /// The warning for a client that names a collation for which [`Self::from_name`] gives another one.
    pub fn replacement_note(name: &str) -> Option<String> {
        let nearest = Self::named(name).is_none().then(|| stand_in::nearest(name))??;
        Some(format!("Collation '{name}' is not supported; '{}' is used in its place", nearest.name()))
    }

    fn named(name: &str) -> Option<Self> {
        static BY_NAME: LazyLock<HashMap<&str, Collation, FixedState>> =
            LazyLock::new(|| Collation::ALL.into_iter().map(|known| (known.name(), known)).collect());
        let known = |name: &str| {
            BY_NAME.get(name).or_else(|| BY_NAME.get(name.to_ascii_lowercase().as_str())).copied()
        };
        match name.split_at_checked(8) {
            Some((prefix, rest)) if prefix.eq_ignore_ascii_case("utf8mb3_") => known(&format!("utf8_{rest}")),
            _ => known(name),
        }
    }

    /// The collation of this name for a column that was stored with this [`version`](Self::version) of its weights.
    pub fn stored(name: &str, version: u8) -> Option<Self> {
        let current = Self::from_name(name)?;
        let older = if version == 0 { Self::from_id(current.id() + VERSION_0) } else { None };
        Some(older.unwrap_or(current))
    }

    /// The version of its weights, which is stored with a column: 0, unless there are older ones.
    pub fn version(self) -> u8 {
        u8::from(self.id() < VERSION_0 && Self::from_id(self.id() + VERSION_0).is_some())
    }

    /// The collation of the same name with the newest weights.
    pub fn current(self) -> Self {
        Self::from_id(self.id() % VERSION_0).unwrap_or(self)
    }

    /// The character set it belongs to.
    pub const fn charset(self) -> Charset {
        self.definition().charset
    }

    /// Orders two texts. Bytes that are no UTF-8 weigh as U+FFFD unless bytes are compared.
    pub fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        let (a, b) = (self.significant(a), self.significant(b));
        match self.definition().weighing {
            Weighing::Bytes => a.cmp(b),
            Weighing::General => single::compare(a, b, single::general),
            Weighing::GeneralV0 => single::compare(a, b, version0::general),
            Weighing::Code => {
                single::compare(a, b, |character| code_page::code(CodePage::of(self.charset()), character))
            }
            Weighing::CodePage => code_page::compare(self, a, b),
            Weighing::GbkCode => single::compare(a, b, single::gbk_code),
            Weighing::Gb18030Code => {
                single::compare(a, b, |character| first_byte_first(single::gb18030_code(character)))
            }
            Weighing::GbkChinese => single::compare(a, b, single::gbk_chinese),
            Weighing::Gb18030Chinese => single::compare(a, b, single::gb18030_chinese),
            Weighing::TableCode | Weighing::TableCodeOfUpper => {
                let code = self.table_code();
                single::compare(a, b, |character| first_byte_first(code(character)))
            }
            Weighing::Unicode(table, levels) => uca::compare(table, levels, a, b),
            Weighing::UnicodeV0 => version0::compare(a, b),
        }
    }

    /// Whether two texts are equal.
    pub fn eq(self, a: &[u8], b: &[u8]) -> bool {
        if self.is_bin() {
            return self.significant(a) == self.significant(b);
        }
        self.compare(a, b).is_eq()
    }

    /// Whether a text begins with another, as far as this collation can tell. Spaces at the end count.
    pub fn starts_with(self, text: &[u8], beginning: &[u8]) -> bool {
        if self.is_bin() {
            return text.starts_with(beginning);
        }
        if let Weighing::Unicode(table, levels) = self.definition().weighing {
            return (0..levels).map(|number| uca::level(table, number)).all(|level| {
                let mut weights = uca::Weights::new(level, text);
                uca::Weights::new(level, beginning).all(|weight| weights.next() == Some(weight))
            });
        }
        let (mut text_key, mut key) = (Vec::new(), Vec::new());
        self.each_weight(beginning, |weight| key.push(weight));
        self.each_weight(text, |weight| text_key.push(weight));
        text_key.starts_with(&key)
    }

    /// Hashes so that equal texts hash equal.
    pub fn hash_into<H: Hasher>(self, text: &[u8], state: &mut H) {
        let text = self.significant(text);
        if self.is_bin() {
            state.write(text);
        } else {
            self.each_weight(text, |weight| state.write_u32(weight));
        }
        // Keeps ("a", "b") and ("ab", "") apart when several columns are hashed.
        state.write_u8(0xff);
    }

    /// Appends bytes that order as the texts do.
    pub fn write_sort_key(self, text: &[u8], out: &mut Vec<u8>) {
        let text = self.significant(text);
        match self.definition().weighing {
            Weighing::Bytes => out.extend_from_slice(text),
            Weighing::General if text.is_ascii() => {
                out.extend(text.iter().flat_map(|byte| [0, byte.to_ascii_uppercase()]))
            }
            Weighing::Unicode(table @ (uca::Table::V400 | uca::Table::V520 | uca::Table::V900), 1) => {
                uca::write_weights(uca::level(table, 0), text, out)
            }
            Weighing::UnicodeV0 => {
                self.each_weight(text, |weight| out.extend_from_slice(&weight.to_be_bytes()[1..]));
            }
            Weighing::GbkCode
            | Weighing::Gb18030Code
            | Weighing::GbkChinese
            | Weighing::Gb18030Chinese
            | Weighing::TableCode
            | Weighing::TableCodeOfUpper => self.each_weight(text, |weight| write_code(weight, out)),
            Weighing::General
            | Weighing::GeneralV0
            | Weighing::Code
            | Weighing::CodePage
            | Weighing::Unicode(..) => {
                self.each_weight(text, |weight| out.extend_from_slice(&(weight as u16).to_be_bytes()));
            }
        }
    }

    fn each_weight(self, text: &[u8], take: impl FnMut(u32)) {
        match self.definition().weighing {
            Weighing::Bytes => single::for_each(text, |character| character, take),
            Weighing::General => single::for_each(text, single::general, take),
            Weighing::GeneralV0 => single::for_each(text, version0::general, take),
            Weighing::Code => {
                single::for_each(text, |own| code_page::code(CodePage::of(self.charset()), own), take);
            }
            Weighing::CodePage => code_page::weights(self, text).for_each(take),
            Weighing::GbkCode => single::for_each(text, single::gbk_code, take),
            Weighing::Gb18030Code => single::for_each(text, single::gb18030_code, take),
            Weighing::GbkChinese => single::for_each(text, single::gbk_chinese, take),
            Weighing::Gb18030Chinese => single::for_each(text, single::gb18030_chinese, take),
            Weighing::TableCode | Weighing::TableCodeOfUpper => {
                single::for_each(text, self.table_code(), take)
            }
            Weighing::Unicode(table, levels) => uca::for_each(table, levels, text, take),
            Weighing::UnicodeV0 => version0::for_each(text, take),
        }
    }

    fn table_code(self) -> impl Fn(u32) -> u32 {
        let (table, folds) = (CodeTable::of(self.charset()), self.is_case_insensitive());
        move |code_point| match u8::try_from(code_point) {
            Ok(byte @ b'a'..=b'z') if folds => u32::from(byte.to_ascii_uppercase()),
            _ => table.code(code_point).unwrap_or(single::FOREIGN),
        }
    }

    /// The first weight of one character, 0 if it has none. Characters that differ may have the same one:
    /// [`Self::eq`] tells whether they are equal, [`Self::starts_with`] finds text within text.
    pub fn weight(self, character: char) -> u32 {
        let mut first = None;
        self.each_weight(character.encode_utf8(&mut [0; 4]).as_bytes(), |weight| {
            first.get_or_insert(weight);
        });
        first.unwrap_or(0)
    }

    /// Order and equality are exactly those of the bytes, trailing spaces included. False for the PAD SPACE `_bin`
    /// collations: compare the bytes after [`Self::significant`] there.
    pub const fn is_binary_comparable(self) -> bool {
        self.is_bin() && !self.pad_space()
    }

    /// The sort key is the [significant](Self::significant) text itself: `binary` and the `_bin` collations, but for
    /// those of code pages other than `latin1` and of the East Asian sets, which go by the characters' codes.
    pub const fn is_bin(self) -> bool {
        matches!(self.definition().weighing, Weighing::Bytes)
    }

    /// Trailing spaces do not count.
    pub const fn pad_space(self) -> bool {
        matches!(self.definition().padding, Padding::PadSpace)
    }

    /// What SHOW COLLATION calls Sortlen: how many weights a character may have, as MySQL tells it.
    pub const fn sort_length(self) -> u8 {
        match (&self.definition().weighing, self.pad_space()) {
            (Weighing::Unicode(..) | Weighing::UnicodeV0, true) => 8,
            (Weighing::Unicode(..) | Weighing::UnicodeV0, false) => 0,
            _ => 1,
        }
    }

    /// A `_ci` collation.
    pub const fn is_case_insensitive(self) -> bool {
        matches!(self.name().as_bytes(), [.., b'_', b'c', b'i'])
    }

    /// The text without the trailing spaces that do not count.
    pub fn significant(self, text: &[u8]) -> &[u8] {
        if !self.pad_space() {
            return text;
        }
        let len = text.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1);
        &text[..len]
    }
}

/// A code of one to four bytes with its first byte on top: as numbers these order as their bytes do.
fn first_byte_first(code: u32) -> u32 {
    code << (code.leading_zeros() / 8 * 8).min(24)
}

/// The last place at or before `limit` where text may be cut.
pub(crate) fn char_boundary_before(text: &str, limit: usize) -> usize {
    (0..=limit.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0)
}

#[cfg(test)]
mod tests;
