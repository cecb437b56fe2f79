//! XA, FLASHBACK and plan evolution where they need several sessions, two nodes or garbage collection.

use std::time::Duration;

use tidewater_session::Session;
use tokio::time::sleep;

use crate::harness::{Regions, account, code, open, root, run};
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

async fn two_nodes() -> (Cluster, Sql, Sql) {
    let cluster = Cluster::new(1, calm()).await;
    let (a, b) = (cluster.sql(1).await, cluster.sql(2).await);
    let setup = "SET GLOBAL innodb_lock_wait_timeout = 2; \
                 CREATE TABLE t (id INT PRIMARY KEY, v INT, KEY (v)); INSERT INTO t VALUES (1, 1), (2, 2)";
    must(&mut a.session(), setup).await;
    (cluster, a, b)
}

#[test]
fn a_prepared_branch_outlives_its_node_and_keeps_its_locks() {
    simulate(1, async {
        let (_cluster, a, b) = two_nodes().await;
        let (on_a, on_b) = (&mut a.session(), &mut b.session());
        must(on_b, "CREATE TABLE c (p INT, FOREIGN KEY (p) REFERENCES t (id))").await;
        must(on_b, "XA START 'x'; UPDATE t SET v = 5 WHERE id = 1; INSERT INTO c VALUES (2); XA END 'x'")
            .await;
        assert_eq!(code(&mut b.session(), "XA START 'x'").await, 1440);
        must(on_a, "XA START 'x'; INSERT INTO t VALUES (3, 3); XA END 'x'").await;
        must(on_b, "XA PREPARE 'x'").await;
        assert_eq!(code(on_a, "XA PREPARE 'x'").await, 1440);
        b.plug(false);
        // Its lease and its ordinary locks expire.
        sleep(Duration::from_secs(25)).await;

        assert_eq!(values(on_a, "SELECT v FROM t ORDER BY id").await, "1 2");
        for blocked in
            ["UPDATE t SET v = 7", "DELETE FROM t WHERE id = 2", "SET lock_wait_timeout = 2; DROP TABLE c"]
        {
            assert_eq!(code(on_a, blocked).await, 1205, "{blocked}");
        }
        let index = a.spawn("CREATE UNIQUE INDEX u ON t (v, id)");
        sleep(Duration::from_secs(3)).await;
        assert!(!index.is_finished());
        assert_eq!(values(on_a, "XA RECOVER").await, "1 1 0 x");
        must(on_a, "XA COMMIT 'x'").await;
        index.await.unwrap().unwrap();
        assert_eq!(
            values(on_a, "ADMIN CHECK TABLE t, c; SELECT v, p FROM t, c ORDER BY id").await,
            "5 2 2 2"
        );
    });
}

#[test]
fn open_branches_share_a_parent_and_both_commit() {
    simulate(1, async {
        let (_cluster, a, b) = two_nodes().await;
        must(&mut a.session(), "CREATE TABLE c (p INT, FOREIGN KEY (p) REFERENCES t (id))").await;
        let (on_a, on_b) = (&mut a.session(), &mut b.session());
        must(on_a, "XA START 'x'; INSERT INTO c VALUES (1); XA END 'x'").await;
        must(on_b, "XA START 'y'; INSERT INTO c VALUES (1); XA END 'y'").await;
        must(&mut b.session(), "INSERT INTO c VALUES (1); SELECT * FROM t FOR SHARE").await;
        assert_eq!(code(&mut b.session(), "DELETE FROM t WHERE id = 1").await, 1205);
        let codes = tokio::join!(
            code(on_a, "XA PREPARE 'x'; XA COMMIT 'x'"),
            code(on_b, "XA PREPARE 'y'; XA COMMIT 'y'")
        );
        assert_eq!(codes, (0, 0));
        assert_eq!(values(on_a, "SELECT COUNT(*) FROM c").await, "3");
    });
}

#[test]
fn preparing_keeps_a_shared_lock_from_a_waiting_writer() {
    simulate(1, async {
        let (_cluster, a, b) = two_nodes().await;
        let on_a = &mut a.session();
        must(on_a, "XA START 'x'; SELECT * FROM t WHERE id = 1 FOR SHARE; XA END 'x'").await;
        let writer = b.spawn("SET innodb_lock_wait_timeout = 20; UPDATE t SET v = 7 WHERE id = 1");
        sleep(Duration::from_secs(1)).await;
        must(on_a, "XA PREPARE 'x'").await;
        sleep(Duration::from_secs(1)).await;
        assert!(!writer.is_finished());
        must(on_a, "XA COMMIT 'x'").await;
        writer.await.unwrap().unwrap();
    });
}

#[test]
fn lock_tables_waits_for_a_prepared_branch_and_lets_it_commit() {
    simulate(1, async {
        let (_cluster, a, b) = two_nodes().await;
        let (on_a, on_b) = (&mut a.session(), &mut b.session());
        must(on_a, "XA START 'x'; UPDATE t SET v = 5 WHERE id = 1; XA END 'x'; XA PREPARE 'x'").await;
        assert_eq!(code(on_b, "SET lock_wait_timeout = 2; LOCK TABLES t READ").await, 1205);
        must(on_a, "UPDATE t SET v = 6 WHERE id = 2").await;
        must(on_b, "SET lock_wait_timeout = 20").await;
        let commit = async {
            sleep(Duration::from_secs(3)).await;
            code(on_a, "XA COMMIT 'x'").await
        };
        let read = values(on_b, "LOCK TABLES t READ; SELECT v FROM t ORDER BY id");
        assert_eq!(tokio::join!(commit, read), (0, "5 6".to_owned()));
    });
}

#[test]
fn a_deadlocked_branch_accepts_only_its_rollback() {
    simulate(1, async {
        let (_cluster, a, b) = two_nodes().await;
        let (on_a, on_b) = (&mut a.session(), &mut b.session());
        must(on_a, "XA START 'x'; UPDATE t SET v = 5 WHERE id = 1").await;
        must(on_b, "XA START 'x'; UPDATE t SET v = 5 WHERE id = 2").await;
        let codes =
            tokio::join!(code(on_a, "DELETE FROM t WHERE id = 2"), code(on_b, "DELETE FROM t WHERE id = 1"));
        let victim = if codes == (1213, 0) { on_a } else { on_b };
        for (sql, expected) in [
            ("INSERT INTO t VALUES (9, 9)", 1399),
            ("XA END 'x'", 1402),
            ("XA PREPARE 'x'", 1399),
            ("XA ROLLBACK 'x'", 0),
        ] {
            assert_eq!(code(victim, sql).await, expected, "{sql}");
        }
    });
}

#[test]
fn the_latest_drop_is_undone_whichever_node_ran_it() {
    simulate(1, async {
        let (_cluster, a, b) = two_nodes().await;
        for (creating, dropping, value) in [(&a, &b, "1"), (&b, &a, "2")] {
            let create = format!("DROP TABLE t; CREATE TABLE t AS SELECT {value} AS v");
            must(&mut creating.session(), &create).await;
            assert_eq!(
                values(&mut dropping.session(), "DROP TABLE t; RECOVER TABLE t; SELECT v FROM t").await,
                value
            );
        }
    });
}

#[test]
fn garbage_collection_spares_only_recovered_tables() {
    simulate(1, async {
        let (_cluster, a, b) = two_nodes().await;
        let session = &mut a.session();
        must(session, "CREATE TABLE lost AS SELECT * FROM t; DROP TABLE t, lost").await;
        let (one, other) = tokio::join!(a.spawn("FLASHBACK TABLE t TO u"), b.spawn("FLASHBACK TABLE t TO w"));
        assert_ne!(one.unwrap().is_ok(), other.unwrap().is_ok());
        b.database.close().await;
        must(session, "SET GLOBAL tidb_gc_life_time = '1m'").await;
        sleep(Duration::from_secs(62)).await;
        tidewater_schema::claim_versions(a.database.services()).await.unwrap();
        assert_eq!(tidewater_schema::collect_garbage(a.database.services()).await.unwrap().len(), 1);
        assert_eq!(code(session, "RECOVER TABLE lost").await, 9006);
        let name = values(session, "SHOW TABLES").await;
        assert_eq!(
            values(session, &format!("ADMIN CHECK TABLE {name}; SELECT SUM(v) FROM {name}")).await,
            "3"
        );
    });
}

#[tokio::test]
async fn a_checksum_covers_rows_and_public_indexes() {
    let session = &mut root(&open(Regions::Many).await);
    must(session, "CREATE TABLE t (id INT PRIMARY KEY, v INT, KEY (v)) PARTITION BY HASH (id) PARTITIONS 2")
        .await;
    let first = values(session, "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3); ADMIN CHECKSUM TABLE t").await;
    assert_eq!(first.split(' ').nth(3), Some("6"));
    assert_ne!(values(session, "UPDATE t SET v = 9 WHERE id = 1; ADMIN CHECKSUM TABLE t").await, first);
    must(session, "UPDATE t SET v = id; CREATE INDEX i ON t (v, id); DROP INDEX i ON t; DROP TABLE t").await;
    let job = values(session, "SELECT MAX(job_id) FROM information_schema.ddl_jobs").await;
    assert_eq!(values(session, &format!("RECOVER TABLE BY JOB {job}; ADMIN CHECKSUM TABLE t")).await, first);
}

#[tokio::test]
async fn tables_with_equal_rows_have_equal_checksums() {
    async fn sum(session: &mut Session, table: &str) -> String {
        values(session, &format!("CHECKSUM TABLE {table}")).await.split(' ').nth(1).unwrap().to_owned()
    }
    let session = &mut root(&open(Regions::Many).await);
    must(
        session,
        "CREATE TABLE a (id INT PRIMARY KEY, s VARCHAR(9), d DECIMAL(5, 2) DEFAULT 1.5, KEY ((id + 1)));
        INSERT INTO a (id, s) VALUES (1, 'x'), (2, NULL), (3, '');
        CREATE TABLE b (id INT, gone INT, s VARCHAR(9)) PARTITION BY HASH (id) PARTITIONS 2;
        INSERT INTO b VALUES (3, 0, ''), (2, 0, NULL), (1, 0, 'x');
        ALTER TABLE b DROP gone, ADD d DECIMAL(5, 2) DEFAULT 1.5;
        CREATE VIEW v AS SELECT * FROM a; CREATE TEMPORARY TABLE temporary (id INT)",
    )
    .await;
    let mut seen = vec![sum(session, "a").await];
    assert_eq!(sum(session, "b").await, seen[0]);
    for change in [
        "UPDATE b SET s = 'X' WHERE id = 1",
        "UPDATE b SET s = NULL WHERE id = 3",
        "INSERT INTO b VALUES (4, 'y', 0), (4, 'y', 0)",
    ] {
        must(session, change).await;
        let changed = sum(session, "b").await;
        assert!(!seen.contains(&changed), "{change}");
        seen.push(changed);
    }
    assert_eq!([sum(session, "v").await, sum(session, "temporary").await], ["NULL", "0"]);
}

#[tokio::test]
async fn each_dynamic_privilege_allows_its_statement() {
    let database = open(Regions::One).await;
    let admin = &mut root(&database);
    must(admin, "CREATE USER u, other; GRANT ALL ON test.* TO u; CREATE TABLE t (a INT); DROP TABLE t").await;
    let user = &mut account(&database, "u");
    for (privilege, sql) in [
        ("XA_RECOVER_ADMIN", "XA RECOVER"),
        ("RESTORE_ADMIN", "FLASHBACK TABLE t"),
        ("BACKUP_ADMIN", "ADMIN CHECKSUM TABLE t"),
        ("CONFIG", "SHOW CONFIG"),
        ("SET_ANY_DEFINER", "CREATE DEFINER = other PROCEDURE p() DO 1"),
        ("ALLOW_NONEXISTENT_DEFINER", "CREATE DEFINER = nobody PROCEDURE q() DO 1"),
        ("SYSTEM_USER", "CREATE DEFINER = root PROCEDURE r() DO 1"),
    ] {
        assert!(run(user, sql).await.expect_err(sql).message.contains(privilege), "{sql}");
        must(admin, &format!("GRANT {privilege} ON *.* TO u")).await;
        assert_eq!(code(user, sql).await, 0, "{sql}");
    }
    must(
        admin,
        "GRANT RESTRICTED_REPLICA_WRITER_ADMIN ON *.* TO u; SET GLOBAL tidb_restricted_read_only = ON",
    )
    .await;
    assert_eq!((code(admin, "DELETE FROM t").await, code(user, "DELETE FROM t").await), (1836, 0));
}

#[tokio::test]
async fn an_exchange_and_the_definition_of_a_database_need_their_privileges() {
    let database = open(Regions::One).await;
    let admin = &mut root(&database);
    let setup = "CREATE DATABASE private; CREATE TABLE t (a INT); \
                 CREATE TABLE p (a INT) PARTITION BY RANGE (a) (PARTITION p0 VALUES LESS THAN (9)); \
                 CREATE USER u; GRANT ALL ON test.t TO u; GRANT ALTER, DROP ON test.p TO u";
    must(admin, setup).await;
    let user = &mut account(&database, "u");
    for (sql, denied, grant) in [
        ("ALTER TABLE test.p EXCHANGE PARTITION p0 WITH TABLE test.t", 1142, "INSERT, CREATE ON test.p"),
        ("SHOW CREATE DATABASE private", 1044, "SELECT ON private.*"),
    ] {
        assert_eq!(code(user, sql).await, denied, "{sql}");
        must(admin, &format!("GRANT {grant} TO u")).await;
        assert_eq!(code(user, sql).await, 0, "{sql}");
    }
}

/// In virtual time, a plan takes as long as its sequential round trips.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_binding_evolves_only_to_a_faster_plan() {
    let session = &mut crate::settings::distant_session().await;
    must(session, "SET GLOBAL tidb_index_lookup_size = 100, GLOBAL tidb_index_lookup_concurrency = 1").await;
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, c INT, KEY (a), KEY (b)); INSERT INTO t \
                 WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 99) \
                 SELECT x.i * 100 + y.i, x.i * 100 + y.i, 1, 1 FROM n x, n y";
    must(session, setup).await;
    let query = "SELECT SUM(c) FROM t WHERE a = 7 AND b > 0";
    let bind = |query: &str, index| {
        format!("CREATE GLOBAL BINDING USING {}", query.replace(" t ", &format!(" t FORCE INDEX ({index}) ")))
    };
    let evolve = |query: &str| format!("{query}; ADMIN EVOLVE BINDINGS; SHOW WARNINGS");
    must(session, &bind(query, "b")).await;
    assert!(values(session, &evolve(query)).await.contains("No global binding"));
    must(session, "SET tidb_evolve_plan_baselines = ON; CREATE SEQUENCE s").await;
    // Without statistics, the optimizer prefers an equality, although all rows match it.
    let misjudged = "SELECT SUM(c) FROM t WHERE a < 2 AND b = 1";
    let with_effect = &query.replace("SUM(c)", "NEXTVAL(test.s)");
    must(session, &format!("{}; {}", bind(misjudged, "a"), bind(with_effect, "b"))).await;
    for (query, expected) in [
        (query, "has evolved"),
        (query, "same plan"),
        (misjudged, "unchanged: the bound plan took"),
        (with_effect, "side effects"),
    ] {
        let report = values(session, &evolve(query)).await;
        assert!(report.contains(expected), "{query}: {report}");
    }
    assert_eq!(
        values(session, "SELECT source FROM mysql.bind_info ORDER BY 1").await,
        "evolve manual manual"
    );
}
