//! The tables that an UPDATE or DELETE changes, and the rows that it finds in them.

mod by_key;
mod from_chunks;

use tidewater_catalog::TableInfo;
use tidewater_codec::RowPlace;
use tidewater_expr::Expr;
use tidewater_planner::{Assignment, RowPositions, WriteTable};
use tidewater_statement::convert_context;
use tidewater_table::TableLayout;
use tidewater_types::Datum;

pub(crate) use self::by_key::KeyLookup;
pub(crate) use self::from_chunks::{ChunkRows, lock_targets, target_keys};
use crate::error::DmlError;
use crate::layout::layout_of;
use crate::row::RowMaker;
use crate::session::{WriteContext, WriteSession};

/// One table that a statement changes.
pub(crate) struct Target<'p> {
    pub(crate) layout: TableLayout,
    pub(crate) maker: RowMaker,
    pub(crate) positions: &'p RowPositions,
}

/// A row of the table.
pub(crate) struct OldRow {
    pub(crate) place: RowPlace,
    pub(crate) row: Vec<Datum>,
}

/// A row to change.
pub(crate) struct FoundRow {
    pub(crate) old: OldRow,
    /// The row of the statement's input, to which its expressions refer.
    pub(crate) input: Vec<Datum>,
}

impl OldRow {
    pub(crate) fn decode(layout: &TableLayout, place: RowPlace, stored: &[u8]) -> Result<Self, DmlError> {
        let row = layout.decode_row(&place.handle, stored)?;
        Ok(Self { row: layout.complete_stored(&row).0.into_owned(), place })
    }
}

impl<'p> Target<'p> {
    pub(crate) fn new(
        session: &mut dyn WriteSession,
        table: &WriteTable,
        positions: &'p RowPositions,
        context: &WriteContext<'_>,
    ) -> Result<Self, DmlError> {
        let info = &table.source.info;
        session.check_unused(info)?;
        if let Some(open) = session.transaction() {
            open.touch_to_write(info)?;
        }
        let layout = layout_of(table, &context.eval.time_zone);
        let maker = RowMaker::new(table, &layout, context.eval, &convert_context(context.eval));
        Ok(Self { layout, maker, positions })
    }

    /// Where a column of the table stands in the statement's input.
    pub(crate) fn position(&self, column: usize) -> Option<usize> {
        self.positions.columns.get(column).copied().flatten()
    }
}

/// For each of the `width` columns of a statement's input, whether the statement reads it to change a row of `table`.
pub(crate) fn read_columns(
    width: usize,
    table: &WriteTable,
    conditions: &[Expr],
    assignments: &[Assignment],
) -> Vec<bool> {
    // The condition of a view may read any column.
    let mut is_read = vec![!table.view_checks.is_empty(); width];
    for expr in conditions.iter().chain(assignments.iter().flat_map(|assignment| &assignment.value)) {
        expr.columns(&mut |column| is_read[column.index] = true);
    }
    is_read
}

/// Whether a column or an index is under change. A plan then does not return all values that a writer must keep.
fn is_changing(table: &TableInfo) -> bool {
    table.columns.iter().any(|column| !column.state.is_public())
        || table.indices.iter().any(|index| !index.state.is_public())
}
