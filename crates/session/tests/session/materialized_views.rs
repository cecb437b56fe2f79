//! The maintenance of materialized views under random writes, failover, garbage collection and lost privileges.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tidewater_session::Session;
use tokio::time::sleep;

use crate::harness::{Answer, account, code};
use crate::nodes::{Cluster, calm, must, simulate, values};

const TABLES: &str = "SET tidewater_materialized_view_rewrite = OFF;
    CREATE TABLE a (id INT PRIMARY KEY, k INT, s VARCHAR(9) COLLATE utf8mb4_general_ci, d DECIMAL(6,2), KEY (k));
    CREATE TABLE b (s VARCHAR(9) COLLATE utf8mb4_general_ci, k INT, d DECIMAL(6,2), PRIMARY KEY (s, k));
    CREATE TABLE c (k INT, d DOUBLE) PARTITION BY HASH (k) PARTITIONS 2";

const QUERIES: [&str; 8] = [
    "SELECT id, d * 2 AS e FROM a WHERE k > 1",
    "SELECT COUNT(*) n, SUM(d) t, AVG(d) m, MIN(d) lo, MAX(k) hi FROM a",
    "SELECT k, COUNT(d) n, AVG(id) m, MAX(d) hi, SUM(d / 3) q FROM a GROUP BY k",
    "SELECT a.id, b.s, b.d FROM a JOIN b ON a.k = b.k",
    "SELECT a.id, b.d, c.d AS e FROM a LEFT JOIN b ON a.s = b.s LEFT JOIN c ON c.k = b.k WHERE c.d IS NULL OR a.k > 1",
    "SELECT b.k, COUNT(a.id) n, SUM(c.d) t FROM b JOIN c USING (k) LEFT JOIN a ON a.k = c.k AND a.d > 1 GROUP BY 1",
    "SELECT x.k % 2 AS parity, y.k, SUM(x.d - y.d) t, MIN(y.id) lo FROM a x, a y WHERE x.s = y.s GROUP BY parity, y.k",
    "SELECT k, d FROM c",
];

const STATUS: &str = "SELECT state, complete_refreshes FROM information_schema.materialized_views";

fn random_write(random: &mut StdRng) -> String {
    let (id, k) = (random.random_range(0..12), random.random_range(0..4));
    let s = ["'x'", "'X'", "'y'", "'z '"][random.random_range(0..4)];
    let d = ["NULL", "1", "2.5", "-7", "2.5"][random.random_range(0..5)];
    match random.random_range(0..10) {
        0..=2 => format!("REPLACE INTO a VALUES ({id}, NULLIF({k}, 0), {s}, {d})"),
        3 => format!("DELETE FROM a WHERE id % 5 = {k}"),
        4 | 5 => format!("REPLACE INTO b VALUES ({s}, {k}, {d})"),
        6 => format!("DELETE FROM b WHERE k = {k}"),
        7 => format!("INSERT INTO c VALUES ({k}, {d})"),
        8 => format!("UPDATE c SET k = {k} WHERE d <=> {d}"),
        _ => format!("DELETE FROM c WHERE k = {k} LIMIT 2"),
    }
}

async fn sorted(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    let Answer::Rows(mut rows) = must(session, sql).await else { panic!("{sql} returns no rows") };
    rows.sort();
    rows
}

#[test]
fn views_equal_their_queries_after_random_writes() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(1).await;
        let (mut session, mut random) = (node.session(), StdRng::seed_from_u64(1));
        must(&mut session, TABLES).await;
        for (at, query) in QUERIES.iter().enumerate() {
            must(&mut session, &format!("CREATE MATERIALIZED VIEW v{at} REFRESH FAST ON DEMAND AS {query}"))
                .await;
        }
        for round in 0..20 {
            for _ in 0..random.random_range(1..10) {
                must(&mut session, &random_write(&mut random)).await;
            }
            for (at, query) in QUERIES.iter().enumerate() {
                must(&mut session, &format!("REFRESH MATERIALIZED VIEW v{at}")).await;
                let stored = sorted(&mut session, &format!("SELECT * FROM v{at}")).await;
                assert_eq!(stored, sorted(&mut session, query).await, "round {round}: {query}");
            }
        }
        assert_eq!(values(&mut session, STATUS).await, ["VALID 1"; QUERIES.len()].join(" "));
    });
}

#[test]
fn another_node_continues_when_the_owner_is_cut_off() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (owner, other) = (cluster.sql(1).await, cluster.sql(2).await);
        let mut session = other.session();
        must(&mut session, "CREATE TABLE t (a INT); CREATE MATERIALIZED VIEW v AS SELECT SUM(a) FROM t")
            .await;
        for (is_plugged, wait_secs, sum) in [(true, 2, "1"), (false, 30, "2"), (true, 10, "3")] {
            must(&mut session, "INSERT INTO t VALUES (1)").await;
            owner.plug(is_plugged);
            sleep(Duration::from_secs(wait_secs)).await;
            assert_eq!(values(&mut session, "SELECT * FROM v").await, sum);
        }
        assert_eq!(values(&mut session, STATUS).await, "VALID 1");
        assert_eq!(code(&mut owner.session(), "DELETE FROM v").await, 1288);
    });
}

#[test]
fn a_view_does_not_hold_back_garbage_collection() {
    simulate(1, async {
        let mut cluster = Cluster::new(1, calm()).await;
        cluster.gc = true;
        let node = cluster.sql(1).await;
        let mut session = node.session();
        let setup =
            "SET GLOBAL tidb_gc_run_interval = '1m', GLOBAL tidb_gc_life_time = '2m'; CREATE TABLE t (a INT);
            CREATE MATERIALIZED VIEW v REFRESH FAST ON DEMAND AS SELECT SUM(a) FROM t;
            CREATE MATERIALIZED VIEW w REFRESH COMPLETE EVERY 5 MINUTE AS SELECT SUM(a) FROM t;
            INSERT INTO t VALUES (1), (2); DELETE FROM t WHERE a = 1";
        must(&mut session, setup).await;
        sleep(Duration::from_secs(400)).await;
        assert_eq!(values(&mut session, "SELECT * FROM v, w").await, "NULL 2");
        assert_eq!(code(&mut session, "ADMIN CHECK MATERIALIZED VIEW v").await, 9006);
        assert_eq!(values(&mut session, "REFRESH MATERIALIZED VIEW v; SELECT * FROM v").await, "2");
        assert_eq!(values(&mut session, STATUS).await, "VALID 2 VALID 2");
    });
}

#[test]
fn a_view_is_refreshed_with_the_privileges_of_its_definer() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(1).await;
        let mut root = node.session();
        let setup = "CREATE DATABASE d; CREATE TABLE d.t (a INT); CREATE USER maker, reader;
            GRANT ALL ON test.* TO maker; GRANT SELECT ON test.* TO reader";
        must(&mut root, setup).await;
        let (mut maker, mut reader) = (account(&node.database, "maker"), account(&node.database, "reader"));
        let create = "CREATE MATERIALIZED VIEW v AS SELECT COUNT(*) FROM d.t";
        assert_eq!(code(&mut maker, create).await, 1142);
        must(&mut root, "GRANT SELECT ON d.t TO maker").await;
        assert_eq!(code(&mut maker, &create.replace("CREATE", "CREATE DEFINER = root")).await, 1227);
        must(&mut maker, create).await;
        for verb in ["REFRESH", "DROP", "SHOW CREATE"] {
            assert_eq!(code(&mut reader, &format!("{verb} MATERIALIZED VIEW v")).await, 1142, "{verb}");
        }
        must(&mut root, "REVOKE SELECT ON d.t FROM maker; INSERT INTO d.t VALUES (1)").await;
        assert_eq!(code(&mut root, "REFRESH MATERIALIZED VIEW v").await, 1142);
        let seen =
            "SELECT v.*, state, last_error, view_definition FROM v, information_schema.materialized_views";
        assert_eq!(values(&mut reader, seen).await, "0 FAILED NULL NULL");
        must(&mut root, "GRANT SELECT ON d.t TO maker").await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(values(&mut reader, seen).await, "1 VALID NULL NULL");
    });
}

/// The statements are those that `mysqldump` sends and writes.
#[test]
fn a_dump_restores_a_view_with_its_settings_and_indexes() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(1).await;
        let (mut maker, mut loader) = (node.session(), node.session());
        let setup = "SET time_zone = '+05:00', div_precision_increment = 2, lc_time_names = 'de_DE';
            CREATE TABLE t (at TIMESTAMP, n INT); INSERT INTO t VALUES ('2020-01-01 01:00:00', 1);
            CREATE MATERIALIZED VIEW v AS SELECT DATE(at) AS day, AVG(n) FROM t WHERE n <> '*/' GROUP BY 1;
            CREATE INDEX by_day ON v (day DESC) INVISIBLE; CREATE INDEX by_year ON v ((YEAR(day)))";
        must(&mut maker, setup).await;
        assert_eq!(values(&mut loader, "SHOW FULL TABLES").await, "t BASE TABLE v VIEW");
        let listed =
            "SELECT check_option, security_type FROM information_schema.views WHERE table_name = 'v'";
        assert_eq!(values(&mut loader, listed).await, "NONE DEFINER");
        let dumped = sorted(&mut loader, "SHOW CREATE TABLE v").await;
        let create = format!("/*!50001 {} */", dumped[0][1]);
        assert!(create.contains("`by_day`"), "{create}");
        must(&mut loader, "DROP VIEW v").await;
        must(&mut loader, &create).await;
        assert_eq!(sorted(&mut loader, "SHOW CREATE TABLE v").await, dumped);
        let read = "INSERT INTO t SELECT at, 2 FROM t; REFRESH MATERIALIZED VIEW v;
            SELECT v.*, @@div_precision_increment FROM v";
        assert_eq!(values(&mut loader, read).await, "2020-01-01 1.50 4");

        // Another node or server may have another system zone.
        must(&mut loader, "SET time_zone = SYSTEM; CREATE MATERIALIZED VIEW z AS SELECT at FROM t").await;
        assert!(!values(&mut loader, "SHOW CREATE VIEW z").await.contains("SYSTEM"));

        must(&mut loader, "CREATE VIEW later AS SELECT 1 AS n").await;
        for (clauses, error) in [
            ("SETTINGS (time_zone = '+00:00') AS SELECT n FROM later", 1105),
            ("SETTINGS (time_zone = 'nowhere') AS SELECT n FROM t", 1298),
            ("SETTINGS (sql_log_bin = 'OFF') AS SELECT n FROM t", 1235),
            ("(n, UNIQUE KEY (n)) AS SELECT n FROM t", 1235),
        ] {
            assert_eq!(code(&mut loader, &format!("CREATE MATERIALIZED VIEW w {clauses}")).await, error);
        }
    });
}
