//! The collations of the sets with one byte for each character. A byte has one weight, or two: `ä` is `ae` in
//! `latin1_german2_ci`.

use std::cmp::Ordering;
use std::sync::OnceLock;

use super::Collation;
use super::single::{REPLACEMENT, next_character, skip_common};
use crate::charset::code_page::{CodePage, cells};

/// For each collation its name and the weights of all bytes, two hexadecimal digits for each weight.
const TABLES: &str = include_str!("data/code_pages.tsv");

type Table = [(u8, Option<u8>); 256];

/// By the collation's number, which is less than 100 for all of these.
static READ: [OnceLock<Box<Table>>; 100] = [const { OnceLock::new() }; 100];

fn table(collation: Collation) -> &'static Table {
    READ[usize::from(collation.id())].get_or_init(|| {
        let mut cells = cells(TABLES, collation.name());
        Box::new(std::array::from_fn(|_| {
            let cell = cells.next().expect("a line has 256 cells");
            let weight = |at| u8::from_str_radix(cell.get(at..at + 2)?, 16).ok();
            (weight(0).expect("each byte has a weight"), weight(2))
        }))
    })
}

/// The weight in a `_bin` collation: the character's byte. Characters that have none come behind all others.
pub(super) fn code(page: &CodePage, code_point: u32) -> u32 {
    let byte = char::from_u32(code_point).and_then(|character| page.byte(character));
    byte.map_or((code_point + 0x100).min(u32::from(REPLACEMENT)), u32::from)
}

pub(super) fn weights(collation: Collation, mut text: &[u8]) -> impl Iterator<Item = u32> {
    let (page, table) = (CodePage::of(collation.charset()), table(collation));
    let mut pending = None;
    std::iter::from_fn(move || {
        pending.take().map(u32::from).or_else(|| {
            let code = code(page, next_character(&mut text)?);
            let Some((first, second)) = table.get(code as usize) else { return Some(code) };
            pending = *second;
            Some(u32::from(*first))
        })
    })
}

pub(super) fn compare(collation: Collation, a: &[u8], b: &[u8]) -> Ordering {
    let (a, b) = skip_common(a, b);
    weights(collation, a).cmp(weights(collation, b))
}
