//! Opens the parts of a stopped store: read-only, except to apply a plan.

use std::path::Path;
use std::sync::Arc;

use tidewater_kv::internal::forced::{self, Plan, StoreReport};
use tidewater_kv::internal::{collected_safe_point, stored_metadata};
use tidewater_kv::{OfflineStore, RocksEngine, VerifiedEngine};
use tidewater_raft::internal::ReadOnlyLog;
use tidewater_raft::{LogDevice, RocksDevice, Spools};

use super::{Contents, Object};
use crate::RecoveryError;
use crate::check::has_engine;
use crate::schema::{KEY_PREFIX, Schema, encode_range};

/// Each method locks the directory for as long as it runs.
pub(super) struct StoreDirectory<'p>(&'p Path);

impl<'p> StoreDirectory<'p> {
    pub(super) fn new(path: &'p Path) -> Result<Self, RecoveryError> {
        if !has_engine(path) {
            return Err(RecoveryError::NoData(path.to_owned()));
        }
        if !RocksDevice::exists(path.join("raft")) {
            let reason =
                "there is no Raft log; for a standalone server or a lost log, use `tidewater salvage`";
            return Err(RecoveryError::File { path: path.to_owned(), reason: reason.to_owned() });
        }
        Ok(Self(path))
    }

    fn engine(&self) -> Result<VerifiedEngine, RecoveryError> {
        Ok(VerifiedEngine::new(self.0.join("kv"))?)
    }

    fn log(&self) -> Result<Arc<dyn LogDevice>, RecoveryError> {
        Ok(Arc::new(ReadOnlyLog::open(&self.0.join("raft"))?))
    }

    fn spools(&self) -> Result<Arc<Spools>, RecoveryError> {
        let path = self.0.join("snap");
        match path.is_dir() {
            true => Ok(Spools::in_folder(path).map_err(std::io::Error::other)?),
            false => Ok(Spools::in_memory()),
        }
    }

    /// Also returns the store's garbage collection safe point.
    pub(super) fn survey(&self) -> Result<(StoreReport, u64), RecoveryError> {
        let engine = self.engine()?;
        let records = stored_metadata(&engine)?;
        Ok((forced::survey(records, &self.log()?, &self.spools()?)?, collected_safe_point(records)?))
    }

    /// Reads all data. Also returns its newest timestamp.
    pub(super) fn scan(&self) -> Result<(Contents, u64), RecoveryError> {
        let survey = OfflineStore::open(self.0.join("kv"))?.survey(KEY_PREFIX, None)?;
        let objects = Schema::of_store(&survey).parts().into_iter().map(|(table, part, ranges)| Object {
            table,
            part,
            ranges: ranges.iter().map(encode_range).collect(),
        });
        let problems = survey.problems.into_iter().map(|problem| problem.description);
        Ok((
            Contents { objects: objects.collect(), problems: problems.collect() },
            survey.newest_ts.into_inner(),
        ))
    }

    pub(super) fn pending_plan(&self) -> Result<Option<Plan>, RecoveryError> {
        Ok(forced::pending_plan(stored_metadata(&self.engine()?)?)?)
    }

    pub(super) fn check(&self, plan: &Plan) -> Result<(), RecoveryError> {
        forced::check_unchanged(plan, stored_metadata(&self.engine()?)?, &self.log()?, &self.spools()?)?;
        Ok(())
    }

    pub(super) fn apply(&self, plan: &Plan) -> Result<(), RecoveryError> {
        let log = Arc::new(RocksDevice::open(self.0.join("raft"))?);
        let engine = Arc::new(RocksEngine::open(self.0.join("kv"))?);
        let spools = self.spools()?;
        crate::salvage::run(async move { Ok(forced::apply(plan, engine, log, spools).await?) })
    }
}
