//! ALTER TABLE .. ADD and DROP STATS_EXTENDED. Declarations stand in `mysql.stats_groups`; ANALYZE gathers them.

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::TableInfo;
use tidewater_codec::{ColumnId, TableId};
use tidewater_parser::ast::{AlterExtendedStats, Ident};
use tidewater_statement::error::{sql_error, wrong_object};
use tidewater_statement::{Services, StatementContext};
use tidewater_stats::{ColumnGroup, GroupKind, StatsProvider, TableStats};
use tidewater_types::{ErrorCode, SqlError, Warning, WarningLevel};

use crate::statistics::Statistics;

/// As for indexes.
const GROUPS_MAX: usize = 64;
const COLUMNS_MAX: usize = 16;
const NAME_CHARS_MAX: usize = 64;

/// Runs ALTER TABLE .. ADD or DROP STATS_EXTENDED.
pub fn alter_extended_stats<'a>(
    cx: &'a StatementContext,
    statistics: &'a Statistics,
    alter: &'a AlterExtendedStats,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        let database = cx.database_name(alter.table.schema.as_deref())?;
        cx.privileges.check_table(&database, alter.table.name.as_str(), Rights::ALTER, "ALTER")?;
        let (database, table) = cx.known_table(&cx.services.schema(), &alter.table)?;
        if !table.is_base_table() {
            return Err(wrong_object(format!("'{database}.{}' is not BASE TABLE", table.name)));
        }
        let (id, name, groups) = (table.id, alter.name.lower(), column_groups(&cx.services, table.id).await?);
        // LOAD STATS brings groups without declarations.
        let is_in_use = || statistics.table_stats(id).extended.iter().any(|own| own.group.name == name);
        let exists =
            groups.iter().any(|group| group.name == name) || (alter.definition.is_none() && is_in_use());
        if exists == alter.definition.is_some() {
            let state = if exists { "already exist" } else { "do not exist" };
            let message = format!("extended statistics '{name}' of table '{}' {state}", table.name);
            if !alter.conditional {
                return Err(refusal(message));
            }
            cx.warnings.push(Warning { level: WarningLevel::Note, code: 1105, message });
            return Ok(());
        }
        let mut parameters = vec![Some(name.clone())];
        let sql = match &alter.definition {
            None => {
                format!("DELETE FROM mysql.stats_groups WHERE table_id = {id} AND name = ?")
            }
            Some(_) if cx.vars.by_name("tidb_enable_extended_stats") != "ON" => {
                return Err(refusal("ADD STATS_EXTENDED needs tidb_enable_extended_stats = ON"));
            }
            Some(_) if groups.len() >= GROUPS_MAX => {
                return Err(refusal(format!("a table has at most {GROUPS_MAX} extended statistics")));
            }
            Some(_) if name.chars().count() > NAME_CHARS_MAX => {
                return Err(SqlError::with(ErrorCode::TooLongIdent, &[&name]));
            }
            Some((kind, columns)) => {
                let kind = kind.to_lowercase();
                let ids = serde_json::json!(column_ids(&table, &kind, columns)?);
                parameters.extend([Some(kind), Some(ids.to_string())]);
                format!("INSERT INTO mysql.stats_groups VALUES ({id}, ?, ?, ?)")
            }
        };
        let mut session = cx.services.system_sql()?;
        session.execute(&sql, &parameters).await?;
        // Those in memory may have lost their values to the quota.
        let stored =
            session.query(&format!("SELECT stats FROM mysql.table_stats WHERE table_id = {id}")).await?;
        if let Some(Ok(mut stats)) = stored.first().map(|row| TableStats::from_json(&row[0]))
            && stats.extended.extract_if(.., |own| own.group.name == name).count() > 0
        {
            statistics.store_stats(&cx.services, id, stats).await?;
        }
        Ok(())
    })
}

/// The declarations for a table, by name. Some may name columns that are gone.
pub(crate) async fn column_groups(services: &Services, table: TableId) -> Result<Vec<ColumnGroup>, SqlError> {
    let sql = format!(
        "SELECT name, type, column_ids FROM mysql.stats_groups WHERE table_id = {table} ORDER BY name"
    );
    let rows = services.system_sql()?.query(&sql).await?;
    let group = |row: &Vec<String>| {
        let (kind, columns) = (GroupKind::from_name(&row[1])?, serde_json::from_str(&row[2]).ok()?);
        Some(ColumnGroup { name: row[0].clone(), kind, columns })
    };
    Ok(rows.iter().filter_map(group).collect())
}

fn column_ids(table: &TableInfo, kind: &str, names: &[Ident]) -> Result<Vec<ColumnId>, SqlError> {
    let most = if GroupKind::from_name(kind) == Some(GroupKind::Cardinality) { COLUMNS_MAX } else { 2 };
    if !(2..=most).contains(&names.len()) {
        return Err(refusal(format!("extended statistics take 2 columns, CARDINALITY up to {COLUMNS_MAX}")));
    }
    let mut ids = Vec::new();
    for name in names {
        let unknown = || SqlError::with(ErrorCode::BadFieldError, &[&name.as_str(), &table.name]);
        let id = table.public_column(&name.lower()).ok_or_else(unknown)?.id;
        if ids.contains(&id) {
            return Err(SqlError::with(ErrorCode::DupFieldname, &[&name.as_str()]));
        }
        ids.push(id);
    }
    Ok(ids)
}

fn refusal(message: impl Into<String>) -> SqlError {
    sql_error(ErrorCode::UnknownError, message)
}
