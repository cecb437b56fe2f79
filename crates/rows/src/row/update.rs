//! What an UPDATE computes and checks again.
//!
//! As in MySQL, generated columns and CHECK constraints are evaluated only if they read a column that the statement
//! sets. A row that was written under another SQL mode or time zone can thus be updated, and keeps its stored values.

use smallvec::SmallVec;
use tidewater_catalog::ColumnInfo;
use tidewater_expr::Expr;
use tidewater_types::Datum;
use tidewater_types::internal::is_identical;

use super::RowMaker;
use crate::error::DmlError;

/// The offsets of the columns that an update sets.
pub(crate) type Assigned = SmallVec<[usize; 8]>;

impl RowMaker {
    /// Computes the generated columns of an updated row, and returns the result of [`Self::keeps_checks`]. `assigned`
    /// lists the columns that count as set even if their values are unchanged.
    pub(crate) fn finish_update(
        &self,
        old: &[Datum],
        row: &mut [Datum],
        mut assigned: Assigned,
    ) -> Result<bool, DmlError> {
        for assignment in &self.generated {
            let Some(expression) = &assignment.value else { continue };
            let column = &self.table.columns[assignment.column];
            if assigned.contains(&column.offset)
                || self.is_always_generated(column)
                || reads_set_column(expression, old, row, &assigned)
            {
                self.generate_column(row, column.offset, expression)?;
                assigned.push(column.offset);
            }
        }
        self.fill_virtual(row)?;
        self.check_changed_keys(old, row)?;
        self.keeps_checks_among(row, |condition| reads_set_column(condition, old, row, &assigned))
    }

    /// Evaluates the expressions of indexes whose inputs have changed. MySQL evaluates all, which would prevent any
    /// update of a row that another SQL mode or an earlier release has admitted.
    pub(crate) fn check_changed_keys(&self, old: &[Datum], row: &[Datum]) -> Result<(), DmlError> {
        self.check_keys(row, |key| reads_set_column(key, old, row, &[]))
    }

    /// A column that is being added may have no value yet. MySQL always computes an indexed virtual column.
    fn is_always_generated(&self, column: &ColumnInfo) -> bool {
        let mut parts = self.table.indices.iter().flat_map(|index| &index.columns);
        !column.state.is_public()
            || (column.is_virtual_generated() && parts.any(|part| part.offset == column.offset))
    }
}

/// Whether writing a row would store what is there already.
pub(crate) fn is_same_row(old: &[Datum], new: &[Datum]) -> bool {
    old.len() == new.len() && old.iter().zip(new).all(|(old, new)| is_identical(old, new))
}

fn reads_set_column(expr: &Expr, old: &[Datum], new: &[Datum], assigned: &[usize]) -> bool {
    let is_set = |offset: usize| {
        assigned.contains(&offset)
            || !old.get(offset).zip(new.get(offset)).is_some_and(|(old, new)| is_identical(old, new))
    };
    expr.contains(&|part| matches!(part, Expr::Column(column) if is_set(column.index)))
}
