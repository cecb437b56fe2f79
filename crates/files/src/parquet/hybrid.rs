//! The hybrid of run-length encoding and bit packing, in which Parquet stores dictionary keys and definition levels.

use std::ops::Range;

use arrow::array::BooleanBufferBuilder;
use arrow::buffer::BooleanBuffer;
use bytes::{Buf, Bytes};
use tidewater_chunk::vectorized;

/// Packed values come in groups of eight, which take one byte for each bit of their width.
const GROUP_VALUES: usize = 8;
/// The widest group, and room to load a word at its last byte.
const WINDOW_BYTES: usize = 32 + 8;

/// A sequence of runs. Its methods return `None` if the runs are damaged or end too early.
pub(super) struct Hybrid {
    /// The runs after the current one.
    rest: Bytes,
    width_bits: usize,
    run: Run,
    /// The positions in `run` that have not been read.
    unread: Range<usize>,
}

enum Run {
    Repeated(u32),
    /// Begins with the run, and extends to the end of the sequence.
    Packed(Bytes),
}

impl Hybrid {
    pub(super) fn new(runs: Bytes, width_bits: u8) -> Option<Self> {
        (width_bits <= 32).then(|| Self {
            rest: runs,
            width_bits: width_bits.into(),
            run: Run::Repeated(0),
            unread: 0..0,
        })
    }

    /// Reads values of any width.
    pub(super) fn numbers(&mut self, count: usize) -> Option<Vec<u32>> {
        let mut numbers = Vec::with_capacity(count + 2 * GROUP_VALUES);
        while numbers.len() < count {
            let (start, positions) = (numbers.len(), self.advance(count - numbers.len())?);
            match &self.run {
                Run::Repeated(value) => numbers.resize(start + positions.len(), *value),
                Run::Packed(bytes) => {
                    let (group, skipped) = (positions.start / GROUP_VALUES, positions.start % GROUP_VALUES);
                    numbers.resize(start + (skipped + positions.len()).next_multiple_of(GROUP_VALUES), 0);
                    unpack(&bytes[group * self.width_bits..], self.width_bits, &mut numbers[start..]);
                    numbers.drain(start..start + skipped);
                    numbers.truncate(start + positions.len());
                }
            }
        }
        Some(numbers)
    }

    /// Reads values of one bit.
    pub(super) fn bits(&mut self, count: usize) -> Option<BooleanBuffer> {
        assert_eq!(self.width_bits, 1);
        let mut bits = BooleanBufferBuilder::new(count);
        while bits.len() < count {
            let positions = self.advance(count - bits.len())?;
            match &self.run {
                Run::Repeated(value @ (0 | 1)) => bits.append_n(positions.len(), *value == 1),
                Run::Repeated(_) => return None,
                Run::Packed(bytes) => bits.append_packed_range(positions, bytes),
            }
        }
        Some(bits.finish())
    }

    /// Passes at most `count` values of one run, and returns their positions in it.
    fn advance(&mut self, count: usize) -> Option<Range<usize>> {
        while self.unread.is_empty() {
            let header = self.header()? as usize;
            let length = header >> 1;
            if header & 1 == 0 {
                let mut value = [0; 4];
                self.rest.try_copy_to_slice(&mut value[..self.width_bits.div_ceil(8)]).ok()?;
                (self.run, self.unread) = (Run::Repeated(u32::from_le_bytes(value)), 0..length);
            } else {
                // Some writers omit the padding of the last group.
                let bytes = (length * self.width_bits).min(self.rest.len());
                let values = (bytes * 8).checked_div(self.width_bits).unwrap_or(length * GROUP_VALUES);
                (self.run, self.unread) = (Run::Packed(self.rest.clone()), 0..values);
                self.rest.advance(bytes);
            }
        }
        let start = self.unread.start;
        self.unread.start += count.min(self.unread.len());
        Some(start..self.unread.start)
    }

    fn header(&mut self) -> Option<u32> {
        let mut header = 0_u64;
        for shift in (0..u32::BITS).step_by(7) {
            let byte = self.rest.try_get_u8().ok()?;
            header |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u32::try_from(header).ok();
            }
        }
        None
    }
}

/// Fills whole groups. Bytes beyond the end count as zero.
fn unpack(bytes: &[u8], width_bits: usize, numbers: &mut [u32]) {
    let mask = (1_u64 << width_bits) - 1;
    vectorized(
        numbers,
        #[inline(always)]
        move |numbers| {
            for (group, numbers) in numbers.as_chunks_mut::<GROUP_VALUES>().0.iter_mut().enumerate() {
                let (rest, last) = (&bytes[group * width_bits..], &mut None);
                let window = rest.first_chunk().unwrap_or_else(|| last.insert(padded(rest)));
                let word = |bit: usize| {
                    let word = window[bit / 8 % 32..].first_chunk().expect("the window has room for a word");
                    u64::from_le_bytes(*word) >> (bit % 8)
                };
                // Four narrow values share a load, and their shifts become one vector instruction.
                *numbers = if width_bits <= 16 {
                    let halves = [word(0), word(4 * width_bits)];
                    std::array::from_fn(|at| (halves[at / 4] >> (at % 4 * width_bits) & mask) as u32)
                } else {
                    std::array::from_fn(|at| (word(at * width_bits) & mask) as u32)
                };
            }
        },
    );
}

#[cold]
fn padded(bytes: &[u8]) -> [u8; WINDOW_BYTES] {
    let mut window = [0; WINDOW_BYTES];
    window[..bytes.len()].copy_from_slice(bytes);
    window
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a repeated run and a packed run without padding, and their values.
    fn runs(width_bits: u8) -> (Bytes, Vec<u32>) {
        let (width, largest) = (usize::from(width_bits), ((1_u64 << width_bits) - 1) as u32);
        let packed =
            Vec::from_iter((1..=509_u32).map(|at| at.wrapping_mul(0x9e37_79b9).rotate_left(9) & largest));
        let mut body = vec![0_u8; (packed.len() * width).div_ceil(8)];
        for bit in 0..packed.len() * width {
            body[bit / 8] |= ((packed[bit / width] >> (bit % width) & 1) as u8) << (bit % 8);
        }
        let bytes = [&[5 << 1], &largest.to_le_bytes()[..width.div_ceil(8)], &[0x81, 0x01], &body].concat();
        (bytes.into(), [vec![largest; 5], packed].concat())
    }

    #[test]
    fn values_of_every_width_are_read_in_any_steps() {
        for (width_bits, step) in (0..=32).flat_map(|width| [1, 3, 8, 100, 600].map(|step| (width, step))) {
            let (bytes, values) = runs(width_bits);
            let mut hybrid = Hybrid::new(bytes, width_bits).unwrap();
            for expected in values.chunks(step) {
                assert_eq!(hybrid.numbers(expected.len()).unwrap(), expected, "{width_bits} bits");
            }
            assert_eq!(hybrid.numbers(GROUP_VALUES), None);
        }
        let (bytes, values) = runs(1);
        let bits = Hybrid::new(bytes, 1).unwrap().bits(values.len()).unwrap();
        assert!(bits.iter().map(u32::from).eq(values));
    }
}
