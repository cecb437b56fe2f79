//! What the system views read from a node's sessions and jobs.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use tidewater_accounts::Accounts;
use tidewater_codec::TableId;
use tidewater_statement::{Row, text};
use tidewater_sysviews::internal::TransactionRecord;
use tidewater_sysviews::{BackgroundJob, Host, SessionInfo};
use tidewater_types::SqlError;

use crate::database::Database;
use crate::error::from_ddl;

/// Weak, because the database owns the views.
pub(crate) struct ViewsHost(pub(crate) Weak<Database>);

impl ViewsHost {
    fn read<T: Default>(&self, read: impl FnOnce(&Database) -> T) -> T {
        self.0.upgrade().map(|db| read(&db)).unwrap_or_default()
    }
}

#[async_trait]
impl Host for ViewsHost {
    fn sessions(&self) -> Vec<SessionInfo> {
        self.read(|db| {
            let groups = crate::extensions::resource_groups::of(db);
            let describe = |process: &Arc<crate::processes::Process>| {
                let mut info = crate::processes::session_info(process);
                info.resource_group = process.recorder.as_ref().map(|_| process.group.current_group(&groups));
                info
            };
            db.processes.list().iter().map(describe).collect()
        })
    }

    fn transactions(&self) -> Vec<TransactionRecord> {
        self.read(|db| crate::processes::transaction_records(&db.processes))
    }

    fn status(&self, connection: Option<u64>) -> Vec<(String, String)> {
        self.read(|db| {
            crate::status::variables(db, connection.and_then(|id| db.processes.get(id)).as_deref())
        })
    }

    fn node_number(&self, connection: u64) -> Option<u16> {
        self.read(|db| db.processes.node_of(connection))
    }

    fn plan_history(&self) -> Vec<Row> {
        self.read(|db| db.plans.regressions().history_rows())
    }

    fn plan_regressions(&self) -> Vec<Row> {
        self.read(|db| db.plans.regressions().rows())
    }

    fn jobs(&self) -> Vec<BackgroundJob> {
        self.read(|db| db.jobs.status())
    }

    fn plugins(&self) -> Vec<Row> {
        self.read(|db| crate::extensions::plugins::rows(&db.extensions))
    }

    fn extension_variables(&self) -> Vec<Row> {
        self.read(|db| {
            db.extensions
                .variables()
                .map(|variable| vec![text(variable.name()), text(variable.value().as_str())])
                .collect()
        })
    }

    fn accounts(&self) -> Arc<Accounts> {
        self.read(Database::accounts)
    }

    async fn update_times(&self) -> Result<BTreeMap<TableId, i64>, SqlError> {
        let Some(db) = self.0.upgrade() else { return Ok(BTreeMap::new()) };
        db.update_times.of_all_nodes(db.ddl()).await.map_err(from_ddl)
    }
}
