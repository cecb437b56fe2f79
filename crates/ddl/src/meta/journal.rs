//! The records that a transaction with schema changes writes beside its definitions.
//!
//! Its schema version combines several changes. The *journal* lists the steps between them, because the change stream
//! derives its statements from single steps. Each journal overwrites the previous one, so it must be read at the commit
//! timestamp of its version.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidewater_catalog::{InfoSchema, InfoSchemaBuilder, Job, TableInfo};
use tidewater_codec::{DbId, TableId, meta_key};
use tidewater_txn::Transaction;

use super::{Meta, job_key};
use crate::error::DdlError;

/// The steps of the newest journal, by position.
const JOURNAL: &[u8] = b"TidewaterDDLJournal";
const FORMAT: u32 = 1;

/// Part of the [`StoredDiff`](super::StoredDiff) of a version that has a journal.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct JournalHead {
    format: u32,
    steps: i64,
}

/// One entry of a journal.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalStep {
    /// What online DDL would have published as one version.
    Change {
        /// The new definitions; `None` if a table has left that database.
        tables: Vec<(DbId, TableId, Option<Arc<TableInfo>>)>,
        /// The job, if it is rebuilding its table.
        rebuild: Option<Box<Job>>,
    },
    /// The next change depends on uncommitted rows of this table, so it could fail on the rows that a replica has.
    Reload(TableId),
}

impl JournalStep {
    /// Returns the tables whose definitions it changes.
    pub fn tables(&self) -> Vec<TableId> {
        match self {
            Self::Change { tables, .. } => tables.iter().map(|(_, id, _)| *id).collect(),
            Self::Reload(_) => Vec::new(),
        }
    }

    /// Returns the schema after the step. Its version is unchanged.
    pub fn apply(&self, before: &InfoSchema) -> InfoSchema {
        let mut builder = InfoSchemaBuilder::from_schema(before);
        if let Self::Change { tables, .. } = self {
            for (database, id, table) in tables {
                match table {
                    Some(table) => builder.put_table(*database, Arc::clone(table)),
                    None => builder.drop_table(*id),
                };
            }
        }
        builder.build(before.version())
    }
}

/// The last values taken from the two counters of a table.
#[derive(Clone, Copy)]
pub(crate) struct StoredCounters {
    pub(crate) row_id: u64,
    pub(crate) auto_increment: u64,
}

/// Returns the journal of the newest version that `txn` sees, or nothing if online DDL made that version.
pub fn read_journal(txn: &mut Transaction) -> BoxFuture<'_, Result<Vec<JournalStep>, DdlError>> {
    Box::pin(async move {
        let mut meta = Meta::new(txn);
        let version = meta.schema_version().await?;
        let Some(head) = meta.stored_diff(version).await?.and_then(|diff| diff.journal) else {
            return Ok(Vec::new());
        };
        let corrupt =
            |what: &str| DdlError::Corrupt { what: format!("the journal of version {version} {what}") };
        if head.format != FORMAT {
            return Err(corrupt("has an unknown format"));
        }
        let mut steps = Vec::new();
        for position in 0..head.steps {
            steps.push(
                meta.get_json(&job_key(JOURNAL, position)).await?.ok_or_else(|| corrupt("is incomplete"))?,
            );
        }
        Ok(steps)
    })
}

/// Whether a transaction made the newest version that `txn` sees.
pub fn has_journal(txn: &mut Transaction) -> BoxFuture<'_, Result<bool, DdlError>> {
    Box::pin(async move {
        let mut meta = Meta::new(txn);
        let version = meta.schema_version().await?;
        meta.has_journal(version).await
    })
}

impl Meta<'_> {
    pub(crate) async fn has_journal(&mut self, version: i64) -> Result<bool, DdlError> {
        Ok(self.stored_diff(version).await?.is_some_and(|diff| diff.journal.is_some()))
    }

    /// Writes the journal of the next [`bump`](Self::bump).
    pub(crate) fn put_journal(&mut self, steps: &[JournalStep]) -> Result<(), DdlError> {
        self.journal = Some(JournalHead { format: FORMAT, steps: steps.len() as i64 });
        (0..).zip(steps).try_for_each(|(position, step)| self.put_json(job_key(JOURNAL, position), step))
    }

    pub(crate) async fn counters(
        &mut self,
        database: DbId,
        table: TableId,
    ) -> Result<StoredCounters, DdlError> {
        let row_id = self.number::<i128>(&meta_key::row_id(database, table)).await?;
        let auto_increment = self.number::<i128>(&meta_key::auto_increment(database, table)).await?;
        let [row_id, auto_increment] = [row_id, auto_increment].map(|last| u64::try_from(last).unwrap_or(0));
        Ok(StoredCounters { row_id, auto_increment })
    }

    pub(crate) fn put_counters(
        &mut self,
        database: DbId,
        table: TableId,
        counters: StoredCounters,
    ) -> Result<(), DdlError> {
        for (key, last) in [
            (meta_key::row_id(database, table), counters.row_id),
            (meta_key::auto_increment(database, table), counters.auto_increment),
        ] {
            match last {
                0 => self.txn.delete(key)?,
                _ => self.txn.put(key, last.to_string().into_bytes())?,
            }
        }
        Ok(())
    }
}
