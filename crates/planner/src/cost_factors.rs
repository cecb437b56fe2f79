//! What users may say of costs: a factor for each kind of operator.

use crate::EngineSettings;

/// The kinds of operators, by the word that stands for each in `tidb_opt_.._cost_factor`.
pub const COST_FACTORS: [&str; 16] = [
    "table_full_scan",
    "table_range_scan",
    "table_rowid_scan",
    "table_reader",
    "index_scan",
    "index_reader",
    "index_lookup",
    "index_merge",
    "hash_join",
    "merge_join",
    "index_join",
    "hash_agg",
    "stream_agg",
    "sort",
    "topn",
    "limit",
];

/// In step with [`COST_FACTORS`], followed by `table_tiflash_scan`.
#[derive(Clone, Copy)]
pub(crate) enum Priced {
    TableFullScan,
    TableRangeScan,
    TableRowIdScan,
    TableReader,
    IndexScan,
    IndexReader,
    IndexLookUp,
    IndexMerge,
    HashJoin,
    MergeJoin,
    IndexJoin,
    HashAgg,
    StreamAgg,
    Sort,
    TopN,
    Limit,
    ColumnScan,
}

/// A component of the cost of reading rows or index entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScanCost {
    /// Reading in key order.
    Ascending,
    /// Reading in reverse key order.
    Descending,
    /// Finding the start of a range.
    Seek,
}

/// By how much the work of each kind of operator is multiplied; that of its inputs is not. All are 1 by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CostFactors {
    factors: [u32; COST_FACTORS.len() + 1],
    /// Indexed by [`ScanCost`].
    scan_costs: [u32; 3],
    column_cache_bytes: u64,
    pub(crate) reorders_outer_joins: bool,
    pub(crate) engines: EngineSettings,
}

/// Assumed of stores whose configuration is not known.
const COLUMN_CACHE_BYTES: u64 = 1 << 30;

impl Default for CostFactors {
    fn default() -> Self {
        Self {
            factors: [1f32.to_bits(); COST_FACTORS.len() + 1],
            scan_costs: [1f32.to_bits(); 3],
            column_cache_bytes: COLUMN_CACHE_BYTES,
            reorders_outer_joins: true,
            engines: EngineSettings::default(),
        }
    }
}

impl CostFactors {
    /// Sets the factor of one of [`COST_FACTORS`], or of `table_tiflash_scan`. Any other name does nothing.
    pub fn set(&mut self, name: &str, factor: f64) {
        if let Some(position) =
            COST_FACTORS.iter().chain(&["table_tiflash_scan"]).position(|own| *own == name)
        {
            self.factors[position] = factor_bits(factor);
        }
    }

    /// Multiplies a component of scan costs.
    pub fn set_scan_cost(&mut self, component: ScanCost, factor: f64) {
        self.scan_costs[component as usize] = factor_bits(factor);
    }

    pub(crate) fn scan_cost(&self, component: ScanCost) -> f64 {
        f32::from_bits(self.scan_costs[component as usize]).into()
    }

    /// Sets the size of the stores' column cache. Scans whose columns exceed it are priced as row scans.
    #[must_use]
    pub fn with_column_cache(self, bytes: u64) -> Self {
        Self { column_cache_bytes: bytes, ..self }
    }

    pub(crate) fn column_cache_bytes(&self) -> f64 {
        self.column_cache_bytes as f64
    }

    pub(crate) fn of(&self, operator: Priced) -> f64 {
        f32::from_bits(self.factors[operator as usize]).into()
    }
}

impl crate::PlannerVars {
    /// Sets whether outer, semi and anti joins take part in join reordering. By default they do.
    pub fn set_outer_join_reorder(&mut self, is_enabled: bool) {
        self.cost_factors.reorders_outer_joins = is_enabled;
    }
}

fn factor_bits(factor: f64) -> u32 {
    (factor.clamp(0.0, 1e30) as f32).to_bits()
}
