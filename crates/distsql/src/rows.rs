//! Stored rows into chunks on the SQL node: for point reads and buffered writes.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use tidewater_catalog::{HandleKind, TableInfo};
use tidewater_chunk::{Chunk, ColumnBuilder, ColumnToDecode, RowDecoder};
use tidewater_codec::RowPlace;
use tidewater_executor::ExecContext;
use tidewater_plan::ScanColumn;
use tidewater_types::{ConvertContext, FieldType, TimeZone};

use crate::dag::lenient;
use crate::error::ReadError;

/// The number of decoders that a thread keeps. A prime spreads the addresses by which they are found.
const DECODERS: usize = 127;

thread_local! {
    static RECENT: RefCell<[Option<Box<Recent>>; DECODERS]> = const { RefCell::new([const { None }; DECODERS]) };
}

/// The decoder of a plan node. The weak references keep the addresses from being reused.
struct Recent {
    table: Weak<TableInfo>,
    columns: Weak<[ScanColumn]>,
    time_zone: TimeZone,
    reader: RowReader,
}

/// Decodes rows for a plan node. Executions of a cached plan on one thread share the decoder and the row layouts that
/// it has seen.
pub(crate) fn decode_rows(
    ctx: &ExecContext,
    table: &Arc<TableInfo>,
    columns: &Arc<[ScanColumn]>,
    rows: &[(RowPlace, Bytes)],
) -> Result<Chunk, ReadError> {
    RECENT.with_borrow_mut(|recent| {
        let slot = &mut recent[Arc::as_ptr(columns).addr() % DECODERS];
        slot.take_if(|known| {
            !std::ptr::eq(known.columns.as_ptr(), Arc::as_ptr(columns))
                || !std::ptr::eq(known.table.as_ptr(), Arc::as_ptr(table))
                || known.time_zone != ctx.eval.time_zone
        });
        let known = slot.get_or_insert_with(|| {
            Box::new(Recent {
                table: Arc::downgrade(table),
                columns: Arc::downgrade(columns),
                time_zone: ctx.eval.time_zone.clone(),
                reader: RowReader::new(ctx, table, columns),
            })
        });
        known.reader.read_placed(rows)
    })
}

/// Decodes rows of one table into some of its columns.
pub struct RowReader {
    decoder: RowDecoder,
}

impl RowReader {
    /// For these columns.
    pub fn new(ctx: &ExecContext, table: &TableInfo, columns: &[ScanColumn]) -> RowReader {
        let convert = lenient(ctx);
        let columns = columns.iter().map(|column| column_to_decode(&convert, table, column)).collect();
        RowReader { decoder: RowDecoder::new(columns, ctx.eval.time_zone.clone()) }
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
