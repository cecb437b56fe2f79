//! Materialized views in storage: a definition and a refresh state under the ID of each view's table.
//!
//! A definition is written while its table is staged, and nodes load it whenever they load the table. Dropping a view
//! leaves its state behind, because a refresh may hold the lock on that while it waits for the DROP.

use futures::future::BoxFuture;
use tidewater_catalog::internal::{MaterializedView, RefreshState};
use tidewater_codec::{DbId, Key, TableId};
use tidewater_txn::Snapshot;
use tidewater_txn::internal::REFRESH_STATES;

use super::{Meta, SchemaDiff, job_key, parse};
use crate::error::{DdlError, outdated};
use crate::worker::Ddl;

pub(super) const DEFINITIONS: &[u8] = b"MaterializedViews";

pub(crate) fn definition_key(view: TableId) -> Key {
    job_key(DEFINITIONS, view.0)
}

/// Reads the state that belongs to the rows of a view in `snapshot`.
pub async fn refresh_state(snapshot: &Snapshot, view: TableId) -> Result<Option<RefreshState>, DdlError> {
    snapshot.get(&job_key(REFRESH_STATES, view.0)).await?.map(|value| parse(&value)).transpose()
}

/// Changes a definition, and waits until every node has loaded it.
pub fn alter_materialized_view<'a>(
    ddl: &'a Ddl,
    database: DbId,
    id: TableId,
    change: impl Fn(&mut MaterializedView) + Copy + Send + Sync + 'static,
) -> BoxFuture<'a, Result<(), DdlError>> {
    Box::pin(async move {
        let version = ddl.with_meta(|meta| {
            Box::pin(async move {
                meta.table(database, id).await?.ok_or_else(outdated)?;
                let mut view = meta.materialized_view(id).await?.ok_or_else(outdated)?;
                change(&mut view);
                meta.put_materialized_view(id, &view)?;
                meta.bump(SchemaDiff { tables: vec![(database, id)], ..SchemaDiff::default() }).await
            })
        });
        ddl.wait_after_commit(version.await?).await
    })
}

impl Meta<'_> {
    pub(crate) async fn materialized_view(
        &mut self,
        id: TableId,
    ) -> Result<Option<MaterializedView>, DdlError> {
        self.get_json(&definition_key(id)).await
    }

    pub(crate) async fn materialized_views(&mut self) -> Result<Vec<(i64, MaterializedView)>, DdlError> {
        self.by_id(DEFINITIONS).await
    }

    /// Writes the definition of a view whose table is staged.
    #[doc(hidden)]
    pub fn put_materialized_view(&mut self, id: TableId, view: &MaterializedView) -> Result<(), DdlError> {
        self.put_json(definition_key(id), view)
    }

    /// Removes the definition, if the table has one.
    pub(crate) async fn drop_materialized_view(&mut self, id: TableId) -> Result<(), DdlError> {
        if self.txn.get(&definition_key(id)).await?.is_some() {
            self.txn.delete(definition_key(id))?;
        }
        Ok(())
    }

    /// Excludes other refreshes of a view until this pessimistic transaction ends, and returns the newest state.
    #[doc(hidden)]
    pub async fn lock_refresh_state(&mut self, view: TableId) -> Result<Option<RefreshState>, DdlError> {
        self.txn
            .get_for_update(&job_key(REFRESH_STATES, view.0))
            .await?
            .map(|value| parse(&value))
            .transpose()
    }

    /// Writes the state of a view.
    #[doc(hidden)]
    pub fn put_refresh_state(&mut self, view: TableId, state: &RefreshState) -> Result<(), DdlError> {
        self.put_json(job_key(REFRESH_STATES, view.0), state)
    }

    /// Removes the states of dropped views.
    #[doc(hidden)]
    pub async fn discard_refresh_states(&mut self) -> Result<(), DdlError> {
        for (id, _) in self.by_id::<RefreshState>(REFRESH_STATES).await? {
            if self.txn.get(&definition_key(TableId(id))).await?.is_none() {
                self.txn.delete(job_key(REFRESH_STATES, id))?;
            }
        }
        Ok(())
    }
}
