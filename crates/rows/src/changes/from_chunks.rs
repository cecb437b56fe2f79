//! The rows to change as operators return them: the table's row and its place out of a joined row.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_chunk::Chunk;
use tidewater_codec::{Key, RowPlace};
use tidewater_distsql::HandleReader;
use tidewater_executor::ExecError;
use tidewater_expr::EvalContext;
use tidewater_planner::PhysicalPlan;
use tidewater_txn::LockOptions;
use tidewater_types::{Datum, FieldType};

use super::{FoundRow, OldRow, Target, is_changing};
use crate::contention::Attempts;
use crate::error::DmlError;
use crate::plans::{Reading, reading};
use crate::session::WriteSession;
use crate::transaction::WriteTransaction;

/// Finds the rows of one target in the chunks of a statement's input.
pub(crate) struct ChunkRows<'p> {
    types: &'p [FieldType],
    handles: HandleReader,
    /// The rows that were met.
    met: BTreeSet<RowPlace>,
}

/// The rows of a chunk that are to be changed.
pub(crate) struct Fresh {
    /// Where they stand in the chunk, and where they are stored.
    pub(crate) places: Vec<(usize, RowPlace)>,
    /// The full rows, where the chunk does not have all that writers must keep.
    pub(crate) full: BTreeMap<RowPlace, Vec<Datum>>,
}

/// Locks the rows that `plan` has returned, in one pass in key order and before anything is computed from them.
pub(crate) async fn lock_targets(
    session: &mut dyn WriteSession,
    attempts: &mut Attempts,
    targets: &[Target<'_>],
    finders: &mut [ChunkRows<'_>],
    plan: &PhysicalPlan,
    chunks: &[Chunk],
) -> Result<(), DmlError> {
    let Some(open) = session.transaction().filter(|open| open.is_pessimistic()) else { return Ok(()) };
    // Point reads have locked their rows.
    if matches!(reading(plan), Reading::Points) {
        return Ok(());
    }

    let mut rows = Vec::new();
    for (index, (target, finder)) in targets.iter().zip(&*finders).enumerate() {
        for chunk in chunks {
            let places = finder.places(chunk)?.into_iter();
            rows.extend(places.map(|(_, place)| (target.layout.key_at(&place), index, place)));
        }
    }
    let count_locked = || rows.iter().filter(|(key, ..)| open.txn.holds_lock(key)).count();
    if attempts.ignores_new_rows(plan, count_locked) {
        for (_, index, place) in rows.extract_if(.., |(key, ..)| !open.txn.holds_lock(key)) {
            finders[index].met.insert(place);
        }
    }
    let keys: Vec<_> = rows.iter().map(|(key, ..)| key.clone()).collect();
    let locked = open.lock_keys(keys, LockOptions::default()).await;
    if locked.is_ok() || rows.iter().all(|(key, ..)| open.txn.holds_lock(key)) {
        attempts.note_complete_attempt(rows.len());
    }
    locked.map(drop)
}

impl<'p> ChunkRows<'p> {
    /// `types` are those of the chunks.
    pub(crate) fn new(target: &Target<'_>, types: &'p [FieldType], eval: &EvalContext) -> Self {
        let handles =
            HandleReader::new(&target.layout.info, target.positions.handle.clone(), &eval.time_zone);
        Self { types, handles, met: BTreeSet::new() }
    }

    /// The rows of a chunk that the statement has not met: a row that joins with several others is changed once.
    pub(crate) async fn fresh_rows(
        &mut self,
        open: &WriteTransaction,
        target: &Target<'_>,
        chunk: &Chunk,
    ) -> Result<Fresh, DmlError> {
        let mut places = self.places(chunk)?;
        places.retain(|(_, place)| self.met.insert(place.clone()));
        let full = match is_changing(&target.layout.info) {
            true => Box::pin(full_rows(open, target, &places)).await?,
            false => BTreeMap::new(),
        };
        Ok(Fresh { places, full })
    }

    /// The keys of the rows that the statement has met.
    pub(crate) fn met_keys(&self, target: &Target<'_>) -> impl Iterator<Item = Key> {
        self.met.iter().map(|place| target.layout.key_at(place))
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
        let input = chunk.row(index, self.types);
        let mut row = full.get(&place).cloned().unwrap_or_else(|| target.maker.blank());
        for (offset, value) in row.iter_mut().enumerate() {
            if let Some(position) = target.position(offset) {
                *value = input[position].clone();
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
        let value = match open.txn.buffer().get(key.as_bytes()) {
            Some(write) => write.value.clone(),
            None => stored.get(key).cloned(),
        };
        if let Some(value) = value {
            rows.insert((*place).clone(), target.layout.decode_row(&place.handle, &value)?);
        }
    }
    Ok(rows)
}
