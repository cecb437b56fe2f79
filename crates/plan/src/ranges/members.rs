//! What a condition says about an ENUM column. Its index holds the numbers of the members, and conditions go by their
//! names: so the condition is tried on each.

use tidewater_chunk::ChunkBuilder;
use tidewater_expr::{ColumnRef, EvalContext, Expr, filter_mask};
use tidewater_types::{Datum, TypeCode};

use super::RangeColumn;
use super::condition::Restriction;
use super::interval::{Bound, Interval};

/// The values for which a condition holds, if it reads this column and no other.
pub(super) fn restrict(condition: &Expr, column: &RangeColumn, ctx: &EvalContext) -> Option<Restriction> {
    let mut reads = (false, false);
    condition.columns(&mut |own| match own.unique_id == column.unique_id {
        true => reads.0 = true,
        false => reads.1 = true,
    });
    if reads != (true, false) || !condition.is_deterministic() {
        return None;
    }
    // Number 0 is the empty text that stands for a wrong value.
    let numbers = (0..=column.field_type.elements.len() as u64).map(Datum::UInt);
    let values: Vec<Datum> = std::iter::once(Datum::Null).chain(numbers).collect();
    let mut rows = ChunkBuilder::new(std::slice::from_ref(&column.field_type), values.len());
    values.iter().for_each(|value| rows.push_row(std::slice::from_ref(value)));
    let bound = condition.clone().map_columns(&mut |own| Expr::Column(ColumnRef { index: 0, ..own }));
    let quiet = EvalContext { warnings: Default::default(), ..ctx.clone() };
    let holds = filter_mask(&[bound], &quiet, &rows.finish()).ok().filter(|_| quiet.warnings.count() == 0)?;
    let kept = values.into_iter().enumerate().filter(|(row, _)| holds.value(*row));
    let points = kept.map(|(_, value)| Bound::new(value, &column.field_type, true).map(Interval::point));
    Some(Restriction { set: points.collect::<Option<_>>()?, exact: true })
}

/// The one member of an ENUM column that an equality with a literal leaves, and the position of that condition.
pub fn only_member(column: &RangeColumn, conditions: &[Expr], ctx: &EvalContext) -> Option<(usize, Expr)> {
    if column.field_type.code != TypeCode::Enum {
        return None;
    }
    conditions.iter().enumerate().find_map(|(position, condition)| {
        let ([Expr::Literal { .. }, operand] | [operand, Expr::Literal { .. }]) =
            &condition.as_call("eq")?.args[..]
        else {
            return None;
        };
        // Any other operand could depend on a parameter or an outer row.
        let Expr::Column(_) = operand.as_call("cast").map_or(operand, |cast| &cast.args[0]) else {
            return None;
        };
        let [member] = <[Interval; 1]>::try_from(restrict(condition, column, ctx)?.set).ok()?;
        Some((position, Expr::Literal { value: member.low?.value, field_type: column.field_type.clone() }))
    })
}
