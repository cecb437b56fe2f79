//! Maps integer keys from a small range to positions without hashing. Neighboring keys get neighboring positions, so
//! an input that is clustered by the key reads the table sequentially.

use arrow::buffer::NullBuffer;
use tidewater_chunk::map_pairs;

use crate::keys::for_each_valid;

/// Up to this many values of the range per row, a key's position is its distance from the least key.
const DIRECT_SPAN_PER_ROW: u64 = 4;
/// Up to this many, it is its rank in a bitmap, which takes two bits per value.
const RANKED_SPAN_PER_ROW: u64 = 96;

pub(super) struct DenseIndex {
    least: u64,
    /// Empty if positions are distances. Otherwise the last block is vacant.
    blocks: Vec<Block>,
    /// The position that follows those of all keys.
    end: u32,
}

#[derive(Clone, Copy, Default)]
struct Block {
    /// Which of 32 consecutive values are keys.
    present: u32,
    keys_before: u32,
}

impl DenseIndex {
    /// Returns `None` if the keys are too far apart.
    pub(super) fn of(keys: &[u64], nulls: Option<&NullBuffer>) -> Option<Self> {
        let (mut least, mut most) = (i64::MAX, i64::MIN);
        for_each_valid(keys, nulls, |key| (least, most) = (least.min(key as i64), most.max(key as i64)));
        let (span, least, rows) = (most.abs_diff(least), least as u64, keys.len() as u64);
        if span < rows * DIRECT_SPAN_PER_ROW {
            return Some(Self { least, blocks: Vec::new(), end: u32::try_from(span + 1).ok()? });
        }
        if span >= rows * RANKED_SPAN_PER_ROW {
            return None;
        }
        let mut blocks = vec![Block::default(); span as usize / 32 + 2];
        for_each_valid(keys, nulls, |key| {
            let offset = key.wrapping_sub(least);
            blocks[offset as usize / 32].present |= 1 << (offset % 32);
        });
        let mut end = 0;
        for block in &mut blocks {
            block.keys_before = end;
            end += block.present.count_ones();
        }
        Some(Self { least, blocks, end })
    }

    pub(super) fn position_count(&self) -> usize {
        self.end as usize + 1
    }

    /// A value that is not a key gets a position that no key has.
    pub(super) fn positions(&self, values: &[u64]) -> Vec<u32> {
        let (least, end, blocks) = (self.least, self.end, &self.blocks[..]);
        let Some(last) = blocks.len().checked_sub(1) else {
            return map_pairs(values, values, move |value, _| {
                (value.wrapping_sub(least).min(end.into()) as u32, false)
            })
            .0;
        };
        let rank = move |value: u64, _| {
            let offset = value.wrapping_sub(least);
            let (block, bit) = (blocks[(offset / 32).min(last as u64) as usize], 1_u32 << (offset % 32));
            let rank = block.keys_before + (block.present & (bit - 1)).count_ones();
            (std::hint::select_unpredictable(block.present & bit != 0, rank, end), false)
        };
        map_pairs(values, values, rank).0
    }

    pub(super) fn memory_size(&self) -> usize {
        size_of_val(&self.blocks[..])
    }
}
