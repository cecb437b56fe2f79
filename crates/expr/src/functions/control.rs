//! CASE, IF, IFNULL, NULLIF, COALESCE: each branch is evaluated only on the rows that take it.

use std::borrow::Cow;
use std::cell::LazyCell;

use arrow::array::{Array, BooleanArray, UInt32Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use tidewater_chunk::{Chunk, ColumnBuilder, concat_arrays, mask_of, take_array};
use tidewater_types::{Datum, Decimal, EvalType, FieldType, TypeCode};

use super::logic::cast_condition;
use crate::build_function;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::build_cast;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel, VARIADIC};
use crate::result_type::{common_type_of, value_type, without_column_traits};
use crate::value::{Value, truth};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // when1, then1, when2, then2, ... [, else]
    FunctionDef::new("case", 2, VARIADIC, infer_case, Kernel::Lazy(case)),
    FunctionDef::new("if", 3, 3, infer_case, Kernel::Lazy(case)),
    FunctionDef::new("ifnull", 2, 2, infer_coalesce, Kernel::Lazy(coalesce)),
    FunctionDef::new("coalesce", 1, VARIADIC, infer_coalesce, Kernel::Lazy(coalesce)),
    FunctionDef::new("nullif", 2, 2, infer_nullif, Kernel::Vector(nullif)),
];

/// Which arguments of a CASE are results.
fn is_result(index: usize, count: usize) -> bool {
    index % 2 == 1 || (index + 1 == count && count % 2 == 1)
}

/// Gives these arguments one type.
pub(super) fn unify(i: &mut Inference<'_>, results: impl Fn(usize) -> bool) -> FieldType {
    let claims: Vec<Expr> =
        i.args.iter().enumerate().filter(|(index, _)| results(*index)).map(|(_, arg)| arg.clone()).collect();
    let mut field_type = common_type_of(&claims);
    if field_type.is_string()
        && !field_type.is_vector()
        && let Ok((collation, coercibility)) = crate::collate::derive(i.name, &claims)
    {
        let collation =
            if claims.iter().any(crate::collate::has_claim) { collation } else { i.ctx.collation() };
        (i.collation, i.coercibility) = (collation, coercibility);
        field_type = field_type.with_collation(collation);
    }
    for index in (0..i.args.len()).filter(|index| results(*index)) {
        refuse_overflow(i, index, &field_type);
        let mut expr = std::mem::replace(&mut i.args[index], Expr::null());
        if field_type.is_binary_string() {
            crate::charset::to_binary(&mut expr);
        }
        // Text of any length passes as it is: a cast could only cut it.
        i.args[index] =
            if expr.field_type_ref().is_string() && field_type.is_string() && !field_type.is_vector() {
                expr
            } else {
                build_cast(expr, field_type.clone())
            };
    }
    field_type
}

/// Makes a decimal argument fail with error 1690 if it does not fit the result type, whose precision is limited.
///
/// The cast to that type would replace it with the largest value. Adding a zero of the type's scale fails instead.
pub(super) fn refuse_overflow(i: &mut Inference<'_>, index: usize, result: &FieldType) {
    let whole_digits =
        |own: &FieldType| (own.code == TypeCode::NewDecimal).then(|| own.length - own.decimals);
    let is_wider = whole_digits(i.arg(index)).zip(whole_digits(result)).is_some_and(|(own, room)| own > room);
    if is_wider {
        let scale = result.decimals.clamp(0, 30) as u8;
        let zero = Expr::literal(
            Datum::Decimal(Decimal::from_i128(0, scale)),
            FieldType::decimal(scale + 1, scale).not_null(),
        );
        if let Ok(sum) = build_function("plus", vec![i.args[index].clone(), zero], i.ctx) {
            i.args[index] = sum;
        }
    }
}

fn infer_case(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let count = i.args.len();
    let is_result: &dyn Fn(usize) -> bool =
        if i.name == "if" { &|index| index > 0 } else { &|index| is_result(index, count) };
    let mut field_type = unify(i, is_result);
    for index in (0..count).filter(|index| !is_result(*index)) {
        // Here MySQL takes JSON as a number, so `false` is 0. WHERE and the logical operators compare it with 0.
        if i.arg(index).code == TypeCode::Json {
            i.cast(index, EvalType::Real);
        }
        cast_condition(i, index);
    }
    if i.name == "case" && count.is_multiple_of(2) {
        field_type.flags.remove(tidewater_types::TypeFlags::NOT_NULL);
    }
    Ok(field_type)
}

/// Rows still without a result, and the results found, to be put together at the end.
pub(super) struct Merge {
    rows: usize,
    /// For each row: which part, and which row of it.
    sources: Vec<(u32, u32)>,
    parts: Vec<arrow::array::ArrayRef>,
}

impl Merge {
    pub(super) fn new(rows: usize) -> Self {
        Self { rows, sources: vec![(u32::MAX, 0); rows], parts: Vec::new() }
    }

    /// The rows with these numbers have the values of `array`, one each.
    pub(super) fn add(&mut self, rows: &[u32], array: arrow::array::ArrayRef) {
        // Rows without a part are NULL. In TiKV's dialect, a NULL constant lacks the scale of the other branches.
        if array.null_count() == array.len() {
            return;
        }
        let part = self.parts.len() as u32;
        for (position, row) in rows.iter().enumerate() {
            self.sources[*row as usize] = (part, position as u32);
        }
        self.parts.push(array);
    }

    pub(super) fn finish(self, field_type: &FieldType) -> Value {
        if self.parts.is_empty() {
            return Value::NULL;
        }
        let mut starts = Vec::with_capacity(self.parts.len());
        let mut start = 0u32;
        for part in &self.parts {
            starts.push(start);
            start += part.len() as u32;
        }
        let arrays: Vec<&dyn Array> = self.parts.iter().map(|p| p.as_ref()).collect();
        if arrays
            .iter()
            .any(|a| std::mem::discriminant(a.data_type()) != std::mem::discriminant(arrays[0].data_type()))
            && !matches!(
                arrays[0].data_type(),
                arrow::datatypes::DataType::Decimal128(..) | arrow::datatypes::DataType::Decimal256(..)
            )
        {
            return self.by_value(field_type);
        }
        let all = concat_arrays(&arrays);
        let positions: Vec<u32> =
            self.sources.iter().map(|(part, row)| starts.get(*part as usize).unwrap_or(&0) + row).collect();
        let valid = NullBuffer::new(mask_of(&self.sources, |(part, _)| part != u32::MAX));
        let indices = UInt32Array::new(positions.into(), (valid.null_count() > 0).then_some(valid));
        debug_assert_eq!(indices.len(), self.rows);
        Value::Array(take_array(&all, &indices))
    }

    /// Branches whose arrays differ (a bare NULL's column among strings).
    fn by_value(self, field_type: &FieldType) -> Value {
        let mut builder = ColumnBuilder::new(field_type, self.rows);
        for (part, row) in &self.sources {
            match self.parts.get(*part as usize) {
                Some(array)
                    if !array.is_null(*row as usize)
                        && *array.data_type() == tidewater_chunk::arrow_type(field_type) =>
                {
                    builder.append_from(array.as_ref(), *row as usize, field_type);
                }
                _ => builder.append_null(),
            }
        }
        Value::Array(builder.finish())
    }
}

/// What `reader` needs of the chunk's rows with these numbers; the chunk itself if that is all of them.
pub(super) fn narrow<'c>(chunk: &'c Chunk, rows: &[u32], reader: &Expr) -> Cow<'c, Chunk> {
    if rows.len() == chunk.num_rows() {
        return Cow::Borrowed(chunk);
    }
    let indices = LazyCell::new(|| UInt32Array::from(rows.to_vec()));
    Cow::Owned(
        reader.input(chunk.num_columns(), rows.len(), |index| take_array(chunk.column(index), &indices)),
    )
}

fn case(call: &CallContext<'_>, chunk: &Chunk) -> Result<Value, ExprError> {
    if let Some(array) = super::overlay::case(call, chunk)? {
        return Ok(Value::Array(array));
    }
    let args = &call.call.args;
    let (branches, otherwise) =
        if args.len() % 2 == 1 { args.split_at(args.len() - 1) } else { (&args[..], &[][..]) };
    // A single row, as in a condition of a stored program, needs no lists of rows.
    if call.rows == 1 {
        for branch in branches.chunks_exact(2) {
            let condition = truth(&branch[0].operand_value(call.eval, chunk)?, branch[0].field_type_ref(), 1);
            if condition.is_valid(0) && condition.value(0) {
                return branch[1].operand_value(call.eval, chunk);
            }
        }
        return otherwise.first().map_or(Ok(Value::NULL), |value| value.operand_value(call.eval, chunk));
    }
    let mut open: Vec<u32> = (0..call.rows as u32).collect();
    let mut merge = Merge::new(call.rows);
    for branch in branches.chunks_exact(2) {
        if open.is_empty() {
            break;
        }
        let input = narrow(chunk, &open, &branch[0]);
        let condition =
            truth(&branch[0].operand_value(call.eval, &input)?, branch[0].field_type_ref(), input.num_rows());
        let taken = condition
            .nulls()
            .map_or_else(|| condition.values().clone(), |valid| condition.values() & valid.inner());
        let rows = select(&open, &taken);
        if rows.is_empty() {
            continue;
        }
        if rows.len() == call.rows {
            return branch[1].operand_value(call.eval, chunk);
        }
        let array = branch[1].operand(call.eval, &narrow(chunk, &rows, &branch[1]))?;
        merge.add(&rows, array);
        open = select(&open, &!&taken);
    }
    if let ([otherwise], false) = (otherwise, open.is_empty()) {
        if open.len() == call.rows {
            return otherwise.operand_value(call.eval, chunk);
        }
        let array = otherwise.operand(call.eval, &narrow(chunk, &open, otherwise))?;
        merge.add(&open, array);
    }
    Ok(merge.finish(call.field_type()))
}

fn select(rows: &[u32], mask: &BooleanBuffer) -> Vec<u32> {
    let mut selected = Vec::with_capacity(mask.count_set_bits());
    selected.extend(mask.set_indices().map(|position| rows[position]));
    selected
}

fn infer_coalesce(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let not_null = i.args.iter().any(|arg| arg.field_type_ref().is_not_null());
    let field_type = unify(i, |_| true);
    Ok(if not_null { field_type.not_null() } else { field_type })
}

fn coalesce(call: &CallContext<'_>, chunk: &Chunk) -> Result<Value, ExprError> {
    let mut open: Vec<u32> = (0..call.rows as u32).collect();
    let mut merge = Merge::new(call.rows);
    for (position, arg) in call.call.args.iter().enumerate() {
        if open.is_empty() {
            break;
        }
        let array = arg.operand(call.eval, &narrow(chunk, &open, arg))?;
        if open.len() == call.rows && array.null_count() == 0 {
            return Ok(Value::Array(array));
        }
        if position == 0
            && let Some(filled) = super::overlay::coalesce(call, chunk, &array)
        {
            return Ok(Value::Array(filled));
        }
        if array.null_count() == array.len() {
            continue;
        }
        let found: Vec<u32> = (0..array.len() as u32).filter(|p| array.is_valid(*p as usize)).collect();
        let rows: Vec<u32> = found.iter().map(|p| open[*p as usize]).collect();
        merge.add(&rows, take_array(&array, &UInt32Array::from(found)));
        open = open.iter().enumerate().filter(|(p, _)| array.is_null(*p)).map(|(_, row)| *row).collect();
    }
    Ok(merge.finish(call.field_type()))
}

/// NULLIF(a, b): its comparison is a third, hidden argument.
fn infer_nullif(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    super::rewrite::check_copyable(&i.args[0])?;
    let equal = crate::infer::build_function("eq", i.args.clone(), i.ctx)?;
    let mut field_type = without_column_traits(value_type(&i.args[0]));
    field_type.flags.remove(tidewater_types::TypeFlags::NOT_NULL);
    if field_type.is_string() {
        // The second argument decides only how the two are compared.
        (i.collation, i.coercibility) = crate::collate::of(&i.args[0]);
    }
    i.args[1] = equal;
    Ok(field_type)
}

fn nullif(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let equal = truth(&args[1], call.call.args[1].field_type_ref(), call.rows);
    let array = args[0].clone().spread(call.field_type(), call.rows)?;
    let mask = match equal.nulls().map(NullBuffer::inner) {
        Some(valid) => BooleanArray::new(equal.values() & valid, None),
        None => equal,
    };
    Ok(Value::Array(arrow::compute::nullif(array.as_ref(), &mask)?))
}
