//! A store and a PD that behave as TiKV's do, where they differ from Tidewater's.
//!
//! They wrap Tidewater's components and take only wire messages. Plan fragments never reach Tidewater's coprocessor: a
//! model of TiKV's executors reads the stored bytes, and shares only decimal arithmetic, collation weights and the
//! primitive number and string encodings with the product. A request that TiKV would reject, leave unanswered or
//! execute unsafely is a *violation*, which fails the test when the cluster is closed.
//!
//! The model does not have TiKV's replication, lock waiting or garbage collection, and its GC barriers never expire.

#[path = "strict/datum.rs"]
mod datum;
#[path = "strict/expr.rs"]
mod expr;
#[path = "strict/fragment.rs"]
mod fragment;
#[path = "strict/pd.rs"]
mod pd;
#[path = "strict/scan.rs"]
mod scan;
#[path = "strict/store.rs"]
mod store;
#[path = "strict/tests.rs"]
mod tests;

use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_kv::{MemoryEngine, Node, NodeConfig};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::PdService;
use tidewater_session::{
    AnswerEncoding, Database, DatabaseOptions, PushdownTarget, StoreProtocol, TableSplit,
};
use tidewater_txn::TxnConfig;
use tidewater_txn::internal::{StoreKind, new_client_for};
use tidewater_types::clock::ManualClock;
use tidewater_types::internal::Shortcuts;

pub use self::pd::StrictPd;
pub use self::store::StrictStore;
use crate::harness::{Direct, NOW_MICROS};

/// The text of a violation, or a result.
type Checked<T> = Result<T, String>;

/// A SQL node on a strict cluster.
pub struct Tikv {
    pub database: Arc<Database>,
    pub pd: Arc<StrictPd>,
    pub store: Arc<StrictStore>,
    pub clock: Arc<ManualClock>,
}

impl Tikv {
    pub async fn open(split_tables: TableSplit) -> Self {
        let clock = Arc::new(ManualClock::new(NOW_MICROS));
        let driver =
            PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), clock.clone());
        let driver: Arc<dyn PdService> = driver.expect("a PD");
        let node = Node::open(NodeConfig::default(), Arc::new(MemoryEngine::new()), driver.clone()).await;
        let pd = Arc::new(StrictPd::new(driver));
        let store = Arc::new(StrictStore {
            inner: node.expect("a store"),
            pd: pd.clone(),
            violations: Mutex::default(),
            sabotage: Mutex::default(),
        });
        let connector = Arc::new(Direct(store.clone()));
        let client =
            new_client_for(StoreKind::Tikv, pd.clone(), connector, TxnConfig::default(), Shortcuts::ALL);
        let options = DatabaseOptions {
            txn: Arc::new(client),
            clock: clock.clone(),
            compute: None,
            seed: 1,
            server_version: "8.0.11-Tidewater-test".to_owned(),
            split_tables,
            gc: false,
            protocol: StoreProtocol { target: PushdownTarget::Tikv, answers: AnswerEncoding::Chunk },
            result_cache: None,
            several_nodes: false,
            sleeper: None,
        };
        let database = Database::open(options).await;
        let database = database.unwrap_or_else(|error| panic!("{error}: {:?}", store.violations.lock()));
        Self { database, pd, store, clock }
    }

    /// Returns the violations since the last call.
    pub fn take_violations(&self) -> Vec<String> {
        std::mem::take(&mut *self.store.violations.lock())
    }

    pub async fn close(self) {
        self.database.close().await;
        assert_eq!(self.take_violations(), Vec::<String>::new());
    }
}
