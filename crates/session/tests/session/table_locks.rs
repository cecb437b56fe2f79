//! LOCK TABLES between sessions, in paused time.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;

use crate::harness::code;
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

async fn node() -> Sql {
    let node = Cluster::new(1, calm()).await.sql(1).await;
    let tables =
        "CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 0); CREATE TABLE u (n INT);
        CREATE VIEW v AS SELECT * FROM t; CREATE PROCEDURE p() UPDATE t SET n = n + 1";
    must(&mut node.session(), tables).await;
    node
}

#[test]
fn a_lock_keeps_out_what_conflicts_with_it() {
    simulate(1, async {
        let node = node().await;
        let (mut holder, mut other) = (node.session(), node.session());
        let parts = "CREATE TABLE parts (id INT PRIMARY KEY, n INT) PARTITION BY HASH (id) PARTITIONS 1";
        must(&mut other, parts).await;
        must(
            &mut other,
            "SET lock_wait_timeout = 1; PREPARE s FROM 'UPDATE t SET n = 1 WHERE id = 1'; EXECUTE s",
        )
        .await;
        for (sql, under_read, under_write) in [
            ("INSERT INTO u VALUES (1)", 0, 0),
            ("SELECT * FROM t WHERE id = 1", 0, 1205),
            ("SELECT * FROM v", 0, 1205),
            ("INSERT INTO u SELECT n FROM t", 0, 1205),
            ("LOCK TABLES t READ; UNLOCK TABLES", 0, 1205),
            ("LOCK TABLES t WRITE", 1205, 1205),
            ("INSERT INTO T VALUES (2, 0)", 1205, 1205),
            ("DELETE FROM v", 1205, 1205),
            ("EXECUTE s", 1205, 1205),
            ("CALL p()", 1205, 1205),
            ("TRUNCATE t", 1205, 1205),
            ("ALTER TABLE t ADD c INT", 1205, 1205),
            ("ALTER TABLE parts EXCHANGE PARTITION p0 WITH TABLE t", 1205, 1205),
            ("RENAME TABLE u TO u2, t TO t2", 1205, 1205),
            ("DROP TABLE t", 1205, 1205),
        ] {
            for (mode, expected) in [("READ", under_read), ("WRITE", under_write)] {
                must(&mut holder, &format!("LOCK TABLES t {mode}")).await;
                assert_eq!(code(&mut other, sql).await, expected, "{sql} under {mode}");
            }
        }
        assert_eq!(code(&mut holder, "LOCK TABLES t READ; DELETE FROM t").await, 1099);
        holder.close().await;
        assert_eq!(code(&mut other, "DELETE FROM t").await, 0);
    });
}

#[test]
fn a_lock_waits_for_transactions_that_have_written() {
    simulate(2, async {
        let node = node().await;
        let mut writer = node.session();
        must(&mut writer, "BEGIN; UPDATE t SET n = 1").await;
        let locker = node.spawn("LOCK TABLES t READ, u WRITE; INSERT INTO u SELECT n FROM t");
        sleep(Duration::from_secs(2)).await;
        must(&mut writer, "UPDATE t SET n = 2; COMMIT").await;
        locker.await.unwrap().unwrap();
        assert_eq!(values(&mut writer, "SELECT n FROM u").await, "2");
    });
}

#[test]
fn auto_increment_does_not_go_back_to_numbers_of_open_transactions() {
    for writing_node in [0, 1] {
        simulate(6, async move {
            let cluster = Cluster::new(6, calm()).await;
            let nodes = [cluster.sql(1).await, cluster.sql(2).await];
            let mut writer = nodes[writing_node].session();
            must(&mut writer, "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY)").await;
            must(&mut writer, "BEGIN; INSERT INTO t VALUES (), ()").await;
            let alter = nodes[0].spawn("ALTER TABLE t AUTO_INCREMENT = 1");
            sleep(Duration::from_secs(1)).await;
            let behind = nodes[0].spawn("LOCK TABLES t WRITE; UNLOCK TABLES");
            sleep(Duration::from_secs(1)).await;
            must(&mut writer, "COMMIT").await;
            alter.await.unwrap().unwrap();
            behind.await.unwrap().unwrap();
            must(&mut writer, "INSERT INTO t VALUES ()").await;
            assert_eq!(values(&mut writer, "SELECT GROUP_CONCAT(id ORDER BY id) FROM t").await, "1,2,3");
        });
    }
}

#[test]
fn a_wait_ends_with_kill() {
    simulate(3, async {
        let node = node().await;
        let (mut holder, mut waiter) = (node.session(), node.session());
        let kill = format!("KILL QUERY {}", values(&mut waiter, "SELECT CONNECTION_ID()").await);
        must(&mut holder, "LOCK TABLES t WRITE").await;
        for sql in ["LOCK TABLES t WRITE", "SELECT * FROM t"] {
            let killing = async {
                sleep(Duration::from_secs(2)).await;
                must(&mut holder, &kill).await
            };
            assert_eq!(tokio::join!(code(&mut waiter, sql), killing).0, 1317, "{sql}");
        }
        assert_eq!(code(&mut holder, "UNLOCK TABLES; DELETE FROM t").await, 0);
    });
}

#[test]
fn reading_and_writing_under_a_lock_loses_no_update() {
    simulate(4, async {
        let node = node().await;
        let add = |client| {
            match client % 3 {
            0 => "UPDATE t SET n = n + 1",
            1 => "LOCK TABLES t WRITE, u READ; SELECT n INTO @n FROM t; UPDATE t SET n = @n + 1; UNLOCK TABLES",
            _ => "SET autocommit = 0; LOCK TABLES u WRITE, t WRITE; SELECT n INTO @n FROM t; UPDATE t SET n = @n + 1;
                UNLOCK TABLES",
        }
        };
        for done in join_all((0..30).map(|client| node.spawn(add(client)))).await {
            done.unwrap().unwrap();
        }
        assert_eq!(values(&mut node.session(), "SELECT n FROM t").await, "30");
    });
}

#[test]
fn locks_hold_on_all_nodes_and_end_with_their_own() {
    simulate(5, async {
        let cluster = Cluster::new(5, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let mut holder = nodes[0].session();
        must(&mut holder, "CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 0)").await;
        let add = "LOCK TABLES t WRITE; SELECT n INTO @n FROM t; UPDATE t SET n = @n + 1; UNLOCK TABLES";
        let clients =
            (0..12).map(|at| nodes[at % 2].spawn(if at % 3 == 0 { "UPDATE t SET n = n + 1" } else { add }));
        for done in join_all(clients).await {
            done.unwrap().unwrap();
        }
        assert_eq!(values(&mut holder, "SELECT n FROM t").await, "12");

        must(&mut holder, "LOCK TABLES t READ").await;
        let late = cluster.sql(3).await;
        for node in [&nodes[1], &late] {
            let mut other = node.session();
            assert_eq!(code(&mut other, "SET lock_wait_timeout = 2; SELECT n FROM t").await, 0);
            assert_eq!(code(&mut other, "DELETE FROM t").await, 1205);
            assert_eq!(code(&mut other, "LOCK TABLES t WRITE").await, 1205);
        }
        nodes[0].plug(false);
        assert_eq!(code(&mut late.session(), "SET lock_wait_timeout = 15; DELETE FROM t").await, 0);
    });
}

/// The cut-over of gh-ost.
#[test]
fn a_waiting_rename_precedes_the_statements_that_wait_for_the_same_lock() {
    for (seed, node_count) in [(1, 1), (2, 2), (3, 3)] {
        simulate(seed, async move {
            let cluster = Cluster::new(seed, calm()).await;
            let mut nodes = Vec::new();
            for id in 1..=node_count {
                nodes.push(cluster.sql(id).await);
            }
            let node = |at: usize| &nodes[at % nodes.len()];
            let mut holder = node(0).session();
            let setup =
                "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE ghost LIKE t; CREATE TABLE sentry LIKE t;
                CREATE TABLE other (n INT); LOCK TABLES t WRITE, sentry WRITE";
            must(&mut holder, setup).await;
            let mut clients = Vec::new();
            for at in 0..3 {
                clients.push(node(at).spawn("INSERT INTO t VALUES (CONNECTION_ID())"));
                clients.push(node(at).spawn("SELECT * FROM t WHERE id = 1"));
                let sql =
                    "BEGIN; INSERT INTO other VALUES (1); INSERT INTO t VALUES (CONNECTION_ID()); COMMIT";
                clients.push(node(at).spawn(sql));
            }
            sleep(Duration::from_secs(1)).await;
            clients.push(node(1).spawn("RENAME TABLE t TO sentry, ghost TO t"));
            let waiting = "SELECT COUNT(*) FROM information_schema.processlist
                WHERE info LIKE 'RENAME%' AND state = 'Waiting for table metadata lock'";
            let mut observer = node(1).session();
            while values(&mut observer, waiting).await == "0" {
                sleep(Duration::from_millis(1)).await;
            }
            must(&mut holder, "DROP TABLE sentry; UNLOCK TABLES").await;
            for done in join_all(clients).await {
                done.unwrap().unwrap();
            }
            let counts = "SELECT COUNT(*), (SELECT COUNT(*) FROM sentry) FROM t";
            assert_eq!(values(&mut holder, counts).await, "6 0");
        });
    }
}

#[test]
fn the_process_list_shows_waits_for_table_locks() {
    simulate(1, async {
        let node = node().await;
        let (mut holder, mut observer) = (node.session(), node.session());
        let shown = "SELECT state,
            (SELECT lock_type FROM performance_schema.metadata_locks WHERE lock_status = 'PENDING')
            FROM information_schema.processlist WHERE state LIKE 'Waiting%'";
        for (lock, sql, expected) in [
            ("LOCK TABLES t WRITE", "SELECT * FROM t", "table metadata lock SHARED_READ"),
            ("LOCK TABLES t READ", "RENAME TABLE t TO x, x TO t", "table metadata lock EXCLUSIVE"),
            ("FLUSH TABLES WITH READ LOCK", "DELETE FROM t", "global read lock SHARED_WRITE"),
        ] {
            must(&mut holder, lock).await;
            let waiter = node.spawn(sql);
            sleep(Duration::from_secs(1)).await;
            assert_eq!(values(&mut observer, shown).await, format!("Waiting for {expected}"));
            must(&mut holder, "UNLOCK TABLES").await;
            waiter.await.unwrap().unwrap();
        }
    });
}

#[test]
fn the_read_lock_of_dumps_halts_all_writers_and_outlasts_begin() {
    simulate(7, async {
        let node = node().await;
        let (mut dump, mut other) = (node.session(), node.session());
        must(&mut other, "SET lock_wait_timeout = 1; BEGIN; UPDATE t SET n = 1").await;
        assert_eq!(code(&mut dump, "SET lock_wait_timeout = 1; FLUSH TABLES WITH READ LOCK").await, 1205);
        must(&mut other, "COMMIT").await;
        must(&mut dump, "FLUSH TABLES WITH READ LOCK; START TRANSACTION WITH CONSISTENT SNAPSHOT").await;
        for sql in ["INSERT INTO u VALUES (1)", "DROP TABLE t", "LOCK TABLES u WRITE"] {
            assert_eq!(code(&mut other, sql).await, 1205, "{sql}");
        }
        assert_eq!(values(&mut other, "SELECT n FROM t").await, "1");
        assert_eq!(code(&mut dump, "DELETE FROM u").await, 1223);
        must(&mut dump, "UNLOCK TABLES").await;
        must(&mut other, "UPDATE t SET n = 2").await;
        assert_eq!(values(&mut dump, "SELECT n FROM t").await, "1");
        must(&mut dump, "FLUSH TABLES u FOR EXPORT").await;
        assert_eq!(code(&mut other, "DELETE FROM u").await, 1205);
        must(&mut dump, "UNLOCK TABLES; FLUSH TABLES t WITH READ LOCK").await;
        assert_eq!(code(&mut other, "INSERT INTO u VALUES (1)").await, 0);
        assert_eq!(code(&mut other, "DELETE FROM t").await, 1205);
    });
}

#[test]
fn the_read_lock_of_dumps_halts_changes_to_programs_and_databases() {
    simulate(9, async {
        let node = node().await;
        let (mut dump, mut other) = (node.session(), node.session());
        must(&mut other, "SET lock_wait_timeout = 1; CREATE DATABASE old").await;
        let changes = [
            "CREATE FUNCTION f() RETURNS INT DETERMINISTIC RETURN 1",
            "ALTER PROCEDURE p COMMENT 'changed'",
            "DROP PROCEDURE p",
            "CREATE EVENT e ON SCHEDULE EVERY 1 DAY DISABLE DO SELECT 1",
            "CREATE DATABASE fresh",
            "ALTER DATABASE old CHARSET latin1",
            "DROP DATABASE old",
        ];
        must(&mut dump, "FLUSH TABLES WITH READ LOCK").await;
        for sql in changes {
            assert_eq!(code(&mut other, sql).await, 1205, "{sql}");
        }
        must(&mut dump, "CREATE DATABASE own; UNLOCK TABLES; LOCK TABLES t WRITE").await;
        must(&mut other, "SET lock_wait_timeout = 60").await;
        for sql in changes {
            must(&mut other, sql).await;
        }
    });
}

#[test]
fn a_node_that_missed_its_lease_closes_the_connections_that_lost_a_lock() {
    simulate(8, async {
        let cluster = Cluster::new(8, calm()).await;
        let (a, b) = (cluster.sql(1).await, cluster.sql(2).await);
        let (mut holder, mut writer, mut bystander, mut other) =
            (a.session(), a.session(), a.session(), b.session());
        must(&mut holder, "CREATE TABLE t (n INT); CREATE TABLE u (n INT); LOCK TABLES t WRITE").await;
        must(&mut writer, "BEGIN; INSERT INTO u VALUES (1)").await;
        a.plug(false);
        must(&mut other, "LOCK TABLES t WRITE, u WRITE").await;
        assert_eq!(code(&mut holder, "SELECT 1").await, 8027);
        a.plug(true);
        assert_ne!(code(&mut writer, "COMMIT").await, 0);
        assert_ne!(code(&mut holder, "INSERT INTO t VALUES (1)").await, 0);
        assert!(holder.process().is_connection_killed() && writer.process().is_connection_killed());
        assert_eq!(code(&mut bystander, "SET lock_wait_timeout = 1; INSERT INTO u VALUES (2)").await, 1205);
        assert_eq!(values(&mut other, "SELECT n FROM t UNION ALL SELECT n FROM u").await, "");
    });
}

#[test]
fn a_lock_follows_a_rename() {
    for node_count in [1, 2] {
        simulate(1, async move {
            let (cluster, mut nodes) = (Cluster::new(1, calm()).await, Vec::new());
            for id in 1..=node_count {
                nodes.push(cluster.sql(id).await);
            }
            let (mut holder, mut other) = (nodes[0].session(), nodes[nodes.len() - 1].session());
            must(&mut holder, "CREATE TABLE t (n INT); CREATE TABLE taken (n INT); LOCK TABLES t WRITE")
                .await;
            assert_eq!(code(&mut holder, "RENAME TABLE t TO taken").await, 1050);
            must(&mut other, "SET lock_wait_timeout = 1; INSERT INTO taken VALUES (1)").await;
            for (rename, name) in [("RENAME TABLE t TO u", "u"), ("ALTER TABLE u ADD m INT, RENAME v", "v")] {
                must(&mut holder, &format!("{rename}; INSERT INTO {name} (n) VALUES (1)")).await;
                assert_eq!(code(&mut other, &format!("SELECT * FROM {name}")).await, 1205, "{rename}");
            }
            must(&mut holder, "UNLOCK TABLES").await;
            assert_eq!(values(&mut other, "SET lock_wait_timeout = 60; SELECT COUNT(*) FROM v").await, "2");
        });
    }
}

#[test]
fn a_write_lock_includes_the_tables_of_triggers_and_foreign_keys() {
    simulate(1, async {
        let node = node().await;
        let (mut holder, mut other) = (node.session(), node.session());
        let setup = "CREATE TABLE cascading (id INT, FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE);
            CREATE TABLE restricting (id INT, FOREIGN KEY (id) REFERENCES t (id));
            CREATE TABLE fired (n INT); CREATE TABLE source (n INT);
            CREATE TRIGGER copy_rows AFTER INSERT ON fired FOR EACH ROW INSERT INTO u SELECT n FROM source;
            CREATE TABLE listed (n INT); CREATE TABLE assigned (n INT);
            CREATE TRIGGER add_row AFTER UPDATE ON fired FOR EACH ROW INSERT INTO u
                VALUES ((SELECT MAX(n) FROM listed)) ON DUPLICATE KEY UPDATE n = (SELECT MAX(n) FROM assigned);
            SET lock_wait_timeout = 1";
        must(&mut other, setup).await;
        for (lock, table, read, write) in [
            ("cascading READ", "t", 0, 0),
            ("cascading WRITE", "t", 0, 1205),
            ("t WRITE", "cascading", 1205, 1205),
            ("t WRITE", "restricting", 0, 1205),
            ("fired READ", "u", 0, 0),
            ("fired WRITE", "u", 1205, 1205),
            ("fired WRITE", "source", 0, 1205),
            ("fired WRITE", "listed", 0, 1205),
            ("fired WRITE", "assigned", 0, 1205),
        ] {
            must(&mut holder, &format!("LOCK TABLES {lock}")).await;
            assert_eq!(code(&mut other, &format!("SELECT * FROM {table}")).await, read, "{lock}: {table}");
            assert_eq!(code(&mut other, &format!("DELETE FROM {table}")).await, write, "{lock}: {table}");
        }
        must(&mut holder, "INSERT INTO fired VALUES (1); UNLOCK TABLES").await;
        let insert =
            "INSERT INTO source VALUES (1); LOCK TABLES fired WRITE, u READ; INSERT INTO fired VALUES (2)";
        must(&mut holder, insert).await;
        assert_eq!(code(&mut other, "SELECT * FROM u").await, 1205);
    });
}
