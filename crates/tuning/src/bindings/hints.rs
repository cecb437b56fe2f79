//! The hints of a statement, to be taken out of it and put into another.

use tidewater_parser::ast::{Hint, IndexHint, Statement, TableFactor};
use tidewater_parser::visit::{Visitor, walk};

/// The hints of a statement, in the order of the walk.
#[derive(Default)]
pub(super) struct Hints {
    of_queries: Vec<Vec<Hint>>,
    of_tables: Vec<Vec<IndexHint>>,
}

impl Visitor for Hints {
    fn hints(&mut self, hints: &mut Vec<Hint>) {
        self.of_queries.push(std::mem::take(hints));
    }

    fn table(&mut self, table: &mut TableFactor) {
        self.of_tables.push(std::mem::take(&mut table.index_hints));
    }
}

/// Whether a condition holds for one of the tables, given by database and name.
pub(super) fn any_table(statement: &Statement, holds: &dyn Fn(&str, &str) -> bool) -> bool {
    struct Any<'a> {
        holds: &'a dyn Fn(&str, &str) -> bool,
        found: bool,
    }
    impl Visitor for Any<'_> {
        fn table(&mut self, table: &mut TableFactor) {
            let schema = table.name.schema.as_deref().unwrap_or_default();
            self.found |= (self.holds)(schema, &table.name.name);
        }
    }
    let mut any = Any { holds, found: false };
    walk(&mut statement.clone(), &mut any);
    any.found
}

/// Takes all hints out of a statement.
pub(super) fn take_hints(statement: &mut Statement) -> Hints {
    let mut taken = Hints::default();
    walk(statement, &mut taken);
    taken
}

pub(crate) fn without_hints(statement: &Statement) -> Statement {
    let mut bare = statement.clone();
    take_hints(&mut bare);
    bare
}

/// Gives a statement the hints of another one of the same form, in place of its own.
pub(super) fn give_hints(statement: &mut Statement, hints: Hints) {
    struct Give {
        of_queries: std::vec::IntoIter<Vec<Hint>>,
        of_tables: std::vec::IntoIter<Vec<IndexHint>>,
    }
    impl Visitor for Give {
        fn hints(&mut self, hints: &mut Vec<Hint>) {
            *hints = self.of_queries.next().unwrap_or_default();
        }

        fn table(&mut self, table: &mut TableFactor) {
            table.index_hints = self.of_tables.next().unwrap_or_default();
        }
    }
    let mut give = Give { of_queries: hints.of_queries.into_iter(), of_tables: hints.of_tables.into_iter() };
    walk(statement, &mut give);
}

/// The statement with all its tables in one database.
pub(super) fn in_database(statement: &Statement, database: &str) -> Statement {
    struct Move<'a>(&'a str);
    impl Visitor for Move<'_> {
        fn table(&mut self, table: &mut TableFactor) {
            table.name.schema = Some(self.0.into());
        }
    }
    let mut moved = statement.clone();
    walk(&mut moved, &mut Move(database));
    moved
}

/// Whether a statement has hints that do something other than choose a plan.
pub(super) fn has_settings(statement: &Statement) -> bool {
    const SETTINGS: &[&str] =
        &["max_execution_time", "memory_quota", "read_consistent_replica", "resource_group", "set_var"];
    take_hints(&mut statement.clone())
        .of_queries
        .iter()
        .flatten()
        .any(|hint| SETTINGS.contains(&hint.name.as_str()))
}
