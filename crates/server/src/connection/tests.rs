//! Connections under a memory budget whose pressure the test sets.

use std::net::SocketAddr;

use mysql_common::io::ReadMysqlExt;
use tidewater_kv::{MemoryEngine, Node, NodeConfig};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::{StoreConnector, StoreService, TransportError};
use tidewater_resource::internal::memory::{Budget, Pressure};
use tidewater_session::{Database, DatabaseOptions, Extensions, NewDatabase, TableSplit};
use tidewater_txn::{TxnClient, TxnConfig};
use tidewater_types::clock::ManualClock;
use tokio::net::TcpStream;

use super::*;
use crate::{Server, ServerOptions, TlsSettings};

const LIMIT: u64 = 64 << 20;

struct Direct(Arc<dyn StoreService>);

#[async_trait::async_trait]
impl StoreConnector for Direct {
    async fn connect(&self, _address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::clone(&self.0))
    }
}

struct Fixture {
    budget: &'static Budget,
    database: Arc<Database>,
    address: SocketAddr,
    admin: Client,
}

impl Fixture {
    /// A server with a table `t` and an ordinary account `app`.
    async fn start() -> Self {
        let budget: &'static Budget = Box::leak(Box::default());
        budget.set_limit(LIMIT);
        // The default of `tidb_server_memory_limit`, which the monitor would set a moment later.
        budget.set_ceiling(Some(LIMIT / 100 * 80));
        budget.observe(0);
        let clock = Arc::new(ManualClock::new(1_735_689_600_000_000));
        let pd = PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), clock.clone())
            .unwrap();
        let node =
            Node::open(NodeConfig::default(), Arc::new(MemoryEngine::new()), pd.clone()).await.unwrap();
        let options = DatabaseOptions {
            txn: Arc::new(TxnClient::new(pd, Arc::new(Direct(node)), TxnConfig::default())),
            clock,
            compute: None,
            seed: 1,
            server_version: String::new(),
            split_tables: TableSplit::Never,
            gc: false,
            protocol: Default::default(),
            result_cache: None,
            several_nodes: false,
            sleeper: None,
        };
        let mut extensions = Extensions::default();
        extensions.provide(Arc::new(budget));
        let database =
            Database::open_with_extensions(options, &NewDatabase::default(), extensions).await.unwrap();
        let options =
            ServerOptions { tls: TlsSettings::Off, ..ServerOptions::new(Arc::clone(&database), [7; 32]) };
        let server = Server::bind("127.0.0.1:0", options).await.unwrap();
        let address = server.local_addr().unwrap();
        tokio::spawn(server.run(Default::default()));
        let mut admin = Client::connect(address, "root").await.unwrap();
        for sql in [
            "CREATE TABLE t (id INT PRIMARY KEY, v LONGBLOB)",
            "CREATE USER app",
            "GRANT ALL ON test.* TO app",
        ] {
            admin.query(sql).await.unwrap();
        }
        Self { budget, database, address, admin }
    }

    fn press(&self, level: Pressure) {
        self.budget.observe(self.budget.threshold(level));
    }

    async fn app(&self) -> Client {
        Client::connect(self.address, "app").await.unwrap()
    }

    /// A client with this many bytes in a user variable.
    async fn holder(&mut self, bytes: usize) -> Client {
        let mut client = self.app().await;
        client.query(&format!("SET @v = REPEAT('x', {bytes})")).await.unwrap();
        self.until(&client, &format!("controlled_memory >= {bytes}")).await;
        client
    }

    async fn until(&mut self, client: &Client, condition: &str) {
        let sql = format!(
            "SELECT 1 FROM information_schema.processlist JOIN performance_schema.threads ON id = processlist_id \
             WHERE id = {} AND {condition}",
            client.id
        );
        eventually(async || !self.admin.query(&sql).await.unwrap().is_empty(), condition).await;
    }
}

async fn eventually(mut holds: impl AsyncFnMut() -> bool, what: &str) {
    for _ in 0..3000 {
        if holds().await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("never true: {what}");
}

struct Client {
    stream: PacketStream,
    id: u32,
}

/// The number and the text of an error.
type Failure = (u16, String);

impl Client {
    async fn connect(address: SocketAddr, user: &str) -> Result<Self, Failure> {
        let mut client =
            Self { stream: PacketStream::new(Box::new(TcpStream::connect(address).await.unwrap())), id: 0 };
        client.stream.set_limit(usize::MAX);
        let greeting = client.packet().await?;
        let id = greeting.iter().position(|byte| *byte == 0).unwrap() + 1;
        client.id = u32::from_le_bytes(greeting[id..id + 4].try_into().unwrap());
        let flags = CapabilityFlags::CLIENT_PROTOCOL_41
            | CapabilityFlags::CLIENT_SECURE_CONNECTION
            | CapabilityFlags::CLIENT_CONNECT_WITH_DB;
        let response =
            [&flags.bits().to_le_bytes()[..], &[0, 0, 0, 1, 255], &[0; 23], user.as_bytes(), b"\0\0test\0"];
        client.stream.queue(&response.concat()).unwrap();
        client.stream.flush().await.unwrap();
        client.packet().await.map(|_| client)
    }

    async fn packet(&mut self) -> Result<Vec<u8>, Failure> {
        match self.stream.read().await.unwrap() {
            [0xff, low, high, text @ ..] => {
                Err((u16::from_le_bytes([*low, *high]), String::from_utf8_lossy(text).into()))
            }
            packet => Ok(packet.to_vec()),
        }
    }

    async fn send(&mut self, code: u8, body: &[u8]) {
        self.stream.reset_sequence();
        self.stream.queue(&[&[code], body].concat()).unwrap();
        self.stream.flush().await.unwrap();
    }

    /// The packets up to an EOF.
    async fn section(&mut self) -> Result<Vec<Vec<u8>>, Failure> {
        let mut packets = Vec::new();
        loop {
            match self.packet().await? {
                packet if packet[0] == 0xfe && packet.len() < 9 => return Ok(packets),
                packet => packets.push(packet),
            }
        }
    }

    /// The first column of a result.
    async fn answer(&mut self) -> Result<Vec<String>, Failure> {
        if self.packet().await?[0] == 0 {
            return Ok(Vec::new());
        }
        self.section().await?;
        let first = |row: &Vec<u8>| String::from_utf8((&row[..]).read_lenenc_str().unwrap()).unwrap();
        Ok(self.section().await?.iter().map(first).collect())
    }

    async fn query(&mut self, sql: &str) -> Result<Vec<String>, Failure> {
        self.send(0x03, sql.as_bytes()).await;
        self.answer().await
    }

    /// Prepares a statement that has either parameters or columns, and returns its ID.
    async fn prepare(&mut self, sql: &str) -> Vec<u8> {
        self.send(0x16, sql.as_bytes()).await;
        let id = self.packet().await.unwrap()[1..5].to_vec();
        self.section().await.unwrap();
        id
    }
}

/// A text in which a lost or repeated piece changes the rest.
fn text(bytes: usize) -> String {
    (0..bytes / 8).map(|number| format!("{number:08}")).collect()
}

const WAITING: &str = "state = 'Waiting for memory'";

#[tokio::test]
async fn statements_wait_unless_others_may_depend_on_them() {
    let mut server = Fixture::start().await;
    let (mut waiter, mut writer) = (server.app().await, server.app().await);
    server.press(Pressure::Queue);
    assert_eq!(waiter.query("SELECT 'nobody holds memory'").await.unwrap().len(), 1);
    server.press(Pressure::None);
    let mut holder = server.holder(2 << 20).await;
    writer.query("BEGIN").await.unwrap();
    waiter.query("SET long_query_time = 0").await.unwrap();
    server.press(Pressure::Queue);

    waiter.send(0x03, b"SELECT 1").await;
    server.until(&waiter, WAITING).await;
    writer.query("INSERT INTO t VALUES (1, '')").await.unwrap();
    writer.query("COMMIT").await.unwrap();
    writer.query(&format!("KILL QUERY {}", waiter.id)).await.unwrap();
    assert_eq!(waiter.answer().await.unwrap_err().0, 1317);

    waiter.send(0x03, b"SELECT 2").await;
    server.until(&waiter, WAITING).await;
    server.press(Pressure::Spill);
    assert_eq!(waiter.answer().await.unwrap(), ["2"]);
    let logged = "SELECT 1 FROM information_schema.slow_query \
                  WHERE query LIKE 'SELECT 2%' AND memory_wait_time > 0 AND query_time >= memory_wait_time";
    eventually(async || !server.admin.query(logged).await.unwrap().is_empty(), logged).await;

    holder.query("BEGIN").await.unwrap();
    server.admin.query("SET GLOBAL tidewater_memory_queue_timeout = 0").await.unwrap();
    server.press(Pressure::Queue);
    let (code, message) = waiter.query("SELECT 3").await.unwrap_err();
    assert!(code == 8175 && message.contains("tidewater_memory_queue_timeout"), "{message}");
    let (code, message) = holder.query("SET @w = @v").await.unwrap_err();
    assert!(code == 8175 && message.contains("user variables"), "{message}");
}

#[tokio::test]
async fn large_commands_wait_on_disk_and_arrive_whole() {
    let mut server = Fixture::start().await;
    let (_holder, value) = (server.holder(2 << 20).await, text(1_100_000));
    let (mut plain, mut prepared) =
        (Client::connect(server.address, "root").await.unwrap(), server.app().await);
    let id = prepared.prepare("INSERT INTO t VALUES (2, ?)").await;
    for piece in [&value[..100], &value[100..]] {
        prepared.send(0x18, &[&id[..], &[0, 0], piece.as_bytes()].concat()).await;
    }
    server.until(&prepared, "controlled_memory >= 1 << 20").await;
    server.press(Pressure::Queue);
    plain.send(0x03, format!("INSERT INTO t VALUES (1, '{value}')").as_bytes()).await;
    prepared.send(0x17, &[&id[..], &[0, 1, 0, 0, 0], &[0, 1, 252, 0]].concat()).await;
    for client in [&plain, &prepared] {
        server.until(client, &format!("{WAITING} AND controlled_memory < 10000")).await;
    }
    server.press(Pressure::None);
    plain.answer().await.unwrap();
    prepared.answer().await.unwrap();

    // With pressure the rows pass through a file, and if the disk is full they are sent all the same.
    for (level, quota) in [(Pressure::None, -1), (Pressure::Queue, -1), (Pressure::Queue, 1_500_000)] {
        server.admin.query(&format!("SET GLOBAL tidewater_tmp_storage_quota = {quota}")).await.unwrap();
        server.press(level);
        assert!(plain.query("SELECT v FROM t").await.unwrap() == [&*value, &*value]);
    }

    server.admin.query("SET GLOBAL tidewater_tmp_storage_quota = -1").await.unwrap();
    server.press(Pressure::None);
    let (code, message) = plain.query(&format!("SELECT 1 IN (0{})", ",0".repeat(400_000))).await.unwrap_err();
    assert!(code == 8175 && message.contains("needs about"), "{message}");
    assert_eq!(plain.query("SELECT 1").await.unwrap(), ["1"]);
}

#[tokio::test]
async fn the_largest_idle_session_is_ended_and_told_why() {
    let mut server = Fixture::start().await;
    let (mut small, mut large) = (server.holder(300_000).await, server.holder(2 << 20).await);
    for (client, id) in [(&mut small, 1), (&mut large, 2)] {
        client.query("BEGIN").await.unwrap();
        client.query(&format!("INSERT INTO t VALUES ({id}, '')")).await.unwrap();
    }
    server.press(Pressure::Cancel);
    eventually(async || server.database.processes().get(large.id.into()).is_none(), "the session ends").await;
    server.admin.query("INSERT INTO t VALUES (2, 'the lock is free')").await.unwrap();
    let (code, message) = large.query("COMMIT").await.unwrap_err();
    assert!(code == 8175 && message.contains(&format!("[conn={}] User 'app' held 2", large.id)), "{message}");
    small.query("COMMIT").await.unwrap();
    assert_eq!(server.admin.query("SELECT v FROM t ORDER BY id").await.unwrap(), ["", "the lock is free"]);
}

#[tokio::test]
async fn a_query_that_is_not_being_read_is_canceled() {
    let mut server = Fixture::start().await;
    let rows: Vec<_> = (0..400).map(|id| format!("({id}, REPEAT('x', 5000))")).collect();
    server.admin.query(&format!("INSERT INTO t VALUES {}", rows.join(","))).await.unwrap();
    server.admin.query("SET GLOBAL tidb_enable_tmp_storage_on_oom = OFF").await.unwrap();
    let mut reader = server.app().await;
    // The join holds the table, and its result is larger than any buffer of the network.
    reader.send(0x03, b"SELECT a.v, b.v FROM t a, t b").await;
    server.until(&reader, "controlled_memory > 1 << 20").await;
    server.press(Pressure::Cancel);
    server.until(&reader, "command = 'Sleep'").await;
    server.press(Pressure::None);
    let (code, message) = reader.answer().await.unwrap_err();
    assert!(code == 8175 && message.contains(&format!("[conn={}] User 'app' held", reader.id)), "{message}");
    assert_eq!(reader.query("SELECT 1").await.unwrap(), ["1"]);
}

#[tokio::test]
async fn a_cursor_returns_as_many_rows_as_were_asked_for() {
    let mut server = Fixture::start().await;
    let rows: Vec<_> = (0..300).map(|id| format!("({id}, '')")).collect();
    let client = &mut server.admin;
    client.query(&format!("INSERT INTO t VALUES {}", rows.join(","))).await.unwrap();
    let id = client.prepare("SELECT id FROM t ORDER BY id").await;
    client.send(0x17, &[&id[..], &[1, 1, 0, 0, 0]].concat()).await;
    client.section().await.unwrap();
    let mut next = 0_u32;
    for (asked, count) in [(0, 0), (64, 64), (129, 129), (u32::MAX, 107)] {
        client.send(0x1c, &[&id[..], &asked.to_le_bytes()].concat()).await;
        let expected: Vec<_> =
            (next..next + count).map(|id| [&[0, 0][..], &id.to_le_bytes()].concat()).collect();
        assert_eq!(client.section().await.unwrap(), expected);
        next += count;
    }
}

#[tokio::test]
async fn an_error_before_the_first_row_of_a_cursor_fails_the_execution() {
    let mut server = Fixture::start().await;
    let client = &mut server.admin;
    let id = client.prepare("SELECT id + 9223372036854775807 FROM t").await;
    client.send(0x17, &[&id[..], &[1, 1, 0, 0, 0]].concat()).await;
    client.section().await.unwrap();
    client.send(0x1c, &[&id[..], &1_u32.to_le_bytes()].concat()).await;
    assert!(client.section().await.unwrap().is_empty());
    client.query("INSERT INTO t VALUES (1, '')").await.unwrap();
    client.send(0x17, &[&id[..], &[1, 1, 0, 0, 0]].concat()).await;
    assert_eq!(client.packet().await.unwrap(), [1_u8], "the number of columns precedes the error");
    assert_eq!(client.section().await.unwrap_err().0, 1690);
}

#[tokio::test]
async fn a_cursor_is_independent_of_later_statements() {
    let mut server = Fixture::start().await;
    let mut client = server.app().await;
    let rows: Vec<_> = (0..5000).map(|id| format!("({id}, '')")).collect();
    client.query(&format!("INSERT INTO t VALUES {}", rows.join(","))).await.unwrap();
    for query in ["SELECT id FROM t WHERE id + 0 >= 0", "SELECT id FROM t WHERE (@n := @n + 1) > 0"] {
        client.query("SET @n = 0").await.unwrap();
        let id = client.prepare(query).await;
        client.send(0x17, &[&id[..], &[1, 1, 0, 0, 0]].concat()).await;
        client.section().await.unwrap();
        client.query("SET @n = -9000").await.unwrap();
        client.query("SELECT 1").await.unwrap();
        server.admin.query(&format!("KILL QUERY {}", client.id)).await.unwrap();
        client.send(0x1c, &[&id[..], &u32::MAX.to_le_bytes()].concat()).await;
        assert_eq!(client.section().await.unwrap().len(), 5000, "{query}");
        assert_eq!(client.query("SELECT CONCAT(FOUND_ROWS(), @n)").await.unwrap(), ["1-9000"], "{query}");
    }
}

#[tokio::test]
async fn clients_that_are_logging_in_do_not_take_the_place_of_an_administrator() {
    let mut server = Fixture::start().await;
    server.admin.query("SET GLOBAL max_connections = 1").await.unwrap();
    let mut silent = PacketStream::new(Box::new(TcpStream::connect(server.address).await.unwrap()));
    silent.read().await.unwrap();
    assert_eq!(Client::connect(server.address, "app").await.err().unwrap().0, 1040);
    let mut second = Client::connect(server.address, "root").await.unwrap();
    assert_eq!(Client::connect(server.address, "root").await.err().unwrap().0, 1040);
    assert_eq!(second.query("SELECT 1").await.unwrap(), ["1"]);
}
