//! Partitions that a statement need not read. A table is estimated by the statistics of those that are left.
//!
//! The optimizer prunes again, for conditions that later rules add and for those whose values only execution knows.

use std::sync::Arc;

use tidewater_catalog::IndexInfo;
use tidewater_expr::{EvalContext, Expr};
use tidewater_plan::{Partitions, PartitionsLeft, Pruner, ScanColumn, TableSource, partition_map};
use tidewater_stats::TableStats;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::binder::gives_same_values;
use crate::expr_tools::{is_deferred, visit};
use crate::logical::{DataSource, Logical};

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    match &mut plan {
        Logical::DataSource(source) => {
            if let Some(left @ PartitionsLeft::These(_)) = source.partitions_left(cx.eval)? {
                **source = source.reading(left);
            }
        }
        other => apply_below(other, cx, apply)?,
    }
    Ok(plan)
}

impl DataSource {
    /// The source with the partitions that its conditions leave; `None` if it has none, or they leave all.
    pub(crate) fn pruned(&self, eval: &EvalContext) -> Result<Option<DataSource>, PlanError> {
        Ok(self.partitions_left(eval)?.map(|left| self.reading(left)))
    }

    /// The share of the rows that its statistics describe which lies in the partitions that are read.
    pub(crate) fn share_read(&self) -> f64 {
        if Arc::ptr_eq(&self.stats, &self.table_stats) { self.table.share_read() } else { 1.0 }
    }

    /// The statistics of what an index leads to: a global one has the entries of all partitions.
    pub(crate) fn stats_of(&self, index: Option<&IndexInfo>) -> &TableStats {
        if index.is_some_and(|index| index.global) { &self.table_stats } else { &self.stats }
    }

    fn partitions_left(&self, eval: &EvalContext) -> Result<Option<PartitionsLeft>, PlanError> {
        let Some(partitions) = &self.table.partitions else { return Ok(None) };
        let mut is_known = true;
        let values = partitions.values.iter().map(|value| {
            value.clone().map_columns(&mut |column| match self.column(&ScanColumn::Column(column.index)) {
                Some(own) => Expr::Column(own.clone()),
                None => {
                    // Conditions name what a virtual column is computed from.
                    is_known = false;
                    Expr::Column(column)
                }
            })
        });
        let values: Vec<Expr> = values.map(|value| self.as_in_conditions(value)).collect();
        let Some(pruner) = Pruner::new(values, &self.conditions).filter(|_| is_known) else {
            return Ok(partitions.named.clone().map(PartitionsLeft::These));
        };
        if pruner.conditions().iter().any(is_deferred) {
            return Ok(Some(PartitionsLeft::Deferred(Arc::new(pruner))));
        }
        let marks = pruner.marks(partition_map(&self.table.info)?, eval);
        let is_left = |position: &usize| marks[*position] && partitions.includes(*position);
        Ok(Some(PartitionsLeft::These((0..marks.len()).filter(is_left).collect())))
    }

    /// A partition expression as a condition repeats it, with the collations of the session instead of the table's.
    fn as_in_conditions(&self, mut value: Expr) -> Expr {
        for condition in &self.conditions {
            visit(condition, &mut |part| {
                if matches!(part, Expr::Function(_)) && gives_same_values(part, &value) {
                    value = part.clone();
                }
            });
        }
        value
    }

    fn reading(&self, left: PartitionsLeft) -> DataSource {
        let defined = self.table.info.partitions();
        let stats = match &left {
            PartitionsLeft::These(left) if left.len() < defined.len() => {
                self.table_stats.of_partitions(left.iter().map(|position| defined[*position].id))
            }
            _ => None,
        };
        let partitions =
            self.table.partitions.as_deref().map(|all| Arc::new(Partitions { left, ..all.clone() }));
        let table = TableSource { partitions, ..self.table.clone() };
        DataSource { table, stats: stats.unwrap_or_else(|| Arc::clone(&self.stats)), ..self.clone() }
    }
}
