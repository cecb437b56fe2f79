//! The database inside a program: SQL layer, transactional store and placement driver wired by function calls.
//!
//! Sits above `session`, `kv`, `pd` and `txn`, and below the programs. [`Database`] opens a folder or memory, a
//! [`Connection`] runs statements, [`Rows`] come out as Rust types or as Arrow batches. [`blocking`] has the same
//! without `async`.
//!
//! ```
//! # #[tokio::main(flavor = "multi_thread")]
//! # async fn main() -> Result<(), tidewater_embedded::Error> {
//! let database = tidewater_embedded::Database::open_in_memory().await?;
//! let mut connection = database.connect()?;
//! connection.execute("CREATE TABLE test.item (id INT PRIMARY KEY, name VARCHAR(20))", ()).await?;
//!
//! let mut transaction = connection.transaction().await?;
//! transaction.execute("INSERT INTO test.item VALUES (?, ?)", (1, "anchor")).await?;
//! transaction.commit().await?;
//!
//! let name: Option<String> = connection.query_one("SELECT name FROM test.item WHERE id = ?", (1,)).await?;
//! assert_eq!(name.as_deref(), Some("anchor"));
//! # Ok(())
//! # }
//! ```
//!
//! # Invariants
//! * **A folder is opened by one process at a time**, and by one [`Database`] in it; a second one is refused.
//! * **The folder is never deleted or rewritten because it cannot be read**: opening fails with the reason.
//! * **No sockets here**: `tidewater-server` serves clients of other processes.

mod arrow_table;
mod batches;
pub mod blocking;
pub mod changes;
mod connection;
mod direct;
mod directory;
mod encryption;
mod error;
#[doc(hidden)]
pub mod internal;
mod memory;
mod open;
mod parameters;
mod rows;
mod template;
mod transaction;
mod values;

pub use arrow::record_batch::RecordBatch;
pub use connection::Connection;
pub use directory::DataDirectory;
pub use encryption::EncryptedDirectory;
pub use error::Error;
pub use memory::{MemoryLimitError, set_memory_limit};
pub use open::{Database, KeyValueStore, OpenError, OpenOptions};
pub use parameters::{Parameters, ToValue};
pub use rows::{ColumnKey, Row, Rows};
pub use tidewater_chunk::Chunk;
pub use tidewater_session::{
    Extensions, NewDatabase, OkResult, RecordSet, ResultField, Session, StatementResult, extensions,
};
pub use tidewater_types::{Datum, Decimal, Duration, ErrorCode, FieldType, Json, SqlError, Time};
pub use transaction::Transaction;
pub use values::{FromRow, FromValue, Mismatch};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
