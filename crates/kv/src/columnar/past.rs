//! Serves snapshots that are older than a file, so that a rebuild does not slow the transactions that began before it.
//!
//! A file lists the keys of its latest commits. For an older snapshot, the rows of these keys are read from the engine
//! into a delta of its own, which undoes the commits.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::sync::Arc;

use tidewater_codec::{Pairs, TimeStamp};
use tidewater_columnar::{ColumnFile, FILE_ROWS, FileWriter};
use tokio::time::{Duration, Instant};

use super::ColumnarError;
use super::change_log::ChangeLog;
use super::delta::{Delta, DeltaView};
use crate::coprocessor::Outputs;

/// Pairs of a key and a commit timestamp, newest first. No commit above the last timestamp is missing.
const ATTACHMENT: &[u8] = b"latest-commits1";
/// Reading one key costs about as much as scanning this many rows.
const ROWS_PER_KEY: usize = 64;
const KEYS_MIN: usize = 16;
const SNAPSHOTS_MAX: usize = 4;
const UNUSED_MAX: Duration = Duration::from_secs(30);

/// Collects the latest commits during a build.
#[derive(Default)]
pub(super) struct LatestCommits(BinaryHeap<Reverse<(TimeStamp, Vec<u8>)>>);

/// The deltas of a part's old snapshots, least recently used first.
#[derive(Default)]
pub(super) struct PastDeltas(Vec<PastDelta>);

struct PastDelta {
    id: PastId,
    delta: Delta,
    /// Has no changes. It holds the delta's share of the budget.
    account: Arc<ChangeLog>,
    used_at: Instant,
}

/// Determines the contents of an old snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct PastId {
    pub(super) read_ts: TimeStamp,
    /// The number of logged commits that are not newer than the file.
    pub(super) late_commits: usize,
}

impl LatestCommits {
    pub(super) fn add(&mut self, key: &[u8], commit_ts: TimeStamp) {
        if self.0.len() < keys_max(FILE_ROWS) {
            self.0.push(Reverse((commit_ts, key.to_vec())));
        } else if let Some(mut oldest) = self.0.peek_mut()
            && oldest.0.0 < commit_ts
        {
            oldest.0.0 = commit_ts;
            key.clone_into(&mut oldest.0.1);
        }
    }

    pub(super) fn attach_to(self, writer: &mut FileWriter) -> io::Result<()> {
        let (commits, mut pairs) = (self.0.into_sorted_vec(), Pairs::with_capacity(0));
        let floor = commits.get(keys_max(writer.rows()) - 1).map_or(TimeStamp::ZERO, |Reverse((ts, _))| *ts);
        for Reverse((ts, key)) in commits.iter().take_while(|Reverse((ts, _))| *ts > floor) {
            pairs.push(key, &ts.into_inner().to_be_bytes());
        }
        pairs.push(&[], &floor.into_inner().to_be_bytes());
        writer.attach(ATTACHMENT, &pairs.into_bytes())
    }
}

/// With more keys to undo in a file of `rows` rows, a scan of the row store is faster.
pub(super) fn keys_max(rows: usize) -> usize {
    (rows.min(FILE_ROWS) / ROWS_PER_KEY).max(KEYS_MIN)
}

/// The keys for which the file reflects a commit after `read_ts`, or `None` if it does not list them all.
pub(super) fn keys_after(file: &ColumnFile, read_ts: TimeStamp) -> io::Result<Option<Vec<Arc<[u8]>>>> {
    let Some(bytes) = file.attachment(ATTACHMENT)? else { return Ok(None) };
    let pairs = Pairs::from_bytes(bytes).map_err(io::Error::other)?;
    let read_ts = read_ts.into_inner().to_be_bytes();
    let count = pairs.iter().position(|(_, commit_ts)| *commit_ts <= read_ts[..]);
    Ok(count.map(|count| pairs.iter().take(count).map(|(key, _)| key.into()).collect()))
}

impl PastDeltas {
    /// Calls `load` unless the snapshot has been read recently.
    pub(super) fn view(
        &mut self,
        id: PastId,
        log: &ChangeLog,
        outputs: &Outputs,
        load: impl FnOnce(&ChangeLog) -> Result<Delta, ColumnarError>,
    ) -> Result<DeltaView, ColumnarError> {
        let used_at = Instant::now();
        let mut past = match self.0.iter().position(|past| past.id == id) {
            Some(at) => PastDelta { used_at, ..self.0.remove(at) },
            None => {
                let account = ChangeLog::new(log.id, log.span.clone(), &log.budget);
                PastDelta { id, delta: load(&account)?, account, used_at }
            }
        };
        let view = past.delta.view(&past.account, outputs, id.read_ts);
        if self.0.len() == SNAPSHOTS_MAX {
            self.0.remove(0);
        }
        self.0.push(past);
        view
    }

    pub(super) fn expire(&mut self) {
        self.0.retain(|past| past.used_at.elapsed() < UNUSED_MAX);
    }
}
