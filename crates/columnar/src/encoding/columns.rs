//! The page of one column in one block. It decodes to the [`Column`] that was stored, not to a full Arrow array.

use std::io;
use std::sync::Arc;

use arrow::array::{Array, ArrayData, ArrayRef, AsArray, BinaryArray, Float64Array, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer};
use arrow::datatypes::{DataType, Float64Type};

use super::streams::{self, Word};
use super::{Input, Malformed, PAGE_BYTES_MAX, check, put_bounds, put_compressed, put_number, require};
use crate::column::{BLOCK_BYTES, Codes, Column, Dictionary, DictionaryCodes, Packed};

const PACKED: u8 = 0;
const DICTIONARY: u8 = 1;
const STRINGS: u8 = 2;
const SCALED: u8 = 3;
const WORDS: u8 = 4;

/// Doubles that were written with a few decimal digits are stored as integers with one of these divisors.
const SCALES: [f64; 8] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7];

pub(crate) fn put(out: &mut Vec<u8>, column: &Column) -> io::Result<()> {
    require(column.text_bytes() <= PAGE_BYTES_MAX, "a column of a block exceeds 1 GiB")?;
    put_nulls(out, column.nulls());
    match column {
        Column::Packed(packed) => {
            out.push(PACKED);
            put_type(out, &packed.data_type)?;
            put_bounds(out, packed.bounds());
            out.push(packed.shift as u8);
            match &packed.codes {
                Codes::U8(codes) => streams::put(out, codes),
                Codes::U16(codes) => streams::put(out, codes),
                Codes::U32(codes) => streams::put(out, codes),
                Codes::U64(codes) => streams::put(out, codes),
            }
        }
        Column::Dictionary(dictionary) => {
            out.push(DICTIONARY);
            put_number(out, dictionary.decoded_bytes as u64);
            put_number(out, dictionary.values.len() as u64);
            put_nulls(out, dictionary.values.nulls());
            put_strings(out, dictionary.values.as_binary());
            match &dictionary.codes {
                DictionaryCodes::U8(codes) => streams::put(out, codes),
                DictionaryCodes::U16(codes) => streams::put(out, codes),
            }
        }
        Column::Plain(array) => put_plain(out, array)?,
    }
    Ok(())
}

fn put_plain(out: &mut Vec<u8>, array: &ArrayRef) -> io::Result<()> {
    if let Some(strings) = array.as_binary_opt() {
        out.push(STRINGS);
        put_strings(out, strings);
    } else if let Some((digits, integers)) = array.as_primitive_opt::<Float64Type>().and_then(scaled) {
        out.extend([SCALED, digits]);
        streams::put(out, &integers);
    } else {
        out.push(WORDS);
        put_type(out, array.data_type())?;
        let (data, width) = (array.to_data(), value_bytes(array.data_type()));
        let bytes = &data.buffers()[0][data.offset() * width..][..data.len() * width];
        for word in 0..width / 4 {
            streams::put(out, &u32::load(bytes).skip(word).step_by(width / 4).collect::<Vec<_>>());
        }
    }
    Ok(())
}

fn scaled(doubles: &Float64Array) -> Option<(u8, Vec<u32>)> {
    SCALES.iter().zip(0..).find_map(|(scale, digits)| {
        let exact = |value: &f64| {
            let code = (value * scale + 0.5_f64.copysign(*value)) as i32 as u32 ^ 1 << 31;
            (unscaled(code, *scale).to_bits() == value.to_bits()).then_some(code)
        };
        Some((digits, doubles.values().iter().map(exact).collect::<Option<_>>()?))
    })
}

fn unscaled(code: u32, scale: f64) -> f64 {
    f64::from((code ^ 1 << 31) as i32) / scale
}

fn value_bytes(data_type: &DataType) -> usize {
    data_type.primitive_width().expect("only numeric types have a stored name")
}

fn put_type(out: &mut Vec<u8>, data_type: &DataType) -> io::Result<()> {
    match data_type {
        DataType::Int64 => out.push(0),
        DataType::UInt64 => out.push(1),
        DataType::Float32 => out.push(2),
        DataType::Float64 => out.push(3),
        DataType::Decimal128(precision, scale) => out.extend([4, *precision, *scale as u8]),
        DataType::Decimal256(precision, scale) => out.extend([5, *precision, *scale as u8]),
        other => return require(false, &format!("a column file cannot store arrays of type {other}")),
    }
    Ok(())
}

fn put_nulls(out: &mut Vec<u8>, nulls: Option<&NullBuffer>) {
    let Some(nulls) = nulls.filter(|nulls| nulls.null_count() > 0) else { return out.push(0) };
    out.push(1);
    streams::put(out, &nulls.inner().sliced()[..nulls.len().div_ceil(8)]);
}

pub(super) fn put_strings(out: &mut Vec<u8>, strings: &BinaryArray) {
    let offsets = strings.offsets();
    streams::put(out, &offsets.lengths().map(|len| len as u32).collect::<Vec<_>>());
    put_compressed(out, &strings.value_data()[offsets[0] as usize..offsets[strings.len()] as usize]);
}

pub(crate) fn read(input: &mut Input<'_>, rows: usize) -> Result<Column, Malformed> {
    let nulls = read_nulls(input, rows)?;
    Ok(match input.byte()? {
        PACKED => Column::Packed(read_packed(input, rows, nulls)?),
        DICTIONARY => Column::Dictionary(read_dictionary(input, rows, nulls)?),
        STRINGS => Column::Plain(Arc::new(read_strings(input, rows, nulls)?)),
        SCALED => {
            let scale = SCALES[input.count(SCALES.len() - 1)?];
            let values: Vec<f64> =
                streams::read(input, rows)?.iter().map(|code| unscaled(*code, scale)).collect();
            Column::Plain(Arc::new(Float64Array::new(values.into(), nulls)))
        }
        WORDS => Column::Plain(read_words(input, rows, nulls)?),
        _ => return Err(Malformed),
    })
}

fn read_packed(input: &mut Input<'_>, rows: usize, nulls: Option<NullBuffer>) -> Result<Packed, Malformed> {
    let (data_type, (min, max), shift) = (read_type(input)?, input.bounds()?, input.count(63)? as u32);
    let codes = match (max - min) as u64 >> shift {
        0..=0xff => Codes::U8(streams::read(input, rows)?),
        0x100..=0xffff => Codes::U16(streams::read(input, rows)?),
        0x1_0000..=0xffff_ffff => Codes::U32(streams::read(input, rows)?),
        _ => Codes::U64(streams::read(input, rows)?),
    };
    Ok(Packed { data_type, nulls, min, max, shift, codes })
}

fn read_dictionary(
    input: &mut Input<'_>,
    rows: usize,
    nulls: Option<NullBuffer>,
) -> Result<Dictionary, Malformed> {
    let (decoded_bytes, count) = (input.count(PAGE_BYTES_MAX)?, input.count(rows)?);
    let value_nulls = read_nulls(input, count)?;
    let values = Arc::new(read_strings(input, count, value_nulls)?);
    let (largest, codes) = if count <= 256 {
        streams::read(input, rows).map(|codes| (streams::largest(&codes), DictionaryCodes::U8(codes)))?
    } else {
        streams::read(input, rows).map(|codes| (streams::largest(&codes), DictionaryCodes::U16(codes)))?
    };
    check(largest < count as u64)?;
    Ok(Dictionary { values, nulls, codes, decoded_bytes })
}

fn read_words(input: &mut Input<'_>, rows: usize, nulls: Option<NullBuffer>) -> Result<ArrayRef, Malformed> {
    let data_type = read_type(input)?;
    let width = value_bytes(&data_type) / 4;
    let mut words = vec![0_u32; rows * width];
    for word in 0..width {
        for (value, stored) in words.chunks_exact_mut(width).zip(streams::read::<u32>(input, rows)?) {
            value[word] = stored.to_le();
        }
    }
    let data = ArrayData::builder(data_type).len(rows).nulls(nulls).add_buffer(Buffer::from_vec(words));
    data.align_buffers(true).build().map(make_array).map_err(|_| Malformed)
}

fn read_type(input: &mut Input<'_>) -> Result<DataType, Malformed> {
    Ok(match input.byte()? {
        0 => DataType::Int64,
        1 => DataType::UInt64,
        2 => DataType::Float32,
        3 => DataType::Float64,
        4 => DataType::Decimal128(input.byte()?, input.byte()? as i8),
        5 => DataType::Decimal256(input.byte()?, input.byte()? as i8),
        _ => return Err(Malformed),
    })
}

fn read_nulls(input: &mut Input<'_>, rows: usize) -> Result<Option<NullBuffer>, Malformed> {
    if input.byte()? == 0 {
        return Ok(None);
    }
    let bits = Buffer::from_vec(streams::read::<u8>(input, rows.div_ceil(8))?);
    Ok(Some(NullBuffer::new(BooleanBuffer::new(bits, 0, rows))))
}

pub(super) fn read_strings(
    input: &mut Input<'_>,
    count: usize,
    nulls: Option<NullBuffer>,
) -> Result<BinaryArray, Malformed> {
    let lengths = streams::read::<u32>(input, count)?;
    let total: u64 = lengths.iter().map(|len| u64::from(*len)).sum();
    check(total <= PAGE_BYTES_MAX as u64)?;
    let bytes = Buffer::from_vec(input.compressed(total as usize, BLOCK_BYTES)?);
    Ok(BinaryArray::new(OffsetBuffer::from_lengths(lengths.iter().map(|len| *len as usize)), bytes, nulls))
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::*;
    use crate::{Rows, gather};

    #[test]
    fn a_malformed_page_fails_or_gives_a_readable_column() {
        let rows = || (0..200_i64).map(|row| (row % 50 > 0).then_some(row));
        let arrays: [ArrayRef; 5] = [
            Arc::new(rows().map(|row| Some((row? / 40).pow(9))).collect::<Int64Array>()),
            Arc::new(rows().map(|row| Some(row? as f64 / 10.0)).collect::<Float64Array>()),
            Arc::new(rows().map(|row| Some((row? % 5) as f64 / 7.0)).collect::<Float64Array>()),
            Arc::new(rows().map(|row| Some(format!("value {}", row? % 3))).collect::<BinaryArray>()),
            Arc::new(rows().map(|row| Some(format!("value {}", row?))).collect::<BinaryArray>()),
        ];
        for array in arrays {
            let mut page = Vec::new();
            put(&mut page, &Column::encode(array)).unwrap();
            for at in 0..page.len() {
                assert!(read(&mut Input(&page[..at]), 200).is_err());
                for bits in [1, 6, 0xff] {
                    page[at] ^= bits;
                    if let Ok(column) = read(&mut Input(&page), 200) {
                        assert_eq!(gather(&[(&column, &Rows::run(0..200))]).len(), 200);
                    }
                    page[at] ^= bits;
                }
            }
        }
    }
}
