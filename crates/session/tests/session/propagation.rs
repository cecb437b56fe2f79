//! What one SQL node has changed applies on the others when its statement returns.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_session::Extensions;
use tidewater_session::extensions::{Plugin, PluginInfo};
use tidewater_txn::TxnConfig;
use tidewater_types::{ErrorCode, SqlError};

use crate::harness::run;
use crate::nodes::{Cluster, calm, must, simulate, values};

#[test]
fn a_global_binding_is_in_effect_everywhere_when_its_statement_returns() {
    const QUERY: &str = "SELECT * FROM test.b WHERE k = 1";
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (a, b) = tokio::join!(cluster.sql(1), cluster.sql(2));
        let (mut on_a, mut on_b) = (a.session(), b.session());
        must(&mut on_a, "CREATE TABLE test.b (k INT, v INT, KEY (k))").await;
        for (change, is_bound) in [
            (
                format!(
                    "CREATE GLOBAL BINDING FOR {QUERY} USING SELECT * FROM test.b IGNORE INDEX (k) WHERE k = 1"
                ),
                "1",
            ),
            (format!("SET BINDING DISABLED FOR {QUERY}"), "0"),
            (format!("SET BINDING ENABLED FOR {QUERY}"), "1"),
            (format!("DROP GLOBAL BINDING FOR {QUERY}"), "0"),
        ] {
            must(&mut on_a, &change).await;
            must(&mut on_b, QUERY).await;
            assert_eq!(values(&mut on_b, "SELECT @@last_plan_from_binding").await, is_bound, "{change}");
        }
        a.database.close().await;
        b.database.close().await;
    });
}

#[test]
fn a_node_sees_a_lock_of_statistics_at_once() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let [mut a, mut b] = [nodes[0].session(), nodes[1].session()];
        must(&mut a, "CREATE TABLE s (n INT); LOCK STATS s").await;
        assert!(values(&mut b, "ANALYZE TABLE s; SHOW WARNINGS").await.contains("skip analyze locked table"));
        for (first, second) in [("UNLOCK", "LOCK"), ("UNLOCK STATS s; LOCK", "UNLOCK")] {
            must(&mut a, &format!("{first} STATS s")).await;
            assert_eq!(values(&mut b, &format!("{second} STATS s; SHOW WARNINGS")).await, "", "{second}");
        }
    });
}

struct Flusher {
    fails: bool,
}

#[async_trait]
impl Plugin for Flusher {
    fn set_enabled(&self, _: bool) {}

    async fn flush(&self) -> Result<(), SqlError> {
        if self.fails { Err(SqlError::new(ErrorCode::UnknownError, "the disk is full")) } else { Ok(()) }
    }
}

#[test]
fn a_flush_that_fails_on_another_node_gives_a_warning() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = |number| {
            cluster.sql_with(
                number,
                TxnConfig::default(),
                |connector| connector,
                move || {
                    let mut extensions = Extensions::default();
                    for (name, fails) in [("sound", false), ("full", number == 2)] {
                        extensions
                            .add_plugin(PluginInfo::new(name, "Audit", "1"), Arc::new(Flusher { fails }));
                    }
                    extensions
                },
            )
        };
        let (a, b) = tokio::join!(node(1), node(2));
        let mut on_a = a.session();
        must(&mut on_a, "FLUSH TIDB PLUGINS sound, full").await;
        assert!(values(&mut on_a, "SHOW WARNINGS").await.ends_with("full: the disk is full"));
        must(&mut on_a, "FLUSH TIDB PLUGINS sound").await;
        assert_eq!(values(&mut on_a, "SHOW WARNINGS").await, "");
        assert!(run(&mut b.session(), "FLUSH TIDB PLUGINS full").await.is_err());
        a.database.close().await;
        b.database.close().await;
    });
}
