//! Advice for the recorded workload.

use tidewater_session::Session;

use crate::harness::{Answer, Regions, code, login, open, root, run};
use crate::nodes::{Cluster, calm, must, values};

async fn run_all(session: &mut Session, script: &str) {
    for sql in script.split(';') {
        must(session, sql).await;
    }
}

async fn create_orders(session: &mut Session) {
    let script = "SET GLOBAL tidb_enable_auto_analyze = OFF;
        CREATE TABLE `order` (id INT PRIMARY KEY, customer INT, day INT, code INT, parent INT);
        INSERT INTO `order` WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000)
            SELECT i, i % 250, i DIV 4, i, NULL FROM n;
        ANALYZE TABLE `order`";
    run_all(session, script).await;
}

/// The statements that the advice asks for, sorted.
async fn advice(session: &mut Session, sql: &str) -> Vec<String> {
    let Answer::Rows(rows) = run(session, sql).await.unwrap() else { panic!("{sql} returns no rows") };
    let mut statements: Vec<_> = rows.into_iter().map(|mut row| row.remove(7)).collect();
    statements.sort();
    statements
}

#[tokio::test]
async fn recommended_indexes_are_used_and_not_recommended_again() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    create_orders(session).await;
    let workload = "SELECT * FROM `order` WHERE customer = 7;
        PREPARE s FROM 'UPDATE `order` SET code = 0 WHERE day = ?'; SET @day = 3; EXECUTE s USING @day";
    run_all(session, workload).await;
    let statements = advice(session, "RECOMMEND INDEX RUN").await;
    assert_eq!(
        statements,
        ["customer", "day"].map(|name| format!("CREATE INDEX `idx_{name}` ON `test`.`order` (`{name}`)"))
    );
    run_all(session, &statements.join(";")).await;
    assert!(
        values(session, "EXPLAIN SELECT * FROM `order` WHERE customer = 7").await.contains("idx_customer")
    );
    assert!(advice(session, "RECOMMEND INDEX RUN").await.is_empty());
    for invalid in
        ["FOR ''", "FOR 'DROP TABLE t'", "WITH max_num_index = 0", "WITH timeout = 'x'", "WITH other = 1"]
    {
        assert_eq!(code(session, &format!("RECOMMEND INDEX RUN {invalid}")).await, 1210, "{invalid}");
    }
}

#[tokio::test]
async fn advice_requires_access_to_the_statement_and_its_tables() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    create_orders(session).await;
    let script = "SELECT * FROM `order` WHERE customer = 7; CREATE USER reader, watcher;
        GRANT SELECT ON test.* TO reader; GRANT PROCESS, INSERT ON *.* TO watcher";
    run_all(session, script).await;
    let (reader, watcher) = (&mut login(&database, "reader"), &mut login(&database, "watcher"));
    must(reader, "SELECT * FROM test.`order` WHERE day = 7").await;
    assert_eq!(
        advice(reader, "RECOMMEND INDEX RUN").await,
        ["CREATE INDEX `idx_day` ON `test`.`order` (`day`)"]
    );
    assert!(advice(watcher, "RECOMMEND INDEX RUN").await.is_empty());
    assert_eq!(
        code(watcher, "RECOMMEND INDEX RUN FOR 'SELECT * FROM test.`order` WHERE day = 1'").await,
        1142
    );
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn maintenance_spares_used_unique_and_foreign_key_indexes() {
    // Executions count only after the last schema change, so the clock must keep up with timestamps.
    let cluster = Cluster::new(1, calm()).await;
    let database = cluster.sql(1).await.database;
    let session = &mut root(&database);
    create_orders(session).await;
    let script = "ALTER TABLE `order` ADD KEY used (customer), ADD KEY idle (day), ADD UNIQUE (code);
        ALTER TABLE `order` ADD FOREIGN KEY (parent) REFERENCES `order` (id); CREATE USER other";
    run_all(session, script).await;
    assert!(advice(session, "RECOMMEND MAINTENANCE").await.is_empty());
    run_all(session, &["SELECT * FROM `order` WHERE customer = 7"; 10].join(";")).await;
    must(session, "UPDATE `order` SET day = -1 WHERE id <= 300").await;
    let statements = advice(session, "RECOMMEND MAINTENANCE").await;
    assert_eq!(statements, ["ANALYZE TABLE `test`.`order`", "DROP INDEX `idle` ON `test`.`order`"]);
    assert!(advice(&mut login(&database, "other"), "RECOMMEND MAINTENANCE").await.is_empty());
    run_all(session, &statements.join(";")).await;
    assert!(advice(session, "RECOMMEND MAINTENANCE").await.is_empty());
}

#[tokio::test]
async fn a_plan_digest_of_the_statement_summary_can_be_bound() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    create_orders(session).await;
    let delete = "DELETE FROM `order` WHERE day = 3";
    must(session, delete).await;
    let query = "SELECT plan_digest FROM information_schema.statements_summary_history WHERE digest_text LIKE 'delete%'";
    let digest = values(session, query).await;
    must(session, "CREATE INDEX by_day ON `order` (day)").await;
    assert!(values(session, &format!("EXPLAIN {delete}")).await.contains("by_day"));
    must(session, &format!("CREATE BINDING FROM HISTORY USING PLAN DIGEST '{digest}'")).await;
    assert!(values(session, &format!("EXPLAIN {delete}")).await.contains("TableFullScan"));
}
