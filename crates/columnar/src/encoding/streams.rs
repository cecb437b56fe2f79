//! Streams of up to 65,536 unsigned integers. The reader knows their number and type.
//!
//! Bit packing decodes at the speed of a copy, so every other encoding must save a stated share to be chosen.
//! Values are packed vertically: the stream is cut into as many stripes as its type has bits, and a stripe shares one
//! bit offset. Packing and unpacking are then loops with a uniform shift, which the compiler vectorises.

use std::collections::HashMap;
use std::hash::Hash;

use num_traits::{PrimInt, WrappingAdd, WrappingSub};
use tidewater_chunk::vectorized;

use super::{Input, Malformed, check, put_compressed, put_number};

const BITS: u8 = 0;
const PLANES: u8 = 1;
const DELTAS: u8 = 2;
const RUNS: u8 = 3;
const LOOKUP: u8 = 4;

/// A stream of this size is not worth improving.
const SMALL_BYTES: usize = 96;
/// The search for distinct values ends after this many rows if hardly any value has repeated.
const SAMPLE_ROWS: usize = 512;

pub(super) trait Word: PrimInt + WrappingAdd + WrappingSub + Hash + Into<u64> {
    const BYTES: usize = size_of::<Self>();
    const WIDTH: usize = 8 * Self::BYTES;

    fn truncate(value: u64) -> Self;
    fn load(bytes: &[u8]) -> impl Iterator<Item = Self>;
    fn store(words: &[Self], out: &mut Vec<u8>);
}

macro_rules! words {
    ($($word:ty),*) => {$(
        impl Word for $word {
            #[inline(always)]
            fn truncate(value: u64) -> Self {
                value as Self
            }

            #[inline(always)]
            fn load(bytes: &[u8]) -> impl Iterator<Item = Self> {
                bytes.as_chunks().0.iter().map(|bytes| Self::from_le_bytes(*bytes))
            }

            fn store(words: &[Self], out: &mut Vec<u8>) {
                out.extend(words.iter().flat_map(|word| word.to_le_bytes()));
            }
        }
    )*};
}
words!(u8, u16, u32, u64);

pub(super) fn put<T: Word>(out: &mut Vec<u8>, values: &[T]) {
    let mut best = sequence(values);
    if best.len() > SMALL_BYTES {
        let run_count = 1 + values.iter().zip(&values[1..]).filter(|(one, next)| one != next).count();
        if run_count <= values.len() / 2 {
            prefer(&mut best, runs(values, run_count), 80);
        }
    }
    if best.len() > values.len().max(SMALL_BYTES)
        && let Some(other) = dictionary(values)
    {
        prefer(&mut best, other, 75);
    }
    out.append(&mut best);
}

fn prefer(best: &mut Vec<u8>, other: Vec<u8>, percent_max: usize) {
    if other.len() * 100 <= best.len() * percent_max {
        *best = other;
    }
}

/// The values themselves or their differences.
fn sequence<T: Word>(values: &[T]) -> Vec<u8> {
    let mut best = vec![];
    put_bits(&mut best, values);
    if best.len() <= SMALL_BYTES {
        return best;
    }
    // The bias makes small negative and small positive differences neighbours.
    let deltas: Vec<T> =
        values.iter().zip(&values[1..]).map(|(one, next)| next.wrapping_sub(one) ^ bias()).collect();
    let mut head = vec![DELTAS];
    put_number(&mut head, values[0].into());
    let ascends = deltas.iter().filter(|delta| **delta < bias()).count() * 8
        < deltas.iter().filter(|delta| **delta > bias()).count();
    let mut other = head.clone();
    put_bits(&mut other, &deltas);
    prefer(&mut best, other, 70);
    if best.len() > SMALL_BYTES {
        let (mut other, source) = if ascends { (head, &deltas[..]) } else { (vec![], values) };
        put_planes(&mut other, source);
        prefer(&mut best, other, 60);
    }
    best
}

fn bias<T: Word>() -> T {
    T::one() << (T::WIDTH - 1)
}

/// Writes and returns the minimum, and the number of bits of the largest offset from it.
fn put_frame<T: Word>(out: &mut Vec<u8>, tag: u8, values: &[T]) -> (T, usize) {
    let first = values.first().copied().unwrap_or(T::zero());
    let (min, max) =
        values.iter().fold((first, first), |(min, max), value| (min.min(*value), max.max(*value)));
    let width = T::WIDTH - (max - min).leading_zeros() as usize;
    out.extend([tag, width as u8]);
    put_number(out, min.into());
    (min, width)
}

fn put_bits<T: Word>(out: &mut Vec<u8>, values: &[T]) {
    let (min, width @ 1..) = put_frame(out, BITS, values) else { return };
    let lanes = values.len().div_ceil(T::WIDTH);
    let mut words = vec![T::zero(); lanes * width];
    for (stripe, bit) in values.chunks(lanes).zip((0..).step_by(width)) {
        let (words, shift) = (&mut words[bit / T::WIDTH * lanes..], bit % T::WIDTH);
        for (word, value) in words.iter_mut().zip(stripe) {
            *word = *word | (*value - min) << shift;
        }
        if shift + width > T::WIDTH {
            for (word, value) in words[lanes..].iter_mut().zip(stripe) {
                *word = (*value - min) >> (T::WIDTH - shift);
            }
        }
    }
    T::store(&words, out);
}

/// Compresses each byte position separately, which suits skewed values.
fn put_planes<T: Word>(out: &mut Vec<u8>, values: &[T]) {
    let (min, width) = put_frame(out, PLANES, values);
    for shift in (0..width).step_by(8) {
        let plane: Vec<u8> = values.iter().map(|value| ((*value - min) >> shift).into() as u8).collect();
        put_compressed(out, &plane);
    }
}

fn runs<T: Word>(values: &[T], run_count: usize) -> Vec<u8> {
    let (firsts, repeats): (Vec<T>, Vec<u16>) =
        values.chunk_by(T::eq).map(|run| (run[0], (run.len() - 1) as u16)).unzip();
    if run_count * 16 <= values.len() {
        return table(RUNS, &firsts, &repeats);
    }
    // Expanding short runs would mispredict a branch for each. Their indexes take one bit per row as differences.
    let mut indexes = Vec::with_capacity(values.len());
    for (repeats, index) in repeats.iter().zip(0..) {
        indexes.resize(indexes.len() + usize::from(*repeats) + 1, index);
    }
    table(LOOKUP, &firsts, &indexes)
}

fn dictionary<T: Word>(values: &[T]) -> Option<Vec<u8>> {
    let mut known = HashMap::with_capacity_and_hasher(SAMPLE_ROWS, foldhash::fast::FixedState::default());
    let (mut distinct, mut indexes) = (Vec::new(), Vec::with_capacity(values.len()));
    for value in values {
        indexes.push(*known.entry(Into::<u64>::into(*value)).or_insert_with(|| {
            distinct.push(*value);
            (distinct.len() - 1) as u16
        }));
        if distinct.len() > values.len() / 2
            || (indexes.len() == SAMPLE_ROWS && distinct.len() > SAMPLE_ROWS / 16 * 15)
        {
            return None;
        }
    }
    Some(table(LOOKUP, &distinct, &indexes))
}

fn table<T: Word>(tag: u8, values: &[T], references: &[u16]) -> Vec<u8> {
    let mut out = vec![tag];
    put_number(&mut out, values.len() as u64);
    [out, sequence(values), sequence(references)].concat()
}

pub(super) fn read<T: Word>(input: &mut Input<'_>, count: usize) -> Result<Vec<T>, Malformed> {
    let Some(&tag @ (RUNS | LOOKUP)) = input.0.first() else { return read_sequence(input, count) };
    input.byte()?;
    let entries = input.count(count)?;
    let table = read_sequence::<T>(input, entries)?;
    if tag == LOOKUP {
        let indexes = read_sequence::<u16>(input, count)?;
        check(largest(&indexes) < table.len() as u64)?;
        return Ok(indexes.iter().map(|index| table[usize::from(*index)]).collect());
    }
    let mut values = Vec::with_capacity(count);
    for (value, repeats) in table.into_iter().zip(read_sequence::<u16>(input, entries)?) {
        let end = values.len() + usize::from(repeats) + 1;
        check(end <= count)?;
        values.resize(end, value);
    }
    check(values.len() == count).map(|()| values)
}

pub(super) fn largest<T: Word>(values: &[T]) -> u64 {
    values.iter().fold(T::zero(), |max, value| max.max(*value)).into()
}

fn read_sequence<T: Word>(input: &mut Input<'_>, count: usize) -> Result<Vec<T>, Malformed> {
    let mut values = vec![T::zero(); count];
    if input.0.first() != Some(&DELTAS) {
        return read_offsets(input, &mut values).map(|()| values);
    }
    input.byte()?;
    let (first, rest) = values.split_first_mut().ok_or(Malformed)?;
    let mut sum = T::truncate(input.number()?);
    *first = sum;
    read_offsets(input, rest)?;
    for value in rest {
        sum = sum.wrapping_add(&(*value ^ bias()));
        *value = sum;
    }
    Ok(values)
}

fn read_offsets<T: Word>(input: &mut Input<'_>, values: &mut [T]) -> Result<(), Malformed> {
    let (tag, width, min) = (input.byte()?, input.count(T::WIDTH)?, T::truncate(input.number()?));
    match tag {
        BITS if width == 0 || values.is_empty() => values.fill(min),
        BITS => unpack(input.take(values.len().div_ceil(T::WIDTH) * width * T::BYTES)?, min, width, values),
        PLANES => {
            values.fill(min);
            for shift in (0..width).step_by(8) {
                let plane = input.compressed(values.len(), 0)?;
                for (value, byte) in values.iter_mut().zip(&plane) {
                    *value = value.wrapping_add(&(T::truncate((*byte).into()) << shift));
                }
            }
        }
        _ => return Err(Malformed),
    }
    Ok(())
}

fn unpack<T: Word>(packed: &[u8], min: T, width: usize, values: &mut [T]) {
    let (lanes, mask) = (values.len().div_ceil(T::WIDTH), T::max_value() >> (T::WIDTH - width));
    vectorized(
        values,
        #[inline(always)]
        move |values| {
            for (stripe, bit) in values.chunks_mut(lanes).zip((0..).step_by(width)) {
                let (words, shift) = (&packed[bit / T::WIDTH * lanes * T::BYTES..], bit % T::WIDTH);
                let lows = stripe.iter_mut().zip(T::load(words));
                if shift + width <= T::WIDTH {
                    for (value, low) in lows {
                        *value = min.wrapping_add(&(low >> shift & mask));
                    }
                } else {
                    for ((value, low), high) in lows.zip(T::load(&words[lanes * T::BYTES..])) {
                        *value = min.wrapping_add(&((low >> shift | high << (T::WIDTH - shift)) & mask));
                    }
                }
            }
        },
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noise(row: u64) -> u64 {
        let mixed = (row + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed ^ mixed >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9)
    }

    fn round_trip<T: Word>(count: usize, value: &dyn Fn(u64) -> u64) -> Vec<u8> {
        let values: Vec<T> = (0..count as u64).map(|row| T::truncate(value(row))).collect();
        let mut bytes = Vec::new();
        put(&mut bytes, &values);
        let mut input = Input(&bytes);
        assert!(read::<T>(&mut input, count).unwrap() == values && input.0.is_empty());
        bytes
    }

    #[test]
    fn every_width_and_length_is_restored() {
        for (width, count) in (0..64).flat_map(|width| [0, 1, 2, 63, 64, 65, 300].map(|count| (width, count)))
        {
            for check in [round_trip::<u8>, round_trip::<u16>, round_trip::<u32>, round_trip::<u64>] {
                check(count, &|row| (noise(row) >> width).wrapping_add(7));
            }
        }
    }

    #[test]
    fn each_distribution_gets_its_encoding() {
        let expect = |tag: u8, bits_max: usize, value: fn(u64) -> u64| {
            let bytes = round_trip::<u64>(1 << 16, &value);
            assert_eq!(bytes[0], tag);
            assert!(bytes.len() * 8 <= bits_max << 16, "{} bytes in encoding {tag}", bytes.len());
        };
        expect(BITS, 14, |row| noise(row) >> 51);
        expect(DELTAS, 1, |row| u64::MAX - 3 * row);
        expect(RUNS, 1, |row| noise(row / 500));
        expect(LOOKUP, 5, |row| noise(noise(row) >> 60));
        expect(LOOKUP, 18, |row| noise(row / 4));
        expect(PLANES, 4, |row| 1 << noise(row).leading_zeros().min(7));
    }
}
