//! Who may read and reset recorded statements.

use crate::harness::{Regions, code, login, open, root};

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_statements_of_other_users_require_process() {
    let database = open(Regions::One).await;
    let mut root = root(&database);
    root.query("CREATE USER ann; GRANT SELECT ON test.* TO ann; SET GLOBAL tidb_slow_log_threshold = 0")
        .await
        .unwrap();
    let mut ann = login(&database, "ann");
    ann.query("USE test; DO 'own'").await.unwrap();
    root.query("DO 'private'; DO 1 + 'private'").await.unwrap();
    for (sql, expected) in [
        ("SELECT * FROM information_schema.top_sql", 1227),
        ("SELECT * FROM information_schema.cluster_top_sql_by_store", 1227),
        ("ADMIN SHOW SLOW RECENT 1", 1227),
        ("SELECT * FROM mysql.slow_log", 1142),
        ("SELECT * FROM performance_schema.events_statements_summary_by_digest", 1142),
        ("TRUNCATE performance_schema.events_statements_summary_by_digest", 1142),
    ] {
        assert_eq!(code(&mut ann, sql).await, expected, "{sql}");
    }
    let tables = [
        "slow_query WHERE query LIKE 'DO%'",
        "cluster_statements_summary_history WHERE stmt_type = 'Do'",
        "statements_summary WHERE query_sample_text = 'DO ''own''' AND exec_count = 1",
    ];
    for expected in [[1, 1, 1], [3, 2, 0]] {
        for (table, expected) in tables.into_iter().zip(expected) {
            let (_, chunks) = ann.query(&format!("SELECT * FROM information_schema.{table}")).await.unwrap();
            assert_eq!(chunks.iter().map(|chunk| chunk.num_rows()).sum::<usize>(), expected, "{table}");
        }
        root.query("GRANT PROCESS ON *.* TO ann").await.unwrap();
    }
}
