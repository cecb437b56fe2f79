//! Views, which a replica can create only while everything that they name exists.
//!
//! A clone, FLASHBACK, RESTORE or a move to another database publishes views without that condition. Such a view is
//! logged as a stand-in, and again once it is valid.

use std::collections::BTreeSet;

use tidewater_catalog::{
    CiName, InfoSchema, JobKind, ProgramKind, ShowCreateOptions, TableInfo, ViewInfo, show_create_view,
};
use tidewater_codec::TableId;
use tidewater_expr::FunctionServices;
use tidewater_parser::ast::{Expr, FILE_DATABASE, TableFactor};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_planner::PlanError;
use tidewater_planner::internal::view_output;
use tidewater_portable::printable_table;

use super::{Difference, Located, quoted};
use crate::functions::Functions;
use crate::schema::{captured, is_system};

/// The stream's schema lacks some or all tables of these databases.
const BUILT_IN_DATABASES: [&str; 6] =
    ["information_schema", "performance_schema", "metrics_schema", "mysql", "sys", FILE_DATABASE];
/// The view that a stand-in reads. It is dropped at once, so that reading the stand-in fails as reading the view does.
const MISSING: &str = "_tidewater_missing";

impl<'s> Difference<'s> {
    /// Logs the `defined` views and those that this change makes valid or respells, each after the views that it reads.
    pub(super) fn views(&mut self, mut defined: Vec<Located<'s>>) {
        let (old, new, mut names) = (self.old, self.new, self.redefined_names());
        while !names.is_empty() {
            let known: BTreeSet<TableId> = defined.iter().map(|(_, table)| table.id).collect();
            let mut found = BTreeSet::new();
            for database in new.databases().map(|database| &database.name).filter(|name| !is_system(name)) {
                for table in new.tables(database.lower()).filter(|table| !known.contains(&table.id)) {
                    let Some(text) = table.view.as_ref().map(|view| view.select.to_lowercase()) else {
                        continue;
                    };
                    if names.iter().any(|name| text.contains(name.as_str()))
                        && captured(old, table.id).is_some()
                        && is_outdated([old, new], self.functions, database, table)
                    {
                        found.insert(table.name.lower().to_owned());
                        defined.push((database, table));
                    }
                }
            }
            names = found;
        }
        // A view has more sources than any view that it reads.
        defined.sort_by_cached_key(|(database, table)| Sources::of(new, database, table).tables.len());
        for (database, table) in defined {
            let printable = printable_table(new, database.as_str(), table);
            if self.needs_stand_in(database, table) {
                self.create_stand_in(database, printable);
            } else {
                self.create_view(database, &printable);
            }
        }
    }

    /// Returns the lower-case names of the tables, views and functions whose change can affect a view.
    fn redefined_names(&self) -> BTreeSet<String> {
        let (old, new, mut names) = (self.old, self.new, self.respelled_tables());
        let columns =
            |table: &TableInfo| table.public_columns().map(|column| column.name.clone()).collect::<Vec<_>>();
        for (database, table) in self.changed.iter().filter_map(|id| captured(new, *id)) {
            let before = old.table(database.lower(), table.name.lower());
            if before.is_none_or(|before| before.view != table.view || columns(before) != columns(table)) {
                names.insert(table.name.lower().to_owned());
            }
        }
        for database in new.databases().map(|database| database.name.lower()) {
            let added = new.programs(database).filter(|program| {
                program.kind == ProgramKind::Function
                    && old.program(database, program.kind, program.name.lower()).is_none()
            });
            names.extend(added.map(|program| program.name.lower().to_owned()));
        }
        names
    }

    fn needs_stand_in(&self, database: &CiName, table: &TableInfo) -> bool {
        let sources = Sources::of(self.new, database, table);
        if sources.has_missing_object {
            return true;
        }
        let has_unknown_function =
            sources.other_functions.iter().any(|name| self.functions.extension_function(name).is_none());
        // A function that was dropped looks like one of an extension that this node lacks. Only the latter can have
        // passed a check.
        if has_unknown_function && self.was_checked(database, table) {
            return false;
        }
        if sources.has_built_in_table {
            return has_unknown_function;
        }
        matches!(bind(self.new, self.functions, database, table), Some(PlanError::InvalidView { .. }))
    }

    /// Whether a view comes from a statement that has bound its query in this database.
    fn was_checked(&self, database: &CiName, table: &TableInfo) -> bool {
        let is_cloned = self
            .new
            .database(database.lower())
            .is_some_and(|home| self.old.database_by_id(home.id).is_none());
        let is_moved = self.old.located_table(table.id).is_some_and(|(home, _)| home != database);
        // FLASHBACK and RESTORE publish a view as they do a table.
        let is_recovered = self
            .jobs
            .iter()
            .any(|job| job.table_id == table.id && matches!(job.kind, JobKind::CreateTable { .. }));
        !(is_cloned || is_moved || is_recovered)
    }

    /// Creates an invalid view with the same name and columns, which later statements can rename, replace or drop.
    fn create_stand_in(&mut self, database: &CiName, mut table: TableInfo) {
        let Some(view) = table.view.take() else { return };
        let (view, missing) = (ViewInfo { check_option: 0, ..view }, CiName::new(MISSING));
        let nulls: Vec<_> = view.columns.iter().map(|name| format!("NULL AS {}", quoted(name))).collect();
        // With SQL SECURITY INVOKER, the definer need not exist.
        let source = ViewInfo {
            select: format!("SELECT {}", nulls.join(", ")),
            algorithm: 0,
            security: 1,
            ..view.clone()
        };
        self.create_view(database, &TableInfo { name: missing.clone(), view: Some(source), ..table.clone() });
        table.view = Some(ViewInfo { select: format!("SELECT * FROM {}", quoted(&missing)), ..view });
        self.create_view(database, &table);
        self.statement(database, format!("DROP VIEW {}", quoted(&missing)));
    }

    fn create_view(&mut self, database: &CiName, table: &TableInfo) {
        let sql = show_create_view(table, ShowCreateOptions { next_auto_increment: 0, ansi_quotes: false });
        self.statement(database, sql.replacen("CREATE", "CREATE OR REPLACE", 1)).collation =
            table.default_collation();
    }
}

/// Whether a replica can now create a view, of which it may have a stand-in or another spelling.
fn is_outdated(
    [old, new]: [&InfoSchema; 2],
    functions: &Functions,
    database: &CiName,
    table: &TableInfo,
) -> bool {
    let is_valid = |schema: &InfoSchema| {
        bind(schema, functions, database, table).is_none()
            && !Sources::of(schema, database, table).has_missing_object
    };
    let printed = |schema: &InfoSchema| printable_table(schema, database.as_str(), table).view;
    (!is_valid(old) || printed(old) != printed(new)) && is_valid(new)
}

/// Returns the reason why the query of a view cannot be bound.
fn bind(
    schema: &InfoSchema,
    functions: &Functions,
    database: &CiName,
    table: &TableInfo,
) -> Option<PlanError> {
    view_output(schema, database.as_str(), table, &functions.context()).err()
}

/// The planner handles some functions itself.
fn is_built_in_function(name: &str) -> bool {
    matches!(name, "any_value" | "grouping") || tidewater_expr::function(name).is_some()
}

/// What a view reads, directly or through other views.
#[derive(Default)]
struct Sources {
    tables: BTreeSet<TableId>,
    /// Whether a table or a function with a database does not exist, a table is a materialized view, which a replica
    /// lacks, or the view reads itself.
    has_missing_object: bool,
    has_built_in_table: bool,
    /// The calls without a database that name neither a built-in nor a stored function.
    other_functions: Vec<String>,
}

impl Sources {
    fn of(schema: &InfoSchema, database: &CiName, view: &TableInfo) -> Self {
        let (mut sources, mut pending) = (Self::default(), vec![(database.lower().to_owned(), view)]);
        while let Some((home, table)) = pending.pop() {
            let names = Names::of(table);
            for (database, name) in &names.functions {
                let is_stored =
                    |database: &str| schema.program(database, ProgramKind::Function, name).is_some();
                match database.as_deref() {
                    Some(database) => {
                        sources.has_missing_object |=
                            !BUILT_IN_DATABASES.contains(&database) && !is_stored(database);
                    }
                    None if is_built_in_function(name) || is_stored(&home) => {}
                    None => sources.other_functions.push(name.clone()),
                }
            }
            for (database, name) in names.tables {
                let database = database.unwrap_or_else(|| home.clone());
                if BUILT_IN_DATABASES.contains(&database.as_str()) {
                    sources.has_built_in_table = true;
                    continue;
                }
                match schema.table(&database, &name) {
                    Some(source) if source.id != view.id && schema.materialized_view(source.id).is_none() => {
                        if sources.tables.insert(source.id) {
                            pending.push((database, source.as_ref()));
                        }
                    }
                    _ => sources.has_missing_object = true,
                }
            }
        }
        sources
    }
}

/// The lower-case names in the query of one view.
#[derive(Default)]
struct Names {
    tables: Vec<(Option<String>, String)>,
    functions: Vec<(Option<String>, String)>,
}

impl Names {
    fn of(table: &TableInfo) -> Self {
        let mut names = Self::default();
        if let Some(view) = &table.view
            && let Ok(mut parsed) = parse_one(&view.select, &ParserOptions::default())
        {
            walk(&mut parsed.statement, &mut names);
        }
        names
    }
}

impl Visitor for Names {
    fn table(&mut self, table: &mut TableFactor) {
        self.tables.push((table.name.schema.as_deref().map(str::to_lowercase), table.name.name.lower()));
    }

    fn expression(&mut self, expr: &Expr) {
        if let Expr::Function(call) = expr {
            self.functions.push((call.schema.as_deref().map(str::to_lowercase), call.name.clone()));
        }
    }
}
