//! The tables over the node's recorders: logs, summaries, Top SQL, table usage and profiles.
//!
//! Statement text can contain private data. In `information_schema`, a user without PROCESS sees only their own
//! statements. `performance_schema` and `mysql` require SELECT, as in MySQL.

mod errors;
mod events;
mod layout;
mod logs;
mod profiles;
mod summaries;
mod table_sizes;
mod table_usage;
mod top_sql;

use std::sync::LazyLock;

use futures::{Stream, stream};
use tidewater_accounts::{Privileges, Rights};
use tidewater_observe::{Recorded, Recorders};
use tidewater_types::{ErrorCode, SqlError};

pub use logs::show_slow;
pub use profiles::{show_profile, show_profiles};

use crate::registry::diagnostic;
use crate::{Privilege, Source, VirtualTable};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let mut tables = summaries::tables();
    tables.extend([logs::slow_query(), table_usage::index_usage(), profiles::table()]);
    tables.extend(top_sql::tables());
    tables.push(errors::table());
    tables.extend(truncatable().iter().map(|(table, _)| table.clone()));
    [diagnostic(tables), vec![table_sizes::table()]].concat()
}

/// Runs TRUNCATE TABLE on this node's copy of a log or summary table. Returns `None` for any other table.
pub fn truncate_recorded(
    recorders: &Recorders,
    privileges: &Privileges,
    database: &str,
    table: &str,
) -> Option<Result<(), SqlError>> {
    let (table, contents) = truncatable()
        .iter()
        .find(|(own, _)| own.schema.eq_ignore_ascii_case(database) && own.name.eq_ignore_ascii_case(table))?;
    if !privileges.on_table(table.schema, &table.name).contains(Rights::DROP) {
        return Some(Err(privileges.table_denied(&table.name, "DROP")));
    }
    recorders.reset(*contents);
    Some(Ok(()))
}

/// The tables outside `information_schema`, each with what TRUNCATE discards.
fn truncatable() -> &'static [(VirtualTable, Recorded)] {
    static TABLES: LazyLock<Vec<(VirtualTable, Recorded)>> = LazyLock::new(|| {
        let summaries = events::tables().into_iter().chain(table_usage::io_waits());
        let summaries = summaries.map(|(table, contents)| (table.requiring(Privilege::Select), contents));
        summaries.chain(logs::mysql_tables()).collect()
    });
    &TABLES
}

/// Advances an iterator that reads files on the blocking pool. Without a log directory it runs in place, which keeps
/// the simulator deterministic.
fn read_files<I>(source: &Source, items: I) -> impl Stream<Item = Result<I::Item, SqlError>> + Send + use<I>
where
    I: Iterator<Item: Send + 'static> + Send + 'static,
{
    let blocks = source.node.recorders.has_directory();
    stream::try_unfold(items, move |mut items| async move {
        let next = move || items.next().map(|item| (item, items));
        if !blocks {
            return Ok(next());
        }
        tokio::task::spawn_blocking(next).await.map_err(|error| {
            SqlError::new(ErrorCode::UnknownError, format!("Failed to read recorded statements: {error}"))
        })
    })
}
