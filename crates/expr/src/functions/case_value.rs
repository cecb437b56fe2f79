//! CASE whose operand gives another value each time, such as `CASE FLOOR(RAND() * 3) WHEN 0 THEN ..`: it is
//! evaluated once for a row. Any other CASE with an operand is written as one with conditions.

use arrow::array::{Array, UInt32Array};
use tidewater_chunk::{Chunk, take_array};
use tidewater_types::{EvalType, FieldType, TypeFlags};

use super::compare::{Op, cast_for_comparison, compare_values};
use super::control::{Merge, narrow, unify};
use super::in_list::common_compare_type;
use crate::collate;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::cast_to_collation;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel, VARIADIC};
use crate::value::Value;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // operand, value1, then1, value2, then2, ... [, else]
    FunctionDef::new("case_value", 3, VARIADIC, infer, Kernel::Lazy(case_value)),
];

/// Which arguments are results.
fn is_result(index: usize, count: usize) -> bool {
    index > 0 && (index.is_multiple_of(2) || (index + 1 == count && count.is_multiple_of(2)))
}

fn infer(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let count = i.args.len();
    let compared: Vec<usize> = (0..count).filter(|index| !is_result(*index, count)).collect();
    let operands: Vec<Expr> = compared.iter().map(|index| i.args[*index].clone()).collect();
    let eval_type = common_compare_type(&operands).unwrap_or(EvalType::Real);
    // The kernel compares under the collation of the first operand.
    let collation = collate::derive("case", &operands).ok().filter(|_| eval_type == EvalType::String);
    for index in compared {
        let arg = cast_for_comparison(std::mem::replace(&mut i.args[index], Expr::null()), eval_type, i.ctx);
        i.args[index] = match collation {
            Some((collation, _)) => cast_to_collation(arg, collation),
            None => arg,
        };
    }
    let mut field_type = unify(i, |index| is_result(index, count));
    if !count.is_multiple_of(2) {
        field_type.flags.remove(TypeFlags::NOT_NULL);
    }
    Ok(field_type)
}

fn case_value(call: &CallContext<'_>, chunk: &Chunk) -> Result<Value, ExprError> {
    let Some((operand, rest)) = call.call.args.split_first() else {
        return Err(ExprError::Malformed { what: "CASE" });
    };
    let operand_type = operand.field_type_ref();
    let operands = operand.operand(call.eval, chunk)?;
    let mut open: Vec<u32> = (0..call.rows as u32).collect();
    let mut merge = Merge::new(call.rows);
    for branch in rest.chunks_exact(2).filter(|_| operands.null_count() < call.rows) {
        if open.is_empty() {
            break;
        }
        let input = narrow(chunk, &open, &branch[0]);
        let value = branch[0].operand_value(call.eval, &input)?.without_mask();
        let own = Value::Array(take_array(&operands, &UInt32Array::from(open.clone())));
        let value_type = branch[0].field_type_ref();
        let collation = match operand_type.is_string() {
            true => operand_type.collation,
            false => call.call.collation,
        };
        let equal =
            compare_values(&own, operand_type, &value, value_type, collation, Op::Eq, input.num_rows());
        let is_taken = |position: usize| equal.is_valid(position) && equal.value(position);
        let (taken, left): (Vec<usize>, Vec<usize>) =
            (0..open.len()).partition(|position| is_taken(*position));
        if !taken.is_empty() {
            let rows: Vec<u32> = taken.iter().map(|position| open[*position]).collect();
            merge.add(&rows, branch[1].operand(call.eval, &narrow(chunk, &rows, &branch[1]))?);
        }
        open = left.into_iter().map(|position| open[position]).collect();
    }
    if let ([otherwise], false) = (rest.chunks_exact(2).remainder(), open.is_empty()) {
        merge.add(&open, otherwise.operand(call.eval, &narrow(chunk, &open, otherwise))?);
    }
    Ok(merge.finish(call.field_type()))
}
