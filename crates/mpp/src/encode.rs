//! Fragments to messages. Parameters become constants on the way.

use tidewater_distsql::{KeyRanges, ReadContext, plan_fetch};
use tidewater_expr::{AggregateCall, ColumnRef, Expr, FrameBound, WindowCall, pushdown};
use tidewater_plan::{self as plan, BuildSide, Distribution, ExchangeType, PhysicalPlan, PlanFragment};
use tidewater_proto::tipb;

use crate::error::MppError;
use crate::wire::plan::{self as wire, JOIN_KINDS, Operator, WindowFunction};

type Result<T> = std::result::Result<T, MppError>;

/// What a scan reads on all stores together.
pub(crate) struct ScanInput {
    pub(crate) ranges: KeyRanges,
    /// Whether its fragment runs on one store only.
    pub(crate) is_single: bool,
}

/// Returns the fragments, and their scans by number.
pub(crate) fn encode(
    ctx: &ReadContext,
    fragments: &[PlanFragment<'_>],
) -> Result<(Vec<wire::Fragment>, Vec<ScanInput>)> {
    // The rows that a statement examined are known only from the summaries of its scans.
    let ctx = &ReadContext { cop_stats: Some(Default::default()), ..ctx.clone() };
    let (mut encoder, mut encoded) = (Encoder { ctx, scans: Vec::new(), is_single: false }, Vec::new());
    for fragment in fragments {
        encoder.is_single = fragment.is_single();
        let sender = wire::ExchangeSender {
            receiver_id: fragment.sender.base.id,
            is_gathered: fragment.parent.is_none_or(|parent| fragments[parent].is_single()),
            hash_keys: match fragment.sender.kind {
                ExchangeType::Hash(keys) => Some(encoder.list(keys)?),
                _ => None,
            },
            intervals: Vec::new(),
        };
        let nodes = fragment.nodes.iter().map(|node| encoder.node(node)).collect::<Result<_>>()?;
        encoded.push(wire::Fragment { sender, nodes, is_single: encoder.is_single, stores: Vec::new() });
    }
    Ok((encoded, encoder.scans))
}

struct Encoder<'c> {
    ctx: &'c ReadContext,
    scans: Vec<ScanInput>,
    is_single: bool,
}

impl Encoder<'_> {
    fn node(&mut self, node: &PhysicalPlan) -> Result<wire::Node> {
        let base = node.base();
        let column = |column: &ColumnRef| wire::Column {
            field_type: pushdown::field_type_to_tipb(&column.field_type),
            name: column.name.to_string(),
        };
        let distribution = match &base.distribution {
            _ if node.as_exchange().is_some() => None,
            Distribution::Single => None,
            Distribution::InTurn => Some(wire::Distribution::InTurn(())),
            Distribution::ByKeys(keys) => Some(wire::Distribution::ByKeys(self.list(keys)?)),
            Distribution::ByJoinKeys => Some(wire::Distribution::ByJoinKeys(())),
            Distribution::Broadcast => Some(wire::Distribution::Broadcast(())),
            Distribution::AsInput { has_whole_groups } => {
                Some(wire::Distribution::AsInput(*has_whole_groups))
            }
        };
        Ok(wire::Node {
            operator: Some(self.operator(node)?),
            id: base.id,
            rows: base.rows,
            columns: base.schema.iter().map(column).collect(),
            threads: wire::Threads { distribution },
        })
    }

    fn operator(&mut self, node: &PhysicalPlan) -> Result<Operator> {
        Ok(match node {
            _ if node.as_exchange().is_some() => Operator::ExchangeReceiver(()),
            PhysicalPlan::TableReader(node) => Operator::Scan(self.scan(node)?),
            PhysicalPlan::Selection(node) => Operator::Selection(self.list(&node.conditions)?),
            PhysicalPlan::Projection(node) => Operator::Projection(self.list(&node.exprs)?),
            PhysicalPlan::HashAgg(node) => Operator::HashAgg(self.aggregation(node)?),
            PhysicalPlan::StreamAgg(node) => Operator::StreamAgg(self.aggregation(node)?),
            PhysicalPlan::Sort(node) => {
                Operator::Sort(wire::Order { by: self.order(&node.by)?, ..Default::default() })
            }
            PhysicalPlan::TopN(node) => Operator::TopN(wire::Order {
                by: self.order(&node.by)?,
                offset: node.offset,
                count: node.count,
            }),
            PhysicalPlan::Limit(node) => {
                Operator::Limit(wire::Order { by: Vec::new(), offset: node.offset, count: node.count })
            }
            PhysicalPlan::HashJoin(node) => Operator::HashJoin(wire::HashJoin {
                kind: JOIN_KINDS.iter().take_while(|kind| **kind != node.kind).count() as u32,
                builds_left: node.build == BuildSide::Left,
                keys: self.join_keys(&node.keys)?,
                null_aware_keys: self.join_keys(&node.null_aware_keys)?,
                other_conditions: self.exprs(&node.other_conditions)?,
            }),
            PhysicalPlan::UnionAll(node) => Operator::UnionAll(node.children.len() as u32),
            PhysicalPlan::Expand(node) => Operator::Expand(wire::Expand {
                levels: node.levels.iter().map(|level| self.list(level)).collect::<Result<_>>()?,
            }),
            PhysicalPlan::Window(node) => Operator::Window(wire::Window {
                partition_by: self.exprs(&node.partition_by)?,
                order_by: self.order(&node.order_by)?,
                calls: node.calls.iter().map(|call| self.window_call(call)).collect::<Result<_>>()?,
                keep_order: node.keep_order,
            }),
            PhysicalPlan::MaxOneRow(_) => Operator::MaxOneRow(()),
            other => return Err(MppError::invalid(other.name())),
        })
    }

    fn scan(&mut self, reader: &plan::TableReader) -> Result<wire::Scan> {
        let (fetch, filtered) = plan_fetch(self.ctx, reader)?;
        let (number, mut ranges) = (self.scans.len() as u32, fetch.ranges);
        ranges.sort_by(|left, right| left.start.cmp(&right.start));
        self.scans.push(ScanInput { ranges, is_single: self.is_single });
        let filtered = filtered.iter().map(|column| column.map_or(-1, |column| column as i64)).collect();
        Ok(wire::Scan {
            number,
            request: fetch.dag.data,
            rows_wanted: fetch.rows_wanted,
            filtered,
            keep_order: reader.scan.keep_order,
        })
    }

    fn aggregation(&self, node: &plan::Aggregation) -> Result<wire::Aggregation> {
        let aggregates = node.aggregates.iter().map(|call| self.aggregate(call)).collect::<Result<_>>()?;
        Ok(wire::Aggregation { aggregates, group_by: self.exprs(&node.group_by)? })
    }

    fn aggregate(&self, call: &AggregateCall) -> Result<tipb::Expr> {
        let mut call = call.clone();
        for input in call.args.iter_mut().chain(call.order_by.iter_mut().map(|item| &mut item.expr)) {
            *input = self.bind(input);
        }
        pushdown::aggregate_to_tipb(&call).ok_or_else(|| MppError::invalid(call.function.name()))
    }

    fn join_keys(&self, keys: &[plan::JoinKey]) -> Result<Vec<wire::JoinKey>> {
        let key = |key: &plan::JoinKey| {
            let (left, right) = (self.expr(&key.left)?, self.expr(&key.right)?);
            Ok(wire::JoinKey { left, right, collation: key.collation.id().into(), null_safe: key.null_safe })
        };
        keys.iter().map(key).collect()
    }

    fn window_call(&self, call: &WindowCall) -> Result<wire::WindowCall> {
        let (function, args) = match call {
            WindowCall::RowNumber => (WindowFunction::RowNumber(()), Vec::new()),
            WindowCall::Rank => (WindowFunction::Rank(()), Vec::new()),
            WindowCall::DenseRank => (WindowFunction::DenseRank(()), Vec::new()),
            WindowCall::PercentRank => (WindowFunction::PercentRank(()), Vec::new()),
            WindowCall::CumeDist => (WindowFunction::CumeDist(()), Vec::new()),
            WindowCall::Ntile(buckets) => (WindowFunction::Ntile(*buckets), Vec::new()),
            WindowCall::Shifted { value, offset, default } => {
                (WindowFunction::Shifted(*offset), vec![self.expr(value)?, self.expr(default)?])
            }
            WindowCall::NthValue(value, row, _) => (WindowFunction::NthValue(*row), vec![self.expr(value)?]),
            WindowCall::LastValue(value, _) => (WindowFunction::LastValue(()), vec![self.expr(value)?]),
            WindowCall::Aggregate(call, _) => (WindowFunction::Aggregate(()), vec![self.aggregate(call)?]),
        };
        let mut frame = Vec::new();
        for bound in call.frame().into_iter().flat_map(|frame| [&frame.start, &frame.end]) {
            let bound = match bound {
                FrameBound::Unbounded => None,
                FrameBound::Rows(offset) => Some(wire::FrameBound::Rows(*offset)),
                FrameBound::Peers => Some(wire::FrameBound::Peers(())),
                FrameBound::Value { key, limit } => Some(wire::FrameBound::Value(wire::Exprs {
                    exprs: vec![self.expr(key)?, self.expr(limit)?],
                })),
            };
            frame.push(wire::FrameEnd { bound });
        }
        Ok(wire::WindowCall { function: Some(function), args, frame })
    }

    fn order(&self, items: &[plan::SortItem]) -> Result<Vec<tipb::ByItem>> {
        items
            .iter()
            .map(|item| Ok(tipb::ByItem { expr: Some(self.expr(&item.expr)?), desc: item.desc }))
            .collect()
    }

    fn list(&self, exprs: &[Expr]) -> Result<wire::Exprs> {
        Ok(wire::Exprs { exprs: self.exprs(exprs)? })
    }

    fn exprs(&self, exprs: &[Expr]) -> Result<Vec<tipb::Expr>> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    fn expr(&self, expr: &Expr) -> Result<tipb::Expr> {
        pushdown::to_tipb(&self.bind(expr))
            .ok_or_else(|| MppError::invalid("an expression cannot be pushed down"))
    }

    /// A parameter without a value stays, so that the plan runs on the SQL node and fails there.
    fn bind(&self, expr: &Expr) -> Expr {
        expr.clone().transform(&mut |expr| {
            if matches!(expr, Expr::Parameter { .. } | Expr::Correlated { .. })
                && let Ok(value) = expr.eval_datum(&self.ctx.exec.eval)
            {
                return Expr::literal(value, expr.field_type());
            }
            expr
        })
    }
}
