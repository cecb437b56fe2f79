//! `(SELECT id FROM child WHERE child.k = parent.k ORDER BY z DESC LIMIT 1)`: the first row of each group.
//!
//! If an index finds the rows of a group but not in that order, each run of the subquery reads the whole group, in
//! requests of its own. Numbering the rows of all groups lets a join read them in batches.

use std::collections::BTreeSet;

use tidewater_expr::{ColumnRef, Expr, WindowCall};
use tidewater_plan::ScanColumn;

use crate::equality::matches_one_value;
use crate::expr_tools::{call, correlated_ids, has_columns};
use crate::logical::{DataSource, Logical, Window};
use crate::rules::RuleContext;

/// Returns an equivalent subquery that filters by the outer columns last, or `None` if the rewrite does not apply.
pub(super) fn by_window(plan: &Logical, outer: &BTreeSet<u64>, cx: &mut RuleContext<'_>) -> Option<Logical> {
    let Logical::Limit { child, offset: 0, count: 1 } = plan else { return None };
    let Logical::Sort { child, by } = &**child else { return None };
    let Logical::Projection { child, exprs, schema } = &**child else { return None };
    let Logical::Selection { child, conditions } = &**child else { return None };
    let Logical::DataSource(source) = &**child else { return None };
    let (correlated, local): (Vec<_>, Vec<_>) =
        conditions.iter().cloned().partition(|condition| !correlated_ids(condition).is_disjoint(outer));
    let keys: Vec<_> = correlated.iter().map(equal_column).collect::<Option<_>>()?;
    let order: Vec<_> = by.iter().map(|item| offset_of(source, &item.expr)).collect::<Option<_>>()?;
    if !keys.iter().any(|key| source.is_indexed_by(key.unique_id))
        || may_be_read_in_order(source, *order.first()?)
        || !exprs.iter().all(|expr| matches!(expr, Expr::Column(_)))
        || !conditions.iter().all(Expr::is_deterministic)
    {
        return None;
    }
    let number = cx.new_column(WindowCall::RowNumber.field_type());
    let is_first = call("eq", vec![Expr::Column(number.clone()), Expr::int(1)], cx.eval).ok()?;
    let numbered = Logical::Window(Box::new(Window {
        child: Logical::clone(child).filtered(local),
        partition_by: keys.into_iter().cloned().map(Expr::Column).collect(),
        order_by: by.clone(),
        calls: vec![(WindowCall::RowNumber, number)],
    }));
    let child = Box::new(numbered.filtered(vec![is_first]).filtered(correlated));
    Some(Logical::Projection { child, exprs: exprs.clone(), schema: schema.clone() })
}

/// The column of `column = outer value`, if the comparison groups its values as a partition does.
fn equal_column(condition: &Expr) -> Option<&ColumnRef> {
    let call = condition.as_call("eq")?;
    let ([key @ Expr::Column(column), value] | [value, key @ Expr::Column(column)]) = &call.args[..] else {
        return None;
    };
    (matches_one_value(call, key, value) && !has_columns(value)).then_some(column)
}

fn offset_of(source: &DataSource, expr: &Expr) -> Option<usize> {
    source.columns.iter().find_map(|scanned| match (scanned, expr) {
        ((ScanColumn::Column(offset), own), Expr::Column(column)) if own.unique_id == column.unique_id => {
            Some(*offset)
        }
        _ => None,
    })
}

/// Whether an index has the column after others, so that one entry may be enough. Entries end with the handle.
fn may_be_read_in_order(source: &DataSource, offset: usize) -> bool {
    let info = &source.table.info;
    source.handle_columns().iter().any(|(column, _)| *column == ScanColumn::Column(offset))
        || info.ordered_indices().any(|index| index.columns.iter().skip(1).any(|part| part.offset == offset))
}
