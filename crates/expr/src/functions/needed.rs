//! Arguments that a function does not need in every row.
//!
//! In MySQL, some functions stop at the first NULL, and `ELT` and `MAKE_SET` evaluate only the chosen arguments. An
//! argument that can fail is therefore evaluated only for the rows that need it, and is NULL in the others.

use arrow::buffer::BooleanBuffer;
use tidewater_chunk::Chunk;
use tidewater_types::TypeCode;

use super::control::Merge;
use super::logic::valid;
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::{Expr, FunctionCall};
use crate::failing::may_fail;
use crate::value::Value;

/// Returns the rows that need the argument after `earlier`, or `None` if it can be evaluated for all.
pub(crate) fn needed_rows(
    call: &FunctionCall,
    earlier: &[Value],
    ctx: &EvalContext,
    rows: usize,
) -> Option<BooleanBuffer> {
    let (first, position) = (earlier.first()?, earlier.len());
    let chosen = |is_chosen: &dyn Fn(u64) -> bool| {
        let selector = first.uints();
        BooleanBuffer::collect_bool(rows, |row| selector.get(row).is_some_and(is_chosen))
    };
    let can_fail = || may_fail(&call.args[position], ctx);
    match call.function.name {
        "elt" => can_fail().then(|| chosen(&|index| index == position as u64)),
        "make_set" => can_fail().then(|| chosen(&|bits| position <= 64 && bits >> (position - 1) & 1 == 1)),
        _ if earlier.iter().any(has_null) && stops_at_null(call) && can_fail() => {
            earlier.iter().map(|value| valid(value, rows)).reduce(|all, own| &all & &own)
        }
        _ => None,
    }
}

fn has_null(value: &Value) -> bool {
    match value {
        Value::Array(array) => array.null_count() > 0,
        Value::Boolean(mask) => arrow::array::Array::null_count(mask) > 0,
        Value::Constant(datum) => datum.is_null(),
    }
}

fn stops_at_null(call: &FunctionCall) -> bool {
    match call.function.name {
        "plus" | "minus" | "mul" | "div" | "mod" => call.field_type.code == TypeCode::NewDecimal,
        name => matches!(name, "eq" | "ne" | "lt" | "le" | "gt" | "ge" | "greatest" | "least" | "concat"),
    }
}

/// Calls `eval` for the needed rows of the chunk. The other rows are NULL.
pub(crate) fn eval_needed(
    arg: &Expr,
    chunk: &Chunk,
    needed: &BooleanBuffer,
    eval: impl FnOnce(&Chunk) -> Result<Value, ExprError>,
) -> Result<Value, ExprError> {
    let rows: Vec<u32> = needed.set_indices().map(|row| row as u32).collect();
    if rows.len() == chunk.num_rows() {
        return eval(chunk);
    }
    let (mut merge, field_type) = (Merge::new(chunk.num_rows()), arg.field_type_ref());
    if !rows.is_empty() {
        merge.add(&rows, eval(&arg.filtered_input(chunk, needed))?.spread(field_type, rows.len())?);
    }
    Ok(merge.finish(field_type))
}
