//! Which partition a row is written to.

use std::sync::Arc;

use tidewater_catalog::{Storage, TableInfo};
use tidewater_codec::PhysicalTableId;
use tidewater_expr::{EvalContext, Expr};
use tidewater_types::{Datum, FieldType, SqlMode, TimeZone};

use crate::error::TableError;
use crate::text::datum_text;

/// Finds the partitions of rows.
#[derive(Clone)]
pub struct Partitioner {
    table: Arc<TableInfo>,
    /// The place that rows are being moved to, and not the one that they have.
    is_of_change: bool,
    /// What assigns rows. In these a column's `index` is its offset.
    values: Arc<[Expr]>,
    /// The positions of the partitions that a statement names.
    named: Option<Arc<[usize]>>,
    eval: EvalContext,
    types: Vec<FieldType>,
}

impl Partitioner {
    /// For the table's own partitions, of which the statement names some; `None` if it has none. `values` assign rows:
    /// in them a column's `index` is its offset. Rows come with TIMESTAMPs in `row_zone`.
    pub fn new(
        table: &Arc<TableInfo>,
        values: Arc<[Expr]>,
        named: Option<Arc<[usize]>>,
        row_zone: &TimeZone,
    ) -> Option<Partitioner> {
        table.partition.as_ref()?;
        Some(Self::make(table, false, values, named, row_zone))
    }

    /// For the place that rows are being moved to; `None` if they are not.
    pub fn of_change(
        table: &Arc<TableInfo>,
        values: Arc<[Expr]>,
        row_zone: &TimeZone,
    ) -> Option<Partitioner> {
        table.partition_change.as_ref()?;
        Some(Self::make(table, true, values, None, row_zone))
    }

    fn make(
        table: &Arc<TableInfo>,
        is_of_change: bool,
        values: Arc<[Expr]>,
        named: Option<Arc<[usize]>>,
        row_zone: &TimeZone,
    ) -> Partitioner {
        // All sessions must come to the same partition.
        let eval =
            EvalContext { sql_mode: SqlMode::empty(), time_zone: row_zone.clone(), ..EvalContext::default() };
        let types = table.columns.iter().map(|column| column.field_type.clone()).collect();
        Partitioner { table: Arc::clone(table), is_of_change, values, named, eval, types }
    }

    /// The partition that a row belongs to.
    pub fn physical_table(&self, row: &[Datum]) -> Result<PhysicalTableId, TableError> {
        let info = match (&self.table.partition, &self.table.partition_change) {
            (_, Some(change)) if self.is_of_change => match &change.to {
                Storage::Whole(id) => return Ok(*id),
                Storage::Partitions(info) => info,
            },
            (Some(info), _) => info,
            (None, _) => return Ok(self.table.whole()),
        };
        let mut values = Vec::with_capacity(self.values.len());
        for value in self.values.iter() {
            values.push(value.eval_row(&self.eval, row, &self.types)?);
        }
        let position = info.map(&self.table).and_then(|map| map.locate(&values, &self.eval.time_zone));
        let position = position.filter(|position| !info.definitions[*position].is_closed);
        let Some(position) = position else {
            return Err(self.refusal(row));
        };
        if self.named.as_ref().is_some_and(|named| !named.contains(&position)) {
            return Err(TableError::OutsideOfPartitions);
        }
        Ok(info.definitions[position].id)
    }

    /// The error for a row that no partition takes.
    pub(crate) fn refusal(&self, row: &[Datum]) -> TableError {
        let info = match self.table.partition_change.as_ref().map(|change| &change.to) {
            Some(Storage::Partitions(info)) if self.is_of_change => Some(info),
            _ => self.table.partition.as_ref(),
        };
        let expr = self.values.first().filter(|_| info.is_some_and(|info| info.columns.is_empty()));
        let value = expr.and_then(|expr| {
            Some(datum_text(&expr.eval_row(&self.eval, row, &self.types).ok()?, expr.field_type_ref()))
        });
        TableError::NoPartition { value: value.unwrap_or_else(|| "from column_list".to_owned()) }
    }
}
