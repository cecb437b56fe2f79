//! Sessions that want the same rows at the same time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_session::{Database, Session, StoreProtocol};
use tidewater_types::SqlError;

use crate::harness::{Answer, Regions, code, open, open_behind, root, run};

const SESSIONS: usize = 4;
const INCREMENTS: usize = 15;

/// Read-modify-write of one row by many: the next writer must see the last one's value, also when its commit is just
/// under way.
async fn count_up(statements: &'static [&'static str]) {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    run(&mut session, "CREATE TABLE counter (id INT PRIMARY KEY, n INT)").await.expect("a table");
    run(&mut session, "INSERT INTO counter VALUES (1, 0)").await.expect("a row");
    let tasks: Vec<_> = (0..SESSIONS)
        .map(|_| {
            let database = Arc::clone(&database);
            tokio::spawn(async move {
                let mut session = root(&database);
                for _ in 0..INCREMENTS {
                    for statement in statements {
                        run(&mut session, statement).await.expect("nobody else holds what we need for ever");
                    }
                }
                session.close().await;
            })
        })
        .collect();
    for task in tasks {
        task.await.expect("a task does not panic");
    }
    let counted = run(&mut session, "SELECT n FROM counter").await.expect("a number");
    assert_eq!(counted, Answer::Rows(vec![vec![(SESSIONS * INCREMENTS).to_string()]]));
    database.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_update_of_a_transaction_is_lost() {
    count_up(&["BEGIN", "UPDATE counter SET n = n + 1 WHERE id = 1", "COMMIT"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_update_under_autocommit_is_lost() {
    count_up(&["UPDATE counter SET n = n + 1 WHERE id = 1"]).await;
}

/// Indexes are built while rows change under them; afterwards every entry has its row and every row its entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_built_under_writes_agrees_with_the_rows() {
    const ROWS: u32 = 5_000;
    let database = open(Regions::Many).await;
    let mut session = root(&database);
    run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT)").await.expect("a table");
    for first in (0..ROWS).step_by(1000) {
        let rows: Vec<_> = (first..first + 1000).map(|id| format!("({id}, {id}, {id})")).collect();
        run(&mut session, &format!("INSERT INTO t VALUES {}", rows.join(","))).await.expect("rows");
    }
    let done = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..3u32)
        .map(|writer| {
            let (database, done) = (Arc::clone(&database), Arc::clone(&done));
            tokio::spawn(async move {
                let mut session = root(&database);
                let mut step = writer;
                while !done.load(Ordering::SeqCst) {
                    // A client waits for its socket. Without that, this task can starve those that finish its commits.
                    tokio::task::yield_now().await;
                    step = step.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                    let id = (step >> 8) % ROWS;
                    let statements = match writer {
                        0 => vec![format!("UPDATE t SET a = a + {ROWS}, b = b + {ROWS} WHERE id = {id}")],
                        1 => vec![
                            "BEGIN".to_owned(),
                            format!("DELETE FROM t WHERE id = {id}"),
                            format!("INSERT INTO t VALUES ({id}, {step}, {id} + {ROWS} * ({step} >> 4))"),
                            "COMMIT".to_owned(),
                        ],
                        _ => vec![
                            format!("DELETE FROM t WHERE id = {id}"),
                            format!("INSERT IGNORE INTO t VALUES ({id}, {id}, {id} + {ROWS} * {id})"),
                        ],
                    };
                    for statement in statements {
                        // A statement may meet a schema change or a duplicate: then it is as if it was never said.
                        if run(&mut session, &statement).await.is_err() {
                            let _ = run(&mut session, "ROLLBACK").await;
                            break;
                        }
                    }
                }
                session.close().await;
            })
        })
        .collect();
    for _ in 0..3 {
        run(&mut session, "CREATE INDEX by_a ON t (a)").await.expect("an index");
        run(&mut session, "ADMIN CHECK TABLE t").await.expect("entries agree with rows");
        run(&mut session, "DROP INDEX by_a ON t").await.expect("no index");
    }
    done.store(true, Ordering::SeqCst);
    for writer in writers {
        writer.await.expect("a task does not panic");
    }
    run(&mut session, "CREATE INDEX by_a ON t (a)").await.expect("an index");
    run(&mut session, "ADMIN CHECK TABLE t").await.expect("entries agree with rows");
    database.close().await;
}

/// A commit that waits for somebody's row lock is in nobody else's way, also when a schema change comes between.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_commit_does_not_hold_up_the_server() {
    let database = open(Regions::One).await;
    let mut holder = root(&database);
    for statement in [
        "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
        "CREATE TABLE other (id INT PRIMARY KEY)",
        "INSERT INTO t VALUES (1, 0)",
        "BEGIN",
        "UPDATE t SET n = n + 1 WHERE id = 1",
    ] {
        run(&mut holder, statement).await.expect(statement);
    }
    let waiting = spawn(&database, "UPDATE t SET n = n + 10 WHERE id = 1");
    tokio::time::sleep(Duration::from_millis(200)).await;
    let altered = spawn(&database, "ALTER TABLE other ADD COLUMN x INT");
    tokio::time::sleep(Duration::from_millis(100)).await;
    let mut third = root(&database);
    let inserted = run(&mut third, "INSERT INTO other (id) VALUES (1)");
    tokio::time::timeout(Duration::from_secs(40), inserted).await.expect("no wait").expect("a row");
    tokio::time::timeout(Duration::from_secs(40), altered)
        .await
        .expect("no wait")
        .unwrap()
        .expect("a column");
    assert!(!waiting.is_finished(), "the row is still locked");
    run(&mut holder, "COMMIT").await.expect("a commit");
    waiting.await.unwrap().expect("the lock is free");
    let counted = run(&mut holder, "SELECT n FROM t").await.expect("a number");
    assert_eq!(counted, Answer::Rows(vec![vec!["11".to_owned()]]));
    database.close().await;
}

fn spawn(
    database: &Arc<Database>,
    statement: &'static str,
) -> tokio::task::JoinHandle<Result<Answer, SqlError>> {
    let mut session = root(database);
    tokio::spawn(async move { run(&mut session, statement).await })
}

/// Two transactions that replace the same row by DELETE and INSERT take turns, also when there is no row yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_of_nothing_keeps_others_out() {
    let database = open(Regions::One).await;
    let mut first = root(&database);
    run(&mut first, "CREATE TABLE t (id INT PRIMARY KEY, n INT)").await.expect("a table");
    for statement in ["BEGIN", "DELETE FROM t WHERE id = 1", "INSERT INTO t VALUES (1, 1)"] {
        run(&mut first, statement).await.expect(statement);
    }
    let mut second = root(&database);
    let replacing = tokio::spawn(async move {
        for statement in ["BEGIN", "DELETE FROM t WHERE id = 1", "INSERT INTO t VALUES (1, 2)", "COMMIT"] {
            run(&mut second, statement).await?;
        }
        Ok::<_, SqlError>(())
    });
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(!replacing.is_finished(), "the key is locked");
    run(&mut first, "COMMIT").await.expect("a commit");
    replacing.await.unwrap().expect("it deletes what the first inserted");
    let rows = run(&mut first, "SELECT id, n FROM t").await.expect("rows");
    assert_eq!(rows, Answer::Rows(vec![vec!["1".to_owned(), "2".to_owned()]]));
    database.close().await;
}

async fn all(session: &mut Session, statements: &[&str]) {
    for statement in statements {
        run(session, statement).await.expect(statement);
    }
}

fn rows(rows: &[&[&str]]) -> Answer {
    Answer::Rows(rows.iter().map(|row| row.iter().map(|value| (*value).to_owned()).collect()).collect())
}

/// A queue of jobs: each worker takes those that nobody has, and as many as it asks for.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn workers_share_a_queue_by_skipping_what_is_locked() {
    for regions in [Regions::One, Regions::Many] {
        let database = open(regions).await;
        let mut first = root(&database);
        let create =
            "CREATE TABLE job (id INT PRIMARY KEY, state INT, size INT, code INT UNIQUE, KEY (state))";
        all(&mut first, &[create]).await;
        for id in 1..=20 {
            all(&mut first, &[&format!("INSERT INTO job VALUES ({id}, 0, {}, {id})", 100 - id)]).await;
        }
        let mut second = root(&database);
        let mut third = root(&database);
        for worker in [&mut first, &mut second, &mut third] {
            all(worker, &["BEGIN"]).await;
        }
        let take = "SELECT id FROM job WHERE state = 0 ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED";
        assert_eq!(run(&mut first, take).await.unwrap(), rows(&[&["1"], &["2"]]));
        assert_eq!(run(&mut second, take).await.unwrap(), rows(&[&["3"], &["4"]]));
        // By an order that no index has: the smallest jobs are the last.
        let smallest = "SELECT id FROM job WHERE state = 0 ORDER BY size LIMIT 1 FOR UPDATE SKIP LOCKED";
        assert_eq!(run(&mut second, smallest).await.unwrap(), rows(&[&["20"]]));
        assert_eq!(run(&mut third, smallest).await.unwrap(), rows(&[&["19"]]));
        // One that is asked for by name.
        for key in ["id", "code"] {
            let one = |id| format!("SELECT id FROM job WHERE {key} = {id} FOR UPDATE SKIP LOCKED");
            assert_eq!(run(&mut third, &one(1)).await.unwrap(), rows(&[]));
            assert_eq!(run(&mut third, &one(10)).await.unwrap(), rows(&[&["10"]]));
        }
        all(&mut first, &["UPDATE job SET state = 1 WHERE id IN (1, 2)", "COMMIT"]).await;
        all(&mut second, &["ROLLBACK"]).await;
        let rest = run(
            &mut third,
            "SELECT COUNT(*), MIN(id), MAX(id) FROM (SELECT id FROM job WHERE state = 0 FOR UPDATE SKIP LOCKED) t",
        );
        assert_eq!(rest.await.unwrap(), rows(&[&["18", "3", "20"]]));
        database.close().await;
    }
}

/// Only the rows that come out are locked.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_limit_limits_the_locks() {
    let database = open(Regions::One).await;
    let (mut first, mut second) = (root(&database), root(&database));
    all(
        &mut first,
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, v INT, KEY (v))",
            "INSERT INTO t VALUES (1, 3), (2, 2), (3, 1)",
        ],
    )
    .await;
    for (order, taken, free) in [("id", "1", "(2, 3)"), ("v", "3", "(1, 2)")] {
        let take = format!("SELECT id FROM t ORDER BY {order} LIMIT 1 FOR UPDATE");
        all(&mut first, &["BEGIN"]).await;
        assert_eq!(run(&mut first, &take).await.unwrap(), rows(&[&[taken]]));
        all(&mut second, &["BEGIN"]).await;
        let others = format!("SELECT COUNT(*) FROM t WHERE id IN {free} FOR UPDATE NOWAIT");
        assert_eq!(run(&mut second, &others).await.unwrap(), rows(&[&["2"]]));
        let error = run(&mut second, "SELECT id FROM t FOR UPDATE NOWAIT").await.expect_err("one is locked");
        assert_eq!(error.code, 3572, "{error}");
        all(&mut first, &["ROLLBACK"]).await;
        all(&mut second, &["ROLLBACK"]).await;
    }
    database.close().await;
}

/// Something that happens right after the next read of a key was answered.
type Between = Arc<Mutex<Option<BoxFuture<'static, ()>>>>;

struct Interposed<T: ?Sized> {
    inner: Arc<T>,
    between: Between,
}

#[async_trait]
impl StoreConnector for Interposed<dyn StoreConnector> {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        let inner = self.inner.connect(address).await?;
        Ok(Arc::new(Interposed { inner, between: self.between.clone() }))
    }
}

#[async_trait]
impl StoreService for Interposed<dyn StoreService> {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let between = match request {
            StoreRequest::Get(_) => self.between.lock().take(),
            _ => None,
        };
        let answer = self.inner.call(request).await;
        if let Some(between) = between {
            between.await;
        }
        answer
    }
}

/// There is a row with this key at every moment; only which one changes, between the reads of the index and of the row.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_read_through_a_unique_index_sees_one_moment() {
    let between = Between::default();
    let hook = between.clone();
    let wrap = |inner| Arc::new(Interposed { inner, between: hook }) as Arc<dyn StoreConnector>;
    let database = open_behind(Regions::One, StoreProtocol::default(), None, wrap).await;
    let mut session = root(&database);
    let create = "CREATE TABLE t (id INT PRIMARY KEY, code INT UNIQUE, v INT)";
    all(&mut session, &[create, "INSERT INTO t VALUES (1, 5, 10)"]).await;
    let mut other = root(&database);
    *between.lock() = Some(Box::pin(async move {
        let swap = ["BEGIN", "DELETE FROM t WHERE id = 1", "INSERT INTO t VALUES (2, 5, 10)", "COMMIT"];
        all(&mut other, &swap).await;
    }));
    let found = run(&mut session, "SELECT v FROM t WHERE code = 5").await.expect("a row");
    assert_eq!(found, rows(&[&["10"]]));
    assert!(between.lock().is_none(), "the row was moved");
    assert_eq!(run(&mut session, "SELECT id FROM t WHERE code = 5").await.unwrap(), rows(&[&["2"]]));
    database.close().await;
}

/// What was committed after BEGIN counts for the first statement that writes, too.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_first_statement_that_writes_sees_what_is_committed() {
    let statements = [
        "DELETE FROM t WHERE state = 1",
        "UPDATE t SET state = 2 WHERE state = 1",
        "INSERT INTO u SELECT id FROM t WHERE state = 1",
        "UPDATE t SET state = 2 WHERE id = 1",
        "DELETE FROM t WHERE id IN (1, 7)",
        "DELETE FROM t WHERE code = 1",
    ];
    for isolation in ["REPEATABLE READ", "READ COMMITTED"] {
        for statement in statements {
            let database = open(Regions::One).await;
            let (mut session, mut other) = (root(&database), root(&database));
            let create = "CREATE TABLE t (id INT PRIMARY KEY, state INT, code INT UNIQUE)";
            all(&mut session, &[create, "CREATE TABLE u (id INT PRIMARY KEY)"]).await;
            all(&mut session, &[&format!("SET TRANSACTION ISOLATION LEVEL {isolation}"), "BEGIN"]).await;
            all(&mut other, &["INSERT INTO t VALUES (1, 1, 1)"]).await;
            let done = run(&mut session, statement).await.expect(statement);
            assert_eq!(done, Answer::Ok(1), "{isolation}: {statement}");
            all(&mut session, &["COMMIT"]).await;
            database.close().await;
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_statement_under_autocommit_waits_for_locks_as_long_as_it_is_told() {
    let database = open(Regions::One).await;
    let (mut holder, mut session) = (root(&database), root(&database));
    all(&mut holder, &["CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0)"]).await;
    all(&mut holder, &["BEGIN", "UPDATE t SET n = 1 WHERE id = 1"]).await;
    all(&mut session, &["SET innodb_lock_wait_timeout = 3"]).await;
    let begun = tokio::time::Instant::now();
    let error = run(&mut session, "UPDATE t SET n = 2 WHERE id = 1").await.expect_err("the row is locked");
    assert_eq!(error.code, 1205, "{error}");
    assert!((3..6).contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
    all(&mut holder, &["COMMIT"]).await;
    all(&mut session, &["UPDATE t SET n = 2 WHERE id = 1"]).await;
    database.close().await;
}

#[tokio::test]
async fn a_large_commit_meets_a_row_at_any_place_among_its_keys() {
    let node = open(Regions::One).await;
    let (mut large, mut small) = (root(&node), root(&node));
    let rows = (1..=200).map(|id| format!("({id})")).collect::<Vec<_>>().join(", ");
    for id in [1, 100, 200] {
        run(&mut large, &format!("CREATE TABLE t{id} (id INT PRIMARY KEY); BEGIN OPTIMISTIC")).await.unwrap();
        run(&mut large, &format!("INSERT INTO t{id} VALUES {rows}")).await.unwrap();
        run(&mut small, &format!("INSERT INTO t{id} VALUES ({id})")).await.unwrap();
        assert!(matches!(code(&mut large, "COMMIT").await, 1062 | 9007), "{id}");
    }
}

/// Scans in both directions are frequent enough to be cached, and every commit replaces some of their segments.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_scans_see_whole_transactions() {
    const ROWS: u32 = 200;
    for regions in [Regions::One, Regions::Many] {
        let database = open(regions).await;
        let mut session = root(&database);
        let rows: Vec<_> = (0..ROWS).map(|id| format!("({id}, 0)")).collect();
        let table = "CREATE TABLE t (id INT PRIMARY KEY, n INT, KEY (n))";
        run(&mut session, &format!("{table}; INSERT INTO t VALUES {}", rows.join(","))).await.expect("rows");
        let clients = [(1, 0), (2, 1), (3, 2)].map(|(mut step, client): (u32, u32)| {
            let mut session = root(&database);
            tokio::spawn(async move {
                for round in 1..=12 {
                    step = step.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                    let (own, other) = (client, 3 + (step >> 8) % (ROWS - 3));
                    let transfer =
                        format!("UPDATE t SET n = n + IF(id = {own}, 1, -1) WHERE id IN ({own}, {other})");
                    run(&mut session, &transfer).await.expect("a transfer");
                    for (key, order) in
                        [("PRIMARY", "id"), ("PRIMARY", "id DESC"), ("n", "n"), ("n", "n DESC")]
                    {
                        let sql = format!(
                            "SELECT SQL_NO_CACHE COUNT(*), SUM(n), SUM(n * (id = {own}))
                            FROM (SELECT * FROM t FORCE INDEX ({key}) ORDER BY {order} LIMIT 999) ordered"
                        );
                        let expected = vec![vec![ROWS.to_string(), "0".to_owned(), round.to_string()]];
                        assert_eq!(
                            run(&mut session, &sql).await.expect("sums"),
                            Answer::Rows(expected),
                            "{order}"
                        );
                    }
                }
                session.close().await;
            })
        });
        for client in clients {
            client.await.expect("a task does not panic");
        }
        database.close().await;
    }
}
