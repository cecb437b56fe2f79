//! The finished transactions of a node that may explain a delay or a deadlock.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_statement::Services;
use tidewater_sysvars::{GlobalVariables, Redaction};
use tidewater_sysviews::internal::TransactionRecord;
use tidewater_types::ErrorCode;
use tidewater_types::clock::WallClock;

/// Below the default threshold of the slow log, so that the blocker of a slow statement is kept too.
const SLOW_MICROS: i64 = 250_000;
const RECORDS_PER_REASON_MAX: usize = 128;
const TEXT_BYTES_MAX: usize = 1024;

pub(super) struct TransactionHistory {
    clock: Arc<dyn WallClock>,
    variables: Arc<GlobalVariables>,
    /// By [`Reason`], so that the short waits of a hot row do not displace rarer records.
    records: Mutex<[VecDeque<TransactionRecord>; 3]>,
}

/// Why a transaction is kept.
#[derive(Clone, Copy)]
pub(super) enum Reason {
    Deadlock,
    Slow,
    LockWait,
}

impl Reason {
    /// `error` is that of the last statement.
    #[inline]
    pub(super) fn of(micros: i64, lock_wait_ns: u64, error: Option<u16>) -> Option<Self> {
        if error == Some(ErrorCode::LockDeadlock.number()) {
            Some(Self::Deadlock)
        } else if micros >= SLOW_MICROS {
            Some(Self::Slow)
        } else {
            (lock_wait_ns > 0).then_some(Self::LockWait)
        }
    }
}

impl TransactionHistory {
    pub(super) fn new(services: &Services) -> Self {
        let (clock, variables) = (Arc::clone(&services.clock), Arc::clone(&services.variables));
        Self { clock, variables, records: Mutex::default() }
    }

    pub(super) fn now_micros(&self) -> i64 {
        self.clock.now_micros()
    }

    pub(super) fn add(&self, reason: Reason, mut record: TransactionRecord) {
        let settings = self.variables.recording();
        if !settings.enabled {
            return;
        }
        for statement in &mut record.statements {
            statement.is_redacted |= settings.redaction != Redaction::Off;
            statement.sql = super::activity::truncated(Arc::clone(&statement.sql), TEXT_BYTES_MAX);
        }
        let mut records = self.records.lock();
        let records = &mut records[reason as usize];
        if records.len() == RECORDS_PER_REASON_MAX {
            records.pop_front();
        }
        records.push_back(record);
    }

    pub(super) fn list(&self) -> Vec<TransactionRecord> {
        self.records.lock().iter().flatten().cloned().collect()
    }
}
