//! What is stored for automatic columnar replicas: the tables for which a user has declined one, and the records of the
//! policy, which are opaque here.
//!
//! A user's statement and a revision that change a replica both write the schema version, so one of them is repeated
//! and sees the other.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidewater_catalog::ColumnarReplica;
use tidewater_codec::{DbId, Key, TableId};

use super::columnar::{Change, TRIES_MAX};
use super::{Meta, SchemaDiff, job_key};
use crate::error::{DdlError, outdated};
use crate::queue::give_way;
use crate::worker::{Ddl, begin, may_retry};

const DECLINED: &[u8] = b"ColumnarDeclined";
const RECORDS: &[u8] = b"ColumnarPolicy";
/// The version of the system tables at cluster version 0.2. Older nodes would take an automatic replica for a user's.
const SYSTEM_VERSION_MIN: i64 = 7;

#[derive(Serialize, Deserialize)]
struct Declined {
    format: u32,
}

/// Whether the server may give a table a replica after a user's statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Automatic {
    /// It may, whenever the table has none.
    Allowed,
    /// It must not.
    Declined,
}

/// The stored state at one time. `R` is the record of the policy.
#[derive(Clone, Debug)]
pub struct AutomaticReplicas<R> {
    /// The version of the schema.
    pub schema_version: i64,
    /// Whether the cluster version permits automatic replicas.
    pub is_permitted: bool,
    /// All columnar replicas, including those of users.
    pub replicas: BTreeMap<TableId, ColumnarReplica>,
    /// The tables that must not get one.
    pub declined: BTreeSet<TableId>,
    /// The records of the policy.
    pub records: BTreeMap<TableId, R>,
}

/// The result of the policy.
pub struct Revision<R> {
    /// Replaces all records.
    pub records: BTreeMap<TableId, R>,
    /// The tables that get an automatic replica.
    pub added: Vec<(DbId, TableId)>,
    /// The tables that lose theirs.
    pub removed: Vec<TableId>,
}

type Revise<'a, R> = &'a (dyn Fn(&AutomaticReplicas<R>) -> Result<Revision<R>, DdlError> + Sync);

impl<R: Serialize + DeserializeOwned + PartialEq + Send + Sync> AutomaticReplicas<R> {
    /// Reads the current state.
    pub async fn read(ddl: &Ddl) -> Result<Self, DdlError> {
        let mut txn = begin(&ddl.client).await?;
        Self::read_from(&mut Meta::new(&mut txn)).await
    }

    /// Applies a revision atomically, and returns it. It takes no lock and waits for no other node. `revise` is called
    /// again after a conflict. If a table is gone or the cluster version is too low, the error
    /// [`is_outdated`](crate::is_outdated).
    pub async fn revise(ddl: &Ddl, revise: Revise<'_, R>) -> Result<Revision<R>, DdlError> {
        let mut tries = 0;
        loop {
            match Self::commit(ddl, revise).await {
                Err(DdlError::Txn(error)) if may_retry(&error) && tries < TRIES_MAX => tries += 1,
                result => return result,
            }
            give_way(tries).await;
        }
    }

    async fn commit(ddl: &Ddl, revise: Revise<'_, R>) -> Result<Revision<R>, DdlError> {
        let mut txn = begin(&ddl.client).await?;
        let mut meta = Meta::new(&mut txn);
        let old = Self::read_from(&mut meta).await?;
        if !old.is_permitted {
            return Err(outdated());
        }
        let new = revise(&old)?;
        for table in old.records.keys().filter(|table| !new.records.contains_key(table)) {
            meta.txn.delete(job_key(RECORDS, table.0))?;
        }
        for (table, record) in new.records.iter().filter(|(table, new)| old.records.get(table) != Some(new)) {
            meta.put_json(job_key(RECORDS, table.0), record)?;
        }
        for table in &new.removed {
            assert!(
                old.replicas.get(table).is_some_and(|replica| replica.is_automatic),
                "the replica is a user's"
            );
            meta.set_columnar_replica(*table, None)?;
        }
        for &(database, table) in &new.added {
            assert!(!old.replicas.contains_key(&table) && !old.declined.contains(&table));
            meta.table(database, table).await?.ok_or_else(outdated)?;
            let mut replica = ColumnarReplica::new(1);
            replica.is_automatic = true;
            meta.set_columnar_replica(table, Some(&replica))?;
        }
        if !meta.changed_replicas.is_empty() {
            meta.bump(SchemaDiff::default()).await?;
        }
        let topics = meta.topics;
        if !txn.is_readonly() {
            txn.commit().await?;
            ddl.signals.broadcast(topics);
        }
        Ok(new)
    }

    async fn read_from(meta: &mut Meta<'_>) -> Result<Self, DdlError> {
        Ok(Self {
            schema_version: meta.schema_version().await?,
            is_permitted: meta.bootstrap_version().await? >= SYSTEM_VERSION_MIN,
            replicas: by_table(meta.columnar_replicas().await?),
            declined: by_table(meta.by_id::<Declined>(DECLINED).await?).into_keys().collect(),
            records: by_table(meta.by_id(RECORDS).await?),
        })
    }
}

fn by_table<T>(pairs: Vec<(i64, T)>) -> BTreeMap<TableId, T> {
    pairs.into_iter().map(|(id, value)| (TableId(id), value)).collect()
}

/// Like [`Ddl::change_columnar_replicas`], and also records what the user has chosen for these tables.
pub fn choose_columnar_replicas<'a>(
    ddl: &'a Ddl,
    tables: &'a [(DbId, TableId)],
    change: Change<'a>,
    automatic: Automatic,
) -> BoxFuture<'a, Result<(), DdlError>> {
    Box::pin(ddl.change_replicas(tables, change, Some(automatic)))
}

impl Meta<'_> {
    pub(super) async fn set_automatic(
        &mut self,
        table: TableId,
        automatic: Automatic,
    ) -> Result<(), DdlError> {
        let key = job_key(DECLINED, table.0);
        match (automatic, self.txn.get(&key).await?) {
            (Automatic::Allowed, Some(_)) => Ok(self.txn.delete(key)?),
            (Automatic::Declined, None) => {
                // The new schema version conflicts with a revision that is about to add a replica.
                self.changed_replicas.push(table);
                self.put_json(key, &Declined { format: 1 })
            }
            _ => Ok(()),
        }
    }

    /// Moves the user's choice and the record of the policy to another table, or else deletes them.
    pub(super) async fn move_automatic(
        &mut self,
        from: TableId,
        to: Option<TableId>,
    ) -> Result<(), DdlError> {
        let keys = keys(from);
        let stored = self.txn.batch_get(&keys).await?;
        for (hash, key) in [DECLINED, RECORDS].into_iter().zip(keys) {
            let Some(value) = stored.get(&key) else { continue };
            if let Some(to) = to {
                self.txn.put(job_key(hash, to.0), value.clone())?;
            }
            self.txn.delete(key)?;
        }
        Ok(())
    }
}

/// Returns the keys of a table in [`DECLINED`] and [`RECORDS`].
pub(super) fn keys(table: TableId) -> [Key; 2] {
    [DECLINED, RECORDS].map(|hash| job_key(hash, table.0))
}
