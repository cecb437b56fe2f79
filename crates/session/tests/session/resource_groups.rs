//! Rates, waits and runaway queries in virtual time, in which statements cost requests and keys but no CPU time.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_session::Session;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::harness::{Regions, account, code, open_behind, root};
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

/// One request, which costs half a request unit.
const LOOKUP: &str = "SELECT v FROM t WHERE id = 1";
const PERIOD: Duration = Duration::from_secs(10);

/// Runs a test on two nodes, with a table `t` and an account `u` in a group `g` that has these options.
fn with_group(options: &str, test: impl AsyncFnOnce(&Cluster, [&Sql; 2], &mut Session)) {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (a, b) = (cluster.sql(1).await, cluster.sql(2).await);
        let setup = format!(
            "CREATE TABLE t (id INT PRIMARY KEY, v INT, pad LONGTEXT); INSERT INTO t (id, v) VALUES (1, 1), (2, 2);
             CREATE RESOURCE GROUP g {options}; CREATE USER u RESOURCE GROUP g; GRANT ALL ON test.* TO u"
        );
        let mut admin = a.session();
        must(&mut admin, &setup).await;
        Box::pin(test(&cluster, [&a, &b], &mut admin)).await;
    });
}

/// Returns the lookups per second of clients that each have a node and a pause in milliseconds.
async fn lookup_rate(clients: &[(&Sql, u64)]) -> u64 {
    let (mut tasks, end) = (JoinSet::new(), Instant::now() + PERIOD);
    for &(node, pause_ms) in clients {
        let mut session = account(&node.database, "u");
        tasks.spawn(async move {
            let mut count = 0;
            while Instant::now() < end {
                must(&mut session, LOOKUP).await;
                sleep(Duration::from_millis(pause_ms)).await;
                count += 1;
            }
            count
        });
    }
    tasks.join_all().await.iter().sum::<u64>() / PERIOD.as_secs()
}

#[test]
fn nodes_divide_a_rate_by_demand() {
    with_group("RU_PER_SEC 25", async |_, [a, b], admin| {
        for clients in [&[(a, 0)][..], &[(a, 0), (b, 100)], &[(a, 0), (b, 0), (b, 0)]] {
            let rate = lookup_rate(clients).await;
            assert!((46..=53).contains(&rate), "{} clients: {rate}", clients.len());
        }
        b.plug(false);
        sleep(Duration::from_secs(4)).await;
        assert!((46..=53).contains(&lookup_rate(&[(a, 0)]).await));
        must(admin, "ALTER RESOURCE GROUP g BURSTABLE").await;
        assert!(lookup_rate(&[(a, 8)]).await > 70);
    });
}

#[test]
fn a_wait_ends_by_timeout_kill_or_a_new_rate() {
    with_group("RU_PER_SEC 1", async |_, [_, b], admin| {
        let mut user = account(&b.database, "u");
        must(&mut user, "UPDATE t SET pad = REPEAT('x', 500000) WHERE id = 2").await;
        assert_eq!(code(&mut user, LOOKUP).await, 8252);
        assert_eq!(code(&mut user, "ROLLBACK").await, 0);
        let usage = "SELECT rejected, wait_seconds >= 30, write_ru > 480
            FROM information_schema.resource_group_usage WHERE name = 'g'";
        assert_eq!(values(&mut b.session(), usage).await, "1 1 1");
        let kill = format!("KILL QUERY {}", user.id());
        for (remedy, expected) in [(kill.as_str(), 1317), ("ALTER RESOURCE GROUP g RU_PER_SEC UNLIMITED", 0)]
        {
            let help = async {
                sleep(Duration::from_secs(1)).await;
                must(admin, remedy).await
            };
            assert_eq!(tokio::join!(code(&mut user, LOOKUP), help).0, expected);
        }
    });
}

#[test]
fn a_procedure_waits_while_it_runs() {
    with_group("RU_PER_SEC 10", async |_, [a, _], admin| {
        let procedure = "CREATE PROCEDURE p(n INT)
            WHILE n > 0 DO SELECT n - v INTO n FROM t WHERE id = 1; END WHILE";
        must(admin, procedure).await;
        let started = Instant::now();
        must(&mut account(&a.database, "u"), "CALL p(100)").await;
        assert!((4..7).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
    });
}

#[test]
fn a_runaway_query_is_quarantined_on_all_nodes_until_its_watch_ends() {
    let limit = "QUERY_LIMIT (EXEC_ELAPSED '2s' ACTION KILL WATCH SIMILAR DURATION '20s')";
    with_group(limit, async |cluster, [a, b], admin| {
        must(admin, "BEGIN; UPDATE t SET v = 0 WHERE id = 1").await;
        let started = Instant::now();
        assert_eq!(code(&mut account(&a.database, "u"), "UPDATE t SET v = 5 WHERE id = 1").await, 8253);
        assert_eq!(started.elapsed().as_secs(), 2);
        sleep(Duration::from_secs(2)).await;
        let similar = "UPDATE t SET v = 6 WHERE id = 2";
        for node in [a, b, &cluster.sql(3).await] {
            assert_eq!(code(&mut account(&node.database, "u"), similar).await, 8254);
        }
        assert_eq!(code(&mut b.session(), similar).await, 0);
        sleep(Duration::from_secs(20)).await;
        assert_eq!(code(&mut account(&b.database, "u"), similar).await, 0);
    });
}

#[test]
fn leaving_a_group_needs_a_privilege() {
    with_group("PRIORITY LOW", async |_, [_, b], admin| {
        let mut user = account(&b.database, "u");
        let hinted = "SELECT /*+ RESOURCE_GROUP(default) */ CURRENT_RESOURCE_GROUP()";
        for sql in [
            "SET RESOURCE GROUP default",
            "ALTER USER CURRENT_USER RESOURCE GROUP default",
            "ALTER RESOURCE GROUP g PRIORITY HIGH",
            "QUERY WATCH REMOVE 1",
            "SELECT * FROM information_schema.runaway_watches",
            "SELECT * FROM information_schema.resource_group_usage",
        ] {
            assert_eq!(code(&mut user, sql).await, 1227, "{sql}");
        }
        assert_eq!(values(&mut user, hinted).await, "g");
        must(admin, "SET GLOBAL tidb_resource_control_strict_mode = OFF").await;
        assert_eq!(values(&mut user, hinted).await, "default");
        must(
            admin,
            "SET GLOBAL tidb_resource_control_strict_mode = ON; GRANT RESOURCE_GROUP_USER ON *.* TO u",
        )
        .await;
        assert_eq!(
            values(&mut user, "SET RESOURCE GROUP default; SELECT CURRENT_RESOURCE_GROUP()").await,
            "default"
        );
        user.reset().await.unwrap();
        assert_eq!(values(&mut user, "SELECT CURRENT_RESOURCE_GROUP()").await, "g");
    });
}

#[test]
fn a_backfill_waits_for_the_background_group() {
    with_group("PRIORITY LOW", async |_, [a, _], admin| {
        // The only batch of the first change leaves a debt, for which the second waits.
        let setup = "ALTER RESOURCE GROUP tidewater_background RU_PER_SEC 1;
            UPDATE t SET pad = REPEAT('x', 50000); ALTER TABLE t MODIFY v VARCHAR(9)";
        must(admin, setup).await;
        let job = a.spawn("ALTER TABLE t ADD UNIQUE (v)");
        sleep(PERIOD).await;
        assert!(!job.is_finished());
        must(admin, "SET GLOBAL tidb_enable_resource_control = OFF").await;
        timeout(PERIOD, job).await.unwrap().unwrap().unwrap();
        must(admin, "ADMIN CHECK TABLE t").await;
    });
}

#[test]
fn an_xa_branch_is_charged_and_only_its_start_waits() {
    with_group("RU_PER_SEC 1", async |_, [a, _], _| {
        let user = &mut account(&a.database, "u");
        must(user, "XA START 'x'; UPDATE t SET pad = REPEAT('x', 500000) WHERE id = 2; XA END 'x'").await;
        timeout(PERIOD, must(user, "XA PREPARE 'x'; XA COMMIT 'x'")).await.unwrap();
        assert_eq!(code(user, "XA START 'y'").await, 8252);
    });
}

/// Records the ranks at which governed statements send their requests.
struct RankLog<T: ?Sized>(Arc<T>, Arc<Mutex<Vec<u8>>>);

#[async_trait]
impl StoreConnector for RankLog<dyn StoreConnector> {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(RankLog(self.0.connect(address).await?, self.1.clone())))
    }
}

#[async_trait]
impl StoreService for RankLog<dyn StoreService> {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let class = tidewater_meter::current_governor().map(|governor| governor.class());
        self.1.lock().unwrap().extend(class.filter(|class| !class.is_background).map(|class| class.rank));
        self.0.call(request).await
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn cooldown_demotes_a_runaway_query_and_its_repetitions_only() {
    let log = Arc::<Mutex<Vec<u8>>>::default();
    let wrap = |inner| Arc::new(RankLog(inner, log.clone())) as Arc<dyn StoreConnector>;
    let session = &mut root(&open_behind(Regions::One, Default::default(), None, wrap).await);
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1);
        CREATE PROCEDURE p(n INT) WHILE n > 0 DO SELECT n - v INTO n FROM t WHERE id = 1; END WHILE;
        ALTER RESOURCE GROUP default QUERY_LIMIT (PROCESSED_KEYS 20 ACTION COOLDOWN WATCH EXACT)";
    must(session, setup).await;
    let (medium, lowest) = (4, 0);
    for (sql, expected) in
        [("CALL p(60)", &[medium, lowest][..]), ("CALL p(60)", &[lowest]), ("CALL p(3)", &[medium])]
    {
        must(session, sql).await;
        let mut ranks = std::mem::take(&mut *log.lock().unwrap());
        ranks.dedup();
        assert_eq!(ranks, expected, "{sql}");
    }
}
