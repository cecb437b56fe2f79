//! The AUTO_INCREMENT and row ID counters of tables that a transaction has created or renumbered.
//!
//! Shared counters advance in transactions of their own, which a rollback would not undo. These count in memory, and
//! the commit stores them. No other session can insert into their tables before then.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_catalog::TableInfo;
use tidewater_codec::{DbId, TableId};
use tidewater_table::{AutoId, AutoIdKind, AutoIds};

use crate::error::DdlError;
use crate::meta::Meta;
use crate::meta::journal::StoredCounters;

pub(super) type SavedCounters = BTreeMap<TableId, (DbId, StoredCounters)>;

#[derive(Default)]
pub(super) struct Counters {
    saved: SavedCounters,
    /// These are ahead of `saved`.
    in_use: Mutex<HashMap<(TableId, AutoIdKind), Arc<AutoId>>>,
}

impl From<SavedCounters> for Counters {
    fn from(saved: SavedCounters) -> Self {
        Self { saved, in_use: Mutex::default() }
    }
}

impl Counters {
    pub(super) fn get(&self, ids: &AutoIds, table: TableId, kind: AutoIdKind) -> Option<Arc<AutoId>> {
        let (_, StoredCounters { row_id, auto_increment }) = *self.saved.get(&table)?;
        let last = match kind {
            AutoIdKind::AutoIncrement => auto_increment,
            AutoIdKind::AutoIncrementWithRowIds => row_id.max(auto_increment),
            AutoIdKind::RowId => row_id,
        };
        let mut in_use = self.in_use.lock();
        Some(Arc::clone(in_use.entry((table, kind)).or_insert_with(|| ids.unshared(last.saturating_add(1)))))
    }

    pub(super) fn save(&mut self) -> SavedCounters {
        self.collect();
        self.saved.clone()
    }

    pub(super) fn restart(&mut self, table: &TableInfo, last: u64) {
        self.retire();
        let (_, stored) = self.saved.get_mut(&table.id).expect("a job has taken over the counters");
        *stored = match table.counts_apart() {
            true => StoredCounters { auto_increment: last, ..*stored },
            false => StoredCounters { row_id: last, auto_increment: 0 },
        };
    }

    /// Takes over the counters of a locked table. The unused part of this node's range does not become a gap.
    pub(super) async fn take_over(
        &mut self,
        ids: &AutoIds,
        meta: &mut Meta<'_>,
        database: DbId,
        table: &Arc<TableInfo>,
    ) -> Result<(), DdlError> {
        let has_own_counter = table.is_clustered() || table.counts_apart();
        if self.saved.contains_key(&table.id) || !has_own_counter || table.auto_increment_column().is_none() {
            return Ok(());
        }
        self.read(meta, database, table.id).await?;
        if let Some(next) = ids.next_values(&[(database, Arc::clone(table))]).await?.get(&table.id) {
            self.restart(table, next.saturating_sub(1));
        }
        Ok(())
    }

    pub(super) async fn read(
        &mut self,
        meta: &mut Meta<'_>,
        database: DbId,
        table: TableId,
    ) -> Result<(), DdlError> {
        self.saved.insert(table, (database, meta.counters(database, table).await?));
        Ok(())
    }

    pub(super) fn write(&mut self, meta: &mut Meta<'_>) -> Result<(), DdlError> {
        self.retire();
        self.saved
            .iter()
            .try_for_each(|(table, (database, stored))| meta.put_counters(*database, *table, *stored))
    }

    pub(super) fn remove(&mut self, table: TableId) {
        self.saved.remove(&table);
    }

    /// Makes the next statement continue from the saved values, which are about to change.
    fn retire(&mut self) {
        self.collect();
        self.in_use.get_mut().clear();
    }

    fn collect(&mut self) {
        for ((table, kind), counter) in self.in_use.get_mut() {
            let Some((_, stored)) = self.saved.get_mut(table) else { continue };
            let value = match kind {
                AutoIdKind::AutoIncrement => &mut stored.auto_increment,
                AutoIdKind::AutoIncrementWithRowIds | AutoIdKind::RowId => &mut stored.row_id,
            };
            *value = counter.last_used().max(*value);
        }
    }
}
