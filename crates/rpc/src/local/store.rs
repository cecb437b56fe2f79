//! Calls the store of this process directly.
//!
//! A direct call keeps two properties of a gRPC request: it times out, and a write runs to its end even if its caller
//! goes away. A read or a lock request stops with its caller.
//!
//! HOT: a call that completes in its first poll sets no timer and starts no task.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use tidewater_proto::internal::command::{Command, EntryVisitor, Outcome, Read};
use tidewater_proto::internal::rangelockpb;
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep};

use super::Colocated;

/// Reaches the store of this process by direct calls, and all others through another connector.
pub struct LocalConnector {
    remote: Arc<dyn StoreConnector>,
    colocated: Colocated,
    request_timeout: Duration,
}

impl LocalConnector {
    /// Wraps `remote`. A direct call fails after `request_timeout`.
    pub fn new(remote: Arc<dyn StoreConnector>, colocated: Colocated, request_timeout: Duration) -> Self {
        Self { remote, colocated, request_timeout }
    }
}

#[async_trait]
impl StoreConnector for LocalConnector {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(Route {
            remote: self.remote.connect(address).await?,
            address: address.to_owned(),
            colocated: self.colocated.clone(),
            request_timeout: self.request_timeout,
        }))
    }
}

/// Decides for each call, because clients keep a connection while the store opens and stops.
struct Route {
    address: String,
    colocated: Colocated,
    remote: Arc<dyn StoreService>,
    request_timeout: Duration,
}

impl Route {
    fn local(&self) -> Option<Arc<dyn StoreService>> {
        self.colocated.store_at(&self.address)
    }

    fn run<T: Send + 'static>(
        &self,
        abandoned: Abandoned,
        work: impl Future<Output = Result<T, TransportError>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, TransportError>> {
        let timeout = self.request_timeout;
        Box::pin(Call { work: Some(Box::pin(work)), abandoned, timeout, timer: None })
    }
}

impl StoreService for Route {
    // Written out so that remote requests are not boxed twice.
    fn call<'s: 'f, 'f>(
        &'s self,
        request: StoreRequest,
    ) -> BoxFuture<'f, Result<StoreResponse, TransportError>> {
        let Some(store) = self.local() else { return self.remote.call(request) };
        let abandoned = match request {
            StoreRequest::Get(_)
            | StoreRequest::BatchGet(_)
            | StoreRequest::Scan(_)
            | StoreRequest::Coprocessor(_)
            | StoreRequest::PessimisticLock(_) => Abandoned::Stops,
            _ => Abandoned::Continues,
        };
        self.run(abandoned, async move { store.call(request).await })
    }

    fn execute(&self, command: Command) -> BoxFuture<'_, Result<Outcome, TransportError>> {
        let Some(store) = self.local() else { return self.remote.execute(command) };
        let abandoned = match command {
            Command::Lock(_) => Abandoned::Stops,
            _ => Abandoned::Continues,
        };
        self.run(abandoned, async move { store.execute(command).await })
    }

    fn is_local(&self) -> bool {
        self.local().is_some()
    }

    fn read_now(&self, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<Duration> {
        self.local()?.read_now(read, visit)
    }

    fn range_lock(
        &self,
        request: rangelockpb::Request,
    ) -> BoxFuture<'_, Result<Option<rangelockpb::Response>, TransportError>> {
        let Some(store) = self.local() else { return self.remote.range_lock(request) };
        self.run(Abandoned::Stops, async move { store.range_lock(request).await })
    }
}

/// What becomes of a call that has begun when its caller goes away or times out.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Abandoned {
    Stops,
    Continues,
}

/// A direct call, which runs on the task of its caller.
struct Call<T: Send + 'static> {
    /// `None` once it has completed.
    work: Option<BoxFuture<'static, Result<T, TransportError>>>,
    abandoned: Abandoned,
    timeout: Duration,
    /// Set when the call first has to wait.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<T: Send + 'static> Future for Call<T> {
    type Output = Result<T, TransportError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let call = self.get_mut();
        // Taken for the poll, so that work which panics is not continued.
        let mut work = call.work.take().expect("a completed future is not polled");
        if let Poll::Ready(result) = work.as_mut().poll(cx) {
            return Poll::Ready(result);
        }
        call.work = Some(work);
        ready!(call.timer.get_or_insert_with(|| Box::pin(sleep(call.timeout))).as_mut().poll(cx));
        Poll::Ready(Err(TransportError::Timeout))
    }
}

impl<T: Send + 'static> Drop for Call<T> {
    fn drop(&mut self) {
        if self.abandoned == Abandoned::Continues
            && self.timer.is_some()
            && let Some(work) = self.work.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(work);
        }
    }
}
