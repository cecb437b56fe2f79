//! The computed columns of `NEW` in a BEFORE trigger.
//!
//! As in MySQL, they follow from the statement's assignments, and not from those of the trigger. The stored values are
//! computed after the trigger, so errors and warnings are left to that step.

use tidewater_types::Datum;

use super::RowMaker;

/// The values that a preview has replaced, by offset.
#[derive(Default)]
#[must_use]
pub(crate) struct Preview(Vec<(usize, Datum)>);

impl Preview {
    /// Puts the values back after the trigger, except in columns that have been assigned.
    pub(crate) fn undo(self, row: &mut [Datum], assigned: &[usize]) {
        for (offset, value) in self.0.into_iter().filter(|(offset, _)| !assigned.contains(offset)) {
            row[offset] = value;
        }
    }
}

impl RowMaker {
    /// Computes the generated columns.
    pub(crate) fn preview(&self, row: &mut [Datum]) -> Preview {
        let (mut replaced, warnings) = (Vec::new(), self.eval.warnings.count());
        for assignment in &self.generated {
            let Some(expression) = &assignment.value else { continue };
            replaced.push((assignment.column, row[assignment.column].clone()));
            if self.generate_column(row, assignment.column, expression).is_err() {
                row[assignment.column] = Datum::Null;
            }
        }
        self.eval.warnings.rewind(warnings);
        Preview(replaced)
    }

    /// Completes the assignments of an update. As in MySQL, only they decide on `ON UPDATE CURRENT_TIMESTAMP`, whatever
    /// a trigger changes afterward. The generated columns are previewed if the row has changed and a trigger follows.
    pub(crate) fn end_assignments(&self, old: &[Datum], row: &mut [Datum], assigned: &[usize]) -> Preview {
        if *old == *row {
            return Preview::default();
        }
        self.touch(row, assigned);
        if self.has_trigger("BEFORE UPDATE") { self.preview(row) } else { Preview::default() }
    }
}
