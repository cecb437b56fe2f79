//! A DDL statement is checked against the result of the previous one, never against one of its steps.

use std::time::Duration;

use tidewater_session::Session;
use tokio::time::sleep;

use crate::harness::code;
use crate::nodes::{Cluster, calm, must, simulate, values};
use crate::rebuilds::{ROWS, pause_after_first_rows};

async fn create_tables(client: &mut Session) {
    let rows: Vec<_> = (1..=ROWS).map(|id| format!("({id}, {id}.4, 1, 2, '2000-01-01')")).collect();
    let tables = "CREATE TABLE t (id INT PRIMARY KEY, k DECIMAL(8, 1) UNIQUE, a INT, b INT, day DATE);
        CREATE TABLE child (k DECIMAL(8, 1)); INSERT INTO child VALUES (1.4)";
    must(client, &format!("{tables}; INSERT INTO t VALUES {}", rows.join(","))).await;
}

#[test]
fn a_statement_waits_for_all_jobs_of_another_on_any_node() {
    let drops_b = "ADD UNIQUE (id, a), ADD CHECK (a > 0), DROP b";
    let key = "FOREIGN KEY (k) REFERENCES t (k)";
    for (first, second, expected) in [
        (drops_b, "ALTER TABLE t ADD g INT AS (b + 1)".to_owned(), 1054),
        (drops_b, "CREATE INDEX i ON t (b)".to_owned(), 1072),
        (drops_b, "SET tidewater_transactional_ddl = ON; BEGIN; ALTER TABLE t ADD KEY (b)".to_owned(), 1072),
        (drops_b, "TRUNCATE t".to_owned(), 0),
        (drops_b, "RENAME TABLE t TO t2, t2 TO t".to_owned(), 0),
        ("MODIFY k INT", format!("ALTER TABLE child ADD {key}"), 3780),
        ("ADD UNIQUE (id, a), DROP k", format!("CREATE TABLE other (k DECIMAL(8, 1), {key})"), 3734),
    ] {
        for other in [0, 1] {
            simulate(1, async {
                let cluster = Cluster::new(1, calm()).await;
                let nodes = [cluster.sql(1).await, cluster.sql(2).await];
                let mut client = nodes[0].session();
                create_tables(&mut client).await;
                let running = nodes[0].spawn(format!("ALTER TABLE t {first}"));
                let job = pause_after_first_rows(&mut client).await;
                let waiting = nodes[other].spawn(&second);
                sleep(Duration::from_secs(2)).await;
                assert!(!waiting.is_finished(), "{second}");
                must(&mut client, &format!("ADMIN RESUME DDL JOBS {job}")).await;
                running.await.unwrap().unwrap();
                assert_eq!(
                    waiting.await.unwrap().map_or_else(|error| error.code, |_| 0),
                    expected,
                    "{second}"
                );
                must(&mut client, "INSERT INTO t (id, a) VALUES (0, 1); ADMIN CHECK TABLE t").await;
            });
        }
    }
}

#[test]
fn the_wait_ends_with_a_timeout_or_with_the_lease_of_the_holder() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (survivor, holder) = (cluster.sql(1).await, cluster.sql(2).await);
        let mut client = survivor.session();
        create_tables(&mut client).await;
        let _running = holder.spawn("ALTER TABLE t ADD KEY (a)");
        let job = pause_after_first_rows(&mut client).await;
        assert_eq!(code(&mut client, "SET lock_wait_timeout = 1; ALTER TABLE t COMMENT 'x'").await, 1205);
        holder.plug(false);
        must(&mut client, &format!("SET lock_wait_timeout = 600; ADMIN RESUME DDL JOBS {job}")).await;
        must(&mut client, "ALTER TABLE t COMMENT 'x'; ADMIN CHECK TABLE t").await;
    });
}

#[test]
fn the_holder_of_lock_tables_passes_a_statement_that_waits_for_it() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        must(&mut client, "CREATE TABLE t (a INT); SET lock_wait_timeout = 1; LOCK TABLES t WRITE").await;
        let waiting = node.spawn("ALTER TABLE t ADD KEY (b)");
        sleep(Duration::from_secs(1)).await;
        must(&mut client, "ALTER TABLE t ADD b INT; UNLOCK TABLES").await;
        waiting.await.unwrap().unwrap();
    });
}

#[test]
fn a_waiting_statement_does_not_block_the_table_lock_of_the_holder() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        must(&mut client, "CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT); INSERT INTO t VALUES ()")
            .await;
        must(&mut client, "BEGIN; INSERT INTO t VALUES ()").await;
        let mut statements = Vec::new();
        for clauses in ["ADD b INT, AUTO_INCREMENT = 10", "ADD c INT"] {
            statements.push(node.spawn(format!("SET lock_wait_timeout = 20; ALTER TABLE t {clauses}")));
            sleep(Duration::from_secs(1)).await;
        }
        must(&mut client, "COMMIT").await;
        for statement in statements {
            statement.await.unwrap().unwrap();
        }
    });
}

#[test]
fn statements_that_wait_for_one_transaction_do_not_block_each_other() {
    let key = "ALTER TABLE t ADD FOREIGN KEY (p) REFERENCES parent (id)";
    let dump = |table| format!("LOCK TABLES {table} WRITE; ALTER TABLE {table} ADD y INT; UNLOCK TABLES");
    let migration = "SET tidewater_transactional_ddl = ON; BEGIN; ALTER TABLE t ADD y INT; COMMIT";
    for (scripts, passes) in [
        (vec!["ALTER TABLE t ADD z INT, AUTO_INCREMENT = 5", &dump("t")], false),
        (vec!["ALTER TABLE t ADD z INT", key, &dump("parent")], true),
        (vec!["ALTER TABLE t ADD z INT", migration], false),
    ] {
        for count in [1, 2] {
            simulate(1, async {
                let (cluster, mut nodes) = (Cluster::new(1, calm()).await, Vec::new());
                for number in 1..=count {
                    nodes.push(cluster.sql(number).await);
                }
                let mut client = nodes[0].session();
                let setup = "CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, p INT);
                    CREATE TABLE parent (id INT PRIMARY KEY); BEGIN; INSERT INTO t VALUES ()";
                must(&mut client, setup).await;
                let mut running = Vec::new();
                for (script, node) in scripts.iter().zip(nodes.iter().cycle()) {
                    running.push(node.spawn(format!("SET lock_wait_timeout = 30; {script}")));
                    sleep(Duration::from_secs(5)).await;
                }
                assert_eq!(running.last().unwrap().is_finished(), passes, "{scripts:?}");
                must(&mut client, "COMMIT").await;
                for script in running {
                    script.await.unwrap().unwrap_or_else(|error| panic!("{scripts:?}: {error}"));
                }
            });
        }
    }
}

#[test]
fn a_transaction_gives_way_to_a_statement_that_waits_for_it() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        must(&mut client, "CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE c (p INT)").await;
        must(&mut client, "SET tidewater_transactional_ddl = ON; BEGIN; INSERT INTO c VALUES (NULL)").await;
        let waiting = node.spawn("ALTER TABLE c ADD FOREIGN KEY (p) REFERENCES p (id)");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(code(&mut client, "ALTER TABLE p ADD y INT").await, 1213);
        waiting.await.unwrap().unwrap();
    });
}

#[test]
fn a_statement_stops_if_its_node_has_lost_the_lock() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (survivor, holder) = (cluster.sql(1).await, cluster.sql(2).await);
        let mut client = survivor.session();
        create_tables(&mut client).await;
        let running = holder.spawn("ALTER TABLE t ADD UNIQUE (id, a), ADD CHECK (a > 0), DROP b");
        let job = pause_after_first_rows(&mut client).await;
        holder.plug(false);
        must(&mut client, &format!("ADMIN RESUME DDL JOBS {job}; ALTER TABLE t ADD g INT AS (b + 1)")).await;
        holder.plug(true);
        running.await.unwrap().unwrap_err();
        assert_eq!(values(&mut client, "SELECT g FROM t WHERE id = 1").await, "3");
    });
}

#[test]
fn a_ttl_takes_effect_after_the_clauses_that_may_fail() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        create_tables(&mut client).await;
        let running = node.spawn("ALTER TABLE t TTL = day + INTERVAL 1 DAY, ADD KEY (a)");
        let job = pause_after_first_rows(&mut client).await;
        assert!(!values(&mut client, "SHOW CREATE TABLE t").await.contains("TTL"));
        must(&mut client, &format!("ADMIN RESUME DDL JOBS {job}")).await;
        running.await.unwrap().unwrap();
        assert!(values(&mut client, "SHOW CREATE TABLE t").await.contains("TTL"));
    });
}
