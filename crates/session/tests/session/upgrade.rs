//! The cluster version on SQL nodes, in paused time.

use std::time::Duration;

use tidewater_session::Database;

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
