//! Stored rows straight into columns: the hottest loop of a scan.
//!
//! A row in format v2 begins with its *head*: format byte, flags, two counts, and the sorted column ids; then come end
//! offsets and values. The rows of one table nearly all have the same head (they differ only in which columns are
//! NULL), so the decoder remembers, for the last few heads it saw, where each wanted column stands. A row then costs
//! one comparison of its head and one append per wanted column.
//!
//! A long scan *stages* its rows, and decodes some dozens of them a column at a time: a branch on each value's type
//! costs more than a copy of the row.
//!
//! Hot path: nothing here may allocate per row, build a `Datum`, or search for a column whose head is known.

use tidewater_codec::{ColumnId, HandleRef, datum, number};
use tidewater_types::{Datum, FieldType, TimeZone, TypeCode};

use crate::builder::ColumnBuilder;

/// A column a [`RowDecoder`] is to produce.
#[derive(Debug, Clone)]
pub struct ColumnToDecode {
    /// The column's id, as in the stored row.
    pub id: ColumnId,
    /// Its type.
    pub field_type: FieldType,
    /// The value of rows that were written before the column existed.
    pub default: Datum,
    /// The column is the table's integer handle: its value is in the key.
    pub is_handle: bool,
    /// The column's position among the primary key's columns, when the table is clustered by them: its value is in
    /// the key unless the row has it too.
    pub handle_part: Option<usize>,
    /// The column is the id that the row's key begins with: of its table, or of its partition.
    pub is_table: bool,
}

impl ColumnToDecode {
    /// A column stored in the row, NULL where it is missing.
    pub fn new(id: ColumnId, field_type: FieldType) -> Self {
        Self { id, field_type, default: Datum::Null, is_handle: false, handle_part: None, is_table: false }
    }

    /// The integer handle.
    pub fn handle(field_type: FieldType) -> Self {
        Self { is_handle: true, ..Self::new(ColumnId(-1), field_type) }
    }

    /// The id of the row's table, or of its partition.
    pub fn table(field_type: FieldType) -> Self {
        Self { is_table: true, ..Self::new(ColumnId(-3), field_type) }
    }

    /// The same with a value for rows without the column.
    pub fn with_default(self, default: Datum) -> Self {
        Self { default, ..self }
    }

    /// The same as part of a clustered primary key.
    pub fn with_handle_part(self, position: usize) -> Self {
        Self { handle_part: Some(position), ..self }
    }

    fn may_be_in_key(&self) -> bool {
        self.is_handle || self.is_table || self.handle_part.is_some()
    }
}

/// Why a stored row cannot be read. All of these mean corrupt data or a wrong schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RowDecodeError {
    /// The first byte is not that of row format v2.
    #[error("unknown row format {0}")]
    UnknownFormat(u8),
    /// The row ends early, or an offset points outside.
    #[error("truncated row")]
    Truncated,
    /// A value is not of its column's form.
    #[error("malformed {0} in a row")]
    Malformed(&'static str),
    /// The key's handle is not of the table's kind.
    #[error("the row handle does not match the table definition")]
    WrongHandle,
    /// A column of one chunk would pass 2 GiB.
    #[error("a chunk column would exceed 2 GiB")]
    TooLong,
}

/// Decodes rows of one table into builders, one for each wanted column.
#[derive(Debug)]
pub struct RowDecoder {
    columns: Vec<ColumnToDecode>,
    time_zone: TimeZone,
    layouts: Vec<Layout>,
    recent: usize,
    table: i64,
    /// The columns whose values may come from a row's key. They are never staged.
    of_key: Vec<usize>,
    /// Rows whose other columns are not decoded yet: their bytes, and for each its layout and its end.
    staged_bytes: Vec<u8>,
    staged: Vec<(usize, usize)>,
}

/// Where the wanted columns stand in rows with one head.
#[derive(Debug)]
struct Layout {
    head: Box<[u8]>,
    offset_width: usize,
    values_start: usize,
    slots: Box<[Slot]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Slot {
    /// The n-th value of the row.
    Value(u32),
    Null,
    Handle,
    Table,
    HandlePart(u32),
    Default,
}

const FORMAT_V2: u8 = 128;
const FLAG_BIG: u8 = 1;
/// Heads remembered. A table has one for each combination of NULLs that occurs.
const LAYOUTS_MAX: usize = 16;
/// Staged rows stay in the processor's first cache.
const STAGED_BYTES_MAX: usize = 16 << 10;
/// A longer row is not worth a copy.
const STAGED_ROW_BYTES_MAX: usize = 512;

impl RowDecoder {
    /// A decoder of these columns. TIMESTAMPs are turned into `time_zone`.
    pub fn new(columns: Vec<ColumnToDecode>, time_zone: TimeZone) -> Self {
        let of_key = (0..columns.len()).filter(|at| columns[*at].may_be_in_key()).collect();
        let (staged_bytes, staged) = (Vec::new(), Vec::new());
        Self { columns, time_zone, layouts: Vec::new(), recent: 0, table: 0, of_key, staged_bytes, staged }
    }

    /// The rows that follow are of this table, or partition.
    pub fn set_table(&mut self, table: i64) {
        self.table = table;
    }

    /// The columns, in the order of the builders.
    pub fn columns(&self) -> &[ColumnToDecode] {
        &self.columns
    }

    /// Whether some column's value may be in the key. If not, any handle will do.
    pub fn needs_handle(&self) -> bool {
        !self.of_key.is_empty()
    }

    /// Builders for this decoder's columns.
    pub fn builders(&self, capacity: usize) -> Vec<ColumnBuilder> {
        self.columns.iter().map(|c| ColumnBuilder::new(&c.field_type, capacity)).collect()
    }

    /// Appends one row to the builders. After an error the builders may differ in length: drop them.
    pub fn decode_row<'a>(
        &mut self,
        handle: impl Into<HandleRef<'a>>,
        value: &[u8],
        builders: &mut [ColumnBuilder],
    ) -> Result<(), RowDecodeError> {
        self.decode_staged(builders)?;
        if !self.layouts.get(self.recent).is_some_and(|layout| value.starts_with(&layout.head)) {
            self.recent = self.find_layout(value)?;
        }
        self.decode_columns(0..self.columns.len(), handle.into(), value, builders)
    }

    /// As [`Self::decode_row`], but the builders are complete only after [`Self::decode_staged`].
    #[inline]
    pub fn stage_row(
        &mut self,
        handle: HandleRef<'_>,
        value: &[u8],
        builders: &mut [ColumnBuilder],
    ) -> Result<(), RowDecodeError> {
        let fits = |layout: &Layout| value.starts_with(&layout.head);
        let known = match self.layouts.get(self.recent) {
            Some(layout) if fits(layout) => Some(self.recent),
            _ => self.layouts.iter().position(fits),
        };
        let Some(layout) = known.filter(|_| value.len() <= STAGED_ROW_BYTES_MAX) else {
            return self.decode_row(handle, value, builders);
        };
        self.recent = layout;
        if !self.of_key.is_empty() {
            self.decode_columns(self.of_key.iter().copied(), handle, value, builders)?;
        }
        if self.of_key.len() < self.columns.len() {
            self.staged_bytes.extend_from_slice(value);
            self.staged.push((layout, self.staged_bytes.len()));
        }
        if self.staged_bytes.len() < STAGED_BYTES_MAX { Ok(()) } else { self.decode_staged(builders) }
    }

    /// Appends what is missing of the staged rows.
    pub fn decode_staged(&mut self, builders: &mut [ColumnBuilder]) -> Result<(), RowDecodeError> {
        if self.staged.is_empty() {
            return Ok(());
        }
        let decoded = self.decode_staged_columns(builders);
        self.staged.clear();
        self.staged_bytes.clear();
        decoded
    }

    fn decode_staged_columns(&self, builders: &mut [ColumnBuilder]) -> Result<(), RowDecodeError> {
        let (mut rows, mut values, mut start) = (Vec::new(), Vec::new(), 0);
        for run in self.staged.chunk_by(|one, other| one.0 == other.0) {
            let layout = &self.layouts[run[0].0];
            rows.clear();
            rows.extend(
                run.iter().map(|(_, end)| &self.staged_bytes[std::mem::replace(&mut start, *end)..*end]),
            );
            for ((slot, column), builder) in layout.slots.iter().zip(&self.columns).zip(&mut *builders) {
                match *slot {
                    _ if column.may_be_in_key() => {}
                    Slot::Value(index) => {
                        layout.values_of(&rows, index, &mut values)?;
                        builder.extend_encoded(&values, &column.field_type, &self.time_zone)?;
                    }
                    Slot::Null => rows.iter().for_each(|_| builder.append_null()),
                    _ => rows.iter().for_each(|_| builder.append(&column.default)),
                }
            }
        }
        Ok(())
    }

    /// Some columns of a row that has the recent layout.
    #[inline]
    fn decode_columns(
        &self,
        columns: impl Iterator<Item = usize>,
        handle: HandleRef<'_>,
        value: &[u8],
        builders: &mut [ColumnBuilder],
    ) -> Result<(), RowDecodeError> {
        let layout = &self.layouts[self.recent];
        let parts = layout.parts(value)?;
        for at in columns {
            let (column, builder) = (&self.columns[at], &mut builders[at]);
            match (layout.slots[at], handle) {
                (Slot::Value(index), _) => {
                    builder.append_encoded(parts.value(index)?, &column.field_type, &self.time_zone)?;
                }
                (Slot::Null, _) => builder.append_null(),
                (Slot::Handle, HandleRef::Int(handle)) => builder.append_i64(handle),
                (Slot::Handle, HandleRef::Common(_)) => return Err(RowDecodeError::WrongHandle),
                (Slot::Table, _) => builder.append_i64(self.table),
                (Slot::HandlePart(position), _) => {
                    append_handle_part(
                        handle,
                        position as usize,
                        &column.field_type,
                        &self.time_zone,
                        builder,
                    )?;
                }
                (Slot::Default, _) => builder.append(&column.default),
            }
        }
        Ok(())
    }

    fn find_layout(&mut self, value: &[u8]) -> Result<usize, RowDecodeError> {
        if let Some(found) = self.layouts.iter().position(|l| value.starts_with(&l.head)) {
            return Ok(found);
        }
        let layout = Layout::of(value, &self.columns)?;
        if self.layouts.len() < LAYOUTS_MAX {
            self.layouts.push(layout);
            return Ok(self.layouts.len() - 1);
        }
        let oldest = (self.recent + 1) % LAYOUTS_MAX;
        self.layouts[oldest] = layout;
        Ok(oldest)
    }
}

impl Layout {
    /// The n-th value of each row.
    fn values_of<'a>(
        &self,
        rows: &[&'a [u8]],
        index: u32,
        values: &mut Vec<&'a [u8]>,
    ) -> Result<(), RowDecodeError> {
        values.clear();
        if self.offset_width != 2 {
            return rows
                .iter()
                .try_for_each(|row| self.parts(row)?.value(index).map(|value| values.push(value)));
        }
        // The end of the value before, and its own. Before the first offset stands the head.
        let (at, start_mask) =
            (self.head.len() + 2 * index as usize - 2, if index == 0 { 0 } else { u16::MAX });
        let value = |row: &'a [u8]| {
            let (offsets, values) = row.split_at_checked(self.values_start)?;
            let [a, b, c, d] = *offsets.get(at..)?.first_chunk()?;
            values.get(
                usize::from(u16::from_le_bytes([a, b]) & start_mask)..usize::from(u16::from_le_bytes([c, d])),
            )
        };
        let mut is_whole = true;
        values.extend(rows.iter().map(|row| {
            let value = value(row);
            is_whole &= value.is_some();
            value.unwrap_or_default()
        }));
        if is_whole { Ok(()) } else { Err(RowDecodeError::Truncated) }
    }

    #[inline(always)]
    fn parts<'a>(&self, row: &'a [u8]) -> Result<Parts<'a>, RowDecodeError> {
        let offsets = row.get(self.head.len()..self.values_start).ok_or(RowDecodeError::Truncated)?;
        Ok(Parts { offsets, offset_width: self.offset_width, values: &row[self.values_start..] })
    }

    fn of(value: &[u8], columns: &[ColumnToDecode]) -> Result<Self, RowDecodeError> {
        let [format, flags, a, b, c, d, ..] = *value else { return Err(RowDecodeError::Truncated) };
        if format != FORMAT_V2 {
            return Err(RowDecodeError::UnknownFormat(format));
        }
        let present = usize::from(u16::from_le_bytes([a, b]));
        let nulls = usize::from(u16::from_le_bytes([c, d]));
        let (id_width, offset_width) = if flags & FLAG_BIG != 0 { (4, 4) } else { (1, 2) };
        let head_len = 6 + id_width * (present + nulls);
        let head = value.get(..head_len).ok_or(RowDecodeError::Truncated)?;
        let ids: Vec<i64> = head[6..]
            .chunks_exact(id_width)
            .map(|id| {
                if let [a, b, c, d] = *id {
                    i64::from(u32::from_le_bytes([a, b, c, d]))
                } else {
                    i64::from(id[0])
                }
            })
            .collect();
        let (present_ids, null_ids) = ids.split_at(present);
        let slot = |column: &ColumnToDecode| {
            if column.is_handle {
                Slot::Handle
            } else if column.is_table {
                Slot::Table
            } else if let Ok(index) = present_ids.binary_search(&column.id.0) {
                Slot::Value(index as u32)
            } else if let Some(position) = column.handle_part {
                Slot::HandlePart(position as u32)
            } else if null_ids.binary_search(&column.id.0).is_ok() {
                Slot::Null
            } else {
                Slot::Default
            }
        };
        Ok(Self {
            head: head.into(),
            offset_width,
            values_start: head_len + offset_width * present,
            slots: columns.iter().map(slot).collect(),
        })
    }
}

/// What follows the head of a row. The offsets' length was checked against the layout.
struct Parts<'a> {
    offsets: &'a [u8],
    offset_width: usize,
    values: &'a [u8],
}

impl<'a> Parts<'a> {
    #[inline(always)]
    fn value(&self, index: u32) -> Result<&'a [u8], RowDecodeError> {
        let end = |index: u32| end_of(self.offsets, self.offset_width, index as usize);
        self.values.get(index.checked_sub(1).map_or(0, end)..end(index)).ok_or(RowDecodeError::Truncated)
    }
}

#[inline(always)]
fn end_of(offsets: &[u8], width: usize, index: usize) -> usize {
    let at = &offsets[index * width..];
    if width == 2 {
        usize::from(u16::from_le_bytes([at[0], at[1]]))
    } else {
        u32::from_le_bytes([at[0], at[1], at[2], at[3]]) as usize
    }
}

/// A clustered primary key's column out of the key.
fn append_handle_part(
    handle: HandleRef<'_>,
    position: usize,
    field_type: &FieldType,
    time_zone: &TimeZone,
    builder: &mut ColumnBuilder,
) -> Result<(), RowDecodeError> {
    let HandleRef::Common(mut rest) = handle else { return Err(RowDecodeError::WrongHandle) };
    for _ in 0..position {
        match rest.split_first_chunk::<9>() {
            Some(([datum::INT_FLAG, ..], behind)) => rest = behind,
            _ => drop(datum::skip_key_datum(&mut rest).map_err(|_| RowDecodeError::WrongHandle)?),
        }
    }
    if let [datum::INT_FLAG, digits @ ..] = rest
        && field_type.is_integer()
        && let Ok(value) = number::read_i64(&mut { digits })
    {
        builder.append_i64(value);
        return Ok(());
    }
    let value = datum::decode_key_datum(&mut rest, field_type).map_err(|_| RowDecodeError::WrongHandle)?;
    match value {
        Datum::Time(stored) if field_type.code == TypeCode::Timestamp && !stored.is_zero() => {
            builder.append(&Datum::Time(time_zone.timestamp_to_local(stored)));
        }
        other => builder.append(&other),
    }
    Ok(())
}
