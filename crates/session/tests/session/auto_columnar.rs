//! Automatic columnar replicas on several SQL nodes, in paused time.

use std::time::Duration;

use tidewater_session::{Session, StatementResult};
use tokio::time::sleep;

use crate::harness::{account, code};
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

const ROWS: usize = 5000;
const STATES: &str = "SELECT table_name, state FROM information_schema.auto_columnar_tables ORDER BY 1";
const REPLICAS: &str = "SELECT table_name FROM information_schema.tiflash_replica ORDER BY 1";

/// Starts two nodes, of which the first owns schema changes, and fills tables with the numbers from 1 to [`ROWS`].
async fn start(tables: &[&str]) -> [Sql; 2] {
    let mut cluster = Cluster::new(1, calm()).await;
    cluster.compute = Some(tokio::runtime::Handle::current());
    let nodes = [cluster.sql(0).await, cluster.sql(1).await];
    let rows = (1..=ROWS).map(|id| format!("({id}, {id})")).collect::<Vec<_>>().join(",");
    for table in tables {
        let create =
            format!("CREATE TABLE {table} (id INT PRIMARY KEY, a INT); INSERT INTO {table} VALUES {rows}");
        must(&mut nodes[0].session(), &format!("{create}; ANALYZE TABLE {table}")).await;
    }
    nodes
}

/// Runs reports that scan 60,000 rows each. Time does not pass while they compute, so a slow client sets their length.
async fn reports(session: &mut Session, tables: &[&str], count: usize, secs: u64) {
    let scans: Vec<_> =
        tables.iter().cycle().take(12).map(|table| format!("(SELECT SUM(a) FROM {table})")).collect();
    let sql = format!("SELECT SQL_NO_CACHE SUM(s) FROM ({}) AS sums (s)", scans.join(" UNION ALL "));
    for _ in 0..count {
        let Ok(StatementResult::Rows(mut rows)) = session.execute(&sql).await else { panic!("{sql} fails") };
        sleep(Duration::from_secs(secs)).await;
        let (chunk, field_type) = (rows.next().await.unwrap().unwrap(), &rows.fields()[0].field_type);
        let sum = crate::harness::text(&chunk.datum(0, 0, field_type), field_type);
        assert_eq!(sum, (6 * ROWS * (ROWS + 1)).to_string());
        assert!(rows.next().await.unwrap().is_none());
    }
}

async fn wait_for(session: &mut Session, query: &str, expected: &str) {
    for _ in 0..20 {
        if values(session, query).await == expected {
            return;
        }
        sleep(Duration::from_secs(5)).await;
    }
    assert_eq!(values(session, query).await, expected);
}

fn actions(table: &str) -> String {
    format!(
        "SELECT action FROM information_schema.auto_columnar_decisions \
         WHERE table_name = '{table}' AND action <> 'WAIT' ORDER BY time"
    )
}

#[test]
fn replicas_appear_unasked_and_yield_to_users() {
    simulate(1, async {
        let tables = ["emptied", "refused", "removed", "taken"];
        let [owner, other] = start(&tables).await;
        let (mut admin, mut reader, mut writer) = (owner.session(), other.session(), owner.session());
        must(&mut admin, "ALTER TABLE refused SET COLUMNAR REPLICA 0").await;
        let definition = values(&mut admin, "SHOW CREATE TABLE taken").await;
        // An open transaction neither delays the replica nor fails because of it.
        must(&mut writer, "BEGIN; UPDATE taken SET a = 0 WHERE id = 1; UPDATE taken SET a = 1 WHERE id = 1")
            .await;
        reports(&mut reader, &tables, 4, 4).await;
        wait_for(&mut admin, STATES, "emptied TRIAL refused DECLINED removed TRIAL taken TRIAL").await;
        assert_eq!(code(&mut writer, "COMMIT").await, 0);
        assert_eq!(values(&mut admin, "SHOW CREATE TABLE taken").await, definition);
        reports(&mut reader, &tables, 1, 0).await;

        must(&mut admin, "CREATE USER u; GRANT SELECT ON taken TO u").await;
        let mut user = account(&owner.database, "u");
        assert_eq!(values(&mut user, STATES).await, "taken TRIAL");
        let decided = "SELECT DISTINCT table_name FROM information_schema.auto_columnar_decisions";
        assert_eq!(values(&mut user, decided).await, "taken");

        for change in [
            "CREATE TABLE copy LIKE taken",
            "ALTER TABLE taken SET COLUMNAR REPLICA 1",
            "ALTER TABLE removed SET COLUMNAR REPLICA 0",
            "ALTER TABLE emptied SET COLUMNAR REPLICA DEFAULT",
            "TRUNCATE emptied",
            "ALTER TABLE emptied ADD b INT",
        ] {
            must(&mut admin, change).await;
        }
        reports(&mut reader, &["refused", "removed", "taken"], 4, 20).await;
        assert_eq!(values(&mut admin, REPLICAS).await, "emptied taken");

        must(&mut reader, "SET GLOBAL tidewater_auto_columnar = OFF").await;
        wait_for(&mut admin, REPLICAS, "taken").await;
        for (table, expected) in
            [("emptied", "BUILD DROP"), ("removed", "BUILD YIELD"), ("taken", "BUILD YIELD")]
        {
            assert_eq!(values(&mut admin, &actions(table)).await, expected, "{table}");
        }
    });
}

#[test]
fn only_a_replica_that_gains_outlasts_its_trial() {
    simulate(1, async {
        let [owner, other] = start(&["fast", "slow"]).await;
        let (mut admin, mut reader) = (owner.session(), other.session());
        must(&mut admin, "SET GLOBAL tidewater_auto_columnar_disk_percent = 0").await;
        reports(&mut reader, &["fast"], 3, 6).await;
        reports(&mut reader, &["slow"], 3, 6).await;
        wait_for(&mut admin, STATES, "fast WAITING slow WAITING").await;
        must(&mut admin, "SET GLOBAL tidewater_auto_columnar_disk_percent = DEFAULT").await;
        reports(&mut reader, &["fast"], 1, 6).await;
        wait_for(&mut admin, STATES, "fast TRIAL slow TRIAL").await;
        reports(&mut reader, &["fast"], 5, 2).await;
        reports(&mut admin, &["slow"], 5, 6).await;
        sleep(Duration::from_secs(560)).await;
        wait_for(&mut admin, STATES, "fast KEPT slow DROPPED").await;
        let gains = "SELECT action, ROUND(gain) FROM information_schema.auto_columnar_decisions \
                     WHERE gain IS NOT NULL ORDER BY table_name";
        assert_eq!(values(&mut reader, gains).await, "KEEP 3 DROP 1");
        reports(&mut reader, &["slow"], 3, 30).await;
        assert_eq!(values(&mut admin, REPLICAS).await, "fast");
    });
}

#[test]
fn no_replica_is_built_before_the_upgrade_is_finalized() {
    simulate(1, async {
        let [owner, _other] = start(&["t"]).await;
        let (mut session, ddl) = (owner.session(), &owner.database.services().ddl);
        ddl.with_meta(|meta| Box::pin(async move { meta.put_bootstrap_version(6) })).await.unwrap();
        reports(&mut session, &["t"], 4, 10).await;
        assert_eq!(values(&mut session, STATES).await, "");
        assert!(values(&mut session, "SHOW WARNINGS").await.contains("the upgrade is not finalized"));
    });
}

#[test]
fn the_disk_budget_holds_while_recording_is_off() {
    simulate(1, async {
        let [owner, _other] = start(&["t"]).await;
        let mut session = owner.session();
        reports(&mut session, &["t"], 4, 4).await;
        wait_for(&mut session, STATES, "t TRIAL").await;
        must(&mut session, "SET GLOBAL tidewater_recording = OFF").await;
        sleep(Duration::from_secs(70)).await;
        assert_eq!(values(&mut session, REPLICAS).await, "t");
        must(&mut session, "SET GLOBAL tidewater_auto_columnar_disk_percent = 0").await;
        wait_for(&mut session, REPLICAS, "").await;
    });
}
