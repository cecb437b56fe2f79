//! Session state tracking: the changes that drivers and proxies learn of through OK packets.
//!
//! Statements only mark what they touched. Values are read when the server asks, so that hints and stored programs,
//! which restore what they change, never report a temporary value.

mod transaction;

use tidewater_parser::ast::Statement;
use tidewater_sysvars::{self as sysvars, TransactionTracking, VariableId};

use self::transaction::TransactionTracker;
use crate::environment::Environment;
use crate::transaction::TransactionState;

/// A change that the `session_track_*` variables ask the server to report.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateChange {
    /// The name and value of a system variable that was assigned.
    Variable(&'static str, String),
    /// The default database; empty if it was dropped.
    Schema(String),
    /// The session can no longer be replaced by a new one.
    State,
    /// MySQL's eight flags for what the transaction has done, such as `T_R_W_S_`.
    TransactionState([u8; 8]),
    /// The statements that start an equivalent transaction.
    TransactionCharacteristics(String),
}

/// The changes since the last report.
#[derive(Default)]
pub(crate) struct Tracker {
    variables: Vec<VariableId>,
    schema: bool,
    state: bool,
    pub(crate) transaction: TransactionTracker,
}

impl Tracker {
    pub(crate) fn mark_variable(&mut self, name: &str) {
        // As in MySQL, enabling the tracker is not itself a change.
        self.state |= name != "session_track_state_change";
        if name == "session_track_transaction_info" {
            self.transaction.repeat_characteristics();
        }
        if let Some(id) = sysvars::find(name).filter(|id| !self.variables.contains(id)) {
            self.variables.push(id);
        }
    }

    pub(crate) fn mark_schema(&mut self) {
        (self.schema, self.state) = (true, true);
    }

    pub(crate) fn mark_state(&mut self) {
        self.state = true;
    }
}

/// Notes the end of a statement, which is `None` if it failed.
pub(crate) fn note(env: &mut Environment, transaction: &TransactionState, statement: Option<&Statement>) {
    env.tracker.state |= match statement {
        Some(Statement::Prepare(_) | Statement::Deallocate(_)) => true,
        Some(Statement::CreateTable(table)) => table.temporary,
        Some(Statement::DropTable(table)) => table.temporary,
        _ => false,
    };
    if env.vars.hot.protocol.transaction_tracking != TransactionTracking::Off {
        transaction::note(env, transaction, statement);
    }
}

/// Returns the changes to report, in MySQL's order. Does not allocate if there are none.
pub(crate) fn take(env: &mut Environment) -> Vec<StateChange> {
    let (tracker, vars) = (&mut env.tracker, &env.vars);
    let mut changes = Vec::new();
    for id in tracker.variables.drain(..) {
        let name = listed_name(vars.by_name("session_track_system_variables"), id);
        changes.extend(name.map(|name| StateChange::Variable(name, vars.get(id).to_string())));
    }
    if std::mem::take(&mut tracker.schema) && vars.by_name("session_track_schema") == "ON" {
        changes.push(StateChange::Schema(env.current_db.as_deref().unwrap_or_default().to_owned()));
    }
    if std::mem::take(&mut tracker.state) && vars.by_name("session_track_state_change") == "ON" {
        changes.push(StateChange::State);
    }
    tracker.transaction.report(vars.hot.protocol.transaction_tracking, &mut changes);
    changes
}

/// A client that tracks a synonym, such as `tx_isolation`, expects that name back.
fn listed_name(list: &str, id: VariableId) -> Option<&'static str> {
    match list.split(',').map(str::trim).find(|name| *name == "*" || sysvars::find(name) == Some(id))? {
        "*" => Some(id.definition().name),
        listed => id.names().find(|name| name.eq_ignore_ascii_case(listed)),
    }
}
