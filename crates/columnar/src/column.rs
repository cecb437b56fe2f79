//! One column of a segment, in an encoding that can be filtered and partly read without decoding the rest.
//!
//! Integers, temporal values and decimals are stored as narrow offsets from their minimum (frame of reference). Strings
//! that repeat are stored as codes of one or two bytes. Everything else stays an Arrow array.

use std::collections::HashMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowNativeTypeOp, AsArray, BinaryArray, NullBufferBuilder};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::datatypes::{DataType, Decimal128Type, Int64Type, UInt64Type};
use tidewater_chunk::vectorized;

use crate::gather::{Rows, gather};

/// Short strings are copied as one block of this size.
pub(crate) const BLOCK_BYTES: usize = 16;

/// The values of one column in one segment.
pub enum Column {
    /// Not encoded.
    Plain(ArrayRef),
    /// Integers, temporal values or decimals.
    Packed(Packed),
    /// Strings that repeat.
    Dictionary(Dictionary),
}

/// Each value is `min + (code << shift)`. The shift removes the unused time of day from dates.
pub struct Packed {
    pub(crate) data_type: DataType,
    pub(crate) nulls: Option<NullBuffer>,
    pub(crate) min: i128,
    pub(crate) max: i128,
    pub(crate) shift: u32,
    pub(crate) codes: Codes,
}

pub(crate) enum Codes {
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
    U64(Vec<u64>),
}

/// Each value is `values[code]`. NULL has a code of its own.
pub struct Dictionary {
    pub(crate) values: ArrayRef,
    pub(crate) nulls: Option<NullBuffer>,
    pub(crate) codes: DictionaryCodes,
    pub(crate) decoded_bytes: usize,
}

pub(crate) enum DictionaryCodes {
    U8(Vec<u8>),
    U16(Vec<u16>),
}

/// A summary of a column, by which a scan can skip it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Zone {
    /// The [`Packed::bounds`] of a packed column.
    pub bounds: Option<(i128, i128)>,
    /// The number of NULLs.
    pub null_count: usize,
    /// The size of its strings when decoded.
    pub text_bytes: usize,
}

impl Column {
    /// Chooses an encoding for an array.
    pub fn encode(array: ArrayRef) -> Self {
        let encoded = match array.as_binary_opt::<i32>() {
            Some(texts) => Dictionary::encode(texts).map(Self::Dictionary),
            None => Packed::encode(array.as_ref()).map(Self::Packed),
        };
        encoded.unwrap_or(Self::Plain(array))
    }

    /// Its size in memory.
    pub fn bytes(&self) -> usize {
        let nulls = self.nulls().map_or(0, |nulls| nulls.buffer().capacity());
        let values = match self {
            Self::Plain(array) => array.get_array_memory_size(),
            Self::Dictionary(own) => {
                let codes = match &own.codes {
                    DictionaryCodes::U8(codes) => size_of_val(&codes[..]),
                    DictionaryCodes::U16(codes) => size_of_val(&codes[..]),
                };
                own.values.get_array_memory_size() + codes + nulls
            }
            Self::Packed(own) => match &own.codes {
                Codes::U8(codes) => size_of_val(&codes[..]) + nulls,
                Codes::U16(codes) => size_of_val(&codes[..]) + nulls,
                Codes::U32(codes) => size_of_val(&codes[..]) + nulls,
                Codes::U64(codes) => size_of_val(&codes[..]) + nulls,
            },
        };
        size_of::<Self>() + values
    }

    /// The size of its strings when decoded.
    pub fn text_bytes(&self) -> usize {
        match self {
            Self::Plain(array) => array.as_binary_opt::<i32>().map_or(0, used_bytes),
            Self::Packed(_) => 0,
            Self::Dictionary(own) => own.decoded_bytes,
        }
    }

    /// Its summary.
    pub fn zone(&self) -> Zone {
        let bounds = if let Self::Packed(packed) = self { Some(packed.bounds()) } else { None };
        Zone {
            bounds,
            null_count: self.nulls().map_or(0, NullBuffer::null_count),
            text_bytes: self.text_bytes(),
        }
    }

    /// Which rows are NULL.
    pub fn nulls(&self) -> Option<&NullBuffer> {
        match self {
            Self::Plain(array) => array.nulls(),
            Self::Packed(own) => own.nulls.as_ref(),
            Self::Dictionary(own) => own.nulls.as_ref(),
        }
    }
}

impl Packed {
    fn encode(array: &dyn Array) -> Option<Self> {
        let mut values = integers(array)?;
        let nulls = array.nulls().filter(|nulls| nulls.null_count() > 0).cloned();
        if let Some(nulls) = &nulls {
            let filler = nulls.valid_indices().next().map_or(0, |row| values[row]);
            (!nulls.inner()).set_indices().for_each(|row| values[row] = filler);
        }
        let (min, max) = (*values.iter().min()?, *values.iter().max()?);
        // Values are decoded with 64-bit arithmetic.
        if array.data_type() != &DataType::UInt64 && (min < i64::MIN.into() || max > i64::MAX.into()) {
            return None;
        }
        let offsets = values.iter().map(|value| (value - min) as u64);
        let shift = offsets.clone().fold(0, |bits, offset| bits | offset).trailing_zeros() % u64::BITS;
        let codes = offsets.map(|offset| offset >> shift);
        let codes = match (max - min) as u64 >> shift {
            0..=0xff => Codes::U8(codes.map(|code| code as u8).collect()),
            0x100..=0xffff => Codes::U16(codes.map(|code| code as u16).collect()),
            0x1_0000..=0xffff_ffff => Codes::U32(codes.map(|code| code as u32).collect()),
            _ => Codes::U64(codes.collect()),
        };
        Some(Self { data_type: array.data_type().clone(), nulls, min, max, shift, codes })
    }

    /// Inclusive bounds of the values other than NULL.
    pub fn bounds(&self) -> (i128, i128) {
        (self.min, self.max)
    }

    /// The number of values that its codes can stand for, if the codes have at most 16 bits.
    pub fn domain_size(&self) -> Option<usize> {
        let last = u16::try_from((self.max - self.min) >> self.shift).ok()?;
        matches!(self.codes, Codes::U8(_) | Codes::U16(_)).then_some(usize::from(last) + 1)
    }

    /// These values in ascending order, followed by NULL. They need not occur, nor be valid dates.
    pub fn domain(&self) -> Option<ArrayRef> {
        let size = self.domain_size()?;
        let mut valid = NullBufferBuilder::new_with_len(size);
        valid.append_null();
        let codes = Codes::U32((0..size as u32 + 1).collect());
        let domain = Self { data_type: self.data_type.clone(), nulls: valid.finish(), codes, ..*self };
        Some(gather(&[(&Column::Packed(domain), &Rows::run(0..size + 1))]))
    }

    /// Which of `rows` have one of the values of [`Self::domain`] that `wanted` marks.
    ///
    /// # Panics
    /// If it has no domain.
    pub fn among(&self, wanted: &BooleanBuffer, rows: Range<usize>) -> BooleanBuffer {
        let (values, valid) = (wanted.slice(0, wanted.len() - 1), self.nulls.as_ref());
        let mask = match &self.codes {
            Codes::U8(codes) => among(&codes[rows.clone()], &values),
            Codes::U16(codes) => among(&codes[rows.clone()], &values),
            Codes::U32(_) | Codes::U64(_) => panic!("wide codes have no domain"),
        };
        match valid.map(|valid| valid.inner().slice(rows.start, rows.len())) {
            Some(valid) if wanted.value(values.len()) => &mask | &!&valid,
            Some(valid) => &mask & &valid,
            None => mask,
        }
    }

    /// Which of `rows` have a value in `wanted`. The codes are not read if the bounds decide.
    pub fn within(&self, wanted: &RangeInclusive<i128>, rows: Range<usize>) -> BooleanBuffer {
        let (low, high) = (self.min.max(*wanted.start()), self.max.min(*wanted.end()));
        let (offset, len) = (rows.start, rows.len());
        let codes = (low <= high).then(|| {
            (((low - self.min) as u64).div_ceil(1 << self.shift), (high - self.min) as u64 >> self.shift)
        });
        let Some((first, width)) = codes.and_then(|(first, last)| Some((first, last.checked_sub(first)?)))
        else {
            return BooleanBuffer::new_unset(len);
        };
        let mask = match &self.codes {
            _ if (low, high) == self.bounds() => BooleanBuffer::new_set(len),
            Codes::U8(codes) => {
                mask_of_codes(&codes[rows], move |code| code.wrapping_sub(first as u8) <= width as u8)
            }
            Codes::U16(codes) => {
                mask_of_codes(&codes[rows], move |code| code.wrapping_sub(first as u16) <= width as u16)
            }
            Codes::U32(codes) => {
                mask_of_codes(&codes[rows], move |code| code.wrapping_sub(first as u32) <= width as u32)
            }
            Codes::U64(codes) => mask_of_codes(&codes[rows], move |code| code.wrapping_sub(first) <= width),
        };
        match &self.nulls {
            Some(nulls) => &mask & &nulls.inner().slice(offset, len),
            None => mask,
        }
    }
}

impl Dictionary {
    fn encode(texts: &BinaryArray) -> Option<Self> {
        let count_max = (texts.len() / 2).max(256);
        let mut known =
            HashMap::with_capacity_and_hasher(count_max + 1, foldhash::fast::FixedState::default());
        let (mut values, mut codes) = (Vec::new(), Vec::with_capacity(texts.len()));
        for text in texts {
            let code = *known.entry(text).or_insert_with(|| {
                values.push(text);
                values.len() - 1
            });
            codes.push(u16::try_from(code).ok().filter(|_| code < count_max)?);
        }
        let count = values.len();
        let codes = match count {
            0..=256 => DictionaryCodes::U8(codes.iter().map(|code| *code as u8).collect()),
            _ => DictionaryCodes::U16(codes),
        };
        // Padding, so that the last value can be copied as a block too.
        values.push(Some(&[0; BLOCK_BYTES][..]));
        let mut values = BinaryArray::from_opt_vec(values);
        values.shrink_to_fit();
        let values = Arc::new(values.slice(0, count));
        (count < texts.len()).then(|| Self {
            values,
            nulls: texts.nulls().cloned(),
            codes,
            decoded_bytes: used_bytes(texts),
        })
    }

    /// The distinct values.
    pub fn values(&self) -> &ArrayRef {
        &self.values
    }

    /// Which of `rows` have one of the [`Self::values`] that `wanted` marks.
    pub fn among(&self, wanted: &BooleanBuffer, rows: Range<usize>) -> BooleanBuffer {
        match &self.codes {
            DictionaryCodes::U8(codes) => among(&codes[rows], wanted),
            DictionaryCodes::U16(codes) => among(&codes[rows], wanted),
        }
    }
}

/// Which codes are positions of set bits.
fn among<C: ArrowNativeTypeOp>(codes: &[C], wanted: &BooleanBuffer) -> BooleanBuffer {
    // Comparisons are vectorised; table lookups are not.
    const RUNS_MAX: usize = 4;
    let runs: Vec<_> = wanted.set_slices().take(RUNS_MAX + 1).collect();
    match runs[..] {
        [] => BooleanBuffer::new_unset(codes.len()),
        [(0, end)] if end == wanted.len() => BooleanBuffer::new_set(codes.len()),
        _ if runs.len() <= RUNS_MAX => {
            let [a, b, c, d] = std::array::from_fn(|at| {
                let (start, end) = runs[at % runs.len()];
                (C::usize_as(start), C::usize_as(end - 1 - start))
            });
            mask_of_codes(codes, move |code| {
                let is_in = |(first, width): (C, C)| code.sub_wrapping(first) <= width;
                is_in(a) | is_in(b) | is_in(c) | is_in(d)
            })
        }
        _ => {
            let mut table = vec![false; wanted.len()];
            wanted.set_indices().for_each(|code| table[code] = true);
            let table = &table[..];
            mask_of_codes(codes, move |code| table.get(code.as_usize()) == Some(&true))
        }
    }
}

/// The buffer may be padded or shared with other slices.
fn used_bytes(texts: &BinaryArray) -> usize {
    (texts.value_offsets()[texts.len()] - texts.value_offsets()[0]) as usize
}

/// The values of an array that can be packed. Decimals are unscaled.
pub fn integers(array: &dyn Array) -> Option<Vec<i128>> {
    Some(match array.data_type() {
        DataType::Int64 => {
            array.as_primitive::<Int64Type>().values().iter().map(|own| i128::from(*own)).collect()
        }
        DataType::UInt64 => {
            array.as_primitive::<UInt64Type>().values().iter().map(|own| i128::from(*own)).collect()
        }
        DataType::Decimal128(..) => array.as_primitive::<Decimal128Type>().values().to_vec(),
        _ => return None,
    })
}

/// Appends a function of each code, with the best vector instructions of this processor.
#[inline]
pub(crate) fn extend_mapped<C: Copy, T>(out: &mut Vec<T>, codes: &[C], map: impl Fn(C) -> T) {
    out.reserve(codes.len());
    vectorized(
        out.spare_capacity_mut(),
        #[inline(always)]
        move |room| {
            for (room, code) in room.iter_mut().zip(codes) {
                room.write(map(*code));
            }
        },
    );
    // SAFETY: there was room for all codes, and the loop has written one value for each.
    unsafe { out.set_len(out.len() + codes.len()) };
}

/// Unlike `tidewater_chunk::mask_of`, this compares in lanes as narrow as the codes, and packs the results afterwards.
fn mask_of_codes<T: Copy>(codes: &[T], test: impl Fn(T) -> bool) -> BooleanBuffer {
    let mut flags = Vec::with_capacity(codes.len().next_multiple_of(8));
    extend_mapped(&mut flags, codes, move |code| u8::from(test(code)));
    flags.resize(codes.len().next_multiple_of(8), 0);
    // The product collects the low bits of eight bytes in its highest byte.
    let pack = |flags: &[u8; 8]| (u64::from_le_bytes(*flags).wrapping_mul(0x0102_0408_1020_4080) >> 56) as u8;
    let bits: Vec<u8> = flags.as_chunks::<8>().0.iter().map(pack).collect();
    BooleanBuffer::new(Buffer::from_vec(bits), 0, codes.len())
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn ranges_of_packed_values_match_the_values() {
        for step in [0, 1, 3, 8, 1_001, 1 << 41, 100_000_001, i64::MAX / 50] {
            let values: Int64Array = (-50..50).map(|row| (row % 7 != 0).then_some(row * step)).collect();
            let packed = Packed::encode(&values).unwrap();
            let step = i128::from(step);
            let bounds =
                [i128::MIN, -50 * step, -step - 1, 0, step, step + 1, step + 2, 49 * step, i128::MAX];
            for wanted in bounds.iter().flat_map(|low| bounds.map(|high| *low..=high)) {
                let passes =
                    |value: Option<i64>| value.is_some_and(|value| wanted.contains(&i128::from(value)));
                assert!(
                    packed.within(&wanted, 3..100).iter().eq(values.iter().skip(3).map(passes)),
                    "{wanted:?}"
                );
            }
        }
    }

    #[test]
    fn values_of_a_large_dictionary_are_found() {
        let texts = BinaryArray::from_iter_values((0..900).map(|row| (row % 300).to_string()));
        let wanted = BooleanBuffer::collect_bool(300, |code| code > 270);
        let found = Dictionary::encode(&texts).unwrap().among(&wanted, 5..890);
        assert!(found.iter().eq((5..890).map(|row| row % 300 > 270)));
    }

    #[test]
    fn any_number_of_dictionary_values_is_found() {
        let texts: BinaryArray = (0..80_u8).map(|row| (row % 8 > 0).then_some([row % 8])).collect();
        let dictionary = Dictionary::encode(&texts).unwrap();
        for count in 0..=8 {
            let found = dictionary.among(&BooleanBuffer::collect_bool(8, |code| code < count), 5..79);
            assert!(found.iter().eq((5..79).map(|row| row % 8 < count)), "{count}");
        }
    }

    #[test]
    fn conditions_on_the_domain_find_the_rows() {
        for (count, modulus, keeps_null) in
            [(1, 2, true), (256, 100, false), (256, 3, true), (700, 300, true), (700, 7, false)]
        {
            let values: Int64Array =
                (0..2_000).map(|row| (row % 11 > 0).then_some((row % count - 9) * 4)).collect();
            let (packed, passes) = (Packed::encode(&values).unwrap(), |value: Option<i64>| {
                value.map_or(keeps_null, |value| value / 4 % modulus != 0)
            });
            let wanted = packed.domain().unwrap().as_primitive::<Int64Type>().iter().map(passes).collect();
            assert!(packed.among(&wanted, 3..2_000).iter().eq(values.iter().skip(3).map(passes)));
        }
    }
}
