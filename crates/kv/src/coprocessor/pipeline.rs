//! From a DAG request to operators.

use std::sync::Arc;

use tidewater_chunk::arrow_type;
use tidewater_codec::TimeStamp;
use tidewater_columnar::replica::FLAG_ANY_ORDER;
use tidewater_executor::{
    BoxedOperator, ExecContext, KeyFilter, KillFlag, MemoryTracker, RuntimeFilter, RuntimeStats, build_step,
    instrument,
};
use tidewater_expr::internal::FLAG_MARKS_PASSES;
use tidewater_expr::{AggregateCall, EvalContext, Expr, pushdown};
use tidewater_plan::{CopOp, SampleSpec, SortItem};
use tidewater_proto::tipb;
use tidewater_types::internal::without_pass_marks;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tidewater_types::{EvalType, FieldType, SqlMode, TimeZone};

use super::CoprocessorError;
use super::loose_scan::LooseScan;
use super::outputs::{Leaf, Outputs};
use super::scan::{Demand, Scan, SharedSource};
use crate::mvcc::Direction;

/// `DagRequest.flags`.
const FLAG_IGNORE_TRUNCATE: u64 = 1;
const FLAG_TRUNCATE_AS_WARNING: u64 = 2;
const FLAG_IN_INSERT: u64 = 8;
const FLAG_IN_UPDATE_OR_DELETE: u64 = 16;

/// The first chunk of short rows without a limit, so that a small range is read in one step.
const SHORT_ROWS_FIRST: usize = 128;
/// Characters of a string in a short row.
const SHORT_LENGTH_MAX: i32 = 1024;

/// The operators of a request.
pub(super) struct Pipeline {
    pub(super) root: BoxedOperator,
    pub(super) ctx: ExecContext,
    /// Types of the columns that are answered.
    pub(super) schema: Vec<FieldType>,
    /// Which columns of the root these are; `None`: all, in order.
    pub(super) output: Option<Vec<usize>>,
    /// Each input row is done with when it was passed on: the pipeline may stop anywhere.
    pub(super) is_streaming: bool,
    pub(super) limit: Option<u64>,
    /// Per executor, when execution summaries are wanted.
    pub(super) stats: Vec<(String, Arc<RuntimeStats>)>,
}

/// What the request's scan looks like, before anything is read.
pub(super) struct Layout {
    pub(super) direction: Direction,
    pub(super) int_handles: bool,
    leaf: Leaf,
}

/// The statement's surroundings, as far as the request tells them.
pub(super) fn context(
    dag: &tipb::DagRequest,
    read_ts: TimeStamp,
    memory: MemoryTracker,
) -> Result<ExecContext, CoprocessorError> {
    let time_zone = if dag.time_zone_name.is_empty() {
        let seconds = i32::try_from(dag.time_zone_offset)
            .map_err(|_| CoprocessorError::invalid("invalid time zone offset"))?;
        TimeZone::fixed(seconds)
    } else {
        TimeZone::parse(&dag.time_zone_name).map_err(|error| CoprocessorError::invalid(error.to_string()))?
    };
    // Others do not tell what NOW() is; their transaction began a little before.
    let now_micros = if dag.now_micros != 0 { dag.now_micros } else { begun_micros(read_ts) };
    let mut eval = EvalContext::new(now_micros);
    eval.time_zone =
        if dag.flags & FLAG_MARKS_PASSES != 0 { time_zone } else { without_pass_marks(time_zone) };
    eval.sql_mode = sql_mode(dag);
    eval.in_dml = dag.flags & (FLAG_IN_INSERT | FLAG_IN_UPDATE_OR_DELETE) != 0;
    eval.ignore_errors = dag.flags & (FLAG_IGNORE_TRUNCATE | FLAG_TRUNCATE_AS_WARNING) != 0;
    if let Some(increment) = dag.div_precision_increment {
        eval.div_precision_increment = u8::try_from(increment).unwrap_or(u8::MAX);
    }
    if dag.max_allowed_packet > 0 {
        eval.max_allowed_packet = usize::try_from(dag.max_allowed_packet).unwrap_or(usize::MAX);
    }
    Ok(ExecContext::new(eval, memory, KillFlag::new()))
}

/// The time in a timestamp. The greatest of all stands for whatever is there.
fn begun_micros(read_ts: TimeStamp) -> i64 {
    i64::try_from(read_ts.physical_ms()).unwrap_or(0).saturating_mul(1000)
}

/// TiDB counts the modes from STRICT_TRANS_TABLES to ERROR_FOR_DIVISION_BY_ZERO a bit higher than MySQL.
fn sql_mode(dag: &tipb::DagRequest) -> SqlMode {
    if dag.own_dialect {
        return SqlMode::from_bits_truncate(dag.sql_mode);
    }
    let low = SqlMode::STRICT_TRANS_TABLES.bits() - 1;
    let strict = SqlMode::TRADITIONAL.bits() - SqlMode::STRICT_TRANS_TABLES.bits();
    SqlMode::from_bits_truncate(dag.sql_mode & low | dag.sql_mode >> 1 & strict)
}

impl Layout {
    /// Takes the description of the scan out of the request.
    pub(super) fn parse(dag: &mut tipb::DagRequest) -> Result<Layout, CoprocessorError> {
        let first = dag.executors.first_mut().ok_or_else(|| CoprocessorError::invalid("no executors"))?;
        let direction = |desc| if desc { Direction::Backward } else { Direction::Forward };
        match (known_type(first), first.tbl_scan.take(), first.idx_scan.take()) {
            (Some(tipb::ExecType::TypeTableScan), Some(scan), _) => Ok(Layout {
                direction: direction(scan.desc),
                int_handles: scan.primary_column_ids.is_empty(),
                leaf: Leaf::Table(scan),
            }),
            (Some(tipb::ExecType::TypeIndexScan), _, Some(scan)) => {
                Ok(Layout { direction: direction(scan.desc), int_handles: false, leaf: Leaf::Index(scan) })
            }
            _ => Err(CoprocessorError::invalid(format!("a pipeline cannot begin with {}", kind(first)))),
        }
    }

    pub(super) fn build(
        self,
        mut ctx: ExecContext,
        dag: &tipb::DagRequest,
        source: SharedSource,
        page_rows: u64,
    ) -> Result<Pipeline, CoprocessorError> {
        let shortcuts = source.lock().view().shortcuts;
        let is_index = matches!(self.leaf, Leaf::Index(_));
        let mut outputs = Outputs::new(self.leaf, ctx.eval.time_zone.clone())?;
        // A projection that only picks columns of an index is done by decoding only these. Runtime filters
        // refer to the columns below the plan's own steps, which have IDs, so such a step must then stay separate.
        let has_filters = dag.executors[0].selection.is_some();
        let picked = dag
            .executors
            .get(1)
            .filter(|above| is_index && (above.executor_id.is_empty() || !has_filters))
            .map(picked_columns)
            .transpose()?
            .flatten();
        let skip = if picked.is_some_and(|picked| outputs.pick(picked)) { 2 } else { 1 };
        let positions = is_index.then(|| outputs.ordered_positions());
        let schema: Vec<_> = (0..outputs.count()).map(|output| outputs.field_type(output).clone()).collect();
        let mut steps = dag.executors[skip..].iter().map(parse_step).collect::<Result<Vec<_>, _>>()?;
        if let (Some(CopOp::Aggregation { group_by, aggregates, .. }), Some(positions)) =
            (steps.first(), &positions)
            && shortcuts.has(Shortcut::LooseScans)
            && let Some(loose) = LooseScan::below(group_by, aggregates, positions)
        {
            source.lock().scan_loosely(loose);
        }
        let limit = steps.iter().filter_map(limit_of).min();
        let is_streaming = !steps.iter().any(|step| {
            matches!(step, CopOp::TopN { .. } | CopOp::Aggregation { .. } | CopOp::Sample { .. })
        });
        if limit.is_none() && page_rows >= SHORT_ROWS_FIRST as u64 && schema.iter().all(is_short) {
            ctx.initial_chunk_rows = SHORT_ROWS_FIRST;
        }
        let mut demand = demand(&dag.executors[0], &mut steps, &schema, &ctx.eval, shortcuts)?;
        demand.is_unordered = dag.flags & FLAG_ANY_ORDER != 0 && !steps.iter().any(needs_order);
        demand.nearest = super::source::Nearest::of(dag.flags, &steps, &ctx.eval).map(Arc::new);
        if shortcuts.has(Shortcut::ScanFilters) {
            demand.top = super::source::TopRows::of(&steps);
            demand.extremes = super::source::Extremes::of(&steps);
        }
        let mut root: BoxedOperator = Box::new(Scan::new(&ctx, source, outputs, schema, demand));
        let mut stats = Vec::new();
        let steps = std::iter::repeat_with(|| None).take(skip).chain(steps.into_iter().map(Some));
        for (executor, step) in dag.executors.iter().zip(steps) {
            if let Some(step) = step.filter(|step| !matches!(step, CopOp::Selection(left) if left.is_empty()))
            {
                check_columns(&step, root.schema())?;
                root = build_step(&ctx, root, step)?;
            }
            if dag.collect_execution_summaries {
                let own = Arc::new(RuntimeStats::default());
                root = instrument(root, Arc::clone(&own));
                stats.push((executor.executor_id.clone(), own));
            }
        }
        let mut pipeline =
            Pipeline { root, ctx, schema: Vec::new(), output: None, is_streaming, limit, stats };
        pipeline.choose_output(&dag.output_offsets)?;
        Ok(pipeline)
    }
}

/// Moves into the scan what it can do for the steps above it.
fn demand(
    scan: &tipb::Executor,
    steps: &mut [CopOp],
    schema: &[FieldType],
    eval: &EvalContext,
    shortcuts: Shortcuts,
) -> Result<Demand, CoprocessorError> {
    let mut demand = Demand {
        limit: steps.first().and_then(limit_of),
        may_end_early: steps.iter().any(|step| limit_of(step).is_some()),
        ..Demand::default()
    };
    // Runtime filters are hints, so one that this version does not understand is left out.
    for filter in scan.selection.iter().flat_map(|filters| &filters.conditions) {
        if let [Expr::Column(column)] = &parse_exprs(&filter.children)?[..]
            && schema.get(column.index).is_some_and(|own| arrow_type(own).is_integer())
            && let Some(keys) = KeyFilter::decode(filter.val.clone())
        {
            demand.filter.add_keys(column.index, RuntimeFilter::new(keys));
        }
    }
    if let Some(first @ CopOp::Selection(_)) = steps.first() {
        check_columns(first, schema)?;
    }
    if let Some(CopOp::Selection(conditions)) = steps.first_mut()
        && shortcuts.has(Shortcut::ScanFilters)
    {
        demand.filter.take_over(conditions, eval);
    }
    let selections = steps.iter().take_while(|step| matches!(step, CopOp::Selection(_))).count();
    if let Some(CopOp::Projection(_) | CopOp::Aggregation { .. }) = steps.get(selections) {
        demand.unread = (0..schema.len()).collect();
        for expr in steps[..=selections].iter().flat_map(exprs_of) {
            expr.columns(&mut |column| demand.unread.retain(|output| *output != column.index));
        }
    }
    Ok(demand)
}

fn needs_order(step: &CopOp) -> bool {
    matches!(step, CopOp::Aggregation { streamed: true, group_by, .. } if !group_by.is_empty())
}

fn limit_of(step: &CopOp) -> Option<u64> {
    if let CopOp::Limit(limit) = step { Some(*limit) } else { None }
}

fn is_short(column: &FieldType) -> bool {
    !matches!(column.eval_type(), EvalType::String | EvalType::Json)
        || (1..=SHORT_LENGTH_MAX).contains(&column.length)
}

/// The executor's type, if it is one we have heard of.
fn known_type(executor: &tipb::Executor) -> Option<tipb::ExecType> {
    tipb::ExecType::try_from(executor.tp).ok()
}

/// The executor's type for messages.
fn kind(executor: &tipb::Executor) -> String {
    match known_type(executor) {
        Some(tp) => format!("{} ({tp:?})", executor.tp),
        None => executor.tp.to_string(),
    }
}

/// The columns of a projection of nothing but columns.
fn picked_columns(executor: &tipb::Executor) -> Result<Option<Vec<usize>>, CoprocessorError> {
    let (tipb::ExecType::TypeProjection, Some(projection)) = (executor.tp(), &executor.projection) else {
        return Ok(None);
    };
    let exprs = parse_exprs(&projection.exprs)?;
    Ok(exprs
        .iter()
        .map(|expr| if let Expr::Column(column) = expr { Some(column.index) } else { None })
        .collect())
}

fn parse_step(executor: &tipb::Executor) -> Result<CopOp, CoprocessorError> {
    let missing = || CoprocessorError::invalid(format!("executor {} has no definition", kind(executor)));
    let tp = known_type(executor)
        .ok_or_else(|| CoprocessorError::invalid(format!("unsupported executor {}", kind(executor))))?;
    Ok(match tp {
        tipb::ExecType::TypeSelection => {
            CopOp::Selection(parse_exprs(&executor.selection.as_ref().ok_or_else(missing)?.conditions)?)
        }
        tipb::ExecType::TypeProjection => {
            CopOp::Projection(parse_exprs(&executor.projection.as_ref().ok_or_else(missing)?.exprs)?)
        }
        tipb::ExecType::TypeLimit => CopOp::Limit(executor.limit.as_ref().ok_or_else(missing)?.limit),
        tipb::ExecType::TypeSample => {
            let sample = executor.sample.as_ref().ok_or_else(missing)?;
            let indices =
                sample.indices.iter().map(|index| index.columns.iter().map(|at| *at as usize).collect());
            let spec = SampleSpec {
                indices: indices.collect(),
                rows_max: sample.rows_max as usize,
                rate: sample.rate,
            };
            CopOp::Sample { spec, seed: sample.seed }
        }
        tipb::ExecType::TypeTopN => {
            let top_n = executor.top_n.as_ref().ok_or_else(missing)?;
            let mut by = Vec::with_capacity(top_n.order_by.len());
            for item in &top_n.order_by {
                by.push(SortItem {
                    expr: parse_expr(item.expr.as_ref().ok_or_else(missing)?)?,
                    desc: item.desc,
                });
            }
            CopOp::TopN { by, limit: top_n.limit }
        }
        tipb::ExecType::TypeAggregation | tipb::ExecType::TypeStreamAgg => {
            let aggregation = executor.aggregation.as_ref().ok_or_else(missing)?;
            let aggregates = aggregation.agg_func.iter().map(parse_aggregate);
            CopOp::Aggregation {
                group_by: parse_exprs(&aggregation.group_by)?,
                aggregates: aggregates.collect::<Result<_, _>>()?,
                streamed: tp == tipb::ExecType::TypeStreamAgg || aggregation.streamed,
            }
        }
        _ => return Err(CoprocessorError::invalid(format!("unsupported executor {}", kind(executor)))),
    })
}

impl Pipeline {
    fn choose_output(&mut self, offsets: &[u32]) -> Result<(), CoprocessorError> {
        let all = self.root.schema();
        if offsets.is_empty() {
            self.schema = all.to_vec();
            return Ok(());
        }
        let offsets: Vec<usize> = offsets.iter().map(|offset| *offset as usize).collect();
        self.schema = offsets
            .iter()
            .map(|offset| all.get(*offset).cloned())
            .collect::<Option<_>>()
            .ok_or_else(|| CoprocessorError::invalid("output offset is out of range"))?;
        self.output = Some(offsets);
        Ok(())
    }
}

fn exprs_of(step: &CopOp) -> Vec<&Expr> {
    match step {
        CopOp::Selection(exprs) | CopOp::Projection(exprs) => exprs.iter().collect(),
        CopOp::Aggregation { aggregates, group_by, .. } => {
            group_by.iter().chain(aggregates.iter().flat_map(AggregateCall::inputs)).collect()
        }
        CopOp::TopN { by, .. } => by.iter().map(|item| &item.expr).collect(),
        CopOp::Limit(_) | CopOp::Sample { .. } => Vec::new(),
    }
}

/// Columns must hold what the expressions take them for: kernels do not check again.
fn check_columns(step: &CopOp, input: &[FieldType]) -> Result<(), CoprocessorError> {
    let mut wrong = None;
    for expr in exprs_of(step) {
        expr.columns(&mut |column| {
            let fits = |own: &FieldType| arrow_type(own) == arrow_type(&column.field_type);
            if !input.get(column.index).is_some_and(fits) {
                wrong = Some(column.index);
            }
        });
    }
    wrong.map_or(Ok(()), |index| {
        Err(CoprocessorError::invalid(format!("column {index} is missing or has the wrong type")))
    })
}

fn parse_aggregate(message: &tipb::Expr) -> Result<AggregateCall, CoprocessorError> {
    pushdown::aggregate_from_tipb(message).map_err(|error| CoprocessorError::invalid(error.to_string()))
}

fn parse_exprs(exprs: &[tipb::Expr]) -> Result<Vec<Expr>, CoprocessorError> {
    exprs.iter().map(parse_expr).collect()
}

fn parse_expr(expr: &tipb::Expr) -> Result<Expr, CoprocessorError> {
    pushdown::from_tipb(expr).map_err(|error| CoprocessorError::invalid(error.to_string()))
}
