//! `RECOMMEND REWRITE`: the parts of a statement that keep it from using an index, and what to write instead.
//!
//! ```text
//! statement ─► conditions: a fix for each suspect ─► sample of the table ─► search: the fixes that shorten the plan
//!          └─► offset: the plan of the first page
//! ```
//!
//! A suspect becomes a cause only if the planner, given its fix, expects to read far fewer rows.

mod conditions;
mod dates;
mod new_index;
mod offset;
mod search;
pub(crate) mod syntax;

use tidewater_accounts::Rights;
use tidewater_executor::begin_long_computation;
use tidewater_statement::error::{from_exec, from_plan};
use tidewater_statement::{ResultTable, Row, StatementContext, optional, text, text_type};
use tidewater_tuning::PlanInput;
use tidewater_types::{Datum, FieldType, SqlError};

use self::conditions::Fix;
use crate::recommend::rounded;
use crate::workload::{self, Sample, elapsed, warn};

/// A new index is proposed only for a condition that at most this share of the rows meets.
const MATCHING_SHARE_MAX: f64 = 0.05;

/// One reason why a statement reads more rows than it needs.
#[derive(Debug, Default)]
struct Cause {
    kind: &'static str,
    database: String,
    table: String,
    column: Option<String>,
    /// The part of the statement.
    expression: String,
    reason: String,
    advice: String,
    /// With the fixes of all its conditions.
    rewritten: Option<String>,
    create_index: Option<String>,
    /// How the result can differ.
    difference: Option<String>,
    rows_before: f64,
    rows_after: f64,
}

pub(crate) async fn table(
    cx: &StatementContext,
    input: &PlanInput<'_>,
    sql: Option<&str>,
    given: &[(String, String)],
) -> Result<ResultTable, SqlError> {
    let start_micros = cx.services.clock.now_micros();
    let (samples, options) = workload::with_values(cx, input, "REWRITE", sql, given).await?;
    let mut rows = Vec::new();
    for sample in &samples {
        cx.interrupt.check().map_err(from_exec)?;
        if elapsed(cx, start_micros) > options.timeout {
            warn(cx, "Not all statements were considered; raise the timeout option");
            break;
        }
        let (query, schema) = (&sample.query, cx.services.schema());
        let mut fixes = Vec::new();
        for mut fix in input.with_context(&schema, |context| conditions::fixes(&context, query)) {
            // A view can show a table that the account may not read.
            if cx.privileges.has_table(&fix.database.to_lowercase(), fix.table.name.lower(), Rights::SELECT)
                && is_selective(cx, &mut fix).await?
            {
                fixes.push(fix);
            }
        }
        begin_long_computation();
        let causes = input.with_context(&schema, |context| {
            search::causes(&context, query, fixes).map(|causes| (causes, offset::cause(&context, query)))
        });
        cx.interrupt.check().map_err(from_exec)?;
        let (causes, offset) = causes.map_err(|error| from_plan(&error))?;
        rows.extend(causes.into_iter().chain(offset).map(|cause| row(cx, sample, cause)));
    }
    let columns = [
        ("cause", text_type()),
        ("database", text_type()),
        ("table", text_type()),
        ("column_name", text_type()),
        ("expression", FieldType::string()),
        ("reason", FieldType::string()),
        ("advice", FieldType::string()),
        ("rewritten_statement", FieldType::string()),
        ("create_index_statement", FieldType::string()),
        ("difference", FieldType::string()),
        ("est_rows_before", FieldType::uint()),
        ("est_rows_after", FieldType::uint()),
        ("schema_name", text_type()),
        ("digest", text_type()),
        ("digest_text", FieldType::string()),
        ("plan_digest", text_type()),
        ("seconds", FieldType::double()),
        ("last_seen", FieldType::datetime(0)),
    ];
    Ok(ResultTable::new(&columns, rows))
}

/// The planner has no statistics on an expression, and would expect any index on it to help.
async fn is_selective(cx: &StatementContext, fix: &mut Fix) -> Result<bool, SqlError> {
    let Some(sql) = &fix.sample_query else { return Ok(true) };
    let mut session = cx.services.system_sql()?;
    let rows = cx.interrupt.interruptible(session.query(sql)).await.map_err(from_exec)?;
    // An expression that fails on a stored value cannot be indexed either.
    fix.share = rows.ok().and_then(|rows| rows.first()?.first()?.parse().ok());
    Ok(fix.share.is_some_and(|share| share <= MATCHING_SHARE_MAX))
}

fn row(cx: &StatementContext, sample: &Sample, cause: Cause) -> Row {
    let query = &sample.query;
    let last_seen = sample.last_micros.map(|micros| cx.eval.time_zone().local_time(micros));
    vec![
        text(cause.kind),
        text(cause.database),
        text(cause.table),
        optional(cause.column.as_deref()),
        text(cause.expression),
        text(cause.reason),
        text(cause.advice),
        optional(cause.rewritten.as_deref()),
        optional(cause.create_index.as_deref()),
        optional(cause.difference.as_deref()),
        Datum::UInt(cause.rows_before.round() as u64),
        Datum::UInt(cause.rows_after.ceil() as u64),
        optional(query.database.as_deref()),
        text(&query.digest),
        text(&query.digest_text),
        optional(sample.plan_digest.as_deref()),
        query.seconds.map_or(Datum::Null, |seconds| Datum::Double(rounded(seconds))),
        last_seen.map_or(Datum::Null, Datum::Time),
    ]
}
