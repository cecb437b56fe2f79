//! Stored rows and index entries into chunks on the SQL node: for point reads, short scans and buffered writes.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use tidewater_catalog::{EntryText, HandleKind, TableInfo};
use tidewater_chunk::{Chunk, ColumnBuilder, ColumnToDecode, IndexDecoder, RowDecoder};
use tidewater_codec::{IndexId, Key, RowPlace, physical_key};
use tidewater_executor::ExecContext;
use tidewater_plan::{IndexScan, ScanColumn};
use tidewater_types::{Collation, ConvertContext, FieldType, TimeZone};

use crate::dag::{HandleForm, entry_columns, lenient, position_in_entry, primary_column_ids};
use crate::error::ReadError;

/// The number of decoders that a thread keeps. A prime spreads the addresses by which they are found.
const DECODERS: usize = 509;

thread_local! {
    static RECENT: RefCell<[Option<Box<Recent>>; DECODERS]> = const { RefCell::new([const { None }; DECODERS]) };
}

/// The decoder of a plan node. The weak references keep the addresses from being reused.
struct Recent {
    table: Weak<TableInfo>,
    columns: Weak<[ScanColumn]>,
    index: Option<(IndexId, HandleForm)>,
    time_zone: TimeZone,
    decoder: Decoder,
}

/// What a plan node decodes: columns of the rows of a table, or of the entries of an index.
#[derive(Clone, Copy)]
pub(crate) struct Decoded<'p> {
    pub(crate) table: &'p Arc<TableInfo>,
    pub(crate) columns: &'p Arc<[ScanColumn]>,
    pub(crate) index: Option<(&'p IndexScan, HandleForm)>,
}

pub(crate) enum Decoder {
    Rows(RowReader),
    Entries(IndexDecoder, Vec<FieldType>),
}

impl Decoded<'_> {
    /// Executions of a cached plan on one thread share the decoder and the row layouts that it has seen.
    pub(crate) fn with_decoder<T>(
        self,
        time_zone: &TimeZone,
        work: impl FnOnce(&mut Decoder) -> T,
    ) -> Result<T, ReadError> {
        let (table, columns) = (self.table, self.columns);
        let index = self.index.map(|(scan, form)| (scan.index.id, form));
        RECENT.with_borrow_mut(|recent| {
            let slot = &mut recent[Arc::as_ptr(columns).addr() % DECODERS];
            slot.take_if(|known| {
                !std::ptr::eq(known.columns.as_ptr(), Arc::as_ptr(columns))
                    || !std::ptr::eq(known.table.as_ptr(), Arc::as_ptr(table))
                    || known.index != index
                    || known.time_zone != *time_zone
            });
            let known = match slot {
                Some(known) => known,
                None => slot.insert(Box::new(Recent {
                    table: Arc::downgrade(table),
                    columns: Arc::downgrade(columns),
                    index,
                    time_zone: time_zone.clone(),
                    decoder: self.decoder(time_zone)?,
                })),
            };
            Ok(work(&mut known.decoder))
        })
    }

    #[cold]
    fn decoder(self, time_zone: &TimeZone) -> Result<Decoder, ReadError> {
        let Some((scan, form)) = self.index else {
            return Ok(Decoder::Rows(RowReader::in_zone(time_zone, self.table, self.columns)));
        };
        let (listed, convert) = (entry_columns(self.table, scan), lenient(time_zone));
        let mut columns: Vec<_> =
            listed.iter().map(|column| column_to_decode(&convert, self.table, column)).collect();
        if form == HandleForm::Keys {
            for column in &mut columns[scan.index.columns.len()..] {
                column.field_type.collation = Collation::Binary;
            }
        }
        let (mut outputs, mut types) = (vec![Vec::new(); listed.len()], Vec::new());
        for (column, reference) in self.columns.iter().zip(scan.base.schema.iter()) {
            let position = position_in_entry(&scan.index, &listed, column)
                .ok_or_else(|| ReadError::NotPushable { expression: reference.name.to_string() })?;
            outputs[position].push(types.len());
            types.push(columns[position].field_type.clone());
        }
        let decoder =
            IndexDecoder::new(columns, &primary_column_ids(self.table), &outputs, convert.time_zone);
        Ok(Decoder::Entries(decoder.counting_spaces(scan.index.entry_text() == EntryText::IndexOnly), types))
    }
}

impl Decoder {
    pub(crate) fn builders(&self, rows: usize) -> Vec<ColumnBuilder> {
        match self {
            Self::Rows(reader) => reader.decoder.builders(rows),
            Self::Entries(_, types) => types.iter().map(|own| ColumnBuilder::new(own, rows)).collect(),
        }
    }

    pub(crate) fn decode_all(&mut self, pairs: &[(Key, Bytes)]) -> Result<Chunk, ReadError> {
        let mut builders = self.builders(pairs.len());
        pairs.iter().try_for_each(|(key, value)| self.decode(key.as_bytes(), value, &mut builders))?;
        Ok(Chunk::new(builders.into_iter().map(ColumnBuilder::finish).collect(), pairs.len()))
    }

    pub(crate) fn decode(
        &mut self,
        key: &[u8],
        value: &[u8],
        builders: &mut [ColumnBuilder],
    ) -> Result<(), ReadError> {
        match self {
            Self::Rows(RowReader { decoder }) => {
                let (table, handle) = physical_key::decode_row_key_ref(key)?;
                decoder.set_table(table.0);
                Ok(decoder.decode_row(handle, value, builders)?)
            }
            Self::Entries(decoder, _) => Ok(decoder.decode(key, value, builders)?),
        }
    }
}

/// Decodes rows for a plan node.
pub(crate) fn decode_rows(
    time_zone: &TimeZone,
    table: &Arc<TableInfo>,
    columns: &Arc<[ScanColumn]>,
    rows: &[(RowPlace, Bytes)],
) -> Result<Chunk, ReadError> {
    Decoded { table, columns, index: None }.with_decoder(time_zone, |decoder| match decoder {
        Decoder::Rows(reader) => reader.read_placed(rows),
        Decoder::Entries(..) => unreachable!("no index was named"),
    })?
}

/// Decodes rows of one table into some of its columns.
pub struct RowReader {
    decoder: RowDecoder,
}

impl RowReader {
    /// For these columns.
    pub fn new(ctx: &ExecContext, table: &TableInfo, columns: &[ScanColumn]) -> RowReader {
        Self::in_zone(&ctx.eval.time_zone, table, columns)
    }

    fn in_zone(time_zone: &TimeZone, table: &TableInfo, columns: &[ScanColumn]) -> RowReader {
        let convert = lenient(time_zone);
        let columns = columns.iter().map(|column| column_to_decode(&convert, table, column)).collect();
        RowReader { decoder: RowDecoder::new(columns, time_zone.clone()) }
    }

    /// The rows as one chunk.
    pub fn read_placed(&mut self, rows: &[(RowPlace, Bytes)]) -> Result<Chunk, ReadError> {
        let mut builders = self.decoder.builders(rows.len());
        for (place, value) in rows {
            self.decoder.set_table(place.table.0);
            self.decoder.decode_row(&place.handle, value, &mut builders)?;
        }
        Ok(Chunk::new(builders.into_iter().map(ColumnBuilder::finish).collect(), rows.len()))
    }
}

fn column_to_decode(convert: &ConvertContext, table: &TableInfo, column: &ScanColumn) -> ColumnToDecode {
    match column {
        ScanColumn::RowId => ColumnToDecode::handle(FieldType::int()),
        ScanColumn::Partition => ColumnToDecode::table(FieldType::int()),
        ScanColumn::Column(offset) => {
            let column = &table.columns[*offset];
            let decode = ColumnToDecode::new(column.id, column.field_type.clone())
                .with_default(column.origin_default_datum(convert));
            match table.handle() {
                HandleKind::IntColumn(handle) if handle.id == column.id => {
                    ColumnToDecode { is_handle: true, ..decode }
                }
                HandleKind::Common(index) => {
                    match index.columns.iter().position(|part| part.offset == *offset) {
                        Some(position) => decode.with_handle_part(position),
                        None => decode,
                    }
                }
                HandleKind::RowId | HandleKind::IntColumn(_) => decode,
            }
        }
    }
}
