//! How many rows of each table and partition were changed since it was analyzed, over all SQL nodes and restarts.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use tidewater_codec::{PhysicalTableId, TableId};

use crate::error::DdlError;
use crate::worker::Ddl;

/// What statistics describe. The changes of a partition count for its table, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatsScope {
    /// The table.
    pub table: TableId,
    /// `None` for all of it.
    pub partition: Option<PhysicalTableId>,
}

impl StatsScope {
    /// One partition of a table.
    pub fn partition(table: TableId, partition: PhysicalTableId) -> Self {
        Self { table, partition: Some(partition) }
    }
}

impl From<TableId> for StatsScope {
    fn from(table: TableId) -> Self {
        Self { table, partition: None }
    }
}

impl Ddl {
    /// Adds to the counts, or takes from them, and gives all that are not 0. Those of tables that are gone are removed.
    pub fn count_modified_rows(
        &self,
        changes: BTreeMap<StatsScope, i64>,
    ) -> BoxFuture<'_, Result<BTreeMap<StatsScope, u64>, DdlError>> {
        Box::pin(async move {
            let schema = self.schema();
            self.with_meta(move |meta| {
                let (mut changes, schema) = (changes.clone(), schema.clone());
                Box::pin(async move {
                    let mut counts = meta.modified_rows().await?;
                    // Another node may know a table already that this one does not.
                    if meta.schema_version().await? == schema.version() {
                        let scopes: Vec<StatsScope> = counts.keys().copied().collect();
                        for scopes in scopes.chunk_by(|one, next| one.table == next.table) {
                            let table = schema.table_by_id(scopes[0].table).into_iter();
                            let there: BTreeSet<_> = table
                                .flat_map(|table| table.physical_tables().map(Some).chain([None]))
                                .collect();
                            let gone = scopes.iter().filter(|scope| !there.contains(&scope.partition));
                            changes.extend(gone.map(|scope| (*scope, i64::MIN)));
                        }
                    }
                    for (scope, change) in changes {
                        let count = counts.remove(&scope).unwrap_or(0).saturating_add_signed(change);
                        meta.put_modified_rows(scope, count)?;
                        counts.extend((count > 0).then_some((scope, count)));
                    }
                    Ok(counts)
                })
            })
            .await
        })
    }
}
