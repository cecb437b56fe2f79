//! A common table that several places read makes only the rows that one of them keeps.
//!
//! Where every place restricts the same column, the table is restricted to the OR of what they ask of it. Conditions
//! on single columns go furthest down: through groupings and to one side of joins.

use std::collections::BTreeMap;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_types::deeper;

use super::{RuleContext, apply_below, push_down_filter};
use crate::PlanError;
use crate::expr_tools::{ExprSet, column_ids, conjunction, disjunction, is_deferred, substitute};
use crate::logical::Logical;

/// What one place asks of the columns of a table, by their positions and in terms of the table's own columns.
type Demands = BTreeMap<usize, Vec<Expr>>;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::With(with) = &mut plan else { return Ok(plan) };
    // A table may read those before it, and hand its own restrictions on to them.
    for at in (0..with.tables.len()).rev() {
        let (number, schema) = (with.tables[at].0, with.tables[at].1.schema());
        let mut places = Vec::new();
        for reader in with.tables[at + 1..].iter().map(|(_, reader)| reader).chain([&with.child]) {
            collect(reader, &[], number, &schema, &mut places);
        }
        let mut conditions = Vec::new();
        for position in places.first().into_iter().flat_map(BTreeMap::keys) {
            if places.iter().all(|place| place.contains_key(position)) {
                let mut alternatives = ExprSet::default();
                for place in &places {
                    alternatives.insert(conjunction(place[position].clone(), cx.eval)?);
                }
                conditions.push(disjunction(alternatives.into_vec(), cx.eval)?);
            }
        }
        if !conditions.is_empty() {
            let table = &mut with.tables[at].1;
            *table = push_down_filter::apply(table.take().filtered(conditions), cx)?;
        }
    }
    Ok(plan)
}

/// Notes the places in `plan` that read a table; `above` are the conditions right above `plan`.
fn collect(plan: &Logical, above: &[Expr], number: u64, own: &[ColumnRef], places: &mut Vec<Demands>) {
    match plan {
        Logical::Selection { child, conditions } => {
            deeper(|| collect(child, conditions, number, own, places))
        }
        Logical::WorkingTable { table, schema, positions, .. } if *table == number => {
            let mut demands = Demands::new();
            for condition in
                above.iter().filter(|condition| condition.is_deterministic() && !is_deferred(condition))
            {
                let ids = Vec::from_iter(column_ids(condition));
                let [id] = ids[..] else { continue };
                let Some(at) = schema.iter().position(|column| column.unique_id == id) else { continue };
                let mut condition = condition.clone();
                substitute(&mut condition, &BTreeMap::from([(id, Expr::Column(own[positions[at]].clone()))]));
                demands.entry(positions[at]).or_default().push(condition);
            }
            places.push(demands);
        }
        _ => {
            plan.children().into_iter().for_each(|child| deeper(|| collect(child, &[], number, own, places)))
        }
    }
}
