//! How the disk under a store is: how full, and how slow.
//!
//! A full disk stops an engine in the middle of a write, after which nobody knows what it holds. So a store refuses
//! what makes it larger while there is still room: for ending what was begun, for the log, and for whoever makes room.
//! Replicas of regions that others lead grow all the same, for their leaders may have room; with the last quarter of
//! the reserve that ends, too. Stores tell each other that they are full: a leader refuses what makes a region larger
//! before a majority of its stores would refuse everything.
//!
//! A disk that is slow and not dead makes everything slow that waits for its store, and no election ends that. So a
//! store measures small synced writes, and tells the placement driver a score: it doubles with each that takes too
//! long, and falls slowly (the idea of TiKV's slow score).

use std::{
    collections::BTreeSet,
    fmt,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tidewater_proto::PdError;
use tokio::{sync::Notify, time::Instant};

use crate::ballast::ballast_bytes;

/// Room on a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// All of it.
    pub total: u64,
    /// What this process may still use.
    pub available: u64,
}

/// The disk that a store's data is on.
pub trait Disk: Send + Sync {
    /// How much room there is; `None` if that cannot be told now. May wait for the device.
    fn space(&self) -> Option<DiskSpace>;
}

/// The disk that a directory is on.
#[derive(Debug, Clone)]
pub struct FolderDisk(pub PathBuf);

impl Disk for FolderDisk {
    fn space(&self) -> Option<DiskSpace> {
        let stat = rustix::fs::statvfs(&self.0).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        // Blocks that nobody but the system may use count for nothing, as in `df`.
        let used = stat.f_blocks.saturating_sub(stat.f_bfree);
        Some(DiskSpace { total: bytes(used + stat.f_bavail), available: bytes(stat.f_bavail) })
    }
}

/// Which disk is watched, and what is kept free.
#[derive(Clone)]
pub struct DiskWatch {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// With less than this many bytes available nothing is taken in that makes the data larger.
    pub reserve_bytes: u64,
}

impl fmt::Debug for DiskWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskWatch").field("reserve_bytes", &self.reserve_bytes).finish_non_exhaustive()
    }
}

/// The share of the reserve with which a store takes no entries of others either.
const LAST_SHARE: u64 = 4;
/// Between two looks at the disk.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// A synced write that takes longer is slow.
const PROBE_LATENCY_MAX: Duration = Duration::from_millis(250);
/// The score of a store that is well, and that of one that could not be worse.
const SCORE_BEST: f64 = 1.0;
const SCORE_WORST: f64 = 100.0;
/// A score that the placement driver should not wait for.
const SCORE_ALARMING: f64 = 60.0;
/// How long it takes from the worst to the best if all is well again.
const RECOVERY: Duration = Duration::from_secs(60);

/// A store that has had no response from PD for longer is unhealthy. An election takes less.
const PD_SILENCE_MAX: Duration = Duration::from_secs(5);

/// What PD has said last.
#[derive(Debug)]
struct PdContact {
    responded: Instant,
    unavailable_regions: u64,
    /// The last failure since `responded`.
    error: Option<PdError>,
}

impl Default for PdContact {
    fn default() -> Self {
        Self { responded: Instant::now(), unavailable_regions: 0, error: None }
    }
}

/// What is known of a store's disk, and of its standing with PD.
#[derive(Debug, Default)]
pub(crate) struct Health {
    is_full: AtomicBool,
    is_exhausted: AtomicBool,
    is_critical: AtomicBool,
    pd: Mutex<PdContact>,
    /// Other stores that have said they are full, and not the contrary since.
    full_peers: Mutex<BTreeSet<u64>>,
    has_full_peers: AtomicBool,
    total: AtomicU64,
    available: AtomicU64,
    /// In hundredths; 0 is not known.
    score_hundredths: AtomicU64,
    /// How the Raft log or the engine failed.
    failure: OnceLock<String>,
    failed: Notify,
    /// Told each time that an alarming score has become worse, and when the disk becomes full or has room again.
    slower: Arc<Notify>,
}

impl Health {
    /// Whether nothing may be taken in that makes the data larger.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Whether nothing may be taken in at all.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Ordering::Relaxed)
    }

    /// Whether the remaining space must be kept for small writes, such as those of `DROP TABLE`.
    pub(crate) fn is_critical(&self) -> bool {
        self.is_critical.load(Ordering::Relaxed)
    }

    /// Records the outcome of a request to PD: the number of this store's regions that are unavailable.
    pub(crate) fn note_pd(&self, outcome: Result<u64, &PdError>) {
        let mut pd = self.pd.lock();
        match outcome {
            Ok(unavailable_regions) => *pd = PdContact { unavailable_regions, ..PdContact::default() },
            Err(error) => pd.error = Some(error.clone()),
        }
    }

    /// Returns why the store cannot do its work in the cluster.
    pub(crate) fn check_cluster(&self) -> Result<(), String> {
        let pd = self.pd.lock();
        let silence = pd.responded.elapsed();
        match (&pd.error, pd.unavailable_regions) {
            (Some(PdError::StoreTombstone { .. }), _) => {
                Err("this store was removed from the cluster".to_owned())
            }
            (Some(PdError::StoreNotFound { .. }), _) => Err("PD does not know this store".to_owned()),
            (error, _) if silence > PD_SILENCE_MAX => {
                let cause = error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
                Err(format!("no contact with the PD leader for {} seconds{cause}", silence.as_secs()))
            }
            (_, 0) => Ok(()),
            (_, count) => Err(format!("regions of this store without a leader or a majority: {count}")),
        }
    }

    /// Takes in whether another store is full.
    pub(crate) fn note_peer(&self, store_id: u64, is_full: bool) {
        if !is_full && !self.has_full_peers.load(Ordering::Relaxed) {
            return;
        }
        let mut full = self.full_peers.lock();
        match is_full {
            true => full.insert(store_id),
            false => full.remove(&store_id),
        };
        self.has_full_peers.store(!full.is_empty(), Ordering::Relaxed);
    }

    /// The other stores that are full.
    pub(crate) fn full_peers(&self) -> BTreeSet<u64> {
        match self.has_full_peers.load(Ordering::Relaxed) {
            true => self.full_peers.lock().clone(),
            false => BTreeSet::new(),
        }
    }

    /// From 1 to 100; 0 if nobody has measured.
    pub(crate) fn slow_score(&self) -> u64 {
        self.score_hundredths.load(Ordering::Relaxed).div_ceil(100)
    }

    /// As last seen; `None` if nobody looks.
    pub(crate) fn space(&self) -> Option<DiskSpace> {
        let total = self.total.load(Ordering::Relaxed);
        (total > 0).then(|| DiskSpace { total, available: self.available.load(Ordering::Relaxed) })
    }

    /// Takes in how much room there is; tells whether that changes what is taken in.
    pub(crate) fn note_space(&self, space: DiskSpace, reserve_bytes: u64) -> bool {
        self.total.store(space.total, Ordering::Relaxed);
        self.available.store(space.available, Ordering::Relaxed);
        let is_short = |bytes: u64, flag: &AtomicBool| {
            let was_short = flag.load(Ordering::Relaxed);
            // A little more has to be free before it is over, or it would begin and end with every file.
            let is_short = space.available < if was_short { bytes + bytes / 4 } else { bytes };
            flag.store(is_short, Ordering::Relaxed);
            is_short != was_short
        };
        let has_changed = is_short(reserve_bytes / LAST_SHARE, &self.is_exhausted);
        is_short(ballast_bytes(reserve_bytes) / LAST_SHARE, &self.is_critical);
        let concerns_pd = is_short(reserve_bytes, &self.is_full);
        if concerns_pd {
            // PD moves the leaders away from a full store.
            self.slower.notify_one();
        }
        concerns_pd || has_changed
    }

    /// Takes in that the Raft log or the engine has failed.
    pub(crate) fn note_failure(&self, reason: String) {
        let _ = self.failure.set(reason);
        self.failed.notify_waiters();
    }

    pub(crate) fn failure_reason(&self) -> Option<&String> {
        self.failure.get()
    }

    /// Waits until the Raft log or the engine has failed.
    pub(crate) async fn failure(&self) -> String {
        loop {
            // Registered before the look, so that it is not missed.
            let failed = self.failed.notified();
            if let Some(reason) = self.failure.get() {
                return reason.clone();
            }
            failed.await;
        }
    }

    /// Tells each time that the disk has become slower, and is slow.
    pub(crate) fn slower(&self) -> Arc<Notify> {
        self.slower.clone()
    }

    /// Takes in how long a small synced write took, or is taking; tells whether the disk has become slow by that.
    pub(crate) fn note_probe(&self, latency: Duration) -> bool {
        let known = self.score_hundredths.load(Ordering::Relaxed) as f64 / 100.0;
        let score = match latency > PROBE_LATENCY_MAX {
            true => known.max(2.0) * 2.0,
            false => {
                known - (SCORE_WORST - SCORE_BEST) * LOOK_INTERVAL.as_secs_f64() / RECOVERY.as_secs_f64()
            }
        };
        let score = score.clamp(SCORE_BEST, SCORE_WORST);
        self.score_hundredths.store((score * 100.0) as u64, Ordering::Relaxed);
        if score >= SCORE_ALARMING && score > known {
            self.slower.notify_one();
        }
        score >= SCORE_ALARMING && known < SCORE_ALARMING
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_is_known_within_seconds_and_forgiven_within_a_minute() {
        let health = Health::default();
        assert_eq!(health.slow_score(), 0);
        health.note_probe(Duration::from_millis(3));
        assert_eq!(health.slow_score(), 1);
        let rounds = (1..).find(|_| {
            health.note_probe(Duration::from_millis(700));
            health.slow_score() >= 80
        });
        assert!(rounds.is_some_and(|rounds| rounds <= 6), "{rounds:?}");
        for _ in 0..120 {
            health.note_probe(Duration::from_millis(3));
        }
        assert_eq!(health.slow_score(), 1);
    }

    #[test]
    fn a_disk_is_full_until_there_is_more_room_than_needed() {
        let health = Health::default();
        let space = |available| DiskSpace { total: 1000, available };
        assert!(!health.note_space(space(100), 100));
        assert!(health.note_space(space(99), 100) && health.is_full());
        assert!(!health.note_space(space(110), 100) && health.is_full());
        assert!(health.note_space(space(24), 100) && health.is_exhausted());
        assert!(!health.note_space(space(30), 100) && health.is_exhausted());
        assert!(health.note_space(space(32), 100) && !health.is_exhausted() && health.is_full());
        assert!(health.note_space(space(125), 100) && !health.is_full());
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_is_unhealthy_without_pd_or_a_quorum_and_after_its_removal() {
        let health = Health::default();
        health.note_pd(Err(&PdError::NotLeader));
        assert_eq!(health.check_cluster(), Ok(()));
        tokio::time::sleep(2 * PD_SILENCE_MAX).await;
        assert!(health.check_cluster().unwrap_err().contains("10 seconds: not leader"));
        health.note_pd(Ok(2));
        assert!(health.check_cluster().unwrap_err().ends_with("majority: 2"));
        health.note_pd(Ok(0));
        assert_eq!(health.check_cluster(), Ok(()));
        health.note_pd(Err(&PdError::StoreTombstone { store_id: 1 }));
        assert!(health.check_cluster().unwrap_err().contains("removed"));
    }

    #[test]
    fn a_directory_is_on_a_disk() {
        let space = FolderDisk(std::env::temp_dir()).space().expect("there is a temporary directory");
        assert!(space.total > 0 && space.available <= space.total);
        assert_eq!(FolderDisk("/no/such/directory".into()).space(), None);
    }
}
