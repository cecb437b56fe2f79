//! A row store and three columnar stores with a table `t (id BIGINT PRIMARY KEY, g BIGINT, name VARCHAR)`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_catalog::{ColumnarReplica, DbInfo, InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, Handle, Key, StartTs, TableId, physical_key};
use tidewater_distsql::ReadContext;
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, Workers, collect};
use tidewater_kv::{MemoryEngine, Node, NodeConfig, RaftSettings};
use tidewater_mpp::{MppClient, MppConfig, MppStatement, MppStore};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_planner::{PlanContext, PlannerVars};
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_raft::MemoryDevice;
use tidewater_table::TableLayout;
use tidewater_txn::{TxnClient, TxnConfig, TxnOptions};
use tidewater_types::clock::WallClock;
use tidewater_types::{Collation, Datum, FieldType, TimeZone, TypeFlags};
use tokio::time::{Instant, sleep};

pub const ROWS: i64 = 600;
const TABLE: TableId = TableId(100);

struct Clock(Instant);

impl WallClock for Clock {
    fn now_micros(&self) -> i64 {
        (1 << 50) + self.steady_micros()
    }

    fn steady_micros(&self) -> i64 {
        self.0.elapsed().as_micros() as i64
    }
}

/// What listens at each address.
#[derive(Clone, Default)]
pub struct Network(pub Arc<Mutex<BTreeMap<String, Arc<dyn StoreService>>>>);

struct Connection(Network, String);

#[async_trait]
impl StoreConnector for Network {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(Connection(self.clone(), address.to_owned())))
    }
}

#[async_trait]
impl StoreService for Connection {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        sleep(Duration::from_millis(1)).await;
        let store = self.0.0.lock().get(&self.1).cloned().ok_or(TransportError::Closed)?;
        // On another task the store cannot hand chunks over, so it encodes them.
        tokio::spawn(async move { store.call(request).await }).await.map_err(|_| TransportError::Closed)?
    }
}

pub struct Cluster {
    pub network: Network,
    /// The address of a store is its position.
    pub stores: Vec<(Arc<Node>, Arc<MppStore>)>,
    pub client: TxnClient,
    pub mpp: MppClient,
    pub store_fail_ttl: Duration,
    /// At 0, all scans are divided by key.
    pub broadcast_rows_max: u64,
    schema: InfoSchema,
}

impl Cluster {
    /// Each store admits one statement at a time.
    pub async fn start() -> Self {
        let (clock, mut config) = (Arc::new(Clock(Instant::now())), PdConfig::default());
        (config.replication.max_replicas, config.schedule.replicated) = (1, true);
        let pd = PlacementDriver::open(config, Arc::new(MemoryStorage::new()), clock.clone()).unwrap();
        let (network, mut stores) = (Network::default(), Vec::new());
        let peers = Arc::new(network.clone());
        for address in ["0", "1", "2", "3"] {
            let config = NodeConfig {
                address: address.to_owned(),
                labels: BTreeMap::from_iter((address != "0").then(|| ("engine".into(), "columnar".into()))),
                raft: Some(RaftSettings::new(Arc::new(MemoryDevice::default()))),
                heartbeat_interval: Duration::from_millis(500),
                clock: clock.clone(),
                ..NodeConfig::default()
            };
            let node =
                Node::open_in_cluster(config, Arc::new(MemoryEngine::new()), pd.clone(), peers.clone())
                    .await
                    .unwrap();
            let mut config = MppConfig::new(address);
            (config.memory_bytes_max, config.spill_directory) = (64 << 20, Some(std::env::temp_dir()));
            let store = MppStore::new(node.clone(), pd.clone(), Some(peers.clone()), config);
            network.0.lock().insert(address.to_owned(), store.clone());
            stores.push((node, store));
        }
        let client = TxnClient::new(pd, peers, TxnConfig::default());
        Self {
            network,
            stores,
            schema: create_table(&client).await,
            client,
            mpp: MppClient::default(),
            store_fail_ttl: Duration::ZERO,
            broadcast_rows_max: PlannerVars::default().engines().broadcast_rows_max,
        }
    }

    /// Reads at a new timestamp.
    pub async fn context(&self) -> ReadContext {
        let now = StartTs(self.client.current_timestamp().await.unwrap());
        ReadContext::new(ExecContext::default(), self.client.clone(), self.client.snapshot(now))
    }

    /// Returns the operator of the MPP part of a query.
    pub fn gather(&self, ctx: &ReadContext, sql: &str) -> BoxedOperator {
        let mut vars = PlannerVars::default();
        let engines = vars.engines_mut();
        (engines.enforces_mpp, engines.has_remote_stores) = (true, true);
        engines.broadcast_rows_max = self.broadcast_rows_max;
        let context = PlanContext {
            info_schema: &self.schema,
            stats: &BTreeMap::new(),
            current_db: Some("test"),
            eval: &ctx.exec.eval,
            param_types: &[],
            vars,
            dirty_tables: &|_| false,
            system_variable: &|_, _| None,
        };
        let parsed = tidewater_parser::parse_one(sql, &Default::default()).unwrap();
        let plan = tidewater_planner::plan(&parsed.statement, &context).unwrap();
        let mut statement = MppStatement::new(&self.mpp, Workers { joins: 2, aggregates: 2, sorts: 2 });
        statement.store_fail_ttl = self.store_fail_ttl;
        let mut nodes = std::iter::successors(Some(&plan.root), |node| node.children().pop());
        nodes.find_map(|node| statement.reader(ctx, node).unwrap()).expect(sql)
    }

    /// Returns the rows of the MPP part of a query, sorted.
    pub async fn query(&self, ctx: &ReadContext, sql: &str) -> Result<Vec<String>, ExecError> {
        let (mut operator, mut rows) = (self.gather(ctx, sql), Vec::new());
        for chunk in collect(&mut *operator).await? {
            rows.extend((0..chunk.num_rows()).map(|row| format!("{:?}", chunk.row(row, operator.schema()))));
        }
        rows.sort();
        Ok(rows)
    }
}

pub fn row_key(id: i64) -> Key {
    physical_key::row_key(TABLE.unpartitioned(), &Handle::Int(id))
}

/// Fills three regions and waits until every columnar store has a learner of each.
async fn create_table(client: &TxnClient) -> InfoSchema {
    let mut table = TableInfo::new(TABLE, "t");
    table.pk_is_handle = true;
    table.add_column("id", FieldType::int().not_null()).field_type.flags |= TypeFlags::PRI_KEY;
    table.add_column("g", FieldType::int());
    table.add_column("name", FieldType::varchar(20).with_collation(Collation::Utf8mb4GeneralCi));
    let mut layout = TableLayout::new(Arc::new(table.clone()), TimeZone::utc());
    let mut txn = client.begin(TxnOptions::default()).await.unwrap();
    for id in 0..ROWS {
        let group = if id % 11 == 0 { Datum::Null } else { Datum::Int(id % 37) };
        let name = format!("{}{}", if id % 2 == 0 { "n" } else { "N" }, id % 151);
        txn.put(row_key(id), layout.row_value(&[Datum::Int(id), group, Datum::Bytes(name.into())]).unwrap())
            .unwrap();
    }
    txn.commit().await.unwrap();
    let range = physical_key::table_range(TABLE.unpartitioned());
    client.split_regions([range.start.clone(), row_key(200), row_key(400), range.end.clone()]).await.unwrap();
    client.place_columnar_learners(&[(range.clone(), 3, Vec::new())]).await.unwrap();
    let started = Instant::now();
    while client.columnar_placement(range.clone()).await.unwrap().iter().any(|(_, stores)| stores.len() < 3) {
        assert!(started.elapsed() < Duration::from_secs(120), "the learners were not placed");
        sleep(Duration::from_millis(100)).await;
    }
    let (mut schema, mut replica) = (InfoSchemaBuilder::new(), ColumnarReplica::new(3));
    (replica.available, replica.store_count) = (true, 3);
    schema.put_database(DbInfo::new(DbId(1), "test"));
    schema.put_table(DbId(1), table);
    schema.set_columnar_replica(TABLE, Some(replica));
    schema.build(1)
}
