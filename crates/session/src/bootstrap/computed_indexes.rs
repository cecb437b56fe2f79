//! Migrates indexes on expressions and virtual columns after function results have been corrected.
//!
//! Such an index stores values that its rows do not. An entry computed by an earlier release would make queries miss
//! its row, and would not be removed with it.

use std::sync::Arc;

use tidewater_catalog::{IndexInfo, quote_identifier};
use tidewater_types::SqlError;

use crate::database::Database;
use crate::session::system_sql::read_rows;

/// The system tables version from which function results are the current ones.
pub(super) const CURRENT_SINCE: i64 = 6;

/// Replaces outdated entries. It can be repeated after an interruption.
pub(super) async fn recompute(database: &Arc<Database>) -> Result<(), SqlError> {
    let (schema, mut session) = (database.schema(), database.internal_session()?);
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
    for index in targets {
        tracing::info!(?index, "recomputing an expression index for the upgrade");
        read_rows(&mut session, &format!("ADMIN CLEANUP INDEX {index}")).await?;
        read_rows(&mut session, &format!("ADMIN RECOVER INDEX {index}")).await?;
        // Corrected values can collide in a unique index. Only a running server lets the operator resolve that.
        if let Err(error) = session.query(&format!("ADMIN CHECK INDEX {index}")).await {
            tracing::error!(
                ?index,
                ?error,
                "index is incomplete after the upgrade: drop it and create it again"
            );
        }
    }
    session.close().await;
    Ok(())
}
