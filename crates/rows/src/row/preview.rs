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

    /// Also applies `ON UPDATE CURRENT_TIMESTAMP`. Does nothing unless the row has changed and a trigger will read it.
    pub(crate) fn preview_update(&self, old: &[Datum], row: &mut [Datum], assigned: &[usize]) -> Preview {
        if !self.table.triggers.iter().any(|trigger| trigger.firing == "BEFORE UPDATE") || *old == *row {
            return Preview::default();
        }
        let stamped = self.table.columns.iter().filter(|column| column.is_on_update_now());
        let mut replaced: Vec<_> =
            stamped.map(|column| (column.offset, row[column.offset].clone())).collect();
        self.touch(row, assigned);
        replaced.extend(self.preview(row).0);
        Preview(replaced)
    }
}
