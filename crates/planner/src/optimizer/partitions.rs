//! Partitions that a statement need not read.

use std::sync::Arc;

use tidewater_expr::Expr;
use tidewater_plan::{Partitions, PartitionsLeft, Pruner, partition_map};
use tidewater_plan::{ScanColumn, TableSource};

use super::Optimizer;
use crate::PlanError;
use crate::expr_tools::is_deferred;
use crate::logical::DataSource;

impl Optimizer<'_> {
    /// The source with the partitions that its conditions leave; `None` if it has none, or they leave all.
    pub(super) fn pruned(&self, source: &DataSource) -> Result<Option<DataSource>, PlanError> {
        let Some(partitions) = &source.table.partitions else { return Ok(None) };
        let mut is_known = true;
        let values = partitions.values.iter().map(|value| {
            value.clone().map_columns(&mut |column| match source.column(&ScanColumn::Column(column.index)) {
                Some(own) => Expr::Column(own.clone()),
                None => {
                    // Conditions name what a virtual column is computed from.
                    is_known = false;
                    Expr::Column(column)
                }
            })
        });
        let values: Vec<Expr> = values.collect();
        let Some(pruner) = Pruner::new(values, &source.conditions).filter(|_| is_known) else {
            return Ok(None);
        };
        let left = if pruner.conditions().iter().any(is_deferred) {
            PartitionsLeft::Deferred(Arc::new(pruner))
        } else {
            let marks = pruner.marks(partition_map(&source.table.info)?, self.eval);
            let is_left = |position: &usize| marks[*position] && partitions.includes(*position);
            PartitionsLeft::These((0..marks.len()).filter(is_left).collect())
        };
        let partitions = Some(Arc::new(Partitions { left, ..Partitions::clone(partitions) }));
        let table = TableSource { partitions, ..source.table.clone() };
        Ok(Some(DataSource { table, ..source.clone() }))
    }
}
