//! Joins read little more than the rows that their limits and keys ask for.

use tidewater_session::Session;

use crate::harness::{Answer, Regions, open, root, run};

/// Each table has 2,000 rows. The first half of the posts have children.
const SETUP: &str = "SET cte_max_recursion_depth = 2000; CREATE DATABASE blog; USE blog;
    CREATE TABLE posts (id INT PRIMARY KEY, parent INT, score INT, KEY (parent));
    CREATE TABLE tags (id INT PRIMARY KEY, post INT, name INT, KEY (post));
    INSERT INTO posts WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
    SELECT i, i DIV 2, i % 7 FROM n;
    INSERT INTO tags SELECT id, id, score FROM posts;
    ANALYZE TABLE posts, tags";

async fn rows(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    match run(session, sql).await {
        Ok(Answer::Rows(rows)) => rows,
        Ok(Answer::Ok(_)) => Vec::new(),
        Err(error) => panic!("{sql}: {error}"),
    }
}

/// Returns the first column of a query, whose scans must read only a small part of their tables.
async fn from_few_rows(session: &mut Session, sql: &str) -> Vec<String> {
    let plan = rows(session, &format!("EXPLAIN ANALYZE {sql}")).await;
    let scans = plan.iter().filter(|node| node[0].contains("Scan"));
    let read: usize = scans.map(|node| node[2].parse::<usize>().expect("a number of rows")).sum();
    assert!(read < 500, "{sql} reads {read} rows: {plan:?}");
    rows(session, sql).await.into_iter().map(|mut row| row.swap_remove(0)).collect()
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_limit_ends_the_scans_of_a_join() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    rows(&mut session, SETUP).await;
    for sql in [
        "SELECT * FROM posts p JOIN tags t ON t.post = p.id LIMIT 5",
        "SELECT * FROM posts p JOIN tags t ON t.post = p.id JOIN posts q ON q.id = t.id LIMIT 5",
        "SELECT * FROM posts p WHERE EXISTS (SELECT 1 FROM tags WHERE post = p.id) LIMIT 5",
    ] {
        assert_eq!(from_few_rows(&mut session, sql).await.len(), 5, "{sql}");
    }
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_page_is_read_in_the_order_of_a_key() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    rows(&mut session, SETUP).await;
    let queries = [
        "SELECT DISTINCT p.* FROM posts p JOIN tags t ON t.post = p.id ORDER BY p.id DESC LIMIT 3",
        "SELECT * FROM posts ORDER BY parent DESC, id DESC, score LIMIT 3",
        "SELECT p.*, c.score FROM posts p LEFT JOIN posts c ON c.parent = p.id WHERE c.id IS NULL \
         ORDER BY p.id DESC LIMIT 3",
    ];
    for sql in queries {
        assert_eq!(from_few_rows(&mut session, sql).await, ["2000", "1999", "1998"], "{sql}");
    }
    rows(&mut session, "BEGIN; UPDATE posts SET score = -1 WHERE id = 1999").await;
    for sql in queries {
        let page = rows(&mut session, sql).await;
        let page = Vec::from_iter(page.iter().map(|row| row[..3].join(" ")));
        assert_eq!(page, ["2000 1000 5", "1999 999 -1", "1998 999 3"], "{sql}");
    }
    rows(&mut session, "ROLLBACK").await;
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_join_without_statistics_uses_all_known_columns_of_a_key() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    rows(&mut session, SETUP).await;
    let setup =
        "CREATE TABLE votes (site INT, id INT, post INT, v INT, PRIMARY KEY (site, id), KEY (site, post));
        INSERT INTO votes SELECT 1, id + 10, id, 0 FROM posts";
    rows(&mut session, setup).await;
    let sql =
        "SELECT v.id, v.v FROM posts p JOIN votes v ON v.site = p.score AND v.post = p.parent WHERE p.id = 8";
    assert_eq!(from_few_rows(&mut session, sql).await, ["14"]);
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_lateral_table_that_only_shows_outer_columns_is_joined_by_its_key() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    rows(&mut session, SETUP).await;
    let sql =
        "SELECT s.own FROM posts p LEFT JOIN LATERAL (SELECT *, p.id AS own FROM tags) s ON s.post = p.parent
        WHERE p.id = 8";
    assert_eq!(from_few_rows(&mut session, sql).await, ["8"]);
    database.close().await;
}
