//! Messages to plans. Shape, depth and column positions are checked on the way.

use std::sync::Arc;

use tidewater_expr::{AggregateCall, ColumnRef, Expr, Frame, FrameBound, WindowCall, pushdown};
use tidewater_plan::{self as plan, BuildSide, Distribution, PhysicalPlan, PlanBase, Schema, SortItem};
use tidewater_proto::tipb;
use tidewater_types::Collation;

use crate::error::MppError;
use crate::wire::plan::{self as wire, JOIN_KINDS, Operator, WindowFunction};

type Result<T> = std::result::Result<T, MppError>;

/// The most levels of operators in one fragment.
const DEPTH_MAX: usize = 256;

/// Returns the plan of a fragment. Stores have no table definitions, so each leaf becomes a working table whose number
/// is the position of its node.
pub(crate) fn decode(nodes: &[wire::Node]) -> Result<Arc<PhysicalPlan>> {
    let mut stack: Vec<(Arc<PhysicalPlan>, usize)> = Vec::new();
    for (position, node) in nodes.iter().enumerate() {
        let operator = node.operator.as_ref().ok_or_else(|| MppError::invalid("unknown operator"))?;
        let arity = match operator {
            Operator::Scan(_) | Operator::ExchangeReceiver(()) => 0,
            Operator::HashJoin(_) => 2,
            Operator::UnionAll(count) => *count as usize,
            _ => 1,
        };
        let first =
            stack.len().checked_sub(arity).ok_or_else(|| MppError::invalid("an operator has no input"))?;
        let (children, depths): (Vec<_>, Vec<_>) = stack.drain(first..).unzip();
        let depth = depths.into_iter().max().unwrap_or(0) + 1;
        if depth > DEPTH_MAX {
            return Err(MppError::invalid(format_args!("a fragment has more than {DEPTH_MAX} levels")));
        }
        stack.push((Arc::new(decode_node(node, operator, position, children)?), depth));
    }
    match stack.pop() {
        Some((root, _)) if stack.is_empty() => Ok(root),
        _ => Err(MppError::invalid("a fragment is not one tree")),
    }
}

fn decode_node(
    node: &wire::Node,
    operator: &Operator,
    position: usize,
    children: Vec<Arc<PhysicalPlan>>,
) -> Result<PhysicalPlan> {
    let columns: Vec<_> = children.iter().flat_map(|child| child.schema().iter().cloned()).collect();
    let input = Input(&columns);
    let distribution = match &node.threads.distribution {
        None => Distribution::Single,
        Some(wire::Distribution::InTurn(())) => Distribution::InTurn,
        Some(wire::Distribution::ByKeys(keys)) => Distribution::ByKeys(input.exprs(&keys.exprs)?),
        Some(wire::Distribution::ByJoinKeys(())) => Distribution::ByJoinKeys,
        Some(wire::Distribution::Broadcast(())) => Distribution::Broadcast,
        Some(wire::Distribution::AsInput(is_whole)) => Distribution::AsInput { has_whole_groups: *is_whole },
    };
    let base = PlanBase { id: node.id, rows: node.rows, cost: 0.0, schema: schema(node)?, distribution };
    let child = || Arc::clone(&children[0]);
    Ok(match operator {
        Operator::Scan(_) | Operator::ExchangeReceiver(()) => {
            PhysicalPlan::WorkingTable(plan::WorkingTable {
                base,
                table: position as u64,
                positions: Vec::new(),
            })
        }
        Operator::Selection(list) => PhysicalPlan::Selection(plan::Selection {
            base,
            child: child(),
            conditions: input.exprs(&list.exprs)?,
        }),
        Operator::Projection(list) => PhysicalPlan::Projection(plan::Projection {
            base,
            child: child(),
            exprs: input.exprs(&list.exprs)?,
        }),
        Operator::HashAgg(node) => PhysicalPlan::HashAgg(aggregation(base, child(), node)?),
        Operator::StreamAgg(node) => PhysicalPlan::StreamAgg(aggregation(base, child(), node)?),
        Operator::Sort(order) => {
            PhysicalPlan::Sort(plan::Sort { base, child: child(), by: input.order(&order.by)? })
        }
        &Operator::TopN(wire::Order { ref by, offset, count }) => PhysicalPlan::TopN(plan::TopN {
            base,
            child: child(),
            by: input.order(by)?,
            presorted: 0,
            offset,
            count,
        }),
        &Operator::Limit(wire::Order { offset, count, .. }) => {
            PhysicalPlan::Limit(plan::Limit { base, child: child(), offset, count })
        }
        Operator::HashJoin(join) => PhysicalPlan::HashJoin(plan::HashJoin {
            base,
            left: child(),
            right: Arc::clone(&children[1]),
            kind: *JOIN_KINDS
                .get(join.kind as usize)
                .ok_or_else(|| MppError::invalid("unknown join kind"))?,
            build: if join.builds_left { BuildSide::Left } else { BuildSide::Right },
            keys: join_keys(&join.keys, &children)?,
            null_aware_keys: join_keys(&join.null_aware_keys, &children)?,
            other_conditions: input.exprs(&join.other_conditions)?,
        }),
        Operator::UnionAll(_) => PhysicalPlan::UnionAll(plan::UnionAll { base, children }),
        Operator::Expand(expand) => {
            let levels =
                expand.levels.iter().map(|level| input.exprs(&level.exprs)).collect::<Result<_>>()?;
            PhysicalPlan::Expand(plan::Expand { base, child: child(), levels })
        }
        Operator::Window(window) => PhysicalPlan::Window(plan::Window {
            base,
            child: child(),
            partition_by: input.exprs(&window.partition_by)?,
            order_by: input.order(&window.order_by)?,
            calls: window.calls.iter().map(|call| input.window_call(call)).collect::<Result<_>>()?,
            keep_order: window.keep_order,
        }),
        Operator::MaxOneRow(()) => PhysicalPlan::MaxOneRow(plan::MaxOneRow { base, child: child() }),
    })
}

pub(crate) fn schema(node: &wire::Node) -> Result<Schema> {
    let column = |(index, column): (usize, &wire::Column)| {
        let field_type = pushdown::field_type_from_tipb(&column.field_type)?;
        Ok(ColumnRef { unique_id: index as u64, index, field_type, name: column.name.as_str().into() })
    };
    node.columns.iter().enumerate().map(column).collect()
}

pub(crate) fn collation(id: u32) -> Result<Collation> {
    u16::try_from(id).ok().and_then(Collation::from_id).ok_or_else(|| MppError::invalid("unknown collation"))
}

fn aggregation(
    base: PlanBase,
    child: Arc<PhysicalPlan>,
    node: &wire::Aggregation,
) -> Result<plan::Aggregation> {
    let input = Input(child.schema());
    let aggregates = node.aggregates.iter().map(|call| input.aggregate(call)).collect::<Result<_>>()?;
    Ok(plan::Aggregation { base, aggregates, group_by: input.exprs(&node.group_by)?, child })
}

fn join_keys(keys: &[wire::JoinKey], sides: &[Arc<PhysicalPlan>]) -> Result<Vec<plan::JoinKey>> {
    let key = |key: &wire::JoinKey| {
        Ok(plan::JoinKey {
            left: Input(sides[0].schema()).expr(&key.left)?,
            right: Input(sides[1].schema()).expr(&key.right)?,
            collation: collation(key.collation)?,
            null_safe: key.null_safe,
        })
    };
    keys.iter().map(key).collect()
}

/// The columns that expressions refer to.
pub(crate) struct Input<'s>(pub(crate) &'s [ColumnRef]);

impl Input<'_> {
    pub(crate) fn exprs(&self, messages: &[tipb::Expr]) -> Result<Vec<Expr>> {
        messages.iter().map(|message| self.expr(message)).collect()
    }

    fn expr(&self, message: &tipb::Expr) -> Result<Expr> {
        self.resolve(pushdown::from_tipb(message)?)
    }

    /// Restores the names of columns.
    fn resolve(&self, expr: Expr) -> Result<Expr> {
        if expr.contains(&|expr| matches!(expr, Expr::Column(column) if column.index >= self.0.len())) {
            return Err(MppError::invalid("a column is out of range"));
        }
        Ok(expr.map_columns(&mut |column| {
            Expr::Column(ColumnRef { name: Arc::clone(&self.0[column.index].name), ..column })
        }))
    }

    fn aggregate(&self, message: &tipb::Expr) -> Result<AggregateCall> {
        let mut call = pushdown::aggregate_from_tipb(message)?;
        for input in call.args.iter_mut().chain(call.order_by.iter_mut().map(|item| &mut item.expr)) {
            *input = self.resolve(input.clone())?;
        }
        Ok(call)
    }

    fn order(&self, items: &[tipb::ByItem]) -> Result<Vec<SortItem>> {
        let item = |item: &tipb::ByItem| {
            let expr = item.expr.as_ref().ok_or_else(|| MppError::invalid("a sort item has no key"))?;
            Ok(SortItem { expr: self.expr(expr)?, desc: item.desc })
        };
        items.iter().map(item).collect()
    }

    fn window_call(&self, call: &wire::WindowCall) -> Result<WindowCall> {
        let invalid = || MppError::invalid("unknown window function");
        let frame = || match &call.frame[..] {
            [start, end] => Ok(Frame { start: self.frame_bound(start)?, end: self.frame_bound(end)? }),
            _ => Err(invalid()),
        };
        Ok(match (call.function.clone().ok_or_else(invalid)?, &call.args[..]) {
            (WindowFunction::RowNumber(()), []) => WindowCall::RowNumber,
            (WindowFunction::Rank(()), []) => WindowCall::Rank,
            (WindowFunction::DenseRank(()), []) => WindowCall::DenseRank,
            (WindowFunction::PercentRank(()), []) => WindowCall::PercentRank,
            (WindowFunction::CumeDist(()), []) => WindowCall::CumeDist,
            (WindowFunction::Ntile(buckets @ 1..), []) => WindowCall::Ntile(buckets),
            (WindowFunction::Shifted(offset), [value, default]) => {
                WindowCall::Shifted { value: self.expr(value)?, offset, default: self.expr(default)? }
            }
            (WindowFunction::NthValue(row), [value]) => {
                WindowCall::NthValue(self.expr(value)?, row, frame()?)
            }
            (WindowFunction::LastValue(()), [value]) => WindowCall::LastValue(self.expr(value)?, frame()?),
            (WindowFunction::Aggregate(()), [call]) => WindowCall::Aggregate(self.aggregate(call)?, frame()?),
            _ => return Err(invalid()),
        })
    }

    fn frame_bound(&self, end: &wire::FrameEnd) -> Result<FrameBound> {
        Ok(match &end.bound {
            None => FrameBound::Unbounded,
            Some(wire::FrameBound::Rows(offset)) => FrameBound::Rows(*offset),
            Some(wire::FrameBound::Peers(())) => FrameBound::Peers,
            Some(wire::FrameBound::Value(list)) => match &list.exprs[..] {
                [key, limit] => FrameBound::Value { key: self.expr(key)?, limit: self.expr(limit)? },
                _ => return Err(MppError::invalid("a window frame has no bound")),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::FieldType;

    use super::*;

    #[test]
    fn malformed_trees_are_refused() {
        let node = |operator| wire::Node { operator: Some(operator), ..Default::default() };
        let (leaf, unary) = (node(Operator::ExchangeReceiver(())), node(Operator::MaxOneRow(())));
        let chain = |depth: usize| [vec![leaf.clone()], vec![unary.clone(); depth - 1]].concat();
        assert!(decode(&chain(DEPTH_MAX)).is_ok());
        let exprs = Vec::from_iter(pushdown::to_tipb(&Expr::column(0, FieldType::int(), "a")));
        let cases = [
            (chain(DEPTH_MAX + 1), "levels"),
            (Vec::new(), "not one tree"),
            (vec![leaf.clone(); 2], "not one tree"),
            (vec![unary], "has no input"),
            (vec![wire::Node::default()], "unknown operator"),
            (vec![leaf, node(Operator::Selection(wire::Exprs { exprs }))], "out of range"),
        ];
        for (nodes, expected) in cases {
            assert!(
                matches!(decode(&nodes), Err(MppError::Refused(reason)) if reason.contains(expected)),
                "{expected}"
            );
        }
    }
}
