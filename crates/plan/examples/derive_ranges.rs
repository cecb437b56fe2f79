//! The key ranges of `a IN (1, 2) AND b > 7` in an index on `(a, b)`.

use tidewater_expr::{ColumnRef, EvalContext, Expr, ExprError, build_function};
use tidewater_plan::{RangeColumn, ranges};
use tidewater_types::FieldType;

fn main() -> Result<(), ExprError> {
    let eval = EvalContext::default();
    let column = |unique_id, name: &str| {
        Expr::Column(ColumnRef { unique_id, index: 0, field_type: FieldType::int(), name: name.into() })
    };
    let conditions = [
        build_function("in", vec![column(1, "a"), Expr::int(1), Expr::int(2)], &eval)?,
        build_function("gt", vec![column(2, "b"), Expr::int(7)], &eval)?,
    ];
    let key = [1, 2].map(|unique_id| RangeColumn { unique_id, field_type: FieldType::int(), length: -1 });
    for range in ranges::derive(&key, &conditions, &eval).ranges {
        println!("from {:?} to {:?}", range.low, range.high);
    }
    Ok(())
}
