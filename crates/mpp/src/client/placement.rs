//! Chooses the stores of a query and divides its scans among them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidewater_distsql::ReadContext;
use tidewater_proto::coprocessor::KeyRange;

use crate::encode::ScanInput;
use crate::error::MppError;
use crate::wire::ScanRanges;

/// For each store, its ranges of each scan.
pub(super) type Placement = BTreeMap<u64, Vec<ScanRanges>>;

/// Gives each range to exactly one store. A range whose own store gets no tasks is read remotely by another.
pub(super) async fn place(
    ctx: &ReadContext,
    scans: &[ScanInput],
    failed: &BTreeSet<u64>,
) -> Result<Placement, MppError> {
    let mut routes = Vec::new();
    for (number, scan) in scans.iter().enumerate() {
        let own = ctx.client.route_columnar(&ctx.snapshot, &scan.ranges).await?;
        routes.extend(own.into_iter().map(|route| (number, route)));
    }
    // Where columnar stores exist, the others are reserved for transactions.
    let columnar =
        ctx.client.columnar_stores().await.map_err(|error| MppError::Refused(error.to_string()))?;
    let is_eligible = |id: &u64| !failed.contains(id) && (columnar.is_empty() || columnar.contains(id));
    let stores: BTreeSet<_> = routes.iter().map(|(_, route)| route.store_id).filter(is_eligible).collect();
    let stores = Vec::from_iter(stores);
    if stores.is_empty() && !routes.is_empty() {
        return Err(MppError::Refused("no store with a columnar replica is available".to_owned()));
    }
    let mut shares = vec![vec![ScanRanges::default(); scans.len()]; stores.len()];
    let mut orphans = 0;
    for (number, route) in routes {
        let position = match stores.binary_search(&route.store_id) {
            _ if scans[number].is_single => 0,
            Ok(position) => position,
            Err(_) => {
                orphans += 1;
                orphans % stores.len()
            }
        };
        shares[position][number].ranges.extend(route.task.ranges.iter().map(|range| KeyRange {
            start: Bytes::copy_from_slice(range.start.as_bytes()),
            end: Bytes::copy_from_slice(range.end.as_bytes()),
        }));
    }
    Ok(stores.into_iter().zip(shares).collect())
}
