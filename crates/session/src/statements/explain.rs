//! EXPLAIN and EXPLAIN ANALYZE.

mod format;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidewater_distsql::CopStats;
use tidewater_executor::{ExecError, RuntimeStats};
use tidewater_parser::ast::{Explain, ExplainTarget, Statement};
use tidewater_planner::{self as planner, PhysicalPlan};
use tidewater_types::{ErrorCode, SqlError, Warning};

use self::format::Format;
use crate::context::Arguments;
use crate::error::{from_exec, unsupported};

use crate::privileges::Rights;
use crate::result::StatementResult;
use crate::session::Session;

use crate::statements::rows_of;

impl Session {
    pub(crate) async fn run_explain(
        &mut self,
        explain: &Explain,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        let statement = match &explain.target {
            ExplainTarget::Statement(statement) => statement,
            ExplainTarget::Connection(id) => {
                let (plan, format) = (self.plan_of_connection(*id)?, self.explain_format(explain));
                return Ok(self.explained(plan.as_deref(), format));
            }
        };
        let mut context = self.env.statement(&self.transaction, arguments.values);
        if !statement.is_plannable() {
            return Err(unsupported("EXPLAIN of this statement"));
        }
        let writes = !matches!(&**statement, Statement::Query(_));
        context.eval.in_dml = writes;
        if !writes {
            self.transaction.choose_stale_read(&mut self.env).await?;
        }
        let mut planned = self.plan_statement(statement, &context);
        if planned.is_err() && self.choose_as_of(statement).await? {
            planned = self.plan_statement(statement, &context);
        }
        let mut planned = planned?;
        if explain.analyze && !writes {
            let mut first = Some(planned);
            let locked = crate::metadata_locks::plan_and_lock(self, &context, |session, context| {
                first.take().map_or_else(|| session.plan_statement(statement, context), Ok)
            })
            .await;
            planned = locked.map_err(|error| SqlError::from(error))?;
            // The plan runs without a transaction under autocommit, whatever it locks.
            if !self.transaction.locks_reads(&self.env) {
                self.transaction.metadata.early_locks = None;
            }
        }
        crate::access::check_explainable(&self.env.privileges(), &planned)?;
        let format = self.explain_format(explain);
        if explain.analyze && !matches!(format, Format::Hint) {
            return self.explain_analyze(statement, planned, &context, format).await;
        }
        Ok(self.explained(Some(&planned.plan.root), format))
    }

    fn explain_format(&self, explain: &Explain) -> Format {
        let name = explain.format.as_deref().unwrap_or("row");
        Format::named(name).unwrap_or_else(|| {
            self.env.statement.warnings.push(Warning::new(
                ErrorCode::NotSupportedYet,
                format!("EXPLAIN has no format '{name}'; this is 'row'"),
            ));
            Format::Row
        })
    }

    /// The plan of a connection of this node: one's own, or any with the right to see processes.
    fn plan_of_connection(&self, id: u64) -> Result<Option<Arc<PhysicalPlan>>, SqlError> {
        let process =
            self.env.db.processes.get(id).ok_or_else(|| SqlError::with(ErrorCode::NoSuchThread, &[&id]))?;
        if process.info().user != self.env.process.info().user {
            self.env.privileges().check_global(Rights::PROCESS, "PROCESS")?;
        }
        Ok(process.last_plan.lock().clone())
    }

    fn explained(&self, plan: Option<&PhysicalPlan>, format: Format) -> StatementResult {
        let (names, rows): (&[&str], _) = match format {
            Format::Hint => (&["hint"], plan.map(|plan| vec![planner::hints_of(plan)]).into_iter().collect()),
            _ => {
                let fields = |row: planner::ExplainRow| {
                    let [rows, cost] = [row.est_rows, row.est_cost].map(|number| format!("{number:.2}"));
                    let mut info = row.operator_info;
                    if matches!(format, Format::Verbose) && !row.distribution.is_empty() {
                        info = format!("{info}, workers:{}", row.distribution);
                    }
                    vec![row.id, rows, cost, row.task.into(), row.access_object, info]
                };
                let rows = plan.into_iter().flat_map(planner::explain).map(fields).collect();
                (&["id", "estRows", format::COST, "task", "access object", "operator info"], rows)
            }
        };
        StatementResult::Rows(rows_of(self, format.table(names, rows)))
    }

    async fn explain_analyze(
        &mut self,
        statement: &Statement,
        planned: crate::query::Planned,
        context: &crate::context::Statement,
        format: Format,
    ) -> Result<StatementResult, SqlError> {
        let plan: Arc<PhysicalPlan> = Arc::clone(&planned.plan.root);
        let mut stats = BTreeMap::new();
        let mut cop = None;
        if !matches!(statement, Statement::Query(_)) {
            let values = self.env.statement.arguments.clone();
            Box::pin(crate::dml::run(self, statement, Arguments { values, key: None })).await?;
        } else {
            self.transaction.use_up_settings(&self.env, &planned.plan);
            let snapshot =
                self.transaction.read_snapshot(&self.env, crate::query::reads(&planned.plan)).await?;
            self.transaction.check_schema(&self.env, &planned, snapshot.ts()).await?;
            let mut builder = self.builder(&planned.plan, snapshot, &planned.schema, context);
            builder.stats = Some(Arc::default());
            let cop_stats = CopStats::default();
            builder.leaves.read.cop_stats = Some(cop_stats.clone());
            let mut operator = builder.build(&plan).map_err(from_exec)?;
            let run = async {
                operator.open().await?;
                while operator.next().await?.is_some() {}
                operator.close().await;
                Ok::<(), ExecError>(())
            };
            self.env.process.interrupt.interruptible(run).await.and_then(|done| done).map_err(from_exec)?;
            if let Some(collected) = &builder.stats {
                stats = collected.lock().clone();
            }
            cop = Some(cop_stats);
        }
        let mut summary = where_the_time_went(&plan, &stats);
        let rows = planner::explain(&plan)
            .into_iter()
            .map(|row| {
                let own = stats.get(&row.plan_id);
                let step = cop.as_ref().and_then(|cop| cop.step(row.plan_id));
                let (actual, info) = match (own, step) {
                    (Some(own), _) => (own.rows(), own.to_string()),
                    (None, Some(step)) => (
                        step.rows,
                        format!(
                            "tikv_task:{{time:{:?}, loops:{}}}, tasks:{}",
                            step.time, step.loops, step.tasks
                        ),
                    ),
                    (None, None) => (0, String::new()),
                };
                vec![
                    row.id,
                    format!("{:.2}", row.est_rows),
                    format!("{:.2}", row.est_cost),
                    actual.to_string(),
                    row.task.into(),
                    row.access_object,
                    info + &summary.take().unwrap_or_default(),
                    row.operator_info,
                    size(own.map_or(0, |own| own.memory_max())),
                    size(own.map_or(0, |own| own.disk_max())),
                ]
            })
            .collect();
        let names = [
            "id",
            "estRows",
            format::COST,
            "actRows",
            "task",
            "access object",
            "execution info",
            "operator info",
            "memory",
            "disk",
        ];
        Ok(StatementResult::Rows(rows_of(self, format.table(&names, rows))))
    }
}

/// A sentence for the first row, which names the operator that took longest without its children.
fn where_the_time_went(root: &PhysicalPlan, stats: &BTreeMap<u32, Arc<RuntimeStats>>) -> Option<String> {
    let time = |plan: &PhysicalPlan| stats.get(&plan.base().id).map_or(Duration::ZERO, |own| own.time());
    let (mut waiting, mut times) = (vec![root], Vec::new());
    while let Some(plan) = waiting.pop() {
        let first_child = waiting.len();
        waiting.extend(plan.children().into_iter().map(|child| -> &PhysicalPlan { child }));
        times.push((time(plan).saturating_sub(waiting[first_child..].iter().copied().map(time).sum()), plan));
    }
    let total: Duration = times.iter().map(|(own, _)| *own).sum();
    let (longest, plan) = times.into_iter().max_by_key(|(own, _)| *own).filter(|_| !total.is_zero())?;
    let (share, own) = (100.0 * longest.div_duration_f64(total), stats.get(&plan.base().id)?);
    let spilled = if own.disk_max() > 0 { ", which spilled to disk" } else { "" };
    Some(format!(". {share:.0}% of the time went into {}_{}{spilled}", plan.name(), plan.base().id))
}

/// Bytes as TiDB shows them.
fn size(bytes: u64) -> String {
    match [("GB", 30), ("MB", 20), ("KB", 10)].into_iter().find(|(_, shift)| bytes >> shift > 0) {
        Some((unit, shift)) => format!("{:.1} {unit}", bytes as f64 / f64::from(1 << shift)),
        None if bytes > 0 => format!("{bytes} Bytes"),
        None => "N/A".to_owned(),
    }
}
