//! A Raft log whose syncs take a fixed time and are counted.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_raft::{
    DeviceError, KeyAndValue, KeysAndValues, LogDevice, LogOp, MemoryDevice, Urgency, Written,
};
use tokio::time::Instant;

use super::delay;
use super::links::Links;

/// One sync runs at a time. It covers the writes that were submitted up to the instant at which it began.
pub(super) struct CountedLog {
    records: MemoryDevice,
    links: Arc<Links>,
    is_of_pd: bool,
    /// The writes that wait for a sync. A task is syncing unless this is empty.
    queue: Arc<Mutex<VecDeque<Waiting>>>,
}

struct Waiting {
    submitted: Instant,
    urgency: Urgency,
    written: Written,
}

impl CountedLog {
    pub(super) fn of_store(links: Arc<Links>) -> Self {
        Self { records: MemoryDevice::new(), links, is_of_pd: false, queue: Arc::default() }
    }

    pub(super) fn of_pd(links: Arc<Links>) -> Self {
        Self { is_of_pd: true, ..Self::of_store(links) }
    }
}

async fn sync(queue: Arc<Mutex<VecDeque<Waiting>>>, links: Arc<Links>) {
    loop {
        let started = Instant::now();
        links.count(|counts| counts.syncs += 1);
        delay(links.latency().sync).await;
        let (done, is_idle) = {
            let mut queue = queue.lock();
            let is_covered = |write: &&Waiting| write.submitted <= started || write.urgency == Urgency::Later;
            let covered = queue.iter().take_while(is_covered).count();
            (queue.drain(..covered).collect::<Vec<_>>(), queue.is_empty())
        };
        done.into_iter().for_each(|write| (write.written)(Ok(())));
        if is_idle {
            return;
        }
    }
}

impl LogDevice for CountedLog {
    fn submit(&self, ops: Vec<LogOp>, urgency: Urgency, written: Written) {
        // A store also syncs to probe its disk, and then adds no record.
        if urgency == Urgency::Now && (self.is_of_pd || !ops.iter().any(|op| matches!(op, LogOp::Put(..)))) {
            self.links.count(|counts| counts.has_other_writes = true);
        }
        self.records.submit(ops, urgency, Box::new(drop));
        let mut queue = self.queue.lock();
        if queue.is_empty() {
            if urgency == Urgency::Later {
                drop(queue);
                return written(Ok(()));
            }
            tokio::spawn(sync(self.queue.clone(), self.links.clone()));
        }
        queue.push_back(Waiting { submitted: Instant::now(), urgency, written });
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
        self.records.get(key)
    }

    fn scan(&self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
        self.records.scan(start, end, bytes_max)
    }

    fn last(&self, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
        self.records.last(start, end)
    }
}
