use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, TransportError};
use tokio::time::sleep;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Counts the requests that it completes.
#[derive(Default)]
struct CountingStore {
    delay: Duration,
    completed: AtomicUsize,
}

#[async_trait]
impl StoreService for CountingStore {
    async fn call(&self, _: StoreRequest) -> Result<StoreResponse, TransportError> {
        sleep(self.delay).await;
        self.completed.fetch_add(1, SeqCst);
        Ok(StoreResponse::Empty(Default::default()))
    }
}

struct Network(Arc<CountingStore>);

#[async_trait]
impl StoreConnector for Network {
    async fn connect(&self, _: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(self.0.clone())
    }
}

fn read() -> StoreRequest {
    StoreRequest::Get(Default::default())
}

fn write() -> StoreRequest {
    StoreRequest::Commit(Default::default())
}

#[tokio::test(start_paused = true)]
async fn a_connection_follows_the_registration_of_the_store_at_its_address() {
    let (colocated, local, remote) = (Colocated::default(), Arc::<CountingStore>::default(), Arc::default());
    let connector = LocalConnector::new(Arc::new(Network(Arc::clone(&remote))), colocated.clone(), TIMEOUT);
    let connections = [connector.connect("own").await.unwrap(), connector.connect("other").await.unwrap()];
    let call_both = async || {
        for connection in &connections {
            connection.call(read()).await.unwrap();
        }
        let counts = [&local, &remote].map(|store| store.completed.swap(0, SeqCst));
        (connections.each_ref().map(|connection| connection.is_local()), counts)
    };
    assert_eq!(call_both().await, ([false, false], [0, 2]));
    let registration = colocated.register_store("own", local.clone());
    assert_eq!(call_both().await, ([true, false], [1, 1]));
    drop(registration);
    assert_eq!(call_both().await, ([false, false], [0, 2]));
    assert_eq!(Arc::strong_count(&local), 1, "a connection must not keep a stopped store open");
}

#[tokio::test(start_paused = true)]
async fn only_writes_that_have_begun_outlive_their_callers() {
    let store = Arc::new(CountingStore { delay: 2 * TIMEOUT, ..Default::default() });
    let colocated = Colocated::default();
    let _registration = colocated.register_store("own", store.clone());
    let connector = LocalConnector::new(Arc::new(Network(Arc::default())), colocated, TIMEOUT);
    let connection = connector.connect("own").await.unwrap();
    let completed = async || {
        sleep(3 * TIMEOUT).await;
        store.completed.swap(0, SeqCst)
    };
    for (request, expected) in [(read(), 0), (write(), 1)] {
        drop(connection.call(request.clone()));
        assert_eq!(completed().await, 0);
        assert!(connection.call(request.clone()).now_or_never().is_none());
        assert_eq!(completed().await, expected);
        assert_eq!(connection.call(request).await, Err(TransportError::Timeout));
        assert_eq!(completed().await, expected);
    }
}
