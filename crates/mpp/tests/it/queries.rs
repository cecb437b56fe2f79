//! Results on the stores equal those on the SQL node.

use std::collections::BTreeSet;

use tidewater_executor::{MemoryTracker, SpillStore, collect};

use crate::cluster::{Cluster, ROWS, row_key};

const QUERIES: &[&str] = &[
    "SELECT /*+ MPP_2PHASE_AGG() */ g, AVG(id), COUNT(*) FROM t GROUP BY g",
    "SELECT COUNT(DISTINCT g), SUM(id), GROUP_CONCAT(id ORDER BY id DESC) FROM t GROUP BY g % 7",
    "SELECT /*+ SHUFFLE_JOIN(a, b) */ a.id, b.id FROM t a JOIN t b ON a.name = b.name AND a.id < b.id",
    "SELECT /*+ SHUFFLE_JOIN(a, b) */ a.id, b.id FROM t a JOIN t b ON a.id = b.g / 2",
    "SELECT /*+ SHUFFLE_JOIN(a, b) */ a.id, b.id FROM t a LEFT JOIN t b ON a.g <=> b.g AND b.id < 20",
    "SELECT /*+ SHUFFLE_JOIN(a, b) */ a.id FROM t a JOIN t b ON a.g = b.g WHERE b.name = 'n3'",
    "SELECT /*+ BROADCAST_JOIN(a, b) */ a.id, b.name FROM t a JOIN t b ON a.g = b.id",
    "SELECT id FROM t WHERE g NOT IN (SELECT g + 3 FROM t WHERE g > 5)",
    "SELECT id, RANK() OVER w, LAG(id, 2, 0) OVER w, NTILE(3) OVER w, SUM(id) OVER (w RANGE 80 PRECEDING),
         LAST_VALUE(id) OVER (w ROWS BETWEEN 1 PRECEDING AND 2 FOLLOWING)
     FROM t WINDOW w AS (PARTITION BY g ORDER BY id)",
];

#[tokio::test(crate = "testkit", start_paused = true)]
async fn results_equal_those_of_the_fallback_for_older_stores() {
    let (cluster, mut results) = (Cluster::start().await, Vec::new());
    let ctx = cluster.context().await;
    for sql in QUERIES {
        results.push(cluster.query(&ctx, sql).await.expect(sql));
        assert_eq!(ctx.exec.eval.warnings.take(), [], "{sql}");
    }
    let senders = cluster.mpp.tasks().into_iter().filter(|task| task.sent_bytes > 0);
    assert_eq!(BTreeSet::from_iter(senders.map(|task| (task.store_id, task.exchange_type))).len(), 3 * 3);
    for (address, (node, _)) in cluster.stores.iter().enumerate() {
        cluster.network.0.lock().insert(address.to_string(), node.clone());
    }
    for (sql, rows) in QUERIES.iter().zip(results) {
        assert!(!rows.is_empty() && cluster.query(&ctx, sql).await.expect(sql) == rows, "{sql}");
        assert!(ctx.exec.eval.warnings.take()[0].message.contains("does not support MPP"));
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_snapshot_is_unaffected_by_later_writes_and_splits() {
    let cluster = Cluster::start().await;
    let ctx = cluster.context().await;
    let before = cluster.query(&ctx, QUERIES[0]).await.unwrap();
    let mut txn = cluster.client.begin(Default::default()).await.unwrap();
    (0..ROWS).step_by(7).for_each(|id| txn.delete(row_key(id)).unwrap());
    txn.commit().await.unwrap();
    cluster.client.split_regions([100, 500].map(row_key)).await.unwrap();
    assert_eq!(cluster.query(&ctx, QUERIES[0]).await.unwrap(), before);
    assert_ne!(cluster.query(&cluster.context().await, QUERIES[0]).await.unwrap(), before);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn queries_beside_steady_commits_see_whole_transactions() {
    let sql = "SELECT g, COUNT(DISTINCT id) FROM t GROUP BY g";
    let cluster = Cluster::start().await;
    let expected = cluster.query(&cluster.context().await, sql).await.unwrap();
    // Each transaction swaps two rows in different regions, which leaves all counts as they were.
    let swap_forever = async |id: i64| {
        loop {
            let (mut txn, keys) =
                (cluster.client.begin(Default::default()).await.unwrap(), [id, ROWS - id].map(row_key));
            let values = [txn.get(&keys[1]).await, txn.get(&keys[0]).await];
            keys.into_iter()
                .zip(values)
                .for_each(|(key, value)| txn.put(key, value.unwrap().unwrap()).unwrap());
            txn.commit().await.unwrap();
        }
    };
    let read = async {
        for _ in 0..10 {
            assert_eq!(cluster.query(&cluster.context().await, sql).await.unwrap(), expected);
        }
    };
    tokio::select! {
        _ = futures::future::join_all((1..=10).map(swap_forever)) => unreachable!(),
        result = tokio::time::timeout(std::time::Duration::from_secs(2), read) => result.expect("no starvation"),
    }
    assert!(cluster.mpp.tasks().iter().all(|task| task.state == "finished"));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn warnings_and_errors_of_tasks_reach_the_statement() {
    let cluster = Cluster::start().await;
    let mut ctx = cluster.context().await;
    ctx.exec.eval.group_concat_max_len = 4;
    let groups = cluster.query(&ctx, QUERIES[1]).await.unwrap();
    assert_eq!(
        ctx.exec.eval.warnings.take().iter().filter(|warning| warning.code == 1260).count(),
        groups.len()
    );
    let overflow = "SELECT 1 FROM t a JOIN t b ON a.g = b.g AND a.id * b.id * 9223372036854775807 > 0";
    let error = cluster.query(&ctx, overflow).await.unwrap_err().to_sql_error().unwrap();
    assert_eq!((error.code, &error.sqlstate), (1690, b"22003"));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn tasks_spill_or_fail_at_the_quota() {
    let sql =
        "SELECT a.name, b.name, RANK() OVER (PARTITION BY a.id ORDER BY b.id) FROM t a, t b WHERE b.id < 200";
    let cluster = Cluster::start().await;
    let mut ctx = cluster.context().await;
    ctx.exec.memory = MemoryTracker::with_quota("1", 1 << 20);
    assert_eq!(cluster.query(&ctx, sql).await.err().and_then(|error| error.code()), Some(8175));
    ctx.exec.spill =
        Some(SpillStore { folder: std::env::temp_dir().into(), disk: MemoryTracker::unlimited("disk") });
    let chunks = collect(&mut *cluster.gather(&ctx, sql)).await.unwrap();
    assert_eq!(chunks.iter().map(|chunk| chunk.num_rows() as i64).sum::<i64>(), ROWS * 200);
    assert!(cluster.mpp.tasks().iter().any(|task| task.spilled_bytes > 0));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn scans_that_are_divided_by_key_need_fewer_exchanges() {
    let mut cluster = Cluster::start().await;
    let ctx = cluster.context().await;
    for from in [
        "t a JOIN t b ON a.id = b.id WHERE b.g > 3",
        "t a LEFT JOIN t b ON a.id = b.id AND b.id BETWEEN 150 AND 420",
        "t a LEFT JOIN t b ON a.g * 20 - 40 = b.id",
        "t a LEFT JOIN t b ON a.id = b.g * 20",
        "t a JOIN (SELECT g * 20 AS id, COUNT(DISTINCT name) AS g FROM t GROUP BY 1) b ON a.id = b.id",
        "t a JOIN (SELECT id, g FROM t UNION ALL SELECT 500 - id, g FROM t) b ON a.id = b.id",
    ] {
        let sql = format!("SELECT /*+ SHUFFLE_JOIN(a) */ a.id, a.g, b.id, b.g FROM {from}");
        let mut outcomes = Vec::new();
        for rows_max in [1_000_000, 0] {
            cluster.broadcast_rows_max = rows_max;
            let before = cluster.mpp.tasks().len();
            outcomes.push((cluster.query(&ctx, &sql).await.expect(from), cluster.mpp.tasks().len() - before));
        }
        assert_eq!(outcomes[0].0, outcomes[1].0, "{from}");
        assert!((3..outcomes[0].1).contains(&outcomes[1].1), "{from}");
        assert_eq!(ctx.exec.eval.warnings.take(), [], "{from}");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_broadcast_reaches_only_the_stores_that_have_rows_to_join() {
    let cluster = Cluster::start().await;
    let sql = "SELECT /*+ BROADCAST_JOIN(b) */ a.id, b.name FROM t a LEFT JOIN t b ON a.g * 10 = b.id WHERE a.id < 90";
    assert_eq!(cluster.query(&cluster.context().await, sql).await.unwrap().len(), 90);
    assert_eq!(cluster.mpp.tasks().iter().filter(|task| task.exchange_type == "PassThrough").count(), 1);
}
