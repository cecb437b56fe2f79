//! RocksDB's properties as metrics.

use metrics::gauge;

use crate::Cf;

pub(super) fn publish(property: impl Fn(Cf, &str) -> Option<u64>) {
    let set = |gauge: metrics::Gauge, cf, name| {
        if let Some(value) = property(cf, name) {
            gauge.set(value as f64);
        }
    };
    for cf in Cf::ALL {
        let labels = [("cf", cf.name())];
        set(gauge!("tidewater_kv_engine_sst_bytes", &labels), cf, "rocksdb.live-sst-files-size");
        set(gauge!("tidewater_kv_engine_memtable_bytes", &labels), cf, "rocksdb.cur-size-all-mem-tables");
        set(gauge!("tidewater_kv_engine_level0_files", &labels), cf, "rocksdb.num-files-at-level0");
        let pending = gauge!("tidewater_kv_engine_pending_compaction_bytes", &labels);
        set(pending, cf, "rocksdb.estimate-pending-compaction-bytes");
    }
    // These are the same for all column families.
    set(gauge!("tidewater_kv_engine_block_cache_bytes"), Cf::Write, "rocksdb.block-cache-usage");
    set(gauge!("tidewater_kv_engine_write_stopped"), Cf::Write, "rocksdb.is-write-stopped");
}
