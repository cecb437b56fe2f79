//! Which scans are expected to read the column cache, and what runtime filters save on column scans.
//!
//! Writes remove columns from the cache, so only tables that have not changed since ANALYZE qualify. Tables
//! with a usable columnar replica are priced by `replica` instead.

use tidewater_expr::Expr;
use tidewater_plan::JoinKind;
use tidewater_types::{FieldType, TypeCode};

use super::reader::{Node, Task};
use super::{Optimizer, Required, cost, table_of};
use crate::logical::{DataSource, Logical};
use crate::{PlanError, PushdownTarget};

/// The cached bytes of a row's key, and of each of its values.
const KEY_BYTES: f64 = 16.0;
const VALUE_BYTES: f64 = 8.0;

impl Optimizer<'_> {
    /// Whether a long scan of the table is priced as a scan of cached columns.
    pub(super) fn scans_cache(&self, source: &DataSource) -> bool {
        let (rows, table) = (source.stats.row_count, &source.table_stats);
        rows > cost::ROW_PRICED_MAX
&& !source.allows_columns()
            && !(table.pseudo || source.dirty || self.eval.in_dml)
            && source.lock.is_none()
            && self.vars.pushdown == PushdownTarget::Tidewater
            && self.vars.cop_push_down
            && source.is_unchanged
            // A cached plan would outlast the next write.
            && !self.vars.keep_parameters
            && rows * (KEY_BYTES + VALUE_BYTES * source.columns.len() as f64)
                <= self.vars.cost_factors.column_cache_bytes()
    }

    /// For a join input that is a column scan or its groups: the part of its cost that is spent after runtime filters
    /// have been applied.
    pub(crate) fn cost_after_filters(
        &mut self,
        input: &Logical,
        task: &Task,
    ) -> Result<Option<f64>, PlanError> {
        let is_filtered =
            |source: &DataSource| self.scans_cache(source) || (source.allows_columns() && !source.dirty);
        if !self.looked_up.is_empty() || !table_of(input).is_some_and(is_filtered) {
            return Ok(None);
        }
        let before = |scan: &Task| match &scan.node {
            Node::Reader(reader) if reader.remote_share > 0.0 => scan.cost,
            _ => scan.cost_at_root(),
        };
        let scan = match input {
            Logical::Aggregation(agg) => before(&self.search(&agg.child, &Required::none())?),
            _ => before(task),
        };
        Ok(Some((task.cost_at_root() - scan).max(0.0)))
    }

    /// The cost of a table or its groups, and [`Self::cost_after_filters`].
    pub(crate) fn leaf_costs(&mut self, leaf: &Logical) -> Result<(f64, Option<f64>), PlanError> {
        let task = self.best(leaf, &Required::none())?;
        Ok((task.cost_at_root(), self.cost_after_filters(leaf, &task)?))
    }
}

/// Whether joins build runtime filters for keys of this type.
pub(crate) fn has_runtime_filter(key: &FieldType) -> bool {
    key.is_integer() || matches!(key.code, TypeCode::Date | TypeCode::DateTime)
}

/// Whether a runtime filter on this key can reach a scan.
pub(super) fn is_filtered_key(key: &Expr) -> bool {
    matches!(key, Expr::Column(column) if has_runtime_filter(&column.field_type))
}

/// For the left and the right input: whether rows without a match have no effect on the result.
pub(crate) fn drops_unmatched(kind: JoinKind) -> [bool; 2] {
    [matches!(kind, JoinKind::Inner | JoinKind::Semi | JoinKind::RightOuter), kind != JoinKind::RightOuter]
}
