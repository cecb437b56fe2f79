//! An in-memory replica of logs that were recorded from MySQL and MariaDB; see `logs/workload.sql`.

mod accounts;
mod interruptions;
mod large;
mod log;
mod mariadb;
mod names;
mod schema_changes;
mod source;

use std::time::Duration;

use base64::prelude::*;
use tidewater_embedded::{Connection, Database, Extensions};
use tidewater_session::SessionOptions;

const MYSQL: &str = include_str!("../logs/mysql.base64");
const MARIADB: &str = include_str!("../logs/mariadb.base64");
const UNINTERRUPTED: usize = 1000;

struct Replica {
    database: Database,
    connection: Connection,
    log: Vec<u8>,
}

fn decode(log: &str) -> Vec<u8> {
    BASE64_STANDARD.decode(log.replace('\n', "")).unwrap()
}

fn find(log: &[u8], text: &str) -> usize {
    log.windows(text.len()).position(|window| window == text.as_bytes()).unwrap()
}

impl Replica {
    async fn of(log: Vec<u8>, events_per_connection: usize) -> Self {
        Self::with_answers(log, events_per_connection, Vec::new()).await
    }

    async fn with_answers(log: Vec<u8>, events_per_connection: usize, answers: Vec<source::Answer>) -> Self {
        let mut extensions = Extensions::default();
        tidewater_replica::register(&mut extensions, Default::default());
        let database = Database::open_with_extensions(Default::default(), &Default::default(), extensions)
            .await
            .unwrap();
        let port = source::serve(log.clone(), events_per_connection, answers);
        let mut replica = Self { connection: database.connect().unwrap(), database, log };
        replica
            .run(&format!(
                "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, MASTER_PASSWORD = 'secret'"
            ))
            .await;
        replica
    }

    /// Returns the rows of all statements, which have one column.
    async fn run(&mut self, statements: &str) -> String {
        let mut lines: Vec<(String,)> = Vec::new();
        for sql in statements.split(';') {
            lines.append(&mut self.connection.query(sql, ()).await.expect(sql).collect().await.unwrap());
        }
        lines.into_iter().map(|(line,)| line).collect::<Vec<_>>().join("\n")
    }

    /// Returns the error with which the channel stops, or "0".
    async fn replicate_to(&mut self, offset: usize) -> String {
        self.run(&format!("START REPLICA UNTIL SOURCE_LOG_FILE = 'log.1', SOURCE_LOG_POS = {offset}")).await;
        self.outcome().await
    }

    async fn outcome(&mut self) -> String {
        let outcome = "SELECT CONCAT_WS(' ', error_number, error_message) FROM information_schema.replica_status \
                       WHERE state IN ('stopped', 'failed')";
        self.await_rows(outcome).await
    }

    async fn await_rows(&mut self, query: &str) -> String {
        for _ in 0..2000 {
            match self.run(query).await {
                rows if rows.is_empty() => tokio::time::sleep(Duration::from_millis(30)).await,
                rows => return rows,
            }
        }
        panic!("no rows: {query}");
    }

    async fn replicate(&mut self) -> String {
        self.replicate_to(self.log.len()).await
    }

    async fn assert_stops(&mut self, cause: &str) {
        let outcome = self.replicate().await;
        assert!(outcome.contains(cause), "expected {cause:?}, got {outcome:?}");
    }

    async fn assert_converges(&mut self) {
        assert_eq!(self.replicate().await, "0");
        assert_eq!(
            self.run(include_str!("../logs/contents.sql")).await,
            include_str!("../logs/contents.txt").trim_end()
        );
        self.run("ADMIN CHECK TABLE d.parent, d.child").await;
    }

    /// Stops when `parent` exists and is empty.
    async fn before_parents() -> Self {
        let mut replica = Self::of(decode(MYSQL), UNINTERRUPTED).await;
        assert_eq!(replica.replicate_to(find(&replica.log, "CREATE TABLE journal")).await, "0");
        replica
    }
}

#[tokio::test]
async fn a_read_only_replica_gets_the_rows_of_its_source() {
    for log in [MYSQL, MARIADB] {
        let mut replica = Replica::of(decode(log), UNINTERRUPTED).await;
        replica.run("SET GLOBAL super_read_only = ON").await;
        replica.assert_converges().await;
        assert_eq!(replica.run("SELECT status FROM information_schema.events").await, "DISABLED");
    }
}

#[tokio::test]
async fn spooled_transactions_apply_once_across_lost_connections() {
    let mut replica = Replica::of(decode(MARIADB), 9).await;
    replica.run("CHANGE REPLICATION SOURCE TO TRANSACTION_MEMORY_LIMIT = 1").await;
    replica.assert_converges().await;
}

#[tokio::test]
async fn a_prepared_transaction_stays_invisible_and_survives_a_stop() {
    for log in [MYSQL, MARIADB] {
        let mut replica = Replica::of(decode(log), UNINTERRUPTED).await;
        assert_eq!(replica.replicate_to(find(&replica.log, "X'62'")).await, "0");
        assert_eq!(replica.run("SELECT CONCAT(MAX(n)) FROM d.journal").await, "3");
        replica.assert_converges().await;
    }
}

#[tokio::test]
async fn executed_gtids_survive_a_reset() {
    let mut replica = Replica::before_parents().await;
    replica.run("RESET REPLICA").await;
    replica.assert_converges().await;
    let columns = "CONCAT(applied_gtid_set, ' ', skipped_transactions)";
    let status = replica.run(&format!("SELECT {columns} FROM information_schema.replica_status")).await;
    assert!(status.ends_with(":1-10:tag:1-7 7"), "{status}");
}

#[tokio::test]
async fn a_conflict_stops_the_channel_until_it_is_corrected() {
    for correction in ["DELETE FROM d.parent", "SET GLOBAL replica_exec_mode = IDEMPOTENT"] {
        let mut replica = Replica::before_parents().await;
        replica.run("INSERT INTO d.parent VALUES (8, 3)").await;
        let error = replica.replicate().await;
        assert!(
            ["1062", ":10 at log.1:", "entry '3'", "START REPLICA"].iter().all(|part| error.contains(part)),
            "{error}"
        );
        assert_eq!(replica.run("SELECT 'applied' FROM d.journal").await, "");
        replica.run(correction).await;
        replica.assert_converges().await;
    }
}

#[tokio::test]
async fn the_skip_counter_skips_one_transaction() {
    let mut replica = Replica::before_parents().await;
    replica
        .run("CREATE TRIGGER d.remember AFTER INSERT ON d.parent FOR EACH ROW DELETE FROM d.journal")
        .await;
    // The second attempt must not mistake the failure for a crash.
    for _ in 0..2 {
        assert!(replica.replicate().await.starts_with("1359"));
    }
    replica.run("SET GLOBAL sql_slave_skip_counter = 1").await;
    replica.assert_converges().await;
    assert_eq!(replica.run("SELECT CONCAT(@@sql_replica_skip_counter)").await, "0");
}

#[tokio::test]
async fn a_missing_row_or_another_definition_stops_the_channel() {
    let mut replica = Replica::of(decode(MYSQL), UNINTERRUPTED).await;
    replica.replicate_to(find(&replica.log, "a long text")).await;
    for (change, expected) in [
        ("UPDATE d.typed SET f = 2", "Can't find record in 'typed'"),
        ("ALTER TABLE d.typed MODIFY f DOUBLE", "column 'f' is double here, but float on the source"),
        ("ALTER TABLE d.typed DROP j", "17 columns here, but 18"),
        ("DROP TABLE d.typed", "doesn't exist"),
    ] {
        replica.run(&format!("SET sql_mode = ''; {change}")).await;
        let error = replica.replicate().await;
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_row_without_a_key_is_told_apart_by_the_text_of_its_document() {
    let mut replica = Replica::of(decode(MYSQL), UNINTERRUPTED).await;
    replica.replicate_to(find(&replica.log, "a long text")).await;
    let twin = "SET sql_mode = ''; ALTER TABLE d.typed ADD KEY (i); \
                CREATE TABLE d.saved SELECT * FROM d.typed WHERE i < 0; \
                UPDATE d.typed SET j = JSON_SET(j, '$.a[1]', 7e4) WHERE i < 0; \
                INSERT INTO d.typed SELECT * FROM d.saved";
    replica.run(twin).await;
    assert_eq!(replica.replicate().await, "0");
    assert_eq!(replica.run("SELECT j ->> '$.a[1]' FROM d.typed WHERE j LIKE '%short%'").await, "70000");
}

#[tokio::test]
async fn filters_select_and_rename() {
    let mut replica = Replica::of(decode(MYSQL), UNINTERRUPTED).await;
    replica
        .run(
            "CHANGE REPLICATION FILTER REPLICATE_REWRITE_DB = ((d, e)), REPLICATE_DO_TABLE = (e.journal), \
                 REPLICATE_WILD_DO_TABLE = ('e.c%'), REPLICATE_IGNORE_TABLE = (e.child)",
        )
        .await;
    assert_eq!(replica.replicate().await, "0");
    assert_eq!(
        replica.run("SHOW TABLES FROM e; SELECT CONCAT(SUM(n)) FROM e.journal").await,
        "copied\njournal\n15"
    );
}

#[tokio::test]
async fn a_damaged_or_purged_log_stops_the_channel() {
    let mut log = decode(MYSQL);
    let value = find(&log, "a long text");
    log[value] ^= 1;
    let mut replica = Replica::of(log, UNINTERRUPTED).await;
    assert!(replica.replicate().await.contains("checksum mismatch"));
    assert_eq!(replica.run("SELECT 'applied' FROM d.typed").await, "");
    replica.run("CHANGE REPLICATION SOURCE TO SOURCE_LOG_FILE = 'log.0'").await;
    assert!(replica.replicate().await.starts_with("1236"));
}

#[tokio::test]
async fn invalid_and_unprivileged_statements_are_refused() {
    let mut replica = Replica::of(Vec::new(), UNINTERRUPTED).await;
    for (sql, code) in [
        ("CHANGE MASTER TO MASTER_PORT = 70000", 1210),
        ("CHANGE MASTER TO MASTER_BIND = 'eth0'", 1235),
        ("CHANGE MASTER TO MASTER_AUTO_POSITION = 1, MASTER_LOG_POS = 4", 1776),
        ("CHANGE REPLICATION FILTER REPLICATE_WILD_DO_TABLE = ('d')", 1210),
        ("START SLAVE UNTIL MASTER_LOG_POS = 4", 1277),
        ("STOP REPLICA FOR CHANNEL 'other'", 3074),
        ("START REPLICA; RESET REPLICA", 3081),
        ("STOP REPLICA; RESET REPLICA ALL; START REPLICA", 1200),
    ] {
        assert_eq!(
            replica.connection.session().query(sql).await.err().map(|error| error.code),
            Some(code),
            "{sql}"
        );
    }
    replica.run("CREATE USER ann").await;
    let options = SessionOptions { account: Some(("ann".into(), "%".into())), ..Default::default() };
    let mut session = replica.database.sql().session(options).unwrap();
    for sql in
        ["STOP SLAVE", "RESET SLAVE", "SHOW SLAVE STATUS", "SELECT * FROM information_schema.replica_status"]
    {
        assert_eq!(session.query(sql).await.err().map(|error| error.code), Some(1227), "{sql}");
    }
}
