//! The partitions of a table that a statement works on.
//!
//! Rows are assigned to partitions by *values*: those of some columns, or that of an expression over the row. A reader
//! makes key ranges for each partition that the PARTITION clause and the conditions leave; a row whose values are known
//! is in one of them.

mod prune;

use std::sync::Arc;

use tidewater_catalog::{HandleKind, IndexInfo, PartitionMap, TableInfo};
use tidewater_codec::PhysicalTableId;
use tidewater_expr::{EvalContext, Expr};
use tidewater_types::{Datum, SqlError};

use crate::PlanError;
use crate::physical::{PointAccess, TableSource};

pub use prune::Pruner;

/// How a statement gets at the partitions of a table.
#[derive(Clone, Debug)]
pub struct Partitions {
    /// What assigns rows. The expressions are over *a row of the table*: index = offset.
    pub values: Arc<[Expr]>,
    /// The positions of the partitions that a PARTITION clause names, ascending; `None` without one.
    pub named: Option<Arc<[usize]>>,
    /// What conditions leave of them.
    pub left: PartitionsLeft,
}

/// The partitions in which rows may be that fulfil a statement's conditions.
#[derive(Clone, Debug)]
pub enum PartitionsLeft {
    /// All that are named.
    All,
    /// These, by position, ascending.
    These(Arc<[usize]>),
    /// They depend on parameters or on an outer row.
    Deferred(Arc<Pruner>),
}

impl Partitions {
    /// The positions of the partitions to be read, ascending.
    fn positions(&self, map: &PartitionMap, ctx: &EvalContext) -> Vec<usize> {
        let named = || match &self.named {
            Some(named) => named.to_vec(),
            None => (0..map.count()).collect(),
        };
        match &self.left {
            PartitionsLeft::All => named(),
            PartitionsLeft::These(left) => left.to_vec(),
            PartitionsLeft::Deferred(pruner) => {
                let marks = pruner.marks(map, ctx);
                named().into_iter().filter(|position| marks[*position]).collect()
            }
        }
    }

    /// Whether the PARTITION clause, if there is one, names the partition.
    pub fn includes(&self, position: usize) -> bool {
        self.named.as_ref().is_none_or(|named| named.contains(&position))
    }
}

impl TableSource {
    /// Where the rows are stored that a reader of the table has to look at.
    pub fn physical_tables(&self, ctx: &EvalContext) -> Result<Vec<PhysicalTableId>, PlanError> {
        let (Some(partitions), Some(info)) = (&self.partitions, &self.info.partition) else {
            return Ok(self.info.physical_tables().collect());
        };
        let positions = partitions.positions(partition_map(&self.info)?, ctx);
        Ok(positions.into_iter().map(|position| info.definitions[position].id).collect())
    }

    /// Where the row is stored in which the columns at these offsets have these values; `None` if no partition takes
    /// it, or none that the statement names. The columns must assign rows: see [`TableSource::is_assigned_by`].
    pub fn physical_table_of(
        &self,
        known: &[(usize, Datum)],
        ctx: &EvalContext,
    ) -> Result<Option<PhysicalTableId>, PlanError> {
        let (Some(partitions), Some(info)) = (&self.partitions, &self.info.partition) else {
            return Ok(Some(self.info.whole()));
        };
        let mut values = Vec::with_capacity(partitions.values.len());
        for expr in partitions.values.iter() {
            let expr = expr.clone().map_columns(&mut |column| {
                let value = known.iter().find(|(offset, _)| *offset == column.index).map(|(_, value)| value);
                Expr::Literal { value: value.cloned().unwrap_or(Datum::Null), field_type: column.field_type }
            });
            // No row could be stored with values for which it fails.
            match expr.eval_datum(ctx) {
                Err(tidewater_expr::ExprError::OutOfRange { .. }) => return Ok(None),
                value => values.push(value?),
            }
        }
        let position = partition_map(&self.info)?.locate(&values, ctx.time_zone());
        let position = position.filter(|position| partitions.includes(*position));
        Ok(position.map(|position| info.definitions[position].id))
    }

    /// Whether the values of these columns, given by offset, tell a row's partition.
    pub fn is_assigned_by(&self, offsets: &[usize]) -> bool {
        let Some(partitions) = &self.partitions else { return true };
        let mut is_known = true;
        for expr in partitions.values.iter() {
            expr.columns(&mut |column| is_known &= offsets.contains(&column.index));
        }
        is_known
    }

    /// Whether rows may come from several partitions: then they have no common order.
    pub fn is_read_in_parts(&self) -> bool {
        self.partitions.as_ref().is_some_and(|partitions| self.most_read(partitions) > 1)
    }

    /// The share of the partitions that is read.
    pub fn share_read(&self) -> f64 {
        let Some(partitions) = &self.partitions else { return 1.0 };
        self.most_read(partitions) as f64 / self.info.physical_tables().count().max(1) as f64
    }

    fn most_read(&self, partitions: &Partitions) -> usize {
        match (&partitions.left, &partitions.named) {
            (PartitionsLeft::These(left), _) => left.len(),
            (PartitionsLeft::All | PartitionsLeft::Deferred(_), Some(named)) => named.len(),
            (PartitionsLeft::All | PartitionsLeft::Deferred(_), None) => self.info.physical_tables().count(),
        }
    }

    /// The names of the partitions that are read, for EXPLAIN: `all`, `dual` if there are none.
    pub fn partition_names(&self) -> Option<String> {
        let (partitions, info) = (self.partitions.as_ref()?, self.info.partition.as_ref()?);
        let names = |positions: &[usize]| -> String {
            let names: Vec<_> =
                positions.iter().map(|position| info.definitions[*position].name.as_str()).collect();
            names.join(",")
        };
        Some(match (&partitions.left, &partitions.named) {
            (PartitionsLeft::These(left), _) if left.is_empty() => "dual".to_owned(),
            (PartitionsLeft::These(left), _) if left.len() < info.definitions.len() => names(left),
            (PartitionsLeft::All, Some(named)) => names(named),
            (PartitionsLeft::Deferred(pruner), _) => format!("decided by [{}]", pruner.conditions_text()),
            _ => "all".to_owned(),
        })
    }
}

/// The offsets of the columns whose values a point read has, in the order of its key.
pub fn key_offsets(table: &TableInfo, access: &PointAccess) -> Vec<usize> {
    let of_index = |index: &IndexInfo| index.columns.iter().map(|part| part.offset).collect();
    match (access, table.handle()) {
        (PointAccess::Index(index) | PointAccess::CommonHandle(index), _) => of_index(index),
        (PointAccess::Handle, HandleKind::IntColumn(column)) => vec![column.offset],
        (PointAccess::Handle, HandleKind::Common(_) | HandleKind::RowId) => Vec::new(),
    }
}

/// What assigns the rows of a partitioned table to its partitions.
pub fn partition_map(table: &TableInfo) -> Result<&Arc<PartitionMap>, PlanError> {
    let map = table.partition.as_ref().and_then(|info| info.map(table));
    map.ok_or_else(|| {
        let message = format!("the partitions of table '{}' cannot be read", table.name);
        PlanError::Sql(SqlError::new(tidewater_types::ErrorCode::UnknownError, message))
    })
}
