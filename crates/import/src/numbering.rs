//! Assigns AUTO_INCREMENT values and hidden row ids in the order of the files.
//!
//! A staged table has no other writer, so the stored counters are raised only once, at the end. An append takes its
//! numbers from the table's counters, batch by batch.

use std::sync::Arc;

use tidewater_catalog::{HandleKind, InfoSchema, TableInfo};
use tidewater_codec::DbId;
use tidewater_schema::BulkTarget;
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_table;
use tidewater_table::{AutoId, AutoIdKind, TableError};
use tidewater_types::{Datum, SqlError, SqlMode};

use crate::append::altered;
use crate::convert::Row;

pub(crate) struct Numbering {
    table: Arc<TableInfo>,
    /// Both are absent for a staged table.
    shared_values: Option<Arc<AutoId>>,
    shared_row_ids: Option<Arc<AutoId>>,
    last_value: u64,
    rows: u64,
    increment: u64,
    offset: u64,
    keeps_zero: bool,
}

impl Numbering {
    /// For a staged table.
    pub(crate) fn alone(cx: &StatementContext, table: Arc<TableInfo>) -> Self {
        let hot = &cx.vars.hot;
        Self {
            last_value: (table.auto_inc_id as u64).saturating_sub(1),
            table,
            shared_values: None,
            shared_row_ids: None,
            rows: 0,
            increment: hot.auto_increment_increment.max(1),
            offset: hot.auto_increment_offset,
            keeps_zero: hot.sql_mode.contains(SqlMode::NO_AUTO_VALUE_ON_ZERO),
        }
    }

    /// For a table that other sessions write to.
    pub(crate) fn shared(
        cx: &StatementContext,
        schema: &InfoSchema,
        table: Arc<TableInfo>,
    ) -> Result<Self, SqlError> {
        let database = schema.located_table(table.id).and_then(|(name, _)| schema.database(name.lower()));
        let database = database.ok_or_else(|| altered(&table))?.id;
        let of = |kind| counter(cx, database, &table, kind);
        let shared_values = table.auto_increment_column().map(|_| of(AutoIdKind::of_column(&table)));
        let shared_row_ids = matches!(table.handle(), HandleKind::RowId).then(|| of(AutoIdKind::RowId));
        Ok(Self { shared_values, shared_row_ids, ..Self::alone(cx, table) })
    }

    /// Whether the rows must pass [`Self::number`].
    pub(crate) fn needs_rows(&self) -> bool {
        self.table.auto_increment_column().is_some()
    }

    /// Returns the id of the first of `count` rows.
    pub(crate) async fn take_ids(&mut self, count: usize) -> Result<u64, SqlError> {
        if let Some(counter) = self.shared_row_ids.as_ref().filter(|_| count > 0) {
            let max = self.table.row_id_sharding().map_or(i64::MAX as u64, |bits| bits.counter_max());
            return counter.next(count as u64, 1, 1, max).await.map_err(from_table);
        }
        let first = self.rows + 1;
        self.rows += count as u64;
        Ok(first)
    }

    /// Returns the id of the first row. A generated value is a `UInt` that still needs its column's type.
    pub(crate) async fn number(&mut self, rows: &mut [Row]) -> Result<u64, SqlError> {
        let first = self.take_ids(rows.len()).await?;
        let Some(column) = self.table.auto_increment_column() else { return Ok(first) };
        let (max, shard) =
            column.auto_random.map_or((u64::MAX, 0), |bits| (bits.counter_max(), bits.shard_of(first)));
        let (mut given_max, mut missing) = (0, Vec::new());
        for row in rows.iter_mut().filter_map(|row| row.values.as_mut().ok()) {
            let given = match row[column.offset] {
                Datum::Int(value) => Some(i128::from(value)),
                Datum::UInt(value) => Some(value.into()),
                Datum::Float(value) => Some(value.ceil() as i128),
                Datum::Double(value) => Some(value.ceil() as i128),
                _ => None,
            };
            if let Some(value) = given.filter(|value| *value != 0 || self.keeps_zero) {
                given_max = given_max.max(u64::try_from(value).unwrap_or(0) & max);
                self.last_value = self.last_value.max(given_max);
            } else if self.shared_values.is_some() {
                missing.push(&mut row[column.offset]);
            } else {
                let step = (self.offset + self.increment - 1 - self.last_value % self.increment)
                    % self.increment
                    + 1;
                let next = self.last_value.checked_add(step).filter(|next| *next <= max);
                self.last_value = next.ok_or_else(|| from_table(TableError::AutoIncrementExhausted))?;
                row[column.offset] = Datum::UInt(shard + self.last_value);
            }
        }
        let Some(counter) = &self.shared_values else { return Ok(first) };
        if given_max > 0 {
            counter.rebase(given_max).await.map_err(from_table)?;
        }
        if !missing.is_empty() {
            let start = counter
                .next(missing.len() as u64, self.increment, self.offset, max)
                .await
                .map_err(from_table)?;
            for (position, value) in (0..).zip(missing) {
                *value = Datum::UInt(shard + start + position * self.increment);
            }
        }
        Ok(first)
    }

    pub(crate) async fn store(&self, cx: &StatementContext, target: &BulkTarget) -> Result<(), SqlError> {
        let row_ids = if matches!(self.table.handle(), HandleKind::RowId) { self.rows } else { 0 };
        for (kind, last) in
            [(AutoIdKind::of_column(&self.table), self.last_value), (AutoIdKind::RowId, row_ids)]
        {
            if last > 0 {
                counter(cx, target.database.id, &self.table, kind).rebase(last).await.map_err(from_table)?;
            }
        }
        Ok(())
    }
}

fn counter(cx: &StatementContext, database: DbId, table: &TableInfo, kind: AutoIdKind) -> Arc<AutoId> {
    let counter = cx.services.auto_ids.counter(database, table.id, kind);
    if kind != AutoIdKind::RowId {
        tidewater_schema::configure_auto_increment(&cx.services, table, &counter);
    }
    counter
}
