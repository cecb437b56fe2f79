//! Settings for the choice between rows, columns and MPP.

use crate::PlannerVars;

/// The storage engines that a statement may read, and the stores that can run it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct EngineSettings {
    /// Whether `tidb_isolation_read_engines` includes `tikv`.
    pub reads_rows: bool,
    /// Whether `tidb_isolation_read_engines` includes `tiflash`.
    pub reads_columns: bool,
    /// `tidb_allow_mpp`.
    pub allows_mpp: bool,
    /// `tidb_enforce_mpp`: use MPP wherever possible, regardless of cost.
    pub enforces_mpp: bool,
    /// Whether statements that write may read columnar replicas of the tables that they do not change or lock.
    pub columns_in_writes: bool,
    /// A join input is not broadcast by cost if it exceeds both this number of rows and `broadcast_bytes_max`.
    pub broadcast_rows_max: u64,
    /// See `broadcast_rows_max`.
    pub broadcast_bytes_max: u64,
    /// Whether the stores are other processes, so that their results cross a network.
    pub has_remote_stores: bool,
}

impl Default for EngineSettings {
    fn default() -> Self {
        Self {
            reads_rows: true,
            reads_columns: true,
            allows_mpp: true,
            enforces_mpp: false,
            columns_in_writes: true,
            broadcast_rows_max: 10_240,
            broadcast_bytes_max: 100 << 20,
            has_remote_stores: false,
        }
    }
}

impl PlannerVars {
    /// Returns the settings for columnar replicas and MPP. They are stored in [`Self::cost_factors`].
    pub fn engines(&self) -> &EngineSettings {
        &self.cost_factors.engines
    }

    /// Returns the same settings for modification.
    pub fn engines_mut(&mut self) -> &mut EngineSettings {
        &mut self.cost_factors.engines
    }
}
