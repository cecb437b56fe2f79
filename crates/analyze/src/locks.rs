//! LOCK, UNLOCK and DROP STATS. ANALYZE leaves the statistics of a locked table or partition as they are.

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_ddl::StatsScope;
use tidewater_parser::ast::{AlterStats, StatsAction};
use tidewater_statement::StatementContext;
use tidewater_statement::internal::after_commit;
use tidewater_types::{SqlError, Warning, WarningLevel};

use crate::statistics::Statistics;

/// Runs LOCK, UNLOCK or DROP STATS.
pub fn alter_stats<'a>(
    cx: &'a StatementContext,
    statistics: &'a Statistics,
    alter: &'a AlterStats,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        statistics.catch_up_with_locks(&cx.services).await?;
        let schema = cx.services.schema();
        let mut ids = Vec::new();
        let mut as_wanted = Vec::new();
        for name in &alter.tables {
            let database = cx.database_name(name.schema.as_deref())?;
            let privileges = &cx.privileges;
            let table = name.name.as_str();
            privileges.check_table(&database, table, Rights::INSERT, "INSERT")?;
            privileges.check_table(&database, table, Rights::SELECT, "SELECT")?;
            let (database, table) = cx.known_table(&schema, name)?;
            let named = table.named_partitions(alter.partitions.iter().map(|name| name.as_str()))?;
            for partition in
                named.iter().map(|at| table.partitions().get(*at)).chain(named.is_empty().then_some(None))
            {
                let scope = StatsScope { table: table.id, partition: partition.map(|own| own.id) };
                let is_locked = statistics.is_locked(scope);
                if (alter.action == StatsAction::Lock) == is_locked && alter.action != StatsAction::Drop {
                    let partition =
                        partition.map(|own| format!(" partition ({})", own.name)).unwrap_or_default();
                    as_wanted.push(format!("{}.{}{partition}", database.to_lowercase(), table.name.lower()));
                } else {
                    ids.push(lock_id(scope));
                }
            }
        }
        warn_of_skipped(cx, alter.action, as_wanted);
        if ids.is_empty() {
            return Ok(());
        }
        let list = |form: &dyn Fn(&i64) -> String| ids.iter().map(form).collect::<Vec<_>>().join(", ");
        let named = list(&|id| id.to_string());
        let delete = |table: &str| format!("DELETE FROM mysql.{table} WHERE table_id IN ({named})");
        let statements = match alter.action {
            StatsAction::Lock => {
                let rows = list(&|id| format!("({id})"));
                vec![format!("REPLACE INTO mysql.stats_table_locked (table_id) VALUES {rows}")]
            }
            StatsAction::Unlock => vec![delete("stats_table_locked")],
            StatsAction::Drop => vec![delete("table_stats"), delete("partition_stats")],
        };
        let statements = statements.into_iter().map(|sql| (sql, Vec::new())).collect();
        cx.services.change_and_notify(statements, |notices| notices.statistics += 1).await?;
        statistics.reload(&cx.services).await.map_err(after_commit)
    })
}

fn warn_of_skipped(cx: &StatementContext, action: StatsAction, mut tables: Vec<String>) {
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
    cx.warnings.push(Warning { level: WarningLevel::Warning, code: 1105, message });
}

/// That of a partition is negative: after EXCHANGE PARTITION its own id is that of another table.
pub(crate) fn lock_id(scope: StatsScope) -> i64 {
    scope.partition.map_or(scope.table.0, |partition| -partition.0)
}
