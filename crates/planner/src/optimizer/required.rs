//! What an operator requires of its input: an order, a distribution among workers or stores, a number of rows.

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{Distribution, SortItem};
use tidewater_types::deeper;

use super::stores::Layout;
use super::{aggregation, computed, internal, join};
use crate::PlanError;
use crate::expr_tools::{begins_with, same};
use crate::logical::Logical;

/// The properties that a plan is searched for. None of them says which rows it gives.
#[derive(Clone, Debug, Default)]
pub(crate) struct Required {
    /// With `together`, within each worker.
    pub(crate) order: Vec<SortItem>,
    /// The rows are in workers, and those with equal values of these in the same one. Without keys they may be
    /// anywhere.
    pub(crate) together: Vec<Expr>,
    /// Only about so many rows will be taken.
    pub(crate) rows_wanted: Option<f64>,
    /// The plan runs on the stores, over columnar replicas, with its rows divided like this. With `None` the rows
    /// arrive at the SQL node, from any engine.
    pub(crate) on_stores: Option<Layout>,
}

impl PartialEq for Required {
    fn eq(&self, other: &Self) -> bool {
        self.rows_wanted == other.rows_wanted
            && self.on_stores == other.on_stores
            && self.order.len() == other.order.len()
            && begins_with(&self.order, &other.order)
            && self.together.len() == other.together.len()
            && self.together.iter().zip(&other.together).all(|(own, other)| same(own, other))
    }
}

impl Required {
    pub(crate) fn none() -> Self {
        Required::default()
    }

    /// The order of sort items; `None` if another operator could not compute them instead.
    pub(crate) fn ordered(by: &[SortItem]) -> Option<Self> {
        let repeats = !by.is_empty() && by.iter().all(|item| Distribution::allows(&item.expr));
        repeats.then(|| Required { order: by.to_vec(), ..Required::none() })
    }

    /// The same, of which only so many rows will be taken.
    pub(crate) fn taking(&self, rows_wanted: Option<f64>) -> Self {
        Required { rows_wanted, ..self.clone() }
    }

    pub(crate) fn has_order(&self) -> bool {
        !self.order.is_empty()
    }

    /// Whether all rows will be taken, in any order.
    pub(crate) fn takes_any_order(&self) -> bool {
        !self.has_order() && self.rows_wanted.is_none()
    }

    /// The share of so many rows that will be taken.
    pub(crate) fn share_of(&self, rows: f64) -> f64 {
        self.rows_wanted.map_or(1.0, |wanted| (wanted / rows.max(1.0)).min(1.0))
    }

    /// The order over these columns, whose types an outer join may have changed. Not bound to positions yet.
    pub(super) fn items(&self, schema: &[ColumnRef]) -> Result<Vec<SortItem>, PlanError> {
        let mut is_complete = true;
        let mut item = |item: &SortItem| SortItem {
            expr: item.expr.clone().map_columns(&mut |column| {
                let own = schema.iter().find(|own| own.unique_id == column.unique_id);
                is_complete &= own.is_some();
                Expr::Column(own.cloned().unwrap_or(column))
            }),
            desc: item.desc,
        };
        let items = self.order.iter().map(&mut item).collect();
        if is_complete { Ok(items) } else { Err(internal("a sort column does not exist")) }
    }

    /// The same of the input of a projection, if its expressions can be computed there, too.
    pub(crate) fn below_projection(&self, exprs: &[Expr], schema: &[ColumnRef]) -> Option<Self> {
        let mut below = self.clone();
        for expr in below.order.iter_mut().map(|item| &mut item.expr).chain(&mut below.together) {
            // Substituted again and again, expressions could double with each projection.
            let shown = |column: &ColumnRef| {
                exprs.get(schema.iter().position(|own| own.unique_id == column.unique_id)?)
            };
            let mut is_known = true;
            *expr = match &*expr {
                Expr::Column(column) => shown(column).filter(|shown| Distribution::allows(shown))?.clone(),
                other => other.clone().map_columns(&mut |column| {
                    let source = shown(&column).filter(|shown| matches!(shown, Expr::Column(_)));
                    is_known &= source.is_some();
                    source.cloned().unwrap_or(Expr::Column(column))
                }),
            };
            if !is_known {
                return None;
            }
        }
        Some(below)
    }

    /// Whether it speaks of columns only.
    pub(super) fn is_of_columns(&self) -> bool {
        self.order
            .iter()
            .map(|item| &item.expr)
            .chain(&self.together)
            .all(|expr| matches!(expr, Expr::Column(_)))
    }
}

/// Whether asking a subtree for an order can be cheaper than sorting: some table or window below might have it.
pub(crate) fn can_order(plan: &Logical, required: &Required) -> bool {
    match plan {
        Logical::DataSource(source) => {
            required.order.iter().all(|item| computed::sorted_column(source, &item.expr).is_some())
        }
        Logical::Selection { child, .. } | Logical::Limit { child, .. } | Logical::Lock { child, .. } => {
            deeper(|| can_order(child, required))
        }
        Logical::Projection { child, exprs, schema } => {
            required.below_projection(exprs, schema).is_some_and(|below| deeper(|| can_order(child, &below)))
        }
        Logical::Window(window) => required.has_order() && window.is_ordered_by(&required.order),
        Logical::Join(join) if join::may_read_range_in_order(join, required) => true,
        // These pay for an order, which only a limit makes up for.
        _ if required.rows_wanted.is_none() => false,
        Logical::Join(join) if join.apply => {
            join::has_order_of_inner(join, required) || join::has_order_of_outer(join, required)
        }
        Logical::Join(join) => deeper(|| can_order(&join.left, required) || can_order(&join.right, required)),
        Logical::Aggregation(agg) => aggregation::input_order(agg, required)
            .is_some_and(|below| deeper(|| can_order(&agg.child, &below))),
        _ => false,
    }
}
