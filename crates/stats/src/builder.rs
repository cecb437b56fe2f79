//! Statistics from a sample of rows.
//!
//! From the rows of a [`Sample`] come the frequent values and the histograms, scaled up to the whole table.

use std::collections::BTreeMap;

use prost::Message;
use rand::Rng;
use tidewater_chunk::Chunk;
use tidewater_codec::{ColumnId, DecodeError, IndexId};
use tidewater_types::FieldType;

use crate::correlation::CELL_ROWS_MAX;
use crate::counts::Counts;
use crate::sample::{NULL, SampledRow};
use crate::{
    ColumnGroup, ColumnStats, ExtendedStats, Histogram, KeptSample, Sample, SampleSpec, TableStats, TopValue,
    sketch,
};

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
        BuildOptions { sample_rows_max: 30_000, bucket_count_max: 256, top_n_max: 100 }
    }
}

/// Takes rows in, gives [`TableStats`].
pub struct StatsBuilder<R> {
    options: BuildOptions,
    columns: Vec<ColumnId>,
    types: Vec<FieldType>,
    indices: Vec<IndexId>,
    /// Sampled as indexes are, behind these.
    groups: Vec<ColumnGroup>,
    spec: SampleSpec,
    sample: Sample,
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
        let (columns, types): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
        let (indices, parts) = indices.into_iter().filter(|(_, parts)| !parts.is_empty()).unzip();
        let spec = SampleSpec { indices: parts, rows_max: options.sample_rows_max, rate: 1.0 };
        StatsBuilder {
            options,
            sample: Sample::new(&spec, columns.len()),
            columns,
            types,
            indices,
            groups: Vec::new(),
            spec,
            random,
        }
    }

    /// Also gathers extended statistics, of the groups whose columns it has. Rows taken so far are forgotten.
    #[must_use]
    pub fn with_groups(mut self, groups: &[ColumnGroup]) -> Self {
        for group in groups.iter().filter(|group| group.columns.len() > 1) {
            let position = |id| self.columns.iter().position(|own| own == id);
            if let Some(parts) = group.columns.iter().map(position).collect() {
                self.spec.indices.push(parts);
                self.groups.push(group.clone());
            }
        }
        Self { sample: Sample::new(&self.spec, self.columns.len()), ..self }
    }

    /// Equal for builders that can merge each other's samples: a hash of their columns, types and keys.
    pub fn shape(&self) -> u64 {
        let groups: Vec<_> = self.groups.iter().map(|group| &group.name).collect();
        let all = (&self.columns, &self.types, &self.indices, groups, &self.spec.indices);
        sketch::hash(format!("{all:?}").as_bytes())
    }

    /// Takes the rows of a chunk.
    pub fn push(&mut self, chunk: &Chunk) -> Result<(), DecodeError> {
        self.sample.push(&self.spec, chunk, &self.types, &mut self.random)
    }

    /// What others have to sample for it.
    pub fn spec(&self) -> &SampleSpec {
        &self.spec
    }

    /// Takes a sample that was made elsewhere. Gives whether it is one by [`StatsBuilder::spec`].
    #[must_use]
    pub fn merge(&mut self, sample: bytes::Bytes) -> bool {
        self.sample.merge_bytes(&self.spec, sample)
    }

    /// What it has taken so far.
    pub fn sample(&self) -> &Sample {
        &self.sample
    }

    /// Samples that were made at different rates are one uniform sample at the lowest of these.
    pub fn thin(&mut self, rate: f64) {
        self.sample.thin(rate);
    }

    /// The statistics of one of so many partitions, and its part of the table's sample, at `rate` or less. No rows must
    /// have been taken at a lower one.
    pub fn finish_partition(mut self, partitions: usize, mut rate: f64) -> (TableStats, KeptSample) {
        self.sample.trim_beyond(0, &self.spec);
        let (mut rows, mut bytes) = (std::mem::take(&mut self.sample.rows), 0);
        for (row, count) in rows.iter().zip(1..) {
            bytes += row.encoded_len();
            if bytes >= KeptSample::BYTES_MAX || count == self.spec.rows_max {
                rate = rate.min(row.rate());
                break;
            }
        }
        self.sample.rows = rows[..rows.partition_point(|row| row.rate() <= rate)].to_vec();
        let kept = KeptSample { rate, bytes: self.sample.encode_to_vec() };
        self.options = self.options.of_partition(partitions);
        rows.truncate(self.options.sample_rows_max);
        self.sample.rows = rows;
        (self.finish_with(CELL_ROWS_MAX / crate::partitions::coarseness(partitions)), kept)
    }

    /// The statistics of all rows taken.
    pub fn finish(self) -> TableStats {
        self.finish_with(CELL_ROWS_MAX)
    }

    fn finish_with(mut self, cell_rows: usize) -> TableStats {
        self.sample.trim_beyond(0, &self.spec);
        let columns: Vec<_> = (0..self.columns.len()).map(|at| self.column(at, cell_rows)).collect();
        let mut prefixes = self.sample.prefixes.iter();
        let mut keys = self.spec.indices.iter().map(|parts| {
            let prefixes: Vec<_> = prefixes.by_ref().take(parts.len() - 1).collect();
            (parts, self.key(parts, &columns[parts[0]], &prefixes))
        });
        let indices = self.indices.iter().zip(&mut keys).map(|(id, (_, stats))| (*id, stats)).collect();
        let extended = self.groups.iter().zip(keys).map(|(group, (parts, values))| {
            let of = |at: usize| self.sample.rows.iter().map(|row| &row.values[parts[at]][..]).collect();
            ExtendedStats::new(group.clone(), values, [of(0), of(1)])
        });
        let (extended, total) = (extended.collect(), self.sample.row_count as f64);
        let columns = self.columns.into_iter().zip(columns).collect();
        TableStats { pseudo: false, columns, indices, extended, ..TableStats::pseudo_with_rows(total) }
    }

    /// Of columns together. `prefixes` has the counts of the first two, the first three, and so on.
    fn key(&self, parts: &[usize], first: &ColumnStats, prefixes: &[&Counts]) -> ColumnStats {
        let total = self.sample.row_count as f64;
        let key = |row: &SampledRow| parts.iter().flat_map(|part| &row.values[*part]).copied().collect();
        let counts = prefixes.last().copied().unwrap_or(&self.sample.columns[parts[0]]);
        let nulls = (counts.nulls > 0).then(|| (NULL.to_vec(), counts.nulls));
        let groups = match counts.exact() {
            Some(values) => nulls.into_iter().chain(values).collect(),
            None => grouped(self.sample.rows.iter().map(key).collect()),
        };
        let mut stats = self.summarize(groups, total);
        stats.prefix_ndv.push(first.ndv + f64::from(first.null_count > 0.0));
        stats.prefix_ndv.extend(prefixes.iter().map(|counts| counts.ndv().min(total)));
        stats.ndv = stats.prefix_ndv.last().copied().unwrap_or(total);
        self.add_unseen_values(&mut stats);
        stats
    }

    fn column(&self, position: usize, cell_rows: usize) -> ColumnStats {
        let (counts, total) = (&self.sample.columns[position], self.sample.row_count as f64);
        let values = || {
            self.sample.rows.iter().map(|row| Some(&row.values[position][..]).filter(|value| *value != NULL))
        };
        let groups =
            counts.exact().unwrap_or_else(|| grouped(values().flatten().map(<[u8]>::to_vec).collect()));
        let mut stats = self.summarize(groups, total - counts.nulls as f64);
        stats.null_count = counts.nulls as f64;
        let seen = stats.top_n.len() as f64 + stats.histogram.ndv();
        let is_whole = self.sample.kept_rows() as f64 == total;
        stats.ndv = if is_whole { seen } else { counts.ndv().max(seen).min(total) };
        self.add_unseen_values(&mut stats);
        stats.cells = values().take(cell_rows).flat_map(|value| stats.cell(value)).collect();
        stats.avg_size = counts.bytes as f64 / total.max(1.0);
        stats
    }

    /// Frequent values and histogram of sorted values whose counts stand for `total` rows.
    fn summarize(&self, groups: Vec<(Vec<u8>, u64)>, total: f64) -> ColumnStats {
        let scale = total / groups.iter().map(|(_, count)| *count as f64).sum::<f64>().max(1.0);
        let top_n = self.top_values(&groups);
        let rest: Vec<_> = groups.into_iter().filter(|(value, _)| !top_n.contains_key(value)).collect();
        let pairs = |rows: f64| rows * (rows - 1.0);
        let sampled: f64 = rest.iter().map(|(_, count)| *count as f64).sum();
        let (rest_rows, equal_pairs) = (sampled * scale, rest.iter().map(|(_, count)| pairs(*count as f64)));
        ColumnStats {
            collision_share: equal_pairs.sum::<f64>() / pairs(sampled).max(1.0),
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
        let scale = (self.sample.row_count as f64 / self.sample.kept_rows() as f64).max(1.0);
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
        let sampled: f64 = groups.iter().map(|(_, count)| *count as f64).sum();
        let bar = (sampled / groups.len().max(1) as f64 * 2.0).max(2.0);
        let few = groups.len() <= self.options.top_n_max;
        let mut frequent: Vec<_> =
            groups.iter().filter(|(_, count)| few || *count as f64 >= bar).cloned().collect();
        frequent.sort_by(|left, right| right.1.cmp(&left.1).then_with(|| left.0.cmp(&right.0)));
        frequent.truncate(self.options.top_n_max);
        frequent.into_iter().collect()
    }
}

/// The different values in order, each with its count.
fn grouped(mut values: Vec<Vec<u8>>) -> Vec<(Vec<u8>, u64)> {
    values.sort_unstable();
    let runs = values.chunk_by_mut(|one, next| one == next);
    runs.map(|run| (std::mem::take(&mut run[0]), run.len() as u64)).collect()
}
