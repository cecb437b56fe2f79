//! Bounds the statements that run on a store, and their memory.
//!
//! Statements are admitted whole and in arrival order. SQL nodes ask the stores in the order of their ids, so two
//! queries never wait for each other.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_executor::internal::Pool;
use tidewater_executor::{ExecContext, MemoryTracker, SpillStore};
use tidewater_resource::internal::memory::{Budget, Pressure};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::MppError;
use crate::wire::Dispatch;

/// The label of the tracker that bounds all tasks.
pub(super) const STORE_TRACKER: &str = "mpp";
/// One statement is admitted for this much memory. Statements that need more spill.
const BYTES_PER_STATEMENT: u64 = 256 << 20;
const STATEMENTS_MAX: u64 = 32;
/// Clients that stop reading keep their admission, so a wait could be endless.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How often a waiting statement looks at the memory pressure.
const PRESSURE_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Admission {
    memory: Arc<Pool>,
    spill: Option<SpillStore>,
    slots: Arc<Semaphore>,
    admitted: Mutex<BTreeMap<u64, Weak<Ticket>>>,
}

/// The resources of one statement.
pub(super) struct Ticket {
    pub(super) memory: MemoryTracker,
    pub(super) spill: Option<SpillStore>,
    _slot: Option<OwnedSemaphorePermit>,
}

impl Ticket {
    pub(super) fn within(statement: &ExecContext) -> Self {
        Self { memory: statement.memory.clone(), spill: statement.spill.clone(), _slot: None }
    }
}

impl Admission {
    pub(super) fn new(
        memory_bytes_max: u64,
        spill_directory: Option<PathBuf>,
        budget: &'static Budget,
    ) -> Self {
        let spill = spill_directory.map(|folder| SpillStore {
            folder: folder.into(),
            disk: MemoryTracker::unlimited(STORE_TRACKER),
        });
        let slots = (memory_bytes_max / BYTES_PER_STATEMENT).clamp(1, STATEMENTS_MAX);
        let memory = Pool::new(STORE_TRACKER, memory_bytes_max, budget);
        Self { memory, spill, slots: Arc::new(Semaphore::new(slots as usize)), admitted: Mutex::default() }
    }

    pub(super) async fn admit(&self, dispatch: &Dispatch) -> Result<Arc<Ticket>, MppError> {
        if let Some(ticket) = self.admitted.lock().get(&dispatch.statement_id).and_then(Weak::upgrade) {
            return Ok(ticket);
        }
        let Ok(Some(slot)) = tokio::time::timeout(WAIT_MAX, self.slot()).await else {
            return Err(MppError::Refused("a store is running too many MPP queries".to_owned()));
        };
        let label = dispatch.connection_id.to_string();
        let spill = self.spill.clone().zip(dispatch.disk_bytes_max);
        let ticket = Arc::new(Ticket {
            memory: self.memory.tracker().child_with_quota(&label, dispatch.memory_bytes_max),
            spill: spill
                .map(|(all, quota)| SpillStore { disk: all.disk.child_with_quota(label, quota), ..all }),
            _slot: Some(slot),
        });
        let mut admitted = self.admitted.lock();
        admitted.retain(|_, ticket| ticket.strong_count() > 0);
        admitted.insert(dispatch.statement_id, Arc::downgrade(&ticket));
        Ok(ticket)
    }

    /// Under memory pressure, statements run one at a time.
    async fn slot(&self) -> Option<OwnedSemaphorePermit> {
        let slot = Arc::clone(&self.slots).acquire_owned().await.ok()?;
        let is_another_running = || self.admitted.lock().values().any(|ticket| ticket.strong_count() > 0);
        while self.memory.budget().pressure() >= Pressure::Queue && is_another_running() {
            tokio::time::sleep(PRESSURE_INTERVAL).await;
        }
        Some(slot)
    }
}
