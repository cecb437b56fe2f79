//! `tidb_enable_ordered_result_mode`: a result is sorted by all its columns, behind its own ORDER BY, so that it is the
//! same whatever the plan. A LIMIT takes the first rows of that order.

use std::collections::BTreeMap;

use tidewater_expr::Expr;
use tidewater_plan::SortItem;
use tidewater_types::deeper;

use super::RuleContext;
use crate::PlanError;
use crate::expr_tools::substitute;
use crate::logical::Logical;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    if !cx.output.is_empty() {
        complete_order(&mut plan, cx.output.iter().cloned().map(Expr::Column).collect());
    }
    Ok(plan)
}

fn complete_order(plan: &mut Logical, mut keys: Vec<Expr>) {
    let items = |keys: Vec<Expr>| keys.into_iter().map(|expr| SortItem { expr, desc: false });
    match plan {
        Logical::Sort { by, .. } | Logical::TopN { by, .. } => {
            keys.retain(|key| by.iter().all(|item| item.expr != *key));
            by.extend(items(keys));
        }
        Logical::Projection { child, exprs, schema } => {
            let shown: BTreeMap<u64, Expr> =
                schema.iter().map(|column| column.unique_id).zip(exprs.clone()).collect();
            keys.iter_mut().for_each(|key| substitute(key, &shown));
            keys.retain(Expr::is_deterministic);
            deeper(|| complete_order(child, keys));
        }
        Logical::Limit { child, .. } | Logical::Lock { child, .. } => deeper(|| complete_order(child, keys)),
        Logical::With(with) => deeper(|| complete_order(&mut with.child, keys)),
        _ => plan.replace_with(|child| Logical::Sort { child: Box::new(child), by: items(keys).collect() }),
    }
}
