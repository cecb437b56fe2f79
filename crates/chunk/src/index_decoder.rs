//! Index entries into columns: values from the key, what the key cannot give back from the value.

use tidewater_codec::index_value::IndexLayout;
use tidewater_codec::row::RowView;
use tidewater_codec::{DecodeError, Handle, HandleRef, datum, index_value, number, physical_key, row};
use tidewater_types::{Datum, FieldType, TimeZone, TypeCode};

use crate::{ColumnBuilder, ColumnToDecode};

/// No column is longer.
const TRAILING_SPACES_MAX: usize = 1 << 26;

/// Decodes the entries of one index.
pub struct IndexDecoder {
    /// For each column of the index, in key order: what it is, and which output columns show it.
    key_columns: Vec<KeyColumn>,
    /// Outputs of the integer handle.
    handle_outputs: Vec<usize>,
    /// Outputs of the id that keys begin with.
    table_outputs: Vec<usize>,
    /// Clustered primary key columns, in order.
    primary: Vec<KeyColumn>,
    wants_handle: bool,
    /// Restored rows of integer handles count spaces, too: see [`IndexDecoder::counting_spaces`].
    counts_spaces: bool,
    time_zone: TimeZone,
    spaces: Vec<u8>,
}

/// What an entry's value gives to the columns of its key.
struct RestoredRow<'a> {
    row: RowView<'a>,
    /// Whether strings of `_bin` collations are there as a number of trailing spaces.
    counts_spaces: bool,
}

struct KeyColumn {
    column: ColumnToDecode,
    /// The outputs that show it.
    outputs: Vec<usize>,
    text: Text,
}

/// What a string's key says of the string.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Text {
    /// It is the string (or the column is none).
    Exact,
    /// It lacks trailing spaces, whose number the value has.
    Trimmed,
    /// It is made of weights; the value has the string.
    Weights,
}

impl Text {
    fn of(field_type: &FieldType) -> Text {
        if !index_value::needs_restoring(field_type) {
            Text::Exact
        } else if field_type.collation.is_bin() {
            Text::Trimmed
        } else {
            Text::Weights
        }
    }
}

impl IndexDecoder {
    /// `columns` are the index's columns in key order, then the handle's: the integer handle, or those of the clustered
    /// primary key in its order, then perhaps the table's id. `primary` are the ids of the primary key's columns.
    /// `wanted` maps columns to outputs.
    pub fn new(
        mut columns: Vec<ColumnToDecode>,
        primary: &[i64],
        wanted: &[Vec<usize>],
        time_zone: TimeZone,
    ) -> IndexDecoder {
        let table_outputs = match columns.pop_if(|last| last.is_table) {
            Some(_) => wanted.get(columns.len()).cloned().unwrap_or_default(),
            None => Vec::new(),
        };
        let handle_columns = match columns.last() {
            _ if !primary.is_empty() => primary.len().min(columns.len()),
            Some(last) if last.is_handle => 1,
            _ => 0,
        };
        let key_count = columns.len() - handle_columns;
        let mut key_columns = Vec::new();
        let mut handle_outputs = Vec::new();
        let mut primary_columns = Vec::new();
        for (position, column) in columns.into_iter().enumerate() {
            let outputs = wanted.get(position).cloned().unwrap_or_default();
            let text = Text::of(&column.field_type);
            if position < key_count {
                key_columns.push(KeyColumn { column, outputs, text });
            } else if primary.is_empty() {
                handle_outputs.extend(outputs);
            } else {
                primary_columns.push(KeyColumn { column, outputs, text });
            }
        }
        let wants_handle =
            !handle_outputs.is_empty() || primary_columns.iter().any(|column| !column.outputs.is_empty());
        IndexDecoder {
            key_columns,
            handle_outputs,
            table_outputs,
            primary: primary_columns,
            wants_handle,
            counts_spaces: false,
            time_zone,
            spaces: Vec::new(),
        }
    }

    /// For indexes of Tidewater 0.1: where rows have integer handles, too, their entries tell how many spaces the key
    /// of a `_bin` string lacks, and not the string.
    pub fn counting_spaces(self, counts_spaces: bool) -> IndexDecoder {
        IndexDecoder { counts_spaces, ..self }
    }

    /// Appends an entry to the builders of the outputs.
    pub fn decode(
        &mut self,
        key: &[u8],
        value: &[u8],
        builders: &mut [ColumnBuilder],
    ) -> Result<(), DecodeError> {
        let (table, _, mut rest) = physical_key::decode_index_key(key)?;

        let counts_spaces = self.counts_spaces || index_value::layout_of(value) == IndexLayout::CommonHandle;
        let value = index_value::decode(value)?;
        for output in &self.table_outputs {
            builders[*output].append_i64(value.row_table(table).0);
        }
        let restored = value.restored.map(RowView::parse).transpose()?;
        let restored = restored.map(|row| RestoredRow { row, counts_spaces });
        for column in &self.key_columns {
            column.append(&mut rest, restored.as_ref(), &self.time_zone, &mut self.spaces, builders)?;
        }
        if self.wants_handle {
            let handle = match &value.handle {
                Some(handle) => HandleRef::from(handle),
                // A clustered key of one YEAR looks like an integer handle.
                None if !self.primary.is_empty() => HandleRef::Common(rest),
                None => match physical_key::decode_index_handle(rest)? {
                    Handle::Int(handle) => HandleRef::Int(handle),
                    Handle::Common(_) => HandleRef::Common(rest),
                },
            };
            match &handle {
                HandleRef::Int(handle) => {
                    for output in &self.handle_outputs {
                        builders[*output].append_i64(*handle);
                    }
                    if !self.primary.is_empty() {
                        return Err(DecodeError::Invalid("clustered handle"));
                    }
                }
                HandleRef::Common(bytes) => {
                    let mut input: &[u8] = bytes;
                    for column in &self.primary {
                        column.append(
                            &mut input,
                            restored.as_ref(),
                            &self.time_zone,
                            &mut self.spaces,
                            builders,
                        )?;
                    }
                    if !self.handle_outputs.is_empty() {
                        return Err(DecodeError::Invalid("integer handle"));
                    }
                }
            }
        }
        Ok(())
    }
}

impl KeyColumn {
    /// Reads the next datum of a key, repairs it from the restored data, and appends it where it is shown.
    fn append(
        &self,
        input: &mut &[u8],
        restored: Option<&RestoredRow<'_>>,
        time_zone: &TimeZone,
        scratch: &mut Vec<u8>,
        builders: &mut [ColumnBuilder],
    ) -> Result<(), DecodeError> {
        let Some((first, others)) = self.outputs.split_first() else {
            datum::skip_key_datum(input)?;
            return Ok(());
        };
        let start = *input;
        self.append_to(input, restored, time_zone, scratch, &mut builders[*first])?;
        for output in others {
            self.append_to(&mut { start }, restored, time_zone, scratch, &mut builders[*output])?;
        }
        Ok(())
    }

    fn append_to(
        &self,
        input: &mut &[u8],
        restored: Option<&RestoredRow<'_>>,
        time_zone: &TimeZone,
        scratch: &mut Vec<u8>,
        builder: &mut ColumnBuilder,
    ) -> Result<(), DecodeError> {
        let field_type = &self.column.field_type;
        if let [datum::INT_FLAG, digits @ ..] = *input
            && field_type.is_integer()
        {
            *input = digits;
            builder.append_i64(number::read_i64(input)?);
            return Ok(());
        }
        let kept = match self.text {
            Text::Exact => None,
            Text::Trimmed | Text::Weights => {
                restored.and_then(|restored| restored.row.find(self.column.id)).flatten()
            }
        };
        let is_counted =
            self.text == Text::Trimmed && restored.is_some_and(|restored| restored.counts_spaces);
        if let (Some(text), false) = (kept, is_counted) {
            datum::skip_key_datum(input)?;
            builder.append_bytes(text);
            return Ok(());
        }
        let value = datum::decode_key_datum(input, field_type)?;
        match (value, kept) {
            (Datum::Bytes(_), None) if self.text == Text::Weights => {
                // The weights are not the text.
                return Err(DecodeError::Invalid("index entry: a column's restored data is missing"));
            }
            (Datum::Bytes(text), Some(count)) => {
                let count = usize::try_from(row::decode_u64(count)?).ok();
                let count = count.filter(|count| *count <= TRAILING_SPACES_MAX);
                let count = count.ok_or(DecodeError::Invalid("restored data"))?;
                scratch.clear();
                scratch.extend_from_slice(&text);
                scratch.resize(text.len() + count, b' ');
                builder.append_bytes(scratch);
            }
            (Datum::Time(time), _) if field_type.code == TypeCode::Timestamp => {
                builder.append_time(time_zone.timestamp_to_local(time));
            }
            (value, _) => builder.append(&value),
        }
        Ok(())
    }
}
