//! Exchanges between stores, which cut a plan into MPP fragments.
//!
//! An exchange is the union of what all tasks of its child produce. It is represented as a [`UnionAll`] with one child
//! and a [`Distribution`], so a plan remains correct for an executor that runs all of it as a single task.

use std::sync::Arc;

use tidewater_expr::Expr;

use super::{Distribution, PhysicalPlan, PlanBase, UnionAll};

/// Where an exchange sends rows.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum ExchangeType<'p> {
    /// To one consumer: the SQL node for the topmost exchange, otherwise a fragment that runs as a single task.
    PassThrough,
    /// Every row to every task.
    Broadcast,
    /// Rows with equal keys to the same task.
    Hash(&'p [Expr]),
}

impl ExchangeType<'_> {
    /// Returns the name that EXPLAIN prints.
    pub fn name(self) -> &'static str {
        match self {
            Self::PassThrough => "PassThrough",
            Self::Broadcast => "Broadcast",
            Self::Hash(_) => "HashPartition",
        }
    }
}

/// A view of a plan node that is an exchange. It preserves no order.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct StoreExchange<'p> {
    /// The receiver's number, rows and columns.
    pub base: &'p PlanBase,
    /// Where the rows go.
    pub kind: ExchangeType<'p>,
    /// The root of the sending fragment.
    pub child: &'p Arc<PhysicalPlan>,
}

impl StoreExchange<'_> {
    /// Returns the sender's number in the plan.
    pub fn sender_id(&self) -> u32 {
        self.base.id.saturating_sub(1)
    }
}

impl PhysicalPlan {
    /// Creates an exchange above `child`. Hash keys are expressions over its columns.
    pub fn exchange(kind: ExchangeType<'_>, child: Arc<PhysicalPlan>) -> Self {
        let distribution = match kind {
            ExchangeType::PassThrough => Distribution::InTurn,
            ExchangeType::Broadcast => Distribution::Broadcast,
            ExchangeType::Hash(keys) => Distribution::ByKeys(keys.to_vec()),
        };
        let PlanBase { rows, cost, ref schema, .. } = *child.base();
        let base = PlanBase { id: 0, rows, cost, schema: Arc::clone(schema), distribution };
        Self::UnionAll(UnionAll { base, children: vec![child] })
    }

    /// Returns `None` unless this node is an exchange.
    pub fn as_exchange(&self) -> Option<StoreExchange<'_>> {
        let Self::UnionAll(UnionAll { base, children }) = self else { return None };
        let [child] = &children[..] else { return None };
        let kind = match &base.distribution {
            Distribution::InTurn => ExchangeType::PassThrough,
            Distribution::Broadcast => ExchangeType::Broadcast,
            Distribution::ByKeys(keys) => ExchangeType::Hash(keys),
            _ => return None,
        };
        Some(StoreExchange { base, kind, child })
    }
}
