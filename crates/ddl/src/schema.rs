//! The schema this node works with: a snapshot that is swapped when a change commits.

use std::collections::VecDeque;
use std::panic::UnwindSafe;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use tidewater_catalog::{InfoSchema, InfoSchemaBuilder};
use tidewater_codec::{DbId, StartTs, TableId};
use tidewater_txn::Transaction;
use tokio::sync::watch;

use crate::error::DdlError;
use crate::meta::{Meta, StoredDiff};

/// How many snapshots are kept for reads of the past.
const KEPT_MAX: usize = 32;

/// Holds the newest snapshot, and some of those before. Readers pay a lock that is held for a pointer's copy.
pub struct SchemaCache {
    /// The oldest first, never empty.
    kept: RwLock<VecDeque<Dated>>,
    /// Past snapshots that were loaded from the store, by version.
    past: Mutex<VecDeque<Arc<InfoSchema>>>,
    /// Adds what is computed and not stored.
    extend: Box<Extend>,
    pub(crate) changes: watch::Sender<()>,
}

// Only `extend` and `changes` lack the trait. The former runs on a builder that a panic discards, and the latter holds
// no value.
impl UnwindSafe for SchemaCache {}

/// A snapshot that was read and does not count yet.
pub(crate) struct Newer {
    dated: Dated,
    /// The tables in which it differs.
    changed: Vec<TableId>,
}

struct Dated {
    /// When it was read. The next version may have come before the next snapshot was read, but not the one after it:
    /// who makes that one waits for this node.
    read_at: StartTs,
    /// Whether it committed together with rows, which the previous snapshot cannot read.
    has_rows: bool,
    schema: Arc<InfoSchema>,
}

type Extend = dyn Fn(&mut InfoSchemaBuilder) + Send + Sync;

impl SchemaCache {
    /// Reads the whole stored schema; `extend` adds what is computed and not stored.
    pub async fn load(txn: &mut Transaction, extend: fn(&mut InfoSchemaBuilder)) -> Result<Self, DdlError> {
        Self::load_with(txn, Box::new(extend)).await
    }

    pub(crate) async fn load_with(txn: &mut Transaction, extend: Box<Extend>) -> Result<Self, DdlError> {
        let schema = read_all(txn, &*extend, &[]).await?;
        let kept = VecDeque::from([Dated { read_at: txn.start_ts(), has_rows: false, schema }]);
        Ok(Self {
            kept: RwLock::new(kept),
            past: Mutex::default(),
            extend,
            changes: watch::Sender::default(),
        })
    }

    /// The newest snapshot.
    pub fn get(&self) -> Arc<InfoSchema> {
        let kept = self.kept.read();
        Arc::clone(&kept[kept.len() - 1].schema)
    }

    /// The snapshot that was the newest at a time, if it is kept.
    pub fn at(&self, ts: StartTs) -> Option<Arc<InfoSchema>> {
        let kept = self.kept.read();
        let position = kept.iter().rposition(|dated| dated.read_at <= ts)?;
        kept.get(position + 1).is_none_or(|next| !next.has_rows).then(|| Arc::clone(&kept[position].schema))
    }

    /// What `txn`, whose time is past, sees of the schema.
    pub async fn load_past(&self, txn: &mut Transaction) -> Result<Arc<InfoSchema>, DdlError> {
        let version = Meta::new(txn).schema_version().await?;
        let loaded = |schema: &&Arc<InfoSchema>| schema.version() == version;
        if let Some(schema) = self.kept.read().iter().map(|dated| &dated.schema).find(loaded) {
            return Ok(Arc::clone(schema));
        }
        if let Some(schema) = self.past.lock().iter().find(loaded) {
            return Ok(Arc::clone(schema));
        }
        let similar = Vec::from_iter([self.get()].into_iter().chain(self.past.lock().back().cloned()));
        let schema = read_all(txn, &*self.extend, &similar).await?;
        push(&mut self.past.lock(), Arc::clone(&schema));
        Ok(schema)
    }

    /// Moves to the version that `txn` sees, and returns the tables that changed. This is for a private cache that
    /// replays history; a node's own cache must follow the protocol for schema changes instead.
    pub async fn advance(&self, txn: &mut Transaction) -> Result<Vec<TableId>, DdlError> {
        Ok(self.read_newer(txn).await?.map_or_else(Vec::new, |newer| self.put(newer)))
    }

    /// What `txn` sees, if that is newer than the newest snapshot: made from this one, diff by diff.
    pub(crate) fn read_newer<'a>(
        &'a self,
        txn: &'a mut Transaction,
    ) -> BoxFuture<'a, Result<Option<Newer>, DdlError>> {
        Box::pin(async move {
            let old = self.get();
            let mut meta = Meta::new(txn);
            let version = meta.schema_version().await?;
            if version <= old.version() {
                return Ok(None);
            }
            let (mut changed, mut has_rows) = (Vec::new(), false);
            let mut builder = InfoSchemaBuilder::from_schema(&old);
            for version in old.version() + 1..=version {
                let Some(StoredDiff { diff, journal, replicas }) = meta.stored_diff(version).await? else {
                    return Err(DdlError::Corrupt { what: format!("schema version {version} has no diff") });
                };
                has_rows |= journal.is_some();
                for table in replicas {
                    builder.set_columnar_replica(table, meta.columnar_replica(table).await?);
                }
                for id in diff.databases {
                    match meta.database(id).await? {
                        Some(database) => builder.put_database(database),
                        None => {
                            // The diff does not list them.
                            changed.extend(tables_in(&old, id));
                            builder.drop_database(id)
                        }
                    };
                    builder.set_branch(id, meta.branch(id).await?);
                }
                for (database, kind, name) in diff.programs {
                    let program = meta.program(database, kind, &name).await?;
                    builder.set_program(database, (kind, name), program);
                }
                for name in diff.policies {
                    let policy = meta.policy(&name).await?;
                    builder.set_policy(name, policy);
                }
                for (database, table) in diff.tables {
                    match meta.table(database, table).await? {
                        Some(info) => builder.put_table(database, info),
                        None => builder.drop_table(table),
                    };
                    builder.set_materialized_view(table, meta.materialized_view(table).await?);
                    changed.push(table);
                }
            }
            let schema = Arc::new(builder.build(version));
            Ok(Some(Newer { dated: Dated { read_at: txn.start_ts(), has_rows, schema }, changed }))
        })
    }

    /// Makes this the newest snapshot, unless a still newer one came first. Gives the tables that have changed.
    pub(crate) fn put(&self, newer: Newer) -> Vec<TableId> {
        let mut kept = self.kept.write();
        let (before, version) = (kept[kept.len() - 1].schema.version(), newer.dated.schema.version());
        if version <= before {
            return Vec::new();
        }
        if version > before + 1 {
            // This node was out of touch: what counted meanwhile it does not know.
            kept.clear();
        }
        push(&mut kept, newer.dated);
        self.changes.send_replace(());
        newer.changed
    }
}

fn tables_in(schema: &InfoSchema, database: DbId) -> Vec<TableId> {
    let Some(database) = schema.database_by_id(database) else { return Vec::new() };
    schema.tables(database.name.lower()).map(|table| table.id).collect()
}

fn push<T>(kept: &mut VecDeque<T>, newest: T) {
    if kept.len() >= KEPT_MAX {
        kept.pop_front();
    }
    kept.push_back(newest);
}

/// The snapshot shares the memory of the tables that are equal in one of the `similar` ones.
fn read_all<'a>(
    txn: &'a mut Transaction,
    extend: &'a Extend,
    similar: &'a [Arc<InfoSchema>],
) -> BoxFuture<'a, Result<Arc<InfoSchema>, DdlError>> {
    Box::pin(async move {
        let mut builder = InfoSchemaBuilder::new();
        extend(&mut builder);
        let mut meta = Meta::new(txn);
        let version = meta.schema_version().await?;
        for policy in meta.policies().await? {
            builder.set_policy(policy.name.clone(), Some(policy));
        }
        for (table, replica) in meta.columnar_replicas().await? {
            builder.set_columnar_replica(TableId(table), Some(replica));
        }
        for (table, view) in meta.materialized_views().await? {
            builder.set_materialized_view(TableId(table), Some(view));
        }
        for database in meta.databases().await? {
            let id = database.id;
            builder.put_database(database).set_branch(id, meta.branch(id).await?);
            for program in meta.programs(id).await? {
                builder.set_program(id, (program.kind, program.name.clone()), Some(program));
            }
            for table in meta.tables(id).await? {
                let equal =
                    similar.iter().filter_map(|own| own.table_by_id(table.id)).find(|own| ***own == table);
                builder.put_table(id, equal.cloned().unwrap_or_else(|| Arc::new(table)));
            }
        }
        Ok(Arc::new(builder.build(version)))
    })
}

/// Returns the table or view that occupies a name. The built-in ones of `sys` and `mysql` yield to stored objects.
pub fn user_table<'s>(
    schema: &'s InfoSchema,
    database: &str,
    table: &str,
) -> Option<&'s Arc<tidewater_catalog::TableInfo>> {
    schema.table(database, table).filter(|table| !table.is_virtual())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_cache_keeps_its_released_auto_traits() {
        fn assert_traits<T: Send + Sync + Unpin + std::panic::UnwindSafe>() {}
        assert_traits::<super::SchemaCache>();
    }
}
