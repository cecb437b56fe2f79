//! The parts of a definition that MySQL 8.4 cannot represent.

use std::fmt;

use tidewater_catalog::{DbInfo, InfoSchema, ProgramInfo, TableInfo};
use tidewater_parser::ast::{FILE_DATABASE, Instruction, Statement, TableFactor};
use tidewater_parser::internal::tokens;
use tidewater_parser::visit::{Visitor, walk_all};
use tidewater_parser::{ParserOptions, parse_stored_program};

use crate::printable::sql_mode_of;
use crate::syntax::{has_limited_subquery, missing_function, missing_statement, missing_syntax};
use crate::{table_limits, view_limits};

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
        view_limits::check(schema, database, view, &mut findings);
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
        walk_all(&mut statement, &mut FileTables(&mut findings));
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

pub(crate) fn unlogged_kind(table: &TableInfo) -> Option<&'static str> {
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

pub(crate) fn has_supplementary_characters(name: &str) -> bool {
    name.chars().any(|character| character > '\u{ffff}')
}
