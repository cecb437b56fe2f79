//! Writes the result of a query to a new file.

use std::collections::HashSet;
use std::io::Write;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_resource::internal::memory::budget;
use tidewater_session::internal::{FileSink, OutputFormat};
use tidewater_statement::error::from_exec;
use tidewater_statement::{Interrupt, StatementContext};
use tidewater_tabular::internal::WriterOptions;
use tidewater_tabular::{Format, OutputType, Writer};
use tidewater_types::internal::passes;
use tidewater_types::{Datum, ErrorCode, FieldType, MAX_PRECISION, MAX_SCALE, SqlError, TimeZone, TypeCode};

use crate::columns::Column;
use crate::storage::{self, NewObject, cannot_write};
use crate::wrong_option;

pub(crate) struct Output {
    object: Box<dyn NewObject>,
    writer: Writer,
    types: Vec<(FieldType, OutputType)>,
    zone: TimeZone,
    interrupt: Interrupt,
}

impl Output {
    pub(crate) async fn create(
        cx: &StatementContext,
        location: &str,
        given: &OutputFormat,
        columns: Vec<Column>,
    ) -> Result<Self, SqlError> {
        let format = match given.name.as_str() {
            "csv" => Format::Csv,
            "json" | "jsonl" | "ndjson" => Format::JsonLines,
            "parquet" => Format::Parquet,
            other => {
                return Err(wrong_option(format_args!("the format '{other}' is not CSV, JSONL or PARQUET")));
            }
        };
        let mut options = WriterOptions::default();
        options.group_bytes = Some(budget().share(16, 4 << 20, 64 << 20) as usize);
        given.options.iter().try_for_each(|(name, value)| options.set(name, value)).map_err(wrong_option)?;
        // Readers select columns by name, and would lose one of the two.
        let mut names = HashSet::new();
        if let Some((name, _)) = columns.iter().find(|(name, _)| !names.insert(name.to_lowercase())) {
            return Err(SqlError::with(ErrorCode::DupFieldname, &[name]));
        }
        let object = cx.interrupt.interruptible(storage::create(cx, location)).await.map_err(from_exec)??;
        let file = object.file().at(0);
        let (described, types) = columns
            .into_iter()
            .map(|(name, field_type)| {
                let output_type = output_type(&field_type, format);
                ((name, output_type), (field_type, output_type))
            })
            .unzip();
        let writer = Writer::with_options(Box::new(file), format, described, &options);
        let writer = writer.map_err(|error| cannot_write(object.name(), error))?;
        Ok(Self { object, writer, types, zone: cx.eval.time_zone.clone(), interrupt: cx.interrupt.clone() })
    }

    fn text(
        &self,
        value: Datum,
        (field_type, output_type): &(FieldType, OutputType),
    ) -> Result<Vec<u8>, String> {
        let mut text = Vec::new();
        let written = match value {
            // The display form of these has zero padding, raw bits, or only six digits.
            Datum::Int(number) if *output_type != OutputType::Text => write!(text, "{number}"),
            Datum::UInt(number) if *output_type != OutputType::Text => write!(text, "{number}"),
            Datum::Float(number) => write!(text, "{number:?}"),
            Datum::Double(number) => write!(text, "{number:?}"),
            Datum::Decimal(number) => write!(text, "{number}"),
            Datum::Time(local) if field_type.code == TypeCode::Timestamp && !local.is_zero() => {
                let utc = self.zone.local_to_timestamp(local).map_err(|error| error.to_string())?;
                let is_utc = *output_type == OutputType::UtcTimestamp;
                if is_utc { utc } else { local }.write_to(field_type.fsp(), &mut text);
                // A local time that occurs twice needs its offset to remain the same instant.
                match utc.micros_since_epoch().filter(|_| !is_utc && passes(&self.zone, local).is_some()) {
                    Some(micros) => {
                        write!(text, "{}", TimeZone::fixed(self.zone.offset_seconds(micros)).name())
                    }
                    None => Ok(()),
                }
            }
            Datum::Bytes(bytes) if *output_type == OutputType::Binary => return Ok(bytes),
            value => {
                field_type.write_text(&value, &mut text);
                Ok(())
            }
        };
        written.map(|()| text).map_err(|error| error.to_string())
    }
}

fn output_type(field_type: &FieldType, format: Format) -> OutputType {
    match field_type.code {
        TypeCode::Bit => OutputType::UInt,
        TypeCode::LongLong if field_type.is_unsigned() => OutputType::UInt,
        TypeCode::Year => OutputType::Int,
        _ if field_type.is_integer() => OutputType::Int,
        TypeCode::Float => OutputType::Float,
        TypeCode::Double => OutputType::Double,
        TypeCode::NewDecimal => {
            let scale = field_type.decimals.clamp(0, MAX_SCALE.into());
            let precision = if field_type.length > 0 { field_type.length } else { MAX_PRECISION.into() };
            OutputType::Decimal(precision.clamp(scale.max(1), MAX_PRECISION.into()) as u8, scale as u8)
        }
        TypeCode::Date => OutputType::Date,
        TypeCode::Timestamp if format == Format::Parquet => OutputType::UtcTimestamp,
        TypeCode::DateTime | TypeCode::Timestamp => OutputType::DateTime,
        TypeCode::Json => OutputType::Json,
        _ if field_type.is_vector() => OutputType::Text,
        TypeCode::Geometry => OutputType::Binary,
        _ if field_type.is_binary_string() => OutputType::Binary,
        // This includes TIME, because Parquet's cannot be negative or exceed a day.
        _ => OutputType::Text,
    }
}

#[async_trait]
impl FileSink for Output {
    async fn write(&mut self, chunk: Chunk) -> Result<(), SqlError> {
        for row in 0..chunk.num_rows() {
            let values = self.types.iter().enumerate().map(|(column, types)| {
                match chunk.datum(row, column, &types.0) {
                    Datum::Null => Ok(None),
                    value => self.text(value, types).map(Some),
                }
            });
            let values = values.collect::<Result<Vec<_>, _>>();
            let written =
                values.and_then(|values| self.writer.write(&values).map_err(|error| error.to_string()));
            written.map_err(|reason| cannot_write(self.object.name(), reason))?;
        }
        if self.object.file().size().is_ok_and(|size| size > self.object.quota()) {
            return Err(cannot_write(self.object.name(), "it exceeds the quota for temporary files"));
        }
        Ok(())
    }

    async fn finish(self: Box<Self>) -> Result<(), SqlError> {
        let Self { object, writer, interrupt, .. } = *self;
        writer.finish().map_err(|error| cannot_write(object.name(), error))?;
        interrupt.interruptible(object.publish()).await.map_err(from_exec)?
    }
}
