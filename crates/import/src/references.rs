//! The foreign keys of appended rows.
//!
//! Each has a stream in the sorter, so that every distinct value is looked up once, in order. The key of an entry is
//! the value, a tag and the origin. If the table refers to itself, the stream also has the values that the new rows
//! provide. These sort first, and spare the lookup.

use tidewater_catalog::{CiName, InfoSchema, TableInfo};
use tidewater_codec::datum::{decode_value_datum, encode_key_datum, encode_value_datum};
use tidewater_rows::WriteTransaction;
use tidewater_rows::internal::lock_parents;
use tidewater_types::{Datum, SqlError};

use crate::convert::Converter;
use crate::ingest::merge_error;
use crate::pipeline::Origins;
use crate::sorter::{Entries, Merge};
use crate::{blocking, failure};

const PROVIDED: u8 = 0;
const NEEDED: u8 = 1;
const PIECE_BYTES: usize = 128 << 10;

pub(crate) struct Reference {
    /// Among the table's foreign keys.
    position: usize,
    columns: Vec<usize>,
    /// The referenced columns, if the table is its own parent.
    own_columns: Option<Vec<usize>>,
}

impl Reference {
    /// As for INSERT, a key that does not fit the table's columns demands nothing.
    pub(crate) fn all(schema: &InfoSchema, table: &TableInfo) -> Vec<Self> {
        let offsets = |names: &[CiName]| -> Option<Vec<usize>> {
            names.iter().map(|name| Some(table.public_column(name.lower())?.offset)).collect()
        };
        let keys = table
            .foreign_keys
            .iter()
            .enumerate()
            .filter(|(_, key)| key.columns.len() == key.ref_columns.len());
        keys.filter_map(|(position, key)| {
            let parent = schema.table(key.ref_schema.lower(), key.ref_table.lower());
            let own_columns =
                parent.filter(|parent| parent.id == table.id).and_then(|_| offsets(&key.ref_columns));
            Some(Self { position, columns: offsets(&key.columns)?, own_columns })
        })
        .collect()
    }

    pub(crate) fn add(
        &self,
        table: &TableInfo,
        row: &[Datum],
        origin: u64,
        stream: &mut Entries,
    ) -> Result<(), SqlError> {
        for (tag, columns) in [(PROVIDED, self.own_columns.as_ref()), (NEEDED, Some(&self.columns))] {
            let Some(columns) =
                columns.filter(|columns| columns.iter().all(|offset| !row[*offset].is_null()))
            else {
                continue;
            };
            let (mut key, mut values) = (Vec::new(), Vec::new());
            for offset in columns {
                let field_type = &table.columns[*offset].field_type;
                encode_key_datum(&row[*offset], field_type, &mut key).map_err(failure)?;
                encode_value_datum(&row[*offset], field_type, &mut values).map_err(failure)?;
            }
            key.push(tag);
            key.extend(origin.to_be_bytes());
            stream.push(&key, &values, origin);
        }
        Ok(())
    }

    /// Fails unless all parents exist, and locks them. Returns the number of entries.
    pub(crate) async fn check(
        &self,
        open: &mut WriteTransaction,
        schema: &InfoSchema,
        converter: &Converter,
        mut merge: Merge,
        origins: &Origins,
    ) -> Result<u64, SqlError> {
        let (table, mut previous) = (&converter.table.source.info, Vec::new());
        loop {
            let pairs;
            (pairs, merge) = blocking(move || Ok((merge.next_pairs(PIECE_BYTES), merge))).await?;
            let pairs = pairs.map_err(|error| merge_error(table, 0, origins, error))?;
            if pairs.size() == 0 {
                return Ok(merge.entries);
            }
            let (mut rows, mut sources) = (Vec::new(), Vec::new());
            for (key, mut values) in pairs.iter() {
                let (value, [tag, origin @ ..]) = key.split_last_chunk::<9>().expect("`add` wrote the key");
                if value != previous && *tag == NEEDED {
                    let mut row = vec![Datum::Null; table.columns.len()];
                    for offset in &self.columns {
                        row[*offset] = decode_value_datum(&mut values, &table.columns[*offset].field_type)
                            .map_err(failure)?;
                    }
                    rows.push(row);
                    sources.push(u64::from_be_bytes(*origin));
                }
                value.clone_into(&mut previous);
            }
            let key = (table.id, &table.foreign_keys[self.position]);
            if let Some((position, error)) = lock_parents(open, schema, &converter.eval, key, &rows).await? {
                let message = format!("{}: {}", origins.describe(sources[position]), error.message);
                return Err(SqlError { message, ..error });
            }
        }
    }
}
