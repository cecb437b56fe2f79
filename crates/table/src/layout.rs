//! How a table's rows and index entries look in the store. Hot path: nothing here is looked up by name, and buffers
//! are the caller's.

use std::borrow::Cow;
use std::sync::Arc;

use smallvec::SmallVec;
use tidewater_catalog::{ColumnChange, FULL_LENGTH, HandleKind, IndexInfo, TableInfo};
use tidewater_codec::{
    ColumnId, DecodeError, Handle, Key, PhysicalTableId, RowPlace, datum, physical_key, row,
};
use tidewater_types::{Collation, ConvertContext, Datum, FieldType, SqlMode, TimeZone, TypeCode, Warning};

use crate::error::TableError;
use crate::generated::GeneratedColumns;
use crate::partitions::Partitioner;

mod converter;
mod entry;
pub(crate) mod entry_value;
mod several;

pub use converter::RowConverter;
use converter::{convert_column, replace_null};
pub use entry::IndexEntry;

/// Largest row in bytes: TiDB's largest `txn-entry-size-limit`, above what `max_allowed_packet` lets in by default.
pub const ROW_BYTES_MAX: usize = 120 << 20;

/// Names of hidden columns and indexes that take the place of others at the end of a change begin so.
pub const CHANGING_PREFIX: &str = "_changing$";

/// A table with all that writing its rows needs, ready for use.
///
/// A *row* here is a slice of datums, one per column of [`TableInfo::columns`] in order (columns of all states), with
/// TIMESTAMPs in the session's time zone.
pub struct TableLayout {
    /// The description.
    pub info: Arc<TableInfo>,
    time_zone: TimeZone,
    handle: HandleColumns,
    /// Offsets of the columns that stand in the row value.
    stored: Vec<usize>,
    timestamps: Vec<usize>,
    /// The columns that are being changed over, whose values or index entries may be stored.
    changing: Vec<Changing>,
    generated: Option<Arc<GeneratedColumns>>,
    partitioner: Option<Partitioner>,
    /// While rows are being moved to other partitions: where their copies go.
    copies: Option<Partitioner>,
    encoder: row::RowEncoder,
}

/// Where a new row goes.
#[derive(Debug, Clone)]
pub struct NewPlace {
    /// The partition, or the table that has none.
    pub table: PhysicalTableId,
    /// `None`: by a hidden row id, which the caller has to give.
    pub handle: Option<Handle>,
}

impl From<&RowPlace> for NewPlace {
    fn from(place: &RowPlace) -> Self {
        NewPlace { table: place.table, handle: Some(place.handle.clone()) }
    }
}

/// Offsets of columns in [`TableInfo::columns`].
pub type Offsets = SmallVec<[usize; 2]>;

/// A column that takes the new form of another's values.
struct Changing {
    offset: usize,
    source: usize,
    /// Whether new rows have a value in it, or only old ones may.
    is_writable: bool,
    /// The rules of the session that asked for the change.
    context: ConvertContext,
}

enum HandleColumns {
    RowId,
    Int(usize),
    /// Offsets of the primary key's columns, in key order.
    Common(Vec<usize>),
}

impl TableLayout {
    /// Prepares a table.
    pub fn new(info: Arc<TableInfo>, time_zone: TimeZone) -> Self {
        let handle = match info.handle() {
            HandleKind::RowId => HandleColumns::RowId,
            HandleKind::IntColumn(column) => HandleColumns::Int(column.offset),
            HandleKind::Common(index) => {
                HandleColumns::Common(index.columns.iter().map(|part| part.offset).collect())
            }
        };
        let in_key = |offset: usize| match &handle {
            HandleColumns::RowId => false,
            HandleColumns::Int(handle) => *handle == offset,
            // A key that can be turned back needs no second copy in the value.
            HandleColumns::Common(offsets) => {
                offsets.contains(&offset) && !is_lossy(&info.columns[offset].field_type)
            }
        };
        let stored = info
            .writable_columns()
            .filter(|column| !column.is_virtual_generated() && !in_key(column.offset))
            .map(|column| column.offset)
            .collect();
        let timestamps = info
            .columns
            .iter()
            .filter(|column| column.field_type.code == TypeCode::Timestamp)
            .map(|column| column.offset)
            .collect();
        let changing = info
            .columns
            .iter()
            .filter(|column| column.hidden && column.state.is_deletable() && !column.state.is_public())
            .filter_map(|column| {
                let source = info.column(column.dependencies.as_ref()?.keys().next()?)?;
                let mut context = column.change.as_deref().map_or_else(lenient_context, change_context);
                context.strict = column.change.as_deref().is_none_or(|change| change.sql_mode.is_strict());
                context.column = Arc::from(source.name.as_str());
                let is_writable = column.state.is_writable();
                Some(Changing { offset: column.offset, source: source.offset, is_writable, context })
            })
            .collect();
        let encoder = row::RowEncoder::new();
        Self {
            info,
            time_zone,
            handle,
            stored,
            timestamps,
            changing,
            generated: None,
            partitioner: None,
            copies: None,
            encoder,
        }
    }

    /// Finds the partitions of rows by these: without them, a table with partitions cannot be written to.
    pub fn with_partitioners(self, own: Option<Partitioner>, copies: Option<Partitioner>) -> Self {
        Self { partitioner: own, copies, ..self }
    }

    /// Computes generated columns where rows do not have them: without this, virtual columns read as NULL.
    pub fn with_generated(self, generated: Arc<GeneratedColumns>) -> Self {
        Self { generated: Some(generated), ..self }
    }

    /// The generated columns, if they were given.
    pub fn generated(&self) -> Option<&Arc<GeneratedColumns>> {
        self.generated.as_ref()
    }

    /// A row to be stored, with the values of columns that are being changed over computed from the old ones; and the
    /// offsets of such columns that have no value for this row and need none yet.
    ///
    /// # Errors
    /// The new type does not take the value.
    pub fn complete<'r>(&self, row: &'r [Datum]) -> Result<(Cow<'r, [Datum]>, Offsets), TableError> {
        self.complete_unless(row, |changing| changing.is_writable)
    }

    /// A row that is stored already, completed likewise. Where the new type does not take its value, which will be told
    /// to those who change the column, the row has no entries in the indexes on that.
    pub fn complete_stored<'r>(&self, row: &'r [Datum]) -> (Cow<'r, [Datum]>, Offsets) {
        // Nothing is an error here.
        self.complete_unless(row, |_| false).unwrap_or_else(|_| (Cow::Borrowed(row), Offsets::new()))
    }

    fn complete_unless<'r>(
        &self,
        row: &'r [Datum],
        is_error: impl Fn(&Changing) -> bool,
    ) -> Result<(Cow<'r, [Datum]>, Offsets), TableError> {
        let mut completed = Cow::Borrowed(row);
        let mut refused = Offsets::new();
        for changing in &self.changing {
            match self.changed_over(changing, row) {
                Ok(value) => completed.to_mut()[changing.offset] = value,
                Err(error) if is_error(changing) => return Err(error),
                Err(_) => refused.push(changing.offset),
            }
        }
        Ok((completed, refused))
    }

    fn changed_over(&self, changing: &Changing, row: &[Datum]) -> Result<Datum, TableError> {
        let Changing { offset, source, context, .. } = changing;
        let column = &self.info.columns[*offset];
        let old = &self.info.columns[*source];
        let of_expression =
            self.generated.as_ref().and_then(|generated| generated.value(*offset, row, context));
        if let Some(value) = of_expression {
            let value =
                value.map_err(|source| TableError::Conversion { column: old.name.to_string(), source })?;
            return match value {
                Datum::Null if column.field_type.is_not_null() => {
                    replace_null(old, &column.field_type, context, &self.time_zone)
                }
                value => Ok(value),
            };
        }
        // What a TIMESTAMP means depends on where one stands: rows come in our zone, the change has its own.
        let value = moved(&row[*source], &old.field_type, &self.time_zone, &context.time_zone);
        if value.is_null() && column.field_type.is_not_null() {
            return replace_null(old, &column.field_type, context, &self.time_zone);
        }
        let value = convert_column(&value, &old.field_type, &column.field_type, context)
            .map_err(|source| TableError::Conversion { column: old.name.to_string(), source })?;
        Ok(moved(&value, &column.field_type, &context.time_zone, &self.time_zone))
    }

    /// The offset of each column that will replace another, and the rules of its change.
    pub(crate) fn changing_rules(&self) -> impl Iterator<Item = (usize, &ConvertContext)> {
        let written = self.changing.iter().filter(|changing| changing.is_writable);
        written.map(|changing| (changing.offset, &changing.context))
    }

    /// Numbers the row that is completed next, for what its conversion to a new type warns of.
    pub fn number_row(&mut self, row: u64) {
        for changing in &mut self.changing {
            changing.context.row = row;
        }
    }

    /// What conversions to new types have warned of since this was last asked.
    pub fn take_warnings(&self) -> Vec<Warning> {
        self.changing.iter().flat_map(|changing| changing.context.warnings.take()).collect()
    }

    /// Whether rows are found by a hidden row id, which the caller has to give.
    pub fn needs_row_id(&self) -> bool {
        matches!(self.handle, HandleColumns::RowId)
    }

    /// The handle of a row; `None` for tables with hidden row ids.
    pub fn handle_of(&self, row: &[Datum]) -> Result<Option<Handle>, TableError> {
        match &self.handle {
            HandleColumns::RowId => Ok(None),
            HandleColumns::Int(offset) => Ok(Some(Handle::Int(integer(&row[*offset])))),
            HandleColumns::Common(offsets) => {
                let mut key = Vec::with_capacity(16 * offsets.len());
                for &offset in offsets {
                    let column = &self.info.columns[offset];
                    let utc = self.to_utc(offset, &row[offset])?;
                    datum::encode_key_datum(
                        utc.as_ref().unwrap_or(&row[offset]),
                        &column.field_type,
                        &mut key,
                    )
                    .map_err(|source| self.corrupt(source))?;
                }
                Ok(Some(Handle::Common(key.into())))
            }
        }
    }

    /// The partition that a row belongs to, or the table if it has none.
    pub fn physical_table(&self, row: &[Datum]) -> Result<PhysicalTableId, TableError> {
        match &self.partitioner {
            Some(partitioner) => partitioner.physical_table(row),
            None => {
                debug_assert!(self.info.partition.is_none(), "a layout without partitioner");
                Ok(self.info.whole())
            }
        }
    }

    /// Where the copy of a row is, or is to be, while rows are being moved to other partitions; `None` if it stays.
    pub fn copy_of(&self, row: &[Datum], place: &RowPlace) -> Result<Option<RowPlace>, TableError> {
        let Some(copies) = &self.copies else { return Ok(None) };
        let table = copies.physical_table(row)?;
        // Readers would find a row twice if it were copied to a partition that stays, such as the DEFAULT one.
        if table != place.table && self.info.physical_tables().any(|own| own == table) {
            return Err(copies.refusal(row));
        }
        Ok((table != place.table).then(|| RowPlace { table, handle: place.handle.clone() }))
    }

    /// Whether writers keep copies of rows that are being moved, or only remove them.
    pub fn writes_copies(&self) -> bool {
        self.info.partition_change.as_ref().is_some_and(|change| change.state.is_writable())
    }

    /// Where a new row goes.
    pub fn place_for(&self, row: &[Datum]) -> Result<NewPlace, TableError> {
        Ok(NewPlace { table: self.physical_table(row)?, handle: self.handle_of(row)? })
    }

    /// Where a row goes that was at `old` before a change. Hidden row ids stay.
    pub fn new_place(&self, row: &[Datum], old: &RowPlace) -> Result<RowPlace, TableError> {
        let handle = self.handle_of(row)?.unwrap_or_else(|| old.handle.clone());
        Ok(RowPlace { table: self.physical_table(row)?, handle })
    }

    /// Whether a row needs another hidden row id in the partition it goes to.
    pub fn renumbers(&self, old: &RowPlace, new: &RowPlace) -> bool {
        self.info.row_ids_repeat && self.needs_row_id() && old.table != new.table
    }

    /// The key of a row.
    pub fn key_at(&self, place: &RowPlace) -> Key {
        physical_key::row_key(place.table, &place.handle)
    }

    /// The value of a row.
    pub fn row_value(&mut self, row: &[Datum]) -> Result<Vec<u8>, TableError> {
        let converted = self.utc_timestamps(row)?;
        let info = Arc::clone(&self.info);
        let columns: SmallVec<[(ColumnId, &Datum, &FieldType); 16]> = self
            .stored
            .iter()
            .map(|&offset| {
                let column = &info.columns[offset];
                let value =
                    converted.iter().find(|(at, _)| *at == offset).map_or(&row[offset], |(_, value)| value);
                (column.id, value, &column.field_type)
            })
            .collect();
        let mut value = Vec::new();
        self.encoder
            .encode(&columns, &mut value)
            .map_err(|source| TableError::Corrupt { table: info.name.to_string(), source })?;
        if value.len() > ROW_BYTES_MAX {
            return Err(TableError::EntryTooLarge { size: value.len(), max: ROW_BYTES_MAX });
        }
        Ok(value)
    }

    /// Whether an index has entries of its own. The clustered primary key and vector indexes have none.
    pub fn has_entries(&self, index: &IndexInfo) -> bool {
        !(index.primary && self.info.is_common_handle) && index.vector_metric().is_none()
    }

    /// Reads a row value back into datums of all columns, with TIMESTAMPs in the session's time zone. Virtual columns
    /// are NULL unless the layout has [their expressions](Self::with_generated).
    pub fn decode_row(&self, handle: &Handle, value: &[u8]) -> Result<Vec<Datum>, TableError> {
        self.decode_columns(handle, value, |_| true)
    }

    /// As [`decode_row`](Self::decode_row), with NULL in the columns at whose offsets `is_wanted` is false. Virtual
    /// columns are computed from that.
    pub fn decode_columns(
        &self,
        handle: &Handle,
        value: &[u8],
        is_wanted: impl Fn(usize) -> bool,
    ) -> Result<Vec<Datum>, TableError> {
        let view = row::RowView::parse(value).map_err(|source| self.corrupt(source))?;
        let mut datums = Vec::with_capacity(self.info.columns.len());
        for column in &self.info.columns {
            if !is_wanted(column.offset) {
                datums.push(Datum::Null);
                continue;
            }
            let datum = match view.find(column.id) {
                Some(Some(bytes)) => {
                    let datum = row::decode_value(bytes, &column.field_type)
                        .map_err(|source| self.corrupt(source))?;
                    self.to_local(column.offset, datum)
                }
                Some(None) => Datum::Null,
                None => self.absent(column.offset, handle)?,
            };
            datums.push(datum);
        }
        if let Some(generated) = &self.generated {
            generated.fill_virtual(&mut datums);
        }
        Ok(datums)
    }

    /// The value of a column that is not in the row value: part of the key, or added later.
    fn absent(&self, offset: usize, handle: &Handle) -> Result<Datum, TableError> {
        let column = &self.info.columns[offset];
        match (&self.handle, handle) {
            (HandleColumns::Int(at), Handle::Int(value)) if *at == offset => {
                Ok(if column.field_type.is_unsigned() {
                    Datum::UInt(*value as u64)
                } else {
                    Datum::Int(*value)
                })
            }
            (HandleColumns::Common(offsets), Handle::Common(bytes)) if offsets.contains(&offset) => {
                let mut input: &[u8] = bytes;
                for &at in offsets {
                    if at == offset {
                        let datum = datum::decode_key_datum(&mut input, &column.field_type)
                            .map_err(|source| self.corrupt(source))?;
                        return Ok(self.to_local(offset, datum));
                    }
                    datum::skip_key_datum(&mut input).map_err(|source| self.corrupt(source))?;
                }
                Ok(Datum::Null)
            }
            _ => Ok(column.origin_default_datum(&self.convert_context())),
        }
    }

    /// The context in which stored default texts are read: nothing fails, nothing warns.
    pub fn convert_context(&self) -> ConvertContext {
        ConvertContext { time_zone: self.time_zone.clone(), ..lenient_context() }
    }

    /// A row for a duplicate's message or a check: the text of an index's columns, as far as they are in its keys,
    /// joined by
    /// `-`.
    pub fn entry_text(&self, index: Option<&IndexInfo>, row: &[Datum]) -> String {
        let parts: Vec<(usize, i32)> = match (index, &self.handle) {
            (Some(index), _) => {
                index.declared_columns().iter().map(|part| (part.offset, part.length)).collect()
            }
            (None, HandleColumns::Int(offset)) => vec![(*offset, FULL_LENGTH)],
            (None, HandleColumns::Common(offsets)) => {
                offsets.iter().map(|offset| (*offset, FULL_LENGTH)).collect()
            }
            (None, HandleColumns::RowId) => Vec::new(),
        };
        let texts = parts.into_iter().map(|(offset, length)| {
            if self.info.columns[offset].is_array {
                return crate::text::datum_text(&self.array(offset, row), &FieldType::json());
            }
            let field_type = &self.info.columns[offset].field_type;
            let prefix =
                (length != FULL_LENGTH).then(|| entry::cut(&row[offset], field_type, length)).flatten();
            crate::text::key_text(prefix.as_ref().unwrap_or(&row[offset]), field_type)
        });
        texts.collect::<Vec<_>>().join("-")
    }

    /// The error for a second row with the same key.
    pub fn duplicate(&self, index: Option<&IndexInfo>, row: &[Datum]) -> TableError {
        let key = index.map_or("PRIMARY", |index| index.name.as_str().trim_start_matches(CHANGING_PREFIX));
        TableError::Duplicate { entry: self.entry_text(index, row), key: format!("{}.{key}", self.info.name) }
    }

    fn corrupt(&self, source: DecodeError) -> TableError {
        TableError::Corrupt { table: self.info.name.to_string(), source }
    }

    fn utc_timestamps(&self, row: &[Datum]) -> Result<SmallVec<[(usize, Datum); 2]>, TableError> {
        let mut converted = SmallVec::new();
        for &offset in &self.timestamps {
            if let Some(utc) = self.to_utc(offset, &row[offset])? {
                converted.push((offset, utc));
            }
        }
        Ok(converted)
    }

    fn to_utc(&self, offset: usize, value: &Datum) -> Result<Option<Datum>, TableError> {
        let column = &self.info.columns[offset];
        match value {
            Datum::Time(time) if column.field_type.code == TypeCode::Timestamp => {
                self.time_zone.local_to_timestamp(*time).map(|utc| Some(Datum::Time(utc))).map_err(|_| {
                    TableError::InvalidLocalTime {
                        value: time.format(column.field_type.fsp()),
                        column: column.name.to_string(),
                    }
                })
            }
            _ => Ok(None),
        }
    }

    fn to_local(&self, offset: usize, value: Datum) -> Datum {
        match value {
            Datum::Time(time) if self.info.columns[offset].field_type.code == TypeCode::Timestamp => {
                Datum::Time(self.time_zone.timestamp_to_local(time))
            }
            value => value,
        }
    }

    /// What the DEFAULT clause of a column gives, if it is a plain value; `None` when it has to be computed or is
    /// missing.
    pub fn literal_default(&self, offset: usize) -> Option<Datum> {
        crate::literal_default(&self.info.columns[offset], &self.time_zone)
    }
}

/// The bits of an integer handle.
fn integer(value: &Datum) -> i64 {
    match value {
        Datum::Int(value) => *value,
        Datum::UInt(value) => *value as i64,
        _ => 0,
    }
}

/// Whether a value of this type cannot be read back from a key: its sort key is not the value.
pub(crate) fn is_lossy(field_type: &FieldType) -> bool {
    field_type.is_string() && !matches!(field_type.collation, Collation::Binary | Collation::Utf8mb4_0900Bin)
}

fn lenient_context() -> ConvertContext {
    ConvertContext::new(SqlMode::empty())
}

/// The context of a change of type.
fn change_context(change: &ColumnChange) -> ConvertContext {
    ConvertContext {
        // A name that was a zone's when the statement began still is; should it not be, UTC is as good as any other.
        time_zone: TimeZone::parse(&change.time_zone).unwrap_or_else(|_| TimeZone::utc()),
        now_micros: change.now_micros,
        ..ConvertContext::new(change.sql_mode)
    }
}

/// The value as it reads in another time zone.
pub(crate) fn moved(value: &Datum, field_type: &FieldType, from: &TimeZone, to: &TimeZone) -> Datum {
    match value {
        Datum::Time(time) if field_type.code == TypeCode::Timestamp => {
            // A time that does not exist where it was written is left to the encoder, which says so.
            Datum::Time(from.local_to_timestamp(*time).map_or(*time, |utc| to.timestamp_to_local(utc)))
        }
        other => other.clone(),
    }
}
