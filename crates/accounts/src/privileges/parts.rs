//! Rights on single columns and routines: `mysql.columns_priv` and `mysql.procs_priv`.

use std::collections::BTreeMap;

use tidewater_catalog::quote_identifier;
use tidewater_types::{ErrorCode, SqlError};

use super::grants::{line, rights_of_words};
use super::{Privileges, RIGHTS, Rights, grant_rows, read_rows};
use crate::infoschema::Row;
use crate::session::Session;

/// A row of either table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartGrant {
    pub(crate) user: String,
    pub(crate) host: String,
    /// Database, table and column; or database, routine and `FUNCTION` or `PROCEDURE`.
    pub(crate) path: [String; 3],
    pub(crate) rights: Rights,
}

/// Where such grants are kept.
pub(crate) struct PartTable {
    pub(crate) name: &'static str,
    pub(crate) path: [&'static str; 3],
    pub(crate) rights: &'static str,
}

pub(crate) const COLUMNS_PRIV: PartTable =
    PartTable { name: "columns_priv", path: ["DB", "Table_name", "Column_name"], rights: "Column_priv" };
pub(crate) const PROCS_PRIV: PartTable =
    PartTable { name: "procs_priv", path: ["DB", "Routine_name", "Routine_type"], rights: "Proc_priv" };

impl PartTable {
    pub(crate) fn definition(&self) -> String {
        let (Self { name, rights, .. }, key) = (self, self.path.join(", "));
        let path = self.path.map(|column| format!("{column} CHAR(64) NOT NULL")).join(", ");
        format!(
            "CREATE TABLE IF NOT EXISTS mysql.{name} (Host CHAR(255) NOT NULL, User CHAR(32) NOT NULL, {path}, \
             `Timestamp` TIMESTAMP NULL DEFAULT CURRENT_TIMESTAMP, {rights} VARCHAR(512) NOT NULL DEFAULT '', \
             PRIMARY KEY (Host, User, {key}))"
        )
    }

    pub(super) async fn read(&self, session: &mut Session) -> Result<Vec<PartGrant>, SqlError> {
        let rows = read_rows(
            session,
            &format!("SELECT User, Host, {}, {} FROM mysql.{}", self.path.join(", "), self.rights, self.name),
        )
        .await?;
        let grant = |[user, host, path @ .., rights]: [String; 6]| PartGrant {
            user,
            host,
            path,
            rights: rights_of_words(&rights),
        };
        Ok(rows.into_iter().filter_map(|row| row.try_into().ok()).map(grant).collect())
    }
}

impl PartGrant {
    /// Whether its path begins so.
    pub(crate) fn is_under(&self, path: &[&str]) -> bool {
        self.path.iter().zip(path).all(|(own, name)| {
            own.chars().flat_map(char::to_lowercase).eq(name.chars().flat_map(char::to_lowercase))
        })
    }
}

impl Rights {
    pub(crate) const COLUMN: Self =
        Self::SELECT.union(Self::INSERT).union(Self::UPDATE).union(Self::REFERENCES);
    pub(crate) const ROUTINE: Self = Self::EXECUTE.union(Self::ALTER_ROUTINE);
}

impl Privileges {
    /// What is held on some column of a database or a table, or on one column.
    pub(crate) fn on_columns(&self, path: &[&str]) -> Rights {
        self.under(&self.accounts.columns, path)
    }

    /// What is held on some routine of a database, or on one routine.
    pub(crate) fn on_routines(&self, path: &[&str]) -> Rights {
        self.under(&self.accounts.routines, path)
    }

    fn under(&self, grants: &[PartGrant], path: &[&str]) -> Rights {
        grants
            .iter()
            .filter(|grant| self.counts(&grant.user, &grant.host) && grant.is_under(path))
            .map(|grant| grant.rights)
            .collect()
    }

    /// What may be done with a column, by grants of any level.
    pub(crate) fn on_column(&self, database: &str, table: &str, column: &str) -> Rights {
        let of_all =
            if crate::infoschema::is_virtual_database(database) { Rights::SELECT } else { Rights::empty() };
        (of_all | self.on_table(database, table) | self.on_columns(&[database, table, column]))
            & Rights::COLUMN
    }

    /// 1143 unless the account has the right on the column.
    pub(crate) fn check_column(
        &self,
        [database, table, column]: [&str; 3],
        right: Rights,
    ) -> Result<(), SqlError> {
        if self.on_column(database, table, column).contains(right) {
            return Ok(());
        }
        let (user, host) = self.account.clone().unwrap_or_default();
        Err(SqlError::with(
            ErrorCode::ColumnaccessDeniedError,
            &[&right.names().join(","), &user, &host, &column, &table],
        ))
    }

    pub(crate) fn column_privilege_rows(&self) -> Vec<Row> {
        let visible =
            self.accounts.columns.iter().filter(|grant| self.sees_grants_of(&grant.user, &grant.host));
        visible
            .flat_map(|grant| {
                grant_rows(
                    &grant.user,
                    &grant.host,
                    &grant.path.each_ref().map(String::as_str),
                    grant.rights,
                    None,
                )
            })
            .collect()
    }
}

/// SHOW GRANTS: a line for each table.
pub(super) fn column_lines<'g>(grants: impl Iterator<Item = &'g PartGrant>, who: &str) -> Vec<String> {
    let mut tables = BTreeMap::<_, BTreeMap<_, Rights>>::new();
    for grant in grants {
        *tables
            .entry(object(grant))
            .or_default()
            .entry(quote_identifier(&grant.path[2], '`'))
            .or_default() |= grant.rights;
    }
    let lines = tables.into_iter().map(|(table, columns)| {
        let lists = RIGHTS.iter().filter_map(|(right, name, _)| {
            let names: Vec<_> = columns
                .iter()
                .filter(|(_, rights)| rights.contains(*right))
                .map(|(name, _)| name.as_str())
                .collect();
            (!names.is_empty()).then(|| format!("{name} ({})", names.join(", ")))
        });
        format!("GRANT {} ON {table} TO {who}", lists.collect::<Vec<_>>().join(", "))
    });
    lines.collect()
}

pub(super) fn routine_line(grant: &PartGrant, who: &str) -> String {
    line(grant.rights, Rights::all(), &format!("{} {}", grant.path[2], object(grant)), who)
}

fn object(grant: &PartGrant) -> String {
    format!("{}.{}", quote_identifier(&grant.path[0], '`'), quote_identifier(&grant.path[1], '`'))
}
