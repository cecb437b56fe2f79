//! LOCK, UNLOCK and DROP STATS. ANALYZE leaves the statistics of a locked table or partition as they are.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_ddl::StatsScope;
use tidewater_parser::ast::{AlterStats, StatsAction};
use tidewater_types::{SqlError, Warning, WarningLevel};

use crate::database::Database;
use crate::privileges::{Rights, read_rows};
use crate::result::OkResult;
use crate::session::Session;

impl Session {
    pub(crate) async fn alter_stats(&mut self, alter: &AlterStats) -> Result<OkResult, SqlError> {
        let schema = self.env.db.schema();
        let mut ids = Vec::new();
        let mut as_wanted = Vec::new();
        for name in &alter.tables {
            let database = self.env.names().database_name(name.schema.as_deref())?;
            let privileges = self.env.privileges();
            let table = name.name.as_str();
            privileges.check_table(&database, table, Rights::INSERT, "INSERT")?;
            privileges.check_table(&database, table, Rights::SELECT, "SELECT")?;
            let (database, table) = self.env.names().known_table(&schema, name)?;
            let named = table.named_partitions(alter.partitions.iter().map(|name| name.as_str()))?;
            for partition in
                named.iter().map(|at| table.partitions().get(*at)).chain(named.is_empty().then_some(None))
            {
                let scope = StatsScope { table: table.id, partition: partition.map(|own| own.id) };
                let is_locked = self.env.db.has_locked_stats(scope);
                if (alter.action == StatsAction::Lock) == is_locked && alter.action != StatsAction::Drop {
                    let partition =
                        partition.map(|own| format!(" partition ({})", own.name)).unwrap_or_default();
                    as_wanted.push(format!("{}.{}{partition}", database.to_lowercase(), table.name.lower()));
                } else {
                    ids.push(lock_id(scope));
                }
            }
        }
        self.warn_of_skipped(alter.action, as_wanted);
        if ids.is_empty() {
            return Ok(self.env.ok());
        }
        let list = |form: &dyn Fn(&i64) -> String| ids.iter().map(form).collect::<Vec<_>>().join(", ");
        let named = list(&|id| id.to_string());
        let statement = match alter.action {
            StatsAction::Lock => {
                let rows = list(&|id| format!("({id})"));
                format!("REPLACE INTO mysql.stats_table_locked (table_id) VALUES {rows}")
            }
            StatsAction::Unlock => {
                format!("DELETE FROM mysql.stats_table_locked WHERE table_id IN ({named})")
            }
            StatsAction::Drop => ["table_stats", "partition_stats"]
                .map(|table| format!("DELETE FROM mysql.{table} WHERE table_id IN ({named});"))
                .concat(),
        };
        let mut session = self.env.db.internal_session()?;
        session.query(&statement).await?;
        session.close().await;
        let db = Arc::clone(&self.env.db);
        db.notify(|notices| notices.statistics += 1).await?;
        db.load_statistics().await?;
        Ok(self.env.ok())
    }

    fn warn_of_skipped(&self, action: StatsAction, mut tables: Vec<String>) {
        if tables.is_empty() {
            return;
        }
        tables.sort_unstable();
        let (verb, state) = match action {
            StatsAction::Lock => ("locking", "locked"),
            _ => ("unlocking", "unlocked"),
        };
        let what = if tables.len() == 1 { "table" } else { "tables" };
        let message = format!("skip {verb} {state} {what}: {}", tables.join(", "));
        self.env.statement.warnings.push(Warning { level: WarningLevel::Warning, code: 1105, message });
    }
}

impl Database {
    pub(crate) fn has_locked_stats(&self, scope: StatsScope) -> bool {
        self.locked_stats().contains(&lock_id(scope))
    }

    /// Reads which tables keep their statistics.
    pub(crate) async fn load_locked_stats(self: &Arc<Self>) -> Result<(), SqlError> {
        let mut session = self.internal_session()?;
        let rows = read_rows(&mut session, "SELECT table_id FROM mysql.stats_table_locked").await?;
        session.close().await;
        let ids = rows.iter().filter_map(|row| row[0].parse().ok());
        self.set_locked_stats(ids.collect::<BTreeSet<_>>());
        Ok(())
    }
}

/// That of a partition is negative: after EXCHANGE PARTITION its own id is that of another table.
fn lock_id(scope: StatsScope) -> i64 {
    scope.partition.map_or(scope.table.0, |partition| -partition.0)
}
