//! Reads a snapshot from the grant tables and writes the difference between two snapshots.

mod definitions;
mod tables;

use std::collections::BTreeMap;

use async_trait::async_trait;
use tidewater_types::SqlError;

pub use definitions::{ADDED_USER_COLUMNS, table_definitions};

use crate::Accounts;

/// Runs SQL on the system tables without privilege checks, in one transaction, in strict mode and in UTC.
#[async_trait]
pub trait SystemSql: Send {
    /// Returns the rows of a query as text, with NULL as an empty string.
    async fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>, SqlError>;

    /// Runs a statement with one parameter for each `?`; `None` is NULL.
    async fn execute(&mut self, sql: &str, parameters: &[Option<String>]) -> Result<(), SqlError>;
}

impl Accounts {
    /// Reads the grant tables.
    pub async fn load(sql: &mut dyn SystemSql) -> Result<Self, SqlError> {
        Ok(Self {
            is_security_enhanced: false,
            users: tables::USER.load(sql).await?,
            databases: tables::DB.load(sql).await?,
            tables: tables::TABLES_PRIV.load(sql).await?,
            columns: tables::COLUMNS_PRIV.load(sql).await?,
            routines: tables::PROCS_PRIV.load(sql).await?,
            dynamic: tables::GLOBAL_GRANTS.load(sql).await?,
            roles: tables::ROLE_EDGES.load(sql).await?,
            default_roles: tables::DEFAULT_ROLES.load(sql).await?,
            history: tables::PASSWORD_HISTORY.load(sql).await?,
        })
    }

    /// Writes the rows and columns that differ from `stored`, which was loaded in the same transaction.
    pub async fn save(&self, sql: &mut dyn SystemSql, stored: &Self) -> Result<(), SqlError> {
        let changes = [
            tables::USER.changes(&stored.users, &self.users),
            tables::DB.changes(&stored.databases, &self.databases),
            tables::TABLES_PRIV.changes(&stored.tables, &self.tables),
            tables::COLUMNS_PRIV.changes(&stored.columns, &self.columns),
            tables::PROCS_PRIV.changes(&stored.routines, &self.routines),
            tables::GLOBAL_GRANTS.changes(&stored.dynamic, &self.dynamic),
            tables::ROLE_EDGES.changes(&stored.roles, &self.roles),
            tables::DEFAULT_ROLES.changes(&stored.default_roles, &self.default_roles),
            tables::PASSWORD_HISTORY.changes(&stored.history, &self.history),
        ];
        for (statement, parameters) in changes.concat() {
            sql.execute(&statement, &parameters).await?;
        }
        Ok(())
    }
}

type Row = Vec<Option<String>>;

/// The mapping between a grant table and its records. A row has the key, the values, then the privilege flags.
struct Table<T> {
    name: &'static str,
    key: &'static [&'static str],
    values: &'static [&'static str],
    /// The privileges that have a `Y`/`N` column.
    flags: crate::Rights,
    decode: fn(&mut tables::Fields) -> T,
    encode: fn(&T) -> Row,
}

impl<T: PartialEq> Table<T> {
    fn columns(&self) -> Vec<&'static str> {
        self.key
            .iter()
            .chain(self.values)
            .copied()
            .chain(self.flags.columns().map(|(_, name)| name))
            .collect()
    }

    async fn load(&self, sql: &mut dyn SystemSql) -> Result<Vec<T>, SqlError> {
        let rows =
            sql.query(&format!("SELECT {} FROM mysql.{}", self.columns().join(", "), self.name)).await?;
        Ok(rows.into_iter().map(|row| (self.decode)(&mut tables::Fields(row.into_iter()))).collect())
    }

    /// Returns the statements, with their parameters, that turn `old` into `new`.
    fn changes(&self, old: &[T], new: &[T]) -> Vec<(String, Row)> {
        // Most records are unchanged and need not be encoded.
        let head = old.iter().zip(new).take_while(|(old, new)| old == new).count();
        let tail = old[head..]
            .iter()
            .rev()
            .zip(new[head..].iter().rev())
            .take_while(|(old, new)| old == new)
            .count();
        let [old, new] = [old, new].map(|records| {
            let rows = records[head..records.len() - tail].iter().map(self.encode);
            rows.map(|row| (row[..self.key.len()].to_vec(), row)).collect::<BTreeMap<Row, Row>>()
        });
        let (name, columns) = (self.name, self.columns());
        let condition = format!("{} = ?", self.key.join(" = ? AND "));
        let mut changes = Vec::new();
        for key in old.keys().filter(|key| !new.contains_key(*key)) {
            changes.push((format!("DELETE FROM mysql.{name} WHERE {condition}"), key.clone()));
        }
        for (key, row) in new {
            let Some(stored) = old.get(&key) else {
                let markers = vec!["?"; row.len()].join(", ");
                changes.push((
                    format!("INSERT INTO mysql.{name} ({}) VALUES ({markers})", columns.join(", ")),
                    row,
                ));
                continue;
            };
            let changed = (0..row.len()).filter(|&index| row[index] != stored[index]);
            let (assignments, values): (Vec<_>, Row) =
                changed.map(|index| (format!("{} = ?", columns[index]), row[index].clone())).unzip();
            if !values.is_empty() {
                let statement =
                    format!("UPDATE mysql.{name} SET {} WHERE {condition}", assignments.join(", "));
                changes.push((statement, [values, key].concat()));
            }
        }
        changes
    }
}
