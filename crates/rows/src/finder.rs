//! The rows of a table that have given values in some columns, as a statement that writes sees them.

use std::ops::Range;

use bytes::Bytes;
use tidewater_catalog::IndexInfo;
use tidewater_codec::{Handle, Key, PhysicalTableId, RowPlace, datum, physical_key};
use tidewater_table::TableLayout;
use tidewater_txn::internal::{ReadAhead, lookup};
use tidewater_txn::{Snapshot, Transaction};
use tidewater_types::{ConvertContext, Datum, FieldType, convert_from};

use crate::changes::OldRow;
use crate::error::DmlError;
use crate::existing::decode;
use crate::transaction::WriteTransaction;

/// One search.
pub(crate) struct Finder<'a> {
    txn: &'a Transaction,
    snapshot: Snapshot,
    layout: &'a TableLayout,
    /// The offsets of the columns.
    columns: &'a [usize],
    ahead: Option<&'a ReadAhead>,
}

/// Where a search continues.
#[derive(Default)]
pub(crate) struct Position {
    /// The number of the partition.
    table: usize,
    /// The last key that was read in it.
    after: Option<Key>,
}

impl<'a> Finder<'a> {
    pub(crate) fn new(open: &'a WriteTransaction, layout: &'a TableLayout, columns: &'a [usize]) -> Self {
        Self { txn: &open.txn, snapshot: open.writer_snapshot(), layout, columns, ahead: None }
    }

    /// The same search, which uses what has been read ahead.
    pub(crate) fn with(self, ahead: &'a ReadAhead) -> Self {
        Self { ahead: Some(ahead), ..self }
    }

    /// Reads what the searches for each of these values will read, and returns the places that they find in the
    /// snapshot. It omits the searches that were read before, so a cycle of references ends.
    pub(crate) async fn read_ahead(
        &self,
        ahead: &mut ReadAhead,
        searches: &[Vec<Datum>],
    ) -> Result<Vec<RowPlace>, DmlError> {
        let (layout, snapshot) = (self.layout, &self.snapshot);
        let index = layout.info.ordered_indices().find(|index| self.leads(index));
        if index.is_none() && !self.is_int_handle() {
            return Ok(Vec::new());
        }
        let mut ranges = Vec::with_capacity(searches.len());
        for values in searches {
            ranges.extend(self.ranges(values)?);
        }
        if self.is_int_handle() {
            let mut keys: Vec<Key> = ranges.into_iter().map(|range| range.start).collect();
            keys.retain(|key| ahead.value(snapshot, key).is_none());
            ahead.read_keys(snapshot, &keys).await?;
            let stored = keys.iter().filter(|key| matches!(ahead.value(snapshot, key), Some(Some(_))));
            return stored.map(|key| self.place_of(None, key, &[])).collect();
        }
        let entries = index.filter(|index| layout.has_entries(index));
        ranges.retain(|range| ahead.pairs(snapshot, range).is_none());
        ahead.read_ranges(snapshot, &ranges, entries.is_none()).await?;
        let pairs = ranges.iter().filter_map(|range| ahead.pairs(snapshot, range)).flatten();
        pairs.map(|(key, value)| self.place_of(entries, key, value)).collect()
    }

    /// Values of another table in the types of the columns; `None` if no row can have them.
    pub(crate) fn fit<'v>(
        &self,
        values: impl Iterator<Item = (&'v Datum, &'v FieldType)>,
    ) -> Option<Vec<Datum>> {
        let fit = |((value, from), to): ((&Datum, &FieldType), &FieldType)| {
            let is_alike =
                (from.code, from.is_unsigned(), from.decimals) == (to.code, to.is_unsigned(), to.decimals);
            if (is_alike && !matches!(value, Datum::Decimal(_))) || (from.is_string() && to.is_string()) {
                return Some(value.clone());
            }
            let exact = ConvertContext { strict: true, ..self.layout.convert_context() };
            let fitted = convert_from(value, Some(from), to, &exact).ok()?;
            (convert_from(&fitted, Some(to), from, &exact).ok()? == *value).then_some(fitted)
        };
        values.zip(self.types()).map(fit).collect()
    }

    /// Bytes that are equal exactly if the values are.
    pub(crate) fn encode<'v>(
        &self,
        values: impl IntoIterator<Item = &'v Datum>,
    ) -> Result<Vec<u8>, DmlError> {
        let mut key = Vec::new();
        for (value, field_type) in values.into_iter().zip(self.types()) {
            decode(self.layout, datum::encode_key_datum(value, field_type, &mut key))?;
        }
        Ok(key)
    }

    /// The places of up to `limit` rows with these values.
    pub(crate) async fn places(&self, values: &[Datum], limit: usize) -> Result<Vec<RowPlace>, DmlError> {
        self.next_places(values, limit, &mut Position::default()).await
    }

    /// Like [`Self::places`], from a position that it advances. Fewer than `limit` places end the search.
    pub(crate) async fn next_places(
        &self,
        values: &[Datum],
        limit: usize,
        position: &mut Position,
    ) -> Result<Vec<RowPlace>, DmlError> {
        let mut places = Vec::new();
        let tables: Vec<PhysicalTableId> = self.layout.info.physical_tables().collect();
        while let Some(&table) = tables.get(position.table) {
            let handles = self.handles(table, values, limit - places.len(), &mut position.after).await?;
            places.extend(handles.into_iter().map(|handle| RowPlace { table, handle }));
            if places.len() == limit {
                break;
            }
            *position = Position { table: position.table + 1, after: None };
        }
        Ok(places)
    }

    /// The row at a place, if it is still there and has these values.
    pub(crate) async fn row(&self, place: RowPlace, values: &[Datum]) -> Result<Option<OldRow>, DmlError> {
        let Some(stored) = self.get(&self.layout.key_at(&place)).await? else { return Ok(None) };
        let old = OldRow::decode(self.layout, place, &stored)?;
        Ok(self.has(&old.row, values)?.then_some(old))
    }

    /// The row key or unique index key that exists exactly if a row has these values, if there is such a key.
    pub(crate) fn unique_key(&self, values: &[Datum]) -> Result<Option<Key>, DmlError> {
        let info = &self.layout.info;
        if info.partition.is_some() {
            return Ok(None);
        }
        if self.is_int_handle() {
            return Ok(int_handle(values).map(|handle| physical_key::row_key(info.whole(), &handle)));
        }
        let index = info.ordered_indices().find(|index| self.leads(index));
        let unique = index.filter(|index| index.unique && index.columns.len() == self.columns.len());
        unique.map(|index| self.prefix(info.whole(), index, values)).transpose()
    }

    /// The key ranges that a search for these values reads.
    pub(crate) fn ranges(&self, values: &[Datum]) -> Result<Vec<Range<Key>>, DmlError> {
        let info = &self.layout.info;
        let index = info.ordered_indices().find(|index| self.leads(index));
        let mut ranges = Vec::new();
        for table in info.physical_tables() {
            let prefix = match (int_handle(values), index) {
                (Some(handle), _) if self.is_int_handle() => physical_key::row_key(table, &handle),
                (_, Some(index)) => self.prefix(table, index, values)?,
                (_, None) => physical_key::row_prefix(table),
            };
            ranges.push(prefix.clone()..prefix.prefix_next());
        }
        Ok(ranges)
    }

    /// The key by which a search finds this row: its index entry, or else its row key.
    pub(crate) fn key_of(&self, row: &[Datum], place: &RowPlace) -> Result<Key, DmlError> {
        let index = self.layout.info.ordered_indices().find(|index| self.leads(index));
        Ok(match index.filter(|index| self.layout.has_entries(index)) {
            Some(index) => self.layout.entry_at(index, row, place)?.key,
            None => self.layout.key_at(place),
        })
    }

    fn is_int_handle(&self) -> bool {
        self.layout.info.handle_column().is_some_and(|column| self.columns == [column.offset])
    }

    /// The common prefix of the entries with these values, or of the rows if the index is clustered.
    fn prefix(&self, table: PhysicalTableId, index: &IndexInfo, values: &[Datum]) -> Result<Key, DmlError> {
        let bound = self.layout.bound_in(table, index, values)?;
        if self.layout.has_entries(index) {
            return Ok(bound);
        }
        let (.., encoded) = decode(self.layout, physical_key::decode_index_key(bound.as_bytes()))?;
        Ok(Key::new([physical_key::row_prefix(table).as_bytes(), encoded].concat()))
    }

    async fn handles(
        &self,
        table: PhysicalTableId,
        values: &[Datum],
        limit: usize,
        after: &mut Option<Key>,
    ) -> Result<Vec<Handle>, DmlError> {
        let (layout, info) = (self.layout, &self.layout.info);
        if self.is_int_handle() {
            let Some(handle) = int_handle(values).filter(|_| after.is_none()) else { return Ok(Vec::new()) };
            let stored = self.get(after.insert(physical_key::row_key(table, &handle))).await?;
            return Ok(stored.map(|_| handle).into_iter().take(limit).collect());
        }
        let index = info.ordered_indices().find(|index| self.leads(index));
        let prefix = match index {
            Some(index) => self.prefix(table, index, values)?,
            // The index was dropped without `foreign_key_checks`.
            None => physical_key::row_prefix(table),
        };
        let start = after.as_ref().map_or_else(|| prefix.clone(), Key::next);
        let range = start..prefix.prefix_next();
        let mut pairs = match self.ahead {
            Some(ahead) => ahead.scan(self.txn, &self.snapshot, range),
            None => self.txn.scan_over(&self.snapshot, range),
        };
        let entries = index.filter(|index| layout.has_entries(index));
        let mut handles = Vec::new();
        while handles.len() < limit
            && let Some((key, value)) = pairs.next().await?
        {
            let place = self.place_of(entries, after.insert(key), &value)?;
            if index.is_some() {
                handles.push(place.handle);
                continue;
            }
            let old = OldRow::decode(layout, place, &value)?;
            handles.extend(self.has(&old.row, values)?.then_some(old.place.handle));
        }
        Ok(handles)
    }

    /// The place of an entry's row or, without an index, of a row key.
    fn place_of(&self, index: Option<&IndexInfo>, key: &Key, value: &[u8]) -> Result<RowPlace, DmlError> {
        let place = match index {
            Some(index) => self.layout.row_of_entry(index, key, value),
            None => {
                physical_key::decode_row_key(key.as_bytes()).map(|(table, handle)| RowPlace { table, handle })
            }
        };
        decode(self.layout, place)
    }

    /// Whether the index begins with the columns, whole.
    fn leads(&self, index: &IndexInfo) -> bool {
        let whole = index.columns.iter().take_while(|part| part.length == tidewater_catalog::FULL_LENGTH);
        whole.map(|part| &part.offset).take(self.columns.len()).eq(self.columns)
    }

    fn has(&self, row: &[Datum], values: &[Datum]) -> Result<bool, DmlError> {
        Ok(self.encode(self.columns.iter().map(|offset| &row[*offset]))? == self.encode(values)?)
    }

    fn types(&self) -> impl Iterator<Item = &FieldType> {
        self.columns.iter().map(|offset| &self.layout.info.columns[*offset].field_type)
    }

    async fn get(&self, key: &Key) -> Result<Option<Bytes>, DmlError> {
        match lookup(self.txn.buffer(), key.as_bytes())? {
            Some(write) => Ok(write.value),
            None => match self.ahead.and_then(|ahead| ahead.value(&self.snapshot, key)) {
                Some(value) => Ok(value.clone()),
                None => Ok(self.snapshot.get(key).await?),
            },
        }
    }
}

fn int_handle(values: &[Datum]) -> Option<Handle> {
    match values {
        [Datum::Int(value)] => Some(Handle::Int(*value)),
        [Datum::UInt(value)] => Some(Handle::Int(*value as i64)),
        _ => None,
    }
}
