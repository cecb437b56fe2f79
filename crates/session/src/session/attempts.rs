//! What triggers, stored functions and sequences change in the session, and a discarded attempt must not leave behind.

use std::sync::atomic::Ordering;

use tidewater_sysvars::SessionVariables;

use super::Session;
use crate::sequences::SequenceValues;
use crate::temporary::TemporaryNames;

/// The session before the first call of an attempt.
pub(crate) struct BeforeCalls {
    vars: SessionVariables,
    found_rows: u64,
    sequence_values: SequenceValues,
    temporary_tables: TemporaryNames,
}

impl Session {
    /// Precedes each call, so that a statement without calls saves nothing.
    pub(super) fn save_before_call(&mut self) {
        if self.env.statement.before_calls.is_some() || self.env.statement.is_within_writer() {
            return;
        }
        self.env.statement.before_calls = Some(Box::new(BeforeCalls {
            vars: self.env.vars.clone(),
            found_rows: self.env.process.found_rows.load(Ordering::Relaxed),
            sequence_values: self.sequence_values.clone(),
            temporary_tables: self.transaction.temporary.names(),
        }));
    }

    pub(super) fn restore_before_calls(&mut self) {
        let Some(before) = self.env.statement.before_calls.take() else { return };
        let BeforeCalls { vars, found_rows, sequence_values, temporary_tables } = *before;
        self.env.vars = vars;
        self.env.process.found_rows.store(found_rows, Ordering::Relaxed);
        self.sequence_values = sequence_values;
        self.transaction.drop_temporary_since(&temporary_tables);
    }
}
