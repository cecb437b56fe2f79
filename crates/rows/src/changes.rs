//! Rows as a writer's child gives them: the table's row and its place out of a joined row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_chunk::Chunk;
use tidewater_codec::{Key, RowPlace};
use tidewater_distsql::HandleReader;
use tidewater_planner::{PhysicalPlan, RowPositions, WriteTable};
use tidewater_statement::convert_context;
use tidewater_table::TableLayout;
use tidewater_txn::LockOptions;
use tidewater_types::{Datum, FieldType};

use crate::contention::Attempts;
use crate::error::DmlError;
use crate::layout::layout_of;
use crate::plans::{Reading, reading};
use crate::row::RowMaker;
use crate::session::{WriteContext, WriteSession};
use crate::transaction::WriteTransaction;

/// One table that a statement changes.
pub(crate) struct Target {
    pub(crate) layout: TableLayout,
    pub(crate) maker: RowMaker,
    positions: RowPositions,
    handles: HandleReader,
    /// The rows that were met.
    met: BTreeSet<RowPlace>,
    /// Some column or index is under change: its values are not among the child's columns.
    incomplete: bool,
}

/// A row of the table.
pub(crate) struct OldRow {
    pub(crate) place: RowPlace,
    pub(crate) row: Vec<Datum>,
}

impl OldRow {
    pub(crate) fn decode(layout: &TableLayout, place: RowPlace, stored: &[u8]) -> Result<Self, DmlError> {
        let row = layout.decode_row(&place.handle, stored)?;
        Ok(Self { row: layout.complete_stored(&row).0.into_owned(), place })
    }
}

/// The rows of a chunk that are to be changed.
pub(crate) struct Fresh {
    /// Where they stand in the chunk, and where they are stored.
    pub(crate) places: Vec<(usize, RowPlace)>,
    /// The full rows, where the chunk does not have all that writers must keep.
    pub(crate) full: Option<BTreeMap<RowPlace, Vec<Datum>>>,
}

/// Locks the rows that `plan` has returned, in one pass in key order and before anything is computed from them.
pub(crate) async fn lock_targets(
    session: &mut dyn WriteSession,
    attempts: &mut Attempts,
    targets: &mut [Target],
    plan: &PhysicalPlan,
    chunks: &[Chunk],
) -> Result<(), DmlError> {
    let Some(open) = session.transaction().filter(|open| open.is_pessimistic()) else { return Ok(()) };
    // Point reads have locked their rows.
    if matches!(reading(plan), Reading::Points) {
        return Ok(());
    }

    let (types, mut rows) = (plan.field_types(), Vec::new());
    for (index, target) in targets.iter().enumerate() {
        for chunk in chunks {
            let places = target.places(chunk, &types)?.into_iter();
            rows.extend(places.map(|(_, place)| (target.layout.key_at(&place), index, place)));
        }
    }
    let count_locked = || rows.iter().filter(|(key, ..)| open.txn.holds_lock(key)).count();
    if attempts.ignores_new_rows(plan, count_locked) {
        for (_, index, place) in rows.extract_if(.., |(key, ..)| !open.txn.holds_lock(key)) {
            targets[index].met.insert(place);
        }
    }
    let keys: Vec<_> = rows.iter().map(|(key, ..)| key.clone()).collect();
    let locked = open.lock_keys(keys, LockOptions::default()).await;
    if locked.is_ok() || rows.iter().all(|(key, ..)| open.txn.holds_lock(key)) {
        attempts.note_complete_attempt(rows.len());
    }
    locked.map(drop)
}

impl Target {
    pub(crate) fn new(
        session: &mut dyn WriteSession,
        table: &WriteTable,
        positions: &RowPositions,
        context: &WriteContext<'_>,
    ) -> Result<Target, DmlError> {
        let info = Arc::clone(&table.source.info);
        session.check_unused(&info)?;
        let layout = layout_of(table, &context.eval.time_zone);
        let maker = RowMaker::new(table, &layout, context.eval, &convert_context(context.eval));
        if let Some(open) = session.transaction() {
            open.touch_to_write(&info)?;
        }
        let incomplete = info.columns.iter().any(|column| !column.state.is_public())
            || info.indices.iter().any(|index| !index.state.is_public());
        Ok(Target {
            handles: HandleReader::new(&info, positions.handle.clone(), &context.eval.time_zone),
            layout,
            maker,
            positions: positions.clone(),
            met: BTreeSet::new(),
            incomplete,
        })
    }

    /// The rows of a chunk that the statement has not met: a row that joins with several others is changed once.
    pub(crate) async fn fresh_rows(
        &mut self,
        open: &WriteTransaction,
        chunk: &Chunk,
        types: &[FieldType],
    ) -> Result<Fresh, DmlError> {
        let mut places = self.places(chunk, types)?;
        places.retain(|(_, place)| self.met.insert(place.clone()));
        let full = self.full_rows(open, &places).await?;
        Ok(Fresh { places, full })
    }

    async fn full_rows(
        &self,
        open: &WriteTransaction,
        places: &[(usize, RowPlace)],
    ) -> Result<Option<BTreeMap<RowPlace, Vec<Datum>>>, DmlError> {
        if !self.incomplete {
            return Ok(None);
        }
        let keys: Vec<_> = places.iter().map(|(_, place)| (place, self.layout.key_at(place))).collect();
        let snapshot = open.writer_snapshot();
        let stored = snapshot.batch_get(keys.iter().map(|(_, key)| key)).await?;
        let mut rows = BTreeMap::new();
        for (place, key) in &keys {
            let value = match open.txn.buffer().get(key.as_bytes()) {
                Some(write) => write.value.clone(),
                None => stored.get(key).cloned(),
            };
            if let Some(value) = value {
                rows.insert((*place).clone(), self.layout.decode_row(&place.handle, &value)?);
            }
        }
        Ok(Some(rows))
    }

    /// The keys of the rows that the statement has met.
    pub(crate) fn met_keys(&self) -> impl Iterator<Item = Key> {
        self.met.iter().map(|place| self.layout.key_at(place))
    }

    /// The places of a chunk's rows, without those where an outer join found no row.
    fn places(&self, chunk: &Chunk, types: &[FieldType]) -> Result<Vec<(usize, RowPlace)>, DmlError> {
        let mut places = Vec::with_capacity(chunk.num_rows());
        for row in 0..chunk.num_rows() {
            let place = self
                .handles
                .place(chunk, row, types)
                .map_err(|error| DmlError::from(tidewater_executor::ExecError::from(error)))?;
            places.extend(place.map(|place| (row, place)));
        }
        Ok(places)
    }

    /// The table's row out of a row of the child.
    pub(crate) fn old_row(
        &self,
        place: &RowPlace,
        child_row: &[Datum],
        full: Option<&BTreeMap<RowPlace, Vec<Datum>>>,
    ) -> Result<OldRow, DmlError> {
        let mut row = match full.and_then(|rows| rows.get(place)) {
            Some(row) => row.clone(),
            None => self.maker.blank(),
        };
        for column in &self.maker.table.columns {
            if let Some(position) = self.position(column.offset) {
                row[column.offset] = child_row[position].clone();
            }
        }
        // The child computed them by the session's rules, those who wrote the index entries did not.
        if let Some(generated) = self.layout.generated() {
            generated.fill_virtual(&mut row);
        }
        Ok(OldRow { place: place.clone(), row })
    }

    /// Where a column of the table stands among the child's.
    pub(crate) fn position(&self, column: usize) -> Option<usize> {
        self.positions.columns.get(column).copied().flatten()
    }
}
