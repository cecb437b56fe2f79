//! Forced recovery of PD in a directory: from a surviving member, or from the stores.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidewater_pd::FileStorage;
use tidewater_pd::internal::{Rebuild, RebuildError, StoreSummary};
use tidewater_raft::{FileDevice, LogDevice};

use crate::RecoveryError;

/// A recovery of PD that has not changed anything yet. `Display` describes it and what it loses.
#[derive(Debug)]
pub struct PdPlan {
    directory: PathBuf,
    rebuild: Rebuild,
}

/// Plans to make the stopped member in `directory` the only one. `stores` may be empty; those that are given add IDs,
/// timestamps and regions that the member has missed.
pub fn plan_pd_member(
    directory: &Path,
    stores: &[StoreSummary],
    now_micros: i64,
) -> Result<PdPlan, RecoveryError> {
    let stored = FileStorage::verify(directory)?.into_records();
    let rebuild = Rebuild::from_member(stored, read_log(directory)?, stores, now_micros)?;
    Ok(PdPlan { directory: directory.to_owned(), rebuild })
}

/// Plans a new PD member in `directory`, which need not exist, from the stores alone.
pub fn plan_pd(
    directory: &Path,
    member_name: &str,
    stores: &[StoreSummary],
    lost_stores: &[u64],
    now_micros: i64,
) -> Result<PdPlan, RecoveryError> {
    let stored = FileStorage::verify(directory)?.into_records();
    let rebuild =
        Rebuild::from_stores(stored, read_log(directory)?, member_name, stores, lost_stores, now_micros)?;
    Ok(PdPlan { directory: directory.to_owned(), rebuild })
}

fn read_log(directory: &Path) -> Result<Arc<dyn LogDevice>, RebuildError> {
    Ok(Arc::new(FileDevice::read_into_memory(directory.join("raft"))?))
}

impl PdPlan {
    /// Carries the plan out in one atomic write. After a crash, make the plan again and apply it.
    pub fn apply(&self) -> Result<(), RecoveryError> {
        Ok(self.rebuild.apply(&FileStorage::open(&self.directory)?)?)
    }
}

impl fmt::Display for PdPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.rebuild, f)
    }
}
