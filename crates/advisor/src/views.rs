//! `RECOMMEND MATERIALIZED VIEW`: views for the aggregates that are computed again and again.
//!
//! A view is proposed only if it can be refreshed incrementally, and if the planner, given the view in a private copy
//! of the schema, answers the statement from it at a fraction of the cost.

mod candidates;

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_codec::TableId;
use tidewater_executor::begin_long_computation;
use tidewater_parser::ast::Statement;
use tidewater_planner::internal::{plan_from_view, readable_views};
use tidewater_planner::{self as planner, Plan, PlanContext};
use tidewater_statement::error::{from_exec, from_plan};
use tidewater_statement::{Planned, ResultTable, Row, StatementContext, text, text_type};
use tidewater_tuning::PlanInput;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::candidates::qualified;
use crate::recommend::rounded;
use crate::workload::{self, Sample, elapsed, warn};

/// A recorded statement with fewer executions is not considered.
const EXECUTIONS_MIN: u64 = 3;
/// The least estimated gain, as a ratio of costs, that pays for keeping a view current.
const SPEEDUP_MIN: f64 = 3.0;
/// The ID of a proposed view. No stored table has it.
const PROPOSED: TableId = TableId(1 << 55);

struct Proposal<'s> {
    /// The current schema with this view.
    schema: InfoSchema,
    database: String,
    table: Arc<TableInfo>,
    select: String,
    rows: f64,
    /// Whether it has a filter with the values of one execution.
    has_values: bool,
    /// The statements that it answers, with the speedup of each.
    statements: Vec<(&'s Sample, f64)>,
}

pub(crate) async fn table(
    cx: &StatementContext,
    input: &PlanInput<'_>,
    sql: Option<&str>,
    given: &[(String, String)],
) -> Result<ResultTable, SqlError> {
    let start_micros = cx.services.clock.now_micros();
    let (samples, options) = workload::with_values(cx, input, "MATERIALIZED VIEW", sql, given).await?;
    let (schema, mut proposals) = (cx.services.schema(), Vec::new());
    begin_long_computation();
    for sample in samples.iter().filter(|own| own.executions.is_none_or(|count| count >= EXECUTIONS_MIN)) {
        cx.interrupt.check().map_err(from_exec)?;
        if elapsed(cx, start_micros) > options.timeout {
            warn(cx, "Not all statements were considered; raise the timeout option");
            break;
        }
        input.with_context(&schema, |context| {
            sample.query.with_context(&context, &schema, |context| {
                consider(cx, context, &schema, sample, &mut proposals)
            })
        });
    }
    cx.interrupt.check().map_err(from_exec)?;
    let columns = [
        ("database", text_type()),
        ("view_name", text_type()),
        ("create_statement", FieldType::string()),
        ("reason", FieldType::string()),
        ("est_rows", FieldType::uint()),
        ("est_speedup", FieldType::double()),
        ("executions", FieldType::uint()),
        ("seconds", FieldType::double()),
        ("digest_text", FieldType::string()),
    ];
    Ok(ResultTable::new(&columns, proposals.iter().map(Proposal::row).collect()))
}

/// Adds a statement to a proposal that serves it, or to a new one.
fn consider<'s>(
    cx: &StatementContext,
    context: &PlanContext<'_>,
    schema: &Arc<InfoSchema>,
    sample: &'s Sample,
    proposals: &mut Vec<Proposal<'s>>,
) -> Option<()> {
    let statement = &sample.query.statement;
    let on_tables = planner::plan(statement, context).ok()?;
    if speedup(statement, &on_tables, &readable_views(&on_tables, context), context).is_some() {
        return None;
    }
    for proposal in &mut *proposals {
        if proposal.try_to_serve(sample, &on_tables, context) {
            return Some(());
        }
    }
    for candidate in candidates::of(statement, context.current_db) {
        if let Some(mut proposal) = Proposal::new(cx, context, schema, candidate, proposals)
            && proposal.try_to_serve(sample, &on_tables, context)
        {
            proposals.push(proposal);
            break;
        }
    }
    Some(())
}

fn speedup(statement: &Statement, on_tables: &Plan, views: &[TableId], cx: &PlanContext<'_>) -> Option<f64> {
    let on_view = plan_from_view(statement, on_tables, views, cx)?;
    Some(on_tables.root.base().cost / on_view.cost()).filter(|ratio| *ratio >= SPEEDUP_MIN)
}

impl<'s> Proposal<'s> {
    fn new(
        cx: &StatementContext,
        context: &PlanContext<'_>,
        schema: &Arc<InfoSchema>,
        candidate: candidates::Candidate,
        earlier: &[Self],
    ) -> Option<Self> {
        let mut rows = 0.0;
        let mut plan = |statement: &Statement| {
            let plan = planner::plan(statement, context).map_err(|error| from_plan(&error))?;
            // The first query is the candidate itself.
            if rows == 0.0 {
                rows = plan.root.rows().max(1.0);
            }
            Ok::<_, SqlError>(Planned::new(plan, Arc::clone(schema)))
        };
        let (view, types) = tidewater_schema::internal::proposed_view(cx, &mut plan, &candidate.select)?;
        let (home, source) = view.sources.first()?;
        let database = schema.database(home.lower())?;
        let is_free = |name: &String| {
            schema.table(home.lower(), name).is_none()
                && !earlier.iter().any(|own| own.table.name.matches(name))
        };
        let stem: String = source.lower().chars().take(48).collect();
        let name = (1..).map(|number| format!("{stem}_summary_{number}")).find(is_free)?;
        let mut table = TableInfo::new(PROPOSED, name.as_str());
        for (at, own) in types.into_iter().enumerate() {
            table.add_column(format!("column_{at}").as_str(), own);
        }
        let (table, mut builder) = (Arc::new(table), InfoSchemaBuilder::from_schema(schema));
        builder.put_table(database.id, Arc::clone(&table)).set_materialized_view(PROPOSED, Some(view));
        Some(Self {
            schema: builder.build(schema.version()),
            database: database.name.as_str().to_owned(),
            table,
            select: candidate.select,
            rows,
            has_values: candidate.has_values,
            statements: Vec::new(),
        })
    }

    fn try_to_serve(&mut self, sample: &'s Sample, on_tables: &Plan, cx: &PlanContext<'_>) -> bool {
        let cx = PlanContext { info_schema: &self.schema, vars: cx.vars.clone(), ..*cx };
        let mut views = readable_views(on_tables, &cx);
        views.retain(|view| *view == PROPOSED);
        let ratio = speedup(&sample.query.statement, on_tables, &views, &cx);
        self.statements.extend(ratio.map(|ratio| (sample, ratio)));
        ratio.is_some()
    }

    fn row(&self) -> Row {
        let ((first, speedup), count) = (self.statements[0], self.statements.len());
        let samples = self.statements.iter().map(|(sample, _)| sample);
        let executions: Option<u64> = samples.clone().map(|sample| sample.executions).sum();
        let seconds: Option<f64> = samples.map(|sample| sample.query.seconds).sum();
        let caveat =
            if self.has_values { " It has only the rows for the values in its WHERE clause." } else { "" };
        let plural = if count == 1 { "" } else { "s" };
        let name = qualified(&self.database, &self.table);
        vec![
            text(&self.database),
            text(self.table.name.as_str()),
            text(format!("CREATE MATERIALIZED VIEW {name} REFRESH FAST AS {}", self.select)),
            text(format!("{count} statement{plural} would be answered from it.{caveat}")),
            Datum::UInt(self.rows.round() as u64),
            Datum::Double(rounded(speedup)),
            executions.map_or(Datum::Null, Datum::UInt),
            seconds.map_or(Datum::Null, |seconds| Datum::Double(rounded(seconds))),
            text(&first.query.digest_text),
        ]
    }
}
