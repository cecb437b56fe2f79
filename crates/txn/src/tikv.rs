//! Opens a cluster whose stores may be TiKV, and which other applications may share.

mod features;
mod keyspace_view;
mod ownership;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_proto::keyspacepb::KeyspaceState;
use tidewater_proto::{PdError, PdService, StoreConnector, pdpb};
use tidewater_types::internal::Shortcuts;
use tokio::time::{Instant, sleep};

pub use self::features::{Feature, Unsupported};
pub use self::keyspace_view::{localize_key, localize_region, region_bounds};
pub use self::ownership::{check_owner, check_restored_key, owned_ranges, take_ownership};
use crate::internal::new_client_for;
use crate::store_kind::{StoreKind, TIKV_VERSION_MIN};
use crate::{Keyspace, TxnClient, TxnConfig, TxnError};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A shorter wait is normal when the stores start at the same time.
const WAIT_BEFORE_WARNING: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Why a cluster cannot be used.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ClusterError {
    #[error("no TiKV or Tidewater store has registered with PD")]
    NoStores,
    #[error("{store} is recognized neither as TiKV nor as Tidewater")]
    UnknownStore { store: String },
    #[error(
        "the cluster mixes two kinds of store: {tidewater} is Tidewater, and {tikv} is TiKV; remove one kind"
    )]
    Mixed { tidewater: String, tikv: String },
    #[error("{store} is too old; upgrade TiKV to {}.{} or later", TIKV_VERSION_MIN.0, TIKV_VERSION_MIN.1)]
    TikvTooOld { store: String },
    #[error("cannot use keyspace \"{name}\": {reason}")]
    Keyspace { name: String, reason: &'static str },
    #[error("{place} holds the data of {owner}; give Tidewater an empty keyspace with --keyspace-name")]
    Occupied { place: String, owner: &'static str },
    #[error(
        "TiKV's storage.api-version does not allow this access: a keyspace requires version 2, and version 1 \
         requires storage.enable-ttl = false"
    )]
    ApiVersion,
    #[error(transparent)]
    Txn(TxnError),
}

impl From<TxnError> for ClusterError {
    fn from(error: TxnError) -> Self {
        match error {
            // TiKV has no error field for this, and sends the name of its own error.
            TxnError::Store { reason, .. } if reason.contains("ApiVersionNotMatched") => Self::ApiVersion,
            error => Self::Txn(error),
        }
    }
}

impl From<PdError> for ClusterError {
    fn from(error: PdError) -> Self {
        Self::Txn(TxnError::Pd(error))
    }
}

/// Recognizes the stores that PD lists now.
async fn recognize_stores(pd: &dyn PdService) -> Result<StoreKind, ClusterError> {
    let request = pdpb::GetAllStoresRequest { exclude_tombstone_stores: true, ..Default::default() };
    match pd.get_all_stores(request).await {
        Ok(response) => StoreKind::of_stores(&response.stores),
        Err(PdError::NotBootstrapped) => Err(ClusterError::NoStores),
        Err(error) => Err(error.into()),
    }
}

/// Returns a client that suits the cluster's stores. It waits for the first store without a time limit, and writes
/// nothing.
pub fn open_cluster(
    pd: Arc<dyn PdService>,
    connector: Arc<dyn StoreConnector>,
    mut config: TxnConfig,
    shortcuts: Shortcuts,
    keyspace_name: Option<&str>,
) -> BoxFuture<'_, Result<TxnClient, ClusterError>> {
    Box::pin(async move {
        let kind = wait_for_stores(&*pd).await?;
        if kind == StoreKind::Tikv {
            tracing::info!(keyspace = keyspace_name, "the stores are TiKV; some features are not available");
        }
        if let Some(name) = keyspace_name {
            config.keyspace = Some(find_keyspace(&*pd, kind, name).await?);
        }
        Ok(new_client_for(kind, pd, connector, config, shortcuts))
    })
}

async fn wait_for_stores(pd: &dyn PdService) -> Result<StoreKind, ClusterError> {
    let mut next_warning = Instant::now() + WAIT_BEFORE_WARNING;
    loop {
        let reason = match recognize_stores(pd).await {
            Err(
                reason @ (ClusterError::NoStores
                | ClusterError::UnknownStore { .. }
                | ClusterError::Txn(TxnError::Pd(
                    PdError::Transport(_) | PdError::NotLeader | PdError::LeadershipLost,
                ))),
            ) => reason,
            result => return result,
        };
        if Instant::now() >= next_warning {
            tracing::warn!(%reason, "waiting for the stores");
            next_warning = Instant::now() + WARNING_INTERVAL;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn find_keyspace(pd: &dyn PdService, kind: StoreKind, name: &str) -> Result<Keyspace, ClusterError> {
    let refusal = |reason| ClusterError::Keyspace { name: name.to_owned(), reason };
    if kind != StoreKind::Tikv {
        return Err(refusal("SQL in a keyspace requires TiKV, but the stores are Tidewater's"));
    }
    // TiKV's PD reports an unknown name with a general error, so the list is searched instead.
    let keyspaces = pd.keyspaces().await?;
    let found = keyspaces.iter().find(|keyspace| keyspace.name == name);
    let found = found.ok_or_else(|| refusal("it does not exist; create it with pd-ctl"))?;
    if found.state() != KeyspaceState::Enabled {
        return Err(refusal("it is not enabled"));
    }
    // TiKV collects every keyspace up to the cluster's safe point. The GC worker that advances it skips the locks of
    // keyspaces with their own safe point, so committed transactions could lose their primary records.
    let has = |key: &str, value: &str| found.config.get(key).is_some_and(|set| set == value);
    if has("gc_management_type", "keyspace_level") || has("safe_point_version", "v2") {
        return Err(refusal("TiKV does not support keyspace-level garbage collection; use unified GC"));
    }
    Keyspace::new(found.id).ok_or_else(|| refusal("its ID is out of range"))
}
