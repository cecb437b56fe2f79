//! Stored programs beside other sessions, other accounts, other nodes and the clock.

use std::time::Duration;

use futures::future::join_all;
use tidewater_session::StatementResult;
use tokio::time::sleep;

use crate::harness::{Regions, account, open, root, run};
use crate::nodes::{Cluster, calm, must, simulate, values};

#[test]
fn triggers_of_many_clients_lose_no_update() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let tables = "CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (0, 0), (1, 0);
            CREATE TABLE total (n INT); INSERT INTO total VALUES (0);
            CREATE TRIGGER counts AFTER UPDATE ON t FOR EACH ROW BEGIN
                DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
                SET @fired = IFNULL(@fired, 0) + 1;
                UPDATE total SET n = n + NEW.n - OLD.n;
            END";
        must(&mut nodes[0].session(), tables).await;
        let clients = (0..6).map(|client| (nodes[client % 2].session(), client / 3));
        let fired = join_all(clients.map(|(mut session, row)| async move {
            for _ in 0..5 {
                must(&mut session, &format!("UPDATE t SET n = n + 1 WHERE id + 0 = {row}")).await;
            }
            values(&mut session, "SELECT @fired").await
        }));
        assert_eq!(fired.await, ["5"; 6]);
        assert_eq!(values(&mut nodes[1].session(), "SELECT t.n, total.n FROM t, total").await, "15 30 15 30");
    });
}

#[test]
fn events_run_once_for_each_of_their_times_whichever_node_is_there() {
    simulate(2, async {
        let cluster = Cluster::new(2, calm()).await;
        let first = cluster.sql(1).await;
        let events = "CREATE TABLE runs (name CHAR(9));
            CREATE EVENT often ON SCHEDULE EVERY 10 SECOND STARTS NOW() + INTERVAL 2 SECOND
                ENDS NOW() + INTERVAL 35 SECOND ON COMPLETION PRESERVE DO INSERT INTO runs VALUES ('often');
            CREATE EVENT once ON SCHEDULE AT NOW() + INTERVAL 20 SECOND DO INSERT INTO runs VALUES ('once')";
        must(&mut first.session(), events).await;
        let second = cluster.sql(2).await;
        sleep(Duration::from_secs(14)).await;
        first.database.close().await;
        sleep(Duration::from_secs(30)).await;
        let mut session = second.session();
        assert_eq!(
            values(&mut session, "SELECT name, COUNT(*) FROM runs GROUP BY 1 ORDER BY 1").await,
            "often 4 once 1"
        );
        assert_eq!(
            values(&mut session, "SELECT event_name, status FROM information_schema.events").await,
            "often DISABLED"
        );
    });
}

#[tokio::test]
async fn the_privileges_of_a_definer_end_with_the_call() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    let programs = "CREATE TABLE secret (n INT); CREATE USER guest; GRANT CREATE ROUTINE ON test.* TO guest;
        CREATE FUNCTION peek() RETURNS INT RETURN (SELECT COUNT(*) FROM secret);
        CREATE FUNCTION spin() RETURNS INT BEGIN
            DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
            INSERT INTO secret VALUES (1); LOOP DO 1; END LOOP; RETURN 1;
        END;
        CREATE PROCEDURE own() SQL SECURITY INVOKER SELECT * FROM secret";
    must(&mut admin, programs).await;
    let mut guest = account(&database, "guest");
    for (sql, code) in [
        ("SELECT peek()", 1370),
        ("DROP FUNCTION peek", 1370),
        ("CREATE DEFINER = root PROCEDURE p() DO 1", 1227),
    ] {
        assert_eq!(run(&mut guest, sql).await.unwrap_err().code, code, "{sql}");
    }
    must(&mut admin, "GRANT EXECUTE ON test.* TO guest").await;
    let (kill, moment) = (format!("KILL QUERY {}", guest.id()), Duration::from_millis(50));
    let (killed, _) = tokio::join!(run(&mut guest, "SELECT spin()"), async {
        sleep(moment).await;
        must(&mut admin, &kill).await
    });
    assert_eq!(killed.unwrap_err().code, 1317);
    assert!(
        tokio::time::timeout(moment, run(&mut guest, "SELECT spin()")).await.is_err(),
        "the future is dropped"
    );
    assert_eq!(run(&mut guest, "CALL own()").await.unwrap_err().code, 1142);
    assert_eq!(values(&mut guest, "SELECT peek(), CURRENT_USER()").await, "0 guest@%");

    let views = "CREATE VIEW shown AS SELECT COUNT(*) n FROM secret; GRANT SELECT ON shown TO guest;
        CREATE SQL SECURITY INVOKER VIEW closed AS SELECT * FROM secret; GRANT SELECT ON closed TO guest";
    must(&mut admin, views).await;
    assert_eq!(values(&mut guest, "SELECT * FROM shown").await, "0");
    for sql in ["SELECT * FROM closed", "SELECT * FROM shown, secret"] {
        assert_eq!(run(&mut guest, sql).await.unwrap_err().code, 1142, "{sql}");
    }
}

#[tokio::test]
async fn a_call_gives_its_result_sets_and_then_its_error() {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, "CREATE PROCEDURE p() BEGIN SELECT 1; SELECT 2, 3; SIGNAL SQLSTATE '45001'; END")
        .await;
    let StatementResult::Rows(mut first) = session.execute("CALL p()").await.unwrap() else {
        panic!("no rows")
    };
    let [Ok(StatementResult::Rows(second)), Err(error)] = &first.take_following()[..] else {
        panic!("other results")
    };
    assert_eq!((second.fields().len(), error.sqlstate()), (2, "45001"));
    assert_eq!(session.query("CALL p()").await.unwrap_err().code, 1644);
}

#[tokio::test]
async fn the_small_result_sets_of_a_call_spill_together() {
    let mut session = root(&open(Regions::One).await);
    let create = "CREATE PROCEDURE p(n INT) WHILE n > 0 DO
        SELECT REPEAT('x', 10000) FROM (SELECT 1 i UNION ALL SELECT 2) two WHERE i <= n % 3;
        SET n = n - 1; END WHILE";
    must(&mut session, create).await;
    must(&mut session, "SET tidb_mem_quota_query = 4 << 20").await;
    let StatementResult::Rows(mut first) = session.execute("CALL p(601)").await.unwrap() else {
        panic!("no rows")
    };
    let mut counts = Vec::new();
    for result in first.take_following() {
        if let StatementResult::Rows(mut rows) = result.unwrap() {
            let (chunks, _) = rows.fetch(10).await.unwrap();
            counts.push(chunks.iter().map(|chunk| chunk.num_rows()).sum::<usize>());
        }
    }
    assert_eq!(counts, (1..=600_usize).rev().map(|n| n % 3).collect::<Vec<_>>());
}
