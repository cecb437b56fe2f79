//! The warnings of the last statement, as `SHOW WARNINGS` lists them.

use tidewater_types::{SqlError, Warning, WarningLevel, Warnings};

/// The list of one statement; shared with all that work for it.
#[derive(Clone, Default)]
pub struct WarningList {
    warnings: Warnings,
    /// `sql_notes` is off.
    without_notes: bool,
    /// How many of the warnings an earlier statement raised.
    inherited: u32,
}

impl WarningList {
    /// An empty list, in which notes are left out unless `sql_notes` is on.
    #[inline]
    pub fn new(sql_notes: bool) -> Self {
        Self { warnings: Warnings::default(), without_notes: !sql_notes, inherited: 0 }
    }

    /// The form expressions push to.
    #[inline]
    pub fn shared(&self) -> Warnings {
        self.warnings.clone()
    }

    /// Adds a warning.
    pub fn push(&self, warning: Warning) {
        self.warnings.push(warning);
    }

    /// Adds the error that ended the statement.
    pub fn push_error(&self, error: &SqlError) {
        self.push(Warning { level: WarningLevel::Error, code: error.code, message: error.message.clone() });
    }

    /// Adds a note.
    pub fn push_note(&self, code: u16, message: String) {
        self.push(Warning { level: WarningLevel::Note, code, message });
    }

    /// Keeps the list for a statement that reads it. That statement does not count these warnings as its own, or a
    /// driver that answers warnings with `SHOW WARNINGS` would never stop.
    #[doc(hidden)]
    pub fn inherit(&mut self) {
        self.inherited = u32::try_from(self.total()).unwrap_or(u32::MAX);
    }

    /// Returns the number of the statement's own warnings, as far as the protocol can report it.
    #[inline]
    pub fn count(&self) -> u16 {
        u16::try_from(self.total().saturating_sub(self.inherited as usize)).unwrap_or(u16::MAX)
    }

    /// Returns `@@warning_count`.
    #[doc(hidden)]
    #[inline]
    pub fn total(&self) -> usize {
        self.warnings.count().saturating_sub(if self.without_notes { self.notes() } else { 0 })
    }

    fn notes(&self) -> usize {
        self.warnings.kept().iter().filter(|warning| warning.level == WarningLevel::Note).count()
    }

    /// Returns `@@error_count`.
    pub fn error_count(&self) -> usize {
        self.list().iter().filter(|warning| warning.level == WarningLevel::Error).count()
    }

    /// Returns the rows of `SHOW WARNINGS`.
    pub fn list(&self) -> Vec<Warning> {
        let mut list = self.warnings.kept();
        if self.without_notes {
            list.retain(|warning| warning.level != WarningLevel::Note);
        }
        list
    }
}
