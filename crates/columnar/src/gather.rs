//! Decodes selected rows of encoded columns into one Arrow array.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanBufferBuilder, Decimal128Array, DictionaryArray,
    Int64Array, UInt16Array, UInt64Array,
};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer};
use arrow::datatypes::DataType;
use smallvec::{SmallVec, smallvec};
use tidewater_chunk::{concat_arrays, longest_text, take_array, vectorized};

use crate::column::{BLOCK_BYTES, Codes, Column, DictionaryCodes, extend_mapped};

/// Strings up to this length are copied without a call.
const COPY_BYTES: usize = 64;

/// Rows of one segment.
pub enum Rows {
    /// Ranges of adjacent rows.
    Runs(SmallVec<[Range<usize>; 1]>),
    /// Single rows.
    Listed(Vec<u32>),
}

/// A column and the rows to take from it.
type Part<'a> = (&'a Column, &'a Rows);

impl Rows {
    /// One range of rows.
    pub fn run(rows: Range<usize>) -> Self {
        Self::Runs(smallvec![rows])
    }

    /// The set bits of a mask that begins at row `first`.
    pub fn of_mask(mask: &BooleanBuffer, first: usize) -> Self {
        let count = mask.count_set_bits();
        if count * 16 > mask.len() * 15 {
            return Self::Runs(mask.set_slices().map(|(start, end)| first + start..first + end).collect());
        }
        // Writing four positions at a time, some of them surplus, avoids most mispredicted branches.
        let mut rows = vec![0; count + 4];
        vectorized(
            &mut rows,
            #[inline(always)]
            |rows| {
                let mut filled = 0;
                for (base, mut word) in (first as u32..).step_by(64).zip(mask.bit_chunks().iter_padded()) {
                    let end = filled + word.count_ones() as usize;
                    loop {
                        for row in &mut rows[filled..filled + 4] {
                            *row = base + word.trailing_zeros();
                            word &= word.wrapping_sub(1);
                        }
                        filled += 4;
                        if word == 0 {
                            break;
                        }
                    }
                    filled = end;
                }
            },
        );
        rows.truncate(count);
        Self::Listed(rows)
    }

    /// The number of rows.
    pub fn count(&self) -> usize {
        match self {
            Self::Runs(runs) => runs.iter().map(Range::len).sum(),
            Self::Listed(rows) => rows.len(),
        }
    }

    /// The rows as a range, if they are a single run.
    pub fn as_run(&self) -> Option<Range<usize>> {
        match self {
            Self::Runs(runs) if runs.len() == 1 => Some(runs[0].clone()),
            Self::Runs(_) | Self::Listed(_) => None,
        }
    }

    /// The position of each row.
    pub fn positions(&self) -> Vec<u32> {
        match self {
            Self::Runs(runs) => runs.iter().flat_map(|run| run.start as u32..run.end as u32).collect(),
            Self::Listed(rows) => rows.clone(),
        }
    }

    #[inline]
    fn append<C: Copy, T>(&self, codes: &[C], out: &mut Vec<T>, decode: impl Fn(C) -> T + Copy) {
        match self {
            Self::Runs(runs) => {
                for run in runs {
                    extend_mapped(out, &codes[run.clone()], decode);
                }
            }
            Self::Listed(rows) => out.extend(rows.iter().map(move |row| decode(codes[*row as usize]))),
        }
    }
}

/// The rows of all parts, in order. There is at least one part, and all are of one SQL type.
pub fn gather(parts: &[Part<'_>]) -> ArrayRef {
    let count = parts.iter().map(|(_, rows)| rows.count()).sum();
    match parts {
        [(Column::Plain(array), rows)] => match rows.as_run() {
            Some(_) if count == array.len() => Arc::clone(array),
            Some(run) => array.slice(run.start, count),
            None => take_array(array, &rows.positions().into()),
        },
        [(Column::Packed(first), _), ..] if parts.iter().all(|(own, _)| matches!(own, Column::Packed(_))) => {
            numbers(parts, count, &first.data_type)
        }
        _ if texts_of(parts[0].0).is_some() => {
            let (offsets, bytes) = single_bytes(parts, count).unwrap_or_else(|| texts(parts, count));
            assert!(i32::try_from(bytes.len()).is_ok(), "a scan limits the size of its chunks");
            // SAFETY: the offsets are the running sum of the lengths from 0, which has not overflowed.
            let offsets = unsafe { OffsetBuffer::new_unchecked(offsets.into()) };
            Arc::new(BinaryArray::new(offsets, Buffer::from_vec(bytes), nulls(parts, count)))
        }
        _ => {
            let arrays: Vec<_> = parts.chunks(1).map(gather).collect();
            concat_arrays(&arrays.iter().map(|array| array.as_ref()).collect::<Vec<_>>())
        }
    }
}

/// The rows of a dictionary column as an Arrow dictionary with 16-bit keys, if it has at most half as many values.
pub fn gather_codes(parts: &[Part<'_>]) -> Option<ArrayRef> {
    let dictionaries =
        parts.iter().map(|(column, _)| if let Column::Dictionary(own) = column { Some(own) } else { None });
    let dictionaries = dictionaries.collect::<Option<SmallVec<[_; 4]>>>()?;
    let count: usize = parts.iter().map(|(_, rows)| rows.count()).sum();
    if dictionaries.iter().map(|own| own.values.len()).sum::<usize>() > (count / 2).min(u16::MAX.into()) {
        return None;
    }
    let (mut keys, mut first) = (Vec::with_capacity(count), 0);
    for (dictionary, (_, rows)) in dictionaries.iter().zip(parts) {
        match &dictionary.codes {
            DictionaryCodes::U8(codes) => rows.append(codes, &mut keys, move |code| first + u16::from(code)),
            DictionaryCodes::U16(codes) => rows.append(codes, &mut keys, move |code| first + code),
        }
        first += dictionary.values.len() as u16;
    }
    let values = concat_arrays(&dictionaries.iter().map(|own| own.values.as_ref()).collect::<Vec<_>>());
    // SAFETY: each code is a position in its dictionary, which is checked when a block is read.
    Some(Arc::new(unsafe { DictionaryArray::new_unchecked(UInt16Array::from(keys), values) }))
}

fn numbers(parts: &[Part<'_>], count: usize, data_type: &DataType) -> ArrayRef {
    let nulls = nulls(parts, count);
    if let DataType::Decimal128(..) = data_type {
        let values = unpack::<i128>(parts, count);
        return Arc::new(Decimal128Array::new(values.into(), nulls).with_data_type(data_type.clone()));
    }
    let values = Buffer::from_vec(unpack::<i64>(parts, count));
    match data_type {
        DataType::UInt64 => Arc::new(UInt64Array::new(values.into(), nulls)),
        _ => Arc::new(Int64Array::new(values.into(), nulls)),
    }
}

fn unpack<T: From<i64>>(parts: &[Part<'_>], count: usize) -> Vec<T> {
    let mut out = Vec::with_capacity(count);
    for (column, rows) in parts {
        let Column::Packed(packed) = column else { unreachable!("the caller has checked the encodings") };
        let (min, shift) = (packed.min as i64, packed.shift);
        let value = move |code: u64| T::from(min.wrapping_add((code << shift) as i64));
        match &packed.codes {
            Codes::U8(codes) => rows.append(codes, &mut out, move |code| value(code.into())),
            Codes::U16(codes) => rows.append(codes, &mut out, move |code| value(code.into())),
            Codes::U32(codes) => rows.append(codes, &mut out, move |code| value(code.into())),
            Codes::U64(codes) => rows.append(codes, &mut out, value),
        }
    }
    out
}

fn texts_of(column: &Column) -> Option<&BinaryArray> {
    match column {
        Column::Plain(array) => array.as_binary_opt(),
        Column::Dictionary(own) => own.values.as_binary_opt(),
        Column::Packed(_) => None,
    }
}

/// The offsets and bytes of a column of flags, whose values are one byte each.
fn single_bytes(parts: &[Part<'_>], count: usize) -> Option<(Vec<i32>, Vec<u8>)> {
    let mut bytes = Vec::with_capacity(count);
    for (column, rows) in parts {
        let Column::Dictionary(dictionary) = column else { return None };
        let DictionaryCodes::U8(codes) = &dictionary.codes else { return None };
        let values = texts_of(column).filter(|own| own.offsets().lengths().all(|len| len == 1))?.value_data();
        // With few values, a shift replaces the lookup and the loop is vectorised.
        match values.first_chunk().filter(|_| dictionary.values.len() <= 4).copied().map(u32::from_le_bytes) {
            Some(table) => rows.append(codes, &mut bytes, move |code| (table >> (u32::from(code) * 8)) as u8),
            None => rows.append(codes, &mut bytes, |code| values[usize::from(code)]),
        }
    }
    Some(((0..count as i32 + 1).collect(), bytes))
}

fn texts(parts: &[Part<'_>], count: usize) -> (Vec<i32>, Vec<u8>) {
    let (mut offsets, mut bytes, mut end) = (Vec::with_capacity(count + 1), Vec::new(), 0);
    offsets.push(0);
    for (column, rows) in parts {
        let values = texts_of(column).expect("all parts are of one type");
        let (bounds, source) = (values.value_offsets(), values.value_data());
        if let (Column::Plain(_), Rows::Runs(runs)) = (column, rows) {
            let span = |run: &Range<usize>| bounds[run.start] as usize..bounds[run.end] as usize;
            bytes.truncate(end);
            bytes.reserve(runs.iter().map(|run| span(run).len()).sum());
            for run in runs {
                let shift = (bytes.len() as i32).wrapping_sub(bounds[run.start]);
                offsets.extend(bounds[run.start + 1..run.end + 1].iter().map(|end| end.wrapping_add(shift)));
                bytes.extend_from_slice(&source[span(run)]);
            }
            end = bytes.len();
            continue;
        }
        let span = |at: &u32| bounds[*at as usize] as usize..bounds[*at as usize + 1] as usize;
        let mut positions = Vec::new();
        match column {
            Column::Dictionary(own) => match &own.codes {
                DictionaryCodes::U8(codes) => rows.append(codes, &mut positions, u32::from),
                DictionaryCodes::U16(codes) => rows.append(codes, &mut positions, u32::from),
            },
            Column::Plain(_) | Column::Packed(_) => positions = rows.positions(),
        }
        if values.len() * 4 <= positions.len()
            && let longest @ ..=BLOCK_BYTES = longest_text(values)
        {
            bytes.resize(end + positions.len() * longest + BLOCK_BYTES, 0);
            end = copy_short_texts(values, &positions, &mut offsets, &mut bytes, end);
            continue;
        }
        bytes.resize(end + positions.iter().map(|at| span(at).len()).sum::<usize>() + COPY_BYTES, 0);
        let target = &mut bytes[..];
        offsets.extend(positions.iter().map(span).map(|span| {
            let len = span.len();
            match (source[span.start..].first_chunk::<COPY_BYTES>(), target[end..].first_chunk_mut()) {
                (Some(block), Some(room)) if len <= COPY_BYTES => *room = *block,
                _ => copy_long_text(&source[span], &mut target[end..end + len]),
            }
            end += len;
            end as i32
        }));
    }
    bytes.truncate(end);
    (offsets, bytes)
}

/// Not inlined, so that the compiler does not merge it with the copy of fixed length.
#[inline(never)]
fn copy_long_text(text: &[u8], target: &mut [u8]) {
    target.copy_from_slice(text);
}

/// Copies values of at most one block to `target[end..]`, without a branch on their lengths. Returns the new end.
#[inline(never)]
fn copy_short_texts(
    values: &BinaryArray,
    positions: &[u32],
    offsets: &mut Vec<i32>,
    target: &mut [u8],
    mut end: usize,
) -> usize {
    let padded = |at| {
        let (value, mut block) = (values.value(at), [0; BLOCK_BYTES]);
        block[..value.len()].copy_from_slice(value);
        (block, value.len())
    };
    let blocks: Vec<_> = (0..values.len()).map(padded).collect();
    let first = offsets.len();
    offsets.resize(first + positions.len(), 0);
    for (offset, at) in offsets[first..].iter_mut().zip(positions) {
        let (block, len) = &blocks[*at as usize];
        target[end..end + BLOCK_BYTES].copy_from_slice(block);
        end += len;
        *offset = end as i32;
    }
    end
}

fn nulls(parts: &[Part<'_>], count: usize) -> Option<NullBuffer> {
    parts.iter().find_map(|(column, _)| column.nulls())?;
    let mut valid = BooleanBufferBuilder::new(count);
    for (column, rows) in parts {
        match (column.nulls(), rows) {
            (None, _) => valid.append_n(rows.count(), true),
            (Some(nulls), Rows::Listed(rows)) => {
                valid.append_buffer(&BooleanBuffer::collect_bool(rows.len(), |at| {
                    nulls.is_valid(rows[at] as usize)
                }));
            }
            (Some(nulls), Rows::Runs(runs)) => {
                for run in runs {
                    valid.append_packed_range(
                        nulls.offset() + run.start..nulls.offset() + run.end,
                        nulls.validity(),
                    );
                }
            }
        }
    }
    Some(NullBuffer::new(valid.finish())).filter(|nulls| nulls.null_count() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_in_any_encodings_give_their_values() {
        let rows = || (0..400_u64).map(|row| (row % 9 > 0).then_some(row));
        let unsigned = |step: u64| -> ArrayRef {
            Arc::new(rows().map(|row| Some(u64::MAX - row? * step)).collect::<UInt64Array>())
        };
        let decimals = |step: i128| -> ArrayRef {
            Arc::new(rows().map(|row| Some((i128::from(row?) - 99) * step)).collect::<Decimal128Array>())
        };
        let strings = |count: u64| -> ArrayRef {
            Arc::new(rows().map(|row| Some("xy".repeat((row? % count) as usize))).collect::<BinaryArray>())
        };
        let flags: ArrayRef = Arc::new((0..400).map(|row| Some([row as u8 % 3])).collect::<BinaryArray>());
        let kinds = [
            [unsigned(0), unsigned(1 << 41), unsigned(u64::MAX / 400)],
            [decimals(1), decimals(100_001), decimals(1 << 70)],
            [strings(20), strings(400), flags],
            [strings(1), strings(9), strings(400)],
        ];
        for (arrays, period) in kinds.iter().flat_map(|arrays| [2, 50, 1_000].map(|period| (arrays, period)))
        {
            let rows = Rows::of_mask(&BooleanBuffer::collect_bool(390, |row| row % period > 0), 7);
            let positions = (0..390).filter(|row| row % period > 0).map(|row| row as u32 + 7).collect();
            for pair in arrays.iter().flat_map(|one| arrays.iter().map(move |other| [one, other])) {
                let [one, other] = pair.map(|array| take_array(array, &positions));
                let [first, second] = pair.map(|array| Column::encode(Arc::clone(array)));
                assert_eq!(&gather(&[(&first, &rows)]), &one);
                assert_eq!(&gather(&[(&first, &rows), (&second, &rows)]), &concat_arrays(&[&*one, &*other]));
                if let Some(codes) = gather_codes(&[(&first, &rows), (&second, &rows)]) {
                    let codes = codes.as_any_dictionary();
                    let values = arrow::compute::take(codes.values(), codes.keys(), None).unwrap();
                    assert_eq!(&values, &concat_arrays(&[&*one, &*other]));
                }
            }
        }
    }
}
