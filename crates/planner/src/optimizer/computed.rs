//! The way into a table by an index on virtual columns or expressions.
//!
//! Conditions arrive with expressions in place of such columns. Here the columns are put back, only to find ranges;
//! the rows in them are fetched and tried by the conditions as they were.

use std::collections::BTreeSet;

use tidewater_catalog::IndexInfo;
use tidewater_expr::Expr;
use tidewater_plan::ScanColumn;
use tidewater_types::{EvalType, deeper};

use super::access::scan_direction;
use super::paths::{Path, key_of};
use super::{Optimizer, Required};
use crate::binder::gives_same_values;
use crate::expr_tools::as_call;
use crate::logical::{ComputedColumn, DataSource};
use crate::rules::rejects_nulls;

impl Optimizer<'_> {
    /// `None` unless the conditions repeat those of the partial index.
    pub(super) fn partial_path(&self, source: &DataSource, index: &IndexInfo) -> Option<Path> {
        let test = source
            .computed
            .iter()
            .find(|own| index.columns.last().is_some_and(|part| part.offset == own.offset))?;
        let ("istrue", [condition]) = as_call(&test.expr)? else { return None };
        let is_said = |part: &Expr| source.conditions.iter().any(|own| gives_same_values(own, part));
        let key = key_of(source, index);
        let applies = !key.is_empty() && condition.operands("and").into_iter().all(is_said);
        applies.then(|| self.path(source, Some(index.clone()), key, false))
    }

    /// `None` unless the conditions or the order speak of one of the index's computed columns, and the index restricts
    /// the rows or has that order.
    pub(super) fn computed_path(
        &self,
        source: &DataSource,
        index: &IndexInfo,
        required: &Required,
    ) -> Option<Path> {
        let is_part = |own: &&ComputedColumn| index.columns.iter().any(|part| part.offset == own.offset);
        let is_usable = |own: &&ComputedColumn| is_as_indexed(own) && !needs_unindexed_nulls(source, own);
        let parts: Vec<_> = source.computed.iter().filter(is_part).filter(is_usable).collect();
        if parts.is_empty() {
            return None;
        }
        let mut named = source.clone();
        let is_sorted_by = required
            .order
            .iter()
            .any(|item| parts.iter().any(|own| gives_same_values(&own.expr, &item.expr)));
        if !name_columns(&mut named.conditions, &parts) && !is_sorted_by {
            return None;
        }
        let columns = parts.iter().map(|own| (ScanColumn::Column(own.offset), own.column.clone()));
        named.all_columns = source.all_columns.iter().cloned().chain(columns).collect();
        let path = self.path(&named, Some(index.clone()), key_of(&named, index), index.unique);
        let is_useful =
            path.is_restricted || (required.has_order() && scan_direction(&path, required, source).is_some());
        is_useful.then(|| Path { points: None, exact: Vec::new(), ..path })
    }
}

/// The column of a table, stored or computed, whose index has the order of an expression.
pub(super) fn sorted_column(source: &DataSource, expr: &Expr) -> Option<u64> {
    if let Expr::Column(column) = expr {
        return source.all_columns.iter().map(|(_, own)| own.unique_id).find(|id| *id == column.unique_id);
    }
    let sorts_alike = |own: &ComputedColumn| {
        let (value, column) = (expr.field_type_ref(), &own.column.field_type);
        value.collation == column.collation && value.elements == column.elements
    };
    // The rows that a transaction has written are merged by stored columns.
    let mut computed = source.computed.iter().filter(|_| !source.dirty);
    computed
        .find(|own| gives_same_values(&own.expr, expr) && is_as_indexed(own) && sorts_alike(own))
        .map(|own| own.column.unique_id)
}

/// Whether the index holds the value of the expression unchanged.
fn is_as_indexed(computed: &ComputedColumn) -> bool {
    let (value, column) = (computed.expr.field_type_ref(), &computed.column.field_type);
    // An expression may have more digits than the column keeps.
    let is_rounded = matches!(value.eval_type(), EvalType::Real | EvalType::Decimal)
        && !matches!(&computed.expr, Expr::Function(call) if call.function.name == "column_value");
    !is_rounded && !computed.expr.is_constant() && value.eval_type() == column.eval_type()
}

/// Whether a row can satisfy the conditions with a NULL that the index has neither in its ranges nor in its order.
fn needs_unindexed_nulls(source: &DataSource, computed: &ComputedColumn) -> bool {
    if !computed.has_unindexed_nulls {
        return false;
    }
    let mut conditions = source.conditions.clone();
    name_columns(&mut conditions, &[computed]);
    let column = BTreeSet::from([computed.column.unique_id]);
    !conditions.iter().any(|condition| rejects_nulls(condition, &column))
}

/// Replaces the columns' expressions by the columns; says whether there were any.
fn name_columns(exprs: &mut [Expr], columns: &[&ComputedColumn]) -> bool {
    let mut found = false;
    for expr in exprs {
        if let Some(own) = columns.iter().find(|own| gives_same_values(&own.expr, expr)) {
            *expr = Expr::Column(own.column.clone());
            found = true;
        } else if let Expr::Function(call) = expr {
            found |= deeper(|| name_columns(&mut call.args, columns));
        }
    }
    found
}
