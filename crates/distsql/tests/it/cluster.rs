//! A cluster with one table `t (id BIGINT PRIMARY KEY, name VARCHAR(20) COLLATE utf8mb4_general_ci, score BIGINT,
//! KEY k (name), UNIQUE KEY u (score))`, in many regions.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_catalog::TableInfo;
use tidewater_codec::{Handle, Key, RowPlace, TableId, physical_key};
use tidewater_distsql::{DirtyCopy, ReadContext};
use tidewater_executor::{BoxedOperator, ExecContext, collect};
use tidewater_expr::{ColumnRef, Expr, build_function};
use tidewater_kv::{MemoryEngine, Node, NodeConfig};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_plan::{PlanBase, ScanColumn, Schema, TableSource};
use tidewater_proto::{PdService, StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_table::TableLayout;
use tidewater_txn::{Transaction, TxnClient, TxnConfig, TxnOptions};
use tidewater_types::clock::WallClock;
use tidewater_types::{Collation, Datum, FieldType, TimeZone, TypeFlags};
use tokio::sync::Mutex;
use tokio::time::Instant;

pub type Row = Vec<Datum>;

const ADDRESS: &str = "store-1";
pub const TABLE: TableId = TableId(100);

struct TokioClock(Instant);

impl WallClock for TokioClock {
    fn now_micros(&self) -> i64 {
        1_700_000_000_000_000 + self.steady_micros()
    }

    fn steady_micros(&self) -> i64 {
        i64::try_from(self.0.elapsed().as_micros()).expect("short tests")
    }
}

struct Direct(Arc<dyn StoreService>);

#[async_trait]
impl StoreConnector for Direct {
    async fn connect(&self, _address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(self.0.clone())
    }
}

/// Serves one request at a time, each in its turn: as a latch does, or whoever fetches timestamps for all.
struct InTurn {
    inner: Arc<dyn StoreService>,
    turn: Arc<Mutex<()>>,
}

#[async_trait]
impl StoreService for InTurn {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let _turn = self.turn.lock().await;
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.inner.call(request).await
    }
}

#[async_trait]
impl StoreConnector for InTurn {
    async fn connect(&self, _address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(InTurn { inner: self.inner.clone(), turn: self.turn.clone() }))
    }
}

pub struct TestCluster {
    pub pd: Arc<PlacementDriver>,
    pub connector: Arc<dyn StoreConnector>,
    pub client: TxnClient,
    pub table: Arc<TableInfo>,
}

pub fn name_type() -> FieldType {
    FieldType::varchar(20).with_collation(Collation::Utf8mb4GeneralCi)
}

fn table() -> TableInfo {
    let mut table = TableInfo::new(TABLE, "t");
    table.pk_is_handle = true;
    let id = table.add_column("id", FieldType::int().not_null());
    id.field_type.flags |= TypeFlags::PRI_KEY;
    table.add_column("name", name_type());
    table.add_column("score", FieldType::int());
    table.add_index("k", &["name"]);
    table.add_index("u", &["score"]).unique = true;
    table
}

pub fn name_of(id: i64) -> Datum {
    match id % 7 {
        6 => Datum::Null,
        digit => Datum::Bytes(format!("{}{digit} ", if id % 2 == 0 { "Name" } else { "name" }).into_bytes()),
    }
}

pub fn row_of(id: i64) -> Row {
    vec![Datum::Int(id), name_of(id), Datum::Int(id * 10)]
}

impl TestCluster {
    /// `rows` rows; regions begin at every `rows_per_region`-th row and in the middle of each index.
    pub async fn start(rows: i64, rows_per_region: usize) -> TestCluster {
        let clock = Arc::new(TokioClock(Instant::now()));
        let pd =
            PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), clock).expect("opens");
        let config =
            NodeConfig { address: ADDRESS.to_owned(), gc_poll_interval: None, ..NodeConfig::default() };
        let node = Node::open(config, Arc::new(MemoryEngine::new()), pd.clone() as Arc<dyn PdService>).await;
        let connector: Arc<dyn StoreConnector> = Arc::new(Direct(node.expect("opens")));
        let client = TxnClient::new(pd.clone(), connector.clone(), TxnConfig::default());
        let cluster = TestCluster { pd, connector, client, table: Arc::new(table()) };
        let mut txn = cluster.begin().await;
        for id in 0..rows {
            cluster.put(&mut txn, &row_of(id));
        }
        txn.commit().await.expect("commits");
        let mut borders: Vec<Key> = (0..rows).step_by(rows_per_region).map(row_key).collect();
        for index in &cluster.table.indices {
            let row = row_of(rows / 2);
            let layout = cluster.layout();
            let entry = layout.entry_at(index, &row, &place_of(rows / 2)).expect("encodes");
            borders.push(entry.key);
        }
        cluster.client.split_regions(borders).await.expect("splits");
        cluster
    }

    /// Reads the first rows through a client whose requests wait for each other, leaves the reader alone, and writes
    /// through that client.
    pub async fn write_beside(&self, reader: impl FnOnce(&ReadContext) -> BoxedOperator) {
        let inner = self.connector.connect(ADDRESS).await.expect("a store");
        let connector = Arc::new(InTurn { inner, turn: Arc::default() });
        let client = TxnClient::new(self.pd.clone(), connector, TxnConfig::default());
        let ts = client.current_timestamp().await.expect("a timestamp");
        let mut ctx = self.context_with(client.clone(), client.snapshot(tidewater_codec::StartTs(ts)));
        ctx.lookup_batch_rows = 16;
        let mut idle = reader(&ctx);
        idle.open().await.expect("opens");
        assert!(idle.next().await.expect("reads").is_some());
        let write = async {
            let mut txn = client.begin(TxnOptions::default()).await?;
            self.put(&mut txn, &row_of(5_000));
            txn.commit().await
        };
        tokio::time::timeout(Duration::from_secs(60), write)
            .await
            .expect("nobody is in the way")
            .expect("commits");
        assert!(idle.next().await.expect("reads on").is_some());
    }

    pub fn layout(&self) -> TableLayout {
        TableLayout::new(self.table.clone(), TimeZone::utc())
    }

    pub async fn begin(&self) -> Transaction {
        self.client.begin(TxnOptions::default()).await.expect("begins")
    }

    pub fn put(&self, txn: &mut Transaction, row: &Row) {
        let mut layout = self.layout();
        let place = place_in(&layout, row);
        txn.put(layout.key_at(&place), layout.row_value(row).expect("encodes")).expect("fits");
        for index in &self.table.indices {
            let entry = layout.entry_at(index, row, &place).expect("encodes");
            txn.put(entry.key, entry.value).expect("fits");
        }
    }

    pub fn delete(&self, txn: &mut Transaction, row: &Row) {
        let layout = self.layout();
        let place = place_in(&layout, row);
        txn.delete(layout.key_at(&place)).expect("fits");
        for index in &self.table.indices {
            txn.delete(layout.entry_at(index, row, &place).expect("encodes").key).expect("fits");
        }
    }

    /// Reads at a fresh timestamp, in chunks of at most ten rows.
    pub async fn context(&self) -> ReadContext {
        let ts = self.client.current_timestamp().await.expect("a timestamp");
        self.context_with(self.client.clone(), self.client.snapshot(tidewater_codec::StartTs(ts)))
    }

    /// Reads as a transaction, its writes included.
    pub fn context_of(&self, txn: &Transaction) -> ReadContext {
        let ctx = self.context_with(self.client.clone(), txn.snapshot().clone());
        let range = physical_key::table_range(TABLE.unpartitioned());
        ReadContext { dirty: Some(Arc::new(DirtyCopy::new(txn.buffer(), [&range]))), ..ctx }
    }

    pub fn context_with(&self, client: TxnClient, snapshot: tidewater_txn::Snapshot) -> ReadContext {
        let exec = ExecContext { initial_chunk_rows: 4, max_chunk_rows: 10, ..ExecContext::default() };
        ReadContext::new(exec, client, snapshot)
    }

    pub fn source(&self) -> TableSource {
        TableSource { database: "test".into(), alias: "t".into(), info: self.table.clone(), partitions: None }
    }
}

pub fn row_key(id: i64) -> Key {
    physical_key::row_key(TABLE.unpartitioned(), &Handle::Int(id))
}

pub fn place_of(id: i64) -> RowPlace {
    RowPlace { table: TABLE.unpartitioned(), handle: Handle::Int(id) }
}

fn place_in(layout: &TableLayout, row: &Row) -> RowPlace {
    let handle = layout.handle_of(row).expect("has one").expect("is in the row");
    RowPlace { table: layout.physical_table(row).expect("has one"), handle }
}

/// Schema and columns of some of the table's columns.
pub fn scan_columns(cluster: &TestCluster, offsets: &[usize]) -> (Schema, Arc<[ScanColumn]>) {
    let schema: Vec<ColumnRef> = offsets
        .iter()
        .enumerate()
        .map(|(index, offset)| {
            let column = &cluster.table.columns[*offset];
            let name = format!("test.t.{}", column.name).into();
            ColumnRef { unique_id: *offset as u64, index, field_type: column.field_type.clone(), name }
        })
        .collect();
    let columns: Vec<ScanColumn> = offsets.iter().map(|offset| ScanColumn::Column(*offset)).collect();
    (schema.into(), columns.into())
}

pub fn base(id: u32, schema: Schema) -> PlanBase {
    // A scan with a low estimate would not send a fragment.
    PlanBase { id, rows: 1000.0, cost: 0.0, schema, distribution: Default::default() }
}

pub fn column(schema: &Schema, index: usize) -> Expr {
    Expr::Column(schema[index].clone())
}

pub fn call(name: &str, args: Vec<Expr>) -> Expr {
    build_function(name, args, &ExecContext::default().eval).expect("well typed")
}

pub async fn run(mut operator: BoxedOperator) -> Vec<Row> {
    let chunks = collect(operator.as_mut()).await.expect("the reader reads");
    let schema = operator.schema().to_vec();
    chunks.iter().flat_map(|chunk| (0..chunk.num_rows()).map(|row| chunk.row(row, &schema))).collect()
}

pub fn sorted(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by_key(|row| format!("{row:?}"));
    rows
}
