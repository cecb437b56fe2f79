//! Rights on single columns and routines: `mysql.columns_priv` and `mysql.procs_priv`.

use tidewater_catalog::{ColumnInfo, ProgramInfo, TableInfo};
use tidewater_types::{ErrorCode, SqlError};

use super::{Privileges, Rights};

impl Rights {
    /// The privileges that can be granted on a column.
    pub const COLUMN: Self = Self::SELECT.union(Self::INSERT).union(Self::UPDATE).union(Self::REFERENCES);
    /// The privileges that can be granted on a routine.
    pub const ROUTINE: Self = Self::EXECUTE.union(Self::ALTER_ROUTINE);
}

impl Privileges {
    /// What is held on some column of a database or a table, or on one column.
    pub fn on_columns(&self, path: &[&str]) -> Rights {
        self.under(&self.accounts.columns, path) & self.ceiling(path)
    }

    /// What is held on some routine of a database, or on one routine.
    pub fn on_routines(&self, path: &[&str]) -> Rights {
        self.under(&self.accounts.routines, path)
    }

    /// What may be done with a column, by grants of any level.
    pub fn on_column(&self, database: &str, table: &str, column: &str) -> Rights {
        let of_all = if self.is_public(&[database, table]) { Rights::SELECT } else { Rights::empty() };
        (of_all | self.on_table(database, table) | self.on_columns(&[database, table, column]))
            & Rights::COLUMN
    }

    /// Like [`Self::on_column`], but a session has all privileges on its own temporary tables.
    pub fn on_column_of(&self, database: &str, table: &TableInfo, column: &ColumnInfo) -> Rights {
        if table.id.is_of_session() {
            return Rights::COLUMN;
        }
        self.on_column(database, table.name.lower(), column.name.lower())
    }

    /// 1143 unless the account has the right on the column.
    pub fn check_column(&self, [database, table, column]: [&str; 3], right: Rights) -> Result<(), SqlError> {
        if self.on_column(database, table, column).contains(right) {
            return Ok(());
        }
        let (user, host) = self.account.clone().unwrap_or_default();
        Err(SqlError::with(
            ErrorCode::ColumnaccessDeniedError,
            &[&right.names().join(","), &user, &host, &column, &table],
        ))
    }

    /// Whether the account or one of its active roles is the definer of a program.
    pub fn has_defined(&self, program: &ProgramInfo) -> bool {
        self.counts(&program.definer.user, &program.definer.host)
    }

    /// Returns error 1370 unless the account has the privilege on the routine or is its definer.
    pub fn check_routine(
        &self,
        database: &str,
        routine: &ProgramInfo,
        right: Rights,
    ) -> Result<(), SqlError> {
        if self.has_defined(routine) {
            return Ok(());
        }
        self.check_routine_grant([database, routine.name.as_str(), &routine.kind.to_string()], right)
    }

    pub(crate) fn check_routine_grant(&self, path: [&str; 3], rights: Rights) -> Result<(), SqlError> {
        let [database, routine, _] = path;
        let missing = rights - self.on_routines(&path) - self.on_database(database);
        if missing.is_empty() {
            return Ok(());
        }
        let (user, host) = self.account.clone().unwrap_or_default();
        let verb = missing.names().first().unwrap_or(&"GRANT").to_lowercase();
        Err(SqlError::with(
            ErrorCode::ProcaccessDeniedError,
            &[&verb, &user, &host, &format_args!("{database}.{routine}")],
        ))
    }
}
