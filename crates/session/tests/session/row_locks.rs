//! Waits, deadlocks and results of interleaved clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidewater_session::{Database, Session};
use tokio::time::{sleep, timeout};

use crate::harness::{Answer, Regions, open, root, run};

/// In paused time. Longer than a request stays in the store, so that waiters have to resume their places.
const WAIT: Duration = Duration::from_millis(2_300);

async fn outcome(session: &mut Session, sql: &str) -> String {
    match run(session, sql).await {
        Ok(Answer::Rows(rows)) => rows.concat().join(" "),
        Ok(_) => "ok".to_owned(),
        Err(error) => format!("error {}", error.code),
    }
}

async fn play(database: &Arc<Database>, case: &'static str) {
    let (mut idle, mut running) = (BTreeMap::new(), BTreeMap::new());
    for line in case.lines().filter(|line| !line.starts_with('#')) {
        let (client, rest) = line.split_once(':').expect("a client");
        let (sql, expected) = rest.split_once(" -> ").unwrap_or((rest, "ok"));
        assert_eq!(sql.is_empty(), running.contains_key(client), "{line}");
        let task = running.entry(client).or_insert_with(|| {
            let mut session = idle.remove(client).unwrap_or_else(|| root(database));
            tokio::spawn(async move { (outcome(&mut session, sql).await, session) })
        });
        let mut actual = "waits".to_owned();
        if let Ok(ended) = timeout(WAIT, task).await {
            let (outcome, session) = ended.expect("no panic");
            actual = outcome;
            running.remove(client);
            idle.insert(client, session);
        }
        assert_eq!(actual, expected, "at `{line}` of\n{case}");
    }
    for mut session in idle.into_values() {
        assert_eq!(outcome(&mut session, "ROLLBACK").await, "ok");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn clients_wait_and_deadlock_as_in_mysql() {
    play_all(include_str!("row_locks.txt")).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn ranges_are_locked_as_in_mysql() {
    play_all(include_str!("range_locks.txt")).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn stored_programs_see_what_they_waited_for() {
    play_all(include_str!("program_reads.txt")).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_subqueries_of_functions_lock_as_in_mysql() {
    play_all(include_str!("function_locks.txt")).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn joins_and_limits_lock_no_more_than_in_mysql() {
    play_all(include_str!("lock_bounds.txt")).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn guesses_keep_these_bounds_without_provisional_statistics() {
    play_all(concat!("a: SET GLOBAL tidb_enable_auto_analyze = OFF\n", include_str!("lock_bounds.txt")))
        .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn unanalyzed_tables_are_locked_by_their_narrowest_range() {
    play_all(include_str!("provisional_locks.txt")).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn extremes_and_first_matches_lock_only_the_end_of_their_range() {
    play_all(include_str!("end_locks.txt")).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn scans_at_read_committed_wait_as_in_mysql() {
    play_all(include_str!("committed_scans.txt")).await;
}

async fn play_all(file: &'static str) {
    let (setup, cases) = file.split_once("\n\n").expect("a setup");
    for regions in [Regions::One, Regions::Many, Regions::Alone] {
        let database = open(regions).await;
        for case in cases.split("\n\n") {
            play(&database, setup).await;
            play(&database, case).await;
        }
        database.close().await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn read_committed_releases_a_row_that_no_longer_matches() {
    let database = open(Regions::One).await;
    let case = "a: CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 0); BEGIN; UPDATE t SET v = 1\n\
                b: SET TRANSACTION ISOLATION LEVEL READ COMMITTED; BEGIN; DELETE FROM t WHERE v = 0 -> waits\n\
                a: COMMIT\n\
                b: -> ok\n\
                a: SELECT v FROM t FOR UPDATE NOWAIT -> 1";
    play(&database, case).await;
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_retry_that_chooses_another_row_does_not_wait_with_the_first() {
    for regions in [Regions::One, Regions::Alone] {
        let database = open(regions).await;
        let case = "a: CREATE TABLE t (id INT KEY, v INT); INSERT INTO t VALUES (1, 0), (2, 1)\n\
                    a: BEGIN; UPDATE t SET v = 5 WHERE id = 1\n\
                    c: BEGIN; UPDATE t SET v = 2 WHERE id = 2\n\
                    b: SET TRANSACTION ISOLATION LEVEL READ COMMITTED\n\
                    b: BEGIN; UPDATE t SET v = v + 10 ORDER BY v LIMIT 1 -> waits\n\
                    a: COMMIT\n\
                    b: -> waits\n\
                    c: UPDATE t SET v = 6 WHERE id = 1; COMMIT\n\
                    b: -> ok\n\
                    b: SELECT v FROM t ORDER BY id -> 6 12";
        play(&database, case).await;
        database.close().await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn range_locks_are_listed_and_can_be_turned_off() {
    let database = open(Regions::Alone).await;
    let case = "a: CREATE TABLE t (id INT KEY, k INT, KEY (k)); INSERT INTO t VALUES (10, 10), (20, 20), (30, 30)\n\
                a: BEGIN; SELECT id FROM t WHERE id > 10 AND id < 25 FOR SHARE -> 20\n\
                a: SELECT id FROM t WHERE k > 35 FOR UPDATE; DO 0\n\
                b: INSERT INTO t VALUES (15, 0) -> waits\n\
                c: SELECT index_name, lock_mode, lock_data FROM performance_schema.data_locks \
                   WHERE lock_mode IN ('S', 'X') ORDER BY 2 -> PRIMARY S 11 .. 24 k X 36 .. supremum\n\
                c: SELECT COUNT(*) FROM performance_schema.data_lock_waits JOIN performance_schema.data_locks \
                   ON engine_lock_id = blocking_engine_lock_id -> 1\n\
                a: COMMIT\n\
                b: -> ok\n\
                a: SET tidewater_range_locks = OFF; BEGIN; SELECT COUNT(*) FROM t FOR UPDATE -> 4\n\
                b: INSERT INTO t VALUES (16, 0)\n\
                a: COMMIT";
    play(&database, case).await;
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_descending_scan_that_waits_does_not_hold_the_lower_rows_of_its_region() {
    let database = open(Regions::One).await;
    let case = "a: CREATE TABLE t (id INT KEY, v INT); INSERT INTO t VALUES (40, 0)\n\
                a: BEGIN; INSERT INTO t VALUES (50, 0)\n\
                b: BEGIN; SELECT MAX(id) FROM t FOR UPDATE -> waits\n\
                a: UPDATE t SET v = 1 WHERE id = 40; COMMIT\n\
                b: -> 50\n\
                a: INSERT INTO t VALUES (60, 0) -> waits\n\
                b: COMMIT\n\
                a: -> ok";
    play(&database, case).await;
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn ranges_of_a_branch_conflict_only_over_rows() {
    let database = open(Regions::Alone).await;
    let case = "a: CREATE DATABASE p; CREATE TABLE p.t (id INT KEY); INSERT INTO p.t VALUES (10), (20), (30)\n\
                a: CREATE DATABASE b CLONE p; DELETE FROM b.t WHERE id = 20\n\
                a: BEGIN; SELECT COUNT(*) FROM b.t WHERE id < 25 FOR UPDATE -> 1\n\
                b: BEGIN; SELECT COUNT(*) FROM b.t WHERE id > 15 FOR UPDATE NOWAIT -> 1\n\
                c: SELECT COUNT(*) FROM b.t WHERE id < 15 FOR SHARE NOWAIT -> error 3572\n\
                a: INSERT INTO b.t VALUES (20) -> waits\n\
                b: COMMIT\n\
                a: -> ok\n\
                b: SELECT COUNT(*) FROM b.t WHERE id > 15 FOR SHARE -> waits\n\
                a: COMMIT\n\
                b: -> 2";
    play(&database, case).await;
    database.close().await;
}

/// Without intentions, the writer meets the range only when it commits.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_commit_that_waits_for_a_range_takes_part_in_deadlock_detection() {
    let database = open(Regions::Many).await;
    let case = "a: CREATE TABLE t (id INT KEY, k INT, v INT, KEY (k)); INSERT INTO t VALUES (1, 1, 0), (2, 2, 0)\n\
                a: SET tidewater_range_locks = OFF, tidb_enable_async_commit = OFF\n\
                a: BEGIN; UPDATE t SET k = 7 WHERE id = 1\n\
                b: BEGIN; SELECT COUNT(*) FROM t WHERE k = 7 FOR UPDATE -> 0\n\
                a: COMMIT -> waits\n\
                b: UPDATE t SET v = 1 WHERE id = 1 -> error 1213\n\
                a: -> ok";
    play(&database, case).await;
    database.close().await;
}

/// Readers cannot pass the locks of an async commit, and their waits are not tracked.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_commit_that_waits_for_a_range_does_not_block_the_reads_of_its_holder() {
    let database = open(Regions::Many).await;
    let case = "a: CREATE TABLE t (id INT KEY, k INT, KEY (k)); INSERT INTO t VALUES (1, 1), (2, 2)\n\
                a: SPLIT TABLE t BY (0); SET tidewater_range_locks = OFF; BEGIN; UPDATE t SET k = 7 WHERE id = 1\n\
                b: BEGIN; SELECT COUNT(*) FROM t WHERE k = 7 FOR UPDATE -> 0\n\
                a: COMMIT -> waits\n\
                b: SELECT k FROM t WHERE id = 1 -> 1\n\
                b: COMMIT\n\
                a: -> ok\n\
                b: BEGIN; SELECT COUNT(*) FROM t WHERE k = 8 FOR UPDATE -> 0\n\
                c: BEGIN OPTIMISTIC; UPDATE t SET k = 8 WHERE id = 2; COMMIT -> error 9007\n\
                b: SELECT k FROM t ORDER BY id -> 7 2";
    play(&database, case).await;
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_optimistic_serializable_commit_fails_after_a_phantom() {
    let database = open(Regions::Alone).await;
    let case = "a: CREATE TABLE t (id INT KEY); SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE\n\
                a: BEGIN OPTIMISTIC; SELECT COUNT(*) FROM t WHERE id < 10 -> 0\n\
                b: INSERT INTO t VALUES (11)\n\
                a: INSERT INTO t VALUES (20); COMMIT; BEGIN OPTIMISTIC; SELECT COUNT(*) FROM t WHERE id < 10 -> 0\n\
                b: INSERT INTO t VALUES (1)\n\
                a: INSERT INTO t VALUES (21); COMMIT -> error 8022";
    play(&database, case).await;
    database.close().await;
}

/// Whenever the statement reads, there is a new row that another transaction is about to change. With range locks the
/// statement follows the new rows, as it does in InnoDB.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_full_table_update_finishes_beside_a_stream_of_new_rows() {
    let database = open(Regions::One).await;
    let [mut updater, mut holder, mut next] = [(); 3].map(|()| root(&database));
    let add = |id| format!("INSERT INTO t VALUES ({id}, 0); BEGIN; UPDATE t SET v = v + 1 WHERE id = {id}");
    run(&mut holder, &format!("CREATE TABLE t (id INT PRIMARY KEY, v INT); {}", add(0))).await.unwrap();
    run(&mut updater, "SET tidewater_range_locks = OFF").await.unwrap();
    let update = tokio::spawn(async move { outcome(&mut updater, "UPDATE t SET v = v + 10").await });
    for id in 1..10 {
        sleep(WAIT).await;
        run(&mut next, &add(id)).await.unwrap();
        run(&mut holder, "COMMIT").await.unwrap();
        std::mem::swap(&mut holder, &mut next);
    }
    assert!(update.is_finished());
    assert_eq!(update.await.unwrap(), "ok");
    assert_eq!(outcome(&mut next, "SELECT v FROM t WHERE id = 0").await, "11");
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_full_table_update_follows_a_row_that_keeps_moving() {
    let database = open(Regions::One).await;
    let [mut updater, mut mover, mut holder, mut next] = [(); 4].map(|()| root(&database));
    // Each attempt waits at a new first row, while the last row moves before the attempt can lock it.
    let add = |id| format!("INSERT INTO t VALUES ({id}, 0); BEGIN; UPDATE t SET v = v + 1 WHERE id = {id}");
    run(&mut mover, "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (101, 0)")
        .await
        .unwrap();
    run(&mut holder, &add(0)).await.unwrap();
    let update = tokio::spawn(async move { outcome(&mut updater, "UPDATE t SET v = v + 10").await });
    for id in 1..7 {
        sleep(WAIT).await;
        run(&mut mover, "UPDATE t SET id = id + 1 WHERE id > 100").await.unwrap();
        run(&mut next, &add(id)).await.unwrap();
        run(&mut holder, "COMMIT").await.unwrap();
        std::mem::swap(&mut holder, &mut next);
    }
    run(&mut holder, "COMMIT").await.unwrap();
    assert_eq!(update.await.unwrap(), "ok");
    assert_eq!(outcome(&mut next, "SELECT id, v FROM t WHERE id > 100").await, "107 10");
    database.close().await;
}
