//! `RECOMMEND MAINTENANCE`: unused indexes and stale statistics.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_accounts::Rights;
use tidewater_analyze::Statistics;
use tidewater_catalog::{CiName, IndexInfo, InfoSchema, TableInfo, quote_identifier};
use tidewater_codec::TimeStamp;
use tidewater_statement::{ResultTable, StatementContext, optional, text, text_type};
use tidewater_stats::StatsProvider;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::candidates::{index_size, is_user_table, qualified};
use crate::recommend::rounded;
use crate::workload::{read_cluster, warn};

/// Statistics are stale if both are reached. The share is below that of automatic ANALYZE, which may be off or late.
const CHANGED_ROWS_MIN: u64 = 200;
const CHANGED_SHARE_MIN: f64 = 0.2;
/// Fewer statements on a table say nothing about its indexes.
const EXECUTIONS_MIN: u64 = 10;

struct Finding<'t> {
    kind: &'static str,
    index: Option<&'t str>,
    reason: String,
    gain: String,
    ratio: f64,
    statement: String,
}

/// What all nodes have recorded. Names are in lower case.
#[derive(Default)]
struct Usage {
    /// By `database.table`.
    tables: BTreeMap<String, TableUsage>,
}

#[derive(Default)]
struct TableUsage {
    /// The count of each summary, after the Unix time of its first execution.
    executions: Vec<(f64, u64)>,
    /// As `table:index`.
    used_indexes: BTreeSet<String>,
}

pub(crate) async fn table(cx: &StatementContext, statistics: &Statistics) -> Result<ResultTable, SqlError> {
    let (usage, schema, mut rows) = (Usage::read(cx).await?, cx.services.schema(), Vec::new());
    for database in schema.databases().map(|database| &database.name) {
        for table in schema.tables(database.lower()) {
            if !is_user_table(database.lower(), table)
                || !cx.privileges.has_table(database.lower(), table.name.lower(), Rights::SELECT)
            {
                continue;
            }
            let name = qualified(database.as_str(), table);
            let optional_indexes =
                table.public_indices().filter(|index| !is_required(&schema, database, table, index));
            let unused = optional_indexes.filter_map(|index| {
                unused_index(statistics, usage.of(database, table)?, &name, table, index)
            });
            rows.extend(stale_statistics(statistics, &name, table).into_iter().chain(unused).map(
                |finding| {
                    vec![
                        text(finding.kind),
                        text(database.as_str()),
                        text(table.name.as_str()),
                        optional(finding.index),
                        text(finding.reason),
                        text(finding.gain),
                        Datum::Double(rounded(finding.ratio)),
                        text(finding.statement),
                    ]
                },
            ));
        }
    }
    let columns = [
        ("kind", text_type()),
        ("database", text_type()),
        ("table", text_type()),
        ("index_name", text_type()),
        ("reason", text_type()),
        ("est_gain", text_type()),
        ("est_ratio", FieldType::double()),
        ("statement", FieldType::string()),
    ];
    Ok(ResultTable::new(&columns, rows))
}

impl Usage {
    /// Index counters are complete but start at zero with their node. Summaries survive a restart but can be evicted.
    async fn read(cx: &StatementContext) -> Result<Self, SqlError> {
        const COUNTERS: &str = "SELECT DISTINCT table_schema, table_name, index_name \
            FROM information_schema.cluster_tidb_index_usage WHERE query_total > 0";
        const SUMMARIES: &str = "SELECT table_names, index_names, SUM(exec_count), UNIX_TIMESTAMP(first_seen) \
            FROM information_schema.cluster_statements_summary_history GROUP BY table_names, index_names, first_seen";
        let mut usage = Self::default();
        let (counters, has_counters) = read_cluster(cx, COUNTERS).await?;
        let (summaries, has_summaries) =
            if has_counters { read_cluster(cx, SUMMARIES).await? } else { (Vec::new(), false) };
        if !has_summaries || !cx.services.variables.is_on("tidewater_recording") {
            warn(
                cx,
                "Unused indexes are not reported while a SQL node is unreachable or tidewater_recording is OFF",
            );
            return Ok(usage);
        }
        for [database, table, index] in counters {
            usage
                .entry(&format!("{database}.{table}"))
                .used_indexes
                .insert(format!("{table}:{index}").to_lowercase());
        }
        for [tables, indexes, executions, first_seen] in summaries {
            for table in tables.split(',') {
                let table = usage.entry(table);
                table.executions.push((first_seen.parse().unwrap_or(0.0), executions.parse().unwrap_or(0)));
                table.used_indexes.extend(indexes.split(',').map(str::to_lowercase));
            }
        }
        Ok(usage)
    }

    fn entry(&mut self, table: &str) -> &mut TableUsage {
        self.tables.entry(table.to_lowercase()).or_default()
    }

    fn of(&self, database: &CiName, table: &TableInfo) -> Option<&TableUsage> {
        self.tables.get(&format!("{}.{}", database.lower(), table.name.lower()))
    }
}

/// Whether a constraint or a feature depends on the index, whatever the counters say.
fn is_required(schema: &InfoSchema, database: &CiName, table: &TableInfo, index: &IndexInfo) -> bool {
    let first = &index.columns[0].name;
    index.unique
        || index.primary
        || index.fulltext.is_some()
        || table.auto_increment_column().is_some_and(|column| column.name == *first)
        || table.ttl.as_ref().is_some_and(|ttl| ttl.column == *first)
        || table.foreign_keys.iter().any(|key| key.columns.contains(first))
        || schema.references_to(database, &table.name).iter().any(|(.., key)| key.ref_columns.contains(first))
}

fn unused_index<'t>(
    statistics: &Statistics,
    usage: &TableUsage,
    name: &str,
    table: &TableInfo,
    index: &'t IndexInfo,
) -> Option<Finding<'t>> {
    // The last schema change may have added the index.
    let changed_secs = (TimeStamp::new(table.update_ts).physical_ms() / 1000) as f64;
    let executions: u64 =
        usage.executions.iter().filter(|(secs, _)| *secs >= changed_secs).map(|(_, count)| count).sum();
    if executions < EXECUTIONS_MIN
        || usage.used_indexes.contains(&format!("{}:{}", table.name.lower(), index.name.lower()))
    {
        return None;
    }
    let keys_per_row = 1 + table.public_indices().count() - usize::from(table.is_common_handle);
    let ratio = 1.0 / keys_per_row as f64;
    let size = index_size(table, &statistics.table_stats(table.id), index.columns.iter().cloned());
    let size =
        size.filter(|bytes| *bytes >= 100_000).map(|bytes| format!(", about {:.1} MB", bytes as f64 / 1e6));
    Some(Finding {
        kind: "unused index",
        index: Some(index.name.as_str()),
        reason: format!(
            "None of {executions} recorded executions on this table read the index. Check infrequent jobs first."
        ),
        gain: format!("{:.0}% fewer keys written per row{}", ratio * 100.0, size.unwrap_or_default()),
        ratio,
        statement: format!("DROP INDEX {} ON {name}", quote_identifier(index.name.as_str(), '`')),
    })
}

fn stale_statistics<'t>(statistics: &Statistics, name: &str, table: &TableInfo) -> Option<Finding<'t>> {
    let (changed, analyzed) = (statistics.modified_rows(table.id.into()), statistics.row_count(table.id));
    let ratio = (changed as f64 / analyzed.unwrap_or(0).max(1) as f64).min(1.0);
    if changed < CHANGED_ROWS_MIN || ratio < CHANGED_SHARE_MIN || statistics.is_locked(table.id.into()) {
        return None;
    }
    let (kind, reason, gain) = match analyzed {
        Some(rows) => (
            "stale statistics",
            format!("{changed} rows were changed since the table was analyzed with {rows} rows."),
            format!("Current estimates for up to {:.0}% of the rows", ratio * 100.0),
        ),
        None => (
            "missing statistics",
            format!("{changed} rows were written, and the table has not been analyzed."),
            "Row estimates from the data instead of defaults".to_owned(),
        ),
    };
    Some(Finding { kind, index: None, reason, gain, ratio, statement: format!("ANALYZE TABLE {name}") })
}
