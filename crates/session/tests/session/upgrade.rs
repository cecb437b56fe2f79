//! The cluster version on SQL nodes, in paused time.

use std::time::Duration;

use tidewater_codec::{IndexId, PhysicalTableId, physical_key};
use tidewater_session::Database;
use tidewater_txn::{TxnKind, TxnOptions};

use crate::harness::{Regions, account, code, open, root, run};
use crate::nodes::{Cluster, calm, simulate, values};

const SHOW: &str = "ADMIN SHOW CLUSTER VERSION";
const FINALIZE: &str = "ADMIN FINALIZE UPGRADE";

/// Leaves the state of a finalization that was interrupted after PD's step.
async fn lower_system_tables(database: &Database) {
    let ddl = &database.services().ddl;
    ddl.with_meta(|meta| Box::pin(async move { meta.put_bootstrap_version(6) })).await.unwrap();
}

#[test]
fn a_starting_node_completes_an_interrupted_finalization() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let first = cluster.sql(1).await.database;
        assert!(!first.may_have_older_nodes(), "a new database starts finalized");
        lower_system_tables(&first).await;
        assert!(values(&mut root(&first), SHOW).await.starts_with("0.1.1 SQL node"));
        assert!(first.may_have_older_nodes());

        let second = cluster.sql(2).await.database;
        assert!(!second.may_have_older_nodes());
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert!(!first.may_have_older_nodes());
    });
}

#[tokio::test]
async fn only_an_administrator_can_finalize() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    run(&mut admin, "CREATE USER ann; GRANT SELECT ON test.* TO ann").await.unwrap();
    lower_system_tables(&database).await;
    for statement in [FINALIZE, SHOW] {
        assert_eq!(code(&mut account(&database, "ann"), statement).await, 8121, "{statement}");
    }
    assert!(values(&mut admin, SHOW).await.starts_with("0.1.1 "));
    assert!(!database.may_have_older_nodes(), "a standalone server has no other nodes");
    run(&mut admin, FINALIZE).await.unwrap();
    assert!(values(&mut admin, SHOW).await.starts_with("0.2 "));
}

#[test]
fn finalization_repairs_expression_indexes() {
    simulate(2, async {
        let cluster = Cluster::new(2, calm()).await;
        let node = cluster.sql(1).await;
        let mut session = node.session();
        let setup = "CREATE TABLE t (id INT PRIMARY KEY, n INT, KEY k ((n + 1))); INSERT INTO t VALUES (1, 1), (2, 2);
            SELECT tidb_table_id FROM information_schema.tables WHERE table_name = 't'";
        let index = physical_key::index_range(
            PhysicalTableId(values(&mut session, setup).await.parse().unwrap()),
            IndexId(1),
        );
        let options = || TxnOptions { kind: TxnKind::Optimistic, ..Default::default() };
        let mut txn = cluster.client().begin(options()).await.unwrap();
        let (old_entry, value) = txn.scan(index.clone()).collect(1).await.unwrap().remove(0);
        txn.rollback().await.unwrap();
        run(&mut session, "UPDATE t SET n = 0 WHERE id = 1").await.unwrap();
        // The row gets an entry for another value of the expression, as if an earlier release had computed it.
        let mut txn = cluster.client().begin(options()).await.unwrap();
        let (entry, _) = txn.scan(index).collect(1).await.unwrap().remove(0);
        txn.delete(entry).unwrap();
        txn.put(old_entry, value).unwrap();
        txn.commit().await.unwrap();
        assert_eq!(code(&mut session, "ADMIN CHECK TABLE t").await, 8003);

        lower_system_tables(&node.database).await;
        run(&mut session, FINALIZE).await.unwrap();
        assert_eq!(values(&mut session, "SELECT @@warning_count").await, "0");
        let query = "ADMIN CHECK TABLE t; SELECT id FROM t FORCE INDEX (k) WHERE n + 1 < 3";
        assert_eq!(values(&mut session, query).await, "1");
    });
}
