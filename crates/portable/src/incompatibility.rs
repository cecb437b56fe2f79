//! The parts of a definition that MySQL 8.4 cannot represent.

use std::collections::BTreeMap;
use std::fmt;

use tidewater_catalog::{DbInfo, InfoSchema, ProgramInfo, TableInfo, ViewInfo};
use tidewater_parser::ast::{
    Expr, FILE_DATABASE, Ident, Instruction, ObjectName, SelectItem, Statement, TableFactor,
};
use tidewater_parser::internal::tokens;
use tidewater_parser::visit::{Visitor, walk};
use tidewater_parser::{ParserOptions, parse_one, parse_stored_program};
use tidewater_types::SqlMode;

use crate::names::{is_information_schema, is_lower_case_schema};
use crate::printable::sql_mode_of;
use crate::syntax::{
    has_limited_subquery, missing_function, missing_statement, missing_syntax, unreadable_syntax,
};
use crate::table_limits;

/// The longest file name, less the suffix `.ibd`.
const FILE_NAME_BYTES_MAX: usize = 251;

/// A part of a definition that MySQL cannot represent.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incompatibility {
    /// What happens on a MySQL replica.
    pub effect: Effect,
    /// The part and the rule that it violates, as a clause without a final period.
    pub reason: String,
}

/// What an [`Incompatibility`] means for a MySQL replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect {
    /// The replica rejects the definition and stops.
    Stops,
    /// The replica continues, but its object is missing or behaves differently.
    Differs,
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stops => "stops",
            Self::Differs => "differs",
        })
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.effect, self.reason)
    }
}

/// Returns what MySQL cannot represent of a database itself, without its objects.
pub fn check_database(database: &DbInfo) -> Vec<Incompatibility> {
    let mut findings = Findings::default();
    findings.check_file_name(database.name.as_str());
    findings.0
}

/// Returns what MySQL cannot represent of a table, view or sequence of `database`. Triggers are not included.
pub fn check_table(schema: &InfoSchema, database: &str, table: &TableInfo) -> Vec<Incompatibility> {
    let mut findings = Findings::default();
    if let Some(kind) = unlogged_kind(table) {
        findings.differs(format!("a {kind} is not logged"));
    } else if let Some(view) = &table.view {
        findings.check_name(table.name.as_str());
        check_view(schema, database, view, &mut findings);
    } else {
        findings.check_file_name(table.name.as_str());
        table_limits::check(schema, database, table, &mut findings);
    }
    findings.0
}

/// Returns what MySQL cannot represent of a stored program.
pub fn check_program(program: &ProgramInfo) -> Vec<Incompatibility> {
    let (mut findings, sql_mode) = (Findings::default(), sql_mode_of(program));
    findings.check_name(program.name.as_str());
    if program.parameters.iter().chain(&program.returns).any(|parameter| parameter.field_type.is_vector()) {
        findings.stops("MySQL does not support the type VECTOR");
    }
    let tokens = tokens(&program.body, sql_mode);
    if let Some(what) = missing_syntax(&tokens) {
        findings.stops(format!("MySQL does not support {what}"));
    }
    if has_limited_subquery(&tokens) {
        findings.stops("MySQL does not support LIMIT in a subquery of IN, ANY or ALL");
    }
    if let Some(function) = missing_function(&tokens) {
        findings.differs(format!("MySQL does not have {function}, so the program fails when it runs"));
    }
    let parsed = parse_stored_program(&program.create_statement("t"), &ParserOptions { sql_mode });
    let Ok(Statement::CreateProgram(definition)) = parsed.map(|parsed| parsed.statement) else {
        return findings.0;
    };
    let body = definition.body.unwrap_or_default();
    let statements = body.code.into_iter().filter_map(|instruction| match instruction {
        Instruction::Run(statement, _)
        | Instruction::Assign(_, statement)
        | Instruction::JumpUnless { condition: statement, .. }
        | Instruction::Return(statement) => Some(statement),
        _ => None,
    });
    for mut statement in statements.chain(body.cursors) {
        if let Some(what) = missing_statement(&statement) {
            findings.stops(format!("MySQL does not support {what}"));
        }
        walk(&mut statement, &mut FileTables(&mut findings));
    }
    findings.0
}

struct FileTables<'a>(&'a mut Findings);

impl Visitor for FileTables<'_> {
    fn table(&mut self, factor: &mut TableFactor) {
        if factor.name.schema.as_deref() == Some(FILE_DATABASE) {
            self.0.stops("MySQL does not support files in FROM");
        }
    }
}

fn check_view(schema: &InfoSchema, database: &str, view: &ViewInfo, findings: &mut Findings) {
    let tokens = tokens(&view.select, SqlMode::DEFAULT);
    let columns = view.columns.iter().map(|name| name.as_str());
    if let Some(name) = first_collision(columns.clone().chain(tokens.iter().map(|token| token.name.as_str())))
    {
        findings.stops(format!(
            "'{name}' differs from another name only in characters above U+FFFF; add an alias"
        ));
    }
    columns.for_each(|name| findings.check_name(name));
    if let Some(function) = missing_function(&tokens) {
        findings.stops(format!("MySQL does not have {function}"));
    }
    if let Some(what) = missing_syntax(&tokens) {
        findings.stops(format!("MySQL does not support {what}"));
    }
    if let Some(what) = unreadable_syntax(&tokens) {
        findings.differs(format!("MySQL cannot read a view that uses {what}"));
    }
    let Ok(mut parsed) = parse_one(&view.select, &ParserOptions::default()) else { return };
    if view.check_kind().is_some() && reads_own_table_in_subquery(&parsed.statement) {
        findings.stops("MySQL does not allow CHECK OPTION if a subquery reads a table of the FROM clause");
    }
    if let Statement::Query(query) = &parsed.statement
        && let Some(select) = query.as_select()
        && select.items.iter().any(|item| matches!(item, SelectItem::Expr { expr: Expr::Default(_), .. }))
    {
        findings.stops("MySQL does not allow DEFAULT(column) as a column of a view");
    }
    walk(&mut parsed.statement, &mut ViewTables { schema, database, findings });
}

/// Returns the first name that MySQL cannot tell from an earlier, different one.
fn first_collision<'a>(names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut originals = BTreeMap::new();
    names.filter(|name| has_supplementary_characters(name)).find(|name| {
        let lower = name.to_lowercase();
        let stored = lower.replace(|character: char| character > '\u{ffff}', "?");
        *originals.entry(stored).or_insert_with(|| lower.clone()) != lower
    })
}

fn reads_own_table_in_subquery(statement: &Statement) -> bool {
    let Statement::Query(query) = statement else { return false };
    let Some(select) = query.as_select() else { return false };
    let key = |name: &ObjectName| (name.schema.as_ref().map(Ident::lower), name.name.lower());
    let (mut own, mut is_read) = (Vec::new(), false);
    for table in &select.from {
        table.visit_tables(&mut |name, _| own.push(key(name)));
    }
    if let Some(condition) = &select.selection {
        condition.visit_tables(&mut |name, _| is_read |= own.contains(&key(name)));
    }
    is_read
}

/// Checks that the tables of a view exist on a replica as the view uses them.
struct ViewTables<'a> {
    schema: &'a InfoSchema,
    database: &'a str,
    findings: &'a mut Findings,
}

impl Visitor for ViewTables<'_> {
    fn table(&mut self, factor: &mut TableFactor) {
        let (home, name) =
            (factor.name.schema.as_deref().unwrap_or(self.database), factor.name.name.as_str());
        let Some(table) = self.schema.table(home, name) else { return };
        if table.is_virtual() || is_information_schema(home) || is_lower_case_schema(home) {
            self.findings.differs(format!(
                "the system table '{home}.{name}' is not logged; a replica stops if it lacks the table or a column"
            ));
        } else if let Some(kind) = unlogged_kind(table) {
            self.findings.stops(format!("the {kind} '{name}' is not logged"));
        } else if !factor.partitions.is_empty() && table_limits::partitioning_obstacle(table).is_some() {
            self.findings.stops(format!("table '{name}' is logged without partitions"));
        }
    }
}

fn unlogged_kind(table: &TableInfo) -> Option<&'static str> {
    match table.sequence {
        Some(_) => Some("sequence"),
        None => table.id.is_temporary().then_some("global temporary table"),
    }
}

/// The incompatibilities of one object, without duplicates.
#[derive(Default)]
pub(crate) struct Findings(Vec<Incompatibility>);

impl Findings {
    pub(crate) fn stops(&mut self, reason: impl Into<String>) {
        self.add(Incompatibility { effect: Effect::Stops, reason: reason.into() });
    }

    pub(crate) fn differs(&mut self, reason: impl Into<String>) {
        self.add(Incompatibility { effect: Effect::Differs, reason: reason.into() });
    }

    /// MySQL stores names in `utf8mb3`, and replaces other characters by `?`.
    pub(crate) fn check_name(&mut self, name: &str) {
        if has_supplementary_characters(name) {
            self.differs(format!("MySQL replaces the characters above U+FFFF in the name '{name}'"));
        }
    }

    /// Checks the name of a database or table, by which row events find it and from which InnoDB derives a file name.
    fn check_file_name(&mut self, name: &str) {
        let encoded_bytes = |character: char| match character {
            '0'..='9' | 'A'..='Z' | 'a'..='z' | '_' => 1,
            '\u{c0}'..='\u{5ff}' | '\u{1e00}'..='\u{1fff}' if character.is_alphabetic() => 3,
            _ => 5,
        };
        if has_supplementary_characters(name) {
            self.stops(format!("the name '{name}' has characters above U+FFFF"));
        } else if name.chars().map(encoded_bytes).sum::<usize>() > FILE_NAME_BYTES_MAX {
            self.stops(format!("the name '{name}' is too long for a file name once MySQL has encoded it"));
        }
    }

    fn add(&mut self, incompatibility: Incompatibility) {
        if !self.0.contains(&incompatibility) {
            self.0.push(incompatibility);
        }
    }
}

fn has_supplementary_characters(name: &str) -> bool {
    name.chars().any(|character| character > '\u{ffff}')
}
