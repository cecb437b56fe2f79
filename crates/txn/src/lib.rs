//! The client of a cluster: transactions over snapshots, with a write buffer and three ways to commit; and raw keys.
//!
//! Sits beside `kv` and `pd`, which it reaches only through the service traits of [`tidewater_proto`].
//! [`TxnClient::new`] takes a [`PdService`](tidewater_proto::PdService) and a
//! [`StoreConnector`](tidewater_proto::StoreConnector), and does not know whether they use a function call, a socket or
//! a simulated network.
//!
//! # Invariants
//! * **Reads of one [`Snapshot`] see one state**: all that was committed at or before its timestamp, and nothing else.
//! * **A transaction is committed at one moment, whole**: when its one request is executed, when the last of its keys
//!   is locked (async commit), or when its primary key is committed. What cannot be known is called
//!   [`TxnError::Undetermined`], never success and never failure.
//! * **What was acknowledged is seen by whoever begins later**, whoever chose the commit timestamp.
//! * **What a snapshot sees is not collected**, or the read fails ([`TxnError::Collected`]), for clients that
//!   [claim](TxnClient::claim_versions) it.
//! * **Every wait is bounded** and every limit has a name ([`TxnConfig`]).
//! * Any future may be dropped at any time: locks left behind are given back by [`Transaction`]'s drop, or lapse. But
//!   none may be *left alone*, neither polled nor dropped: others may be waiting for the timestamp that it fetches for
//!   all.
//! * Wire messages end here: callers see keys, values and [`TxnError`].
//! * No rows or SQL in here. Of tables it knows only the key prefix, by which `branch` merges a table with its base.
//!
//! # Tour
//! [`TxnClient`] is the way in. Below it: `oracle` (one call for many timestamps), [`RegionCache`], `cluster` (locate,
//! send, region errors), `grouping` (many keys to many regions, side by side), `resolver` (locks of others),
//! `open_snapshots` (what garbage collection leaves us), `backoff`. Upon these: [`Snapshot`] and [`Scan`] for reads,
//! [`WriteBuffer`] and [`Transaction`] for writes, and fragments of plans ([`TxnClient::send_coprocessor`]).
//! `bounded_reads` limits the size of the responses to scans and lookups.
//! [`RawClient`] is the way past all of this. `keyspace` and `wire_keys` turn the caller's keys into those of the wire.
//!
//! The short ways: a read of one key at [`Snapshot::LATEST`] is one request and no timestamp; a commit whose writes fit
//! one request of one region is two timestamps and one request, and one of few keys in many regions is two timestamps
//! and one round of requests.
//!
//! ```
//! # use std::sync::Arc;
//! # use tidewater_kv::{MemoryEngine, Node, NodeConfig};
//! # use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
//! # use tidewater_proto::{StoreConnector, StoreService, TransportError};
//! # use tidewater_types::clock::SystemClock;
//! # struct InProcess(Arc<Node>);
//! # #[async_trait::async_trait]
//! # impl StoreConnector for InProcess {
//! #     async fn connect(&self, _: &str) -> Result<Arc<dyn StoreService>, TransportError> { Ok(self.0.clone()) }
//! # }
//! use tidewater_codec::Key;
//! use tidewater_txn::{LockOptions, Snapshot, TxnClient, TxnConfig, TxnOptions};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let pd = PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), Arc::new(SystemClock))?;
//! # let node = Node::open(NodeConfig::default(), Arc::new(MemoryEngine::new()), pd.clone()).await?;
//! # let connector = Arc::new(InProcess(node));
//! let client = TxnClient::new(pd, connector, TxnConfig::default());
//! let key = Key::new(*b"balance");
//!
//! let mut txn = client.begin(TxnOptions::default()).await?;
//! txn.lock_keys([key.clone()], LockOptions::default()).await?;
//! txn.put(key.clone(), "100")?;
//! let statement = txn.savepoint();
//! txn.put(key.clone(), "0")?;
//! txn.rollback_to(statement);
//! assert_eq!(txn.get(&key).await?.as_deref(), Some(&b"100"[..]));
//! txn.commit().await?;
//!
//! assert_eq!(client.snapshot(Snapshot::LATEST).get(&key).await?.as_deref(), Some(&b"100"[..]));
//! # Ok(())
//! # }
//! ```
//!
//! # What it does not do yet
//! Transactions larger than memory, other than those of the SQL layer; choosing the nearest replica; buckets of
//! regions; asking the placement driver for the id of a keyspace by its name.

mod backdate;
mod backoff;
mod bounded_reads;
mod branch;
mod buffer;
mod client;
mod cluster;
mod columnar;
mod command;
mod config;
mod coprocessor;
mod diagnostics;
mod error;
#[cfg(feature = "testing")]
pub mod fault;
mod grouping;
#[doc(hidden)]
pub mod internal;
mod key_error;
mod key_head;
mod keyspace;
mod metering;
mod open_snapshots;
mod oracle;
mod own_rows;
mod own_store;
mod raw;
mod read_ahead;
mod region;
mod region_cache;
mod request_counts;
mod resolver;
mod scan;
mod snapshot;
mod spill;
mod store_kind;
mod stores;
mod tikv;
mod transaction;
mod wire_keys;

pub use backdate::ReservedMoment;
pub use backoff::Pause;
pub use buffer::{BufferView, Locking, Presumption, Stage, Write, WriteBuffer, WrittenValues};
pub use client::{RegionTask, TxnClient};
pub use columnar::ColumnarRoute;
pub use config::{AsyncCommit, OnePhaseCommit, Patience, TxnConfig};
pub use coprocessor::{CacheUse, CoprocessorPage, CoprocessorRequest, ScanOrder};
pub use diagnostics::StoreReport;
pub use error::{ConflictReason, GaveUp, Place, Remedy, TxnError, WaitEdge};
pub use keyspace::Keyspace;
pub use metering::CommitMode;
pub use own_rows::OwnRows;
pub use raw::{Checksum, RawClient, RawEntries, RawEntry, RawFamily, RawKeys, Swap, Ttl};
pub use region::Region;
pub use region_cache::RegionCache;
pub use scan::Scan;
pub use snapshot::{Isolation, ReplicaRead, Snapshot};
pub use transaction::{
    CommitGate, CommitPass, Decision, LockOptions, LockWait, Locked, PreparedTransaction, Refusal,
    Transaction, TxnKind, TxnOptions, TxnScan,
};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
