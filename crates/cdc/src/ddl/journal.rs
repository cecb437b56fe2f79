//! The statements of a transaction that changed the schema.
//!
//! A replica commits at each DDL statement, and the store keeps only the transaction's net effect on rows. So all its
//! statements come first, and its rows follow under the final definitions. Where a statement depends on rows that the
//! transaction wrote before it, the replica empties the table first and receives all its rows at the end.

use std::collections::BTreeSet;

use tidewater_catalog::InfoSchema;
use tidewater_codec::{CommitTs, PhysicalTableId};
use tidewater_ddl::internal::JournalStep;

use super::{Difference, Step, quoted};
use crate::functions::Functions;
use crate::schema::captured;
use crate::sorter::Phase;

/// Returns the steps from `old` to `new`, and the storage whose rows they copy. The stream must omit the transaction's
/// own changes to that.
pub(crate) fn replay(
    old: &InfoSchema,
    new: &InfoSchema,
    journal: &[JournalStep],
    functions: &Functions,
    commit_ts: CommitTs,
) -> (Vec<Step>, BTreeSet<PhysicalTableId>) {
    let mut all = Difference { old, new, changed: &[], jobs: &[], functions, commit_ts, steps: Vec::new() };
    let (mut before, mut emptied) = (old.clone(), BTreeSet::new());
    for entry in journal {
        match entry {
            JournalStep::Reload(id) => {
                if let Some((database, table)) = captured(&before, *id)
                    && emptied.insert(*id)
                {
                    all.statement(database, format!("TRUNCATE TABLE {}", quoted(&table.name)));
                }
            }
            JournalStep::Change { rebuild, .. } => {
                let (after, changed) =
                    (entry.apply(&before), Vec::from_iter(BTreeSet::from_iter(entry.tables())));
                let jobs = rebuild.as_deref().map_or(&[][..], std::slice::from_ref);
                let one = Difference {
                    old: &before,
                    new: &after,
                    changed: &changed,
                    jobs,
                    functions,
                    commit_ts,
                    steps: Vec::new(),
                };
                for step in one.steps() {
                    match step {
                        Step::Copy(copy) => _ = emptied.insert(copy.table.info().id),
                        statement @ Step::Statement(_) => all.steps.push(statement),
                    }
                }
                before = after;
            }
        }
    }
    let mut copied = BTreeSet::new();
    for (database, table) in emptied.into_iter().filter_map(|id| captured(new, id)) {
        for physical in table.physical_tables() {
            all.copy((database, table), physical, Phase::Insert);
            copied.insert(physical);
        }
    }
    (all.steps, copied)
}
