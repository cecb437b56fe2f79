//! Finds the stored row that a before image describes.
//!
//! As in MySQL, a primary key or a unique key without NULLs identifies the row, and other columns are not compared.
//! Without such a key all logged columns must be equal, and one scan serves all images of the transaction.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use tidewater_catalog::{IndexColumn, IndexInfo, TableInfo};
use tidewater_codec::{Handle, Key, RowPlace, physical_key};
use tidewater_statement::Interrupt;
use tidewater_table::TableLayout;
use tidewater_txn::internal::get_page;
use tidewater_types::Datum;

use super::RowImage;
use crate::changes::OldRow;
use crate::error::DmlError;
use crate::existing::decode;
use crate::finder::Finder;
use crate::transaction::WriteTransaction;

/// The most rows that are tried through a non-unique index before the table is scanned.
const INDEX_CANDIDATES_MAX: usize = 4096;
/// With more images than this, a table without a key is scanned even if it has an index.
const INDEX_SEARCHES_MAX: usize = 64;

pub(super) struct RowSearch {
    /// The columns of each identifying key, and its index unless it is clustered.
    keys: Vec<(Vec<usize>, Option<IndexInfo>)>,
    /// Values in the transaction's snapshot.
    stored: HashMap<Key, Bytes>,
    hashed_columns: Vec<usize>,
    /// For the hash of each image without a key: the number of such images, and rows that may match.
    candidates: HashMap<u64, (usize, Vec<RowPlace>)>,
    interrupt: Interrupt,
}

enum Address<'a> {
    Row(RowPlace),
    Entry(&'a IndexInfo, Key),
    Unknown,
}

impl RowSearch {
    pub(super) fn new(layout: &TableLayout, interrupt: Interrupt) -> Self {
        let (info, mut keys) = (&layout.info, Vec::new());
        if !layout.needs_row_id() {
            keys.push((info.primary_key_columns().iter().map(|column| column.offset).collect(), None));
        }
        for index in info.ordered_indices().filter(|index| index.unique && layout.has_entries(index)) {
            if index.columns.iter().all(|part| !info.columns[part.offset].is_virtual_generated()) {
                keys.push((index.columns.iter().map(|part| part.offset).collect(), Some(index.clone())));
            }
        }
        Self {
            keys,
            stored: HashMap::new(),
            hashed_columns: Vec::new(),
            candidates: HashMap::new(),
            interrupt,
        }
    }

    /// Reads what [`Self::find`] will need for these images, in few requests.
    pub(super) async fn prefetch(
        &mut self,
        open: &WriteTransaction,
        layout: &TableLayout,
        images: &[&RowImage],
    ) -> Result<(), DmlError> {
        let (mut rows, mut entries, mut keyless) = (Vec::new(), Vec::new(), Vec::new());
        for image in images {
            match self.address(layout, image)? {
                Address::Row(place) => rows.push(layout.key_at(&place)),
                Address::Entry(index, key) => entries.push((index, key)),
                Address::Unknown => keyless.push(*image),
            }
        }
        let keys: Vec<Key> = entries.iter().map(|(_, key)| key.clone()).collect();
        let found = open.txn.snapshot().batch_get(&keys).await?;
        for (index, key) in entries {
            if let Some(value) = found.get(&key) {
                rows.push(layout.key_at(&decode(layout, layout.row_of_entry(index, &key, value))?));
            }
        }
        self.stored.extend(found);
        // Rows that are too large to keep are read one at a time.
        let values = get_page(open.txn.snapshot(), &Vec::from_iter(&rows)).await?.unwrap_or_default();
        self.stored.extend(rows.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?))));
        match keyless.first() {
            Some(first)
                if keyless.len() > INDEX_SEARCHES_MAX || indexed_columns(&layout.info, first).is_empty() =>
            {
                self.collect_candidates(open, layout, &keyless).await
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn find(
        &mut self,
        open: &WriteTransaction,
        layout: &TableLayout,
        image: &RowImage,
    ) -> Result<Option<OldRow>, DmlError> {
        let place = match self.address(layout, image)? {
            Address::Row(place) => place,
            Address::Entry(index, key) => match self.get(open, &key).await? {
                Some(value) => decode(layout, layout.row_of_entry(index, &key, &value))?,
                None => return Ok(None),
            },
            Address::Unknown => return Box::pin(self.find_equal(open, layout, image)).await,
        };
        self.row_at(open, layout, place).await
    }

    /// Remembers a row that a later image of the transaction may describe.
    pub(super) fn note_written(&mut self, row: &[Datum], place: RowPlace) {
        if !self.candidates.is_empty()
            && let Some((_, places)) = self.candidates.get_mut(&hash(&self.hashed_columns, |at| row.get(at)))
        {
            places.push(place);
        }
    }

    fn address(&self, layout: &TableLayout, image: &RowImage) -> Result<Address<'_>, DmlError> {
        let is_known = |offset: &usize| logged(image, *offset).is_some_and(|value| !value.is_null());
        let Some((columns, index)) = self.keys.iter().find(|(columns, _)| columns.iter().all(is_known))
        else {
            return Ok(Address::Unknown);
        };
        let needs_all = index.is_some() || layout.info.partition.is_some();
        let value =
            |offset| logged(image, offset).filter(|_| needs_all || columns.contains(&offset)).cloned();
        let row: Vec<Datum> =
            (0..layout.info.columns.len()).map(|at| value(at).unwrap_or_default()).collect();
        let table = layout.physical_table(&row)?;
        Ok(match index {
            // The key of a unique entry does not contain the handle.
            Some(index) => Address::Entry(
                index,
                layout.entry_at(index, &row, &RowPlace { table, handle: Handle::Int(0) })?.key,
            ),
            None => layout
                .handle_of(&row)?
                .map_or(Address::Unknown, |handle| Address::Row(RowPlace { table, handle })),
        })
    }

    async fn collect_candidates(
        &mut self,
        open: &WriteTransaction,
        layout: &TableLayout,
        images: &[&RowImage],
    ) -> Result<(), DmlError> {
        self.hashed_columns = compared_columns(&layout.info, images[0]).collect();
        for image in images {
            self.candidates.entry(hash(&self.hashed_columns, |at| logged(image, at))).or_default().0 += 1;
        }
        let mut missing = images.len();
        let mut visit = |old: &OldRow| {
            let entry = self.candidates.get_mut(&hash(&self.hashed_columns, |at| old.row.get(at)));
            if let Some((wanted, places)) = entry
                && places.len() < *wanted
            {
                places.push(old.place.clone());
                missing -= 1;
            }
            missing == 0
        };
        scan_until(open, layout, &self.interrupt, &mut visit).await.map(drop)
    }

    async fn find_equal(
        &mut self,
        open: &WriteTransaction,
        layout: &TableLayout,
        image: &RowImage,
    ) -> Result<Option<OldRow>, DmlError> {
        let mut is_equal = |old: &OldRow| {
            compared_columns(&layout.info, image).all(|offset| {
                match (logged(image, offset), &old.row[offset]) {
                    // A dump turns the dates and decimals in a document into strings and doubles.
                    (Some(Datum::Json(wanted)), Datum::Json(stored))
                        if wanted.to_string() == stored.to_string() =>
                    {
                        true
                    }
                    (wanted, stored) => wanted == Some(stored),
                }
            })
        };
        let hash = hash(&self.hashed_columns, |at| logged(image, at));
        while let Some(place) = self.candidates.get_mut(&hash).and_then(|(_, places)| places.pop()) {
            if let Some(old) = self.row_at(open, layout, place).await?.filter(is_equal) {
                return Ok(Some(old));
            }
        }
        let columns = indexed_columns(&layout.info, image);
        if !columns.is_empty() {
            let values: Vec<Datum> =
                columns.iter().filter_map(|offset| logged(image, *offset).cloned()).collect();
            // Documents with 2 and 2.0 are equal, so one with the same text is preferred.
            let has_same_text = |old: &OldRow| {
                compared_columns(&layout.info, image).all(|at| match (logged(image, at), &old.row[at]) {
                    (Some(Datum::Json(wanted)), Datum::Json(stored)) => {
                        wanted.to_string() == stored.to_string()
                    }
                    _ => true,
                })
            };
            let mut equal = None;
            for place in Finder::new(open, layout, &columns).places(&values, INDEX_CANDIDATES_MAX).await? {
                match self.row_at(open, layout, place).await?.filter(is_equal) {
                    Some(old) if has_same_text(&old) => return Ok(Some(old)),
                    found => equal = equal.or(found),
                }
            }
            if equal.is_some() {
                return Ok(equal);
            }
        }
        scan_until(open, layout, &self.interrupt, &mut is_equal).await
    }

    async fn row_at(
        &self,
        open: &WriteTransaction,
        layout: &TableLayout,
        place: RowPlace,
    ) -> Result<Option<OldRow>, DmlError> {
        let stored = self.get(open, &layout.key_at(&place)).await?;
        stored.map(|stored| OldRow::decode(layout, place, &stored)).transpose()
    }

    async fn get(&self, open: &WriteTransaction, key: &Key) -> Result<Option<Bytes>, DmlError> {
        if let Some(write) = open.own_write(key)? {
            return Ok(write.value);
        }
        match self.stored.get(key) {
            Some(value) => Ok(Some(value.clone())),
            None => Ok(Box::pin(open.txn.get(key)).await?),
        }
    }
}

/// Returns the first row for which `is_last` is true.
async fn scan_until(
    open: &WriteTransaction,
    layout: &TableLayout,
    interrupt: &Interrupt,
    is_last: &mut (dyn FnMut(&OldRow) -> bool + Send),
) -> Result<Option<OldRow>, DmlError> {
    let prefixes: Vec<Key> = layout.info.physical_tables().map(physical_key::row_prefix).collect();
    for prefix in prefixes {
        let mut pairs = open.txn.scan(prefix.clone()..prefix.prefix_next());
        while let Some((key, value)) = pairs.next().await? {
            interrupt.check()?;
            let (table, handle) = decode(layout, physical_key::decode_row_key(key.as_bytes()))?;
            let old = OldRow::decode(layout, RowPlace { table, handle }, &value)?;
            if is_last(&old) {
                return Ok(Some(old));
            }
        }
    }
    Ok(None)
}

fn logged(image: &RowImage, offset: usize) -> Option<&Datum> {
    image.get(offset)?.as_ref()
}

fn compared_columns(table: &TableInfo, image: &RowImage) -> impl Iterator<Item = usize> {
    let stored = table.columns.iter().filter(|column| !column.is_generated());
    stored.map(|column| column.offset).filter(|offset| logged(image, *offset).is_some())
}

/// The longest beginning of an index for which the image has values.
fn indexed_columns(table: &TableInfo, image: &RowImage) -> Vec<usize> {
    let is_usable = |part: &&IndexColumn| {
        !part.is_prefix() && logged(image, part.offset).is_some_and(|value| !value.is_null())
    };
    let usable = |index: &IndexInfo| -> Vec<usize> {
        index.columns.iter().take_while(is_usable).map(|part| part.offset).collect()
    };
    table.ordered_indices().map(usable).max_by_key(Vec::len).unwrap_or_default()
}

fn hash<'a>(columns: &[usize], value: impl Fn(usize) -> Option<&'a Datum>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for offset in columns {
        value(*offset).filter(|value| !value.is_null()).map(Datum::to_text).hash(&mut hasher);
    }
    hasher.finish()
}
