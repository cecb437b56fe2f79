//! The page of a block's keys, without the prefix that they share.
//!
//! Short keys of one length, such as integer handles and composite integer keys, are stored as one stream per byte
//! position. Consecutive handles then take a few bytes per block.

use arrow::array::BinaryArray;

use super::columns::{put_strings, read_strings};
use super::{Input, Malformed, put_bytes, streams};
use crate::segment::SegmentKeys;

const TRANSPOSED_BYTES_MAX: usize = 64;

pub(crate) fn put(out: &mut Vec<u8>, keys: &SegmentKeys) {
    let prefix = keys.shared_prefix();
    put_bytes(out, prefix);
    let suffixes = (0..keys.len()).map(|row| &keys.get(row)[prefix.len()..]);
    let width = keys.get(0).len() - prefix.len();
    if (1..=TRANSPOSED_BYTES_MAX).contains(&width) && suffixes.clone().all(|suffix| suffix.len() == width) {
        out.push(width as u8);
        for at in prefix.len()..prefix.len() + width {
            streams::put(
                out,
                &keys.bytes.chunks_exact(prefix.len() + width).map(|key| key[at]).collect::<Vec<_>>(),
            );
        }
    } else {
        out.push(0);
        put_strings(out, &BinaryArray::from_iter_values(suffixes));
    }
}

/// Returns the prefix and the suffixes.
pub(crate) fn read(input: &mut Input<'_>, rows: usize) -> Result<(Vec<u8>, SegmentKeys), Malformed> {
    let (prefix, width) = (input.bytes()?.to_vec(), input.count(TRANSPOSED_BYTES_MAX)?);
    if width == 0 {
        let strings = read_strings(input, rows, None)?;
        let ends = strings.value_offsets()[1..].iter().map(|end| *end as u32).collect();
        return Ok((prefix, SegmentKeys::with_ends(strings.value_data().to_vec(), ends)));
    }
    let mut bytes = vec![0; rows * width];
    for at in 0..width {
        for (suffix, byte) in bytes.chunks_exact_mut(width).zip(streams::read(input, rows)?) {
            suffix[at] = byte;
        }
    }
    Ok((prefix, SegmentKeys::with_width(bytes, width)))
}
