//! Direct changes to the source's grant tables. The tables here have another layout, so such a change cannot be
//! applied, and skipping it could leave an account with rights that it has lost.

use tidewater_binlog_client::{Image, RowsEvent};
use tidewater_parser::ast::UserName;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::failure::fatal;
use crate::filter::Filter;

/// The tables of MySQL and MariaDB, with the positions of the user and the host of the account that a row is about.
const TABLES: [(&str, usize, usize); 10] = [
    ("user", 1, 0),
    ("global_priv", 1, 0),
    ("global_grants", 0, 1),
    ("db", 2, 0),
    ("tables_priv", 2, 0),
    ("columns_priv", 2, 0),
    ("procs_priv", 2, 0),
    ("role_edges", 3, 2),
    ("roles_mapping", 1, 0),
    ("default_roles", 1, 0),
];
const SET_MEMBERS_MAX: usize = 64;

/// Fails if a change to a table, with its rows if they are logged, may affect a replicated account.
pub(crate) fn check(
    filter: &Filter,
    database: &str,
    table: &str,
    rows: Option<&RowsEvent>,
) -> Result<(), SqlError> {
    let Some(&(_, user, host)) = TABLES.iter().find(|(name, ..)| filter.is_same(name, table)) else {
        return Ok(());
    };
    if !filter.is_same(database, "mysql") || !filter.includes_accounts() {
        return Ok(());
    }
    let is_ignored = |image: &Image| {
        let text = |column: usize| match image.get(column) {
            Some(Some(Datum::Bytes(bytes))) => Some(String::from_utf8_lossy(bytes).into_owned()),
            _ => None,
        };
        text(user)
            .zip(text(host))
            .is_some_and(|(user, host)| !filter.includes_account(&UserName { user, host }))
    };
    // This type accepts the values of every column.
    let any =
        FieldType { elements: vec![String::new(); SET_MEMBERS_MAX].into(), ..FieldType::binary_string() };
    let changes = rows.and_then(|rows| rows.decode(&vec![any; rows.table.column_count()]).ok());
    if changes
        .is_some_and(|changes| changes.iter().all(|row| row.before.iter().chain(&row.after).all(is_ignored)))
    {
        return Ok(());
    }
    Err(fatal(format!(
        "the source has changed mysql.{table} directly; make the same change here with account statements, then skip \
         the transaction"
    )))
}
