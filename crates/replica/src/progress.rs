//! How far a channel has applied its source's log, and the units in which it advances.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use tidewater_binlog_client::{Gtid, GtidSet, Position, QueryEvent, RowsEvent};

use crate::memory::Charge;
use crate::prepared::XaStep;
use crate::spool::Spool;
use crate::statement::Step;

/// The record that commits with the rows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// Identifies the run that may replace this record.
    pub(crate) epoch: u64,
    /// Counts units. Each worker has its own record, and the one with the highest count is current.
    pub(crate) sequence: u64,
    /// The end of the last complete transaction.
    pub(crate) position: Position,
    pub(crate) gtids: GtidSet,
    pub(crate) partial: Option<Partial>,
    pub(crate) intent: Option<Intent>,
    /// Events that remain to be skipped.
    pub(crate) skip_counter: u64,
    pub(crate) transactions: u64,
    pub(crate) skipped_transactions: u64,
    pub(crate) rows: u64,
}

/// The committed beginning of the transaction after [`Progress::position`]: the statement of `CREATE TABLE .. SELECT`,
/// or rows that an earlier release has committed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Partial {
    /// The end of its first event, which identifies it.
    pub(crate) start: Position,
    /// The number of its row events and statements that are done.
    pub(crate) steps: u64,
}

/// Records that the next statement may have run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Intent {
    /// The [`Unit::identity`] of the statement. Absent in the records of release 0.1.1.
    pub(crate) unit: Option<String>,
    /// The statement's jobs finish after this.
    pub(crate) timestamp: u64,
    /// The text that ran. That of an account statement is not stored, because it may contain a password.
    pub(crate) sql: Option<String>,
    /// The translation of a schema change, which depends on the definitions before its first step.
    pub(crate) steps: Vec<Step>,
    /// The number of steps that are done.
    pub(crate) step: usize,
    /// Whether the next step is known to have had no effect.
    pub(crate) is_settled: bool,
}

/// A delete or an update in a table that is filtered out. The actions of foreign keys on it are not in the log.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FilteredChange {
    pub(crate) database: String,
    pub(crate) table: String,
    pub(crate) deletes: bool,
}

/// The smallest piece that commits: a transaction, a statement, or only a new position.
#[derive(Debug, Default)]
pub(crate) struct Unit {
    pub(crate) rows: Vec<RowsEvent>,
    /// Takes the place of `rows` in a large transaction.
    pub(crate) spool: Option<Spool>,
    pub(crate) _charge: Charge,
    pub(crate) filtered: BTreeSet<FilteredChange>,
    pub(crate) statement: Option<Box<QueryEvent>>,
    pub(crate) xa: Option<XaStep>,
    pub(crate) row_count: u64,
    /// The estimated memory for applying it, in bytes.
    pub(crate) cost: usize,
    pub(crate) origin: Origin,
    pub(crate) end: End,
    pub(crate) skip_counter: u64,
}

/// The source's transaction to which a unit belongs.
#[derive(Debug, Clone, Default)]
pub(crate) struct Origin {
    pub(crate) gtid: Option<Gtid>,
    pub(crate) position: Position,
    /// In seconds by the source's clock; zero without a transaction.
    pub(crate) timestamp: u32,
}

#[derive(Debug, Default)]
pub(crate) enum End {
    Committed(Position),
    Skipped(Position),
    Partial(Partial),
    /// The log has advanced to the unit's origin without a transaction.
    #[default]
    Idle,
}

impl Unit {
    /// Distinguishes a statement from those of any other source. One with a GTID keeps this after a failover.
    fn identity(&self) -> String {
        match (&self.origin.gtid, &self.end) {
            (Some(gtid), _) => gtid.to_string(),
            (None, End::Committed(at) | End::Skipped(at) | End::Partial(Partial { start: at, .. })) => {
                format!("{at} {}", self.origin.timestamp)
            }
            (None, End::Idle) => String::new(),
        }
    }
}

impl Progress {
    /// Returns how far a statement has been applied. The stored intent belongs to another one if the channel has been
    /// given a new source or position.
    pub(crate) fn intent_for(&self, unit: &Unit) -> Intent {
        let identity = unit.identity();
        let stored =
            self.intent.clone().filter(|intent| intent.unit.as_ref().is_none_or(|own| *own == identity));
        Intent { unit: Some(identity), ..stored.unwrap_or(Intent { is_settled: true, ..Intent::default() }) }
    }

    pub(crate) fn advance(&mut self, unit: &Unit) {
        self.sequence += 1;
        self.rows += unit.row_count;
        self.skip_counter = unit.skip_counter;
        match &unit.end {
            End::Idle => self.position = unit.origin.position.clone(),
            End::Partial(partial) => (self.partial, self.intent) = (Some(partial.clone()), None),
            End::Committed(end) | End::Skipped(end) => {
                self.move_to(end.clone());
                unit.origin.gtid.iter().for_each(|gtid| self.gtids.insert(gtid));
                match unit.end {
                    End::Skipped(_) => self.skipped_transactions += 1,
                    _ => self.transactions += 1,
                }
            }
        }
    }

    pub(crate) fn move_to(&mut self, position: Position) {
        (self.position, self.partial, self.intent) = (position, None, None);
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.gtid {
            Some(gtid) => write!(f, "transaction {gtid} at {}", self.position),
            None => write!(f, "the transaction at {}", self.position),
        }
    }
}
