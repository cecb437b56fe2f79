//! The limits at which regions are split, which can change while the store runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::NodeConfig;
use crate::read_load::ReadLimits;
use crate::region::RegionTable;

/// One limit. Each starts with the value of the [`NodeConfig`] field that has the same meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SplitThreshold {
    /// The size above which a region is split.
    BytesMax,
    /// The size of the pieces.
    BytesSplit,
    /// The number of keys above which a region is split.
    KeysMax,
    /// The number of keys in the pieces.
    KeysSplit,
    /// The reads per second above which a region is split; 0 for no limit.
    Reads,
    /// The bytes read per second above which a region is split; 0 for no limit.
    ReadBytes,
}

/// The limits in force.
pub struct SplitThresholds {
    values: [AtomicU64; 6],
    regions: Arc<RegionTable>,
}

impl SplitThresholds {
    pub(super) fn new(config: &NodeConfig, regions: Arc<RegionTable>) -> Self {
        let in_order = [
            config.region_bytes_max,
            config.region_bytes_split,
            config.region_keys_max,
            config.region_keys_split,
            config.split_qps_threshold,
            config.split_byte_threshold,
        ];
        Self { values: in_order.map(AtomicU64::new), regions }
    }

    /// Returns a limit.
    pub fn get(&self, threshold: SplitThreshold) -> u64 {
        self.values[threshold as usize].load(Ordering::Relaxed)
    }

    /// Changes a limit. A region is measured against it when it next grows.
    pub fn set(&self, threshold: SplitThreshold, value: u64) {
        self.values[threshold as usize].store(value, Ordering::Relaxed);
        // These postpone the next measurement by a fraction of the former limits.
        for region in self.regions.all() {
            region.load.bytes_floor.store(0, Ordering::Relaxed);
            region.load.keys_floor.store(0, Ordering::Relaxed);
        }
    }

    pub(super) fn read_limits(&self) -> ReadLimits {
        ReadLimits { requests: self.get(SplitThreshold::Reads), bytes: self.get(SplitThreshold::ReadBytes) }
    }
}
