//! Statistics of partitions.
//!
//! Each partition has statistics of its own, and keeps its part of the table's sample. The table's are built from these
//! parts, as if all rows had been read at once; merged histograms would lose the distinct values and the correlations.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_codec::PhysicalTableId;

use crate::{BuildOptions, ColumnStats, TableStats};

/// Estimates are summed over so many partitions at most.
const SUMMED_MAX: usize = 64;
/// All partitions together have about the detail of so many tables, until each is so many times coarser than one.
const DETAILED_MAX: usize = 32;
const COARSENESS_MAX: usize = 16;

/// A partition's part of its table's sample.
#[derive(Clone, Debug)]
pub struct KeptSample {
    /// The share of the partition's rows that it has; see [`StatsBuilder::thin`](crate::StatsBuilder::thin).
    pub rate: f64,
    /// For [`StatsBuilder::merge`](crate::StatsBuilder::merge).
    pub bytes: Vec<u8>,
}

impl KeptSample {
    /// It ends with the row that fills so many bytes.
    pub const BYTES_MAX: usize = 8 << 20;
}

pub(crate) fn coarseness(partitions: usize) -> usize {
    (partitions / DETAILED_MAX).clamp(1, COARSENESS_MAX)
}

impl BuildOptions {
    /// The detail of one of so many partitions.
    #[must_use]
    pub fn of_partition(self, partitions: usize) -> Self {
        let part = |whole: usize| whole.div_ceil(coarseness(partitions));
        Self {
            sample_rows_max: part(self.sample_rows_max),
            bucket_count_max: part(self.bucket_count_max),
            top_n_max: part(self.top_n_max),
        }
    }
}

impl TableStats {
    /// The statistics of some partitions together; `None` where those of the table are the better guess. That includes
    /// partitions that were empty, as those for the coming months are.
    pub fn of_partitions(&self, ids: impl ExactSizeIterator<Item = PhysicalTableId>) -> Option<Arc<Self>> {
        if ids.len() > SUMMED_MAX {
            return None;
        }
        let mut partitions: BTreeMap<_, _> =
            ids.map(|id| Some((id, Arc::clone(self.partitions.get(&id)?)))).collect::<Option<_>>()?;
        partitions.retain(|_, stats| stats.row_count > 0.0);
        if partitions.len() < 2 {
            return partitions.into_values().next();
        }
        let rows = partitions.values().map(|stats| stats.row_count).sum();
        let parts = || partitions.values();
        let columns =
            self.columns.iter().map(|(id, all)| (*id, all.within(parts().map(|own| own.columns.get(id)))));
        let indices =
            self.indices.iter().map(|(id, all)| (*id, all.within(parts().map(|own| own.indices.get(id)))));
        let (columns, indices) = (columns.collect(), indices.collect());
        Some(Arc::new(Self { pseudo: false, columns, indices, partitions, ..Self::pseudo_with_rows(rows) }))
    }

    /// The partitions over which estimates are summed, if only these have histograms.
    pub fn summed_partitions(&self) -> Option<impl Iterator<Item = &TableStats>> {
        let is_sum = (1..=SUMMED_MAX).contains(&self.partitions.len())
            && self.columns.values().all(|column| column.total() == 0.0);
        is_sum.then(|| self.partitions.values().map(|stats| &**stats))
    }
}

impl ColumnStats {
    /// The counts of some of its parts together: no more distinct values than they have in sum, nor than the whole has.
    fn within<'s>(&'s self, parts: impl Iterator<Item = Option<&'s Self>> + Clone) -> Self {
        let sum = |of: &dyn Fn(&Self) -> f64| {
            parts.clone().map(|part| of(part.unwrap_or(self))).sum::<f64>().min(of(self))
        };
        let of_prefix = |at: usize| sum(&|own| own.prefix_ndv.get(at).copied().unwrap_or(own.ndv));
        let prefix_ndv = (0..self.prefix_ndv.len()).map(of_prefix).collect();
        Self { ndv: sum(&|own| own.ndv), avg_size: self.avg_size, prefix_ndv, ..Self::default() }
    }
}
