//! The stream of changes that this store applies to its data.
//!
//! Every route announces its change here: local commits, Raft apply on leaders, followers and learners, ingestion,
//! range deletion and snapshot installation. State derived from the engine subscribes, so a route need not know it.
//!
//! ```text
//!  route ──► before(event) ──► engine ──► after(outcome) ──► latches open, applied index advances, client response
//! ```
//!
//! Changes to different keys are announced concurrently. After a crash, the replay of a Raft log announces its writes
//! again. Backfills write below timestamps that have been read already.
//!
//! HOT: an observer that ignores a write costs one call and no allocation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tidewater_codec::Pairs;
use tidewater_proto::metapb;

use crate::{
    WriteBatch,
    columnar::memory::SegmentInvalidation,
    data_version::{DataVersions, WriteMarks},
    mvcc::large_values,
    region::Region,
    replication::Outcome,
    row_cache::{Flight, RowCache},
};

/// A change that is about to be applied. Keys are engine keys. `served` lists the regions led here whose transactional
/// data may change.
pub(crate) enum RegionEvent<'a> {
    /// An atomic batch. It can also contain raw data and region metadata.
    Write { batch: &'a WriteBatch, served: &'a [Arc<Region>] },
    /// A sorted run of `write` records.
    Ingest { records: &'a Pairs, served: &'a [Arc<Region>] },
    /// A sorted run of `lock` records, all of one transaction.
    IngestLocks { locks: &'a Pairs, served: &'a [Arc<Region>] },
    /// A run of locks of one transaction is removed. Its versions have been ingested before, and `unwritten` has the
    /// keys that got none.
    ClearLocks { unwritten: &'a Pairs, served: &'a [Arc<Region>] },
    /// All versions in a range are removed, because it was dropped or its replica leaves this store.
    DeleteRange { lower: &'a [u8], upper: &'a [u8], served: &'a [Arc<Region>] },
    /// The transactional data in a range is replaced by that of another replica.
    Snapshot { lower: &'a [u8], upper: &'a [u8] },
    /// A region is split. The first part keeps its ID.
    Split { parts: &'a [metapb::Region] },
    /// A region takes over the range of its neighbor.
    Merge { source_id: u64, target_id: u64 },
    /// This store starts or stops serving a region as its leader.
    Role { region: &'a Arc<Region>, is_leader: bool },
}

/// State that follows the store's data.
pub(crate) trait ApplyObserver: Send + Sync + 'static {
    /// What the observer needs to complete a change. The event is gone by then: the engine consumes its batch.
    type Pending: Send + 'static;

    /// Runs before the change can be read. Returns `None` to skip [`Self::after`]. Must not block for a write.
    fn before(&self, event: &RegionEvent<'_>) -> Option<Self::Pending>;

    /// Local records to store atomically with a [`RegionEvent::Write`]. They are neither replicated nor announced.
    fn records(&self, _pending: &mut Self::Pending) -> WriteBatch {
        WriteBatch::new()
    }

    /// Runs once the engine has returned, even if the client has disconnected.
    fn after(&self, pending: Self::Pending, outcome: Outcome);
}

type Subscriber = Box<dyn Fn(&RegionEvent<'_>, &mut WriteBatch) -> Option<Completion> + Send + Sync>;
type Completion = Box<dyn FnOnce(Outcome) + Send>;

/// The observers of one store. The data versions and the caches take part in every commit, so they are not boxed.
pub(crate) struct ApplyStream {
    rows: Arc<RowCache>,
    subscribers: Vec<Subscriber>,
    /// The stored format is above that of large values.
    keeps_format: AtomicBool,
}

/// A change that has been announced.
#[must_use = "observers wait for the outcome"]
pub(crate) struct Applying {
    rows: Option<Flight>,
    versions: Option<WriteMarks>,
    subscribers: Vec<Completion>,
}

impl ApplyStream {
    pub(crate) fn new(rows: Arc<RowCache>) -> Self {
        Self { rows, subscribers: Vec::new(), keeps_format: AtomicBool::new(false) }
    }

    /// Adds an observer. Exclusive access ensures that it misses no change in progress.
    pub(crate) fn subscribe(&mut self, observer: Arc<impl ApplyObserver>) {
        self.subscribers.push(Box::new(move |event, records| {
            let (mut pending, observer) = (observer.before(event)?, observer.clone());
            if matches!(event, RegionEvent::Write { .. }) {
                records.append(observer.records(&mut pending));
            }
            Some(Box::new(move |outcome| observer.after(pending, outcome)))
        }));
    }

    /// Announces a batch and adds the observers' records to it.
    pub(crate) fn before_write(&self, batch: &mut WriteBatch, served: &[Arc<Region>]) -> Applying {
        let mut records = WriteBatch::new();
        let applying = self.before(&RegionEvent::Write { batch, served }, &mut records);
        self.note_format(batch);
        batch.append(records);
        applying
    }

    /// Makes a batch with large values raise the store's format, unless that is higher already.
    pub(crate) fn note_format(&self, batch: &mut WriteBatch) {
        if !self.keeps_format.load(Ordering::Relaxed) {
            large_values::note_format(batch);
        }
    }

    /// Stops [`Self::note_format`] from changing the format.
    pub(crate) fn keep_format(&self) {
        self.keeps_format.store(true, Ordering::Relaxed);
    }

    fn before(&self, event: &RegionEvent<'_>, records: &mut WriteBatch) -> Applying {
        match event {
            RegionEvent::Split { parts } => tracing::debug!(?parts, "applying region split"),
            RegionEvent::Merge { source_id, target_id } => {
                tracing::debug!(source_id, target_id, "applying region merge");
            }
            _ => {}
        }
        let versions = DataVersions.before(event);
        let None = SegmentInvalidation.before(event);
        Applying {
            rows: self.rows.before(event),
            versions,
            subscribers: self.subscribers.iter().filter_map(|before| before(event, records)).collect(),
        }
    }

    pub(crate) fn after(&self, applying: Applying, outcome: Outcome) {
        if let Some(flight) = applying.rows {
            self.rows.after(flight, outcome);
        }
        applying.subscribers.into_iter().for_each(|after| after(outcome));
        if let Some(marks) = applying.versions {
            DataVersions.after(marks, outcome);
        }
    }

    /// Announces a change and makes it. A change that fails may be partly visible.
    pub(crate) fn apply<T, E>(
        &self,
        event: &RegionEvent<'_>,
        change: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let applying = self.before(event, &mut WriteBatch::new());
        let result = change();
        self.after(applying, Outcome::of_attempt(&result));
        result
    }

    /// Announces an event that changes no data, before it takes effect for requests.
    pub(crate) fn notify(&self, event: &RegionEvent<'_>) {
        self.after(self.before(event, &mut WriteBatch::new()), Outcome::Visible);
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[derive(Default)]
    struct Recorder(Mutex<Vec<String>>);

    impl ApplyObserver for Recorder {
        type Pending = ();

        fn before(&self, event: &RegionEvent<'_>) -> Option<()> {
            matches!(event, RegionEvent::Snapshot { .. }).then(|| self.0.lock().push("before".into()))
        }

        fn after(&self, (): (), outcome: Outcome) {
            self.0.lock().push(format!("{outcome:?}"));
        }
    }

    #[test]
    fn observers_surround_the_changes_that_they_follow() {
        let (mut stream, recorder) = (ApplyStream::new(RowCache::new(0)), Arc::new(Recorder::default()));
        stream.subscribe(recorder.clone());
        stream.notify(&RegionEvent::Merge { source_id: 1, target_id: 2 });
        for result in [Ok(()), Err(())] {
            let change = || {
                recorder.0.lock().push("change".into());
                result
            };
            assert_eq!(stream.apply(&RegionEvent::Snapshot { lower: b"za", upper: b"zb" }, change), result);
        }
        assert_eq!(*recorder.0.lock(), ["before", "change", "Visible", "before", "change", "Unknown"]);
    }
}
