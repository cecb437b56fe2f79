//! Columnar replicas in storage: one record per table.
//!
//! A record is part of the schema, but no writer depends on it. A change therefore needs a schema version, and neither
//! a job nor a metadata lock. It conflicts with any concurrent step of a job, because both write the version.

use tidewater_catalog::{ColumnarReplica, TableInfo};
use tidewater_codec::{DbId, Key, TableId, meta_key};
use tokio::sync::watch;

use super::automatic_replicas::Automatic;
use super::{Meta, SchemaDiff, job_key};
use crate::error::{DdlError, outdated};
use crate::queue::give_way;
use crate::worker::{Ddl, begin, may_retry};

pub(super) const REPLICAS: &[u8] = b"ColumnarReplicas";
/// Exists once any table has had a replica.
const EVER_USED: &[u8] = b"ColumnarReplicasUsed";
pub(super) const TRIES_MAX: u32 = 64;

pub(super) type Change<'a> =
    &'a (dyn Fn(&TableInfo, &mut Option<ColumnarReplica>) -> Result<(), DdlError> + Sync);

impl Ddl {
    /// Changes the columnar replicas of tables atomically, and waits until every node has loaded the result.
    ///
    /// `change` is called again after a conflict. If a table is gone, the error [`is_outdated`](crate::is_outdated).
    pub async fn change_columnar_replicas(
        &self,
        tables: &[(DbId, TableId)],
        change: Change<'_>,
    ) -> Result<(), DdlError> {
        self.change_replicas(tables, change, None).await
    }

    pub(super) async fn change_replicas(
        &self,
        tables: &[(DbId, TableId)],
        change: Change<'_>,
        automatic: Option<Automatic>,
    ) -> Result<(), DdlError> {
        let mut tries = 0;
        loop {
            match self.commit_replicas(tables, change, automatic).await {
                Err(DdlError::Txn(error)) if may_retry(&error) && tries < TRIES_MAX => tries += 1,
                version => return self.wait_after_commit(version?).await,
            }
            give_way(tries).await;
        }
    }

    /// Returns a schema version that includes the change.
    async fn commit_replicas(
        &self,
        tables: &[(DbId, TableId)],
        change: Change<'_>,
        automatic: Option<Automatic>,
    ) -> Result<i64, DdlError> {
        let mut txn = begin(&self.client).await?;
        let mut meta = Meta::new(&mut txn);
        for &(database, id) in tables {
            let table = meta.table(database, id).await?.ok_or_else(outdated)?;
            let old = meta.columnar_replica(id).await?;
            let mut new = old.clone();
            change(&table, &mut new)?;
            if new.is_some() && crate::branches::has_base(&table) {
                return Err(crate::branches::refuse_on_branch("columnar replicas", &table));
            }
            if new != old {
                meta.set_columnar_replica(id, new.as_ref())?;
            }
            if let Some(automatic) = automatic {
                meta.set_automatic(id, automatic).await?;
            }
        }
        if meta.txn.is_readonly() {
            return meta.schema_version().await;
        }
        let version = meta.bump(SchemaDiff::default()).await?;
        let topics = meta.topics;
        txn.commit().await?;
        self.signals.broadcast(topics);
        Ok(version)
    }

    /// Whether any table has ever had a columnar replica. If not, no store has column files to remove.
    pub async fn has_used_columnar_replicas(&self) -> Result<bool, DdlError> {
        Ok(begin(&self.client).await?.get(&meta_key::string_key(EVER_USED)).await?.is_some())
    }

    /// Returns a receiver that is notified when this node has loaded a new schema version.
    pub fn schema_changes(&self) -> watch::Receiver<()> {
        self.schema.changes.subscribe()
    }
}

impl Meta<'_> {
    pub(crate) async fn columnar_replica(
        &mut self,
        table: TableId,
    ) -> Result<Option<ColumnarReplica>, DdlError> {
        self.get_json(&key(table)).await
    }

    pub(crate) async fn columnar_replicas(&mut self) -> Result<Vec<(i64, ColumnarReplica)>, DdlError> {
        self.by_id(REPLICAS).await
    }

    /// `None` removes the record. The next [`bump`](Self::bump) publishes the change.
    pub(crate) fn set_columnar_replica(
        &mut self,
        table: TableId,
        replica: Option<&ColumnarReplica>,
    ) -> Result<(), DdlError> {
        self.changed_replicas.push(table);
        let key = key(table);
        let Some(replica) = replica else { return Ok(self.txn.delete(key)?) };
        self.txn.put(meta_key::string_key(EVER_USED), b"1".to_vec())?;
        self.put_json(key, replica)
    }

    /// A vector index is part of the column files, so its table gets a replica in the same schema version, or takes
    /// over an automatic one.
    pub(super) async fn add_implied_replicas(&mut self) -> Result<(), DdlError> {
        for table in std::mem::take(&mut self.vector_tables) {
            let old = self.columnar_replica(table).await?;
            if !table.is_temporary() && old.as_ref().is_none_or(|old| old.is_automatic) {
                let mut replica = old.unwrap_or_else(|| ColumnarReplica::new(1));
                replica.is_automatic = false;
                self.set_columnar_replica(table, Some(&replica))?;
            }
        }
        Ok(())
    }

    /// Passes the replica of a table, and what is stored for an automatic one, to the table that replaces it.
    pub(crate) async fn move_columnar_replica(&mut self, from: TableId, to: TableId) -> Result<(), DdlError> {
        self.move_automatic(from, Some(to)).await?;
        match self.take_columnar_replica(from).await? {
            Some(replica) => self.set_columnar_replica(to, Some(&replica)),
            None => Ok(()),
        }
    }

    /// Removes and returns the record of a table that is dropped.
    pub(crate) async fn take_columnar_replica(
        &mut self,
        table: TableId,
    ) -> Result<Option<ColumnarReplica>, DdlError> {
        self.move_automatic(table, None).await?;
        let replica = self.columnar_replica(table).await?;
        if replica.is_some() {
            self.set_columnar_replica(table, None)?;
        }
        Ok(replica)
    }
}

pub(super) fn key(table: TableId) -> Key {
    job_key(REPLICAS, table.0)
}
