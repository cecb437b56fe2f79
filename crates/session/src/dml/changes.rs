//! Rows as a writer's child gives them: the table's row and its place out of a joined row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_chunk::Chunk;
use tidewater_codec::{Key, RowPlace};
use tidewater_distsql::HandleReader;
use tidewater_planner::{PhysicalPlan, RowPositions, WriteTable};
use tidewater_table::TableLayout;
use tidewater_txn::LockOptions;
use tidewater_types::{Datum, FieldType};

use crate::context::Statement;
use crate::dml::{DmlError, Reading, RowMaker, layout_of, reading};
use crate::session::Session;

/// One table that a statement changes.
pub(super) struct Target {
    pub(super) layout: TableLayout,
    pub(super) maker: RowMaker,
    positions: RowPositions,
    handles: HandleReader,
    /// The rows that were met.
    met: BTreeSet<RowPlace>,
    /// Some column or index is under change: its values are not among the child's columns.
    incomplete: bool,
}

/// A row of the table.
pub(super) struct OldRow {
    pub(super) place: RowPlace,
    pub(super) row: Vec<Datum>,
}

impl OldRow {
    pub(super) fn decode(layout: &TableLayout, place: RowPlace, stored: &[u8]) -> Result<Self, DmlError> {
        let row = layout.decode_row(&place.handle, stored)?;
        Ok(Self { row: layout.complete_stored(&row).0.into_owned(), place })
    }
}

/// The rows of a chunk that are to be changed.
pub(super) struct Fresh {
    /// Where they stand in the chunk, and where they are stored.
    pub(super) places: Vec<(usize, RowPlace)>,
    /// The full rows, where the chunk does not have all that writers must keep.
    pub(super) full: Option<BTreeMap<RowPlace, Vec<Datum>>>,
}

impl Session {
    pub(super) fn change_target(
        &mut self,
        table: &WriteTable,
        positions: &RowPositions,
        context: &Statement,
    ) -> Result<Target, DmlError> {
        let info = Arc::clone(&table.source.info);
        self.programs.check_unused(&info)?;
        let layout = layout_of(table, &self.env.vars.hot.time_zone);
        let maker = RowMaker::new(
            table,
            &layout,
            &context.eval,
            &tidewater_statement::convert_context(&context.eval),
        );
        if let Some(open) = &mut self.transaction.current {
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

    /// Locks the rows that `plan` has returned, in one pass in key order and before anything is computed from them.
    pub(super) async fn lock_targets(
        &mut self,
        targets: &mut [Target],
        plan: &PhysicalPlan,
        chunks: &[Chunk],
    ) -> Result<(), DmlError> {
        let Some(open) = self.transaction.current.as_mut().filter(|open| open.is_pessimistic()) else {
            return Ok(());
        };
        // Point reads have locked their rows.
        if matches!(reading(plan), Reading::Points) {
            return Ok(());
        }
        let is_outermost = !self.env.statement.is_within_writer();
        let (types, mut rows) = (plan.field_types(), Vec::new());
        for (index, target) in targets.iter().enumerate() {
            for chunk in chunks {
                let places = target.places(chunk, &types)?.into_iter();
                rows.extend(places.map(|(_, place)| (target.layout.key_at(&place), index, place)));
            }
        }
        let count_locked = || rows.iter().filter(|(key, ..)| open.txn.holds_lock(key)).count();
        if is_outermost && self.contention.ignores_new_rows(plan, count_locked) {
            for (_, index, place) in rows.extract_if(.., |(key, ..)| !open.txn.holds_lock(key)) {
                targets[index].met.insert(place);
            }
        }
        let keys: Vec<_> = rows.iter().map(|(key, ..)| key.clone()).collect();
        let locked = self.env.process.unless_killed(open.txn.lock_keys(keys, LockOptions::default())).await;
        if is_outermost && (locked.is_ok() || rows.iter().all(|(key, ..)| open.txn.holds_lock(key))) {
            self.contention.note_complete_attempt(rows.len());
        }
        locked.map(drop)
    }

    /// The rows of a chunk that the statement has not met: a row that joins with several others is changed once.
    pub(super) async fn fresh_rows(
        &self,
        target: &mut Target,
        chunk: &Chunk,
        types: &[FieldType],
    ) -> Result<Fresh, DmlError> {
        let mut places = target.places(chunk, types)?;
        places.retain(|(_, place)| target.met.insert(place.clone()));
        let full = self.full_rows(target, &places).await?;
        Ok(Fresh { places, full })
    }

    async fn full_rows(
        &self,
        target: &Target,
        places: &[(usize, RowPlace)],
    ) -> Result<Option<BTreeMap<RowPlace, Vec<Datum>>>, DmlError> {
        let Some(open) = &self.transaction.current else { return Ok(None) };
        if !target.incomplete {
            return Ok(None);
        }
        let keys: Vec<_> = places.iter().map(|(_, place)| (place, target.layout.key_at(place))).collect();
        let snapshot = open.writer_snapshot();
        let stored = snapshot.batch_get(keys.iter().map(|(_, key)| key)).await?;
        let mut rows = BTreeMap::new();
        for (place, key) in &keys {
            let value = match open.txn.buffer().get(key.as_bytes()) {
                Some(write) => write.value.clone(),
                None => stored.get(key).cloned(),
            };
            if let Some(value) = value {
                rows.insert((*place).clone(), target.layout.decode_row(&place.handle, &value)?);
            }
        }
        Ok(Some(rows))
    }
}

impl Target {
    /// The keys of the rows that the statement has met.
    pub(super) fn met_keys(&self) -> impl Iterator<Item = Key> {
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
    pub(super) fn old_row(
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
    pub(super) fn position(&self, column: usize) -> Option<usize> {
        self.positions.columns.get(column).copied().flatten()
    }
}
