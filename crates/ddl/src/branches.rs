//! Clones of databases: definitions with new IDs, whose tables read through to those of the parent at a timestamp.
//!
//! ```text
//!  Source::read ──► DatabaseClone ──► queued with its pins ──► one step checks the safe point and publishes everything
//! ```
//!
//! Stores read the pins after they have learned a safe point. The step checks the safe point after the pins have
//! committed. So a published branch has lost nothing, however long its job was delayed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidewater_catalog::internal::{Branch, BranchTable, Pin};
use tidewater_catalog::{Caching, CiName, DbInfo, ProgramInfo, TableInfo};
use tidewater_codec::{DbId, Key, PhysicalTableId, StartTs, TableId, meta_key, physical_key};
use tidewater_table::Sequences;
use tidewater_txn::internal::branch::{Base, base_of, is_branch, physical_id};
use tidewater_txn::{Snapshot, TxnKind, TxnOptions};
use tidewater_types::ErrorCode;

use crate::error::{DdlError, outdated, reject};
use crate::meta::{Meta, SchemaDiff};
use crate::worker::Ddl;

/// Each level adds a read to every lookup of a key that the levels above have not changed.
const DEPTH_MAX: u32 = 8;
/// The base may hold entries of an index that its definition does not list yet, because a transaction is building it.
/// New indexes of the branch must not get such an ID.
const INDEX_ID_GAP: i64 = 1 << 32;

/// The stored values of [`counter_keys`].
type Counters = [Option<Vec<u8>>; 3];

/// A database as it was stored at a timestamp.
pub struct Source {
    /// Its definition.
    pub database: DbInfo,
    /// Its routines and events.
    pub programs: Vec<ProgramInfo>,
    /// The names of its materialized views, which are not among the tables.
    pub materialized_views: Vec<CiName>,
    tables: Vec<(Arc<TableInfo>, Counters)>,
    version: i64,
    snapshot: Snapshot,
}

/// All that a job creates; see [`JobOptions::database_clone`](crate::JobOptions::database_clone).
pub struct DatabaseClone {
    /// The new database.
    pub database: DbInfo,
    /// Its origin.
    pub branch: Branch,
    /// Its tables, views and sequences.
    pub tables: Vec<ClonedTable>,
    /// Its routines and events.
    pub programs: Vec<ProgramInfo>,
}

/// A table of a [`DatabaseClone`].
#[derive(Clone, Serialize, Deserialize)]
pub struct ClonedTable {
    /// Its definition.
    pub table: TableInfo,
    /// The table that it is a clone of.
    pub origin: TableId,
    /// One for each of its physical tables.
    pub pins: Vec<Pin>,
    pub(crate) counters: Counters,
}

/// Whether any physical table of this one was made by a clone.
pub fn has_base(table: &TableInfo) -> bool {
    table.physical_tables().any(is_branch)
}

/// The error for a feature that cannot be used on a table that [`has_base`].
pub fn refuse_on_branch(feature: &str, table: &TableInfo) -> DdlError {
    let message = format!(
        "Table '{}' is part of a branch, which does not support {feature}; use ALTER DATABASE ... DETACH first",
        table.name
    );
    reject(ErrorCode::NotSupportedYet, message)
}

impl Source {
    /// Returns `None` if the database did not exist at `ts`.
    pub fn read<'a>(
        ddl: &'a Ddl,
        name: &'a str,
        ts: StartTs,
    ) -> BoxFuture<'a, Result<Option<Self>, DdlError>> {
        Box::pin(async move {
            let options =
                TxnOptions { kind: TxnKind::Optimistic, start_ts: Some(ts), ..TxnOptions::default() };
            let mut txn = ddl.client.begin(options).await?;
            let snapshot = txn.snapshot().clone();
            let mut meta = Meta::new(&mut txn);
            let Some(database) = meta.databases().await?.into_iter().find(|own| own.name.matches(name))
            else {
                return Ok(None);
            };
            let views: BTreeSet<i64> =
                meta.materialized_views().await?.into_iter().map(|(id, _)| id).collect();
            let (views, mut tables): (Vec<_>, Vec<_>) =
                meta.tables(database.id).await?.into_iter().partition(|table| views.contains(&table.id.0));
            tables.sort_by_key(|table| table.id);
            let keys: Vec<Key> =
                tables.iter().flat_map(|table| counter_keys(database.id, table.id)).collect();
            let stored = snapshot.batch_get(&keys).await?;
            let with_counters = |table: TableInfo| {
                let counters =
                    counter_keys(database.id, table.id).map(|key| Some(stored.get(&key)?.to_vec()));
                (Arc::new(table), counters)
            };
            let tables = tables.into_iter().map(with_counters).collect();
            let (programs, version) = (meta.programs(database.id).await?, meta.schema_version().await?);
            let materialized_views = views.into_iter().map(|view| view.name).collect();
            Ok(Some(Self { database, programs, materialized_views, tables, version, snapshot }))
        })
    }

    /// Returns its tables, views and sequences.
    pub fn tables(&self) -> impl Iterator<Item = &TableInfo> {
        self.tables.iter().map(|(table, _)| &**table)
    }

    /// Gives every object new IDs. Keep the source until the job has ended: it holds back garbage collection.
    pub fn clone_as<'a>(
        &'a self,
        ddl: &'a Ddl,
        name: &'a str,
    ) -> BoxFuture<'a, Result<DatabaseClone, DdlError>> {
        Box::pin(async move {
            self.tables().try_for_each(check_cloneable)?;
            let depth = self.depth().await? + 1;
            if depth > DEPTH_MAX {
                let message = format!(
                    "Cannot clone '{}': branches can be nested only {DEPTH_MAX} deep; detach it first",
                    self.database.name
                );
                return Err(reject(ErrorCode::NotSupportedYet, message));
            }
            let of_tables =
                self.tables().map(|table| 1 + table.physical_tables().count() + table.triggers.len());
            let mut last = ddl.take_ids(1 + self.programs.len() + of_tables.sum::<usize>()).await?;
            let database = DbInfo { id: DbId(last), name: name.into(), ..self.database.clone() };
            let mut next_id = || {
                last += 1;
                last
            };
            let point_ts = self.snapshot.ts().into_inner();
            let programs = self
                .programs
                .iter()
                .map(|program| ProgramInfo { id: next_id(), ..program.clone() })
                .collect();
            let mut tables: Vec<_> = self
                .tables
                .iter()
                .map(|(table, counters)| clone_table(table, counters.clone(), point_ts, &mut next_id))
                .collect();
            self.close_counter_gaps(ddl, &mut tables).await?;
            let summary = |cloned: &ClonedTable| BranchTable {
                id: cloned.table.id,
                name: cloned.table.name.clone(),
                storage: cloned.pins.iter().map(|pin| pin.holder).collect(),
            };
            let branch = Branch {
                format: Branch::FORMAT,
                parent: self.database.name.clone(),
                point_ts,
                create_ts: 0,
                expire_micros: None,
                depth,
                tables: tables.iter().map(summary).collect(),
            };
            Ok(DatabaseClone { database, branch, tables, programs })
        })
    }

    /// The length of the longest chain of bases below the tables.
    async fn depth(&self) -> Result<u32, DdlError> {
        let mut level: BTreeSet<PhysicalTableId> =
            self.tables().flat_map(TableInfo::physical_tables).collect();
        let mut depth = 0;
        loop {
            let keys: Vec<Key> = level.into_iter().filter(|id| is_branch(*id)).map(Pin::key).collect();
            let stored = self.snapshot.batch_get(&keys).await?;
            level = stored.values().filter_map(|value| Pin::decode(value)).map(|pin| pin.base).collect();
            if level.is_empty() {
                return Ok(depth);
            }
            depth += 1;
        }
    }

    /// A stored AUTO_INCREMENT counter includes the values that nodes have reserved. This node knows which of its own
    /// are still unused, so the branch need not skip those.
    async fn close_counter_gaps(&self, ddl: &Ddl, tables: &mut [ClonedTable]) -> Result<(), DdlError> {
        // Another node may have written explicit values within this node's ranges.
        if ddl.is_one_of_several() {
            return Ok(());
        }
        let numbered = self.tables.iter().filter(|(table, _)| table.auto_increment_column().is_some());
        let numbered: Vec<_> = numbered.map(|(table, _)| (self.database.id, Arc::clone(table))).collect();
        let next = ddl.auto_ids.next_values(&numbered).await.map_err(DdlError::Table)?;
        // Only a schema change can have lowered a counter below the rows that the branch has.
        if ddl.with_meta(|meta| Box::pin(meta.schema_version())).await? != self.version {
            return Ok(());
        }
        for cloned in tables {
            let Some(last) = next.get(&cloned.origin).map(|next| next.saturating_sub(1)) else { continue };
            let count = if cloned.table.counts_apart() { 1 } else { 2 };
            for counter in cloned.counters.iter_mut().take(count).flatten() {
                let stored = std::str::from_utf8(counter).ok().and_then(|text| text.parse::<u64>().ok());
                if stored.is_some_and(|stored| stored > last) {
                    *counter = last.to_string().into_bytes();
                }
            }
        }
        Ok(())
    }
}

fn check_cloneable(table: &TableInfo) -> Result<(), DdlError> {
    let is_changing = table.writes_wait
        || table.change_log.is_some()
        || table.partition_change.is_some()
        || table.partitions().iter().any(|partition| partition.is_closed)
        || table.columns.iter().any(|column| !column.state.is_public())
        || table.indices.iter().any(|index| !index.state.is_public());
    let reason = if is_changing {
        "a schema change of it is in progress at that time"
    } else if table.has_global_index() {
        "branches do not support global indexes"
    } else {
        return Ok(());
    };
    Err(reject(ErrorCode::NotSupportedYet, format!("Cannot clone table '{}': {reason}", table.name)))
}

fn clone_table(
    origin: &TableInfo,
    counters: Counters,
    ts: u64,
    next_id: &mut dyn FnMut() -> i64,
) -> ClonedTable {
    let id = TableId(next_id());
    let id = if origin.id.is_temporary() { id.temporary() } else { id };
    let mut table =
        TableInfo { id, stored_as: None, global_indexes_as: None, caching: Caching::Off, ..origin.clone() };
    for trigger in &mut table.triggers {
        Arc::make_mut(trigger).id = next_id();
    }
    let mut pins = Vec::new();
    if table.is_base_table() && !id.is_temporary() {
        match &mut table.partition {
            Some(info) => {
                let mut definitions = info.definitions.clone();
                definitions.iter_mut().for_each(|partition| partition.id = physical_id(next_id()));
                info.set_definitions(definitions);
            }
            None => table.stored_as = Some(physical_id(next_id())),
        }
        table.max_index_id += INDEX_ID_GAP;
        let indexes: Vec<_> = table.indices.iter().map(|index| index.id).collect();
        for (holder, base) in table.physical_tables().zip(origin.physical_tables()) {
            let indexes = Some(indexes.clone());
            pins.push(Pin { format: Branch::FORMAT, table: Some(id), holder, base, ts, indexes });
        }
    }
    ClonedTable { table, origin: origin.id, pins, counters }
}

pub(crate) fn counter_keys(database: DbId, table: TableId) -> [Key; 3] {
    [meta_key::auto_increment(database, table), meta_key::row_id(database, table), Sequences::key(table)]
}

/// A change to the record of a branch.
#[derive(Clone, Copy)]
pub enum BranchChange {
    /// Sets [`Branch::expire_micros`].
    Expire(Option<i64>),
    /// Makes the database an ordinary one.
    Forget,
}

/// Changes the record of a branch, and waits until every node has loaded the result.
pub fn change_branch(ddl: &Ddl, database: DbId, change: BranchChange) -> BoxFuture<'_, Result<(), DdlError>> {
    Box::pin(async move {
        let version = ddl.with_meta(|meta| {
            Box::pin(async move {
                let branch = meta.branch(database).await?.ok_or_else(outdated)?;
                let branch = match change {
                    BranchChange::Expire(expire_micros) => Some(Branch { expire_micros, ..branch }),
                    BranchChange::Forget => None,
                };
                meta.set_branch(database, branch.as_ref())?;
                meta.bump(SchemaDiff { databases: vec![database], ..SchemaDiff::default() }).await
            })
        });
        ddl.wait_after_commit(version.await?).await
    })
}

/// Returns the pins that are in force, after removing those of clones that failed or were cancelled, and restoring
/// those that a forced recovery or a salvage has lost.
pub fn current_pins(ddl: &Arc<Ddl>) -> BoxFuture<'_, Result<Vec<Pin>, DdlError>> {
    Box::pin(ddl.with_meta(move |meta| {
        let ddl = Arc::clone(ddl);
        Box::pin(async move {
            meta.discard_failed_clones().await?;
            let mut pins = meta.pins().await?;
            // A clone that was published after this transaction began makes it conflict and start again.
            for (holder, table) in unpinned_tables(&ddl, meta, &pins).await? {
                let Some(Base { table: base, ts }) = base_of(&ddl.client, holder).await? else { continue };
                let pin =
                    Pin { format: Branch::FORMAT, table, holder, base, ts: ts.into_inner(), indexes: None };
                meta.put_pin(&pin)?;
                pins.push(pin);
            }
            Ok(pins)
        })
    }))
}

/// Returns the physical branch tables that have no pin, with their tables unless these have been dropped.
async fn unpinned_tables(
    ddl: &Ddl,
    meta: &mut Meta<'_>,
    pins: &[Pin],
) -> Result<BTreeMap<PhysicalTableId, Option<TableId>>, DdlError> {
    let mut found = BTreeMap::new();
    for (_, dropped) in meta.delete_ranges().await? {
        let is_whole =
            |id: &PhysicalTableId| physical_key::table_prefix(*id).as_bytes() == &dropped.start[..];
        found.extend(physical_key::table_of(&dropped.start).filter(is_whole).map(|id| (id, None)));
    }
    // An older schema could have a table that has been destroyed, whose pin would never be removed.
    let schema = ddl.load_latest().await?;
    for table in schema.databases().flat_map(|database| schema.tables(database.name.lower())) {
        found.extend(table.physical_tables().filter(|id| is_branch(*id)).map(|id| (id, Some(table.id))));
    }
    found.retain(|id, _| is_branch(*id));
    pins.iter().for_each(|pin| _ = found.remove(&pin.holder));
    Ok(found)
}
