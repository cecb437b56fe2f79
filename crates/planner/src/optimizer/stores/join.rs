//! Broadcast and shuffle joins.
//!
//! A task can decide that a row has no match only if it sees all possible matches. So only an input whose rows are
//! never returned on their own is broadcast, and null-aware keys, whose NULL concerns every row, are never hashed.

use tidewater_expr::{Expr, build_cast};
use tidewater_plan::{BuildSide, ExchangeType, JoinKey, JoinKind};
use tidewater_types::{FieldType, TypeCode};

use super::exchange::is_hashable;
use super::{Layout, Placement};
use crate::PlanError;
use crate::equality::in_collation;
use crate::hints::{JoinHint, JoinMethod};
use crate::logical::{Join, Logical};
use crate::optimizer::access::schema_width;
use crate::optimizer::distribution::column_id;
use crate::optimizer::join::{HashedInput, split_conditions};
use crate::optimizer::reader::Task;
use crate::optimizer::{Optimizer, cost};

/// How matching rows reach the same task. Sides are numbered left, right.
#[derive(PartialEq)]
enum Strategy {
    Broadcast {
        side: usize,
    },
    /// By these pairs of keys, in order.
    Shuffle(Vec<[Expr; 2]>),
}

impl Optimizer<'_> {
    pub(super) fn joins_on_stores(&mut self, plan: &Logical, join: &Join) -> Result<Vec<Task>, PlanError> {
        let hints = [join.left.join_hints(&join.right), join.right.join_hints(&join.left)];
        let keys = split_conditions(join).keys;
        let allows_hash = hints.iter().flatten().all(|hint| hint.allows(JoinMethod::Hash));
        let inputs = if allows_hash { self.join_inputs(plan, join, &keys)? } else { None };
        let mut strategies =
            inputs.as_ref().map(|inputs| strategies(join.kind, &keys, inputs)).unwrap_or_default();
        for (hint, name) in [(JoinHint::Shuffle, "shuffle_join"), (JoinHint::Broadcast, "broadcast_join")] {
            let follows = |own: &Strategy| matches!(own, Strategy::Shuffle(_)) == (hint == JoinHint::Shuffle);
            if hints.iter().any(|side| side.contains(&hint)) && !prefer(&mut strategies, follows) {
                self.warn(&format!(
                    "The join can not push down to the MPP side, the {name}() hint is invalid"
                ));
            }
        }
        let Some(inputs) = inputs else { return Ok(Vec::new()) };
        prefer(
            &mut strategies,
            |own| matches!(own, Strategy::Broadcast { side } if hints[*side].contains(&JoinHint::Broadcast)),
        );
        prefer(
            &mut strategies,
            |own| !matches!(own, Strategy::Broadcast { side } if self.exceeds_broadcast_limits(&inputs[*side].task)),
        );
        strategies.iter().map(|strategy| self.join_with(plan, join, inputs.clone(), strategy)).collect()
    }

    fn join_inputs(
        &mut self,
        plan: &Logical,
        join: &Join,
        keys: &[JoinKey],
    ) -> Result<Option<[HashedInput; 2]>, PlanError> {
        if join.apply {
            self.report_obstacle("a subquery is evaluated for each outer row");
            return Ok(None);
        }
        let Some(left) = self.best_on_stores(&join.left, Layout::Any)? else { return Ok(None) };
        let Some(right) = self.best_on_stores(&join.right, Layout::Any)? else { return Ok(None) };
        if !self.stores_can_evaluate(plan) {
            return Ok(None);
        }
        let left = self.hashed_input(plan, join, BuildSide::Left, keys, left)?;
        Ok(Some([left, self.hashed_input(plan, join, BuildSide::Right, keys, right)?]))
    }

    fn exceeds_broadcast_limits(&self, input: &Task) -> bool {
        let (engines, rows) = (self.vars.engines(), input.rows().max(1.0));
        rows > engines.broadcast_rows_max as f64
            && rows * schema_width(&input.schema()) > engines.broadcast_bytes_max as f64
    }

    fn join_with(
        &mut self,
        plan: &Logical,
        join: &Join,
        mut inputs: [HashedInput; 2],
        strategy: &Strategy,
    ) -> Result<Task, PlanError> {
        match strategy {
            Strategy::Broadcast { side } => {
                let HashedInput { task, share } = &mut inputs[*side];
                *task = self.exchange(task.clone(), ExchangeType::Broadcast, *share);
                task.cost += cost::hash_join(task.rows() * *share, 0.0, 0.0) * (self.mpp.tasks() - 1.0);
            }
            Strategy::Shuffle(pairs) => {
                for (side, HashedInput { task, share }) in inputs.iter_mut().enumerate() {
                    let keys: Vec<_> = pairs.iter().map(|pair| pair[side].clone()).collect();
                    let ids: Option<Vec<u64>> = keys.iter().map(column_id).collect();
                    if !ids.is_some_and(|ids| task.placement.keys().contains(&ids)) {
                        *task = self.exchange(task.clone(), ExchangeType::Hash(&keys), *share);
                    }
                }
            }
        }
        // A side that is padded has NULLs in every task.
        let kept = inputs.iter().zip(unpadded_sides(join.kind)).filter(|(_, is_kept)| *is_kept);
        let placement =
            Placement::Partitioned(kept.flat_map(|(own, _)| own.task.placement.keys()).cloned().collect());
        Ok(Task { placement, ..self.hash_join_of(plan, join, inputs, split_conditions(join))? })
    }
}

/// For each side, whether every result row contains one of its rows.
fn unpadded_sides(kind: JoinKind) -> [bool; 2] {
    [kind != JoinKind::RightOuter, matches!(kind, JoinKind::Inner | JoinKind::RightOuter)]
}

fn strategies(kind: JoinKind, keys: &[JoinKey], inputs: &[HashedInput; 2]) -> Vec<Strategy> {
    let can_stay =
        |side: usize| unpadded_sides(kind)[side] && inputs[side].task.placement != Placement::Single;
    let broadcast = [1, 0].into_iter().filter(|side| can_stay(1 - side));
    let mut all: Vec<_> = broadcast.map(|side| Strategy::Broadcast { side }).collect();
    let pairs: Vec<[Expr; 2]> = keys.iter().filter_map(hashed_pair).collect();
    // An input that is already partitioned by some of the keys can stay where it is.
    for (side, input) in inputs.iter().enumerate() {
        let pair_of = |id: &u64| pairs.iter().find(|pair| column_id(&pair[side]) == Some(*id)).cloned();
        let existing = input.task.placement.keys().iter().find_map(|ids| ids.iter().map(pair_of).collect());
        all.extend(existing.map(Strategy::Shuffle));
    }
    if !pairs.is_empty() {
        all.push(Strategy::Shuffle(pairs));
    }
    all.dedup();
    all
}

/// Both sides of a key, such that equal values have equal hashes.
fn hashed_pair(key: &JoinKey) -> Option<[Expr; 2]> {
    let sides = [&key.left, &key.right];
    let is_alike = key.left.field_type_ref().eval_type() == key.right.field_type_ref().eval_type();
    // Beside another type, a TIMESTAMP matches by its local time, which a repeated hour has twice.
    let is_timestamp = |own: &Expr| own.field_type_ref().code == TypeCode::Timestamp;
    let hashed = |own: &Expr| match is_timestamp(own) && !sides.into_iter().all(is_timestamp) {
        true => build_cast(own.clone(), FieldType::datetime(own.field_type_ref().fsp())),
        false => in_collation(own.clone(), key.collation),
    };
    (is_alike && sides.into_iter().all(is_hashable)).then(|| sides.map(hashed))
}

/// Keeps only the preferred strategies if there are any, and returns whether there are.
fn prefer(strategies: &mut Vec<Strategy>, is_preferred: impl Fn(&Strategy) -> bool) -> bool {
    let found = strategies.iter().any(&is_preferred);
    strategies.retain(|own| !found || is_preferred(own));
    found
}

#[cfg(test)]
mod tests {
    use tidewater_expr::ColumnRef;
    use tidewater_types::Collation;

    use super::*;

    #[test]
    fn a_timestamp_is_hashed_as_an_instant_only_beside_another() {
        let column = |code| {
            let field_type = FieldType { code, ..FieldType::datetime(0) };
            Expr::Column(ColumnRef { unique_id: 1, index: 0, field_type, name: "c".into() })
        };
        for other in [TypeCode::Timestamp, TypeCode::DateTime] {
            let (left, right) = (column(TypeCode::Timestamp), column(other));
            let key = JoinKey { left, right, collation: Collation::Binary, null_safe: false };
            assert_eq!(hashed_pair(&key).unwrap().map(|side| side.field_type_ref().code), [other; 2]);
        }
    }
}
