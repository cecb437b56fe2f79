//! What the subqueries of a function or trigger lock. As in InnoDB, that depends on the outermost statement that has
//! called it, and on the tables that the routine itself writes or locks.
//!
//! Tables are compared by name and alias, so one of another database can only cause an unnecessary lock.

use std::collections::BTreeSet;

use tidewater_catalog::TableInfo;
use tidewater_locks::{Mode, TableName};
use tidewater_parser::ast::{
    self, Instruction, LockStrength, ObjectName, ProgramBody, Query, QueryBody, SetItem, Statement,
    TableFactor, TableRef,
};
use tidewater_parser::internal::select_into;
use tidewater_parser::visit::{Visitor, walk, walk_all};
use tidewater_rows::internal::ExclusiveTables;
use tidewater_sysvars::Isolation;

use super::parsed_body;
use crate::environment::Environment;

/// The kind of statement, or expression outside of any query, that calls functions and fires triggers.
#[derive(Clone, Copy, Default)]
pub(crate) enum Caller {
    /// A query, with or without a locking clause.
    #[default]
    Query,
    /// An UPDATE of one table, or a write of a query's rows.
    PlainWrite,
    Other,
}

impl Caller {
    pub(crate) fn of(statement: &Statement) -> Self {
        match statement {
            Statement::Query(_) | Statement::Explain(_) | Statement::Show(_) => Self::Query,
            Statement::Update(update) if matches!(update.tables[..], [TableRef::Table(_)]) => {
                Self::PlainWrite
            }
            Statement::Insert(insert) => match &insert.source {
                ast::InsertSource::Query(query) if !matches!(query.body, QueryBody::Values(_)) => {
                    Self::PlainWrite
                }
                _ => Self::Other,
            },
            Statement::CreateTable(_) => Self::PlainWrite,
            _ => Self::Other,
        }
    }

    /// Whether subqueries lock tables that their routine only reads.
    pub(crate) fn locks_reads(self, isolation: Isolation) -> bool {
        match self {
            Self::Query => false,
            Self::PlainWrite => isolation != Isolation::ReadCommitted,
            Self::Other => true,
        }
    }
}

/// A table's name and alias, in lower case.
type Named = (String, String);

pub(super) struct LockedTables {
    locked: BTreeSet<Named>,
    pub(super) exclusive: ExclusiveTables,
}

impl LockedTables {
    pub(super) fn of(body: &ProgramBody) -> Self {
        let mut found = Locks::default();
        for mut statement in all_statements(body) {
            found.exclusive.extend(written(&statement).iter().map(named));
            walk(&mut statement, &mut found);
        }
        let Locks { exclusive, shared } = found;
        Self { locked: &exclusive | &shared, exclusive: exclusive.into_iter().collect() }
    }

    /// Whether the query that stands for an expression names one of them.
    pub(super) fn are_read_by(&self, expression: &Statement) -> bool {
        struct Search<'a>(&'a BTreeSet<Named>, bool);
        impl Visitor for Search<'_> {
            fn table(&mut self, table: &mut TableFactor) {
                self.1 |= self.0.contains(&named(table));
            }
        }
        let mut reads_tables = false;
        if let Statement::Query(query) = expression
            && !self.locked.is_empty()
        {
            query.visit_tables(&mut |_, _| reads_tables = true);
        }
        let mut search = Search(&self.locked, false);
        if reads_tables {
            walk(&mut expression.clone(), &mut search);
        }
        search.1
    }
}

#[derive(Default)]
struct Locks {
    exclusive: BTreeSet<Named>,
    shared: BTreeSet<Named>,
}

impl Visitor for Locks {
    fn rewrite_query(&mut self, query: &mut Query) {
        let Some(select) = query.as_select() else { return };
        for lock in &query.locks {
            let tables = match lock.strength {
                LockStrength::Update => &mut self.exclusive,
                LockStrength::Share => &mut self.shared,
            };
            tables.extend(chosen(&select.from, &lock.tables).iter().map(named));
        }
    }
}

/// The tables that the triggers of a table in the database `home` name, for LOCK TABLES.
pub(crate) fn trigger_tables(env: &Environment, home: &str, table: &TableInfo) -> Vec<(TableName, Mode)> {
    struct Used(Vec<(ObjectName, Mode)>);
    impl Visitor for Used {
        fn table(&mut self, table: &mut TableFactor) {
            self.0.push((table.name.clone(), Mode::Read));
        }
    }
    let mut used = Used(Vec::new());
    // A trigger that cannot be parsed cannot run either.
    for body in table.triggers.iter().filter_map(|trigger| parsed_body(env, trigger).ok()) {
        for mut statement in all_statements(&body) {
            used.0.extend(written(&statement).into_iter().map(|table| (table.name, Mode::Write)));
            walk_all(&mut statement, &mut used);
        }
    }
    let qualified = |name: &ObjectName| -> TableName {
        (name.schema.as_deref().unwrap_or(home).into(), name.name.as_str().into())
    };
    used.0.iter().map(|(name, mode)| (qualified(name), *mode)).collect()
}

fn all_statements(body: &ProgramBody) -> impl Iterator<Item = Statement> {
    body.code.iter().flat_map(statements_of).chain(body.cursors.iter().cloned())
}

/// The tables that a statement may write.
fn written(statement: &Statement) -> Vec<TableFactor> {
    match statement {
        Statement::Insert(insert) => vec![TableFactor::new(insert.table.clone())],
        Statement::Update(update) => chosen(&update.tables, &[]),
        Statement::Delete(delete) => chosen(&delete.from, &delete.targets),
        _ => Vec::new(),
    }
}

/// The statements of an instruction, with a query for each expression of SET and DO.
fn statements_of(instruction: &Instruction) -> Vec<Statement> {
    match instruction {
        Instruction::Run(Statement::Do(values), _) => values.iter().cloned().map(select_into).collect(),
        Instruction::Run(Statement::Set(items), _) => items
            .iter()
            .filter_map(|item| match item {
                SetItem::User { value, .. } => Some(select_into(value.clone())),
                _ => None,
            })
            .collect(),
        Instruction::Run(statement, _)
        | Instruction::Assign(_, statement)
        | Instruction::JumpUnless { condition: statement, .. }
        | Instruction::Return(statement) => vec![statement.clone()],
        _ => Vec::new(),
    }
}

/// The tables of a FROM clause, without those of its subqueries, that have one of these aliases. No alias means all.
fn chosen(from: &[TableRef], aliases: &[ObjectName]) -> Vec<TableFactor> {
    let (mut tables, mut stack) = (Vec::new(), Vec::from_iter(from));
    while let Some(table) = stack.pop() {
        match table {
            TableRef::Table(factor) => tables.push(TableFactor::clone(factor)),
            TableRef::Join(join) => stack.extend([&join.left, &join.right]),
            TableRef::Derived(_) | TableRef::Json(_) => {}
        }
    }
    tables.retain(|own| aliases.is_empty() || aliases.iter().any(|alias| alias.name.lower() == named(own).1));
    tables
}

fn named(table: &TableFactor) -> Named {
    (table.name.name.lower(), table.alias.as_ref().unwrap_or(&table.name.name).lower())
}
