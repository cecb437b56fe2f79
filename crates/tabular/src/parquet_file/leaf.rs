//! A cursor over the levels and values of one column chunk.

use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::{
    BoolType, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type, Int64Type,
    Int96Type,
};
use parquet::errors::Result;
use parquet::schema::types::ColumnDescriptor;

use super::meaning::Meaning;
use super::values::{NANOS_PER_DAY, Value};

const JULIAN_DAY_OF_EPOCH: i128 = 2_440_588;

pub(super) struct Leaf {
    pub(super) meaning: Meaning,
    /// That of a decimal.
    pub(super) precision: i32,
    values: Values,
    /// The definition level at which there is a value.
    present: i16,
    /// Both are empty if their maximum is 0.
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    level_count: usize,
    next_level: usize,
    next_value: usize,
}

enum Values {
    Boolean(Typed<BoolType>),
    Int32(Typed<Int32Type>),
    Int64(Typed<Int64Type>),
    Int96(Typed<Int96Type>),
    Float(Typed<FloatType>),
    Double(Typed<DoubleType>),
    Bytes(Typed<ByteArrayType>),
    Fixed(Typed<FixedLenByteArrayType>),
}

struct Typed<T: DataType> {
    reader: ColumnReaderImpl<T>,
    values: Vec<T::T>,
}

impl<T: DataType> Typed<T> {
    fn new(reader: ColumnReaderImpl<T>) -> Self {
        Self { reader, values: Vec::new() }
    }

    fn read(&mut self, rows: usize, levels: (&mut Vec<i16>, &mut Vec<i16>)) -> Result<(usize, usize, usize)> {
        self.values.clear();
        self.reader.read_records(rows, Some(levels.0), Some(levels.1), &mut self.values)
    }
}

impl Leaf {
    pub(super) fn new(column: &ColumnDescriptor, meaning: Meaning, reader: ColumnReader) -> Self {
        Self {
            meaning,
            precision: column.type_precision(),
            values: match reader {
                ColumnReader::BoolColumnReader(reader) => Values::Boolean(Typed::new(reader)),
                ColumnReader::Int32ColumnReader(reader) => Values::Int32(Typed::new(reader)),
                ColumnReader::Int64ColumnReader(reader) => Values::Int64(Typed::new(reader)),
                ColumnReader::Int96ColumnReader(reader) => Values::Int96(Typed::new(reader)),
                ColumnReader::FloatColumnReader(reader) => Values::Float(Typed::new(reader)),
                ColumnReader::DoubleColumnReader(reader) => Values::Double(Typed::new(reader)),
                ColumnReader::ByteArrayColumnReader(reader) => Values::Bytes(Typed::new(reader)),
                ColumnReader::FixedLenByteArrayColumnReader(reader) => Values::Fixed(Typed::new(reader)),
            },
            present: column.max_def_level(),
            definitions: Vec::new(),
            repetitions: Vec::new(),
            level_count: 0,
            next_level: 0,
            next_value: 0,
        }
    }

    /// Moves to the next rows, and returns how many there are.
    pub(super) fn load(&mut self, rows: usize) -> Result<usize> {
        self.definitions.clear();
        self.repetitions.clear();
        let levels = (&mut self.definitions, &mut self.repetitions);
        let (rows, _, level_count) = match &mut self.values {
            Values::Boolean(typed) => typed.read(rows, levels),
            Values::Int32(typed) => typed.read(rows, levels),
            Values::Int64(typed) => typed.read(rows, levels),
            Values::Int96(typed) => typed.read(rows, levels),
            Values::Float(typed) => typed.read(rows, levels),
            Values::Double(typed) => typed.read(rows, levels),
            Values::Bytes(typed) => typed.read(rows, levels),
            Values::Fixed(typed) => typed.read(rows, levels),
        }?;
        (self.level_count, self.next_level, self.next_value) = (level_count, 0, 0);
        Ok(rows)
    }

    /// Returns `None` after the loaded rows.
    pub(super) fn definition(&self) -> Option<i16> {
        (self.next_level < self.level_count)
            .then(|| self.definitions.get(self.next_level).copied().unwrap_or(0))
    }

    /// Returns 0 at the start of a row, and after the loaded rows.
    pub(super) fn repetition(&self) -> i16 {
        self.repetitions.get(self.next_level).copied().unwrap_or(0)
    }

    /// Passes a position without a value. Returns `None` if it has one.
    pub(super) fn skip(&mut self) -> Option<()> {
        self.definition().filter(|level| *level < self.present).map(|_| self.next_level += 1)
    }

    /// Passes a value. Returns `None` if the position has none.
    pub(super) fn take(&mut self) -> Option<Value<'_>> {
        self.definition().filter(|level| *level == self.present)?;
        let at = self.next_value;
        (self.next_level, self.next_value) = (self.next_level + 1, at + 1);
        Some(match &self.values {
            Values::Boolean(typed) => Value::Boolean(*typed.values.get(at)?),
            Values::Int32(typed) if self.meaning == Meaning::Unsigned => {
                Value::Integer(typed.values.get(at)?.cast_unsigned().into())
            }
            Values::Int32(typed) => Value::Integer((*typed.values.get(at)?).into()),
            Values::Int64(typed) => Value::Integer(*typed.values.get(at)?),
            Values::Int96(typed) => {
                let &[low, high, day] = typed.values.get(at)?.data() else { return None };
                let nanos = i128::from(i64::from(high.cast_signed()) << 32 | i64::from(low));
                Value::Nanos((i128::from(day.cast_signed()) - JULIAN_DAY_OF_EPOCH) * NANOS_PER_DAY + nanos)
            }
            Values::Float(typed) => Value::Float(*typed.values.get(at)?),
            Values::Double(typed) => Value::Double(*typed.values.get(at)?),
            Values::Bytes(typed) => Value::Bytes(typed.values.get(at)?.data()),
            Values::Fixed(typed) => Value::Bytes(typed.values.get(at)?.data()),
        })
    }
}
