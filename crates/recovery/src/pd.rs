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

#[cfg(test)]
mod tests {
    use tidewater_proto::metapb;

    use super::*;

    const NOW_MICROS: i64 = 1_700_000_000_000_000;

    #[test]
    fn a_plan_changes_nothing_until_it_is_applied_and_can_be_repeated() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("pd");
        let mut store = StoreSummary::default();
        (store.store_id, store.cluster_id) = (1, 42);
        store.regions.push(metapb::Region {
            id: 2,
            region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: 1 }),
            peers: vec![metapb::Peer { id: 3, store_id: 1, ..Default::default() }],
            ..Default::default()
        });
        let plan = |now_micros| plan_pd(&directory, "pd", std::slice::from_ref(&store), &[], now_micros);
        let no_member = plan_pd_member(&directory, &[], NOW_MICROS).unwrap_err();
        assert!(matches!(no_member, RecoveryError::Rebuild(RebuildError::NoMember)));
        let (first, outdated) = (plan(NOW_MICROS).unwrap(), plan(NOW_MICROS + 1).unwrap());
        assert!(!directory.exists());

        first.apply().unwrap();
        let records = || FileStorage::verify(&directory).unwrap().into_records();
        let applied = records();
        first.apply().unwrap();
        plan(NOW_MICROS).unwrap().apply().unwrap();
        assert!(matches!(outdated.apply(), Err(RecoveryError::Rebuild(RebuildError::Changed))));
        assert_eq!(records(), applied);
        assert_eq!(FileStorage::verify(&directory).unwrap().cluster_id(), Some(42));

        let _running = FileStorage::open(&directory).unwrap();
        assert!(plan(NOW_MICROS).unwrap_err().to_string().contains("in use"));
    }
}
