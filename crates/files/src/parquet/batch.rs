//! Consecutive rows of one column. Dictionary keys are looked up only for the rows that a scan returns.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, DictionaryArray, UInt16Array, UInt32Array, new_null_array};
use tidewater_chunk::{concat_arrays, take_array};

pub(super) enum Batch {
    Keys { dictionary: Dictionary, keys: Vec<u32>, has_nulls: bool },
    Values(ArrayRef),
}

/// The converted dictionary of a column chunk.
#[derive(Clone)]
pub(super) struct Dictionary {
    pub(super) values: ArrayRef,
    /// The values followed by NULL, so that every row has a key.
    pub(super) with_null: ArrayRef,
}

impl Dictionary {
    pub(super) fn new(values: &ArrayRef) -> Self {
        let with_null = concat_arrays(&[values, &new_null_array(values.data_type(), 1)]);
        Self { values: with_null.slice(0, values.len()), with_null }
    }
}

impl Batch {
    /// Joins the parts that consecutive pages of one column chunk have given.
    pub(super) fn concat(mut parts: Vec<Self>) -> Self {
        parts.dedup_by(|next, first| match (first, next) {
            (Self::Keys { keys, has_nulls, .. }, Self::Keys { keys: more, has_nulls: more_nulls, .. }) => {
                keys.append(more);
                *has_nulls |= *more_nulls;
                true
            }
            _ => false,
        });
        if parts.len() == 1 {
            return parts.remove(0);
        }
        let arrays = Vec::from_iter(parts.into_iter().map(|part| part.into_array(None, false)));
        Self::Values(concat_arrays(&Vec::from_iter(arrays.iter().map(|array| &**array))))
    }

    /// Returns the given rows, or all. With `may_keep_keys`, values that repeat are returned as an Arrow dictionary.
    pub(super) fn into_array(self, rows: Option<&UInt32Array>, may_keep_keys: bool) -> ArrayRef {
        let (values, keys) = match (self, rows) {
            (Self::Values(values), None) => return values,
            (Self::Values(values), Some(rows)) => return take_array(&values, rows),
            (Self::Keys { dictionary, keys, has_nulls }, rows) => (
                if has_nulls { dictionary.with_null } else { dictionary.values },
                match rows {
                    Some(rows) => rows.values().iter().map(|row| keys[*row as usize]).collect(),
                    None => keys,
                },
            ),
        };
        if may_keep_keys && values.len() <= (keys.len() / 2).min(u16::MAX.into()) {
            let keys = UInt16Array::from(Vec::from_iter(keys.iter().map(|key| *key as u16)));
            return Arc::new(DictionaryArray::new(keys, values));
        }
        take_array(&values, &keys.into())
    }
}
