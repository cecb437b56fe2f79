//! Starts of a store and a SQL node that wait for the cluster. A separate process would exit and be restarted, but a
//! node that exits also takes away the parts that the other nodes are waiting for.

use std::time::Duration;

use tidewater_kv::NodeError;
use tidewater_proto::PdError;
use tidewater_sql_server::internal::{SqlPorts, Startup, serve_node};
use tidewater_sql_server::{FrontendOptions, Settings as SqlSettings};
use tidewater_store_server::Settings as StoreSettings;
use tidewater_store_server::internal::{StorePorts, serve_on};
use tidewater_types::{ErrorCode, SqlError};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const PAUSE: Duration = Duration::from_secs(2);
/// Longer than the default of `max-store-silence`.
const MOVE_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the store. If it has moved and nothing responds at its old address, PD refuses it until it has been silent for
/// long enough to rule out a second copy.
pub async fn serve_store(
    settings: StoreSettings,
    ports: StorePorts,
    has_moved: bool,
    compute: Handle,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + MOVE_TIMEOUT;
    let mut ended = serve_on(settings.clone(), ports, compute.clone(), stop.clone()).await;
    while let Err(error) = &ended
        && let Some(NodeError::Pd(PdError::InvalidValue { reason })) = error.downcast_ref::<NodeError>()
        && has_moved
        && Instant::now() < deadline
    {
        tracing::warn!(%reason, "waiting for PD to accept the store's new address");
        if stop.run_until_cancelled(sleep(PAUSE)).await.is_none() {
            return Ok(());
        }
        ended = tidewater_store_server::serve(settings.clone(), compute.clone(), stop.clone()).await;
    }
    ended
}

/// Runs the SQL node. After a restart of the whole cluster, it waits for a majority of the stores.
pub async fn serve_sql(
    settings: SqlSettings,
    frontend: FrontendOptions,
    ports: SqlPorts,
    startup: Startup,
    compute: Handle,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    const UNAVAILABLE: [ErrorCode; 6] = [
        ErrorCode::InfoSchemaExpired,
        ErrorCode::PdServerTimeout,
        ErrorCode::TikvServerTimeout,
        ErrorCode::TikvServerBusy,
        ErrorCode::ResolveLockTimeout,
        ErrorCode::RegionUnavailable,
    ];
    let is_unavailable = |error: &anyhow::Error| {
        error.downcast_ref::<SqlError>().is_some_and(|error| UNAVAILABLE.iter().any(|code| error.is(*code)))
    };
    let mut ports = Some(ports);
    loop {
        let (settings, frontend) = (settings.clone(), frontend.clone());
        match serve_node(settings, frontend, ports.take(), startup.clone(), compute.clone(), stop.clone())
            .await
        {
            Err(error) if is_unavailable(&error) => {
                tracing::warn!(%error, "the SQL node is waiting for other nodes")
            }
            ended => return ended,
        }
        if stop.run_until_cancelled(sleep(PAUSE)).await.is_none() {
            return Ok(());
        }
    }
}
