//! Wake-ups between SQL nodes, through a watch on one key of the placement driver.
//!
//! A signal only says that something in the store is worth reading again. Nothing depends on its delivery: listeners
//! also wake up by themselves, rarely while the watch works and more often while it does not.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tidewater_proto::{KeyValueError, KeyValues, etcdserverpb as etcd};
use tidewater_txn::Keyspace;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// Its value is one byte of topics followed by the id of the sending node.
const KEY: &str = "/tidewater/sql/signal";
/// The longest delay that a lost signal causes.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// A silent watch is reopened after this time, in case its server no longer leads.
const WATCH_IDLE_MAX: Duration = Duration::from_secs(30);

/// What has changed in the store.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Topic {
    /// State that every node loads: the schema, lock requests and notices.
    News,
    /// The job queue, which the owner reads.
    Jobs,
    /// Something that a node may be waiting for: an acknowledgement or a response.
    Progress,
    /// A job has ended.
    Finished,
}

impl Topic {
    pub(crate) const ALL: [Self; 4] = [Self::News, Self::Jobs, Self::Progress, Self::Finished];

    pub(crate) fn bit(self) -> u8 {
        1 << self as u8
    }

    /// Applies while there is no watch.
    fn poll_interval(self) -> Duration {
        Duration::from_millis(match self {
            Self::News => 200,
            Self::Jobs | Self::Finished => 100,
            Self::Progress => 50,
        })
    }
}

#[derive(Default)]
pub(crate) struct Signals {
    topics: [watch::Sender<()>; Topic::ALL.len()],
    /// Topics not yet sent. Signals that arrive during a write are combined into the next one.
    unsent: AtomicU8,
    has_unsent: Notify,
    is_watching: AtomicBool,
}

/// Receives the signals of one topic that are sent after its creation.
pub(crate) struct Listener<'s> {
    signals: &'s Signals,
    topic: Topic,
    receiver: watch::Receiver<()>,
}

impl Signals {
    pub(crate) fn listen(&self, topic: Topic) -> Listener<'_> {
        Listener { signals: self, topic, receiver: self.topics[topic as usize].subscribe() }
    }

    /// Wakes the listeners of this node.
    pub(crate) fn wake(&self, topic: Topic) {
        self.topics[topic as usize].send_replace(());
    }

    /// Wakes the listeners of all nodes. `topics` is a union of [`Topic::bit`]s.
    pub(crate) fn broadcast(&self, topics: u8) {
        if topics != 0 {
            self.wake_all(topics);
            self.unsent.fetch_or(topics, Ordering::SeqCst);
            self.has_unsent.notify_one();
        }
    }

    fn wake_all(&self, topics: u8) {
        Topic::ALL.into_iter().filter(|topic| topics & topic.bit() != 0).for_each(|topic| self.wake(topic));
    }

    /// Exchanges signals with the other nodes until dropped.
    pub(crate) async fn exchange(&self, keys: &dyn KeyValues, keyspace: Option<Keyspace>, node: i64) {
        let key =
            &Bytes::from(keyspace.map_or(KEY.to_owned(), |keyspace| format!("{KEY}/{}", keyspace.id())));
        let receive = async {
            loop {
                if let Err(error) = self.receive(keys, key, node).await {
                    tracing::debug!(%error, "watch on the placement driver failed; polling instead");
                    self.is_watching.store(false, Ordering::Relaxed);
                    sleep(RECONNECT_PAUSE).await;
                }
            }
        };
        futures::future::join(receive, self.send(keys, key, node)).await;
    }

    async fn send(&self, keys: &dyn KeyValues, key: &Bytes, node: i64) {
        loop {
            self.has_unsent.notified().await;
            let value = [&[self.unsent.swap(0, Ordering::SeqCst)][..], &node.to_be_bytes()].concat().into();
            let put = etcd::PutRequest { key: key.clone(), value, ..Default::default() };
            if let Err(error) = keys.put(put).await {
                tracing::debug!(%error, "failed to signal the other SQL nodes");
            }
        }
    }

    async fn receive(&self, keys: &dyn KeyValues, key: &Bytes, node: i64) -> Result<(), KeyValueError> {
        let create = etcd::WatchCreateRequest { key: key.clone(), ..Default::default() };
        let mut watch = keys.watch(create).await?;
        self.is_watching.store(true, Ordering::Relaxed);
        // Signals sent before the watch existed were missed.
        self.wake_all(u8::MAX);
        while let Ok(response) = timeout(WATCH_IDLE_MAX, watch.next()).await {
            for pair in response?.events.into_iter().filter_map(|event| event.kv) {
                if let Some((topics, sender)) = pair.value.split_first()
                    && sender != node.to_be_bytes()
                {
                    self.wake_all(*topics);
                }
            }
        }
        Ok(())
    }
}

impl Listener<'_> {
    /// Waits for a signal, or until it is time to check without one.
    pub(crate) async fn next(&mut self) {
        let is_watching = self.signals.is_watching.load(Ordering::Relaxed);
        let interval = if is_watching { RECHECK_INTERVAL } else { self.topic.poll_interval() };
        let _ = timeout(interval, self.signaled()).await;
    }

    /// Waits for a signal, without a time limit.
    pub(crate) async fn signaled(&mut self) {
        self.receiver.changed().await.expect("the listener borrows the sender");
    }
}
