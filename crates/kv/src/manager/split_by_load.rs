//! Regions that are read much are cut, so that another store can lead a part of them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tidewater_codec::Key;
use tokio::time::Instant;

use super::RegionManager;

/// Between looks at what is read.
const LOOK: Duration = Duration::from_secs(1);

/// Looks at all regions regularly, until the node is gone.
pub(super) async fn watch_reads(manager: Weak<RegionManager>) {
    let mut last = Instant::now();
    loop {
        tokio::time::sleep(LOOK).await;
        let Some(manager) = manager.upgrade() else { return };
        let (since, limits) = (last.elapsed(), manager.thresholds.read_limits());
        last = Instant::now();
        let busy =
            manager.regions.find_all(|region| Some((region.id(), region.load.reads.look(limits, since)?)));
        for (region_id, key) in busy {
            let manager = manager.clone();
            tokio::spawn(async move { manager.split_busy(region_id, key).await });
        }
    }
}

impl RegionManager {
    async fn split_busy(self: Arc<Self>, region_id: u64, key: Key) {
        match self.split(region_id, &[key]).await {
            Ok(parts) if parts.len() > 1 => {
                tracing::info!(region = region_id, "split hot region");
                metrics::counter!("tidewater_kv_region_split_by_load_total").increment(1);
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, region = region_id, "failed to split a hot region"),
        }
    }
}
