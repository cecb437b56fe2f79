//! The RECOMMEND statements and their results.

use futures::future::BoxFuture;
use serde_json::{Value, json};
use tidewater_parser::ast::Recommend;
use tidewater_statement::error::{from_exec, from_plan, unsupported};
use tidewater_statement::{ResultTable, Row, StatementContext, text, text_type};
use tidewater_stats::{StatsProvider, TableStats};
use tidewater_tuning::{ColumnUse, PlanInput};
use tidewater_types::{Datum, FieldType, SqlError};

use crate::candidates::index_size;
use crate::workload::{self, elapsed, warn};
use crate::{Options, Query, Recommendation, advise, maintenance, rewrite, views};

const IMPACTED_QUERIES_MAX: usize = 3;

/// Runs a RECOMMEND statement.
pub fn recommend<'a>(
    cx: &'a StatementContext,
    input: &'a PlanInput<'_>,
    statement: &'a Recommend,
) -> BoxFuture<'a, Result<ResultTable, SqlError>> {
    Box::pin(async move {
        match statement {
            Recommend::Run { sql, options } => {
                indexes(cx, input, sql.as_deref(), Options::parse(options)?).await
            }
            Recommend::Rewrite { sql, options, .. } => {
                rewrite::table(cx, input, sql.as_deref(), options).await
            }
            Recommend::MaterializedView { sql, options, .. } => {
                views::table(cx, input, sql.as_deref(), options).await
            }
            Recommend::ShowOptions => Ok(Options::default().table()),
            Recommend::Maintenance => maintenance::table(cx, input.session.statistics()).await,
            _ => Err(unsupported("this RECOMMEND statement")),
        }
    })
}

async fn indexes(
    cx: &StatementContext,
    input: &PlanInput<'_>,
    sql: Option<&str>,
    mut options: Options,
) -> Result<ResultTable, SqlError> {
    let start_micros = cx.services.clock.now_micros();
    let queries = match sql {
        Some(sql) => workload::given(cx, input, sql, cx.current_db.as_deref(), &options)?,
        None => workload::recorded(cx, input, &options).await?,
    };
    options.timeout = options.timeout.saturating_sub(elapsed(cx, start_micros));
    let advice = input.with_context(&cx.services.schema(), |context| advise(&context, &queries, &options));
    cx.interrupt.check().map_err(from_exec)?;
    let advice = advice.map_err(|error| from_plan(&error))?;
    if advice.timed_out {
        warn(cx, "The search for indexes is incomplete; raise the timeout option");
    }
    let columns = [
        ("database", text_type()),
        ("table", text_type()),
        ("index_name", text_type()),
        ("index_columns", text_type()),
        ("est_index_size", FieldType::uint()),
        ("reason", FieldType::string()),
        ("top_impacted_query", FieldType::string()),
        ("create_index_statement", FieldType::string()),
        ("est_improvement", FieldType::double()),
        ("est_seconds_saved", FieldType::double()),
    ];
    let statistics = input.session.statistics();
    let rows = advice
        .recommendations
        .iter()
        .map(|found| row(found, &statistics.table_stats(found.index.table.id), &queries));
    Ok(ResultTable::new(&columns, rows.collect()))
}

fn row(found: &Recommendation, stats: &TableStats, queries: &[Query]) -> Row {
    let index = &found.index;
    let impacted = found.queries.iter().take(IMPACTED_QUERIES_MAX).map(|&(position, improvement)| {
        let query = &queries[position];
        json!({ "Query": query.digest_text, "Improvement": rounded(improvement), "Digest": query.digest })
    });
    vec![
        text(&*index.database),
        text(index.table.name.as_str()),
        text(&found.name),
        text(index.column_names().join(",")),
        index_size(&index.table, stats, index.parts()).map_or(Datum::Null, Datum::UInt),
        text(reason(found, stats)),
        text(impacted.collect::<Value>().to_string()),
        text(index.create_statement(&found.name)),
        Datum::Double(rounded(found.improvement)),
        queries[0].seconds.map_or(Datum::Null, |_| Datum::Double(rounded(found.saving))),
    ]
}

fn reason(found: &Recommendation, stats: &TableStats) -> String {
    let role = |offset: &usize, used: &ColumnUse| {
        let roles = [
            (used.equal.contains(offset), "equality"),
            (used.joined.contains(offset), "join"),
            (used.range.contains(offset), "range"),
            (used.alternatives.contains(offset), "OR condition"),
            (used.orders.iter().any(|order| order.contains(offset)), "sorting or grouping"),
            (used.read.contains(offset), "read from the index"),
        ];
        roles.into_iter().enumerate().find_map(|(rank, (applies, role))| applies.then_some((rank, role)))
    };
    let columns = found.index.offsets.iter().zip(found.index.column_names()).filter_map(|(offset, name)| {
        Some(format!("{name} ({})", found.uses.iter().filter_map(|used| role(offset, used)).min()?.1))
    });
    let (columns, count) = (columns.collect::<Vec<_>>().join(", "), found.queries.len());
    let caveat = if stats.pseudo {
        " The table has no statistics; run ANALYZE TABLE for a reliable estimate."
    } else {
        ""
    };
    format!("{count} statement{} would use it for {columns}.{caveat}", if count == 1 { "" } else { "s" })
}

pub(crate) fn rounded(value: f64) -> f64 {
    (value * 1e6).round() / 1e6
}
