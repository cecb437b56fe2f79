//! ORDER BY items, and the keys that they make of rows.

use std::cmp::Ordering;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{ArrowPrimitiveType, DataType, Decimal128Type, Float64Type, Int64Type, UInt64Type};
use tidewater_chunk::{Chunk, mask_of};
use tidewater_expr::Expr;
use tidewater_expr::ExprError;
use tidewater_expr::internal::Pieces;
use tidewater_expr::internal::{order_keys, sorts_by_instant};

use crate::buffer::HeldRows;
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::keys::{EncodedRows, KeyKind, ordered_words};
use crate::projection::computes_string;

/// ASC or DESC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortOrder {
    /// NULL first.
    Ascending,
    /// NULL last.
    Descending,
}

/// One ORDER BY item.
#[derive(Clone, Debug)]
pub struct SortKey {
    /// What to sort by, over the child's columns.
    pub expr: Expr,
    /// In which direction.
    pub order: SortOrder,
}

impl SortKey {
    /// Ascending by `expr`.
    pub fn ascending(expr: Expr) -> SortKey {
        SortKey { expr, order: SortOrder::Ascending }
    }

    /// Descending by `expr`.
    pub fn descending(expr: Expr) -> SortKey {
        SortKey { expr, order: SortOrder::Descending }
    }
}

/// The compiled ORDER BY list.
pub(crate) struct SortKeys {
    keys: Vec<SortKey>,
    kinds: Vec<KeyKind>,
    descending: Vec<bool>,
    /// The keys whose values are local times that must be sorted as instants.
    by_instant: Vec<bool>,
}

impl SortKeys {
    pub(crate) fn new(ctx: &ExecContext, keys: Vec<SortKey>) -> SortKeys {
        let kinds = keys.iter().map(|key| KeyKind::of(key.expr.field_type_ref())).collect();
        let descending = keys.iter().map(|key| key.order == SortOrder::Descending).collect();
        let by_instant = |key: &SortKey| sorts_by_instant(key.expr.field_type_ref(), &ctx.eval.time_zone);
        let by_instant = keys.iter().map(by_instant).collect();
        SortKeys { keys, kinds, descending, by_instant }
    }

    /// The position of the first key, if it is a column whose values can be compared as they are.
    pub(crate) fn first_column(&self) -> Option<usize> {
        match self.keys.first()? {
            SortKey { expr: Expr::Column(column), .. } if !self.by_instant[0] => Some(column.index),
            _ => None,
        }
    }

    pub(crate) fn items(&self) -> &[SortKey] {
        &self.keys
    }

    /// The ordered keys of a batch.
    pub(crate) fn encode(&self, ctx: &ExecContext, chunk: &Chunk) -> Result<EncodedRows, ExprError> {
        Ok(EncodedRows::ordered(&self.kinds, &self.descending, &self.columns(ctx, chunk)?, chunk.num_rows()))
    }

    /// The next rows of `pieces`, with their keys.
    pub(crate) fn next_piece(
        &self,
        ctx: &ExecContext,
        pieces: &mut Pieces,
    ) -> Result<Option<(Chunk, EncodedRows)>, ExprError> {
        pieces.next(&ctx.eval, |piece| self.encode(ctx, piece))
    }

    /// Whether a key can be much longer than its row.
    pub(crate) fn computes_strings(&self) -> bool {
        self.keys.iter().any(|key| computes_string(&key.expr))
    }

    /// The ordered keys of all rows of a buffer.
    pub(crate) fn encode_all(&self, ctx: &ExecContext, rows: &HeldRows) -> Result<EncodedRows, ExecError> {
        let mut keys = EncodedRows::default();
        rows.for_each_piece(&ctx.kill, |piece| {
            let mut pieces = Pieces::of(piece.clone());
            while let Some((_, next)) = self.next_piece(ctx, &mut pieces)? {
                if keys.len() == 0 {
                    keys = next;
                } else {
                    keys.append(&next);
                }
            }
            Ok(())
        })?;
        Ok(keys)
    }

    /// Leaves out rows that their first key alone puts behind the one row of `bar`, where that needs no encoding.
    pub(crate) fn not_behind(&self, chunk: Chunk, bar: &Chunk) -> Chunk {
        let Some(mask) = self.bound_of(bar).and_then(|(column, bound)| bound.mask(chunk.column(column)))
        else {
            return chunk;
        };
        if mask.count_set_bits() == 0 { Chunk::rows_only(0) } else { chunk.filter(&mask.into()) }
    }

    /// The column of the first key, and its value in the one row of `bar`.
    pub(crate) fn bound_of(&self, bar: &Chunk) -> Option<(usize, SortBound)> {
        let column = self.first_column()?;
        let value = bar.column(column).clone();
        Some((column, SortBound { value, kind: self.kinds[0].clone(), order: self.keys[0].order }))
    }

    /// Removes rows that their first key alone puts behind `count` others, where that needs no encoding.
    pub(crate) fn leading(&self, chunk: Chunk, count: usize) -> Chunk {
        let Some(column) = self.first_column() else { return chunk };
        let Some(words) = ordered_words(chunk.column(column)) else { return chunk };
        let flip = if self.descending[0] { u64::MAX } else { 0 };
        let last = *words.clone().select_nth_unstable_by_key(count - 1, |word| word ^ flip).1 ^ flip;
        chunk.filter(&mask_of(&words, move |word| word ^ flip <= last).into())
    }

    /// The values to sort a chunk by.
    fn columns(&self, ctx: &ExecContext, chunk: &Chunk) -> Result<Vec<ArrayRef>, ExprError> {
        let column = |(key, by_instant): (&SortKey, &bool)| {
            let values = key.expr.eval(&ctx.eval, chunk)?;
            Ok(if *by_instant { order_keys(&values, &ctx.eval.time_zone) } else { values })
        };
        self.keys.iter().zip(&self.by_instant).map(column).collect()
    }
}

/// The last value of a sort key that is still wanted.
#[derive(Clone, Debug)]
pub(crate) struct SortBound {
    value: ArrayRef,
    kind: KeyKind,
    order: SortOrder,
}

impl SortBound {
    /// The values that do not sort after it, or `None` if their type cannot be compared without encoding.
    pub(crate) fn mask(&self, values: &ArrayRef) -> Option<BooleanBuffer> {
        let (bar, order) = (&self.value, self.order);
        if bar.null_count() > 0 || values.data_type() != bar.data_type() {
            return None;
        }
        let mask = match values.data_type() {
            DataType::Int64 => up_to::<Int64Type>(values, bar, order),
            DataType::UInt64 => up_to::<UInt64Type>(values, bar, order),
            DataType::Float64 => up_to::<Float64Type>(values, bar, order),
            DataType::Decimal128(..) => up_to::<Decimal128Type>(values, bar, order),
            DataType::Binary => {
                let KeyKind::Text(collation) = self.kind else { return None };
                let (values, bar) = (values.as_binary::<i32>(), bar.as_binary::<i32>().value(0));
                let behind = if order == SortOrder::Descending { Ordering::Less } else { Ordering::Greater };
                BooleanBuffer::collect_bool(values.len(), |row| {
                    collation.compare(values.value(row), bar) != behind
                })
            }
            _ => return None,
        };
        Some(match (values.nulls(), order) {
            (None, _) => mask,
            (Some(valid), SortOrder::Ascending) => &mask | &!valid.inner(),
            (Some(valid), SortOrder::Descending) => &mask & valid.inner(),
        })
    }
}

/// Which values do not come after the bar.
fn up_to<T: ArrowPrimitiveType>(values: &ArrayRef, bar: &ArrayRef, order: SortOrder) -> BooleanBuffer {
    let (values, bar) = (values.as_primitive::<T>().values(), bar.as_primitive::<T>().value(0));
    match order {
        SortOrder::Ascending => mask_of(values, |value| value <= bar),
        SortOrder::Descending => mask_of(values, |value| value >= bar),
    }
}
