//! Transactions that exceed `TRANSACTION_MEMORY_LIMIT`, and positions beyond 4 GiB.

use std::collections::BTreeSet;

use tidewater_codec::Key;
use tidewater_txn::{TxnKind, TxnOptions};

use crate::log::Log;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(5) CHARSET latin1, KEY (v))";
const IDS: &str = "SELECT CONCAT(id) FROM t ORDER BY t.id";
const LAST_ID: i32 = 1000;

/// Returns a transaction of inserts, deletes and rollbacks to savepoints, and the rows that it leaves.
fn generate(mut state: u32) -> (Log, BTreeSet<i32>) {
    let (mut log, mut rows, mut savepoints) = (Log::mysql().run("BEGIN"), BTreeSet::new(), Vec::new());
    for _ in 0..150 {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let id = ((state >> 8) & 63) as i32;
        log = match state >> 27 {
            0 | 1 => {
                savepoints.push(rows.clone());
                log.run(&format!("SAVEPOINT s{}", savepoints.len()))
            }
            2 if !savepoints.is_empty() => {
                savepoints.truncate(id as usize % savepoints.len() + 1);
                rows.clone_from(savepoints.last().unwrap());
                log.run(&format!("ROLLBACK TO s{}", savepoints.len()))
            }
            _ if rows.remove(&id) => log.delete("t", id, b"v"),
            _ => {
                rows.insert(id);
                log.insert("t", id, b"v")
            }
        };
    }
    rows.insert(LAST_ID);
    (log.insert("t", LAST_ID, b"v").run("COMMIT"), rows)
}

#[tokio::test]
async fn a_large_transaction_applies_entirely_or_not_at_all() {
    for (seed, limit) in [(1, 1), (2, 9_000), (3, 30_000)] {
        let (log, rows) = generate(seed);
        let mut replica = log.replica(&format!("{TABLE}; INSERT INTO t VALUES ({LAST_ID}, 'x')")).await;
        replica.run(&format!("CHANGE MASTER TO TRANSACTION_MEMORY_LIMIT = {limit}")).await;
        replica.run("SET GLOBAL tidewater_tmp_storage_quota = 1").await;
        replica.assert_stops("tidewater_tmp_storage_quota").await;
        replica.run("SET GLOBAL tidewater_tmp_storage_quota = DEFAULT").await;
        replica.assert_stops("Duplicate entry '1000'").await;
        assert_eq!(replica.run(IDS).await, "1000");
        replica.run("DELETE FROM t").await;
        assert_eq!(replica.replicate().await, "0");
        assert_eq!(replica.run(IDS).await, Vec::from_iter(rows.iter().map(i32::to_string)).join("\n"));
        replica.run("ADMIN CHECK TABLE t").await;
    }
}

#[tokio::test]
async fn a_transaction_that_a_release_has_applied_in_part_is_completed() {
    let begun = Log::mysql().run("BEGIN");
    let partial =
        format!(r#""partial":{{"start":{{"file":"log.1","offset":{}}},"steps":2}}"#, begun.offset());
    let log = (1..=4).fold(begun, |log, id| log.insert("t", id, b"v")).run("COMMIT");
    let mut replica = log.replica(&format!("{TABLE}; INSERT INTO t VALUES (1, 'v'), (2, 'v')")).await;
    replica.run("CHANGE MASTER TO TRANSACTION_MEMORY_LIMIT = 1").await;
    let options = TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() };
    let mut txn = replica.database.sql().services().client.begin(options).await.unwrap();
    let records = txn.snapshot().scan(Key::new(*b"m")..Key::new(*b"n")).collect(usize::MAX).await.unwrap();
    for (key, value) in records {
        if let Some(text) = str::from_utf8(&value).ok().filter(|text| text.contains(r#""partial":null"#)) {
            txn.put(key, text.replace(r#""partial":null"#, &partial)).unwrap();
        }
    }
    txn.commit().await.unwrap();
    assert_eq!(replica.replicate().await, "0");
    assert_eq!(replica.run(IDS).await, "1\n2\n3\n4");
}

#[tokio::test]
async fn a_channel_resumes_beyond_4_gib() {
    let (mut log, mut ends) = (Log::mysql().jump_to((1 << 32) - 100), Vec::new());
    for id in 1..=3 {
        log = log.run("BEGIN").insert("t", id, b"v").run("COMMIT");
        ends.push(log.offset());
    }
    let mut replica = log.replica(TABLE).await;
    for (end, expected) in ends.into_iter().zip(["1", "1\n2", "1\n2\n3"]) {
        assert_eq!(replica.replicate_to(end as usize).await, "0");
        assert_eq!(replica.run(IDS).await, expected);
    }
}
