//! CASE and COALESCE over long columns of numbers, when evaluating a branch for the wrong rows does no harm.
//!
//! Each result is computed for all rows and laid over those of the later branches, so no rows are picked out or merged.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{ArrowPrimitiveType, DataType, Decimal128Type, Float64Type, Int64Type, UInt64Type};
use tidewater_chunk::{Chunk, arrow_type};

use crate::error::ExprError;
use crate::expr::{Expr, eval_mask};
use crate::registry::CallContext;

const ROWS_MIN: usize = 64;
/// With more branches, narrowing the rows after each one is faster.
const ARGS_MAX: usize = 9;

/// Takes the rows of a mask from the first array, and the others from the second.
type Overlay = fn(&BooleanBuffer, &ArrayRef, &ArrayRef) -> ArrayRef;

/// Returns `None`, without any effect, if the call does not qualify.
pub(super) fn case(call: &CallContext<'_>, chunk: &Chunk) -> Result<Option<ArrayRef>, ExprError> {
    let (branches, otherwise) = call.call.args.as_chunks::<2>();
    let results = branches.iter().map(|[_, result]| result).chain(otherwise);
    let Some((overlay, results)) = prepare(call, chunk, results) else { return Ok(None) };
    let nulls = || new_null_array(&arrow_type(call.field_type()), call.rows);
    let mut merged = results.get(branches.len()).cloned().unwrap_or_else(nulls);
    for ([condition, _], result) in branches.iter().zip(&results).rev() {
        merged = overlay(&eval_mask(condition, call.eval, chunk)?, result, &merged);
    }
    Ok(Some(merged))
}

/// Replaces the NULLs in `first`, the value of the first argument. Returns `None` if the call does not qualify.
pub(super) fn coalesce(call: &CallContext<'_>, chunk: &Chunk, first: &ArrayRef) -> Option<ArrayRef> {
    let (overlay, others) = prepare(call, chunk, call.call.args[1..].iter())?;
    let fill = |merged: ArrayRef, next: &ArrayRef| overlay(&validity(&merged), &merged, next);
    (*first.data_type() == arrow_type(call.field_type())).then(|| others.iter().fold(first.clone(), fill))
}

fn prepare<'a>(
    call: &CallContext<'_>,
    chunk: &Chunk,
    results: impl Iterator<Item = &'a Expr>,
) -> Option<(Overlay, Vec<ArrayRef>)> {
    // The first argument is evaluated for all rows in any case.
    let args = &call.call.args;
    if call.rows < ROWS_MIN
        || !(2..=ARGS_MAX).contains(&args.len())
        || !args[1..].iter().all(Expr::is_harmless)
    {
        return None;
    }
    let data_type = arrow_type(call.field_type());
    let overlay: Overlay = match data_type {
        DataType::Int64 => overlay::<Int64Type>,
        DataType::UInt64 => overlay::<UInt64Type>,
        DataType::Float64 => overlay::<Float64Type>,
        DataType::Decimal128(..) => overlay::<Decimal128Type>,
        _ => return None,
    };
    let results = results.map(|result| match result.operand_value(call.eval, chunk).ok()? {
        value if value.is_null_constant() => Some(new_null_array(&data_type, call.rows)),
        value => Some(value.into_array(result.field_type_ref(), call.rows))
            .filter(|array| *array.data_type() == data_type),
    });
    Some((overlay, results.collect::<Option<_>>()?))
}

fn overlay<T: ArrowPrimitiveType>(mask: &BooleanBuffer, top: &ArrayRef, bottom: &ArrayRef) -> ArrayRef {
    let (from_top, from_bottom) = (mask & &validity(top), &!mask & &validity(bottom));
    let nulls = Some(NullBuffer::new(&from_top | &from_bottom)).filter(|nulls| nulls.null_count() > 0);
    let (base, patch, rows) = if from_top.count_set_bits() < from_bottom.count_set_bits() {
        (bottom, top, from_top)
    } else {
        (top, bottom, from_bottom)
    };
    let (mut values, patch) =
        (base.as_primitive::<T>().values().clone(), &patch.as_primitive::<T>().values()[..]);
    if rows.count_set_bits() > 0 {
        let mut patched = values.to_vec();
        rows.set_indices().for_each(|row| patched[row] = patch[row]);
        values = patched.into();
    }
    Arc::new(PrimitiveArray::<T>::new(values, nulls).with_data_type(top.data_type().clone()))
}

fn validity(array: &ArrayRef) -> BooleanBuffer {
    array.nulls().map_or_else(|| BooleanBuffer::new_set(array.len()), |nulls| nulls.inner().clone())
}
