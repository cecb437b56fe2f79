//! What a look at rows leaves: counts, sketches of distinct values, and some of the rows. Stores make a sample of each
//! piece of a table, and the SQL node merges these.
//!
//! Each row draws a random priority, and those with the lowest are kept. So a merged sample is as uniform as its parts.

use bytes::Bytes;
use prost::Message;
use rand::{Rng, RngExt};
use tidewater_chunk::Chunk;
use tidewater_codec::{DecodeError, datum::encode_key_datum};
use tidewater_types::{Datum, FieldType};

use crate::counts::Counts;

/// Longer strings count by their beginning, which bounds the sample and the histograms.
const VALUE_BYTES_MAX: usize = 256;
/// NULL is the flag byte 0 of the key format.
pub(crate) const NULL: &[u8] = &[0];

/// What is to be sampled.
#[derive(Clone, Debug, PartialEq)]
pub struct SampleSpec {
    /// Positions of each index's columns among those of the rows.
    pub indices: Vec<Vec<usize>>,
    /// Rows that are kept.
    pub rows_max: usize,
    /// The share of rows that are candidates. Below 1 it keeps the samples of many pieces small.
    pub rate: f64,
}

/// A sample of rows, and what has to be counted over all of them.
#[derive(Clone, PartialEq, Message)]
pub struct Sample {
    /// All rows that were looked at.
    #[prost(uint64, tag = "1")]
    pub row_count: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) columns: Vec<Counts>,
    /// For each index, each prefix of more than one column.
    #[prost(message, repeated, tag = "3")]
    pub(crate) prefixes: Vec<Counts>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) rows: Vec<SampledRow>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SampledRow {
    #[prost(fixed64, tag = "1")]
    priority: u64,
    /// Key bytes of each column.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(crate) values: Vec<Vec<u8>>,
}

impl Sample {
    /// Of no rows with so many columns.
    pub fn new(spec: &SampleSpec, columns: usize) -> Self {
        let prefixes = spec.indices.iter().map(|parts| parts.len().saturating_sub(1)).sum();
        let counts = |count| vec![Counts::default(); count];
        Self { row_count: 0, columns: counts(columns), prefixes: counts(prefixes), rows: Vec::new() }
    }

    /// Looks at rows with these types.
    pub fn push(
        &mut self,
        spec: &SampleSpec,
        chunk: &Chunk,
        types: &[FieldType],
        random: &mut impl Rng,
    ) -> Result<(), DecodeError> {
        let mut bar = (spec.rate * u64::MAX as f64) as u64;
        if let Some(first) = self.rows.get(..spec.rows_max) {
            // A row above all of these will never be among the lowest.
            bar = bar.min(first.iter().map(|row| row.priority).max().unwrap_or(0));
        }
        // One row's buffers serve all rows; only those of the sample are copied.
        let (mut values, mut key) = (vec![Vec::new(); types.len()], Vec::new());
        for row in 0..chunk.num_rows() {
            for (position, (counts, value)) in self.columns.iter_mut().zip(&mut values).enumerate() {
                counts.bytes +=
                    encode(chunk.datum(row, position, &types[position]), &types[position], value)? as u64;
                if value == NULL { counts.nulls += 1 } else { counts.insert(value, 1) }
            }
            let mut prefixes = self.prefixes.iter_mut();
            for parts in spec.indices.iter().filter(|parts| parts.len() > 1) {
                key.clone_from(&values[parts[0]]);
                for (part, counts) in parts[1..].iter().zip(&mut prefixes) {
                    key.extend_from_slice(&values[*part]);
                    counts.insert(&key, 1);
                }
            }
            let priority = random.random();
            if priority <= bar {
                self.rows.push(SampledRow { priority, values: values.clone() });
            }
        }
        self.row_count += chunk.num_rows() as u64;
        self.trim_beyond(spec.rows_max + spec.rows_max / 2, spec);
        Ok(())
    }

    /// Adds the sample of other rows, as [`Sample::into_bytes`] gave it. Gives whether it is one of the same columns.
    #[must_use]
    pub fn merge_bytes(&mut self, spec: &SampleSpec, bytes: Bytes) -> bool {
        let Ok(other) = Self::decode(bytes) else { return false };
        if (other.columns.len(), other.prefixes.len()) != (self.columns.len(), self.prefixes.len())
            || other.rows.iter().any(|row| row.values.len() != self.columns.len())
        {
            return false;
        }
        self.row_count = self.row_count.saturating_add(other.row_count);
        let own = self.columns.iter_mut().chain(&mut self.prefixes);
        for (own, other) in own.zip(other.columns.iter().chain(&other.prefixes)) {
            own.merge(other);
        }
        self.rows.extend(other.rows);
        self.trim_beyond(spec.rows_max + spec.rows_max / 2, spec);
        true
    }

    /// The form in which it travels.
    pub fn into_bytes(mut self, spec: &SampleSpec) -> Vec<u8> {
        self.trim_beyond(spec.rows_max, spec);
        self.encode_to_vec()
    }

    /// Rows that are kept.
    pub fn kept_rows(&self) -> usize {
        self.rows.len()
    }

    /// About the bytes that they take.
    pub fn memory_size(&self) -> usize {
        let of_value = |counts: &Counts| {
            40 + (counts.bytes / self.row_count.max(1)).min(VALUE_BYTES_MAX as u64) as usize
        };
        self.rows.len() * self.columns.iter().map(of_value).sum::<usize>()
    }

    /// Keeps the rows that a sample at this rate would have.
    pub(crate) fn thin(&mut self, rate: f64) {
        self.rows.retain(|row| row.rate() <= rate);
    }

    /// Keeps the rows with the lowest priorities, which are in random order then, if there are more than so many.
    pub(crate) fn trim_beyond(&mut self, count: usize, spec: &SampleSpec) {
        if self.rows.len() > count {
            self.rows.sort_unstable_by_key(|row| row.priority);
            self.rows.truncate(spec.rows_max);
        }
    }
}

impl SampledRow {
    /// The lowest rate at which it is sampled.
    pub(crate) fn rate(&self) -> f64 {
        self.priority as f64 / u64::MAX as f64
    }
}

/// Puts a value's key bytes into `out`; gives the size of the whole value.
fn encode(mut value: Datum, field_type: &FieldType, out: &mut Vec<u8>) -> Result<usize, DecodeError> {
    out.clear();
    let mut left_out = 0;
    match &mut value {
        Datum::Null => {
            out.extend_from_slice(NULL);
            return Ok(0);
        }
        // JSON has no key form; its statistics are only counts.
        Datum::Json(_) => return Ok(0),
        Datum::Bytes(text) if text.len() > VALUE_BYTES_MAX => {
            let begins_character = |at: &usize| text[*at] & 0xc0 != 0x80;
            let end =
                (VALUE_BYTES_MAX - 3..=VALUE_BYTES_MAX).rfind(begins_character).unwrap_or(VALUE_BYTES_MAX);
            left_out = text.len() - end;
            text.truncate(end);
        }
        _ => {}
    }
    encode_key_datum(&value, field_type, out)?;
    Ok(out.len() + left_out)
}
