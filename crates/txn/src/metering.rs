//! Accounts for requests and commits, in the current statement's meter and in metrics.

use std::time::Duration;

use metrics::{Counter, Histogram, counter, histogram};
use tidewater_meter::{nanos, record};
use tidewater_proto::StoreResponse;

use crate::TxnError;

/// The protocol by which a transaction committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommitMode {
    /// In a single request.
    OnePhase,
    /// As soon as all keys were locked.
    Async,
    /// By committing the primary key.
    TwoPhase,
}

impl CommitMode {
    /// The name in `tidb_last_txn_info` and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::OnePhase => "1pc",
            Self::Async => "async_commit",
            Self::TwoPhase => "2pc",
        }
    }
}

/// The metrics of hot paths, looked up once.
pub(crate) struct TxnMetrics {
    /// Indexed by mode.
    commits: [Histogram; 3],
    written_keys: Counter,
    written_bytes: Counter,
    timestamp_waits: Histogram,
}

impl TxnMetrics {
    pub(crate) fn new() -> Self {
        Self {
            commits: [CommitMode::OnePhase, CommitMode::Async, CommitMode::TwoPhase]
                .map(|mode| histogram!("tidewater_txn_commit_duration_seconds", "mode" => mode.name())),
            written_keys: counter!("tidewater_txn_written_keys_total"),
            written_bytes: counter!("tidewater_txn_written_bytes_total"),
            timestamp_waits: histogram!("tidewater_txn_timestamp_wait_seconds"),
        }
    }

    pub(crate) fn record_commit(&self, mode: CommitMode, elapsed: Duration, keys: u64, bytes: u64) {
        self.commits[mode as usize].record(elapsed);
        self.written_keys.increment(keys);
        self.written_bytes.increment(bytes);
        record(|usage| {
            usage.keys_written += keys;
            usage.bytes_written += bytes;
        });
    }

    pub(crate) fn record_timestamp(&self, elapsed: Duration) {
        self.timestamp_waits.record(elapsed);
        record(|usage| usage.timestamp_wait_ns += nanos(elapsed));
    }
}

#[cold]
pub(crate) fn record_failed_commit(error: &TxnError) {
    let reason = match error {
        TxnError::WriteConflict { .. } => "write_conflict",
        TxnError::Unavailable { .. } => "unavailable",
        TxnError::Undetermined { .. } => "undetermined",
        _ => "other",
    };
    counter!("tidewater_txn_commit_failures_total", "reason" => reason).increment(1);
}

pub(crate) fn record_request(response: Option<&StoreResponse>, elapsed: Duration) {
    record(|usage| {
        usage.requests += 1;
        usage.request_ns += nanos(elapsed);
        usage.keys_read += match response {
            Some(StoreResponse::Get(get)) => u64::from(!get.value.is_empty()),
            Some(StoreResponse::BatchGet(batch)) => batch.pairs.len() as u64,
            Some(StoreResponse::Scan(scan)) => scan.pairs.len() as u64,
            Some(StoreResponse::Coprocessor(page)) => {
                usage.cop_requests += 1;
                usage.cop_ns += nanos(elapsed);
                page.scanned_keys()
            }
            _ => 0,
        };
    });
}
