//! Decides the region moves that release 0.1.0 left unfinished.
//!
//! That release moved a single-copy region by recording the move, sending the data and then deleting its own copy. The
//! move took effect when the receiver stored the region's record. A sender that still has the record of a move cannot
//! tell whether its copy is stale, so the region becomes a Raft group here only after the receiver denies having it.
//!
//! This release accepts no such move, but tells a sender of either release the outcome of an earlier one.

use std::time::Duration;

use tidewater_proto::regionmovepb::{InstallRequest, InstallResponse};
use tidewater_proto::{PdError, PdService, StoreRequest, StoreResponse, TransportError, metapb, pdpb};

use crate::{Engine, EngineError, links::Links, meta};

/// A receiver of release 0.1.0 can accept a piece this long after it was sent.
pub(crate) const OFFER_LIFETIME: Duration = Duration::from_secs(10);

fn epoch(region: &metapb::Region) -> metapb::RegionEpoch {
    region.region_epoch.unwrap_or_default()
}

/// Asks PD and the receiver whether a move took effect.
pub(crate) async fn has_moved(
    pd: &dyn PdService,
    links: &Links,
    region: &metapb::Region,
    receiver: metapb::Peer,
) -> Result<bool, PdError> {
    let own = epoch(region);
    let request = pdpb::GetRegionRequest { region_key: region.start_key.clone(), ..Default::default() };
    let known = epoch(&pd.get_region(request).await?.region.unwrap_or_default());
    if known.version > own.version || known.conf_ver > own.conf_ver {
        return Ok(true);
    }
    let store = pd
        .get_store(pdpb::GetStoreRequest { store_id: receiver.store_id, ..Default::default() })
        .await?
        .store;
    if store.is_some_and(|store| store.physically_destroyed) {
        return Ok(false);
    }
    let region_epoch = Some(metapb::RegionEpoch { conf_ver: own.conf_ver + 2, ..own });
    let moved = metapb::Region { peers: vec![receiver], region_epoch, ..region.clone() };
    // A piece out of sequence also makes an old receiver abandon a partial transfer.
    let request = InstallRequest { region: Some(moved), sequence: u64::MAX, ..Default::default() };
    match links.connect(receiver.store_id).await?.call(StoreRequest::InstallRegion(request)).await? {
        StoreResponse::InstallRegion(response) => Ok(response.already_installed),
        _ => Err(TransportError::Closed.into()),
    }
}

/// Tells a sender whether this store has or had the region. If that is unknown there is no response, because the sender
/// would take any error as a denial.
pub(crate) fn respond(engine: &dyn Engine, request: &InstallRequest) -> Result<InstallResponse, EngineError> {
    let already_installed =
        request.region.as_ref().map_or(Ok(false), |region| was_received(engine, region))?;
    let error = if already_installed {
        ""
    } else {
        "this store accepts regions only through Raft; upgrade the sender"
    };
    Ok(InstallResponse { already_installed, error: error.to_owned() })
}

fn was_received(engine: &dyn Engine, region: &metapb::Region) -> Result<bool, EngineError> {
    let conf_ver = epoch(region).conf_ver;
    // In this order, because a tombstone replaces the region's record atomically.
    Ok(meta::load_region(engine, region.id)?.is_some_and(|stored| epoch(&stored).conf_ver >= conf_ver)
        || meta::load_gone(engine, region.id)?.is_some_and(|gone| gone >= conf_ver)
        || meta::load_tombstone(engine, region.id)?
            .is_some_and(|gone| region.peers.iter().any(|peer| peer.id <= gone)))
}
