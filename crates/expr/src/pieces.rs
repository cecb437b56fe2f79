//! Divides a chunk whose computed values are too large together.
//!
//! A function can make a value of many megabytes from a row of a few bytes, and this is not known in advance. Within
//! [`Pieces::next`], a function therefore fails with [`ExprError::ChunkTooLarge`] once its column exceeds
//! [`PIECE_BYTES_MAX`], and the work is repeated with fewer rows.
//!
//! Repeating a volatile function could change the result. After the first call of one, the limit for the rest of the
//! piece is [`COLUMN_BYTES_MAX`].
//!
//! The limit is kept by the thread, because neither a kernel's arguments nor [`EvalContext`] can gain a field.

use std::cell::Cell;
use std::ops::ControlFlow;

use arrow::array::{ArrayRef, AsArray, BooleanArray, BooleanBufferBuilder};
use tidewater_chunk::{Chunk, concat_arrays};
use tidewater_types::Datum;
use tidewater_types::internal::variable_bytes;

use crate::context::EvalContext;
use crate::error::{COLUMN_BYTES_MAX, ExprError};

/// Larger than the columns of a scanned chunk, and small enough for many concurrent statements.
const PIECE_BYTES_MAX: usize = 4 << 20;
/// Each failed attempt wastes one column of the largest size, so pieces shrink faster than they grow.
const SHRINK_FACTOR: usize = 4;

thread_local! {
    /// The limit of a column while this thread works on a piece.
    static LIMIT: Cell<Option<usize>> = const { Cell::new(None) };
}

/// The parts of one chunk that remain to be computed.
#[derive(Default)]
pub struct Pieces {
    rest: Option<Chunk>,
    /// The length of a piece, once an attempt has failed.
    rows_max: Option<usize>,
}

impl Pieces {
    /// The parts of this chunk.
    pub fn of(chunk: Chunk) -> Self {
        Self { rest: Some(chunk), rows_max: None }
    }

    /// Continues with another chunk, whose values are probably as long as those of the last one.
    pub fn begin(&mut self, chunk: Chunk) {
        debug_assert!(self.rest.is_none(), "the previous chunk is finished");
        self.rest = Some(chunk);
        self.rows_max = self.rows_max.map(|rows| rows.saturating_mul(2));
    }

    /// Returns the next part with the result of `compute` for it, or `None` after the last. `compute` can be called
    /// again for the same rows, so it must only evaluate expressions.
    pub fn next<T>(
        &mut self,
        ctx: &EvalContext,
        mut compute: impl FnMut(&Chunk) -> Result<T, ExprError>,
    ) -> Result<Option<(Chunk, T)>, ExprError> {
        let Some(chunk) = self.rest.take() else { return Ok(None) };
        let all = chunk.num_rows();
        loop {
            let rows = self.rows_max.map_or(all, |rows| rows.min(all));
            let piece = (rows < all).then(|| chunk.slice(0, rows));
            let Some(result) = attempt(ctx, piece.as_ref().unwrap_or(&chunk), &mut compute)? else {
                self.rows_max = Some(rows.div_ceil(SHRINK_FACTOR));
                continue;
            };
            self.rest = (rows < all).then(|| chunk.slice(rows, all - rows));
            return Ok(Some((piece.unwrap_or(chunk), result)));
        }
    }

    /// Whether no rows remain.
    pub fn is_finished(&self) -> bool {
        self.rest.is_none()
    }

    /// Returns the rest of the chunk, undivided.
    pub fn take_rest(&mut self) -> Option<Chunk> {
        self.rest.take()
    }

    /// Discards the rest of the chunk.
    pub fn clear(&mut self) {
        self.rest = None;
    }
}

/// Returns `None`, and leaves no warning, if the rows are too many.
fn attempt<T>(
    ctx: &EvalContext,
    rows: &Chunk,
    compute: impl FnOnce(&Chunk) -> Result<T, ExprError>,
) -> Result<Option<T>, ExprError> {
    /// Restores the limit after a panic, too.
    struct Restore(Option<usize>);

    impl Drop for Restore {
        fn drop(&mut self) {
            LIMIT.set(self.0);
        }
    }

    let (warnings, _restore) = (ctx.warnings.count(), Restore(LIMIT.replace(Some(PIECE_BYTES_MAX))));
    match compute(rows) {
        Err(ExprError::ChunkTooLarge { .. }) if rows.num_rows() > 1 => {
            ctx.warnings.rewind(warnings);
            Ok(None)
        }
        result => result.map(Some),
    }
}

type Compute<'a, T> = &'a dyn Fn(&Chunk) -> Result<T, ExprError>;

/// Computes a column for all rows. Only the result is limited to [`COLUMN_BYTES_MAX`], not the values on the way.
pub(crate) fn whole_column(
    ctx: &EvalContext,
    chunk: &Chunk,
    compute: Compute<'_, ArrayRef>,
) -> Result<ArrayRef, ExprError> {
    let mut pieces = match first_attempt(ctx, chunk, compute)? {
        ControlFlow::Break(column) => return Ok(column),
        ControlFlow::Continue(pieces) => pieces,
    };
    let (mut parts, mut bytes) = (Vec::new(), 0);
    while let Some((_, part)) = pieces.next(ctx, compute)? {
        bytes += part.as_binary_opt::<i32>().map_or(0, |texts| texts.offsets().lengths().sum());
        check_column(bytes, chunk.num_rows())?;
        parts.push(part);
    }
    Ok(concat_arrays(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>()))
}

/// Computes a mask without NULLs for all rows.
pub(crate) fn whole_mask(
    ctx: &EvalContext,
    chunk: &Chunk,
    compute: Compute<'_, BooleanArray>,
) -> Result<BooleanArray, ExprError> {
    let mut pieces = match first_attempt(ctx, chunk, compute)? {
        ControlFlow::Break(mask) => return Ok(mask),
        ControlFlow::Continue(pieces) => pieces,
    };
    let mut mask = BooleanBufferBuilder::new(chunk.num_rows());
    while let Some((_, part)) = pieces.next(ctx, compute)? {
        mask.append_buffer(part.values());
    }
    Ok(mask.finish().into())
}

/// Returns the result for all rows, or else their pieces. Within a piece, the caller divides the rows.
#[inline]
fn first_attempt<T>(
    ctx: &EvalContext,
    chunk: &Chunk,
    compute: Compute<'_, T>,
) -> Result<ControlFlow<T, Pieces>, ExprError> {
    let rows = chunk.num_rows();
    if rows <= 1 || LIMIT.get().is_some() {
        return compute(chunk).map(ControlFlow::Break);
    }
    let divided = || Pieces { rest: Some(chunk.clone()), rows_max: Some(rows.div_ceil(SHRINK_FACTOR)) };
    Ok(attempt(ctx, chunk, compute)?.map_or_else(|| ControlFlow::Continue(divided()), ControlFlow::Break))
}

/// Notes that the current piece should not be computed again.
pub(crate) fn note_volatile_call() {
    LIMIT.set(LIMIT.get().map(|_| COLUMN_BYTES_MAX));
}

/// Fails if a column of `rows` rows must not hold `bytes`. A single value is limited only by `max_allowed_packet`.
#[inline]
pub(crate) fn check_column(bytes: usize, rows: usize) -> Result<(), ExprError> {
    if bytes > PIECE_BYTES_MAX && rows > 1 && bytes > LIMIT.get().unwrap_or(COLUMN_BYTES_MAX) {
        return Err(ExprError::ChunkTooLarge { rows });
    }
    Ok(())
}

/// The size of a column that is computed one value at a time.
pub(crate) struct ColumnSize {
    rows: usize,
    bytes: usize,
}

impl ColumnSize {
    pub(crate) fn new(rows: usize) -> Self {
        Self { rows, bytes: 0 }
    }

    /// Counts a value, and fails like [`check_column`].
    #[inline]
    pub(crate) fn add(&mut self, value: &Datum) -> Result<(), ExprError> {
        self.bytes += variable_bytes(value);
        check_column(self.bytes, self.rows)
    }
}

#[cfg(test)]
mod tests {
    use tidewater_chunk::{ChunkBuilder, datum_at};
    use tidewater_types::FieldType;

    use super::*;
    use crate::{Expr, build_function, filter_mask};

    const ROWS: i64 = 40;

    /// Returns rows of numbers, and an expression that makes that many spaces.
    fn spaces(lengths: impl Iterator<Item = i64>, ctx: &EvalContext) -> (Chunk, Expr) {
        let mut rows = ChunkBuilder::new(&[FieldType::int()], 0);
        lengths.for_each(|length| rows.push_row(&[Datum::Int(length)]));
        (rows.finish(), call("space", [Expr::column(0, FieldType::int(), "n")], ctx))
    }

    fn call<const N: usize>(name: &str, args: [Expr; N], ctx: &EvalContext) -> Expr {
        build_function(name, args.into(), ctx).unwrap()
    }

    fn values(expr: &Expr, rows: &Chunk, ctx: &EvalContext) -> Vec<Datum> {
        let column = expr.eval(ctx, rows).unwrap();
        (0..rows.num_rows()).map(|row| datum_at(&column, row, expr.field_type_ref())).collect()
    }

    #[test]
    fn pieces_are_bounded_and_return_each_row_once() {
        let ctx = EvalContext::default();
        let lengths = || (0..ROWS).map(|row| if row == 7 { 5 << 20 } else { row * 20_000 });
        let (rows, text) = spaces(lengths(), &ctx);
        for expr in [call("json_array", [text.clone()], &ctx), text] {
            let (mut pieces, mut seen) = (Pieces::of(rows.clone()), Vec::new());
            while let Some((piece, column)) = pieces.next(&ctx, |piece| expr.eval(&ctx, piece)).unwrap() {
                let bytes: usize = column.as_binary::<i32>().offsets().lengths().sum();
                assert!(bytes <= PIECE_BYTES_MAX || piece.num_rows() == 1, "{bytes} bytes");
                seen.extend((0..piece.num_rows()).map(|row| piece.datum(row, 0, &FieldType::int())));
            }
            assert!(seen.into_iter().eq(lengths().map(Datum::Int)));
        }
    }

    #[test]
    fn only_the_result_of_an_expression_is_limited() {
        let ctx = EvalContext::default();
        let lengths = || (0..ROWS).map(|row| (2 << 20) + row);
        let (rows, text) = spaces(lengths(), &ctx);
        assert!(matches!(text.eval(&ctx, &rows), Err(ExprError::ChunkTooLarge { .. })));
        let length = call("length", [text], &ctx);
        assert!(values(&length, &rows, &ctx).into_iter().eq(lengths().map(Datum::Int)));
        let condition = call("gt", [length, Expr::int((2 << 20) + 12)], &ctx);
        let mask = filter_mask(&[condition], &ctx, &rows).unwrap();
        assert!(mask.values().set_indices().eq(13..ROWS as usize));
    }

    #[test]
    fn an_abandoned_attempt_leaves_no_warning() {
        let ctx = EvalContext { max_allowed_packet: 1 << 20, ..EvalContext::default() };
        let (rows, text) = spaces((0..ROWS).map(|row| 500_000 + row + row % 2 * (1 << 20)), &ctx);
        let lengths = values(&call("length", [text], &ctx), &rows, &ctx);
        assert_eq!(lengths.iter().filter(|length| length.is_null()).count(), ROWS as usize / 2);
        assert_eq!(ctx.warnings.count(), ROWS as usize / 2);
    }

    #[test]
    fn a_volatile_function_is_not_repeated() {
        let sequence = |length: i64| {
            let ctx = EvalContext::default();
            let (rows, text) = spaces((0..ROWS).map(|row| length + row), &ctx);
            let random = call("rand", [Expr::int(7)], &ctx);
            let both = call("concat", [random, text], &ctx);
            values(&call("left", [both, Expr::int(8)], &ctx), &rows, &ctx)
        };
        assert_eq!(sequence(200_000), sequence(10));
    }
}
