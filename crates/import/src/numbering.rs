//! Assigns AUTO_INCREMENT values and hidden row ids in the order of the files.
//!
//! A staged table has no other writer, so the stored counters are raised only once, at the end.

use std::sync::Arc;

use tidewater_catalog::{HandleKind, TableInfo};
use tidewater_schema::BulkTarget;
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_table;
use tidewater_table::{AutoIdKind, TableError};
use tidewater_types::{Datum, SqlError, SqlMode};

use crate::convert::Row;

pub(crate) struct Numbering {
    table: Arc<TableInfo>,
    last_value: u64,
    rows: u64,
    increment: u64,
    offset: u64,
    keeps_zero: bool,
}

impl Numbering {
    pub(crate) fn new(cx: &StatementContext, table: Arc<TableInfo>) -> Self {
        let hot = &cx.vars.hot;
        Self {
            last_value: (table.auto_inc_id as u64).saturating_sub(1),
            table,
            rows: 0,
            increment: hot.auto_increment_increment.max(1),
            offset: hot.auto_increment_offset,
            keeps_zero: hot.sql_mode.contains(SqlMode::NO_AUTO_VALUE_ON_ZERO),
        }
    }

    /// Returns the id of the first of `count` rows, unless they must pass [`Self::number`].
    pub(crate) fn reserve(&mut self, count: usize) -> Option<u64> {
        self.table.auto_increment_column().is_none().then(|| self.take_ids(count))
    }

    fn take_ids(&mut self, count: usize) -> u64 {
        let first = self.rows + 1;
        self.rows += count as u64;
        first
    }

    /// Returns the id of the first row. A generated value is a `UInt` that still needs its column's type.
    pub(crate) fn number(&mut self, rows: &mut [Row]) -> Result<u64, SqlError> {
        let first = self.take_ids(rows.len());
        let Some(column) = self.table.auto_increment_column() else { return Ok(first) };
        let (max, shard) =
            column.auto_random.map_or((u64::MAX, 0), |bits| (bits.counter_max(), bits.shard_of(first)));
        for (_, row) in rows {
            let given = match row[column.offset] {
                Datum::Int(value) => Some(i128::from(value)),
                Datum::UInt(value) => Some(value.into()),
                Datum::Float(value) => Some(value.ceil() as i128),
                Datum::Double(value) => Some(value.ceil() as i128),
                _ => None,
            };
            if let Some(value) = given.filter(|value| *value != 0 || self.keeps_zero) {
                self.last_value = self.last_value.max(u64::try_from(value).unwrap_or(0) & max);
                continue;
            }
            let step =
                (self.offset + self.increment - 1 - self.last_value % self.increment) % self.increment + 1;
            let next = self.last_value.checked_add(step).filter(|next| *next <= max);
            self.last_value = next.ok_or_else(|| from_table(TableError::AutoIncrementExhausted))?;
            row[column.offset] = Datum::UInt(shard + self.last_value);
        }
        Ok(first)
    }

    pub(crate) async fn store(&self, cx: &StatementContext, target: &BulkTarget) -> Result<(), SqlError> {
        let row_ids = if matches!(self.table.handle(), HandleKind::RowId) { self.rows } else { 0 };
        for (kind, last) in
            [(AutoIdKind::of_column(&self.table), self.last_value), (AutoIdKind::RowId, row_ids)]
        {
            if last > 0 {
                let counter = cx.services.auto_ids.counter(target.database.id, self.table.id, kind);
                if kind != AutoIdKind::RowId {
                    tidewater_schema::configure_auto_increment(&cx.services, &self.table, &counter);
                }
                counter.rebase(last).await.map_err(from_table)?;
            }
        }
        Ok(())
    }
}
