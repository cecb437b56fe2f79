//! Columns as comparable keys: equality keys for hashing (groups, joins) and ordered keys for sorting.
//!
//! # Hot path
//! Everything here runs once per row of joins, aggregations and sorts. It must not allocate per row: strings go into
//! one arena per batch, fixed-width keys into plain vectors.
//!
//! Equality keys: two rows have equal bytes exactly if MySQL calls the values equal (collation, `-0 = 0`,
//! `1.0 = 1.00`). Ordered keys: byte order is the ORDER BY order (NULL first when ascending).

mod equality;
mod text;

use std::hash::BuildHasher;
use std::ops::Range;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, Decimal128Array, Decimal256Array, Float32Array, Float64Array,
    Int64Array, UInt64Array,
};
use arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int64Type, UInt64Type,
};
use arrow_buffer::{NullBuffer, NullBufferBuilder, i256};
use foldhash::fast::FixedState;
use tidewater_chunk::mask_of_pairs;
use tidewater_types::{Collation, EvalType, FieldType, JsonRef};

pub(crate) use self::equality::hash_keys;
use crate::group_table::{KeyList, prefetch};

/// The fixed seed: plans must not depend on a random one.
const HASH_SEED: u64 = 0x7469_6465;

/// The hasher of all tables in this crate.
pub(crate) fn hash_state() -> FixedState {
    FixedState::with_seed(HASH_SEED)
}

/// What the values of one key column mean.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum KeyKind {
    /// Eight bytes whose equality is the value's (integers of one signedness, times, durations).
    Word,
    /// Signed against unsigned integers.
    MixedInt,
    /// Floating point, compared as `f64`.
    Real,
    /// Floating point, where 0.0 and -0.0 differ.
    RealBits,
    /// Decimal, brought to this scale.
    Decimal(i32),
    /// Strings under a collation.
    Text(Collation),
    /// JSON documents.
    Json,
}

impl KeyKind {
    /// The kind of a single column.
    pub(crate) fn of(field_type: &FieldType) -> KeyKind {
        match field_type.eval_type() {
            EvalType::Int | EvalType::DateTime | EvalType::Duration => KeyKind::Word,
            EvalType::Real => KeyKind::Real,
            EvalType::Decimal => KeyKind::Decimal(field_type.decimals.max(0)),
            EvalType::String => KeyKind::Text(field_type.collation),
            EvalType::Json => KeyKind::Json,
        }
    }

    /// Tells apart values that only compare equal, such as 'a' and 'A', 0.0 and -0.0, or JSON's 1 and 1.0.
    pub(crate) fn exact(field_type: &FieldType) -> KeyKind {
        match KeyKind::of(field_type) {
            KeyKind::Text(_) | KeyKind::Json => KeyKind::Text(Collation::Binary),
            KeyKind::Real => KeyKind::RealBits,
            kind => kind,
        }
    }

    /// The kind under which two columns can be compared as they are, or `None` when one side needs a cast.
    pub(crate) fn of_pair(left: &FieldType, right: &FieldType, collation: Collation) -> Option<KeyKind> {
        match (left.eval_type(), right.eval_type()) {
            (EvalType::Int, EvalType::Int) if left.is_unsigned() != right.is_unsigned() => {
                Some(KeyKind::MixedInt)
            }
            (EvalType::Int, EvalType::Int)
            | (EvalType::DateTime, EvalType::DateTime)
            | (EvalType::Duration, EvalType::Duration) => Some(KeyKind::Word),
            (EvalType::Real, EvalType::Real) => Some(KeyKind::Real),
            (EvalType::Decimal, EvalType::Decimal) => {
                Some(KeyKind::Decimal(left.decimals.max(right.decimals).max(0)))
            }
            (EvalType::String, EvalType::String) => Some(KeyKind::Text(collation)),
            (EvalType::Json, EvalType::Json) => Some(KeyKind::Json),
            _ => None,
        }
    }

    fn is_word(&self) -> bool {
        matches!(self, KeyKind::Word | KeyKind::Real)
    }
}

/// How the equality keys of one batch are laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyLayout {
    /// One eight-byte column.
    One,
    /// Two eight-byte columns.
    Two,
    /// Anything else: encoded rows.
    General,
}

impl KeyLayout {
    pub(crate) fn of(kinds: &[KeyKind]) -> KeyLayout {
        match kinds {
            [one] if one.is_word() => KeyLayout::One,
            [one, two] if one.is_word() && two.is_word() => KeyLayout::Two,
            _ => KeyLayout::General,
        }
    }
}

/// Two eight-byte columns: the words, and in the low bits of `nulls` which of them are NULL.
pub(crate) type TwoWords = (u64, u64, u8);

/// The equality keys of one batch of rows.
#[derive(Debug)]
pub(crate) enum KeyBatch {
    One { words: Vec<u64>, nulls: Option<NullBuffer> },
    Two { words: Vec<TwoWords> },
    General { rows: EncodedRows, nulls: Option<NullBuffer> },
}

impl KeyBatch {
    /// Encodes the key columns of `rows` rows.
    pub(crate) fn encode(kinds: &[KeyKind], columns: &[ArrayRef], rows: usize) -> KeyBatch {
        match KeyLayout::of(kinds) {
            KeyLayout::One => KeyBatch::One { words: words(&columns[0]), nulls: columns[0].logical_nulls() },
            KeyLayout::Two => KeyBatch::Two { words: two_words(columns) },
            KeyLayout::General => {
                let nulls = columns.iter().fold(None, |nulls: Option<NullBuffer>, column| {
                    NullBuffer::union(nulls.as_ref(), column.logical_nulls().as_ref())
                });
                KeyBatch::General { rows: EncodedRows::equality(kinds, columns, rows), nulls }
            }
        }
    }

    /// The keys of several batches, which were encoded by the same kinds, one behind the other.
    pub(crate) fn concat(mut batches: Vec<KeyBatch>) -> Option<KeyBatch> {
        if batches.len() <= 1 {
            return batches.pop();
        }
        let nulls = concat_nulls(&batches);
        let mut batches = batches.into_iter();
        let mut whole = batches.next()?;
        for batch in batches {
            match (&mut whole, batch) {
                (KeyBatch::One { words, .. }, KeyBatch::One { words: more, .. }) => words.extend(more),
                (KeyBatch::Two { words }, KeyBatch::Two { words: more }) => words.extend(more),
                (KeyBatch::General { rows, .. }, KeyBatch::General { rows: more, .. }) => rows.append(&more),
                _ => unreachable!("the same kinds give the same layout"),
            }
        }
        if let KeyBatch::One { nulls: all, .. } | KeyBatch::General { nulls: all, .. } = &mut whole {
            *all = nulls;
        }
        Some(whole)
    }

    pub(crate) fn nulls(&self) -> Option<&NullBuffer> {
        match self {
            KeyBatch::One { nulls, .. } | KeyBatch::General { nulls, .. } => nulls.as_ref(),
            KeyBatch::Two { .. } => None,
        }
    }

    /// Number of rows.
    pub(crate) fn len(&self) -> usize {
        match self {
            KeyBatch::One { words, .. } => words.len(),
            KeyBatch::Two { words } => words.len(),
            KeyBatch::General { rows, .. } => rows.len(),
        }
    }

    /// Hashes of all rows.
    pub(crate) fn hashes(&self, out: &mut Vec<u64>) {
        self.hashes_of(0..self.len(), out);
    }

    pub(crate) fn hashes_of(&self, range: Range<usize>, out: &mut Vec<u64>) {
        let state = hash_state();
        out.clear();
        match self {
            KeyBatch::One { words, .. } => out.extend(words[range].iter().map(|word| state.hash_one(*word))),
            KeyBatch::Two { words } => out.extend(words[range].iter().map(|words| state.hash_one(*words))),
            KeyBatch::General { rows, .. } => {
                out.extend(range.map(|row| state.hash_one(rows.row(row))));
            }
        }
    }

    /// Whether a row has the same key as one of another batch of the same kinds.
    #[inline]
    pub(crate) fn equals(&self, row: usize, other: &KeyBatch, other_row: usize) -> bool {
        match (self, other) {
            (KeyBatch::One { words, .. }, KeyBatch::One { words: others, .. }) => {
                words[row] == others[other_row]
            }
            (KeyBatch::Two { words }, KeyBatch::Two { words: others }) => words[row] == others[other_row],
            (KeyBatch::General { rows, .. }, KeyBatch::General { rows: others, .. }) => {
                rows.row(row) == others.row(other_row)
            }
            _ => unreachable!("the same kinds give the same layout"),
        }
    }

    /// Returns the rows of a non-empty batch whose key differs from that of the previous row.
    pub(crate) fn run_starts(&self) -> Vec<usize> {
        let mut starts = Vec::with_capacity(self.len());
        match self {
            KeyBatch::One { words, nulls: None } => {
                starts.extend(
                    mask_of_pairs(&words[1..], words, |a, b| a != b).set_indices().map(|row| row + 1),
                );
            }
            _ => starts.extend((1..self.len()).filter(|row| !self.is_like_row_before(*row))),
        }
        starts
    }

    /// Whether a row is of the group of the one before it: NULL is like NULL.
    #[inline]
    pub(crate) fn is_like_row_before(&self, row: usize) -> bool {
        match self {
            KeyBatch::One { nulls: Some(nulls), .. } if nulls.is_null(row) || nulls.is_null(row - 1) => {
                nulls.is_null(row) == nulls.is_null(row - 1)
            }
            _ => self.equals(row, self, row - 1),
        }
    }

    /// True when some key column of the row is NULL (such a row never equals another in a join).
    #[inline]
    pub(crate) fn has_null(&self, row: usize) -> bool {
        match self {
            KeyBatch::One { nulls, .. } | KeyBatch::General { nulls, .. } => {
                nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
            }
            KeyBatch::Two { words } => words[row].2 != 0,
        }
    }

    /// Bytes held.
    pub(crate) fn memory_size(&self) -> usize {
        match self {
            KeyBatch::One { words, .. } => words.capacity() * size_of::<u64>(),
            KeyBatch::Two { words } => words.capacity() * size_of::<TwoWords>(),
            KeyBatch::General { rows, .. } => rows.memory_size(),
        }
    }
}

/// Rows of bytes in one arena.
#[derive(Debug, Default, Clone)]
pub(crate) struct EncodedRows {
    bytes: Vec<u8>,
    /// End of each row.
    ends: Vec<usize>,
}

impl EncodedRows {
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    #[inline]
    pub(crate) fn row(&self, row: usize) -> &[u8] {
        let start = if row == 0 { 0 } else { self.ends[row - 1] };
        &self.bytes[start..self.ends[row]]
    }

    /// Appends one row.
    pub(crate) fn push(&mut self, row: &[u8]) {
        self.bytes.extend_from_slice(row);
        self.ends.push(self.bytes.len());
    }

    /// Appends all rows of another batch.
    pub(crate) fn append(&mut self, other: &EncodedRows) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&other.bytes);
        self.ends.extend(other.ends.iter().map(|end| start + end));
    }

    pub(crate) fn memory_size(&self) -> usize {
        self.bytes.capacity() + self.ends.capacity() * size_of::<usize>()
    }

    /// Equality keys.
    pub(crate) fn equality(kinds: &[KeyKind], columns: &[ArrayRef], rows: usize) -> EncodedRows {
        if !columns.is_empty()
            && kinds.iter().zip(columns).all(|(kind, column)| kind.is_word() && column.null_count() == 0)
        {
            let swapped = |column| words(column).into_iter().map(u64::swap_bytes).collect();
            return Self::of_words(
                &columns.iter().map(swapped).collect::<Vec<_>>(),
                &vec![false; columns.len()],
                rows,
            );
        }
        equality::encode(kinds, columns, rows)
    }

    /// Ordered keys; `descending[i]` turns column `i` around.
    pub(crate) fn ordered(
        kinds: &[KeyKind],
        descending: &[bool],
        columns: &[ArrayRef],
        rows: usize,
    ) -> EncodedRows {
        if let Some(words) = columns.iter().map(ordered_words).collect::<Option<Vec<_>>>() {
            return EncodedRows::of_words(&words, descending, rows);
        }
        let mut out = EncodedRows {
            bytes: Vec::with_capacity(rows * 9 * columns.len() + text_bytes(columns)),
            ends: Vec::with_capacity(rows),
        };
        let columns: Vec<Column<'_>> = columns.iter().map(Column::of).collect();
        let mut scratch = Vec::new();
        for row in 0..rows {
            for ((column, kind), descending) in columns.iter().zip(kinds).zip(descending) {
                let start = out.bytes.len();
                column.write_ordered(kind, row, &mut scratch, &mut out.bytes);
                if *descending {
                    for byte in &mut out.bytes[start..] {
                        *byte = !*byte;
                    }
                }
            }
            out.ends.push(out.bytes.len());
        }
        out
    }

    /// What [`EncodedRows::ordered`] gives for columns of [`ordered_words`], a column at a time.
    fn of_words(columns: &[Vec<u64>], descending: &[bool], rows: usize) -> EncodedRows {
        const WIDTH: usize = 1 + size_of::<u64>();
        let width = WIDTH * columns.len();
        let mut bytes = vec![0; rows * width];
        for (column, (words, descending)) in columns.iter().zip(descending).enumerate() {
            let (tag, turn) = if *descending { (!1, u64::MAX) } else { (1, 0) };
            for (row, word) in bytes.chunks_exact_mut(width).zip(words) {
                let part = &mut row[column * WIDTH..][..WIDTH];
                part[0] = tag;
                part[1..].copy_from_slice(&(word ^ turn).to_be_bytes());
            }
        }
        EncodedRows { bytes, ends: (1..=rows).map(|row| row * width).collect() }
    }
}

impl KeyList for EncodedRows {
    type Key = [u8];

    #[inline(always)]
    fn key(&self, at: usize) -> &[u8] {
        self.row(at)
    }

    #[inline]
    fn add(&mut self, _: u32, key: &[u8]) {
        self.push(key);
    }

    fn prefetch(&self, groups: &[u32]) {
        let Some(last) = self.len().checked_sub(1) else { return };
        for group in groups.iter().map(|group| last.min(*group as usize)) {
            prefetch(&self.bytes, self.ends[group.saturating_sub(1)]);
            prefetch(&self.bytes, self.ends[group]);
        }
    }
}

/// Words that are in the order of the values, for an eight-byte column without NULL.
pub(crate) fn ordered_words(array: &ArrayRef) -> Option<Vec<u64>> {
    if array.null_count() > 0 {
        return None;
    }
    Some(match Column::of(array) {
        Column::Int(array) => array.values().iter().map(|value| *value as u64 ^ (1 << 63)).collect(),
        Column::UInt(array) => array.values().to_vec(),
        Column::Double(array) => array.values().iter().map(|value| ordered_real(*value)).collect(),
        Column::Float(_) | Column::Decimal(..) | Column::BigDecimal(..) | Column::Bytes(_) => return None,
    })
}

/// A column with its type looked up once.
enum Column<'a> {
    Int(&'a Int64Array),
    UInt(&'a UInt64Array),
    Float(&'a Float32Array),
    Double(&'a Float64Array),
    Decimal(&'a Decimal128Array, i32),
    BigDecimal(&'a Decimal256Array, i32),
    Bytes(&'a BinaryArray),
}

impl<'a> Column<'a> {
    fn of(array: &'a ArrayRef) -> Column<'a> {
        match array.data_type() {
            DataType::Int64 => Column::Int(array.as_primitive::<Int64Type>()),
            DataType::UInt64 => Column::UInt(array.as_primitive::<UInt64Type>()),
            DataType::Float32 => Column::Float(array.as_primitive::<Float32Type>()),
            DataType::Float64 => Column::Double(array.as_primitive::<Float64Type>()),
            DataType::Decimal128(_, scale) => {
                Column::Decimal(array.as_primitive::<Decimal128Type>(), i32::from(*scale))
            }
            DataType::Decimal256(_, scale) => {
                Column::BigDecimal(array.as_primitive::<Decimal256Type>(), i32::from(*scale))
            }
            DataType::Binary => Column::Bytes(array.as_binary::<i32>()),
            other => unreachable!("chunks hold no {other} columns"),
        }
    }

    #[inline(always)]
    fn is_null(&self, row: usize) -> bool {
        match self {
            Column::Int(array) => array.is_null(row),
            Column::UInt(array) => array.is_null(row),
            Column::Float(array) => array.is_null(row),
            Column::Double(array) => array.is_null(row),
            Column::Decimal(array, _) => array.is_null(row),
            Column::BigDecimal(array, _) => array.is_null(row),
            Column::Bytes(array) => array.is_null(row),
        }
    }

    /// For the values that [`equality`] has no faster way to encode.
    fn write_equality(&self, kind: &KeyKind, row: usize, out: &mut Vec<u8>) {
        if self.is_null(row) {
            out.push(0);
            return;
        }
        let bits = |value: f64| if *kind == KeyKind::RealBits { value.to_bits() } else { real_bits(value) };
        match self {
            Column::Int(array) => {
                // A negative signed value equals no unsigned one.
                let value = array.value(row);
                out.push(if *kind == KeyKind::MixedInt && value < 0 { 2 } else { 1 });
                out.extend_from_slice(&value.to_le_bytes());
            }
            Column::UInt(array) => {
                out.push(1);
                out.extend_from_slice(&array.value(row).to_le_bytes());
            }
            Column::Float(array) => {
                out.push(1);
                out.extend_from_slice(&bits(f64::from(array.value(row))).to_le_bytes());
            }
            Column::Double(array) => {
                out.push(1);
                out.extend_from_slice(&bits(array.value(row)).to_le_bytes());
            }
            Column::Decimal(array, scale) => {
                let target = if let KeyKind::Decimal(target) = kind { *target } else { *scale };
                if target == *scale {
                    out.push(1);
                    out.extend_from_slice(&array.value(row).to_le_bytes());
                } else {
                    write_decimal_equality(i256::from_i128(array.value(row)), *scale, target, out);
                }
            }
            Column::BigDecimal(array, scale) => {
                let target = if let KeyKind::Decimal(target) = kind { *target } else { *scale };
                write_decimal_equality(array.value(row), *scale, target, out);
            }
            Column::Bytes(array) => {
                out.push(1);
                let length_at = out.len();
                out.extend_from_slice(&[0; 4]);
                match kind {
                    KeyKind::Json => write_json_key(array.value(row), out),
                    _ => out.extend_from_slice(array.value(row)),
                }
                let length = (out.len() - length_at - 4) as u32;
                out[length_at..length_at + 4].copy_from_slice(&length.to_le_bytes());
            }
        }
    }

    fn write_ordered(&self, kind: &KeyKind, row: usize, scratch: &mut Vec<u8>, out: &mut Vec<u8>) {
        if self.is_null(row) {
            out.push(0);
            return;
        }
        out.push(1);
        match self {
            Column::Int(array) => {
                out.extend_from_slice(&((array.value(row) as u64) ^ (1 << 63)).to_be_bytes())
            }
            Column::UInt(array) => out.extend_from_slice(&array.value(row).to_be_bytes()),
            Column::Float(array) => {
                out.extend_from_slice(&ordered_real(f64::from(array.value(row))).to_be_bytes())
            }
            Column::Double(array) => out.extend_from_slice(&ordered_real(array.value(row)).to_be_bytes()),
            Column::Decimal(array, _) => write_ordered_narrow_decimal(array.value(row), out),
            Column::BigDecimal(array, _) => write_ordered_decimal(array.value(row), out),
            Column::Bytes(array) => match kind {
                KeyKind::Text(collation) => {
                    scratch.clear();
                    write_text_key(*collation, array.value(row), scratch);
                    write_ordered_bytes(scratch, out);
                }
                KeyKind::Json => write_json_key(array.value(row), out),
                _ => write_ordered_bytes(array.value(row), out),
            },
        }
    }
}

fn text_bytes(columns: &[ArrayRef]) -> usize {
    let texts = columns.iter().filter_map(|column| column.as_binary_opt::<i32>());
    texts.map(|texts| (texts.value_offsets()[texts.len()] - texts.value_offsets()[0]) as usize).sum()
}

/// Returns the bits of a signed or unsigned integer column.
pub(crate) fn integer_words(array: &dyn Array) -> Option<&[u64]> {
    match array.data_type() {
        DataType::Int64 => Some(array.as_primitive::<Int64Type>().values().inner().typed_data()),
        DataType::UInt64 => Some(array.as_primitive::<UInt64Type>().values()),
        _ => None,
    }
}

/// Visits the words that are not NULL.
#[inline(always)]
pub(crate) fn for_each_valid(words: &[u64], nulls: Option<&NullBuffer>, mut visit: impl FnMut(u64)) {
    match nulls {
        Some(nulls) => nulls.valid_indices().for_each(|row| visit(words[row])),
        None => words.iter().for_each(|word| visit(*word)),
    }
}

fn words(array: &ArrayRef) -> Vec<u64> {
    match Column::of(array) {
        Column::Int(array) => array.values().iter().map(|value| *value as u64).collect(),
        Column::UInt(array) => array.values().to_vec(),
        Column::Float(array) => array.values().iter().map(|value| real_bits(f64::from(*value))).collect(),
        Column::Double(array) => array.values().iter().map(|value| real_bits(*value)).collect(),
        Column::Decimal(..) | Column::BigDecimal(..) | Column::Bytes(_) => {
            unreachable!("only eight-byte columns have a word layout")
        }
    }
}

/// The validity of the rows of all batches.
fn concat_nulls(batches: &[KeyBatch]) -> Option<NullBuffer> {
    let mut builder = NullBufferBuilder::new(batches.iter().map(KeyBatch::len).sum());
    for batch in batches {
        match batch.nulls() {
            Some(nulls) => builder.append_buffer(nulls),
            None => builder.append_n_non_nulls(batch.len()),
        }
    }
    builder.finish()
}

fn two_words(columns: &[ArrayRef]) -> Vec<TwoWords> {
    let (left, right) = (words(&columns[0]), words(&columns[1]));
    let mut out: Vec<TwoWords> = left.into_iter().zip(right).map(|(left, right)| (left, right, 0)).collect();
    for (bit, column) in columns.iter().enumerate() {
        if let Some(nulls) = column.logical_nulls() {
            for row in (!nulls.inner()).set_indices() {
                // The slot of a NULL holds anything.
                match bit {
                    0 => out[row].0 = 0,
                    _ => out[row].1 = 0,
                }
                out[row].2 |= 1 << bit;
            }
        }
    }
    out
}

/// Bits that are equal when the numbers are: `-0.0` is `0.0`.
#[inline]
fn real_bits(value: f64) -> u64 {
    if value == 0.0 { 0 } else { value.to_bits() }
}

#[inline]
fn write_text_key(collation: Collation, text: &[u8], out: &mut Vec<u8>) {
    // The default collation is spared two lookups of its definition per value.
    if collation == Collation::Utf8mb4Bin && text.last() != Some(&b' ') {
        out.extend_from_slice(text);
    } else if collation.is_bin() {
        out.extend_from_slice(collation.significant(text));
    } else {
        collation.write_sort_key(text, out);
    }
}

/// Tag 1: at the target scale, fits 128 bits. Tag 2: at the target scale, wider. Tag 3: cannot be brought to the target
/// scale, so it equals only values of its own scale.
fn write_decimal_equality(value: i256, scale: i32, target: i32, out: &mut Vec<u8>) {
    let rescaled = match i32::cmp(&scale, &target) {
        std::cmp::Ordering::Equal => Some(value),
        std::cmp::Ordering::Less => power_of_ten(target - scale).and_then(|factor| value.checked_mul(factor)),
        std::cmp::Ordering::Greater => power_of_ten(scale - target)
            .filter(|factor| value.checked_rem(*factor) == Some(i256::ZERO))
            .and_then(|factor| value.checked_div(factor)),
    };
    match rescaled {
        Some(value) => match value.to_i128() {
            Some(small) => {
                out.push(1);
                out.extend_from_slice(&small.to_le_bytes());
            }
            None => {
                out.push(2);
                out.extend_from_slice(&value.to_le_bytes());
            }
        },
        None => {
            out.push(3);
            out.push(scale as u8);
            out.extend_from_slice(&value.to_le_bytes());
        }
    }
}

fn power_of_ten(exponent: i32) -> Option<i256> {
    u32::try_from(exponent).ok().and_then(|exponent| i256::from_i128(10).checked_pow(exponent))
}

#[inline]
fn ordered_real(value: f64) -> u64 {
    let bits = real_bits(value);
    if bits >> 63 == 0 { bits ^ (1 << 63) } else { !bits }
}

/// [`write_ordered_decimal`] for 128 bits.
fn write_ordered_narrow_decimal(value: i128, out: &mut Vec<u8>) {
    let magnitude = if value < 0 { !value } else { value };
    let length = (16 - magnitude.leading_zeros() as usize / 8).max(1);
    out.push(if value < 0 { 0x80 - length as u8 } else { 0x80 + length as u8 });
    // A copy of fixed length needs no call.
    out.extend_from_slice(&(value << (8 * (16 - length))).to_be_bytes());
    out.truncate(out.len() - (16 - length));
}

/// Length byte (0x80 + n for values ≥ 0, 0x80 - n below) and the n significant bytes of the two's complement: short for
/// small numbers, and byte order is number order.
fn write_ordered_decimal(value: i256, out: &mut Vec<u8>) {
    let bytes = value.to_be_bytes();
    if value < i256::ZERO {
        let skip = bytes.iter().take_while(|byte| **byte == 0xff).count().min(bytes.len() - 1);
        out.push(0x80 - (bytes.len() - skip) as u8);
        out.extend_from_slice(&bytes[skip..]);
    } else {
        let skip = bytes.iter().take_while(|byte| **byte == 0).count().min(bytes.len() - 1);
        out.push(0x80 + (bytes.len() - skip) as u8);
        out.extend_from_slice(&bytes[skip..]);
    }
}

/// Zero bytes are escaped as `00 ff` and the end is `00 00`, so that a prefix sorts before what it begins.
fn write_ordered_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    // Zero bytes are rare in text, but every other byte is one in the weights of `_general_ci` collations.
    if bytes.contains(&0) {
        let (start, mut len) = (out.len(), 0);
        out.resize(start + 2 * bytes.len(), 0xff);
        let escaped = &mut out[start..];
        for byte in bytes {
            escaped[len] = *byte;
            len += 1 + usize::from(*byte == 0);
        }
        out.truncate(start + len);
    } else {
        out.extend_from_slice(bytes);
    }
    out.extend_from_slice(&[0, 0]);
}

fn write_json_key(document: &[u8], out: &mut Vec<u8>) {
    match JsonRef::from_binary(document) {
        Ok(json) => json.write_sort_key(out),
        Err(_) => out.push(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn narrow_and_wide_decimals_have_the_same_keys() {
        for power in 0..126 {
            for value in [-1, 0, 1].map(|near| (1_i128 << power) + near).into_iter().flat_map(|v| [v, -v]) {
                let (mut narrow, mut wide) = (Vec::new(), Vec::new());
                write_ordered_narrow_decimal(value, &mut narrow);
                write_ordered_decimal(i256::from_i128(value), &mut wide);
                assert_eq!(narrow, wide, "{value}");
            }
        }
    }

    #[test]
    fn zero_bytes_are_escaped() {
        for (bytes, expected) in [(&b"ab"[..], &b"-ab\0\0"[..]), (b"\0a\0\0", b"-\0\xffa\0\xff\0\xff\0\0")] {
            let mut out = b"-".to_vec();
            write_ordered_bytes(bytes, &mut out);
            assert_eq!(out, expected);
        }
    }

    #[test]
    fn a_null_in_a_batch_leaves_the_keys_of_its_other_rows_alone() {
        for descending in [[false, true], [true, false]] {
            let keys = |last: Option<i64>| {
                let ints: ArrayRef = std::sync::Arc::new(Int64Array::from(vec![Some(-7), last]));
                let reals: ArrayRef = std::sync::Arc::new(Float64Array::from(vec![-0.5, 1.0]));
                let (kinds, columns) = ([KeyKind::Word, KeyKind::Real], [ints, reals]);
                [
                    EncodedRows::ordered(&kinds, &descending, &columns, 2),
                    EncodedRows::equality(&kinds, &columns, 2),
                ]
                .map(|keys| keys.row(0).to_vec())
            };
            assert_eq!(keys(None), keys(Some(1)));
        }
    }
}
