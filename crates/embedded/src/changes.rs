//! Committed transactions and schema changes as a typed stream. It does not need the binary log.
//!
//! ```
//! use tidewater_embedded::changes::{Event, TypedChange};
//!
//! # async fn example(database: tidewater_embedded::Database) -> Result<(), Box<dyn std::error::Error>> {
//! let mut changes = database.changes(None).await?;
//! loop {
//!     match changes.next().await? {
//!         Event::Row(row) if row.table.name() == "orders" => println!("{:?}", row.new_value::<i64>("id")?),
//!         Event::Resolved(position) => println!("a new stream can resume after {position}"),
//!         _ => {}
//!     }
//! }
//! # }
//! ```

pub use tidewater_cdc::{ChangeStream, Event, FeedError, RowChange, SchemaChange, Table};

use crate::{Database, Datum, Error, FromValue};

impl Database {
    /// Streams what commits after a resolved timestamp, by default from now on. The timestamp must be within
    /// `tidb_gc_life_time`. An open stream holds back garbage collection for at most `tidb_gc_max_wait_time`.
    ///
    /// Large transactions are sorted in `tmpdir`, within the current value of `tidewater_tmp_storage_quota`.
    pub async fn changes(&self, after: Option<u64>) -> Result<ChangeStream, FeedError> {
        let consumer = format!("tidewater-changes-{}", self.client().current_timestamp().await?);
        let spilling = self.sql().services().variables.spilling();
        let (directory, quota) = spilling.unwrap_or_else(|| (std::env::temp_dir().into(), u64::MAX));
        let mut stream =
            ChangeStream::open(self.client().clone(), &consumer, after.map(Into::into), directory).await?;
        tidewater_cdc::internal::limit_spill(&stream, quota);
        let functions = tidewater_session::internal::extension_functions(self.sql());
        tidewater_cdc::internal::set_extension_functions(&mut stream, functions.to_vec());
        Ok(stream)
    }
}

/// Reads the columns of a [`RowChange`] by name, as Rust types.
pub trait TypedChange {
    /// The value before the change, or `None` for an insert.
    fn old_value<T: FromValue>(&self, column: &str) -> Result<Option<T>, Error>;

    /// The value after the change, or `None` for a delete.
    fn new_value<T: FromValue>(&self, column: &str) -> Result<Option<T>, Error>;
}

impl TypedChange for RowChange {
    fn old_value<T: FromValue>(&self, column: &str) -> Result<Option<T>, Error> {
        self.before.as_ref().map(|row| value(&self.table, row, column)).transpose()
    }

    fn new_value<T: FromValue>(&self, column: &str) -> Result<Option<T>, Error> {
        self.after.as_ref().map(|row| value(&self.table, row, column)).transpose()
    }
}

fn value<T: FromValue>(table: &Table, row: &[Datum], name: &str) -> Result<T, Error> {
    let found = table.columns().zip(row).find(|(column, _)| column.name.matches(name));
    let (column, value) = found.ok_or_else(|| Error::NoColumn(format!("`{name}`")))?;
    crate::rows::typed(name, value.clone(), &column.field_type)
}
