//! The rows to change as operators return them: the table's row and its place out of a joined row.

use std::collections::BTreeMap;

use tidewater_chunk::Chunk;
use tidewater_codec::RowPlace;
use tidewater_distsql::HandleReader;
use tidewater_executor::ExecError;
use tidewater_expr::EvalContext;
use tidewater_planner::PhysicalPlan;
use tidewater_statement::Planned;
use tidewater_types::{Datum, FieldType, on_heap};

use super::{FoundRow, OldRow, Target, is_changing};
use crate::contention::Attempts;
use crate::error::DmlError;
use crate::key_set::{KeySet, Purpose};
use crate::plans::{Reading, input_types, notes_rows, reading};
use crate::row_locks::{BlockedProbes, CHECKED_ROWS_MAX, LockKind};
use crate::session::WriteSession;
use crate::source::WriterInput;
use crate::stored_rows::StoredRows;
use crate::transaction::WriteTransaction;

/// Finds the rows of one target in the chunks of a statement's input.
pub(crate) struct ChunkRows<'p> {
    types: &'p [FieldType],
    handles: HandleReader,
    /// For each column of the input, whether an expression reads it.
    is_read: Vec<bool>,
    /// The rows that are not to be changed, or not again.
    met: KeySet,
    /// Whether each row is added to `met`.
    notes_rows: bool,
}

/// The rows of a chunk that are to be changed.
pub(crate) struct Fresh {
    /// Where they stand in the chunk, and where they are stored.
    pub(crate) places: Vec<(usize, RowPlace)>,
    /// The full rows, where the chunk does not have all that writers must keep.
    pub(crate) full: BTreeMap<RowPlace, Vec<Datum>>,
}

/// Locks the rows that `plan` has returned, if they are known in advance: in one pass in key order, and before anything
/// is computed from them.
pub(crate) async fn lock_targets(
    session: &mut dyn WriteSession,
    attempts: &mut Attempts,
    targets: &[Target<'_>],
    finders: &mut [ChunkRows<'_>],
    plan: &PhysicalPlan,
    input: &mut WriterInput,
) -> Result<(), DmlError> {
    let (Some(open), WriterInput::Stored { rows, blocked, .. }) = (session.transaction(), input) else {
        return Ok(());
    };
    if !blocked.is_empty() {
        let blocked = std::mem::take(blocked);
        on_heap(|| await_probes(open, blocked, targets, finders, rows)).await?;
    }
    if !open.is_pessimistic() {
        return Ok(());
    }
    // Point reads have locked their rows.
    if matches!(reading(plan), Reading::Points) {
        if !attempts.tentative.is_empty() {
            let accepted = target_keys(open, targets, finders, rows).await?;
            attempts.tentative.release(open, &accepted).await?;
        }
        return Ok(());
    }

    let mut keys = target_keys(open, targets, finders, rows).await?;
    if attempts.may_ignore_new_rows(plan) {
        let (mut locked, mut new) = (KeySet::default(), KeySet::default());
        for key in keys.keys() {
            let key = key?;
            let set = if open.txn.holds_lock(&key) { &mut locked } else { &mut new };
            set.insert(&open.txn, key)?;
        }
        if let [finder] = finders
            && attempts.has_locked(locked.len())
        {
            (keys, finder.met) = (locked, new);
        }
    }
    let locked = keys.lock(open, Purpose::Change).await;
    if locked.is_ok() || keys.keys().all(|key| key.is_ok_and(|key| open.txn.holds_lock(&key))) {
        attempts.note_complete_attempt(keys.len());
    }
    locked
}

async fn await_probes(
    open: &mut WriteTransaction,
    blocked: BlockedProbes,
    targets: &[Target<'_>],
    finders: &[ChunkRows<'_>],
    rows: &StoredRows,
) -> Result<(), DmlError> {
    let mut first = Vec::new();
    if open.is_pessimistic() {
        for key in target_keys(open, targets, finders, rows).await?.keys().take(CHECKED_ROWS_MAX) {
            first.push((key?, LockKind::EXCLUSIVE));
        }
    }
    blocked.wait(open, &first).await
}

/// The keys of all rows to change.
pub(crate) async fn target_keys(
    open: &WriteTransaction,
    targets: &[Target<'_>],
    finders: &[ChunkRows<'_>],
    rows: &StoredRows,
) -> Result<KeySet, DmlError> {
    let (mut keys, mut pass) = (KeySet::default(), rows.pass().await?);
    while let Some(chunk) = pass.next().await? {
        for (target, finder) in targets.iter().zip(finders) {
            for (_, place) in finder.places(&chunk)? {
                keys.insert(&open.txn, target.layout.key_at(&place))?;
            }
        }
    }
    Ok(keys)
}

impl<'p> ChunkRows<'p> {
    /// `is_read` marks the columns that [`FoundRow::input`] needs.
    pub(crate) fn new(
        target: &Target<'_>,
        planned: &'p Planned,
        is_read: Vec<bool>,
        eval: &EvalContext,
    ) -> Self {
        let handles =
            HandleReader::new(&target.layout.info, target.positions.handle.clone(), &eval.time_zone);
        let (types, notes_rows) = (input_types(planned), notes_rows(planned));
        Self { types, handles, is_read, met: KeySet::default(), notes_rows }
    }

    /// The rows of a chunk that the statement has not met: a row that joins with several others is changed once.
    pub(crate) async fn fresh_rows(
        &mut self,
        open: &WriteTransaction,
        target: &Target<'_>,
        chunk: &Chunk,
    ) -> Result<Fresh, DmlError> {
        let mut places = self.places(chunk)?;
        if self.notes_rows || !self.met.is_empty() {
            for (index, place) in std::mem::take(&mut places) {
                if self.met.insert(&open.txn, target.layout.key_at(&place))? {
                    places.push((index, place));
                }
            }
        }
        let full = match is_changing(&target.layout.info) {
            true => Box::pin(full_rows(open, target, &places)).await?,
            false => BTreeMap::new(),
        };
        Ok(Fresh { places, full })
    }

    /// The keys of the rows that were met, if the statement [notes them](notes_rows).
    pub(crate) fn into_met_keys(self) -> KeySet {
        self.met
    }

    /// The places of a chunk's rows, without those where an outer join found no row.
    fn places(&self, chunk: &Chunk) -> Result<Vec<(usize, RowPlace)>, DmlError> {
        let mut places = Vec::with_capacity(chunk.num_rows());
        for row in 0..chunk.num_rows() {
            let place = self.handles.place(chunk, row, self.types).map_err(ExecError::from)?;
            places.extend(place.map(|place| (row, place)));
        }
        Ok(places)
    }

    /// Takes one of the [`Fresh`] rows out of its chunk.
    pub(crate) fn row(
        &self,
        target: &Target<'_>,
        chunk: &Chunk,
        (index, place): (usize, RowPlace),
        full: &BTreeMap<RowPlace, Vec<Datum>>,
    ) -> FoundRow {
        let value_at = |position: usize| chunk.datum(index, position, &self.types[position]);
        let read =
            |(position, is_read): (usize, &bool)| if *is_read { value_at(position) } else { Datum::Null };
        let input = self.is_read.iter().enumerate().map(read).collect();
        let mut row = full.get(&place).cloned().unwrap_or_else(|| target.maker.blank());
        for (offset, value) in row.iter_mut().enumerate() {
            if let Some(position) = target.position(offset) {
                *value = value_at(position);
            }
        }
        // The child computed them by the session's rules, those who wrote the index entries did not.
        if let Some(generated) = target.layout.generated() {
            generated.fill_virtual(&mut row);
        }
        FoundRow { old: OldRow { place, row }, input }
    }
}

async fn full_rows(
    open: &WriteTransaction,
    target: &Target<'_>,
    places: &[(usize, RowPlace)],
) -> Result<BTreeMap<RowPlace, Vec<Datum>>, DmlError> {
    let keys: Vec<_> = places.iter().map(|(_, place)| (place, target.layout.key_at(place))).collect();
    let snapshot = open.writer_snapshot();
    let stored = snapshot.batch_get(keys.iter().map(|(_, key)| key)).await?;
    let mut rows = BTreeMap::new();
    for (place, key) in &keys {
        let value = match open.own_write(key)? {
            Some(write) => write.value,
            None => stored.get(key).cloned(),
        };
        if let Some(value) = value {
            rows.insert((*place).clone(), target.layout.decode_row(&place.handle, &value)?);
        }
    }
    Ok(rows)
}
