//! Procedures, functions and events in storage: one hash for each database.

use tidewater_catalog::{CiName, ProgramInfo, ProgramKind};
use tidewater_codec::{DbId, Key, meta_key};

use super::Meta;
use crate::error::DdlError;

/// Beside an event: when it last ran.
const LAST_RUN: &str = "RUN";

fn hash(database: DbId) -> Vec<u8> {
    format!("Programs:{}", database.0).into_bytes()
}

pub(super) fn prefix(database: DbId) -> Key {
    meta_key::hash_prefix(&hash(database))
}

fn key(database: DbId, kind: impl std::fmt::Display, name: &CiName) -> Key {
    meta_key::hash_key(&hash(database), format!("{kind}:{}", name.lower()).as_bytes())
}

impl Meta<'_> {
    pub(crate) async fn program(
        &mut self,
        database: DbId,
        kind: ProgramKind,
        name: &CiName,
    ) -> Result<Option<ProgramInfo>, DdlError> {
        self.get_json(&key(database, kind, name)).await
    }

    pub(crate) async fn programs(&mut self, database: DbId) -> Result<Vec<ProgramInfo>, DdlError> {
        self.scan_json(prefix(database), |value| value.starts_with(b"{")).await
    }

    pub(crate) fn put_program(&mut self, database: DbId, program: &ProgramInfo) -> Result<(), DdlError> {
        self.put_json(key(database, program.kind, &program.name), program)
    }

    pub(crate) fn drop_program(
        &mut self,
        database: DbId,
        kind: ProgramKind,
        name: &CiName,
    ) -> Result<(), DdlError> {
        if kind == ProgramKind::Event {
            self.txn.delete(key(database, LAST_RUN, name))?;
        }
        Ok(self.txn.delete(key(database, kind, name))?)
    }

    /// For which of its times an event last ran.
    pub async fn last_run(&mut self, database: DbId, event: &CiName) -> Result<Option<i64>, DdlError> {
        self.get_json(&key(database, LAST_RUN, event)).await
    }

    /// Like [`Self::claim_run`], and also `false` if the event has since been altered or dropped, which erases its
    /// last run.
    #[doc(hidden)]
    pub async fn claim_run_of(
        &mut self,
        database: DbId,
        event: &ProgramInfo,
        due: i64,
    ) -> Result<bool, DdlError> {
        let stored = self.program(database, ProgramKind::Event, &event.name).await?;
        Ok(stored.is_some_and(|stored| stored.id == event.id)
            && self.claim_run(database, &event.name, due).await?)
    }

    /// Notes that an event runs for one of its times; `false` if a node has claimed that or a later one.
    pub async fn claim_run(&mut self, database: DbId, event: &CiName, due: i64) -> Result<bool, DdlError> {
        if self.last_run(database, event).await? >= Some(due) {
            return Ok(false);
        }
        self.put_json(key(database, LAST_RUN, event), &due).map(|()| true)
    }
}
