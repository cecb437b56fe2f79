//! Privileges, and the checks of what one session may do.

mod parts;
mod restricted;

use std::sync::Arc;

use bitflags::bitflags;
use tidewater_parser::ast::UserRef;
use tidewater_types::{Datum, ErrorCode, SqlError};

use crate::accounts::ObjectGrant;
use crate::{Account, AccountName, Accounts};

/// A row of an `information_schema` table.
pub(crate) type Row = Vec<Datum>;

bitflags! {
    /// MySQL's static privileges.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub struct Rights: u64 {
        /// `SELECT`.
        const SELECT = 1;
        /// `INSERT`.
        const INSERT = 1 << 1;
        /// `UPDATE`.
        const UPDATE = 1 << 2;
        /// `DELETE`.
        const DELETE = 1 << 3;
        /// `CREATE`.
        const CREATE = 1 << 4;
        /// `DROP`.
        const DROP = 1 << 5;
        /// `RELOAD`.
        const RELOAD = 1 << 6;
        /// `SHUTDOWN`.
        const SHUTDOWN = 1 << 7;
        /// `PROCESS`.
        const PROCESS = 1 << 8;
        /// `FILE`.
        const FILE = 1 << 9;
        /// `REFERENCES`.
        const REFERENCES = 1 << 10;
        /// `INDEX`.
        const INDEX = 1 << 11;
        /// `ALTER`.
        const ALTER = 1 << 12;
        /// `SHOW DATABASES`.
        const SHOW_DATABASES = 1 << 13;
        /// `SUPER`.
        const SUPER = 1 << 14;
        /// `CREATE TEMPORARY TABLES`.
        const CREATE_TEMPORARY_TABLES = 1 << 15;
        /// `LOCK TABLES`.
        const LOCK_TABLES = 1 << 16;
        /// `EXECUTE`.
        const EXECUTE = 1 << 17;
        /// `REPLICATION SLAVE`.
        const REPLICATION_SLAVE = 1 << 18;
        /// `REPLICATION CLIENT`.
        const REPLICATION_CLIENT = 1 << 19;
        /// `CREATE VIEW`.
        const CREATE_VIEW = 1 << 20;
        /// `SHOW VIEW`.
        const SHOW_VIEW = 1 << 21;
        /// `CREATE ROUTINE`.
        const CREATE_ROUTINE = 1 << 22;
        /// `ALTER ROUTINE`.
        const ALTER_ROUTINE = 1 << 23;
        /// `CREATE USER`.
        const CREATE_USER = 1 << 24;
        /// `EVENT`.
        const EVENT = 1 << 25;
        /// `TRIGGER`.
        const TRIGGER = 1 << 26;
        /// `CREATE TABLESPACE`.
        const CREATE_TABLESPACE = 1 << 27;
        /// `CREATE ROLE`.
        const CREATE_ROLE = 1 << 28;
        /// `DROP ROLE`.
        const DROP_ROLE = 1 << 29;
        /// `GRANT OPTION`.
        const GRANT = 1 << 30;
        /// `CONFIG`.
        const CONFIG = 1 << 31;
    }
}

/// Each right with its SQL name and its column of `mysql.user`, in MySQL's order.
pub(crate) const RIGHTS: &[(Rights, &str, &str)] = &[
    (Rights::SELECT, "SELECT", "Select_priv"),
    (Rights::INSERT, "INSERT", "Insert_priv"),
    (Rights::UPDATE, "UPDATE", "Update_priv"),
    (Rights::DELETE, "DELETE", "Delete_priv"),
    (Rights::CREATE, "CREATE", "Create_priv"),
    (Rights::DROP, "DROP", "Drop_priv"),
    (Rights::RELOAD, "RELOAD", "Reload_priv"),
    (Rights::SHUTDOWN, "SHUTDOWN", "Shutdown_priv"),
    (Rights::PROCESS, "PROCESS", "Process_priv"),
    (Rights::FILE, "FILE", "File_priv"),
    (Rights::REFERENCES, "REFERENCES", "References_priv"),
    (Rights::INDEX, "INDEX", "Index_priv"),
    (Rights::ALTER, "ALTER", "Alter_priv"),
    (Rights::SHOW_DATABASES, "SHOW DATABASES", "Show_db_priv"),
    (Rights::SUPER, "SUPER", "Super_priv"),
    (Rights::CREATE_TEMPORARY_TABLES, "CREATE TEMPORARY TABLES", "Create_tmp_table_priv"),
    (Rights::LOCK_TABLES, "LOCK TABLES", "Lock_tables_priv"),
    (Rights::EXECUTE, "EXECUTE", "Execute_priv"),
    (Rights::REPLICATION_SLAVE, "REPLICATION SLAVE", "Repl_slave_priv"),
    (Rights::REPLICATION_CLIENT, "REPLICATION CLIENT", "Repl_client_priv"),
    (Rights::CREATE_VIEW, "CREATE VIEW", "Create_view_priv"),
    (Rights::SHOW_VIEW, "SHOW VIEW", "Show_view_priv"),
    (Rights::CREATE_ROUTINE, "CREATE ROUTINE", "Create_routine_priv"),
    (Rights::ALTER_ROUTINE, "ALTER ROUTINE", "Alter_routine_priv"),
    (Rights::CREATE_USER, "CREATE USER", "Create_user_priv"),
    (Rights::EVENT, "EVENT", "Event_priv"),
    (Rights::TRIGGER, "TRIGGER", "Trigger_priv"),
    (Rights::CREATE_TABLESPACE, "CREATE TABLESPACE", "Create_tablespace_priv"),
    (Rights::CREATE_ROLE, "CREATE ROLE", "Create_role_priv"),
    (Rights::DROP_ROLE, "DROP ROLE", "Drop_role_priv"),
    (Rights::CONFIG, "CONFIG", "Config_priv"),
    (Rights::GRANT, "GRANT OPTION", "Grant_priv"),
];

impl Rights {
    /// Rights that make sense on a database.
    pub const DATABASE: Self = Self::SELECT
        .union(Self::INSERT)
        .union(Self::UPDATE)
        .union(Self::DELETE)
        .union(Self::CREATE)
        .union(Self::DROP)
        .union(Self::REFERENCES)
        .union(Self::INDEX)
        .union(Self::ALTER)
        .union(Self::CREATE_TEMPORARY_TABLES)
        .union(Self::LOCK_TABLES)
        .union(Self::EXECUTE)
        .union(Self::CREATE_VIEW)
        .union(Self::SHOW_VIEW)
        .union(Self::CREATE_ROUTINE)
        .union(Self::ALTER_ROUTINE)
        .union(Self::EVENT)
        .union(Self::TRIGGER);
    /// Rights that make sense on a table.
    pub const TABLE: Self = Self::SELECT
        .union(Self::INSERT)
        .union(Self::UPDATE)
        .union(Self::DELETE)
        .union(Self::CREATE)
        .union(Self::DROP)
        .union(Self::REFERENCES)
        .union(Self::INDEX)
        .union(Self::ALTER)
        .union(Self::CREATE_VIEW)
        .union(Self::SHOW_VIEW)
        .union(Self::TRIGGER);

    /// The right of this SQL name.
    pub fn named(name: &str) -> Option<Self> {
        RIGHTS.iter().find(|(_, sql, _)| *sql == name).map(|(right, ..)| *right)
    }

    /// The SQL names, in MySQL's order, without GRANT OPTION.
    pub fn names(self) -> Vec<&'static str> {
        RIGHTS
            .iter()
            .filter(|(right, ..)| *right != Self::GRANT && self.contains(*right))
            .map(|(_, name, _)| *name)
            .collect()
    }

    /// Returns each privilege with its column in the grant tables.
    pub(crate) fn columns(self) -> impl Iterator<Item = (Self, &'static str)> {
        RIGHTS
            .iter()
            .filter(move |(right, ..)| self.contains(*right))
            .map(|(right, _, column)| (*right, *column))
    }

    /// Everything but GRANT OPTION.
    pub(crate) fn all_but_grant() -> Self {
        Self::all().difference(Self::GRANT)
    }
}

/// What an account may do.
#[derive(Clone)]
pub struct Privileges {
    pub(crate) accounts: Arc<Accounts>,
    /// `None`: the library's own session, which may do everything.
    pub account: Option<AccountName>,
    /// The account and its active roles.
    pub(crate) holders: Vec<AccountName>,
}

impl Privileges {
    /// Returns the privileges of an account with its active roles.
    pub fn new(accounts: Arc<Accounts>, account: Option<AccountName>, active_roles: &[AccountName]) -> Self {
        let holders = account.as_ref().map(|account| accounts.holders(account, active_roles));
        Self { accounts, account, holders: holders.unwrap_or_default() }
    }

    /// Returns the active roles and those granted to them.
    pub fn roles(&self) -> &[AccountName] {
        self.holders.get(1..).unwrap_or_default()
    }

    /// Whether what was granted to an account or role counts here.
    pub fn counts(&self, user: &str, host: &str) -> bool {
        self.holders.iter().any(|(own_user, own_host)| own_user == user && own_host == host)
    }

    pub(crate) fn global(&self) -> Rights {
        if self.account.is_none() {
            return Rights::all();
        }
        let of = |(user, host): &AccountName| {
            self.accounts.find(user, host).map_or(Rights::empty(), |account| account.rights)
        };
        self.holders.iter().fold(Rights::empty(), |rights, holder| rights | of(holder))
    }

    fn on_database(&self, database: &str) -> Rights {
        let granted = self.held(&self.accounts.databases, |grant| crate::like(database, &grant.path[0]));
        (self.global() | granted) & self.ceiling(&[database])
    }

    /// Returns the privileges that are held on every database that a pattern matches.
    pub(crate) fn on_database_pattern(&self, pattern: &str) -> Rights {
        self.global()
            | self.held(&self.accounts.databases, |grant| crate::pattern::covers(&grant.path[0], pattern))
    }

    /// Returns the privileges on a whole table, from grants of any level.
    pub fn on_table(&self, database: &str, table: &str) -> Rights {
        let path = &[database, table];
        (self.on_database(database) | self.under(&self.accounts.tables, path)) & self.ceiling(path)
    }

    fn under(&self, grants: &[ObjectGrant], path: &[&str]) -> Rights {
        self.held(grants, |grant| grant.is_under(path))
    }

    fn held(&self, grants: &[ObjectGrant], applies: impl Fn(&ObjectGrant) -> bool) -> Rights {
        let own = grants.iter().filter(|grant| self.holders.contains(&grant.to));
        own.filter(|grant| applies(grant)).map(|grant| grant.rights).collect()
    }

    /// Resolves `CURRENT_USER`. A session without an account is `root`.
    pub fn name_of(&self, user: &UserRef) -> AccountName {
        match user {
            UserRef::Named(name) => (name.user.clone(), name.host.clone()),
            UserRef::Current => self.account.clone().unwrap_or_else(crate::roles::root),
        }
    }

    pub(crate) fn is(&self, name: &AccountName) -> bool {
        self.account.as_ref() == Some(name)
    }

    /// Whether the account has SYSTEM_USER or SUPER. Only such accounts can alter one another or end their sessions.
    pub fn is_system_user(&self) -> bool {
        self.has_global(Rights::SUPER) || self.has_dynamic("SYSTEM_USER")
    }

    /// Whether everything is allowed, so that nothing need be looked up.
    pub fn is_unlimited(&self) -> bool {
        self.has_global(Rights::all_but_grant()) && !self.lacks(restricted::TABLES_ADMIN)
    }

    /// Whether all of the privileges are held globally.
    pub fn has_global(&self, right: Rights) -> bool {
        self.global().contains(right)
    }

    /// Whether all of the privileges are held on a database.
    pub fn has_database(&self, database: &str, right: Rights) -> bool {
        self.on_database(database).contains(right)
    }

    /// Whether all of the privileges are held on a table.
    pub fn has_table(&self, database: &str, table: &str, right: Rights) -> bool {
        (right == Rights::SELECT && self.is_public(&[database, table]))
            || self.on_table(database, table).contains(right)
    }

    /// 1142 unless the account has the right on the table.
    pub fn check_table(
        &self,
        database: &str,
        table: &str,
        right: Rights,
        verb: &str,
    ) -> Result<(), SqlError> {
        if self.has_table(database, table, right) { Ok(()) } else { Err(self.table_denied(table, verb)) }
    }

    /// Returns error 1142.
    pub fn table_denied(&self, table: &str, verb: &str) -> SqlError {
        let (user, host) = self.account.clone().unwrap_or_default();
        SqlError::new(
            ErrorCode::TableaccessDeniedError,
            format!("{verb} command denied to user '{user}'@'{host}' for table '{table}'"),
        )
    }

    /// 1044 unless the account has the right on the database.
    pub fn check_database(&self, database: &str, right: Rights) -> Result<(), SqlError> {
        if self.has_database(database, right) { Ok(()) } else { Err(self.database_denied(database)) }
    }

    /// Returns error 1044.
    pub fn database_denied(&self, database: &str) -> SqlError {
        let (user, host) = self.account.clone().unwrap_or_default();
        SqlError::new(
            ErrorCode::DbaccessDeniedError,
            format!("Access denied for user '{user}'@'{host}' to database '{database}'"),
        )
    }

    /// Whether the account was granted a dynamic privilege.
    pub fn has_dynamic(&self, privilege: &str) -> bool {
        self.account.is_none()
            || self
                .accounts
                .dynamic
                .iter()
                .any(|grant| self.holders.contains(&grant.to) && grant.privilege == privilege)
    }

    /// Returns the names of all dynamic privileges.
    pub fn dynamic_names() -> &'static [&'static str] {
        DYNAMIC
    }

    /// Whether the account may give a dynamic privilege to others.
    pub(crate) fn may_pass_on(&self, privilege: &str) -> bool {
        let is_withheld = privilege.starts_with(restricted::PREFIX) && self.lacks("RESTRICTED_PRIV_ADMIN");
        (self.has_global(Rights::SUPER | Rights::GRANT) && !is_withheld)
            || self.accounts.dynamic.iter().any(|grant| {
                self.holders.contains(&grant.to) && grant.privilege == privilege && grant.grantable
            })
    }

    /// 1227 unless the account has the global right, or one of the dynamic privileges that `name` lists beside it:
    /// `SUPER or SYSTEM_VARIABLES_ADMIN`.
    pub fn check_global(&self, right: Rights, name: &str) -> Result<(), SqlError> {
        if right == Rights::FILE {
            self.check_restricted("RESTRICTED_PRIV_ADMIN")?;
        }
        if self.has_global(right) || name.split(" or ").any(|privilege| self.has_dynamic(privilege)) {
            return Ok(());
        }
        Err(SqlError::new(
            ErrorCode::SpecificAccessDeniedError,
            format!("Access denied; you need (at least one of) the {name} privilege(s) for this operation"),
        ))
    }

    /// Whether any right touches a database.
    pub fn sees_database(&self, database: &str) -> bool {
        if self.ceiling(&[database]).is_empty() {
            return false;
        }
        if is_virtual_database(database) || self.is_unlimited() || self.has_global(Rights::SHOW_DATABASES) {
            return true;
        }
        !(self.on_database(database) | self.on_columns(&[database]) | self.on_routines(&[database]))
            .is_empty()
            || !self.under(&self.accounts.tables, &[database]).is_empty()
    }

    /// Whether any table privilege is held on a table or on one of its columns.
    pub fn sees_table(&self, database: &str, table: &str) -> bool {
        self.is_public(&[database, table])
            || self.is_unlimited()
            || (self.on_table(database, table) | self.on_columns(&[database, table]))
                .intersects(Rights::TABLE | Rights::GRANT)
    }

    /// Whether a table can be read without a grant.
    fn is_public(&self, path: &[&str; 2]) -> bool {
        is_virtual_database(path[0]) && !self.ceiling(path).is_empty()
    }

    fn sees_grants_of(&self, user: &str, host: &str) -> bool {
        self.counts(user, host) || self.has_database("mysql", Rights::SELECT)
    }

    /// Whether the sessions of a user are visible in the process list.
    pub fn sees_process(&self, user: &str) -> bool {
        self.has_global(Rights::PROCESS) || self.account.as_ref().is_none_or(|(own, _)| own == user)
    }

    fn visible_accounts(&self) -> impl Iterator<Item = &Account> {
        let all = self.has_global(Rights::all_but_grant());
        self.accounts.users.iter().filter(move |account| {
            all || self
                .account
                .as_ref()
                .is_some_and(|(user, host)| account.user == *user && account.host == *host)
        })
    }

    /// Returns the visible rows of `information_schema.user_privileges`.
    pub fn user_privilege_rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for account @ Account { user, host, rights, .. } in self.visible_accounts() {
            rows.extend(grant_rows(user, host, &[], *rights, Some("USAGE")));
            for grant in self.accounts.dynamic.iter().filter(|grant| account.is(&grant.to)) {
                let option = if grant.grantable { Rights::GRANT } else { Rights::empty() };
                rows.extend(grant_rows(user, host, &[], option, Some(&grant.privilege)));
            }
        }
        rows
    }

    /// Returns the visible rows of `information_schema.user_attributes`.
    pub fn user_attribute_rows(&self) -> Vec<Row> {
        self.visible_accounts()
            .map(|account| {
                let attributes = account.metadata().map_or(Datum::Null, text);
                vec![text(account.user.as_str()), text(account.host.as_str()), attributes]
            })
            .collect()
    }

    /// Returns the visible rows of `information_schema.schema_privileges`.
    pub fn schema_privilege_rows(&self) -> Vec<Row> {
        self.object_rows(&self.accounts.databases)
    }

    /// Returns the visible rows of `information_schema.table_privileges`.
    pub fn table_privilege_rows(&self) -> Vec<Row> {
        self.object_rows(&self.accounts.tables)
    }

    /// Returns the visible rows of `information_schema.column_privileges`.
    pub fn column_privilege_rows(&self) -> Vec<Row> {
        self.object_rows(&self.accounts.columns)
    }

    fn object_rows(&self, grants: &[ObjectGrant]) -> Vec<Row> {
        let visible = grants.iter().filter(|grant| self.sees_grants_of(&grant.to.0, &grant.to.1));
        visible
            .flat_map(|grant| grant_rows(&grant.to.0, &grant.to.1, &grant.path, grant.rights, None))
            .collect()
    }
}

/// Whether a database consists of computed tables, which every account can read.
pub fn is_virtual_database(name: &str) -> bool {
    name.eq_ignore_ascii_case("information_schema") || name.eq_ignore_ascii_case("performance_schema")
}

pub(crate) fn text(value: impl Into<String>) -> Datum {
    Datum::Bytes(value.into().into_bytes())
}

/// A row for each right: whose it is, what it is held on, its name (or what stands for none), and whether it may be
/// passed on.
fn grant_rows(
    user: &str,
    host: &str,
    held_on: &[String],
    rights: Rights,
    instead_of_none: Option<&str>,
) -> Vec<Row> {
    let mut names = rights.names();
    if names.is_empty() {
        names.extend(instead_of_none);
    }
    let grantable = if rights.contains(Rights::GRANT) { "YES" } else { "NO" };
    let row = |name| {
        let mut row = vec![text(format!("'{user}'@'{host}'")), text("def")];
        row.extend(held_on.iter().map(text));
        row.extend([text(name), text(grantable)]);
        row
    };
    names.into_iter().map(row).collect()
}

/// The dynamic privileges of MySQL and TiDB, sorted. Those that a check names count there; the others are kept and
/// listed.
pub(crate) const DYNAMIC: &[&str] = &[
    "ALLOW_NONEXISTENT_DEFINER",
    "APPLICATION_PASSWORD_ADMIN",
    "AUDIT_ABORT_EXEMPT",
    "AUDIT_ADMIN",
    "AUTHENTICATION_POLICY_ADMIN",
    "BACKUP_ADMIN",
    "BINLOG_ADMIN",
    "BINLOG_ENCRYPTION_ADMIN",
    "CLONE_ADMIN",
    "CONNECTION_ADMIN",
    "DASHBOARD_CLIENT",
    "ENCRYPTION_KEY_ADMIN",
    "FIREWALL_EXEMPT",
    "FLUSH_OPTIMIZER_COSTS",
    "FLUSH_PRIVILEGES",
    "FLUSH_STATUS",
    "FLUSH_TABLES",
    "FLUSH_USER_RESOURCES",
    "GROUP_REPLICATION_ADMIN",
    "GROUP_REPLICATION_STREAM",
    "INNODB_REDO_LOG_ARCHIVE",
    "INNODB_REDO_LOG_ENABLE",
    "OPTIMIZE_LOCAL_TABLE",
    "PASSWORDLESS_USER_ADMIN",
    "PERSIST_RO_VARIABLES_ADMIN",
    "PLACEMENT_ADMIN",
    "REPLICATION_APPLIER",
    "REPLICATION_SLAVE_ADMIN",
    "RESOURCE_GROUP_ADMIN",
    "RESOURCE_GROUP_USER",
    "RESTORE_ADMIN",
    "RESTRICTED_CONNECTION_ADMIN",
    "RESTRICTED_PRIV_ADMIN",
    "RESTRICTED_REPLICA_WRITER_ADMIN",
    "RESTRICTED_STATUS_ADMIN",
    "RESTRICTED_TABLES_ADMIN",
    "RESTRICTED_USER_ADMIN",
    "RESTRICTED_VARIABLES_ADMIN",
    "ROLE_ADMIN",
    "SENSITIVE_VARIABLES_OBSERVER",
    "SERVICE_CONNECTION_ADMIN",
    "SESSION_VARIABLES_ADMIN",
    "SET_ANY_DEFINER",
    "SET_USER_ID",
    "SHOW_ROUTINE",
    "SKIP_QUERY_REWRITE",
    "SYSTEM_USER",
    "SYSTEM_VARIABLES_ADMIN",
    "TABLE_ENCRYPTION_ADMIN",
    "TELEMETRY_LOG_ADMIN",
    "TRAFFIC_CAPTURE_ADMIN",
    "TRAFFIC_REPLAY_ADMIN",
    "TRANSACTION_GTID_TAG",
    "XA_RECOVER_ADMIN",
];

/// SHOW PRIVILEGES.
pub const PRIVILEGE_HELP: &[(&str, &str, &str)] = &[
    ("Alter", "Tables", "To alter the table"),
    ("Create", "Databases,Tables,Indexes", "To create new databases and tables"),
    ("Create view", "Tables", "To create new views"),
    ("Create user", "Server Admin", "To create new users"),
    ("Delete", "Tables", "To delete existing rows"),
    ("Drop", "Databases,Tables", "To drop databases, tables, and views"),
    ("File", "File access on server", "To read and write files on the server"),
    (
        "Grant option",
        "Databases,Tables,Functions,Procedures",
        "To give to other users those privileges you possess",
    ),
    ("Index", "Tables", "To create or drop indexes"),
    ("Insert", "Tables", "To insert data into tables"),
    ("Lock tables", "Databases", "To use LOCK TABLES (together with SELECT privilege)"),
    ("Process", "Server Admin", "To view the plain text of currently executing queries"),
    ("References", "Databases,Tables", "To have references on tables"),
    ("Reload", "Server Admin", "To reload or refresh tables, logs and privileges"),
    ("Select", "Tables", "To retrieve rows from table"),
    ("Show databases", "Server Admin", "To see all databases with SHOW DATABASES"),
    ("Show view", "Tables", "To see views with SHOW CREATE VIEW"),
    ("Super", "Server Admin", "To use KILL thread, SET GLOBAL, CHANGE MASTER, etc."),
    ("Update", "Tables", "To update existing rows"),
    ("Usage", "Server Admin", "No privileges - allow connect only"),
];
