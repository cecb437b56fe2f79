//! The difference between the partitions of two versions of a table.

use tidewater_catalog::{PartitionMethod, TableInfo};
use tidewater_codec::PhysicalTableId;

use super::quoted;

#[derive(Default)]
pub(super) struct PartitionChanges {
    /// A new partitioning scheme, which keeps all rows. It can follow other clauses.
    pub scheme: String,
    /// Clauses that each need their own statement, before the others.
    pub operations: Vec<String>,
    /// Storage whose rows must be deleted one by one.
    pub removed: Vec<PhysicalTableId>,
    /// Storage whose rows must be inserted.
    pub added: Vec<PhysicalTableId>,
}

/// Compares the `stored` versions, of which a replica has the `portable` forms. `existed` returns whether storage was
/// in use before, which distinguishes EXCHANGE from TRUNCATE.
pub(super) fn compare(
    stored: [&TableInfo; 2],
    portable: [&TableInfo; 2],
    existed: &dyn Fn(PhysicalTableId) -> bool,
) -> PartitionChanges {
    let ([before, after], mut changes) = (stored, PartitionChanges::default());
    let keeps_rows = before.partition_change.is_some() || before.change_log.is_some();
    if !keeps_rows {
        let [old, new] =
            stored.map(|table| table.physical_tables().collect::<std::collections::BTreeSet<_>>());
        changes.removed = old.difference(&new).copied().collect();
        changes.added = new.difference(&old).copied().collect();
    }
    match portable.map(|table| table.partition.as_ref()) {
        [None, None] => {}
        [Some(_), None] => changes.operations.push("REMOVE PARTITIONING".to_owned()),
        // MySQL places the rows of KEY partitions differently, and also those for which a HASH expression is NULL.
        [Some(old), Some(_)]
            if !changes.removed.is_empty()
                && !changes.added.iter().any(|id| existed(*id))
                && matches!(old.method, PartitionMethod::Range | PartitionMethod::List) =>
        {
            let removed = std::mem::take(&mut changes.removed);
            let names: Vec<_> = old
                .definitions
                .iter()
                .filter(|own| removed.contains(&own.id))
                .map(|own| quoted(&own.name))
                .collect();
            let verb = if after.partitions().len() < old.definitions.len() { "DROP" } else { "TRUNCATE" };
            changes.operations.push(format!("{verb} PARTITION {}", names.join(", ")));
        }
        [Some(old), Some(new)] if old.clause() == new.clause() => {}
        [Some(old), Some(new)] if !keeps_rows && new.definitions.len() > old.definitions.len() => {
            let added = new.definition_clauses().split_off(old.definitions.len());
            changes.operations.push(format!("ADD PARTITION ({})", added.join(", ")));
        }
        [_, Some(new)] => changes.scheme = new.clause(),
    }
    changes
}
