//! Recovers from the loss of a majority of stores, in their directories and through report and plan files.
//!
//! `tidewater_kv::internal::forced` decides and changes the replicas. This module adds the files and the table names.

mod directory;
mod display;
mod file;
#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tidewater_kv::internal::forced::{self, KeyRange, Loss, NewRegion, Plan, StoreReport};
use tidewater_pd::internal::StoreSummary;

use self::directory::StoreDirectory;
use crate::RecoveryError;
use crate::schema::{encode_range, metadata_range};

/// Everything that a plan needs to know of a stopped store.
#[derive(Debug, Serialize, Deserialize)]
pub struct SurvivorReport {
    store: StoreReport,
    /// The highest safe point at which the store has collected garbage.
    gc_safe_point: u64,
    contents: Contents,
}

/// What a scan of a store's data has found.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Contents {
    /// Empty unless the store has a replica of the schema.
    objects: Vec<Object>,
    problems: Vec<String>,
}

/// The rows of a table, or one of its indexes.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Object {
    table: String,
    part: String,
    ranges: Vec<KeyRange>,
}

/// A plan for the surviving stores. `Display` shows it to an operator.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoresPlan {
    plan: Plan,
    /// Only the objects that may have lost writes, and the problems of all survivors.
    contents: Contents,
    /// Empty if the plan was made earlier.
    #[serde(skip)]
    summaries: Vec<StoreSummary>,
}

impl SurvivorReport {
    /// Reads all files of a stopped store, and changes none.
    pub fn of_directory(path: &Path) -> Result<Self, RecoveryError> {
        let directory = StoreDirectory::new(path)?;
        let (mut store, gc_safe_point) = directory.survey()?;
        let (contents, newest_ts) = directory.scan()?;
        store.newest_ts = store.newest_ts.max(newest_ts);
        Ok(Self { store, gc_safe_point, contents })
    }

    /// Reads a file that [`Self::save`] wrote.
    pub fn load(path: &Path) -> Result<Self, RecoveryError> {
        file::read(path, "report")
    }

    /// Writes a file that only its owner can read: the bounds of regions contain column values.
    pub fn save(&self, path: &Path) -> Result<(), RecoveryError> {
        file::write(path, "report", self)
    }

    /// What a recovery of PD needs to know.
    pub fn summary(&self) -> StoreSummary {
        let (store, mut summary) = (&self.store, StoreSummary::default());
        (summary.store_id, summary.cluster_id) = (store.store_id, store.cluster_id);
        (summary.highest_id, summary.newest_ts) = (store.highest_id, store.newest_ts);
        (summary.is_finalized, summary.gc_safe_point) = (store.is_finalized, self.gc_safe_point);
        summary.regions = store.regions();
        summary
    }

    /// The store.
    pub fn store_id(&self) -> u64 {
        self.store.store_id
    }
}

impl StoresPlan {
    /// Plans the recovery of a cluster that has lost every store without a report.
    pub fn new(reports: Vec<SurvivorReport>) -> Result<Self, RecoveryError> {
        let summaries = reports.iter().map(SurvivorReport::summary).collect();
        let (stores, contents): (Vec<_>, Vec<_>) =
            reports.into_iter().map(|report| (report.store, report.contents)).unzip();
        Ok(Self { summaries, ..Self::with_contents(forced::plan(&stores)?, contents) })
    }

    /// Like [`Self::new`], for the directories of all survivors. Returns the earlier plan if applying it has begun.
    pub fn for_directories(paths: &[PathBuf]) -> Result<Self, RecoveryError> {
        let directories =
            paths.iter().map(|path| StoreDirectory::new(path)).collect::<Result<Vec<_>, _>>()?;
        for directory in &directories {
            if let Some(plan) = directory.pending_plan()?
                && plan.survivors.len() == directories.len()
                && directories.iter().all(|directory| directory.check(&plan).is_ok())
            {
                let contents =
                    directories.iter().map(|directory| directory.scan().map(|(contents, _)| contents));
                return Ok(Self::with_contents(plan, contents.collect::<Result<_, _>>()?));
            }
        }
        Self::new(paths.iter().map(|path| SurvivorReport::of_directory(path)).collect::<Result<_, _>>()?)
    }

    fn with_contents(plan: Plan, all: Vec<Contents>) -> Self {
        let mut this = Self { plan, contents: Contents::default(), summaries: Vec::new() };
        let (mut contents, mut seen) = (Contents::default(), BTreeSet::new());
        for Contents { objects, problems } in all {
            let affected = objects.into_iter().filter(|object| this.losses(&object.ranges).next().is_some());
            contents
                .objects
                .extend(affected.filter(|object| seen.insert((object.table.clone(), object.part.clone()))));
            contents.problems.extend(problems);
        }
        this.contents = contents;
        this
    }

    /// Reads a file that [`Self::save`] wrote.
    pub fn load(path: &Path) -> Result<Self, RecoveryError> {
        let loaded: Self = file::read(path, "plan")?;
        loaded.plan.validate()?;
        Ok(loaded)
    }

    /// Writes a file that only its owner can read.
    pub fn save(&self, path: &Path) -> Result<(), RecoveryError> {
        file::write(path, "plan", self)
    }

    /// Whether every region has a majority, so that there is nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.plan.regions.is_empty()
    }

    /// Whether a part of the schema has no replica left.
    pub fn loses_schema(&self) -> bool {
        self.losses(&[encode_range(&metadata_range())]).any(|region| region.loss == Loss::Everything)
    }

    /// The stores that the plan denies.
    pub fn lost_stores(&self) -> &[u64] {
        &self.plan.lost_stores
    }

    /// The survivors before the plan, for a recovery of PD. Empty if applying the plan has begun.
    pub fn summaries(&self) -> &[StoreSummary] {
        &self.summaries
    }

    /// Checks that a directory belongs to the plan and has not changed since its report.
    pub fn check(&self, path: &Path) -> Result<(), RecoveryError> {
        StoreDirectory::new(path)?.check(&self.plan)
    }

    /// Applies the plan to a stopped store, or finishes doing so.
    ///
    /// # Panics
    /// If called from asynchronous code: it runs its own runtime.
    pub fn apply(&self, path: &Path) -> Result<(), RecoveryError> {
        let directory = StoreDirectory::new(path)?;
        directory.check(&self.plan)?;
        if self.is_empty() { Ok(()) } else { directory.apply(&self.plan) }
    }

    /// The new regions that overlap `ranges` and may lack writes.
    pub(crate) fn losses<'p>(&'p self, ranges: &'p [KeyRange]) -> impl Iterator<Item = &'p NewRegion> {
        let overlapping = ranges.iter().flat_map(|range| self.plan.overlapping(range));
        overlapping.filter(|region| region.loss != Loss::Nothing)
    }
}
