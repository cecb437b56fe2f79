//! Branches beside garbage collection, other nodes, other accounts and the clock.

use std::time::Duration;

use tidewater_catalog::internal::Pin;
use tidewater_codec::{Key, StartTs, physical_key};
use tidewater_session::Session;
use tokio::time::sleep;

use crate::harness::{Regions, account, code, open, root, run};
use crate::nodes::{Cluster, calm, must, simulate, values};

const PARENT: &str = "CREATE DATABASE a; CREATE TABLE a.t (id INT PRIMARY KEY, v INT, KEY v (v)); \
    INSERT INTO a.t VALUES (1, 10), (2, 20), (3, 30)";
const BRANCHES: &str = "SELECT schema_name FROM information_schema.branches";

async fn count_keys(cluster: &Cluster, range: std::ops::Range<Key>, ts: Option<StartTs>) -> usize {
    let client = cluster.client();
    let ts = ts.unwrap_or(StartTs(client.current_timestamp().await.unwrap()));
    client.snapshot(ts).scan(range).collect(usize::MAX).await.unwrap().len()
}

async fn warnings(session: &mut Session) -> String {
    values(session, "SHOW WARNINGS").await.replace("Warning 1105 ", "")
}

#[test]
fn garbage_collection_passes_a_branch_and_removes_its_base_after_it() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(1).await;
        let (mut session, services) = (node.session(), node.database.services());
        must(&mut session, PARENT).await;
        must(&mut session, "SET GLOBAL tidb_gc_life_time = '2m'; CREATE TABLE other (n INT)").await;
        must(&mut session, "INSERT INTO other VALUES (1); ANALYZE TABLE a.t").await;
        let range = |database, table| {
            physical_key::table_range(services.schema().table(database, table).unwrap().whole())
        };
        let (base, other) = (range("a", "t"), range("test", "other"));
        let before = Some(StartTs(services.current_ts().await.unwrap()));
        must(&mut session, "CREATE DATABASE b CLONE a; UPDATE b.t SET v = 21 WHERE id = 2").await;
        must(&mut session, "CREATE DATABASE c CLONE b; DELETE FROM b.t; UPDATE other SET n = 2").await;
        must(&mut session, "UPDATE a.t SET v = 0; DELETE FROM a.t WHERE id = 3; DROP INDEX v ON a.t").await;
        let collect = async || {
            sleep(Duration::from_secs(200)).await;
            tidewater_schema::collect_garbage(services).await.unwrap();
        };
        for change in ["DO 0", "DROP DATABASE a; DROP DATABASE b"] {
            must(&mut session, change).await;
            collect().await;
            assert_eq!(values(&mut session, "SELECT * FROM c.t ORDER BY id").await, "1 10 2 21 3 30");
            must(&mut session, "ADMIN CHECK TABLE c.t").await;
        }
        assert_eq!(count_keys(&cluster, other, before).await, 0, "other tables are collected");
        assert_eq!(count_keys(&cluster, base.clone(), before).await, 6);
        let clone_of_the_past = "CREATE DATABASE d CLONE test AS OF TIMESTAMP NOW() - INTERVAL 300 SECOND";
        assert_eq!(code(&mut session, clone_of_the_past).await, 9006);

        must(&mut session, "ALTER DATABASE c DETACH").await;
        collect().await;
        assert_eq!(count_keys(&cluster, base, before).await, 0);
        assert_eq!(count_keys(&cluster, Pin::range(), None).await, 0);
        assert_eq!(values(&mut session, "SELECT * FROM c.t ORDER BY id").await, "1 10 2 21 3 30");
        // Those of `a` and `b` are gone.
        assert_eq!(values(&mut session, "SELECT COUNT(*) FROM mysql.table_stats").await, "1");
        node.database.close().await;
    });
}

#[test]
fn lost_pins_are_restored_before_anything_is_collected() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(1).await;
        let (mut session, services) = (node.session(), node.database.services());
        must(&mut session, PARENT).await;
        must(&mut session, "SET GLOBAL tidb_gc_life_time = '2m'").await;
        must(
            &mut session,
            "CREATE DATABASE b CLONE a; DELETE FROM b.t WHERE id = 1; CREATE DATABASE c CLONE b",
        )
        .await;
        must(&mut session, "UPDATE a.t SET v = 0; DROP INDEX v ON a.t; DROP DATABASE a; DROP DATABASE b")
            .await;
        cluster.client().destroy_range(Pin::range()).await.unwrap();
        assert_eq!(count_keys(&cluster, Pin::range(), None).await, 0);
        for (change, pins) in [("DO 0", 2), ("ALTER DATABASE c DETACH", 0)] {
            must(&mut session, change).await;
            sleep(Duration::from_secs(200)).await;
            tidewater_schema::collect_garbage(services).await.unwrap();
            assert_eq!(count_keys(&cluster, Pin::range(), None).await, pins);
            assert_eq!(
                values(&mut session, "ADMIN CHECK TABLE c.t; SELECT * FROM c.t ORDER BY id").await,
                "2 20 3 30"
            );
        }
        node.database.close().await;
    });
}

#[test]
fn a_reset_waits_for_transactions_and_leaves_no_pins_if_it_fails() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let (mut first, mut second) = (nodes[0].session(), nodes[1].session());
        must(&mut first, PARENT).await;
        let version = nodes[0].database.services().schema().version();
        must(&mut second, "CREATE DATABASE b CLONE a").await;
        assert_eq!(nodes[0].database.services().schema().version(), version + 1);
        must(&mut first, "USE b; BEGIN; DELETE FROM t WHERE id < 3").await;
        assert_eq!(code(&mut second, "SET lock_wait_timeout = 1; ALTER DATABASE b RESET").await, 1205);
        assert_eq!(count_keys(&cluster, Pin::range(), None).await, 2);
        tidewater_schema::collect_garbage(nodes[0].database.services()).await.unwrap();
        assert_eq!(count_keys(&cluster, Pin::range(), None).await, 1);
        must(&mut first, "COMMIT").await;
        assert_eq!(values(&mut second, "SELECT SUM(v) FROM b.t").await, "30");
        must(&mut second, "ALTER DATABASE b RESET").await;
        assert_eq!(values(&mut first, "SELECT SUM(v) FROM t").await, "60");
        for node in nodes {
            node.database.close().await;
        }
    });
}

#[test]
fn a_waiting_reset_keeps_a_later_change_of_the_expiry() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let (mut reader, mut other) = (node.session(), node.session());
        must(&mut other, PARENT).await;
        must(&mut other, "CREATE DATABASE b CLONE a EXPIRE AFTER 1 MINUTE").await;
        must(&mut reader, "BEGIN; SELECT * FROM b.t").await;
        let reset = node.spawn("ALTER DATABASE b RESET");
        sleep(Duration::from_secs(2)).await;
        must(&mut other, "ALTER DATABASE b EXPIRE NEVER").await;
        assert!(!reset.is_finished());
        must(&mut reader, "COMMIT").await;
        reset.await.unwrap().unwrap();
        assert_eq!(values(&mut other, &format!("{BRANCHES} WHERE expire_time IS NULL")).await, "b");
        node.database.close().await;
    });
}

#[test]
fn a_branch_expires_although_its_node_has_stopped() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let first = cluster.sql(1).await;
        let mut session = first.session();
        must(&mut session, PARENT).await;
        for name in ["b", "kept", "detached", "later"] {
            must(&mut session, &format!("CREATE DATABASE {name} CLONE a EXPIRE AFTER 1 MINUTE")).await;
        }
        must(&mut session, "ALTER DATABASE kept EXPIRE NEVER; ALTER DATABASE detached DETACH").await;
        must(&mut session, "ALTER DATABASE later EXPIRE AFTER 2 MINUTE; ALTER DATABASE b RESET").await;
        first.database.close().await;
        let second = cluster.sql(2).await;
        let mut session = second.session();
        for (seconds, left) in [(20, "b kept later"), (50, "kept later"), (60, "kept")] {
            sleep(Duration::from_secs(seconds)).await;
            assert_eq!(values(&mut session, BRANCHES).await, left);
        }
        assert_eq!(code(&mut session, "SELECT * FROM b.t").await, 1049);
        assert_eq!(values(&mut session, "SELECT SUM(v) FROM detached.t").await, "60");
        second.database.close().await;
    });
}

#[tokio::test]
async fn a_clone_requires_privileges_on_both_databases_and_lends_none() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    run(&mut admin, PARENT).await.unwrap();
    let setup = "CREATE TABLE secret (n INT); CREATE VIEW a.leak AS SELECT * FROM test.secret; \
        CREATE USER ann; GRANT CREATE ON test.* TO ann; CREATE DATABASE hidden CLONE a";
    run(&mut admin, setup).await.unwrap();
    let mut ann = account(&database, "ann");
    for grant in ["CREATE ON b.*", "SELECT ON a.t", "SELECT ON a.*", "SHOW VIEW ON a.*", "CREATE VIEW ON b.*"]
    {
        assert_eq!(code(&mut ann, "CREATE DATABASE b CLONE a").await, 1044, "before {grant}");
        run(&mut admin, &format!("GRANT {grant} TO ann")).await.unwrap();
    }
    run(&mut ann, "CREATE DATABASE b CLONE a").await.unwrap();
    assert_eq!(warnings(&mut ann).await, "The definer of 'leak' in the branch is the current user");
    assert_eq!(values(&mut ann, BRANCHES).await, "b");
    for (sql, error) in [
        ("SELECT * FROM b.t", 1142),
        ("DIFF TABLE b.t", 1142),
        ("DIFF DATABASE b", 1044),
        ("ALTER DATABASE b RESET", 1044),
        ("ALTER DATABASE b DETACH", 1044),
        ("ALTER DATABASE b EXPIRE NEVER", 1044),
    ] {
        assert_eq!(code(&mut ann, sql).await, error, "{sql}");
    }
    run(&mut admin, "GRANT SELECT, ALTER ON b.* TO ann").await.unwrap();
    assert_eq!(code(&mut ann, "ALTER DATABASE b EXPIRE AFTER 1 SECOND").await, 1044, "an expiry is a DROP");
    assert_eq!(code(&mut ann, "SELECT * FROM b.leak").await, 1356);
    assert_eq!(code(&mut ann, "DIFF TABLE b.t").await, 0);
    run(&mut admin, "REVOKE SELECT ON a.* FROM ann; REVOKE SELECT ON a.t FROM ann").await.unwrap();
    assert_eq!(code(&mut ann, "DIFF TABLE b.t").await, 1142, "the old rows are the parent's");
    run(&mut admin, "SET GLOBAL read_only = ON").await.unwrap();
    assert_eq!(code(&mut ann, "ALTER DATABASE b DETACH").await, 1290);
    run(&mut ann, "DIFF DATABASE b").await.unwrap();
}

#[tokio::test]
async fn a_clone_requires_a_finalized_upgrade() {
    let database = open(Regions::One).await;
    let (mut session, ddl) = (root(&database), &database.services().ddl);
    ddl.with_meta(|meta| Box::pin(async move { meta.put_bootstrap_version(6) })).await.unwrap();
    let error = run(&mut session, "CREATE DATABASE b CLONE test").await.unwrap_err();
    assert_eq!(error.message, "Branches require cluster version 0.2; run ADMIN FINALIZE UPGRADE");
    run(&mut session, "ADMIN FINALIZE UPGRADE; CREATE DATABASE b CLONE test").await.unwrap();
}
