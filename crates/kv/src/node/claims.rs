//! Decides whether a prewrite can confirm the shared and range locks of its transaction, which saves a Raft round.
//!
//! The locks must be held up to the commit timestamp. The store checks them after it has chosen its timestamp, and
//! then checks its lease on each region in which they lie. Any later leader of these regions commits above that
//! timestamp. An asynchronous commit takes the largest timestamp of its prewrites, so each of them must confirm all
//! locks; if one cannot, the transaction takes two phases.

use std::sync::Arc;

use tidewater_proto::internal::command::Commit;

use crate::region::{Region, RegionTable};

/// Returns the regions, except `own`, in which the claims of a commit lie; `None` if the store does not serve them all.
pub(super) fn other_regions(
    table: &RegionTable,
    own: &Arc<Region>,
    commit: &Commit,
) -> Option<Vec<Arc<Region>>> {
    let mut others: Vec<Arc<Region>> = Vec::new();
    let mut visit = |key: &[u8]| {
        if let Some(known) = std::iter::once(own).chain(&others).find(|region| region.contains(key)) {
            return Some(known.clone());
        }
        let region = table.containing(key)?;
        others.push(region.clone());
        Some(region)
    };
    for claim in &commit.claims {
        visit(&claim.key)?;
    }
    for claim in commit.ranges.iter().flatten() {
        if claim.start >= claim.end {
            return None;
        }
        let mut region = visit(&claim.start)?;
        while !region.raw_end.is_empty() && region.raw_end[..] < claim.end[..] {
            region = visit(&region.raw_end)?;
        }
    }
    Some(others)
}
