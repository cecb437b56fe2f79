//! Generated identifiers on several SQL nodes.

use futures::future::join_all;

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
