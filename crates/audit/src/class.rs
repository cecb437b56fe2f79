//! The classes of events, by which the log is filtered.

use std::sync::LazyLock;

use tidewater_parser::ast::{Command, SetItem, Statement, VariableScope};
use tidewater_session::extensions::{StatementInfo, StatementKind, StatementRecord, TableAccess};

bitflags::bitflags! {
    /// In descending order of significance.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct Classes: u8 {
        const AUDIT = 1;
        const CONNECTION = 1 << 1;
        const ACCOUNT = 1 << 2;
        const DDL = 1 << 3;
        const ADMIN = 1 << 4;
        const WRITE = 1 << 5;
        const READ = 1 << 6;
        const OTHER = 1 << 7;
    }
}

const NAMES: [&str; 8] = ["audit", "connection", "account", "ddl", "admin", "write", "read", "other"];

/// Prefixes of statement types; the first match applies. Any other type is administrative, so that it is recorded.
const BY_PREFIX: &[(Classes, &[&str])] = &[
    (Classes::ACCOUNT, &["create_user", "alter_user", "drop_user", "rename_user", "set_password"]),
    (Classes::ACCOUNT, &["create_role", "drop_role", "set_role", "grant", "revoke"]),
    (Classes::DDL, &["create_", "alter_", "drop_", "rename_", "truncate"]),
    (Classes::WRITE, &["insert", "replace", "update", "delete", "load", "import"]),
    (Classes::READ, &["checksum", "ha_open"]),
    (Classes::OTHER, &["begin", "commit", "rollback", "savepoint", "release_", "xa_", "lock_", "unlock_"]),
    (Classes::OTHER, &["select", "do", "call_", "prepare_", "execute_", "dealloc_", "ha_", "set_option"]),
    (
        Classes::OTHER,
        &["show_", "explain_", "help", "change_db", "signal", "resignal", "get_", "empty_", "error"],
    ),
];

impl Classes {
    pub(crate) fn named(name: &str) -> Option<Self> {
        if name.eq_ignore_ascii_case("all") {
            Some(Self::all())
        } else {
            Self::from_name(&name.to_uppercase())
        }
    }

    /// Returns the name of the most significant class.
    pub(crate) fn name(self) -> &'static str {
        NAMES[(self | Self::OTHER).bits().trailing_zeros() as usize]
    }

    /// Returns the classes that the text of a statement implies.
    pub(crate) fn of_statement(statement: &StatementInfo<'_>) -> Self {
        static BY_KIND: LazyLock<Vec<Classes>> =
            LazyLock::new(|| StatementKind::ALL.iter().map(Classes::of_kind).collect());
        let class = BY_KIND[statement.kind as usize];
        if !matches!(
            statement.kind,
            StatementKind::SetOption | StatementKind::AdminCommands | StatementKind::Flush
        ) {
            return class;
        }
        let is_global = |scope| !matches!(scope, None | Some(VariableScope::Session));
        let of_item = |item: &SetItem| match item {
            SetItem::System { scope, name, .. } if is_global(*scope) => {
                if name.to_ascii_lowercase().starts_with("audit_log_") { Self::AUDIT } else { Self::ADMIN }
            }
            _ => class,
        };
        match statement.parse() {
            Some(Command::Plugin(_)) => Self::AUDIT,
            Some(Command::Statement(Statement::Set(items))) => items.iter().map(of_item).collect(),
            Some(Command::Statement(Statement::SetTransaction(set))) if is_global(set.scope) => Self::ADMIN,
            Some(_) => class,
            // A fragment of a stored program may not parse on its own.
            None => Self::ADMIN,
        }
    }

    /// Adds the classes that follow from the tables used.
    pub(crate) fn of_record(record: &StatementRecord<'_>) -> Self {
        let mut classes = Self::of_statement(&record.statement);
        for used in record.tables {
            let reads = matches!(used.access, TableAccess::Select | TableAccess::Lock);
            classes |= if reads { Self::READ } else { Self::WRITE };
        }
        // It may have failed before its tables were known.
        if record.statement.kind == StatementKind::Select && record.error.is_some() {
            classes |= Self::READ;
        }
        if classes == Self::OTHER { classes } else { classes - Self::OTHER }
    }

    fn of_kind(kind: &StatementKind) -> Self {
        let matches = |prefixes: &[&str]| prefixes.iter().any(|prefix| kind.as_str().starts_with(prefix));
        BY_PREFIX.iter().find(|(_, prefixes)| matches(prefixes)).map_or(Self::ADMIN, |(class, _)| *class)
    }
}
