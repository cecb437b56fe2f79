//! The tables that a function writes or locks. As in InnoDB, its subqueries lock what they read there, also under a
//! plain query. Otherwise a function that reads a counter and then updates it would lose updates.
//!
//! Tables are compared by name alone, so one of another database can only cause an unnecessary lock.

use std::collections::BTreeSet;

use tidewater_parser::ast::{Instruction, ObjectName, ProgramBody, Statement};

pub(super) struct LockedTables(BTreeSet<String>);

impl LockedTables {
    pub(super) fn of(body: &ProgramBody) -> Self {
        let mut names = BTreeSet::new();
        let mut note = |table: &ObjectName| {
            names.insert(table.name.to_lowercase());
        };
        let statements = body.code.iter().filter_map(|instruction| match instruction {
            Instruction::Run(statement, _) => Some(statement),
            _ => None,
        });
        for statement in statements.chain(&body.cursors) {
            let tables = match statement {
                Statement::Update(update) => &update.tables[..],
                Statement::Delete(delete) => &delete.from[..],
                Statement::Insert(insert) => {
                    note(&insert.table);
                    continue;
                }
                Statement::Query(query) if !query.locks.is_empty() => {
                    query.visit_tables(&mut |table, _| note(table));
                    continue;
                }
                _ => continue,
            };
            tables.iter().for_each(|table| table.visit_tables(&mut |table, _| note(table)));
        }
        Self(names)
    }

    /// Whether the query that stands for an expression names one of them.
    pub(super) fn are_read_by(&self, expression: &Statement) -> bool {
        let mut is_read = false;
        if let Statement::Query(query) = expression
            && !self.0.is_empty()
        {
            query.visit_tables(&mut |table, _| is_read |= self.0.contains(&table.name.to_lowercase()));
        }
        is_read
    }
}
