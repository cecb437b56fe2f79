//! Generated identifiers on several SQL nodes.

use std::sync::Arc;

use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_codec::{DbId, TableId};
use tidewater_table::{AutoIdKind, AutoIds};

use crate::nodes::{Cluster, calm, must, simulate, values};

#[test]
fn the_cache_size_and_the_column_type_decide_what_a_node_reserves() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let first = cluster.sql(1).await;
        must(&mut first.session(), "SET GLOBAL tidewater_ordered_auto_increment = ON").await;
        let second = cluster.sql(2).await;
        let (mut a, mut b) = (first.session(), second.session());
        for (column, option, ids, next) in [
            ("INT", "", "1 2 3", "4"),
            ("INT", "AUTO_ID_CACHE 10", "1 11 2", "21"),
            ("TINYINT", "AUTO_ID_CACHE 1000", "1 2 3", "4"),
        ] {
            must(&mut a, &format!("CREATE TABLE t (id {column} PRIMARY KEY AUTO_INCREMENT, n INT) {option}"))
                .await;
            must(&mut a, "INSERT INTO t (n) VALUES (1)").await;
            must(&mut b, "INSERT INTO t (n) VALUES (2)").await;
            must(&mut a, "INSERT INTO t (n) VALUES (3)").await;
            assert_eq!(values(&mut a, "SELECT id FROM t ORDER BY n").await, ids, "{column} {option}");
            let shown = "SELECT auto_increment FROM information_schema.tables WHERE table_name = 't'";
            assert_eq!(values(&mut a, shown).await, next, "{column} {option}");
            must(&mut a, "DROP TABLE t").await;
        }
    });
}

#[test]
fn ordered_ids_have_no_gaps_under_contention_and_follow_explicit_values() {
    simulate(2, async {
        let cluster = Cluster::new(2, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let [mut a, mut b] = [nodes[0].session(), nodes[1].session()];
        must(&mut a, "CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, u BIGINT) AUTO_ID_CACHE 1").await;
        let insert = "INSERT INTO t (u) VALUES (UUID_SHORT()), (UUID_SHORT());".repeat(3);
        for done in join_all((0..10).map(|client| nodes[client % 2].spawn(insert.clone()))).await {
            done.unwrap().unwrap();
        }
        let summary = "SELECT MAX(id), COUNT(DISTINCT u), COUNT(DISTINCT u >> 52) FROM t";
        assert_eq!(values(&mut a, summary).await, "60 60 2");
        must(&mut b, "INSERT INTO t (id) VALUES (70), (61)").await;
        assert_eq!(values(&mut a, "INSERT INTO t () VALUES (); SELECT LAST_INSERT_ID()").await, "71");
        assert!(values(&mut b, "SHOW CREATE TABLE t").await.contains("AUTO_INCREMENT=72"));
    });
}

/// Whatever the nodes have written and reserved, a new range and a branch begin above all rows.
#[test]
fn restarts_and_branches_never_reissue_a_value() {
    for seed in 0..testkit::seeds(2, 50) {
        simulate(seed, async {
            let (cluster, mut random) = (Cluster::new(seed, calm()).await, SmallRng::seed_from_u64(seed));
            let mut nodes = [cluster.sql(0).await, cluster.sql(1).await];
            must(&mut nodes[0].session(), "CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT)").await;
            let is_new = |table| {
                format!("INSERT INTO {table} () VALUES (); SELECT MAX(id) = LAST_INSERT_ID() FROM {table}")
            };
            for round in 2..6 {
                let own = random.random_range(0..2);
                if random.random_bool(0.7) {
                    let explicit =
                        format!("INSERT INTO t SELECT MAX(id) + {} FROM t", random.random_range(1..4));
                    must(&mut nodes[own].session(), "REPLACE INTO t () VALUES ()").await;
                    must(&mut nodes[1 - own].session(), &explicit).await;
                }
                if random.random_bool(0.5) {
                    let rebuild = format!(
                        "ALTER TABLE t ADD c{round} INT, ALGORITHM = COPY; ALTER TABLE t DROP c{round}"
                    );
                    must(&mut nodes[own].session(), &rebuild).await;
                }
                must(&mut nodes[own].session(), &format!("CREATE DATABASE b{round} CLONE test")).await;
                assert_eq!(
                    values(&mut nodes[own].session(), &is_new(format!("b{round}.t"))).await,
                    "1",
                    "seed {seed}"
                );
                for at in [1 - own, own] {
                    nodes[at].database.close().await;
                    nodes[at] = cluster.sql(round * 2 + at as u64).await;
                }
                assert_eq!(
                    values(&mut nodes[own].session(), &is_new("t".to_owned())).await,
                    "1",
                    "seed {seed}"
                );
            }
        });
    }
}

#[test]
fn returned_row_ids_do_not_lower_the_counter_below_explicit_values() {
    simulate(1, async {
        let client = Arc::new(Cluster::new(1, calm()).await.client());
        for seed in 0..testkit::seeds(50, 2000) {
            let (mut random, mut highest) = (SmallRng::seed_from_u64(seed), 0);
            let counter = |ids: &AutoIds, kind| ids.counter(DbId(1), TableId(1000 + seed as i64), kind);
            let ids = AutoIds::new(client.clone());
            let (column, rows) =
                (counter(&ids, AutoIdKind::AutoIncrementWithRowIds), counter(&ids, AutoIdKind::RowId));
            for _ in 0..5 {
                match [Some(&column), Some(&rows), None][random.random_range(0..3)] {
                    Some(counter) => highest = highest.max(counter.next(1, 1, 1, u64::MAX).await.unwrap()),
                    None => {
                        highest += random.random_range(1..4);
                        column.rebase(highest).await.unwrap();
                    }
                }
            }
            ids.give_back().await;
            assert!(column.reserved().await.unwrap() >= highest, "seed {seed}");
        }
    });
}

#[test]
fn a_sequence_that_is_altered_back_has_no_reservation() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let [mut a, mut b] = [nodes[0].session(), nodes[1].session()];
        assert_eq!(values(&mut b, "CREATE SEQUENCE s CACHE 1000; SELECT NEXTVAL(s)").await, "1");
        must(&mut a, "ALTER SEQUENCE s NOCACHE; DO SETVAL(s, 5000); ALTER SEQUENCE s CACHE 1000").await;
        assert_eq!(values(&mut b, "SELECT NEXTVAL(s)").await, "5001");
    });
}

#[test]
fn row_ids_from_the_same_counter_do_not_exhaust_a_small_column() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let session = &mut node.session();
        must(session, "CREATE TABLE t (id TINYINT AUTO_INCREMENT UNIQUE) AUTO_ID_CACHE 100").await;
        must(session, &"REPLACE INTO t () VALUES ();".repeat(20)).await;
        assert_eq!(values(session, "SELECT COUNT(*), MAX(id) <= 40 FROM t").await, "20 1");
    });
}
