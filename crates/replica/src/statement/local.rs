//! A statement as it runs on the replica.

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_parser::ast::{AlterAction, ColumnDef, ObjectName, Statement, TableConstraint};
use tidewater_parser::{ParserOptions, StatementIter};
use tidewater_statement::error::tidb_error;
use tidewater_types::{SqlError, SqlMode};

const PARSE_ERROR: u16 = 1064;

pub(super) struct Local {
    pub(super) statement: Statement,
    pub(super) sql: Vec<u8>,
    /// The mode under which `sql` means `statement`.
    pub(super) sql_mode: SqlMode,
    /// The local name of the default database.
    pub(super) database: String,
}

impl Local {
    pub(super) fn parse(sql: &[u8], sql_mode: SqlMode) -> Result<Option<Self>, SqlError> {
        // The parser's message quotes the text, which may contain a password.
        let parsed = StatementIter::from_bytes(sql).next_statement(&ParserOptions { sql_mode }).transpose();
        let parsed = parsed.map_err(|_| tidb_error(PARSE_ERROR, "the syntax is not supported"))?;
        Ok(parsed.map(|parsed| Self {
            statement: parsed.statement,
            sql: sql.to_vec(),
            sql_mode,
            database: String::new(),
        }))
    }

    /// Replaces the text after a change to the statement. Printed text has the default syntax.
    pub(super) fn print(&mut self) {
        self.sql = self.statement.to_string().into_bytes();
        self.sql_mode -= SqlMode::NO_BACKSLASH_ESCAPES | SqlMode::HIGH_NOT_PRECEDENCE;
    }

    pub(super) fn database_of<'a>(&'a self, name: &'a ObjectName) -> &'a str {
        name.schema.as_deref().unwrap_or(&self.database)
    }

    pub(super) fn table<'s>(&self, schema: &'s InfoSchema, name: &ObjectName) -> Option<&'s Arc<TableInfo>> {
        schema.table(self.database_of(name), &name.name)
    }

    /// The columns that the statement defines, each with the name of the column that it replaces.
    pub(super) fn columns(&self) -> Vec<(&ColumnDef, Option<&str>)> {
        let mut defined = Vec::new();
        if let Statement::CreateTable(create) = &self.statement {
            defined.extend(create.columns.iter().map(|column| (column, None)));
        }
        for action in self.actions() {
            match action {
                AlterAction::AddColumn { column, .. } => defined.push((&**column, None)),
                AlterAction::AddColumns { columns, .. } => {
                    defined.extend(columns.iter().map(|column| (column, None)))
                }
                AlterAction::ModifyColumn { column, .. } => {
                    defined.push((&**column, Some(column.name.as_str())))
                }
                AlterAction::ChangeColumn { column, old_name, .. } => {
                    defined.push((&**column, Some(old_name.as_str())))
                }
                _ => {}
            }
        }
        defined
    }

    /// The constraints that the statement adds.
    pub(super) fn constraints(&self) -> Vec<&TableConstraint> {
        let mut added = Vec::new();
        if let Statement::CreateTable(create) = &self.statement {
            added.extend(&create.constraints);
        }
        for action in self.actions() {
            match action {
                AlterAction::AddConstraint(constraint) => added.push(constraint),
                AlterAction::AddColumns { constraints, .. } => added.extend(constraints),
                _ => {}
            }
        }
        added
    }

    /// The actions of an ALTER TABLE.
    pub(super) fn actions(&self) -> &[AlterAction] {
        match &self.statement {
            Statement::AlterTable(alter) => &alter.actions,
            _ => &[],
        }
    }
}
