//! What a session reports about a statement, and to whom.
//!
//! The structs only borrow. Build them from `default()` and assign the fields that are known.

use std::pin::Pin;

use tidewater_codec::TableId;
use tidewater_meter::{CpuByStore, TableRead, Usage};
use tidewater_parser::ast::Command;
use tidewater_parser::{ParserOptions, parse_command};
use tidewater_plan::PhysicalPlan;
use tidewater_planner::AccessedTable;
use tidewater_sysvars::Recording;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::StatementKind;

/// Is notified before and after each statement.
pub trait StatementObserver: Send + Sync {
    /// Decides whether and when the statement runs.
    fn admit(&self, _statement: &StatementInfo<'_>) -> Admission {
        Admission::Run
    }

    /// Is called exactly once, also if the statement was refused, failed or was abandoned. Must not block.
    fn finish(&self, record: &StatementRecord<'_>);

    /// Whether it reads [`StatementRecord::tables`] or [`Client::roles`], which are otherwise not collected. This
    /// is asked when each statement begins.
    fn needs_access_details(&self) -> bool {
        false
    }
}

/// The decision of [`StatementObserver::admit`].
pub enum Admission {
    /// The statement runs now.
    Run,
    /// The statement fails with this error.
    Refuse(SqlError),
    /// The statement runs when the future succeeds.
    Wait(Pin<Box<dyn Future<Output = Result<(), SqlError>> + Send>>),
}

/// What is known before a statement runs.
#[derive(Clone, Copy, Default)]
#[non_exhaustive]
pub struct StatementInfo<'a> {
    /// Who sent it.
    pub client: Client<'a>,
    /// The default database, or an empty string.
    pub database: &'a str,
    /// The text as sent or prepared. It can contain passwords.
    pub sql: &'a str,
    /// See [`tidewater_parser::fingerprint`]; 0 if the text did not parse.
    pub fingerprint: u64,
    /// The type of statement.
    pub kind: StatementKind,
    /// How it was sent.
    pub origin: Origin,
    /// The number of enclosing statements, such as CALL.
    pub nesting_level: u32,
    /// The start, in microseconds since the Unix epoch.
    pub start_micros: i64,
    /// The session's settings.
    pub settings: Recording,
    /// Values that only logs and samples need.
    pub details: Option<&'a dyn StatementDetails>,
}

impl StatementInfo<'_> {
    /// Parses the text again. This is too slow to do for every statement.
    pub fn parse(&self) -> Option<Command> {
        Some(parse_command(self.sql, &ParserOptions { sql_mode: self.settings.sql_mode }).ok()?.command)
    }
}

/// A finished statement. The figures include those of nested statements, except for `writes`.
#[derive(Clone, Copy, Default)]
#[non_exhaustive]
pub struct StatementRecord<'a> {
    /// The statement.
    pub statement: StatementInfo<'a>,
    /// Its plan, if it has one.
    pub plan: Option<&'a PhysicalPlan>,
    /// See [`tidewater_planner::fingerprint`]; 0 without a plan.
    pub plan_fingerprint: u64,
    /// The user may not see the plan, because it reveals the definition of a view.
    pub plan_is_hidden: bool,
    /// The plan came from the plan cache.
    pub plan_from_cache: bool,
    /// A binding supplied hints.
    pub plan_from_binding: bool,
    /// It was part of a multi-statement transaction.
    pub in_transaction: bool,
    /// The transaction's start timestamp, or 0.
    pub start_ts: u64,
    /// Why it failed.
    pub error: Option<&'a SqlError>,
    /// What the layers below the session measured.
    pub usage: Usage,
    /// The stores on which it used CPU time.
    pub cpu_by_store: Option<&'a CpuByStore>,
    /// The tables and indexes that it read.
    pub reads: &'a [TableRead],
    /// The rows that it changed. Each change must be reported in one record only.
    pub writes: &'a [TableWrites],
    /// The tables and views in its plans, even if access was denied. See [`StatementObserver::needs_access_details`].
    pub tables: &'a [AccessedTable],
    /// What the session measured.
    pub cost: Cost,
}

impl StatementRecord<'_> {
    pub(crate) fn end_micros(&self) -> i64 {
        self.statement.start_micros.saturating_add_unsigned(self.cost.total_nanos / 1000)
    }
}

/// The measurements that the session takes itself.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Cost {
    /// From the start of parsing to the last row.
    pub total_nanos: u64,
    /// Time spent parsing.
    pub parse_nanos: u64,
    /// Time spent planning.
    pub plan_nanos: u64,
    /// Rows returned to the client.
    pub rows_sent: u64,
    /// The affected-row count reported to the client.
    pub rows_affected: u64,
    /// Peak tracked memory.
    pub memory_bytes: u64,
    /// Restarts after a conflict or schema change.
    pub retries: u64,
    /// Warnings and notes.
    pub warnings: u64,
}

/// A connection and its user.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Client<'a> {
    /// `CONNECTION_ID()`.
    pub connection_id: u64,
    /// The user name.
    pub user: &'a str,
    /// The client's address, without the port.
    pub host: &'a str,
    /// The names and hosts of the active roles. See [`StatementObserver::needs_access_details`].
    pub roles: &'a [(String, String)],
}

impl<'a> Client<'a> {
    /// Creates the description of a connection.
    pub fn new(connection_id: u64, user: &'a str, host: &'a str) -> Self {
        Self { connection_id, user, host, roles: &[] }
    }
}

/// How a statement was sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// As text.
    #[default]
    Query,
    /// With `COM_STMT_EXECUTE`.
    Prepared,
    /// With the `EXECUTE` statement.
    ExecuteSql,
}

/// The rows that a statement changed in one table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableWrites {
    /// The table.
    pub table: TableId,
    /// Rows inserted.
    pub inserted: u64,
    /// Rows updated.
    pub updated: u64,
    /// Rows deleted.
    pub deleted: u64,
}

/// Supplies values that are too expensive to copy for every statement.
pub trait StatementDetails {
    /// Returns the value bound to a `?`, counted from zero.
    fn parameter(&self, _index: usize) -> Option<(&Datum, &FieldType)> {
        None
    }

    /// Returns the number of rows that an operator produced, if it was counted.
    fn operator_rows(&self, _plan_id: u32) -> Option<u64> {
        None
    }
}
