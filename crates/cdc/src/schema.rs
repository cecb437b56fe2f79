//! The schema at the stream's position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_catalog::{CiName, InfoSchema, TableInfo};
use tidewater_codec::{CommitTs, PhysicalTableId, StartTs, TableId, TimeStamp};
use tidewater_ddl::internal::{has_journal, read_journal};
use tidewater_ddl::{Meta, SchemaCache};
use tidewater_txn::{Transaction, TxnClient, TxnKind, TxnOptions};

use crate::ddl::{Difference, Step, journal};
use crate::functions::Functions;
use crate::{FeedError, Table};

pub(crate) struct Schema {
    cache: SchemaCache,
    tables: BTreeMap<PhysicalTableId, Arc<Table>>,
    /// The storage whose rows were all returned with the schema change at this timestamp.
    copied: (CommitTs, BTreeSet<PhysicalTableId>),
    pub functions: Functions,
}

impl Schema {
    pub(crate) async fn load(client: &TxnClient, ts: TimeStamp) -> Result<Self, FeedError> {
        let cache = SchemaCache::load(&mut begin_at(client, ts).await?, |_| {}).await?;
        let (current, copied) = (cache.get(), (CommitTs(ts), BTreeSet::new()));
        let mut schema = Self { cache, tables: BTreeMap::new(), copied, functions: Functions::default() };
        for table in current.databases().flat_map(|database| current.tables(database.name.lower())) {
            schema.add(&current, table.id);
        }
        Ok(schema)
    }

    /// Returns the table of a row that committed at `commit_ts`, unless the stream omits the row.
    pub(crate) fn table(&self, id: PhysicalTableId, commit_ts: CommitTs) -> Option<&Arc<Table>> {
        self.tables.get(&id).filter(|_| commit_ts != self.copied.0 || !self.copied.1.contains(&id))
    }

    /// Whether the schema change at `commit_ts` committed together with rows that need its definitions.
    pub(crate) async fn precedes_rows(client: &TxnClient, commit_ts: CommitTs) -> Result<bool, FeedError> {
        Ok(has_journal(&mut begin_at(client, commit_ts.0).await?).await?)
    }

    /// Moves to the version that committed at `commit_ts`, and returns what takes a replica there.
    pub(crate) async fn advance(
        &mut self,
        client: &TxnClient,
        commit_ts: CommitTs,
    ) -> Result<Vec<Step>, FeedError> {
        let (old, mut txn) = (self.cache.get(), begin_at(client, commit_ts.0).await?);
        let mut changed = self.cache.advance(&mut txn).await?;
        let new = self.cache.get();
        if new.version() == old.version() {
            return Ok(Vec::new());
        }
        changed.sort_unstable();
        changed.dedup();
        let is_rebuilding =
            changed.iter().filter_map(|id| old.table_by_id(*id)).any(|table| table.change_log.is_some());
        let adds_view = changed.iter().any(|id| {
            old.table_by_id(*id).is_none() && new.table_by_id(*id).is_some_and(|table| table.is_view())
        });
        let jobs = if is_rebuilding {
            Meta::new(&mut txn).jobs().await?
        } else if adds_view {
            // The job that publishes a view leaves the queue in the same commit.
            let mut earlier = begin_at(client, commit_ts.0.prev()).await?;
            Meta::new(&mut earlier).jobs().await?
        } else {
            Vec::new()
        };
        let entries = read_journal(&mut txn).await?;
        let steps = if entries.is_empty() {
            Difference {
                old: &old,
                new: &new,
                changed: &changed,
                jobs: &jobs,
                functions: &self.functions,
                commit_ts,
                steps: Vec::new(),
            }
            .steps()
        } else {
            let (steps, copied) = journal::replay(&old, &new, &entries, &self.functions, commit_ts);
            self.copied = (commit_ts, copied);
            steps
        };
        for physical in
            changed.iter().filter_map(|id| old.table_by_id(*id)).flat_map(|table| table.physical_tables())
        {
            self.tables.remove(&physical);
        }
        changed.iter().for_each(|id| self.add(&new, *id));
        Ok(steps)
    }

    fn add(&mut self, schema: &InfoSchema, id: TableId) {
        if let Some((database, info)) = captured(schema, id).filter(|(_, info)| !info.is_view()) {
            let table = Arc::new(Table::new(database.as_str(), info));
            self.tables.extend(info.physical_tables().map(|physical| (physical, Arc::clone(&table))));
        }
    }
}

/// Returns a table or view with its database, unless the stream omits it.
pub(crate) fn captured(schema: &InfoSchema, id: TableId) -> Option<(&CiName, &Arc<TableInfo>)> {
    schema
        .located_table(id)
        .filter(|(database, table)| !is_system(database) && table.sequence.is_none() && !id.is_temporary())
        .filter(|_| schema.materialized_view(id).is_none())
}

pub(crate) fn is_system(database: &CiName) -> bool {
    matches!(database.lower(), "mysql" | "sys")
}

async fn begin_at(client: &TxnClient, ts: TimeStamp) -> Result<Transaction, FeedError> {
    Ok(client
        .begin(TxnOptions { kind: TxnKind::Optimistic, start_ts: Some(StartTs(ts)), ..Default::default() })
        .await?)
}
