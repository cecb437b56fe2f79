//! Items that only Tidewater's programs use. They are not part of the stable API.

use anyhow::Context;
use futures::future::BoxFuture;
use tidewater_rpc::internal::ReservedPort;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::Settings;

/// The ports of a store, reserved while it opens.
pub struct StorePorts {
    pub(crate) requests: ReservedPort,
    pub(crate) status: ReservedPort,
}

impl StorePorts {
    /// Takes ports that are already reserved.
    pub fn new(requests: ReservedPort, status: ReservedPort) -> Self {
        Self { requests, status }
    }

    /// Reserves the ports of `settings`.
    pub async fn reserve(settings: &Settings) -> anyhow::Result<Self> {
        let reserve = |address: String| async move {
            ReservedPort::reserve(&address).await.with_context(|| format!("cannot listen on {address}"))
        };
        Ok(Self::new(
            reserve(settings.server.addr.clone()).await?,
            reserve(settings.server.status_addr()).await?,
        ))
    }
}

/// Like [`serve`](crate::serve), on reserved ports.
pub fn serve_on(
    settings: Settings,
    ports: StorePorts,
    compute: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    crate::serve_with(settings, Some(ports), None, compute, stop)
}
