//! What transactions of several sessions see of each other, where one has to wait.

use std::sync::Arc;
use std::time::Duration;

use tidewater_session::{Database, Session};
use tidewater_types::SqlError;

use crate::harness::{Answer, Regions, open, root, run};

async fn must(session: &mut Session, sql: &str) -> Answer {
    run(session, sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"))
}

async fn prepared(statements: &[&str]) -> (Arc<Database>, Session) {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    for statement in statements {
        must(&mut session, statement).await;
    }
    (database, session)
}

/// Counts the doctors on call and takes one off duty if another stays; again if the transaction was the victim of a
/// deadlock.
async fn leave(database: Arc<Database>, doctor: u32, settings: &'static str) -> Result<(), SqlError> {
    let mut session = root(&database);
    must(&mut session, settings).await;
    loop {
        must(&mut session, "BEGIN").await;
        let left = async {
            let count = run(&mut session, "SELECT COUNT(*) FROM doctors WHERE on_call = 1").await?;
            // Both have counted before either goes on, if nothing stops them.
            tokio::time::sleep(Duration::from_millis(50)).await;
            if count != Answer::Rows(vec![vec!["1".to_owned()]]) {
                run(&mut session, &format!("UPDATE doctors SET on_call = 0 WHERE id = {doctor}")).await?;
            }
            run(&mut session, "COMMIT").await
        };
        match left.await {
            Ok(_) => break,
            Err(error) if [1213, 9007].contains(&error.code) => {
                must(&mut session, "ROLLBACK").await;
            }
            Err(error) => return Err(error),
        }
    }
    session.close().await;
    Ok(())
}

async fn one_stays(settings: &'static str) {
    let (database, mut session) = prepared(&[
        "CREATE TABLE doctors (id INT PRIMARY KEY, on_call INT)",
        "INSERT INTO doctors VALUES (1, 1), (2, 1)",
    ])
    .await;
    let leaving = [1, 2].map(|doctor| tokio::spawn(leave(Arc::clone(&database), doctor, settings)));
    for one in leaving {
        one.await.expect("no panic").expect("an answer");
    }
    let left = must(&mut session, "SELECT COUNT(*) FROM doctors WHERE on_call = 1").await;
    assert_eq!(left, Answer::Rows(vec![vec!["1".to_owned()]]), "{settings}");
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn serializable_transactions_do_not_skew_each_others_writes() {
    one_stays("SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE").await;
}

/// Rows that are not there yet cannot be locked: two transactions that find a room free must not both book it.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn serializable_transactions_see_no_phantoms() {
    let (database, mut session) =
        prepared(&["CREATE TABLE bookings (id INT AUTO_INCREMENT PRIMARY KEY)"]).await;
    let booking = [(); 2].map(|()| {
        let database = Arc::clone(&database);
        tokio::spawn(async move {
            let mut session = root(&database);
            must(&mut session, "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE").await;
            must(&mut session, "BEGIN").await;
            let found = must(&mut session, "SELECT * FROM bookings").await;
            tokio::time::sleep(Duration::from_millis(50)).await;
            if found == Answer::Rows(Vec::new())
                && let Err(error) = run(&mut session, "INSERT INTO bookings VALUES ()").await
            {
                assert_eq!(error.code, 1213, "{error}");
            }
            must(&mut session, "COMMIT").await;
            session.close().await;
        })
    });
    for one in booking {
        one.await.expect("no panic");
    }
    let booked = must(&mut session, "SELECT COUNT(*) FROM bookings").await;
    assert_eq!(booked, Answer::Rows(vec![vec!["1".to_owned()]]));
    database.close().await;
}

/// A transaction whose first statement waited for another one sees what that has written.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_transaction_sees_what_it_waited_for() {
    for first in ["SELECT v FROM t WHERE id = 1 FOR UPDATE", "UPDATE t SET v = v + 1 WHERE id = 1"] {
        let (database, mut holder) = prepared(&[
            "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
            "INSERT INTO t VALUES (1, 0), (2, 0)",
            "BEGIN",
            "UPDATE t SET v = 10 WHERE id < 3",
        ])
        .await;
        let waiting = Arc::clone(&database);
        let waiting = tokio::spawn(async move {
            let mut session = root(&waiting);
            must(&mut session, "BEGIN").await;
            must(&mut session, first).await;
            let seen = must(&mut session, "SELECT v FROM t WHERE id = 2").await;
            must(&mut session, "COMMIT").await;
            session.close().await;
            seen
        });
        tokio::time::sleep(Duration::from_millis(100)).await;
        must(&mut holder, "COMMIT").await;
        let seen = waiting.await.expect("no panic");
        assert_eq!(seen, Answer::Rows(vec![vec!["10".to_owned()]]), "{first}");
        database.close().await;
    }
}

/// MySQL rolls back the statement that waited in vain, and the whole transaction of a deadlock's victim.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_timeout_undoes_the_statement_and_a_deadlock_the_transaction() {
    let (database, mut a) = prepared(&[
        "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
        "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)",
        "SET innodb_lock_wait_timeout = 1",
        "BEGIN",
        "UPDATE t SET v = 1 WHERE id = 1",
    ])
    .await;
    let mut b = root(&database);
    must(&mut b, "BEGIN").await;
    must(&mut b, "UPDATE t SET v = 2 WHERE id = 2").await;
    let error = run(&mut a, "UPDATE t SET v = 1 WHERE id > 1").await.expect_err("the row is locked");
    assert_eq!((error.code, &error.sqlstate), (1205, b"HY000"));
    assert_eq!(must(&mut a, "SELECT SUM(v) FROM t").await, Answer::Rows(vec![vec!["1".to_owned()]]));

    must(&mut a, "SET innodb_lock_wait_timeout = 50").await;
    let waiting = tokio::spawn(async move {
        let result = run(&mut b, "UPDATE t SET v = 2 WHERE id = 1").await;
        (b, result)
    });
    tokio::time::sleep(Duration::from_millis(100)).await;
    let of_a = run(&mut a, "UPDATE t SET v = 1 WHERE id = 2").await;
    // One of them is the victim, and has lost its first change, too; the other goes on.
    let (mut b, of_b) = waiting.await.expect("no panic");
    let (victim, error) = match (&of_a, &of_b) {
        (Err(error), Ok(_)) => (&mut a, error),
        (Ok(_), Err(error)) => (&mut b, error),
        _ => panic!("{of_a:?}, {of_b:?}"),
    };
    assert_eq!((error.code, &error.sqlstate), (1213, b"40001"));
    let own = must(victim, "SELECT COUNT(*) FROM t WHERE v <> 0").await;
    assert_eq!(own, Answer::Rows(vec![vec!["0".to_owned()]]));
    must(victim, "COMMIT").await;
    database.close().await;
}
