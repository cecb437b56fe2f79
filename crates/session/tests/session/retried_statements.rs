//! A statement that runs again after a conflict has the side effects of one execution.

use std::sync::Arc;
use std::time::Duration;

use tidewater_session::{Database, Session};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::harness::{Answer, Regions, open, root, run};

const TABLES: &str = "CREATE TABLE m (id INT PRIMARY KEY, n INT); INSERT INTO m VALUES (1, 0);
    CREATE TABLE t (id INT PRIMARY KEY, v BIGINT)";

/// Conflicts with the transaction of [`Race`].
const UPDATE: &str = "UPDATE m SET n = n + 1 WHERE id = 1";

async fn values(session: &mut Session, sql: &str) -> String {
    match run(session, sql).await {
        Ok(Answer::Rows(rows)) => rows.concat().join(" "),
        Ok(Answer::Ok(_)) => String::new(),
        Err(error) => panic!("{sql}: {error:?}"),
    }
}

fn trigger(body: &str) -> String {
    format!("CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW BEGIN {body}; END")
}

/// A statement that waits for another transaction, whose commit makes it run again.
struct Race {
    database: Arc<Database>,
    other: Session,
    waiter: JoinHandle<Session>,
}

impl Race {
    async fn start(setup: &str, statement: &'static str) -> Self {
        let database = open(Regions::One).await;
        let (mut session, mut other) = (root(&database), root(&database));
        values(&mut session, &format!("{TABLES}; {setup}")).await;
        values(&mut other, &format!("BEGIN; {UPDATE}; DO GET_LOCK('other', 0)")).await;
        let mut waiter = tokio::spawn(async move {
            values(&mut session, statement).await;
            session
        });
        assert!(timeout(Duration::from_secs(2), &mut waiter).await.is_err(), "{statement} did not wait");
        Self { database, other, waiter }
    }

    /// Lets the statement finish, and returns the result of a query in its session.
    async fn finish(mut self, query: &str) -> String {
        values(&mut self.other, "DO RELEASE_LOCK('other'); COMMIT").await;
        let mut session = self.waiter.await.expect("the statement succeeds");
        let result = values(&mut session, query).await;
        self.database.close().await;
        result
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_named_lock_is_taken_once() {
    for begin in ["DO 0", "BEGIN"] {
        for statement in [
            "SELECT GET_LOCK('z', 0) FROM m WHERE id = 1 FOR UPDATE",
            "UPDATE m SET n = 9 WHERE id = 1 AND GET_LOCK('z', 0)",
        ] {
            let race = Race::start(begin, statement).await;
            assert_eq!(race.finish("SELECT RELEASE_ALL_LOCKS()").await, "1", "{begin}; {statement}");
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_trigger_releases_the_named_lock_that_it_takes() {
    let setup = trigger(&format!("DO GET_LOCK('z', 0); {UPDATE}; DO RELEASE_LOCK('z')"));
    let race = Race::start(&setup, "INSERT INTO t VALUES (1, 0)").await;
    assert_eq!(race.finish("SELECT IS_FREE_LOCK('z'), n FROM m").await, "1 2");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_named_lock_that_only_a_discarded_attempt_took_is_free() {
    let setup = trigger(&format!("IF NOT IS_FREE_LOCK('other') THEN DO GET_LOCK('z', 0); END IF; {UPDATE}"));
    let mut race = Race::start(&setup, "INSERT INTO t VALUES (1, 0)").await;
    assert_eq!(values(&mut race.other, "SELECT IS_FREE_LOCK('z')").await, "0");
    assert_eq!(race.finish("SELECT IS_FREE_LOCK('z')").await, "1");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_released_lock_is_kept_for_the_next_attempt() {
    for release in ["RELEASE_LOCK('z')", "RELEASE_ALL_LOCKS()"] {
        let body = format!(
            "SET NEW.v = {release}; SET @free = IS_FREE_LOCK('z'), @again = RELEASE_LOCK('z'); {UPDATE}"
        );
        let setup = format!("DO GET_LOCK('z', 0); {}", trigger(&body));
        let mut race = Race::start(&setup, "INSERT INTO t VALUES (1, 0)").await;
        assert_eq!(values(&mut race.other, "SELECT GET_LOCK('z', 0)").await, "0", "{release}");
        let query = "SELECT v, @free, @again IS NULL, IS_FREE_LOCK('z') FROM t";
        assert_eq!(race.finish(query).await, "1 1 1 1", "{release}");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_trigger_does_not_preserve_the_last_insert_id_of_a_discarded_attempt() {
    let insert = "INSERT INTO t VALUES (1, IF(IS_FREE_LOCK('other'), LAST_INSERT_ID(), LAST_INSERT_ID(42)))";
    let race = Race::start(&format!("DO LAST_INSERT_ID(3); {}", trigger(UPDATE)), insert).await;
    assert_eq!(race.finish("SELECT v, LAST_INSERT_ID() FROM t").await, "3 3");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_trigger_changes_the_session_once() {
    for (setup, body, query, expected) in [
        (
            "DO 0",
            "SET div_precision_increment = @@div_precision_increment + 1",
            "SELECT @@div_precision_increment",
            "5",
        ),
        ("DO 0", "CREATE TEMPORARY TABLE x (v INT); INSERT INTO x VALUES (7)", "SELECT v FROM x", "7"),
        (
            "CREATE TEMPORARY TABLE x (v INT)",
            "DROP TEMPORARY TABLE x; CREATE TEMPORARY TABLE x (v INT); INSERT INTO x VALUES (7)",
            "SELECT v FROM x",
            "7",
        ),
        ("CREATE SEQUENCE s; DO NEXTVAL(s)", "SET NEW.v = LASTVAL(s); DO NEXTVAL(s)", "SELECT v FROM t", "1"),
    ] {
        let setup = format!("{setup}; {}", trigger(&format!("{body}; {UPDATE}")));
        let race = Race::start(&setup, "INSERT INTO t VALUES (1, 0)").await;
        assert_eq!(race.finish(query).await, expected, "{body}");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_trigger_finds_the_rows_of_the_previous_query() {
    let body = format!("SET NEW.v = FOUND_ROWS(); SELECT COUNT(*) INTO @n FROM m; {UPDATE}");
    let race = Race::start(&trigger(&body), "SELECT 1 UNION SELECT 2; INSERT INTO t VALUES (1, 0)").await;
    assert_eq!(race.finish("SELECT v FROM t").await, "2");
}
