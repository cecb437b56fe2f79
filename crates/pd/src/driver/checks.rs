//! What a request must hold to be looked at.

use tidewater_proto::{PdError, metapb};

/// Most bytes of a label's key, and of its value.
const LABEL_BYTES_MAX: usize = 63;

pub(super) fn valid_store(store: Option<metapb::Store>) -> Result<metapb::Store, PdError> {
    match store {
        Some(store) if store.id == 0 => Err(invalid("the store ID must be greater than zero".to_owned())),
        // Taken for the first of the list, a store that is gone would be up.
        Some(store) if metapb::StoreState::try_from(store.state).is_err() => {
            Err(invalid(format!("store {} has an unknown state, {}", store.id, store.state)))
        }
        Some(store) => check_labels(&store.labels).map(|()| store),
        None => Err(invalid("the request has no store".to_owned())),
    }
}

pub(super) fn valid_region(region: Option<metapb::Region>) -> Result<metapb::Region, PdError> {
    let region = region.ok_or_else(|| invalid("the request has no region".to_owned()))?;
    if region.id == 0 || region.region_epoch.is_none() {
        return Err(invalid("the region must have an epoch and an ID greater than zero".to_owned()));
    }
    if let Some(peer) = region.peers.iter().find(|peer| metapb::PeerRole::try_from(peer.role).is_err()) {
        return Err(invalid(format!("peer {} has an unknown role, {}", peer.id, peer.role)));
    }
    if !region.end_key.is_empty() && region.start_key >= region.end_key {
        return Err(invalid(format!("the end key of region {} is not after its start key", region.id)));
    }
    Ok(region)
}

pub(super) fn is_tombstone(store: &metapb::Store) -> bool {
    store.state == metapb::StoreState::Tombstone as i32
}

/// Whether the store can never come back.
pub(crate) fn is_gone(store: &metapb::Store) -> bool {
    is_tombstone(store) || store.physically_destroyed
}

pub(super) fn invalid(reason: String) -> PdError {
    PdError::InvalidValue { reason }
}

pub(super) fn check_labels(labels: &[metapb::StoreLabel]) -> Result<(), PdError> {
    let is_plain = |text: &str| {
        text.len() <= LABEL_BYTES_MAX
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte))
    };
    let is_odd = |label: &&metapb::StoreLabel| {
        label.key.is_empty() || !is_plain(&label.key) || !is_plain(&label.value)
    };
    let Some(metapb::StoreLabel { key, value }) = labels.iter().find(is_odd) else { return Ok(()) };
    Err(invalid(format!(
        "invalid label {key:?} = {value:?}: keys and values must have at most {LABEL_BYTES_MAX} letters, \
         digits, '-', '_', '.' or '/'"
    )))
}
