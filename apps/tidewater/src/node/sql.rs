//! A node's SQL layer. Its start waits for the cluster, because a node that exits also takes away the store and the PD
//! member that the other nodes are waiting for.

use std::time::Duration;

use tidewater_sql_server::internal::{SqlPorts, Startup, serve_node};
use tidewater_sql_server::{FrontendOptions, Settings as SqlSettings};
use tidewater_txn::TxnError;
use tidewater_types::{ErrorCode, Failure, SqlError};
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const PAUSE: Duration = Duration::from_secs(1);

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
        let converted = error.downcast_ref::<TxnError>().map(TxnError::to_sql_error);
        let error = converted.as_ref().or_else(|| error.downcast_ref::<SqlError>());
        error.is_some_and(|error| UNAVAILABLE.iter().any(|code| error.is(*code)))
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
