//! What is known of a table's data.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidewater_codec::{ColumnId, IndexId, PhysicalTableId, TableId};

use crate::{ExtendedStats, Histogram};

/// Rows a table is taken to have when nothing is known.
pub const PSEUDO_ROW_COUNT: f64 = 10_000.0;

/// Statistics of one table, as ANALYZE found them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableStats {
    /// Rows.
    pub row_count: f64,
    /// Rows changed since ANALYZE.
    #[serde(default)]
    pub modify_count: f64,
    /// When ANALYZE ran (timestamp of the cluster's clock).
    #[serde(default)]
    pub version: u64,
    /// Whether these are guesses.
    #[serde(default)]
    pub pseudo: bool,
    /// By column.
    #[serde(default)]
    pub columns: BTreeMap<ColumnId, ColumnStats>,
    /// By index; the values are whole keys.
    #[serde(default)]
    pub indices: BTreeMap<IndexId, ColumnStats>,
    /// Rows of each partition.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub partition_rows: BTreeMap<PhysicalTableId, u64>,
    /// The statistics of each partition, which are stored apart; see [`TableStats::of_partitions`].
    #[serde(skip)]
    pub partitions: BTreeMap<PhysicalTableId, Arc<TableStats>>,
    /// Of declared groups of columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extended: Vec<ExtendedStats>,
}

/// Statistics of one column, or of an index as if it were one column.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ColumnStats {
    /// Distinct values, NULL not counted.
    pub ndv: f64,
    /// Rows with NULL.
    pub null_count: f64,
    /// The most frequent values; they are not in the histogram.
    pub top_n: Vec<TopValue>,
    /// All other values.
    pub histogram: Histogram,
    /// Average bytes of a value.
    pub avg_size: f64,
    /// Where some rows have their values, the same rows in each column: see [`TableStats::correlation`].
    #[serde(default, with = "crate::hex_bytes", skip_serializing_if = "Vec::is_empty")]
    pub cells: Vec<u8>,
    /// For an index: distinct values of each prefix of its columns, the shortest first.
    #[serde(default)]
    pub prefix_ndv: Vec<f64>,
    /// The chance that two rows of the histogram have the same value; 0 if it is not known.
    #[serde(default)]
    pub collision_share: f64,
}

/// A frequent value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopValue {
    /// Its key bytes.
    #[serde(with = "crate::hex_bytes")]
    pub value: Vec<u8>,
    /// Rows that hold it.
    pub count: f64,
}

/// Who knows the statistics of tables.
pub trait StatsProvider {
    /// Those of a table; [`TableStats::pseudo`] when nothing is known.
    fn table_stats(&self, table: TableId) -> Arc<TableStats>;

    /// Whether it is known that no row of the table has changed since it was analyzed.
    fn is_unchanged(&self, _table: TableId) -> bool {
        false
    }

    /// Returns the number of rows written since the table was analyzed or created, as far as it is known.
    fn written_rows(&self, _table: TableId) -> u64 {
        0
    }

    /// Returns substitutes for the pseudo statistics of a table that a statement locks. The provider may take the call
    /// as a request to collect them, but must not wait for that.
    #[doc(hidden)]
    fn provisional_stats(&self, _table: TableId) -> Option<Arc<TableStats>> {
        None
    }
}

/// Knows nothing: every table has pseudo statistics.
#[derive(Clone, Copy, Debug, Default)]
pub struct PseudoStats;

impl StatsProvider for PseudoStats {
    fn table_stats(&self, _: TableId) -> Arc<TableStats> {
        Arc::new(TableStats::pseudo())
    }
}

impl StatsProvider for BTreeMap<TableId, Arc<TableStats>> {
    fn is_unchanged(&self, table: TableId) -> bool {
        self.get(&table).is_some_and(|stats| stats.modify_count == 0.0)
    }

    fn table_stats(&self, table: TableId) -> Arc<TableStats> {
        self.get(&table).cloned().unwrap_or_else(|| Arc::new(TableStats::pseudo()))
    }
}

impl TableStats {
    /// What is assumed when nothing is known.
    pub fn pseudo() -> Self {
        Self::pseudo_with_rows(PSEUDO_ROW_COUNT)
    }

    /// Only the number of rows is known.
    pub fn pseudo_with_rows(row_count: f64) -> Self {
        TableStats {
            row_count,
            modify_count: 0.0,
            version: 0,
            pseudo: true,
            columns: BTreeMap::new(),
            indices: BTreeMap::new(),
            partition_rows: BTreeMap::new(),
            partitions: BTreeMap::new(),
            extended: Vec::new(),
        }
    }

    /// About the bytes that it takes in memory.
    pub fn memory_size(&self) -> usize {
        let of_column = |stats: &ColumnStats| {
            let buckets = stats.histogram.buckets.iter();
            let buckets = buckets.map(|bucket| size_of_val(bucket) + bucket.lower.len() + bucket.upper.len());
            let top = stats.top_n.iter().map(|top| size_of_val(top) + top.value.len());
            size_of_val(stats) + stats.cells.len() + buckets.chain(top).sum::<usize>()
        };
        let groups = self.extended.iter().map(|own| &own.values);
        let own = self.columns.values().chain(self.indices.values()).chain(groups).map(of_column);
        size_of_val(self) + own.chain(self.partitions.values().map(|part| part.memory_size())).sum::<usize>()
    }

    /// Keeps only the counts of rows and of distinct values.
    pub fn drop_values(&mut self) {
        self.partitions.clear();
        let groups = self.extended.iter_mut().map(|own| &mut own.values);
        for stats in self.columns.values_mut().chain(self.indices.values_mut()).chain(groups) {
            let prefix_ndv = std::mem::take(&mut stats.prefix_ndv);
            *stats = ColumnStats {
                ndv: stats.ndv,
                avg_size: stats.avg_size,
                prefix_ndv,
                ..ColumnStats::default()
            };
        }
    }

    /// The stored form.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// From the stored form.
    pub fn from_json(text: &str) -> Result<Self, StatsError> {
        serde_json::from_str(text).map_err(|source| StatsError::Json { source: Arc::new(source) })
    }
}

/// Stored statistics that cannot be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StatsError {
    /// Not the JSON we write.
    #[error("stored statistics are damaged: {source}")]
    Json {
        /// Why.
        source: Arc<serde_json::Error>,
    },
}
