//! INSERT, REPLACE, UPDATE, DELETE and locking reads: from a plan to the writes and locks of a transaction.
//!
//! Sits above `table`, `distsql` and `statement`, and below `session`, which implements [`WriteSession`].
//!
//! # Invariants
//! * **A statement that fails undoes only itself.** Nothing here begins, commits or rolls back a transaction.
//! * **Every row change passes through one function**, which also counts it, including the changes of cascades.
//! * **No statement sees the placeholder of a large value**, provided that its caller loads
//!   [omitted values](WriteTransaction::has_omitted_values) first.
//! * **A nested statement neither moves `for_update_ts` nor retries.** Its conflict restarts the calling statement.
//! * **Memory does not grow with the number of rows**, provided that the transaction can spill. `source` streams or
//!   stores the input, and `key_set` holds the keys that must be remembered.
//!
//! # Tour
//! [`write()`] and [`read_locking`] repeat a statement until it meets no conflict. `insert`, `update` and `delete` loop
//! over its rows, which [`RowMaker`] builds. `writer` passes them to the [`WriteTransaction`] and to `foreign_keys`.
//! Operators send lock requests to a [`LockList`], and calls of stored functions to [`Calls`]. A statement that names
//! a unique key has no operators: `changes` finds the row to change, and [`KeyQuery`] the row to return. Both read
//! through `locked_row`. `duplicate` turns a key that a store has refused into MySQL's error.

mod call_order;
mod calls;
mod changes;
mod contention;
mod counts;
mod delete;
mod duplicate;
mod error;
mod execute;
mod existing;
mod finder;
mod foreign_keys;
mod images;
mod incomplete_rows;
mod insert;
mod key_query;
mod key_set;
mod large_values;
mod layout;
mod locked_row;
mod operators;
mod plans;
mod row;
mod row_locks;
mod session;
mod source;
mod stored_rows;
mod transaction;
mod update;
mod view_checks;
mod writer;
mod written_as;
mod written_rows;

#[cfg(test)]
mod tests;

pub use calls::{Call, CallFunction, CallSender, Calls, Host};
pub use contention::Contention;
pub use counts::{Counts, RowChanges, TableChanges};
pub use error::DmlError;
pub use execute::{Effects, read_locking, write};
pub use images::{ImageChange, OnMismatch, RowImage, apply_images};
pub use insert::InsertTarget;
pub use key_query::KeyQuery;
pub use layout::layout_of;
pub use operators::{Hooks, Operators};
pub use plans::reaches_other_rows;
pub use row::RowMaker;
pub use row_locks::{LockList, LockRows};
pub use session::{Scope, WriteContext, WriteSession};
pub use source::read_rows;
pub use stored_rows::RowsRead;
pub use transaction::{UndoPoint, WriteTransaction};
pub use written_rows::WrittenRows;

/// Items that only other Tidewater crates use. They are not part of the stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::execute::store_locking;
    pub use crate::foreign_keys::lock_parents;
    pub use crate::insert::{LoadStage, continue_at_line, load_target};
    pub use crate::row_locks::ExclusiveTables;
    pub use crate::stored_rows::{RowFile, StoredRows};
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
