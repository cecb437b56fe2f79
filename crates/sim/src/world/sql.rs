//! The SQL nodes of a cluster: the tables before the work begins, and what they hold in the end.

use std::sync::Arc;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{START_LOOK, WORKERS_PER_CLIENT, World};
use crate::Options;
use crate::change_feed::{FIRST_CHANGE_FEED_SEED, Follower};
use crate::check::Finding;
use crate::clock::SimClock;
use crate::features::Features;
use crate::sql::{SqlHost, SqlRun, SqlServer, calm_database, connect, failed_at_end};
use crate::store::Stores;
use crate::workload::SqlTable;

/// The machines of the SQL nodes, switched on.
pub(super) fn nodes(stores: &Arc<Stores>, options: &Options) -> Vec<Arc<SqlHost>> {
    let mut clocks = SmallRng::seed_from_u64(options.seed ^ 0x5c1_c10c);
    let count = if options.workload.is_sql() { options.clients } else { 0 };
    (0..count).map(|number| SqlHost::start(stores.clone(), number, SimClock::new(&mut clocks))).collect()
}

impl World {
    fn sql_run(&self, table: SqlTable) -> SqlRun {
        SqlRun {
            table,
            features: Features::of_cluster(self.stores.seed),
            columnar: self.stores.columnar,
            history: self.history.clone(),
            journal: self.network.journal.clone(),
            schema_changes: self.schema_changes.clone(),
        }
    }

    /// Makes the tables, once a node runs that can.
    pub(super) async fn create_tables(&self, table: SqlTable) {
        let database = loop {
            if let Some((database, _)) = self.sql_nodes.iter().find_map(|host| host.running()) {
                break database;
            }
            sleep(START_LOOK).await;
        };
        let mut session = connect(&database).expect("nobody forbids it");
        if self.stores.seed >= FIRST_CHANGE_FEED_SEED {
            while database.binlog().enable().await.is_err() {
                sleep(START_LOOK).await;
            }
            let follower = Follower::start(self.calm_client(), self.history.clone()).await;
            self.follower.get_or_init(|| follower);
        }
        self.sql_run(table).create_tables(&mut session).await;
        drop((session, database));
        for host in &self.sql_nodes {
            host.restart().await;
        }
        while self.sql_nodes.iter().any(|host| host.running().is_none()) {
            sleep(START_LOOK).await;
        }
    }

    /// Lets clients of the SQL nodes begin to work, and somebody change the schema.
    pub(super) fn sql_workers(&self, options: &Options, table: SqlTable) -> Vec<JoinHandle<()>> {
        let servers = self.sql_nodes.iter().map(|host| host.clone() as Arc<dyn SqlServer>).collect();
        self.sql_run(table).start_clients(servers, WORKERS_PER_CLIENT * self.sql_nodes.len(), options)
    }

    /// Reads the tables in the end, at a newly started node.
    pub(crate) async fn last_read(&self, table: SqlTable) -> Result<(), Finding> {
        let database = calm_database(self.calm_client()).await.map_err(failed_at_end)?;
        let mut session = connect(&database).map_err(failed_at_end)?;
        self.sql_run(table).read_at_end(&mut session).await?;
        if let Some(follower) = self.follower.get() {
            follower.check_binlog(&mut session).await.map_err(|text| Finding { text, keys: Vec::new() })?;
        }
        session.close().await;
        database.close().await;
        Ok(())
    }
}
