//! Observers see every statement begin once and finish once, however it ends.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tidewater_observe::{Admission, StatementInfo, StatementObserver, StatementRecord};
use tidewater_session::{Session, SessionOptions, StatementResult};
use tidewater_types::{Datum, ErrorCode, SqlError};

use crate::harness::{Answer, Regions, code, open, root, run};
use crate::nodes::must;

/// Notes each call. It refuses statements that mention `refused`, and holds back those that mention `held`.
#[derive(Default)]
struct Events(Mutex<Vec<String>>);

impl Events {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock())
    }
}

impl StatementObserver for Events {
    fn admit(&self, statement: &StatementInfo<'_>) -> Admission {
        self.0.lock().push(format!("{}: {}", statement.nesting_level, statement.sql));
        match statement.sql {
            sql if sql.contains("refused") => {
                Admission::Refuse(SqlError::new(ErrorCode::UnknownError, "refused"))
            }
            sql if sql.contains("held") => Admission::Wait(Box::pin(std::future::pending())),
            _ => Admission::Run,
        }
    }

    fn finish(&self, record: &StatementRecord<'_>) {
        self.0.lock().push(match record.error {
            Some(error) => format!("error {}", error.code),
            None => format!("sent {}, affected {}", record.cost.rows_sent, record.cost.rows_affected),
        });
    }
}

async fn observed(setup: &[&str]) -> (Session, Arc<Events>) {
    let options = SessionOptions {
        database: Some("test".into()),
        local_files: true,
        account: Some(("root".into(), "%".into())),
        ..SessionOptions::default()
    };
    let mut session = open(Regions::One).await.session(options).unwrap();
    for sql in
        ["CREATE TABLE t (a INT PRIMARY KEY)", "INSERT INTO t VALUES (1), (2), (3)"].iter().chain(setup)
    {
        must(&mut session, sql).await;
    }
    let events = Arc::new(Events::default());
    session.add_observer(events.clone());
    (session, events)
}

#[tokio::test]
async fn each_outcome_is_reported_once() {
    let (mut session, events) = observed(&[]).await;
    for (sql, outcome) in [
        ("SELECT * FROM t", "sent 3, affected 0"),
        ("SELECT SQL_CALC_FOUND_ROWS * FROM t LIMIT 1", "sent 1, affected 0"),
        ("SELECT * FROM t FOR UPDATE", "sent 3, affected 0"),
        ("SELECT MAX(a) INTO @a FROM t", "sent 0, affected 1"),
        ("SET @a = (SELECT MAX(a) FROM t), @b = (SELECT MIN(a) FROM t)", "sent 0, affected 0"),
        ("ANALYZE TABLE t", "sent 0, affected 0"),
        ("DELETE FROM t WHERE a = 3", "sent 0, affected 1"),
        ("INSERT INTO t VALUES (1)", "error 1062"),
        ("SELEC 1", "error 1064"),
        ("EXECUTE absent", "error 1243"),
        ("SELECT (SELECT a FROM t) FROM t", "error 1242"),
        ("SHOW WARNINGS", "sent 1, affected 0"),
    ] {
        code(&mut session, sql).await;
        assert_eq!(events.take(), [&format!("0: {sql}"), outcome]);
        assert_eq!(session.process().info().command, "Sleep", "{sql}");
    }
}

#[tokio::test]
async fn prepared_and_nested_statements_take_the_same_path() {
    let (mut session, events) = observed(&[
        "PREPARE s FROM 'SELECT * FROM t'",
        "CREATE PROCEDURE p() BEGIN EXECUTE s; INSERT INTO t VALUES (1); END",
    ])
    .await;
    let id = session.prepare("DELETE FROM t WHERE a = ?").await.unwrap().id;
    session.execute_prepared(id, vec![Datum::Int(3).into()]).await.unwrap();
    assert_eq!(events.take(), ["0: DELETE FROM t WHERE a = ?", "sent 0, affected 1"]);
    assert_eq!(code(&mut session, "CALL p()").await, 1062);
    assert_eq!(
        events.take(),
        [
            "0: CALL p()",
            "1: SELECT * FROM t",
            "sent 2, affected 0",
            "1: INSERT INTO t VALUES (1)",
            "error 1062",
            "error 1062"
        ]
    );
}

#[tokio::test]
async fn a_call_counts_the_rows_of_all_its_results() {
    let (mut session, events) =
        observed(&["CREATE PROCEDURE p() BEGIN SELECT * FROM t; SELECT 1; END"]).await;
    assert_eq!(code(&mut session, "CALL p()").await, 0);
    assert_eq!(events.take().last().unwrap(), "sent 4, affected 0");
}

#[tokio::test]
async fn a_statement_lasts_until_its_rows_or_its_file_end() {
    let (mut session, events) = observed(&["SET GLOBAL local_infile = ON"]).await;
    let unread = session.execute("SELECT * FROM t").await.unwrap();
    assert_eq!(events.take(), ["0: SELECT * FROM t"]);
    drop(unread);
    assert_eq!(events.take(), ["sent 0, affected 0"]);

    let load = "LOAD DATA LOCAL INFILE 'rows' INTO TABLE t";
    let StatementResult::LocalInfile(mut file) = session.execute(load).await.unwrap() else {
        panic!("no request for a file")
    };
    session.infile_data(&mut file, "4\n5\n".into()).await.unwrap();
    assert_eq!(events.take().len(), 1);
    session.infile_finish(file).await.unwrap();
    assert_eq!(events.take(), ["sent 0, affected 2"]);
    drop(session.execute(load).await.unwrap());
    assert_eq!(events.take()[1..], ["error 1317"]);
}

#[tokio::test]
async fn a_statement_that_is_not_admitted_has_no_effect() {
    let (mut session, events) = observed(&[]).await;
    assert_eq!(code(&mut session, "DELETE FROM t AS refused").await, 1105);
    assert_eq!(events.take()[1..], ["error 1105"]);

    let process = Arc::clone(session.process());
    let (killed, ()) =
        tokio::join!(biased; code(&mut session, "DELETE FROM t AS held"), async { process.kill_query() });
    assert_eq!(killed, 1317);
    assert_eq!(events.take()[1..], ["error 1317"]);

    assert!(session.execute("DELETE FROM t AS held").now_or_never().is_none());
    assert_eq!(events.take()[1..], ["error 1317"]);
    must(&mut session, "SELECT * FROM t").await;
    assert_eq!(events.take()[1..], ["sent 3, affected 0"]);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_time_limit_hint_applies_to_its_own_statement_only() {
    let database = open(Regions::One).await;
    let (mut holder, mut waiter) = (root(&database), root(&database));
    must(&mut holder, "CREATE TABLE t (a INT PRIMARY KEY); INSERT INTO t VALUES (1); BEGIN; DELETE FROM t")
        .await;
    must(&mut waiter, "SET innodb_lock_wait_timeout = 1").await;
    assert_eq!(code(&mut waiter, "SELECT /*+ MAX_EXECUTION_TIME(50) */ * FROM t FOR UPDATE").await, 3024);
    assert_eq!(code(&mut waiter, "SELECT * FROM t FOR UPDATE").await, 1205);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn jobs_report_their_rounds_and_do_not_keep_the_database_alive() {
    let database = open(Regions::One).await;
    tokio::time::sleep(Duration::from_millis(3500)).await;
    let status = "SELECT runs, failures FROM information_schema.background_jobs WHERE name = 'recorders'";
    let Answer::Rows(rows) = run(&mut root(&database), status).await.unwrap() else { panic!("no rows") };
    assert_eq!(rows, [["3", "0"]]);
    database.close().await;
    assert!(Arc::into_inner(database).is_some());
}
