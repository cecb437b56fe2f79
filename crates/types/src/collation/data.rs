//! The packed tables under `data/`, written by `examples/pack_weights.rs`; its README names their sources.

use std::sync::LazyLock;

/// First weights of Unicode's table for version 4.0.0.
pub(super) const UCA_400: &[u8] = include_bytes!("data/uca400.bin");
/// First weights of Unicode's table for version 5.2.0.
pub(super) const UCA_520: &[u8] = include_bytes!("data/uca520.bin");
/// Three levels of weights of Unicode's table for version 9.0.0.
pub(super) const UCA_900: &[u8] = include_bytes!("data/uca900.bin");

/// Weights in the `general_ci` collations, by code point.
pub(super) static GENERAL: LazyLock<Box<[u16]>> = LazyLock::new(|| {
    let mut weights: Box<[u16]> = (0..=u16::MAX).collect();
    read_single(include_bytes!("data/general.bin"), |code_point, weight| weights[code_point] = weight);
    weights
});
/// Weights in `gbk_chinese_ci`, by code point; 0 for what is no character of GBK.
pub(super) static GBK: LazyLock<Box<[u16]>> =
    LazyLock::new(|| by_code_point(include_bytes!("data/gbk.bin"), 0x1_0000));
/// Places of ideographs in the order of their pronunciation, from 1 on.
pub(super) static PINYIN: LazyLock<Box<[u16]>> =
    LazyLock::new(|| by_code_point(include_bytes!("data/pinyin.bin"), 0x3_0000));
/// The lower 16 bits of the upper case that `gb18030_chinese_ci` knows of a character; 0 if it is its own.
pub(super) static GB_UPPER: LazyLock<Box<[u16]>> =
    LazyLock::new(|| by_code_point(include_bytes!("data/gb_upper.bin"), 0x2_0000));

/// What languages have instead of the weights of `unicode_ci`: language, weights, and the texts that have them.
const LANGUAGES: &str = include_str!("data/languages.tsv");

/// The letters of a language, each a character or two, and their weights, the first in the lowest bits.
pub(super) fn letters(language: &str) -> impl Iterator<Item = (&'static str, u128)> {
    LANGUAGES
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .filter(move |(name, _)| *name == language)
        .filter_map(|(_, rest)| rest.split_once('\t'))
        .flat_map(|(weights, letters)| {
            // Hexadecimal, four digits each.
            let weights = weights.as_bytes().chunks(4).rev().fold(0, |packed, digits| {
                let weight = digits.iter().fold(0, |weight, digit| {
                    weight << 4 | char::from(*digit).to_digit(16).unwrap_or_default()
                });
                packed << 16 | u128::from(weight)
            });
            letters.split(' ').map(move |letter| (letter, weights))
        })
}

/// Reads a table of collation elements: for each character its code point and its elements, each with as many weights
/// as the table has levels (the others are 0).
pub(super) fn read_elements(mut packed: &[u8], mut take: impl FnMut(u32, &[[u16; 3]])) {
    let levels = usize::from(packed[0]);
    packed = &packed[1..];
    // Before the first code point, so that gaps are never 0.
    let (mut next_code_point, mut primary) = (0, 0u16);
    let mut elements = Vec::new();
    while !packed.is_empty() {
        let code_point = next_code_point + read_varint(&mut packed) - 1;
        next_code_point = code_point + 1;
        elements.clear();
        for _ in 0..read_varint(&mut packed) {
            let difference = read_varint(&mut packed);
            primary = primary.wrapping_add((difference >> 1) as u16 ^ (difference as u16 & 1).wrapping_neg());
            let mut element = [primary, 0, 0];
            for weight in &mut element[1..levels] {
                *weight = read_varint(&mut packed) as u16;
            }
            elements.push(element);
        }
        take(code_point, &elements);
    }
}

fn by_code_point(packed: &[u8], len: usize) -> Box<[u16]> {
    let mut values = vec![0; len].into_boxed_slice();
    read_single(packed, |code_point, value| values[code_point] = value);
    values
}

/// Reads a table of one number for each of some code points, or codes.
pub(crate) fn read_single(mut packed: &[u8], mut take: impl FnMut(usize, u16)) {
    let mut code_point = 0;
    while !packed.is_empty() {
        code_point += read_varint(&mut packed) as usize;
        let length = read_varint(&mut packed) as usize;
        let (run, rest) = packed.split_at(length * 2);
        packed = rest;
        for weight in run.chunks_exact(2) {
            take(code_point, u16::from_le_bytes([weight[0], weight[1]]));
            code_point += 1;
        }
    }
}

fn read_varint(packed: &mut &[u8]) -> u32 {
    let mut value = 0;
    for shift in (0..).step_by(7) {
        let byte = packed[0];
        *packed = &packed[1..];
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    value
}
