//! Keeps large column values apart from their rows, so that statements need not read or write unused ones.
//!
//! ```text
//!  data key + start ts                     an ordinary long value
//!  data key + start ts + 0                 or a head: references, then the row with placeholders
//!  data key + owner ts + column + number   one piece of a large value
//! ```
//!
//! All of these are in [`Cf::Default`] within the row's region, so replication and range deletion need not know them.
//! Lock and write records are the same for both forms. Values are cut into pieces because the engine reads whole
//! blocks, and a head shares its block with the next record.
//!
//! # Invariants
//! * **A read that omits nothing returns exactly the bytes that were written.**
//! * **A version shares only values of the version that it replaces**, which is not garbage at that time.
//! * **A value is removed only when no remaining version or lock refers to it.**

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tidewater_codec::large_value::{LEN_MIN, PLACEHOLDER};
use tidewater_codec::mvcc::WriteType;
use tidewater_codec::row::{ROW_VERSION, RowView};
use tidewater_codec::{ColumnId, StartTs, TimeStamp};

use super::key::DATA_PREFIX;
use super::{DataKey, MvccReader};
use crate::error::CommandError;
use crate::limits::LimitError;
use crate::{Cf, EngineError, IteratorOptions, Snapshot, WriteBatch, WriteOp, meta};

const PIECE_BYTES: usize = 32 << 10;

/// The large values that a read may replace by placeholders.
#[derive(Clone, Default)]
pub(crate) struct Omitted {
    /// Named by the client.
    pub listed: Vec<ColumnId>,
    /// Omits all columns that this does not decode.
    pub decoder: Option<Arc<dyn DecodesColumns>>,
}

pub(crate) trait DecodesColumns: Send + Sync {
    fn decodes(&self, column: ColumnId) -> bool;
}

impl Omitted {
    fn contains(&self, column: ColumnId) -> bool {
        self.listed.contains(&column) || self.decoder.as_ref().is_some_and(|decoder| !decoder.decodes(column))
    }
}

/// A version of a row without its large values.
#[derive(Message)]
pub(crate) struct Head {
    #[prost(message, repeated, tag = "1")]
    pub references: Vec<Reference>,
    #[prost(bytes = "bytes", tag = "2")]
    row: Bytes,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct Reference {
    #[prost(uint32, tag = "1")]
    column: u32,
    /// The start timestamp of the transaction that wrote the value.
    #[prost(fixed64, tag = "2")]
    owner: u64,
    #[prost(uint32, tag = "3")]
    len: u32,
}

impl Head {
    pub(crate) fn key(key: &DataKey, start_ts: StartTs) -> Vec<u8> {
        [key.with_ts(start_ts.0), vec![0]].concat()
    }

    pub(crate) fn load(
        snapshot: &dyn Snapshot,
        key: &DataKey,
        start_ts: StartTs,
    ) -> Result<Option<Self>, EngineError> {
        let record = snapshot.get(Cf::Default, &Self::key(key, start_ts))?;
        record.map(|record| Self::decode(record).map_err(corrupt)).transpose()
    }

    fn reference(&self, column: ColumnId) -> Option<Reference> {
        self.references.iter().find(|reference| i64::from(reference.column) == column.0).copied()
    }
}

impl Reference {
    fn piece_keys(self, key: &DataKey) -> impl Iterator<Item = Vec<u8>> {
        (0..self.len.div_ceil(PIECE_BYTES as u32)).map(move |number| self.piece_key(key, number))
    }

    fn piece_key(self, key: &DataKey, number: u32) -> Vec<u8> {
        [&key.with_ts(TimeStamp::new(self.owner))[..], &self.column.to_be_bytes(), &number.to_be_bytes()]
            .concat()
    }

    /// Visits the pieces with their offsets for as long as `visit` returns true, and returns whether it always did.
    fn all_pieces(
        self,
        snapshot: &dyn Snapshot,
        key: &DataKey,
        mut visit: impl FnMut(usize, &[u8]) -> bool,
    ) -> Result<bool, EngineError> {
        let (first, end) = (self.piece_key(key, 0), self.piece_key(key, u32::MAX));
        let mut pieces = snapshot.iterator(Cf::Default, IteratorOptions::range(first.clone(), Some(end)));
        let mut offset = 0;
        pieces.seek(&first)?;
        while pieces.valid() {
            if !visit(offset, pieces.value()) {
                return Ok(false);
            }
            offset += pieces.value().len();
            pieces.next()?;
        }
        if offset != self.len as usize {
            return Err(corrupt(format!(
                "column {} of {} has {offset} of {} bytes",
                self.column,
                key.raw(),
                self.len
            )));
        }
        Ok(true)
    }

    fn equals(self, snapshot: &dyn Snapshot, key: &DataKey, value: &[u8]) -> Result<bool, EngineError> {
        Ok(value.len() == self.len as usize
            && self.all_pieces(snapshot, key, |offset, piece| value[offset..].starts_with(piece))?)
    }

    pub(crate) fn delete(self, batch: &mut WriteBatch, key: &DataKey) {
        self.piece_keys(key).for_each(|piece| batch.delete(Cf::Default, piece));
    }
}

/// Whether a key of [`Cf::Default`] is that of a head or a piece. Versioned data keys have a multiple of nine bytes.
pub(crate) fn is_separated(key: &[u8]) -> bool {
    key.first() == Some(&DATA_PREFIX) && matches!(key.len() % 9, 1 | 8)
}

/// Raises the format of the store with a batch that older releases could not read.
pub(crate) fn note_format(batch: &mut WriteBatch) {
    if batch
        .ops()
        .iter()
        .any(|op| matches!(op, WriteOp::Put { cf: Cf::Default, key, .. } if is_separated(key)))
    {
        meta::put_format(batch, meta::LARGE_VALUES_FORMAT_VERSION);
    }
}

/// Reads a value that is too long for its write record, and returns whether it is complete.
pub(crate) fn load(
    snapshot: &dyn Snapshot,
    key: &DataKey,
    start_ts: StartTs,
    omitted: &Omitted,
) -> Result<(Bytes, bool), EngineError> {
    if let Some(value) = snapshot.get(Cf::Default, &key.with_ts(start_ts.0))? {
        return Ok((value, true));
    }
    let head = Head::load(snapshot, key, start_ts)?
        .ok_or_else(|| corrupt(format!("{} written at {start_ts} has no value", key.raw())))?;
    let view = RowView::parse(&head.row).map_err(corrupt)?;
    let wanted = |column| head.reference(column).filter(|_| !omitted.contains(column));
    let (mut row, len) = header(&view, &|column| wanted(column).map(|reference| reference.len as usize));
    row.reserve_exact(len);
    let mut loaded = 0;
    for (column, value) in values(&view) {
        let Some(reference) = wanted(column) else {
            row.extend_from_slice(value);
            continue;
        };
        reference.all_pieces(snapshot, key, |_, piece| {
            row.extend_from_slice(piece);
            true
        })?;
        loaded += 1;
    }
    Ok((row.into(), loaded == head.references.len()))
}

/// Removes the head of a transaction that is rolled back, if it has one, and the values that it has added.
pub(crate) fn roll_back(
    batch: &mut WriteBatch,
    snapshot: &dyn Snapshot,
    key: &DataKey,
    start_ts: StartTs,
) -> Result<(), EngineError> {
    if let Some(head) = Head::load(snapshot, key, start_ts)? {
        batch.delete(Cf::Default, Head::key(key, start_ts));
        let own = head.references.iter().filter(|reference| reference.owner == start_ts.into_inner());
        own.for_each(|reference| reference.delete(batch, key));
    }
    Ok(())
}

/// How a prewrite treats large values.
pub(crate) struct Separation {
    /// In these columns, a placeholder stands for the previous value.
    pub kept: Vec<ColumnId>,
    /// Applies to a row with the values that it keeps.
    pub entry_bytes_max: usize,
}

impl Separation {
    /// Returns the records of a row with large values, or `None` if the value is to be stored as it is.
    pub(crate) fn separate(
        &self,
        reader: &mut MvccReader<'_>,
        key: &DataKey,
        start_ts: StartTs,
        row: &[u8],
    ) -> Result<Option<WriteBatch>, CommandError> {
        if row.len() < LEN_MIN && self.kept.is_empty() {
            return Ok(None);
        }
        let Ok(view) = RowView::parse(row) else { return Ok(None) };
        let is_kept = |column, value: &[u8]| value == PLACEHOLDER && self.kept.contains(&column);
        let has_large = values(&view).any(|(_, value)| value.len() >= LEN_MIN) && is_canonical(&view, row);
        if !has_large && !values(&view).any(|(column, value)| is_kept(column, value)) {
            return Ok(None);
        }
        let previous = match reader.seek_change(key, TimeStamp::MAX)? {
            Some((_, write)) if write.write_type == WriteType::Put => {
                Head::load(&**reader.snapshot(), key, write.start_ts)?.unwrap_or_default()
            }
            _ => Head::default(),
        };
        let (mut head, mut batch, mut bytes) = (Head::default(), WriteBatch::new(), row.len());
        for (column, value) in values(&view) {
            match previous.reference(column) {
                Some(old) if is_kept(column, value) || old.equals(&**reader.snapshot(), key, value)? => {
                    bytes = bytes - value.len() + old.len as usize;
                    head.references.push(old);
                }
                _ if value.len() >= LEN_MIN => {
                    let new = Reference {
                        column: column.0 as u32,
                        owner: start_ts.into_inner(),
                        len: value.len() as u32,
                    };
                    for (piece_key, piece) in new.piece_keys(key).zip(value.chunks(PIECE_BYTES)) {
                        batch.put(Cf::Default, piece_key, piece.to_vec());
                    }
                    head.references.push(new);
                }
                // Only separated values are ever omitted, so what looks like a placeholder here is the user's data.
                _ => {}
            }
        }
        if bytes > self.entry_bytes_max {
            return Err(LimitError::Entry { bytes, limit: self.entry_bytes_max }.into());
        }
        if head.references.is_empty() {
            return Ok(None);
        }
        let (mut rest, _) = header(&view, &|column| head.reference(column).map(|_| PLACEHOLDER.len()));
        for (column, value) in values(&view) {
            rest.extend_from_slice(if head.reference(column).is_some() { PLACEHOLDER } else { value });
        }
        head.row = rest.into();
        batch.put(Cf::Default, Head::key(key, start_ts), head.encode_to_vec());
        Ok(Some(batch))
    }
}

fn values<'a>(row: &RowView<'a>) -> impl Iterator<Item = (ColumnId, &'a [u8])> {
    row.columns().filter_map(|(column, value)| Some((column, value?)))
}

/// The header of `row` in the big format, with new lengths for some columns, and the length of all values.
fn header(row: &RowView<'_>, new_len: &dyn Fn(ColumnId) -> Option<usize>) -> (Vec<u8>, usize) {
    let (count, mut end) = (values(row).count(), 0);
    let mut header = vec![ROW_VERSION, 1];
    header.extend(
        [count, row.columns().count() - count].into_iter().flat_map(|count| (count as u16).to_le_bytes()),
    );
    header.extend(row.columns().flat_map(|(column, _)| (column.0 as u32).to_le_bytes()));
    for (column, value) in values(row) {
        end += new_len(column).unwrap_or(value.len());
        header.extend((end as u32).to_le_bytes());
    }
    (header, end)
}

/// Whether [`load`] would restore these bytes. A value of a key-value client may merely resemble a row.
fn is_canonical(view: &RowView<'_>, row: &[u8]) -> bool {
    let (header, len) = header(view, &|_| None);
    row.starts_with(&header)
        && row.len() == header.len() + len
        && values(view).is_sorted_by(|a, b| a.0.0 < b.0.0)
}

fn corrupt(reason: impl ToString) -> EngineError {
    EngineError::Corrupt { what: "value", reason: reason.to_string() }
}
