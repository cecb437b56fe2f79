//! Statistics from a sample of rows.
//!
//! ANALYZE reads a table's rows in chunks; the builder counts them all, sketches each column's distinct values, and
//! keeps a uniform sample of rows (reservoir sampling, Vitter's algorithm R). From the sample come the frequent values
//! and the histograms, scaled up to the whole table.

use std::collections::BTreeMap;

use rand::seq::SliceRandom;
use rand::{Rng, RngExt};
use tidewater_chunk::Chunk;
use tidewater_codec::{ColumnId, DecodeError, IndexId, datum::encode_key_datum};
use tidewater_types::{Datum, FieldType};

use crate::correlation::CELL_ROWS_MAX;
use crate::{ColumnStats, DistinctSketch, Histogram, TableStats, TopValue};

/// How much detail to keep.
#[derive(Clone, Copy, Debug)]
pub struct BuildOptions {
    /// Rows in the sample.
    pub sample_rows_max: usize,
    /// Buckets of a histogram.
    pub bucket_count_max: usize,
    /// Frequent values kept apart.
    pub top_n_max: usize,
}

impl Default for BuildOptions {
    fn default() -> Self {
        BuildOptions { sample_rows_max: 30_000, bucket_count_max: 256, top_n_max: 20 }
    }
}

/// Takes rows in, gives [`TableStats`].
pub struct StatsBuilder<R> {
    options: BuildOptions,
    columns: Vec<(ColumnId, FieldType)>,
    /// Positions of each index's columns among `columns`.
    indices: Vec<(IndexId, Vec<usize>)>,
    rows: u64,
    sketches: Vec<DistinctSketch>,
    index_sketches: Vec<Vec<DistinctSketch>>,
    null_counts: Vec<u64>,
    sizes: Vec<u64>,
    /// Key bytes per column; `None` is NULL.
    sample: Vec<Vec<Option<Vec<u8>>>>,
    random: R,
}

impl<R: Rng> StatsBuilder<R> {
    /// For rows of these columns; indexes are given as positions among them.
    pub fn new(
        columns: Vec<(ColumnId, FieldType)>,
        indices: Vec<(IndexId, Vec<usize>)>,
        options: BuildOptions,
        random: R,
    ) -> Self {
        StatsBuilder {
            options,
            rows: 0,
            sketches: vec![DistinctSketch::default(); columns.len()],
            index_sketches: indices
                .iter()
                .map(|(_, parts)| vec![DistinctSketch::default(); parts.len()])
                .collect(),
            null_counts: vec![0; columns.len()],
            sizes: vec![0; columns.len()],
            sample: Vec::new(),
            columns,
            indices,
            random,
        }
    }

    /// Takes the rows of a chunk.
    pub fn push(&mut self, chunk: &Chunk) -> Result<(), DecodeError> {
        // One row's buffers serve all rows; only those of the sample are copied.
        let (mut values, mut key) = (vec![None; self.columns.len()], Vec::new());
        for row in 0..chunk.num_rows() {
            for (position, (_, field_type)) in self.columns.iter().enumerate() {
                self.sizes[position] +=
                    encode(chunk.datum(row, position, field_type), field_type, &mut values[position])? as u64;
            }
            self.push_row(&values, &mut key);
        }
        Ok(())
    }

    /// The statistics of all rows taken.
    pub fn finish(mut self) -> TableStats {
        self.sample.shuffle(&mut self.random);
        let total = self.rows as f64;
        let columns = self
            .columns
            .iter()
            .enumerate()
            .map(|(position, (id, _))| {
                let values = self.sample.iter().filter_map(|row| row[position].clone()).collect();
                let mut stats = self.summarize(values, total - self.null_counts[position] as f64);
                stats.null_count = self.null_counts[position] as f64;
                stats.ndv = self.sketches[position].estimate().round().min(total);
                self.add_unseen_values(&mut stats);
                stats.cells = self
                    .sample
                    .iter()
                    .take(CELL_ROWS_MAX)
                    .flat_map(|row| stats.cell(row[position].as_deref()))
                    .collect();
                stats.avg_size = self.sizes[position] as f64 / total.max(1.0);
                (*id, stats)
            })
            .collect();
        let indices = self
            .indices
            .iter()
            .zip(&self.index_sketches)
            .map(|((id, parts), sketches)| {
                let values = self
                    .sample
                    .iter()
                    .map(|row| parts.iter().flat_map(|part| key_part(&row[*part])).copied().collect())
                    .collect();
                let mut stats = self.summarize(values, total);
                stats.prefix_ndv =
                    sketches.iter().map(|sketch| sketch.estimate().round().min(total)).collect();
                stats.ndv = stats.prefix_ndv.last().copied().unwrap_or(total);
                self.add_unseen_values(&mut stats);
                (*id, stats)
            })
            .collect();
        let partition_rows = BTreeMap::new();
        TableStats {
            row_count: total,
            modify_count: 0.0,
            version: 0,
            pseudo: false,
            columns,
            indices,
            partition_rows,
        }
    }

    fn push_row(&mut self, values: &[Option<Vec<u8>>], key: &mut Vec<u8>) {
        self.rows += 1;
        for (position, value) in values.iter().enumerate() {
            match value {
                Some(bytes) => self.sketches[position].insert(bytes),
                None => self.null_counts[position] += 1,
            }
        }
        for ((_, parts), sketches) in self.indices.iter().zip(&mut self.index_sketches) {
            key.clear();
            for (part, sketch) in parts.iter().zip(sketches) {
                key.extend_from_slice(key_part(&values[*part]));
                sketch.insert(key);
            }
        }
        if self.sample.len() < self.options.sample_rows_max {
            self.sample.push(values.to_vec());
        } else {
            let place = self.random.random_range(0..self.rows);
            if let Some(slot) = usize::try_from(place).ok().and_then(|place| self.sample.get_mut(place)) {
                *slot = values.to_vec();
            }
        }
    }

    /// Frequent values and histogram of sampled values that stand for `total` rows.
    fn summarize(&self, mut values: Vec<Vec<u8>>, total: f64) -> ColumnStats {
        let scale = if values.is_empty() { 1.0 } else { total / values.len() as f64 };
        values.sort_unstable();
        let mut groups: Vec<(Vec<u8>, u64)> = Vec::new();
        for value in values {
            match groups.last_mut() {
                Some((last, count)) if *last == value => *count += 1,
                _ => groups.push((value, 1)),
            }
        }
        let top_n = self.top_values(&groups);
        let rest: Vec<_> = groups.into_iter().filter(|(value, _)| !top_n.contains_key(value)).collect();
        let rest_rows = rest.iter().map(|(_, count)| *count as f64).sum::<f64>() * scale;
        ColumnStats {
            top_n: top_n
                .into_iter()
                .map(|(value, count)| TopValue { value, count: count as f64 * scale })
                .collect(),
            histogram: Histogram::build(
                rest.into_iter().map(|(value, count)| (value, count as f64 * scale)),
                rest_rows,
                self.options.bucket_count_max,
            ),
            ..ColumnStats::default()
        }
    }

    /// A bucket's rows belong also to the values that the sample has missed: one that it saw once is no more frequent
    /// than these.
    fn add_unseen_values(&self, stats: &mut ColumnStats) {
        let scale = (self.rows as f64 / self.sample.len() as f64).max(1.0);
        let seen: f64 = stats.histogram.buckets.iter().map(|bucket| bucket.ndv).sum();
        for bucket in &mut stats.histogram.buckets {
            let factor = ((stats.ndv - stats.top_n.len() as f64) / seen).clamp(1.0, scale);
            bucket.ndv *= factor;
            if bucket.repeats < 1.5 * scale {
                bucket.repeats /= factor;
            }
        }
    }

    /// Values at least twice as frequent as the average one, the most frequent first to be taken.
    fn top_values(&self, groups: &[(Vec<u8>, u64)]) -> BTreeMap<Vec<u8>, u64> {
        let sampled: u64 = groups.iter().map(|(_, count)| count).sum();
        let bar = (sampled as f64 / groups.len().max(1) as f64 * 2.0).max(2.0);
        let few = groups.len() <= self.options.top_n_max;
        let mut frequent: Vec<_> =
            groups.iter().filter(|(_, count)| few || *count as f64 >= bar).cloned().collect();
        frequent.sort_by(|left, right| right.1.cmp(&left.1).then_with(|| left.0.cmp(&right.0)));
        frequent.truncate(self.options.top_n_max);
        frequent.into_iter().collect()
    }
}

/// Longer strings count by their beginning, which bounds the sample and the histograms.
const VALUE_BYTES_MAX: usize = 256;

/// Puts a value's key bytes into `out`; gives the size of the whole value.
fn encode(mut value: Datum, field_type: &FieldType, out: &mut Option<Vec<u8>>) -> Result<usize, DecodeError> {
    let mut left_out = 0;
    match &mut value {
        Datum::Null => {
            *out = None;
            return Ok(0);
        }
        Datum::Bytes(text) if text.len() > VALUE_BYTES_MAX => {
            let begins_character = |at: &usize| text[*at] & 0xc0 != 0x80;
            let end =
                (VALUE_BYTES_MAX - 3..=VALUE_BYTES_MAX).rfind(begins_character).unwrap_or(VALUE_BYTES_MAX);
            left_out = text.len() - end;
            text.truncate(end);
        }
        _ => {}
    }
    let bytes = out.get_or_insert_default();
    bytes.clear();
    // JSON has no key form; its statistics are only counts.
    if !matches!(value, Datum::Json(_)) {
        encode_key_datum(&value, field_type, bytes)?;
    }
    Ok(bytes.len() + left_out)
}

/// A value within an index key; NULL is the flag byte 0 of the key format.
fn key_part(value: &Option<Vec<u8>>) -> &[u8] {
    value.as_deref().unwrap_or(&[0])
}
