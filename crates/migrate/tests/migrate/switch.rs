//! Whole migrations between two servers in this process.

use clap::Parser;
use tidewater_embedded::{Database, Extensions};
use tidewater_migrate::{MigrateError, Options};
use tidewater_server::{Server, ServerOptions};
use tokio_util::sync::CancellationToken;

const SHOP: &str = "CREATE DATABASE shop COLLATE utf8mb4_bin; USE shop;
    CREATE FUNCTION same(a CHAR(1), b CHAR(1)) RETURNS INT DETERMINISTIC RETURN a = b;
    ALTER DATABASE shop COLLATE utf8mb4_0900_ai_ci;
    CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, j JSON, e ENUM('👍', '👎'), b LONGBLOB, UNIQUE KEY k (e));
    INSERT INTO t VALUES (1, JSON_ARRAY(19.90, DATE '2020-01-01'), '👎', REPEAT('\\0', 50000));
    CREATE EVENT sweep ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM t;
    CREATE USER app IDENTIFIED BY 'old';
    ALTER USER app IDENTIFIED BY 'new' RETAIN CURRENT PASSWORD;
    GRANT SELECT ON shop.* TO app;
    SET GLOBAL event_scheduler = OFF, GLOBAL server_id = 7";

const SMALL_SHOP: &str = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY);
    INSERT INTO shop.t VALUES (1); SET GLOBAL server_id = 7";
/// An account that has no global privilege on data.
const MOVER: &str = "CREATE USER mover; GRANT ALL ON shop.* TO mover; GRANT SELECT ON mysql.* TO mover;
    GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO mover";

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    options: Options,
}

struct Node {
    database: Database,
    url: String,
}

impl Node {
    async fn start(setup: &str) -> Self {
        let mut extensions = Extensions::default();
        tidewater_replica::register(&mut extensions, Default::default());
        let database = Database::open_with_extensions(Default::default(), &Default::default(), extensions)
            .await
            .unwrap();
        let server =
            Server::bind("127.0.0.1:0", ServerOptions::new(database.sql().clone(), [7; 32])).await.unwrap();
        let node = Self { database, url: format!("mysql://root@{}", server.local_addr().unwrap()) };
        tokio::spawn(server.run(CancellationToken::new()));
        node.run(setup).await;
        node
    }

    async fn run(&self, statements: &str) {
        self.database.session().unwrap().execute(statements).await.expect(statements);
    }

    async fn text(&self, query: &str) -> String {
        let mut connection = self.database.connect().unwrap();
        let rows: Vec<(String,)> = connection.query(query, ()).await.expect(query).collect().await.unwrap();
        rows.into_iter().map(|(text,)| text).collect()
    }
}

async fn migrate(source: &Node, target: &Node, arguments: &[&str]) -> Result<(), MigrateError> {
    migrate_as("root", source, target, &[&["--databases=shop"][..], arguments].concat()).await
}

async fn migrate_as(
    user: &str,
    source: &Node,
    target: &Node,
    arguments: &[&str],
) -> Result<(), MigrateError> {
    let from = source.url.replace("root", user);
    let common = ["migrate", "--threads=1", "--from", &from, "--to", &target.url];
    let command = Command::parse_from(common.iter().chain(arguments));
    tokio::task::spawn_blocking(move || tidewater_migrate::run(&command.options)).await.unwrap()
}

/// Returns a source with `SMALL_SHOP` and the setup, and an empty target.
async fn small_servers(setup: &str) -> (Node, Node) {
    let (source, target) = (Node::start(SMALL_SHOP).await, Node::start("SET GLOBAL server_id = 8").await);
    source.run(setup).await;
    source.database.sql().binlog().enable().await.unwrap();
    (source, target)
}

/// Returns why a switch is unfinished.
#[track_caller]
fn cause(result: Result<(), MigrateError>) -> MigrateError {
    let error = result.unwrap_err();
    assert!(error.to_string().contains("replication has ended"), "{error}");
    let MigrateError::SwitchUnfinished(cause) = error else { panic!("{error}") };
    *cause
}

#[tokio::test(flavor = "multi_thread")]
async fn the_switch_needs_equal_servers_at_that_moment() {
    let (source, target) =
        (Node::start(SHOP).await, Node::start("SET GLOBAL max_allowed_packet = 65536").await);
    source.database.sql().binlog().enable().await.unwrap();
    migrate(&source, &target, &[]).await.unwrap();
    let copied =
        "SELECT CONCAT_WS(' ', j, JSON_TYPE(j->'$[1]'), e, LENGTH(b), shop.same('a', 'A')) FROM shop.t";
    assert_eq!(target.text(copied).await, r#"[19.90, "2020-01-01"] DATE 👎 50000 0"#);

    target.run("UPDATE shop.t SET j = JSON_REPLACE(j, '$[1]', '2020-01-01')").await;
    assert!(matches!(migrate(&source, &target, &["--switch"]).await, Err(MigrateError::Mismatch(1))));

    let changes = "UPDATE shop.t SET j = JSON_REPLACE(j, '$[1]', DATE '2020-01-01'); DROP INDEX k ON shop.t;
        CREATE VIEW shop.v AS SELECT 1; ALTER USER app DISCARD OLD PASSWORD; SET GLOBAL time_zone = '+05:45'";
    target.run(changes).await;
    assert!(matches!(migrate(&source, &target, &[]).await, Err(MigrateError::Differences(4))));

    let accepted = ["--accept=shop.t", "--accept=shop.v", "--accept=app@%", "--accept=time_zone"];
    migrate(&source, &target, &accepted).await.unwrap();
    source.run("ALTER TABLE shop.t AUTO_INCREMENT = 90000").await;
    migrate(&source, &target, &[&accepted[..], &["--switch"]].concat()).await.unwrap();
    assert_eq!(target.text("SELECT status FROM information_schema.events").await, "DISABLED");
    target.run("INSERT INTO shop.t () VALUES ()").await;
    assert_eq!(target.text("SELECT IF(MAX(id) >= 90000, 'unused', 'reused') FROM shop.t").await, "unused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_switch_without_a_record_of_the_source_compares_again() {
    let (source, target) = small_servers("INSERT INTO shop.t VALUES (2)").await;
    migrate(&source, &target, &[]).await.unwrap();
    let interruption = r#"STOP REPLICA FOR CHANNEL 'migrate'; UPDATE mysql.tidewater_migration
        SET state = REPLACE(REPLACE(state, '"Verified"', '"Switching"'), ',"source_mark":null', '')"#;
    target.run(interruption).await;
    source.run("INSERT INTO shop.t VALUES (3)").await;
    for (arguments, expected) in [
        (&["--switch", "--no-row-comparison"][..], "no longer equal"),
        (&["--switch", "--no-accounts"][..], "other options"),
        (&["--restart"][..], "--restart drops nothing"),
        (&["--check"][..], "only --switch"),
        (&[][..], "only --switch"),
    ] {
        let reason = cause(migrate(&source, &target, arguments).await).to_string();
        assert!(reason.contains(expected), "{arguments:?}: {reason}");
    }

    target.run("INSERT INTO shop.t VALUES (3)").await;
    migrate(&source, &target, &["--switch"]).await.unwrap();
    assert_eq!(target.text("SELECT CONCAT(id) FROM shop.t ORDER BY id").await, "123");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_switch_notices_whether_the_source_has_changed() {
    let event = "CREATE EVENT shop.sweep ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM shop.t;
        SET GLOBAL event_scheduler = ON";
    let (source, target) = small_servers(event).await;
    migrate(&source, &target, &[]).await.unwrap();
    // Enabling the missing event fails after the point of no return.
    target.run("DROP EVENT shop.sweep").await;
    let switch = ["--switch", "--accept=shop.sweep"];
    let error = cause(migrate(&source, &target, &switch).await);
    assert!(matches!(error, MigrateError::Server { .. }), "{error}");

    // The target's own writes are no obstacle, so the switch gets as far again.
    target.run("INSERT INTO shop.t VALUES (2)").await;
    let error = cause(migrate(&source, &target, &switch).await);
    assert!(matches!(error, MigrateError::Server { .. }), "{error}");

    source.run("INSERT INTO shop.t VALUES (3)").await;
    let error = cause(migrate(&source, &target, &switch).await);
    assert!(error.to_string().contains("no longer equal"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_server_needs_an_account_that_lists_all_databases() {
    let setup = format!(
        "{MOVER}; DROP DATABASE test;
        CREATE ROLE reader; GRANT SELECT, TRIGGER, EVENT ON *.* TO reader; GRANT reader TO mover"
    );
    let (source, target) = small_servers(&setup).await;
    let result = migrate_as("mover", &source, &target, &["--no-accounts"]).await;
    assert!(matches!(result, Err(MigrateError::Differences(1))), "{result:?}");

    source.run("CREATE DATABASE hidden; CREATE TABLE hidden.t (id INT PRIMARY KEY)").await;
    source.run("INSERT INTO hidden.t VALUES (5); SET DEFAULT ROLE reader TO mover").await;
    migrate_as("mover", &source, &target, &["--no-accounts", "--restart"]).await.unwrap();
    assert_eq!(target.text("SELECT CONCAT(id) FROM hidden.t").await, "5");
}

#[tokio::test(flavor = "multi_thread")]
async fn accounts_that_can_no_longer_be_read_prevent_the_switch() {
    let (source, target) = small_servers(MOVER).await;
    migrate_as("mover", &source, &target, &["--databases=shop"]).await.unwrap();
    source.run("REVOKE SELECT ON mysql.* FROM mover").await;
    let result = migrate_as("mover", &source, &target, &["--databases=shop", "--switch"]).await;
    assert!(matches!(result, Err(MigrateError::Differences(1))), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_xa_transaction_prevents_the_switch() {
    let (source, target) = small_servers("DO 0").await;
    migrate(&source, &target, &[]).await.unwrap();
    source.run("XA START 'x'; INSERT INTO shop.t VALUES (2); XA END 'x'; XA PREPARE 'x'").await;
    let error = migrate(&source, &target, &["--switch"]).await.unwrap_err();
    assert!(error.to_string().contains("prepared XA"), "{error}");
    source.run("XA COMMIT 'x'").await;
    migrate(&source, &target, &["--switch"]).await.unwrap();
    assert_eq!(target.text("SELECT GROUP_CONCAT(id) FROM shop.t").await, "1,2");
}
