//! Items that only Tidewater's programs use. They are not part of the stable API.

use std::sync::{Arc, OnceLock, Weak};

use anyhow::Context;
use futures::future::BoxFuture;
use tidewater_kv::Node;
use tidewater_proto::internal::LoadReport;
use tidewater_rpc::internal::{Colocated, ReservedPort};
use tidewater_types::internal::Shortcuts;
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

/// Connects a store to the rest of its process.
#[derive(Clone, Default)]
pub struct LocalStore {
    pub(crate) opened: Arc<OnceLock<Weak<Node>>>,
    pub(crate) colocated: Colocated,
    pub(crate) shortcuts: Shortcuts,
    pub(crate) has_sql_node: bool,
    pub(crate) clients: Option<ClientLoad>,
    pub(crate) process_stop: CancellationToken,
    pub(crate) ready: CancellationToken,
}

type ClientLoad = Arc<dyn Fn(&mut LoadReport) + Send + Sync>;

impl LocalStore {
    /// A store beside a SQL node. It registers in `colocated` while it serves, and looks there for the PD leader.
    pub fn new(colocated: Colocated, shortcuts: Shortcuts) -> Self {
        Self { colocated, shortcuts, has_sql_node: true, ..Self::default() }
    }

    /// Lets the SQL node add its requests to each load report.
    #[must_use]
    pub fn with_clients(self, clients: impl Fn(&mut LoadReport) + Send + Sync + 'static) -> Self {
        Self { clients: Some(Arc::new(clients)), ..self }
    }

    /// Lets the store report the shutdown of its process while the SQL node is still draining.
    #[must_use]
    pub fn with_process_stop(self, process_stop: CancellationToken) -> Self {
        Self { process_stop, ..self }
    }

    /// Waits until the store has opened its files and registered with PD.
    pub async fn wait_until_ready(&self) {
        self.ready.cancelled().await;
    }

    /// Returns the store's own fault, if it has one. Those of other processes do not count: they would make a load
    /// balancer give up all nodes at once.
    pub async fn check_health(self) -> Result<(), String> {
        self.opened
            .get()
            .and_then(Weak::upgrade)
            .ok_or("the store is starting or stopping")?
            .check_own_health()
            .await
    }
}

/// Like [`serve`](crate::serve), on reserved ports.
pub fn serve_on(
    settings: Settings,
    ports: StorePorts,
    local: LocalStore,
    compute: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    crate::serve_with(settings, Some(ports), local, None, compute, stop)
}
