//! New regions are spread over the stores, each table's for themselves, and waited for: as TiDB does after SPLIT and
//! CREATE TABLE.

use std::time::Duration;

use tidewater_executor::ExecError;
use tidewater_proto::{PdError, pdpb};
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_exec;
use tidewater_txn::internal::is_tikv;
use tidewater_types::SqlError;
use tokio::time::Instant;

/// What the placement driver calls a region's way to where it should be.
const SCATTER: &[u8] = b"scatter-region";
/// Between looks at whether a region has arrived.
const LOOK_MIN: Duration = Duration::from_millis(10);
const LOOK_MAX: Duration = Duration::from_millis(200);
/// With pauses that double from [`LOOK_MIN`], these take 0.6 seconds.
const TIKV_RETRIES: u32 = 6;

/// Has regions spread as a group; tells how many of them will be. That some are not does no harm: balance spreads
/// them by and by.
pub(crate) async fn scatter_regions(cx: &StatementContext, regions: &[u64], group: String) -> usize {
    let client = &cx.services.client;
    // TiKV responds to a split before it has reported the new regions, and PD refuses those that it does not know.
    let mut retries = if is_tikv(client) { TIKV_RETRIES } else { 0 };
    let (mut refused, mut pause) = (regions.to_vec(), LOOK_MIN);
    while !refused.is_empty() {
        let (regions_id, group) = (refused.clone(), group.clone());
        let request = pdpb::ScatterRegionRequest { regions_id, group, ..Default::default() };
        match client.pd().scatter_region(request).await {
            Ok(response) => refused = response.failed_regions_id,
            Err(error) if retries == 0 => tracing::warn!(%error, "failed to scatter new regions"),
            Err(_) => {}
        }
        if refused.is_empty() || retries == 0 {
            break;
        }
        tokio::time::sleep(pause).await;
        (retries, pause) = (retries - 1, pause * 2);
    }
    regions.len().saturating_sub(refused.len())
}

/// Waits until regions have arrived, or for so long at most; tells how many have.
pub(crate) async fn wait_scattered(
    cx: &StatementContext,
    regions: &[u64],
    patience: Duration,
) -> Result<usize, SqlError> {
    let deadline = Instant::now() + patience;
    let waiting = async {
        let mut arrived = 0;
        for region in regions {
            arrived += usize::from(has_arrived(cx, *region, deadline).await);
        }
        arrived
    };
    tokio::select! {
        biased;
        arrived = waiting => Ok(arrived),
        () = cx.interrupt.query_killed() => Err(from_exec(ExecError::Killed)),
    }
}

async fn has_arrived(cx: &StatementContext, region_id: u64, deadline: Instant) -> bool {
    let mut pause = LOOK_MIN;
    loop {
        match is_scattering(cx, region_id).await {
            Ok(false) => return true,
            Ok(true) => {}
            Err(error) => {
                tracing::debug!(%error, region = region_id, "failed to check whether a region was scattered")
            }
        }
        if Instant::now() + pause > deadline {
            return false;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(LOOK_MAX);
    }
}

async fn is_scattering(cx: &StatementContext, region_id: u64) -> Result<bool, PdError> {
    let request = pdpb::GetOperatorRequest { region_id, ..Default::default() };
    let operator = match cx.services.client.pd().get_operator(request).await {
        // TiKV's PD reports this for a region that needed no operator.
        Err(PdError::RegionNotFound { .. }) => return Ok(false),
        operator => operator?,
    };
    Ok(operator.desc[..] == *SCATTER && operator.status() == pdpb::OperatorStatus::Running)
}
