//! What a footer tells about the distinct values of a column.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use parquet::basic::{Compression, Encoding, Type};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::statistics::Statistics;

use crate::distinct::Distinct;

/// If values occur this often on average, a chunk probably has all that lie between its bounds.
const REPEATS_MIN: u64 = 8;
/// About the size of the header of a dictionary page.
const HEADER_BYTES: u64 = 13;

pub(super) fn distinct(chunk: &ColumnChunkMetaData) -> Distinct {
    let statistics = chunk.statistics();
    let nulls = statistics.and_then(Statistics::null_count_opt).unwrap_or(0);
    let rows = chunk.num_values().unsigned_abs().saturating_sub(nulls);
    let recorded = statistics.and_then(Statistics::distinct_count_opt).filter(|count| *count > 0);
    let values = recorded.or_else(|| dictionary_entries(chunk)).unwrap_or(rows).min(rows);
    let extremes = statistics.and_then(|own| own.min_bytes_opt().zip(own.max_bytes_opt()));
    let signature = extremes
        .filter(|_| values <= rows / REPEATS_MIN)
        .map(|extremes| BuildHasherDefault::<DefaultHasher>::default().hash_one(extremes));
    let bounds = match statistics {
        Some(Statistics::Boolean(_)) => Some((0, 1)),
        Some(Statistics::Int32(own)) => {
            own.min_opt().zip(own.max_opt()).map(|(a, b)| ((*a).into(), (*b).into()))
        }
        Some(Statistics::Int64(own)) => own.min_opt().copied().zip(own.max_opt().copied()),
        _ => None,
    };
    Distinct::new(values, signature, bounds.filter(|(min, max)| min <= max))
}

/// Estimates the entries of a dictionary that serves all pages. Its size is in the footer, but their number is not.
fn dictionary_entries(chunk: &ColumnChunkMetaData) -> Option<u64> {
    let has_only_keys = chunk.page_encoding_stats_mask().is_none_or(|mask| {
        mask.is_only(Encoding::RLE_DICTIONARY) || mask.is_only(Encoding::PLAIN_DICTIONARY)
    });
    let start = chunk.dictionary_page_offset().filter(|offset| *offset > 0 && has_only_keys)?;
    let bytes =
        u64::try_from(chunk.data_page_offset().checked_sub(start)?).ok()?.checked_sub(HEADER_BYTES)?;
    let entry_bytes = match chunk.column_type() {
        Type::INT32 | Type::FLOAT => 4,
        Type::BYTE_ARRAY => 4 + chunk.statistics().and_then(Statistics::min_bytes_opt).map_or(0, <[u8]>::len),
        Type::FIXED_LEN_BYTE_ARRAY => chunk.column_descr().type_length().max(1) as usize,
        _ => 8,
    };
    let ratio = if chunk.compression() == Compression::UNCOMPRESSED { 1 } else { 2 };
    Some((bytes.saturating_mul(ratio) / entry_bytes as u64).max(1))
}
