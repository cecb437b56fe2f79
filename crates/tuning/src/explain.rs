//! The results of EXPLAIN, EXPLAIN ANALYZE and TRACE PLAN.

mod format;
mod table_access;
mod traditional;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidewater_analyze::Statistics;
use tidewater_checks::{check_explainable, plan_error};
use tidewater_distsql::{CopStats, CopStepStats};
use tidewater_executor::RuntimeStats;
use tidewater_parser::ast::{Explain, ExplainTarget, Statement, Tuning};
use tidewater_planner::{self as planner, ExplainOptions, PhysicalPlan, PlanContext};
use tidewater_statement::{ResultTable, WarningList, text};
use tidewater_sysvars::SessionVariables;
use tidewater_types::{ErrorCode, SqlError, Warning};

use self::format::Format;
use crate::PlanInput;

/// The output format of one EXPLAIN statement.
#[derive(Clone, Copy)]
pub struct ExplainFormat(Layout);

#[derive(Clone, Copy)]
enum Layout {
    /// One entry per operator.
    Operators(Format),
    /// MySQL's: one row per table.
    Traditional,
}

impl ExplainFormat {
    /// Returns the format that the statement names, or else `explain_format`. An unknown name causes a warning.
    pub fn of(vars: &SessionVariables, warnings: &WarningList, explain: &Explain) -> Self {
        let name = explain.format.as_deref().unwrap_or(vars.by_name("explain_format"));
        if name.eq_ignore_ascii_case("traditional") {
            // That format has no place for measurements, so MySQL's default for EXPLAIN ANALYZE is a tree.
            let is_tree = explain.analyze && explain.format.is_none();
            return Self(if is_tree { Layout::Operators(Format::Tree) } else { Layout::Traditional });
        }
        Self(Layout::Operators(Format::named(name).unwrap_or_else(|| {
            warnings.push(Warning::new(
                ErrorCode::NotSupportedYet,
                format!("Unknown EXPLAIN format '{name}'; using 'row'"),
            ));
            Format::Row
        })))
    }

    /// Whether EXPLAIN ANALYZE in this format needs to run the statement.
    pub fn shows_execution(self) -> bool {
        !matches!(self.0, Layout::Operators(Format::Hint))
    }

    /// Returns the result of EXPLAIN. A connection that has not run a statement has no plan.
    pub fn estimated(self, stats: &Statistics, plan: Option<&PhysicalPlan>) -> ResultTable {
        let Layout::Operators(format) = self.0 else { return traditional::table(stats, plan) };
        let options = ExplainOptions::with_stats(stats);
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
                let rows = plan
                    .into_iter()
                    .flat_map(|plan| planner::explain_with(plan, &options))
                    .map(fields)
                    .collect();
                (&["id", "estRows", format::COST, "task", "access object", "operator info"], rows)
            }
        };
        format.table(names, rows)
    }

    /// Returns the result of EXPLAIN ANALYZE, given the measurements by operator number. `tasks` describes the tasks
    /// of an exchange sender.
    pub fn analyzed(
        self,
        stats: &Statistics,
        plan: &PhysicalPlan,
        measured: &BTreeMap<u32, Arc<RuntimeStats>>,
        cop: &CopStats,
        tasks: &dyn Fn(u32) -> Option<String>,
    ) -> ResultTable {
        let format = if let Layout::Operators(format) = self.0 { format } else { Format::Row };
        let mut summary = where_the_time_went(plan, measured);
        let rows = planner::explain_with(plan, &ExplainOptions::with_stats(stats))
            .into_iter()
            .map(|row| {
                let own = measured.get(&row.plan_id);
                let step = cop.step(row.plan_id);
                let (actual, mut info) = match (own, step) {
                    (Some(own), _) => (own.rows(), own.to_string()),
                    (None, Some(step)) => (step.rows, step_info(&row, &step, cop)),
                    (None, None) => (0, String::new()),
                };
                if let Some(tasks) = tasks(row.plan_id) {
                    info = if info.is_empty() { tasks } else { format!("{info}, {tasks}") };
                }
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
        format.table(&names, rows)
    }
}

/// TRACE PLAN.
pub fn trace_plan(input: &PlanInput<'_>, statement: &Statement) -> Result<ResultTable, SqlError> {
    let planned = input.plan_checked(statement)?;
    check_explainable(&input.session.privileges(), &planned)?;
    let quiet = input.quiet_eval();
    let steps = input
        .with_context(&planned.schema, |cx| planner::trace(statement, &PlanContext { eval: &quiet, ..cx }));
    let steps = steps.map_err(|error| plan_error(input.session, statement, &error))?;
    let rows = steps.iter().flat_map(|step| {
        let names = [step.name].into_iter().chain(std::iter::repeat(""));
        names.zip(step.text.lines()).map(|(name, line)| vec![text(name), text(line)])
    });
    Ok(ResultTable::of_text(&["step", "plan"], rows.collect()))
}

/// The statement whose plan this one shows. Its hints and bindings apply as if it ran.
pub(crate) fn explained(statement: &Statement) -> Option<&Statement> {
    match statement {
        Statement::Explain(Explain { target: ExplainTarget::Statement(inner), .. })
        | Statement::Tuning(Tuning::TracePlan(inner) | Tuning::DumpReplay(inner)) => Some(inner),
        _ => None,
    }
}

pub(crate) fn explained_mut(statement: &mut Statement) -> Option<&mut Statement> {
    match statement {
        Statement::Explain(Explain { target: ExplainTarget::Statement(inner), .. })
        | Statement::Tuning(Tuning::TracePlan(inner) | Tuning::DumpReplay(inner)) => Some(inner),
        _ => None,
    }
}

/// The execution info of an operator that ran in a coprocessor.
fn step_info(row: &planner::ExplainRow, step: &CopStepStats, cop: &CopStats) -> String {
    let engine = if row.task.contains("tiflash") { "tiflash" } else { "tikv" };
    let info = format!("{engine}_task:{{time:{:?}, loops:{}}}, tasks:{}", step.time, step.loops, step.tasks);
    let scan = cop.scan_counts(row.plan_id);
    if scan == Default::default() {
        return info;
    }
    let searches = match scan.index_searches {
        0 => String::new(),
        count => format!(", vector_index_searches:{count}"),
    };
    format!(
        "{info}, tiflash_scan:{{columnar_rows:{}, delta_rows:{}, fallback_rows:{}, skipped_blocks:{}{searches}}}",
        scan.file_rows, scan.delta_rows, scan.fallback_rows, scan.skipped_blocks
    )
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
