//! Migrates indexes on expressions and virtual columns after function results have been corrected.
//!
//! Such an index stores values that its rows do not. An entry computed by an earlier release would make queries miss
//! its row, and would not be removed with it.

use std::sync::Arc;

use tidewater_catalog::{IndexInfo, quote_identifier};
use tidewater_types::internal::outage::is_outage;
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

use crate::database::Database;
use crate::session::Session;
use crate::session::system_sql::read_rows;

/// The system tables version from which the repair waits for finalization. Until then, release 0.1.1 can write entries.
pub(super) const DEFERRED_SINCE: i64 = 6;

const INCOMPLETE: ErrorDefinition = ErrorDefinition::new(
    1105,
    b"HY000",
    "Index %s is incomplete after the upgrade; drop it and create it again: %s",
);

/// Replaces outdated entries, and fails on any error but an inconsistency that remains. It can be repeated.
pub(super) async fn recompute(database: &Arc<Database>) -> Result<(), SqlError> {
    let mut session = database.internal_session()?;
    for index in computed_indexes(database) {
        replace_entries(&mut session, &index).await?;
        // Corrected values can collide in a unique index. Only a running server lets the operator resolve that.
        match check(&mut session, &index).await {
            Ok(()) => {}
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => drop(incomplete(&index, &error)),
        }
    }
    session.close().await;
    Ok(())
}

/// Like [`recompute`] for a database in use, where one index must not block the upgrade. Returns a message for each
/// index that it could not repair.
pub(crate) async fn recompute_online(database: &Arc<Database>) -> Result<Vec<SqlError>, SqlError> {
    let (mut session, mut failures) = (database.internal_session()?, Vec::new());
    for index in computed_indexes(database) {
        // Most indexes are intact, and a check reads them once instead of three times.
        if check(&mut session, &index).await.is_ok() {
            continue;
        }
        let repaired = match replace_entries(&mut session, &index).await {
            Ok(()) => check(&mut session, &index).await,
            failed => failed,
        };
        match repaired {
            Ok(()) => {}
            // The upgrade must stay unfinished, because only then is the repair repeated.
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => failures.push(incomplete(&index, &error)),
        }
    }
    session.close().await;
    Ok(failures)
}

/// Each index as `ADMIN` statements name it, after its table.
fn computed_indexes(database: &Database) -> Vec<String> {
    let schema = database.schema();
    let quote = |name: &str| quote_identifier(name, '`');
    let mut targets = Vec::new();
    for home in schema.databases() {
        for table in schema.tables(home.name.lower()).filter(|table| !table.id.is_temporary()) {
            let name = format!("{}.{}", quote(home.name.as_str()), quote(table.name.as_str()));
            let is_computed = |index: &&IndexInfo| {
                index.columns.iter().any(|part| table.columns[part.offset].is_virtual_generated())
            };
            let indexes = table.public_indices().filter(is_computed);
            targets.extend(indexes.map(|index| format!("{name} {}", quote(index.name.as_str()))));
        }
    }
    targets
}

async fn replace_entries(session: &mut Session, index: &str) -> Result<(), SqlError> {
    tracing::info!(?index, "recomputing an expression index for the upgrade");
    read_rows(session, &format!("ADMIN CLEANUP INDEX {index}")).await?;
    read_rows(session, &format!("ADMIN RECOVER INDEX {index}")).await.map(drop)
}

async fn check(session: &mut Session, index: &str) -> Result<(), SqlError> {
    read_rows(session, &format!("ADMIN CHECK INDEX {index}")).await.map(drop)
}

/// Whether an error says nothing about the index.
fn is_transient(error: &SqlError) -> bool {
    use ErrorCode::{InfoSchemaChanged, QueryInterrupted};
    is_outage(error.code)
        || [InfoSchemaChanged, QueryInterrupted].map(ErrorCode::number).contains(&error.code)
}

fn incomplete(index: &str, error: &SqlError) -> SqlError {
    tracing::error!(?index, ?error, "index is incomplete after the upgrade: drop it and create it again");
    INCOMPLETE.with(&[&index, &error.message])
}
