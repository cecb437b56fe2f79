mod session;

use tidewater_codec::{Handle, physical_key};
use tidewater_executor::KillFlag;
use tidewater_txn::Snapshot;

use crate::Scope;
use session::{TestSession, store};

#[tokio::test]
async fn a_failed_statement_undoes_only_its_own_rows_and_counts() {
    let mut session = TestSession::begin(&*store().await).await;
    session.run("INSERT INTO parent VALUES (1, 0)").await.unwrap();
    let error = session.run("INSERT INTO parent VALUES (2, 0), (1, 0)").await.unwrap_err();
    assert_eq!(error.message, "Duplicate entry '1' for key 'parent.PRIMARY'");
    assert_eq!(session.changes(), [(1, [1, 0, 0])]);
    assert_eq!(session.run("INSERT IGNORE INTO parent VALUES (2, 0), (1, 0)").await.unwrap(), 1);
}

#[tokio::test]
async fn cascades_are_counted_and_ignored_rows_are_not() {
    let mut session = TestSession::begin(&*store().await).await;
    session.run("INSERT INTO parent VALUES (1, 0)").await.unwrap();
    session.run("INSERT IGNORE INTO child VALUES (1, 1), (2, 9), (3, 1)").await.unwrap();
    assert_eq!(session.changes(), [(1, [1, 0, 0]), (2, [2, 0, 0])]);
    session.run("REPLACE INTO parent VALUES (1, 5)").await.unwrap();
    assert_eq!(session.changes(), [(1, [1, 0, 1]), (2, [0, 0, 2])]);
    session.run("INSERT INTO parent VALUES (1, 0), (1, 0) ON DUPLICATE KEY UPDATE n = 6").await.unwrap();
    assert_eq!(session.changes(), [(1, [0, 1, 0])]);
}

#[tokio::test]
async fn conversion_errors_name_their_column_and_row() {
    let mut session = TestSession::begin(&*store().await).await;
    for first in ["NULL", "1"] {
        let error =
            session.run(&format!("INSERT INTO parent VALUES (1, {first}), (2, 300)")).await.unwrap_err();
        assert_eq!(error.message, "Out of range value for column 'n' at row 2");
    }
}

#[tokio::test]
async fn only_an_outermost_statement_is_repeated_after_a_conflict() {
    let sql = "INSERT INTO parent VALUES (1, 0) ON DUPLICATE KEY UPDATE n = n + 1";
    for (scope, affected, conflicts) in [(Scope::Transaction, Some(2), 1), (Scope::Nested, None, 0)] {
        let client = store().await;
        let (mut holder, mut waiter) = (TestSession::begin(&client).await, TestSession::begin(&client).await);
        waiter.scope = scope;
        holder.run(sql).await.unwrap();
        let (result, committed) = futures::join!(waiter.run(sql), holder.open.txn.commit());
        committed.unwrap();
        assert_eq!((result.ok(), waiter.conflicts), (affected, conflicts));
        assert_eq!(waiter.changes(), Vec::from_iter(affected.map(|_| (1, [0, 1, 0]))));
    }
}

#[tokio::test]
async fn kill_ends_a_lock_wait() {
    let (client, sql) = (store().await, "INSERT INTO parent VALUES (1, 0)");
    let (mut holder, mut waiter) = (TestSession::begin(&client).await, TestSession::begin(&client).await);
    holder.run(sql).await.unwrap();
    let interrupt = waiter.interrupt.clone();
    let (result, ()) = futures::join!(waiter.run(sql), async { interrupt.raise(KillFlag::kill_query) });
    assert_eq!(result.unwrap_err().code, 1317);
    assert!(waiter.changes().is_empty());
}

#[tokio::test]
async fn an_incomplete_row_is_loaded_again_after_a_rollback_and_committed_whole() {
    let client = store().await;
    let mut session = TestSession::begin(&client).await;
    session.run("INSERT INTO docs VALUES (1, 0, REPEAT('x', 100000))").await.unwrap();
    session.open.txn.commit().await.unwrap();
    let table = session.open.touched.values().next().unwrap();
    let (key, body) = (physical_key::row_key(table.whole(), &Handle::Int(1)), table.columns[2].id);

    let mut open = TestSession::begin(&client).await.open;
    let whole = open.writer_snapshot().get(&key).await.unwrap().unwrap();
    let incomplete = open.writer_snapshot().omitting_large_values(&[body]).get(&key).await.unwrap().unwrap();
    open.txn.put(key.clone(), incomplete).unwrap();
    open.incomplete.note(&mut open.txn, key.clone(), table, vec![body]).unwrap();
    for _ in 0..2 {
        let savepoint = open.txn.savepoint();
        open.load_omitted_values(None).await.unwrap();
        assert!(open.txn.buffer().get(key.as_bytes()).unwrap().value.as_ref() == Some(&whole));
        open.txn.rollback_to(savepoint);
        assert!(open.txn.buffer().bytes() < 1000);
    }
    open.keep_omitted_values().await.unwrap();
    open.txn.commit().await.unwrap();
    assert!(client.snapshot(Snapshot::LATEST).get(&key).await.unwrap() == Some(whole));
}

#[tokio::test]
async fn loading_incomplete_rows_stops_at_the_memory_quota() {
    let client = store().await;
    let mut session = TestSession::begin(&client).await;
    let rows: Vec<_> = (0..20).map(|id| format!("({id}, 0, REPEAT('x', 100000))")).collect();
    session.run(&format!("INSERT INTO docs VALUES {}", rows.join(","))).await.unwrap();
    session.open.txn.commit().await.unwrap();
    let table = session.open.touched.values().next().unwrap();

    let (open, body) = (TestSession::begin(&client).await.open, table.columns[2].id);
    let memory = tidewater_executor::MemoryTracker::with_quota("test", 250_000).reservation();
    let mut open = crate::WriteTransaction::new(open.txn, open.isolation, memory, Default::default());
    for key in (0..20).map(|id| physical_key::row_key(table.whole(), &Handle::Int(id))) {
        let row = open.writer_snapshot().omitting_large_values(&[body]).get(&key).await.unwrap().unwrap();
        open.txn.put(key.clone(), row).unwrap();
        open.incomplete.note(&mut open.txn, key, table, vec![body]).unwrap();
    }
    assert!(open.load_omitted_values(None).await.is_err());
    assert_eq!(open.txn.buffer().bytes() / 100_000, 3);
}

#[tokio::test]
async fn a_write_omits_large_values_unless_some_table_needs_their_column_id() {
    let session = TestSession::begin(&*store().await).await;
    for (sql, omitted) in [
        ("UPDATE docs JOIN notes USING (id) SET n = m", 1),
        ("DELETE FROM docs WHERE id IN (SELECT p FROM child)", 1),
        ("UPDATE docs JOIN notes USING (id) SET n = JSON_LENGTH(note)", 0),
        ("UPDATE docs JOIN docs AS other USING (body) SET docs.n = 1", 0),
        ("UPDATE docs JOIN notes USING (id) SET n = 1, m = 1", 1),
        ("UPDATE docs JOIN notes USING (id) SET n = 1, note = NULL", 0),
        ("INSERT INTO docs (id) VALUES (1) ON DUPLICATE KEY UPDATE n = n + 1", 1),
        ("INSERT INTO docs (id) VALUES (1) ON DUPLICATE KEY UPDATE n = LENGTH(body)", 0),
        ("INSERT INTO docs (id) VALUES (1) ON DUPLICATE KEY UPDATE id = 2", 0),
        ("INSERT IGNORE INTO docs (id) VALUES (1)", 1),
        ("REPLACE INTO docs (id) VALUES (1)", 0),
    ] {
        let planned = session.plan(sql, &Default::default());
        assert_eq!(crate::large_values::unused_columns(&planned, Scope::Transaction).len(), omitted, "{sql}");
    }
}
