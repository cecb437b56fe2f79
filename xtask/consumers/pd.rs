//! Checks that timestamps and IDs keep increasing across a restart.

use std::sync::Arc;

use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::PdService;
use tidewater_types::clock::SystemClock;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let storage = Arc::new(MemoryStorage::new());
    let (mut last_time, mut last_id) = ((0, 0), 0);
    for _restart in 0..2 {
        let pd = PlacementDriver::open(PdConfig::default(), storage.clone(), Arc::new(SystemClock))?;
        for _ in 0..10 {
            let (time, id) = (pd.timestamps(100).await?, pd.alloc_id(1).await?);
            assert!((time.physical, time.logical) > last_time && id > last_id);
            (last_time, last_id) = ((time.physical, time.logical), id);
        }
    }
    Ok(())
}
