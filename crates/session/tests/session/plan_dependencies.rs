//! A cached plan is reused only while what planning has read from the session is unchanged.

use tidewater_session::{Parameter, Session};
use tidewater_types::{Datum, FieldType};

use crate::harness::{Answer, Regions, open, root, run};

const SETUP: &str = "SET time_zone = '+00:00', tidb_enable_non_prepared_plan_cache = ON;
    CREATE TABLE t (id INT PRIMARY KEY, at DATETIME, clock TIME, KEY (at));
    INSERT INTO t VALUES (1, '2024-05-01 10:00:00', '10:00'), (2, '2024-05-02 10:00:00', '10:00');
    CREATE TABLE k (at DATETIME)";

/// 2024-05-01 11:00:00 UTC.
const FIRST_DAY: i64 = 1_714_561_200;
const DAY: i64 = 86_400;

async fn value(session: &mut Session, sql: &str) -> String {
    let Answer::Rows(rows) = run(session, sql).await.unwrap() else { panic!("{sql} returns no rows") };
    rows.concat().join(" ")
}

async fn session_with_tables() -> Session {
    let mut session = root(&open(Regions::One).await);
    run(&mut session, SETUP).await.unwrap();
    session
}

/// Runs a query as text and as a prepared statement, three times after each setting.
async fn check(session: &mut Session, sql: &str, cases: &[(String, &str)]) {
    run(session, &format!("PREPARE s FROM \"{sql}\"")).await.unwrap();
    for form in [sql, "EXECUTE s"] {
        for (setting, expected) in cases {
            run(session, &format!("SET {setting}")).await.unwrap();
            for _ in 0..3 {
                assert_eq!(value(session, form).await, *expected, "{sql} with {setting}");
            }
        }
    }
}

async fn was_cached(session: &mut Session) -> bool {
    value(session, "SELECT @@last_plan_from_cache").await == "1"
}

fn on_day(day: i64) -> String {
    format!("timestamp = {}", FIRST_DAY + day * DAY)
}

#[tokio::test]
async fn a_time_takes_the_date_of_each_execution() {
    let session = &mut session_with_tables().await;
    for (sql, first, second) in [
        ("SELECT NOW() BETWEEN TIME'08:00:00' AND TIME'17:00:00'", "1", "1"),
        ("SELECT id FROM t WHERE at >= TIME'08:00:00' ORDER BY id", "1 2", "2"),
        ("SELECT id FROM t WHERE at > MAKETIME(9, 0, 0) ORDER BY id", "1 2", "2"),
        ("SELECT id FROM t WHERE CAST(clock AS DATETIME) = at", "1", "2"),
        (
            "SELECT id FROM t WHERE at IN (CAST(TIME'10:00:00' AS DATETIME), TIMESTAMP'2000-01-01 00:00:00')",
            "1",
            "2",
        ),
        ("SELECT DATE(TIME'10:00:00')", "2024-05-01", "2024-05-02"),
    ] {
        check(session, sql, &[(on_day(0), first), (on_day(1), second)]).await;
        assert!(was_cached(session).await, "{sql}");
    }
}

#[tokio::test]
async fn a_number_from_the_clock_is_a_date_only_while_it_is_valid() {
    let session = &mut session_with_tables().await;
    // One minute before 11:00:00 is 10:99:00 as a number, and one minute before 11:01:00 is valid.
    let at = |seconds: i64| format!("timestamp = {}", FIRST_DAY + seconds);
    let cases = [(at(60), "2"), (at(0), "2"), (at(-DAY), "1 2"), (at(120), "2")];
    check(session, "SELECT id FROM t WHERE at > NOW() - 100 ORDER BY id", &cases).await;
    assert!(was_cached(session).await);
}

#[tokio::test]
async fn writes_and_stored_programs_store_the_current_date() {
    let session = &mut session_with_tables().await;
    let insert = "INSERT INTO k VALUES (CAST(TIME'10:00:00' AS DATETIME))";
    run(session, &format!("CREATE PROCEDURE p() {insert}")).await.unwrap();
    for day in [0, 0, 0, 1] {
        run(session, &format!("SET {}; {insert}; CALL p()", on_day(day))).await.unwrap();
    }
    let counts = value(session, "SELECT DAY(at), COUNT(*) FROM k GROUP BY 1 ORDER BY 1").await;
    assert_eq!(counts, "1 6 2 2");
}

#[tokio::test]
async fn plans_of_other_days_do_not_fill_the_cache() {
    let session = &mut session_with_tables().await;
    run(session, "PREPARE s FROM \"SELECT DAYOFYEAR(TIME'10:00:00')\"").await.unwrap();
    for day in 0..70 {
        let sql = format!("SET {}; EXECUTE s; EXECUTE s", on_day(day));
        assert_eq!(value(session, &sql).await, (122 + day).to_string());
    }
    assert!(was_cached(session).await);
}

#[tokio::test]
async fn window_functions_read_user_variables_at_each_execution() {
    let session = &mut session_with_tables().await;
    // PREPARE checks the value.
    run(session, "SET @n = 1").await.unwrap();
    let cases = |first, second| [("@n = 1".to_owned(), first), ("@n = 2".to_owned(), second)];
    check(session, "SELECT NTILE(@n) OVER (ORDER BY id) FROM t ORDER BY id", &cases("1 1", "1 2")).await;
    check(session, "SELECT LAG(id, @n) OVER (ORDER BY id) FROM t ORDER BY id", &cases("NULL 1", "NULL NULL"))
        .await;
    check(session, "SELECT NTH_VALUE(id, @n) OVER (ORDER BY id) FROM t ORDER BY id", &cases("1 1", "NULL 2"))
        .await;
    // Its value is not part of the plan here.
    check(session, "SELECT id + @n FROM t ORDER BY id", &cases("2 3", "3 4")).await;
    assert!(was_cached(session).await);
}

#[tokio::test]
async fn indexes_on_expressions_serve_every_connection_collation() {
    let session = &mut session_with_tables().await;
    let create = "CREATE TABLE e (j JSON, d DATE, KEY by_json ((CAST(j->>'$.a' AS SIGNED))),
        KEY by_week ((WEEK(d))), KEY by_day ((d + INTERVAL 1 DAY)))";
    run(session, create).await.unwrap();
    for collation in ["utf8mb4_0900_ai_ci", "utf8mb4_general_ci", "utf8mb4_bin", "utf8mb3_general_ci"] {
        run(session, &format!("SET collation_connection = {collation}")).await.unwrap();
        for (condition, index) in [
            ("CAST(j->>'$.a' AS SIGNED) = 1", "by_json"),
            ("WEEK(d) = 1", "by_week"),
            ("d + INTERVAL 1 DAY = DATE'2024-01-01'", "by_day"),
        ] {
            let plan = value(session, &format!("EXPLAIN SELECT * FROM e WHERE {condition}")).await;
            assert!(plan.contains(index), "{collation}: {plan}");
        }
    }
}

#[tokio::test]
async fn the_declared_type_of_a_null_parameter_does_not_round_other_values() {
    let session = &mut session_with_tables().await;
    run(session, "CREATE TABLE n (id BIGINT); INSERT INTO n VALUES (9007199254740993)").await.unwrap();
    let id = session.prepare("UPDATE n SET id = COALESCE(?, id)").await.unwrap().id;
    for _ in 0..3 {
        let null = Parameter { value: Datum::Null, field_type: FieldType::double() };
        session.execute_prepared(id, vec![null]).await.unwrap();
        assert_eq!(value(session, "SELECT id FROM n").await, "9007199254740993");
    }
}
