//! LOAD DATA is one statement, however many batches and pieces its file has.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_session::{LocalInfile, Session, StatementResult};

use crate::harness::{Answer, Regions, code, open, root, run};
use crate::load_data::load;

/// More than one batch.
const LINES: u32 = 5_500;
const LOAD: &str = "LOAD DATA LOCAL INFILE 'f' INTO TABLE t";

fn file(ids: impl Iterator<Item = u32>) -> String {
    ids.map(|id| format!("{id}\t{id}\n")).collect()
}

async fn row(session: &mut Session, sql: &str) -> String {
    let Answer::Rows(rows) = run(session, sql).await.expect(sql) else { panic!("no rows: {sql}") };
    rows.concat().join(" ")
}

/// Starts a load, and sends enough for a batch to be written.
async fn begin_load(session: &mut Session) -> LocalInfile {
    let StatementResult::LocalInfile(mut infile) = session.execute(LOAD).await.unwrap() else {
        panic!("the server asks for the file")
    };
    // The format is detected from the first 64 KiB.
    session.infile_data(&mut infile, Bytes::from(file(1_000_000..1_000_000 + LINES))).await.unwrap();
    infile
}

#[tokio::test]
async fn random_loads_equal_a_model() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("rows");
    for seed in 0..12 {
        let mut random = SmallRng::seed_from_u64(seed);
        let database = open(if random.random() { Regions::Alone } else { Regions::One }).await;
        let mut session = root(&database);
        let setup =
            "CREATE TABLE t (id INT PRIMARY KEY, v INT, n INT, KEY (v)); INSERT INTO t VALUES (0, 0, 0);
            SET @n = 0, tidb_constraint_check_in_place = ON";
        run(&mut session, setup).await.unwrap();
        let begin = ["DO 0", "BEGIN PESSIMISTIC", "BEGIN OPTIMISTIC"][seed as usize % 3];
        run(&mut session, &format!("{begin}; INSERT INTO t VALUES (9999, 0, 0)")).await.unwrap();
        let conflict = ["", "", "IGNORE", "REPLACE"][seed as usize / 3];
        let counts = random.random_bool(0.3);

        let mut lines: Vec<(u32, u32)> = (1..=LINES).map(|id| (id, random.random_range(0..100))).collect();
        for _ in 0..random.random_range(1..3) {
            let earlier = [0, 9999, random.random_range(1..4000)][random.random_range(0..3)];
            lines[random.random_range(4200..LINES as usize)].0 = earlier;
        }
        let mut text: String = lines.iter().map(|(id, v)| format!("{id}\t{v}\n")).collect();
        let is_malformed = (3..6).contains(&seed);
        if is_malformed {
            text = file(1..=LINES) + "x\t1\n";
        }
        std::fs::write(&path, text).unwrap();
        let set = if counts { "SET n = (@n := @n + 1)" } else { "SET n = 0" };
        let sql = format!("LOAD DATA INFILE '{}' {conflict} INTO TABLE t (id, v) {set}", path.display());
        let result = session.execute(&sql).await.map(drop);

        let mut model = BTreeMap::from([(0, (0, 0)), (9999, (0, 0))]);
        for (number, (id, v)) in (1..).zip(lines) {
            if conflict == "REPLACE" || (conflict == "IGNORE" && !model.contains_key(&id)) {
                model.insert(id, (v, if counts { number } else { 0 }));
            }
        }
        match result {
            Ok(()) => assert_ne!(conflict, "", "seed {seed}"),
            Err(error) if is_malformed => {
                assert_eq!(error.message, "Incorrect integer value: 'x' for column 'id' at row 5501");
            }
            Err(error) => assert_eq!((error.code, conflict), (1062, ""), "seed {seed}: {error}"),
        }
        run(&mut session, "COMMIT; ADMIN CHECK TABLE t").await.unwrap();
        let expected: Vec<_> = model.iter().map(|(id, (v, n))| format!("{id} {v} {n}")).collect();
        let found = row(&mut root(&database), "SELECT * FROM t ORDER BY id").await;
        assert!(found == expected.join(" "), "seed {seed}: {begin}; {sql}");
        database.close().await;
    }
}

#[tokio::test]
async fn a_load_that_is_not_finished_leaves_nothing() {
    let database = open(Regions::One).await;
    let (mut session, mut other) = (root(&database), root(&database));
    run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, v INT)").await.unwrap();
    for (begin, earlier) in [("DO 0", "0"), ("BEGIN; INSERT INTO t VALUES (1, 1)", "1")] {
        run(&mut session, begin).await.unwrap();
        let infile = begin_load(&mut session).await;
        assert_eq!(row(&mut other, "SELECT COUNT(*) FROM t").await, "0");
        assert_eq!(code(&mut other, "SELECT * FROM t WHERE id > 1 FOR UPDATE NOWAIT").await, 3572);
        assert_eq!(row(&mut session, "SELECT COUNT(*) FROM t").await, earlier);
        assert_eq!(session.infile_finish(infile).await.unwrap_err().code, 1317);
        run(&mut session, "COMMIT").await.unwrap();
        assert_eq!(row(&mut other, "SELECT COUNT(*) FROM t").await, earlier);
    }
    database.close().await;
}

#[tokio::test]
async fn an_abandoned_load_releases_its_locks_without_another_command() {
    let database = open(Regions::One).await;
    let (mut session, mut other) = (root(&database), root(&database));
    run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, v INT)").await.unwrap();
    drop(begin_load(&mut session).await);
    tidewater_session::internal::abandon_load(&mut session);
    run(&mut other, "INSERT INTO t VALUES (1000000, 0); ALTER TABLE t ADD n INT").await.unwrap();
    assert_eq!(row(&mut other, "SELECT COUNT(*) FROM t").await, "1");
    database.close().await;
}

#[tokio::test]
async fn a_load_and_the_range_locks_of_an_index_wait_for_each_other() {
    let database = open(Regions::One).await;
    let (mut session, mut other) = (root(&database), root(&database));
    run(
        &mut session,
        "CREATE TABLE t (id INT PRIMARY KEY, v INT, KEY (v)); SET innodb_lock_wait_timeout = 1",
    )
    .await
    .unwrap();
    let scan = "SELECT v FROM t FORCE INDEX (v) WHERE v = 7 FOR SHARE NOWAIT";
    run(&mut other, &format!("BEGIN; {scan}")).await.unwrap();
    run(&mut session, "BEGIN").await.unwrap();
    assert_eq!(load(&mut session, LOAD, &file(1..=9)).await.unwrap_err().code, 1205);
    assert_eq!(row(&mut session, "SELECT COUNT(*) FROM t").await, "0");
    assert_eq!(code(&mut session, "INSERT INTO t VALUES (7, 7)").await, 1205);
    run(&mut other, "COMMIT").await.unwrap();
    load(&mut session, LOAD, &file(1..=9)).await.unwrap();
    assert_eq!(code(&mut other, scan).await, 3572);
    database.close().await;
}

#[tokio::test]
async fn without_the_setting_each_batch_is_committed() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, v INT); SET tidewater_atomic_load_data = OFF")
        .await
        .unwrap();
    drop(begin_load(&mut session).await);
    assert_eq!(row(&mut session, "SELECT COUNT(*) FROM t").await, "5000");
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_batch_locks_what_its_triggers_read() {
    let database = open(Regions::One).await;
    let (mut session, mut other) = (root(&database), root(&database));
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, v INT); CREATE TABLE bookings (id INT PRIMARY KEY);
        SET tidewater_atomic_load_data = OFF";
    run(&mut session, setup).await.unwrap();
    let trigger = "CREATE TRIGGER counted BEFORE INSERT ON t FOR EACH ROW
        SET NEW.v = (SELECT COUNT(*) FROM bookings FOR UPDATE)";
    run(&mut session, trigger).await.unwrap();
    run(&mut other, "BEGIN; INSERT INTO bookings VALUES (1)").await.unwrap();
    let lines = file(2..=2);
    let commit = async {
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        run(&mut other, "COMMIT").await.unwrap();
    };
    tokio::join!(load(&mut session, LOAD, &lines), commit).0.unwrap();
    assert_eq!(row(&mut session, "SELECT v FROM t WHERE id = 2").await, "1");
    database.close().await;
}

/// The expected values are MySQL's.
#[tokio::test]
async fn a_skipped_row_has_its_effects_once() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    for setting in ["ON", "OFF"] {
        for (set, counted) in [("(@n := @n + 1)", "3 1 2 NULL 2 5 1 3 7 3"), ("7", "0 1 2 NULL 2 5 7 3 7 7")]
        {
            let setup = format!(
                "DROP TABLE IF EXISTS t; CREATE TABLE t (n INT AUTO_INCREMENT PRIMARY KEY, id INT UNIQUE, c INT);
                INSERT INTO t (id) VALUES (2); SET @n = 0, tidewater_atomic_load_data = {setting}"
            );
            run(&mut session, &setup).await.unwrap();
            let ok = load(&mut session, &format!("{LOAD} (id) SET c = {set}"), "5\n2\n7\n").await.unwrap();
            assert_eq!((ok.affected_rows, ok.last_insert_id), (2, 2));
            assert_eq!(row(&mut session, "SELECT LAST_INSERT_ID()").await, "2");
            let found =
                [row(&mut session, "SELECT @n").await, row(&mut session, "SELECT * FROM t ORDER BY n").await];
            assert_eq!(found.join(" "), counted, "{setting}");
        }
    }
    database.close().await;
}

#[tokio::test]
async fn a_read_only_transaction_loads_only_temporary_tables() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    run(&mut session, "CREATE TABLE t (id INT, v INT); CREATE TEMPORARY TABLE own (id INT, v INT)")
        .await
        .unwrap();
    for begin in
        ["START TRANSACTION READ ONLY", "SET TRANSACTION READ ONLY", "SET SESSION TRANSACTION READ ONLY"]
    {
        run(&mut session, begin).await.unwrap();
        assert_eq!(code(&mut session, LOAD).await, 1792, "{begin}");
        load(&mut session, "LOAD DATA LOCAL INFILE 'f' INTO TABLE own", "1\t1\n").await.unwrap();
        run(&mut session, "COMMIT").await.unwrap();
    }
    assert_eq!(row(&mut session, "SELECT COUNT(*) FROM own").await, "3");
    database.close().await;
}
