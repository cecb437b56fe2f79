//! Reports only the rows of a scan that a hash or merge join matches.
//!
//! The join does not know where its rows are stored. Its other input, the *partner*, is therefore buffered, and the
//! scan is read once more and compared with it. Conditions that cannot be evaluated on the scan's columns are left out,
//! and all are if the partner is too large. That reports more rows, never fewer.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_executor::internal::Matcher;
use tidewater_executor::{
    BoxedOperator, ExecError, HashJoinSpec, JoinKey, KeyNulls, Operator, RuntimeFilter, Values,
};
use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{
    self as plan, BuildSide, CopNode, CopOp, Distribution, HashJoin, JoinKind, PhysicalPlan, PlanBase,
};
use tidewater_types::{FieldType, deeper};

use super::ScanLocker;
use super::matches::{report_matches, unobserved};
use crate::context::ReadContext;

/// The columns of a node as expressions over those of a scan; `None` for one that no single row determines.
type Columns = Vec<Option<Expr>>;

/// A scan of which only the rows that a join matches affect the result.
pub struct JoinedScan<'p> {
    /// Its reader.
    pub reader: &'p PhysicalPlan,
    types: Vec<FieldType>,
    /// A semi join of the scan with the partner.
    spec: HashJoinSpec,
}

impl<'p> JoinedScan<'p> {
    /// The scan that one input of a join comes from, if the join's conditions restrict it.
    pub fn of(join: &'p HashJoin, side: BuildSide) -> Option<Self> {
        let is_left = side == BuildSide::Left;
        let drops_unmatched = match join.kind {
            JoinKind::Inner | JoinKind::Semi => true,
            JoinKind::RightOuter => is_left,
            _ => !is_left,
        };
        if !drops_unmatched {
            return None;
        }
        let (reader, columns) = origin(if is_left { &join.left } else { &join.right })?;
        let types = pipeline(reader)?.0.field_types();
        let key = |key: &plan::JoinKey| {
            let (own, other) = if is_left { (&key.left, &key.right) } else { (&key.right, &key.left) };
            Some(JoinKey {
                left: over_scan(own, &columns)?,
                right: is_repeatable(other).then(|| other.clone())?,
                collation: key.collation,
                nulls: if key.null_safe { KeyNulls::Equal } else { KeyNulls::Reject },
            })
        };
        let partner = if is_left { &join.right } else { &join.left };
        let partner = columns_from(partner.schema(), types.len());
        let sides = if is_left { [&columns[..], &partner[..]] } else { [&partner[..], &columns[..]] };
        let both = sides.concat();
        let spec = HashJoinSpec {
            kind: JoinKind::Semi,
            build: BuildSide::Right,
            keys: join.keys.iter().filter_map(key).collect(),
            null_aware_keys: join.null_aware_keys.iter().filter_map(key).collect(),
            other_conditions: join.other_conditions.iter().filter_map(|own| over_scan(own, &both)).collect(),
        };
        let is_free =
            spec.keys.is_empty() && spec.null_aware_keys.is_empty() && spec.other_conditions.is_empty();
        (!is_free).then_some(Self { reader, types, spec })
    }

    /// Returns the partner's rows, and reports their matches to `locker` before the first of them.
    pub fn reported_by(
        self,
        ctx: &ReadContext,
        partner: BoxedOperator,
        locker: Arc<dyn ScanLocker>,
    ) -> BoxedOperator {
        let Self { reader, types, spec } = self;
        let scan = Unreported { ctx: unobserved(ctx), reader: reader.clone(), types, spec, locker };
        Box::new(Partner { schema: partner.schema().to_vec(), rows: partner, scan: Some(scan) })
    }
}

/// The reader that a plan's rows come from. There is none below a limit, which also counts rows that find no match.
fn origin(plan: &PhysicalPlan) -> Option<(&PhysicalPlan, Columns)> {
    let (child, exprs) = match plan {
        PhysicalPlan::UnionScan(node) => (&node.child, None),
        PhysicalPlan::Selection(node) => (&node.child, None),
        PhysicalPlan::Sort(node) => (&node.child, None),
        PhysicalPlan::Projection(node) => (&node.child, Some(&node.exprs)),
        PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => (&node.child, Some(&node.group_by)),
        _ => return reader_columns(plan).map(|columns| (plan, columns)),
    };
    let (reader, columns) = deeper(|| origin(child))?;
    // The rows of a group that HAVING rejects affect the result too, but the join may skip their partners.
    if let PhysicalPlan::Selection(node) = plan
        && node.conditions.iter().any(|condition| !is_determined(condition, &columns))
    {
        return None;
    }
    match exprs {
        Some(exprs) => Some((reader, ending_with(plan.base(), exprs, &columns))),
        None => Some((reader, columns)),
    }
}

fn reader_columns(reader: &PhysicalPlan) -> Option<Columns> {
    let (scan, steps) = pipeline(reader)?;
    steps.iter().try_fold(columns_from(&scan.schema, 0), |columns, step| match &step.op {
        CopOp::Selection(_) => Some(columns),
        CopOp::Projection(exprs) | CopOp::Aggregation { group_by: exprs, .. } => {
            Some(ending_with(&step.base, exprs, &columns))
        }
        CopOp::TopN { .. } | CopOp::Limit(_) | CopOp::Sample { .. } => None,
    })
}

/// The scan that yields the rows of a reader, and the steps above it. An index join's reader is restricted already.
fn pipeline(reader: &PhysicalPlan) -> Option<(&PlanBase, &[CopNode])> {
    let keeps_count = |step: &CopNode| matches!(step.op, CopOp::Selection(_));
    match reader {
        _ if reader.is_looked_up() => None,
        PhysicalPlan::TableReader(node) => Some((&node.scan.base, &node.cop[..])),
        PhysicalPlan::IndexReader(node) => Some((&node.scan.base, &node.cop[..])),
        PhysicalPlan::IndexLookUp(node) if node.limit.is_none() && node.index_cop.iter().all(keeps_count) => {
            Some((&node.table_scan.base, &node.table_cop[..]))
        }
        _ => None,
    }
}

/// The columns of a schema, numbered from `first`.
fn columns_from(schema: &[ColumnRef], first: usize) -> Columns {
    let numbered = schema.iter().zip(first..);
    numbered.map(|(column, index)| Some(Expr::Column(ColumnRef { index, ..column.clone() }))).collect()
}

/// The columns of a node that returns `exprs` of its input, after any aggregates.
fn ending_with(node: &PlanBase, exprs: &[Expr], input: &[Option<Expr>]) -> Columns {
    let mut columns = vec![None; node.schema.len().saturating_sub(exprs.len())];
    columns.extend(exprs.iter().map(|expr| over_scan(expr, input)));
    columns
}

fn over_scan(expr: &Expr, columns: &[Option<Expr>]) -> Option<Expr> {
    let mut is_known = is_repeatable(expr);
    let replaced = expr.clone().map_columns(&mut |column| {
        let known = columns.get(column.index).cloned().flatten();
        is_known &= known.is_some();
        known.unwrap_or(Expr::Column(column))
    });
    is_known.then_some(replaced)
}

fn is_determined(expr: &Expr, columns: &[Option<Expr>]) -> bool {
    let mut is_known = true;
    expr.columns(&mut |column| is_known &= columns.get(column.index).is_some_and(Option::is_some));
    is_known
}

fn is_repeatable(expr: &Expr) -> bool {
    Distribution::allows(expr) && !expr.sets_variable()
}

struct Partner {
    rows: BoxedOperator,
    schema: Vec<FieldType>,
    scan: Option<Unreported>,
}

struct Unreported {
    ctx: ReadContext,
    reader: PhysicalPlan,
    types: Vec<FieldType>,
    spec: HashJoinSpec,
    locker: Arc<dyn ScanLocker>,
}

impl Partner {
    async fn report(&mut self, scan: Unreported) -> Result<(), ExecError> {
        let Unreported { ctx, reader, types, spec, locker } = scan;
        let rows = std::mem::replace(&mut self.rows, Box::new(Values::empty(&ctx.exec, Vec::new())));
        let (rows, matcher) = Matcher::read_ahead(&ctx.exec, rows, types, spec).await?;
        self.rows = rows;
        if matcher.as_ref().is_some_and(Matcher::is_empty) {
            return Ok(());
        }
        report_matches(ctx, reader, locker, matcher).await
    }
}

#[async_trait]
impl Operator for Partner {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.rows.push_filter(column, filter);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.rows.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if let Some(scan) = self.scan.take() {
            Box::pin(self.report(scan)).await?;
        }
        self.rows.next().await
    }

    async fn close(&mut self) {
        self.rows.close().await;
    }
}
