//! The order between a [`DefinitionLock`] and table locks.
//!
//! The holder of a definition lock may wait for table locks and for the claims of writers. A statement therefore has no
//! claim while it waits for one, and does not keep one on a table whose LOCK TABLES holder may want to alter it.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_codec::TableId;
use tidewater_ddl::internal::DefinitionLock;
use tidewater_locks::{Admission, Mode, Tables};
use tidewater_statement::error::from_ddl;
use tidewater_types::{ErrorCode, SqlError, on_heap};

use super::Session;
use crate::table_locks::{add_tables, lock_waiter};

pub(super) async fn acquire(
    session: &mut Session,
    changed: &[Arc<TableInfo>],
    related: &[Arc<TableInfo>],
) -> Result<DefinitionLock, SqlError> {
    let Session { env, transaction, .. } = session;
    if transaction.metadata_locks().is_some() {
        // The holder's job would wait for this session's transaction.
        on_heap(|| transaction.commit(env)).await?;
    }
    env.process.release_query_locks();
    let holds_tables = !transaction.table_locks.is_empty();
    let (schema, mut wanted) = (env.db.schema(), Tables::new());
    // LOCK TABLES need not name the parents of its tables.
    for (tables, mode) in [(if holds_tables { &[] } else { related }, Mode::Read), (changed, Mode::Write)] {
        add_tables(&mut wanted, &schema, tables.iter().map(|table| table.id), mode);
    }
    let (all, related) = (table_ids(changed.iter().chain(related)), table_ids(related.iter()));
    loop {
        drop(transaction.enter_tables(env, &wanted).await?);
        let lock = lock_waiter(env).lock_definitions(&all, &related, holds_tables).await?;
        let is_free = || {
            let admission =
                transaction.table_locks.try_enter(&env.db.locks, env.process.id, &wanted, &[], None);
            admission.map(|admission| matches!(admission, Admission::Entered(_)))
        };
        if env.internal || is_free()? {
            return Ok(lock);
        }
    }
}

/// Fails if another statement may have changed the tables since the last job of this one.
pub(super) async fn confirm(lock: &DefinitionLock) -> Result<(), SqlError> {
    if !lock.is_lost().await.map_err(from_ddl)? {
        return Ok(());
    }
    let message = "this node missed its lease and lost the lock on the table's definition; \
                   some of the statement's changes may remain, so check them with SHOW CREATE TABLE";
    Err(SqlError::new(ErrorCode::UnknownError, message))
}

pub(super) fn table_ids<'t>(tables: impl Iterator<Item = &'t Arc<TableInfo>>) -> BTreeSet<TableId> {
    let mut ids = BTreeSet::new();
    ids.extend(tables.map(|table| table.id));
    ids
}
