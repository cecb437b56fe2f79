//! The choice of a vector index for `ORDER BY distance(column, constant) LIMIT k`.

use tidewater_expr::Expr;
use tidewater_plan::{ScanColumn, SortItem};
use tidewater_types::vector::Metric;

use crate::logical::DataSource;

/// A search for more rows would visit most of a file's graph.
const WANTED_ROWS_MAX: u64 = 2048;

/// The name of the index that finds approximately the first `wanted` rows in this order.
pub(super) fn vector_index<'s>(source: &'s DataSource, by: &[SortItem], wanted: u64) -> Option<&'s str> {
    let Expr::Function(call) = &by.first().filter(|key| !key.desc)?.expr else { return None };
    let metric = Metric::from_function(call.function.name)?;
    let ([Expr::Column(searched), query] | [query, Expr::Column(searched)]) = &call.args[..] else {
        return None;
    };
    if wanted > WANTED_ROWS_MAX || !query.is_constant() {
        return None;
    }
    let (index, ..) = source.table.info.vector_indexes().find(|(_, column, indexed)| {
        let column = source.column(&ScanColumn::Column(column.offset));
        *indexed == metric && column.is_some_and(|column| column.unique_id == searched.unique_id)
    })?;
    let is_in = |names: &[String]| names.iter().any(|name| name == index.name.lower());
    let is_allowed = source.hints.only.as_deref().is_none_or(is_in) && !is_in(&source.hints.ignore);
    (is_allowed && source.hints.sees(index)).then(|| index.name.as_str())
}
