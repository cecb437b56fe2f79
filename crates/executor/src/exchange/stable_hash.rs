//! The hash that assigns rows to stores. It is part of the MPP protocol: changing it needs a new protocol version.
//!
//! The hash starts at 0. Each key that is not NULL replaces it with the XXH3 of the key's canonical form, seeded with
//! the hash so far. Values that compare equal have the same form (numbers are little-endian):
//!
//! | Key | Form |
//! | --- | --- |
//! | Integer, date, time | Its 64 bits |
//! | FLOAT, DOUBLE | The bits of the DOUBLE, with 0 for -0 |
//! | DECIMAL | The low 64 bits of its digits without trailing fractional zeros, so 5.00 has the form of 5 |
//! | String | The byte 1 and its sort key under the collation |
//! | JSON | Its equality key |

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{Decimal128Type, Decimal256Type};
use arrow_buffer::i256;
use tidewater_chunk::Chunk;
use tidewater_expr::Expr;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::keys::{KeyBatch, KeyKind};
use crate::{ExecContext, ExecError};

/// Replaces `hashes` with the hash of each row.
pub(super) fn stable_hashes(
    ctx: &ExecContext,
    keys: &[Expr],
    chunk: &Chunk,
    hashes: &mut Vec<u64>,
) -> Result<(), ExecError> {
    hashes.clear();
    hashes.resize(chunk.num_rows(), 0);
    for key in keys {
        let column = key.eval(&ctx.eval, chunk)?;
        if let (KeyKind::Text(collation), Some(texts)) =
            (KeyKind::of(key.field_type_ref()), column.as_binary_opt::<i32>())
        {
            let mut form = vec![1];
            for (hash, text) in hashes.iter_mut().zip(texts) {
                let Some(text) = text else { continue };
                form.truncate(1);
                collation.write_sort_key(text, &mut form);
                *hash = xxh3_64_with_seed(&form, *hash);
            }
            continue;
        }
        let forms = match decimal_forms(&column) {
            Some(words) => KeyBatch::One { words, nulls: column.logical_nulls() },
            None => KeyBatch::encode(&[KeyKind::of(key.field_type_ref())], &[column], chunk.num_rows()),
        };
        let nulls = forms.nulls();
        let valid =
            hashes.iter_mut().enumerate().filter(|(row, _)| nulls.is_none_or(|nulls| nulls.is_valid(*row)));
        match &forms {
            KeyBatch::One { words, .. } => {
                valid.for_each(|(row, hash)| *hash = xxh3_64_with_seed(&words[row].to_le_bytes(), *hash));
            }
            KeyBatch::General { rows, .. } => {
                valid.for_each(|(row, hash)| *hash = xxh3_64_with_seed(rows.row(row), *hash));
            }
            KeyBatch::Two { .. } => unreachable!("one column was encoded"),
        }
    }
    Ok(())
}

fn decimal_forms(column: &ArrayRef) -> Option<Vec<u64>> {
    if let Some(narrow) = column.as_primitive_opt::<Decimal128Type>() {
        let scale = narrow.scale();
        return Some(
            narrow.values().iter().map(|value| decimal_form(i256::from_i128(*value), scale)).collect(),
        );
    }
    let wide = column.as_primitive_opt::<Decimal256Type>()?;
    Some(wide.values().iter().map(|value| decimal_form(*value, wide.scale())).collect())
}

fn decimal_form(mut digits: i256, mut scale: i8) -> u64 {
    // Dividing 256 bits is many times slower.
    if let Some(mut digits) = digits.to_i128().and_then(|digits| i64::try_from(digits).ok()) {
        while scale > 0 && digits % 10 == 0 {
            (digits, scale) = (digits / 10, scale - 1);
        }
        return digits as u64;
    }
    let ten = i256::from_i128(10);
    while scale > 0 && digits % ten == i256::ZERO {
        (digits, scale) = (digits / ten, scale - 1);
    }
    digits.as_i128() as u64
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::*;
    use tidewater_types::{Collation, FieldType};

    use super::*;

    fn hash(column: impl Array + 'static, field_type: FieldType) -> u64 {
        let (chunk, mut hashes) = (Chunk::new(vec![Arc::new(column)], 1), Vec::new());
        stable_hashes(&ExecContext::default(), &[Expr::column(0, field_type, "key")], &chunk, &mut hashes)
            .unwrap();
        hashes[0]
    }

    #[test]
    fn equal_numbers_have_the_documented_hash() {
        let expected = xxh3_64_with_seed(&50_u64.to_le_bytes(), 0);
        assert_eq!(hash(Int64Array::from(vec![50]), FieldType::int()), expected);
        assert_eq!(hash(UInt64Array::from(vec![50]), FieldType::uint()), expected);
        for scale in [0, 2, 30] {
            let digits = Decimal128Array::from(vec![50 * 10_i128.pow(scale)]);
            let column = digits.with_precision_and_scale(38, scale as i8).unwrap();
            assert_eq!(hash(column, FieldType::decimal(38, scale as u8)), expected);
        }
        let zero = xxh3_64_with_seed(&[0; 8], 0);
        assert_eq!(hash(Float32Array::from(vec![-0.0]), FieldType::float()), zero);
        assert_eq!(hash(Float64Array::from(vec![0.0]), FieldType::double()), zero);
        assert_eq!(hash(Int64Array::from(vec![None]), FieldType::int()), 0);
    }

    #[test]
    fn strings_are_hashed_by_collation() {
        let text = |text: &str, collation| {
            hash(BinaryArray::from(vec![text.as_bytes()]), FieldType { collation, ..FieldType::string() })
        };
        assert_eq!(text("ab ", Collation::Utf8mb4Bin), xxh3_64_with_seed(b"\x01ab", 0));
        assert_eq!(text("ÄB ", Collation::Utf8mb4GeneralCi), text("ab", Collation::Utf8mb4GeneralCi));
    }
}
