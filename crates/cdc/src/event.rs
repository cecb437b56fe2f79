//! What a [`ChangeStream`](crate::ChangeStream) returns.

use std::fmt;
use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_codec::{CommitTs, TimeStamp, physical_key};
use tidewater_table::TableLayout;
use tidewater_types::{Collation, Datum, SqlMode, TimeZone};

use crate::FeedError;

/// An item of the stream. Commit timestamps never decrease, but independent transactions can share one.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Event {
    /// A transaction with at least one row begins.
    Begin(CommitTs),
    /// A row of the current transaction. In this order, the rows violate no unique key.
    Row(RowChange),
    /// The current transaction is complete.
    Commit,
    /// A schema change, between transactions.
    Schema(SchemaChange),
    /// Everything up to this timestamp has been returned. A new stream can resume here.
    Resolved(TimeStamp),
}

/// The net effect of a transaction on one row. Values follow [`Table::columns`]; TIMESTAMP values are in UTC.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RowChange {
    /// The table as it was defined at the commit.
    pub table: Arc<Table>,
    /// The previous row, or `None` for an insert.
    pub before: Option<Vec<Datum>>,
    /// The new row, or `None` for a delete.
    pub after: Option<Vec<Datum>>,
}

/// A statement in MySQL's syntax. It must run with foreign key checks disabled.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SchemaChange {
    /// When the change became visible.
    pub commit_ts: CommitTs,
    /// The database that it concerns.
    pub database: String,
    /// Whether `database` must be the default database. It is false for statements on the database itself.
    pub uses_database: bool,
    /// The statement.
    pub sql: String,
    /// Its `sql_mode`.
    pub sql_mode: SqlMode,
    /// Its `collation_connection`.
    pub collation: Collation,
    /// Its `time_zone`.
    pub time_zone: String,
}

/// One version of a table.
pub struct Table {
    database: String,
    pub(crate) layout: TableLayout,
}

impl Table {
    /// Describes a table of `database`.
    pub fn new(database: &str, info: &Arc<TableInfo>) -> Self {
        Self { database: database.to_owned(), layout: tidewater_ddl::table_layout(info, &TimeZone::utc()) }
    }

    /// The name of its database.
    pub fn database(&self) -> &str {
        &self.database
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.info().name.as_str()
    }

    /// The columns of its rows, including invisible and generated ones.
    pub fn columns(&self) -> impl Iterator<Item = &ColumnInfo> + Clone {
        self.info().public_columns()
    }

    /// Its full definition.
    pub fn info(&self) -> &TableInfo {
        &self.layout.info
    }

    /// Decodes a row with all its columns, including the internal ones.
    pub(crate) fn decode(&self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Vec<Datum>>, FeedError> {
        let Some(value) = value else { return Ok(None) };
        Ok(Some(self.layout.decode_row(&physical_key::decode_row_key(key)?.1, value)?))
    }

    /// Builds a change from rows that have all of [`TableInfo::columns`], removing the internal ones.
    pub fn change(
        self: &Arc<Self>,
        mut before: Option<Vec<Datum>>,
        mut after: Option<Vec<Datum>>,
    ) -> RowChange {
        for row in before.iter_mut().chain(&mut after) {
            let mut columns = self.info().columns.iter();
            row.retain(|_| columns.next().is_some_and(|column| column.state.is_public() && !column.hidden));
        }
        RowChange { table: Arc::clone(self), before, after }
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.name())
    }
}
