//! The `audit_log_*` variables and the filters that they define.

use tidewater_accounts::like;
use tidewater_session::Extensions;
use tidewater_session::extensions::{AccessedTable, Variable};

use crate::class::Classes;
use crate::file::{FILES_MAX, Rotation};

pub(crate) struct Variables {
    classes: Variable,
    include_users: Variable,
    exclude_users: Variable,
    include_tables: Variable,
    exclude_tables: Variable,
    redact: Variable,
    strict: Variable,
    max_size: Variable,
    max_files: Variable,
}

impl Variables {
    pub(crate) fn register(extensions: &mut Extensions) -> Self {
        let mut add = |variable: Variable| {
            let variable = variable.requiring(crate::PRIVILEGE);
            extensions.add_variable(&variable);
            variable
        };
        let classes = Variable::text("audit_log_classes", "connection,account,ddl,admin,write,read");
        let tables = |name| Variable::text(name, "").checked_by(|list| table_patterns(list).map(drop));
        Self {
            classes: add(classes.checked_by(|list| parse_classes(list).map(drop))),
            include_users: add(Variable::text("audit_log_include_users", "")),
            exclude_users: add(Variable::text("audit_log_exclude_users", "")),
            include_tables: add(tables("audit_log_include_tables")),
            exclude_tables: add(tables("audit_log_exclude_tables")),
            redact: add(Variable::boolean("audit_log_redact", false)),
            strict: add(Variable::boolean("audit_log_strict", false)),
            max_size: add(Variable::integer("audit_log_max_size", 100 << 20, 4096..=1 << 40)),
            max_files: add(Variable::integer("audit_log_max_files", 10, 1..=FILES_MAX.into())),
        }
    }

    /// A stored filter that this release does not understand hides nothing.
    pub(crate) fn read(&self) -> Settings {
        let users = |variable: &Variable| items(&variable.value()).map(str::to_owned).collect();
        let tables = |variable: &Variable| table_patterns(&variable.value()).unwrap_or_default();
        Settings {
            classes: parse_classes(&self.classes.value()).unwrap_or(Classes::all()),
            users: Selection { include: users(&self.include_users), exclude: users(&self.exclude_users) },
            tables: Selection {
                include: tables(&self.include_tables),
                exclude: tables(&self.exclude_tables),
            },
            redacts: *self.redact.value() == "ON",
            is_strict: *self.strict.value() == "ON",
            rotation: Rotation {
                bytes_max: self.max_size.value().parse().unwrap_or(u64::MAX),
                files_max: self.max_files.value().parse().unwrap_or(FILES_MAX),
            },
        }
    }
}

pub(crate) struct Settings {
    classes: Classes,
    users: Selection<String>,
    tables: Selection<[String; 2]>,
    pub(crate) redacts: bool,
    pub(crate) is_strict: bool,
    pub(crate) rotation: Rotation,
}

impl Settings {
    /// Whether an event passes the filters. Those on tables apply only to reads and writes of known tables.
    pub(crate) fn selects(&self, mut classes: Classes, user: &str, tables: &[AccessedTable]) -> bool {
        let is_selected = |used: &AccessedTable| {
            self.tables
                .contains(|[database, table]| like(&used.database, database) && like(&used.table, table))
        };
        if !tables.is_empty() && !tables.iter().any(is_selected) {
            classes -= Classes::READ | Classes::WRITE;
        }
        self.classes.intersects(classes) && self.users.contains(|name| name == user)
    }
}

struct Selection<T> {
    /// Empty for everything.
    include: Vec<T>,
    exclude: Vec<T>,
}

impl<T> Selection<T> {
    fn contains(&self, matches: impl Fn(&T) -> bool) -> bool {
        (self.include.is_empty() || self.include.iter().any(&matches)) && !self.exclude.iter().any(&matches)
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn parse_classes(list: &str) -> Result<Classes, String> {
    let classes: Option<Classes> = items(list).map(Classes::named).collect();
    classes.ok_or_else(|| {
        "expected a list of connection, account, ddl, admin, write, read, other or all".to_owned()
    })
}

fn table_patterns(list: &str) -> Result<Vec<[String; 2]>, String> {
    // `db.*` would otherwise be accepted and match nothing.
    let parse = |item: &str| {
        item.split_once('.').map(|(database, table)| [database, table].map(|part| part.replace('*', "%")))
    };
    let patterns: Option<Vec<_>> = items(list).map(parse).collect();
    patterns.ok_or_else(|| "expected a list of patterns of the form database.table".to_owned())
}
