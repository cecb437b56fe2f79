//! UPDATE.

use std::collections::BTreeSet;

use tidewater_chunk::Chunk;
use tidewater_expr::{EvalContext, Expr, pushdown};
use tidewater_planner as planner;
use tidewater_txn::LockOptions;
use tidewater_types::ErrorCode;

use crate::context::Statement;
use crate::dml::changes::Target;
use crate::dml::existing::Existing;
use crate::dml::source::WriterInput;
use crate::dml::view_checks::ViewChecks;
use crate::dml::writer::Change;
use crate::dml::{Counts, DmlError, Reading, reading, same};
use crate::query::Planned;
use crate::session::Session;

/// Once the values that are computed ahead for a chunk take more, the other assignments go row by row.
const AHEAD_BYTES_MAX: usize = 4 << 20;

impl Session {
    pub(super) async fn update(
        &mut self,
        node: &planner::Update,
        planned: &Planned,
        context: &Statement,
    ) -> Result<Counts, DmlError> {
        let mut counts = Counts::default();
        let types = node.child.field_types();
        let mut targets: Vec<_> = node
            .targets
            .iter()
            .map(|target| self.change_target(&target.table, &target.row, context))
            .collect::<Result<_, _>>()?;
        let mut rows = WriterInput::open(self, &node.child, planned, context).await?;
        // Another transaction may be about to commit the row. The commit of this one would not wait for it.
        if rows.buffered().is_some_and(<[Chunk]>::is_empty)
            && matches!(reading(&node.child), Reading::Points)
            && self.start_locking()
        {
            rows = WriterInput::open(self, &node.child, planned, context).await?;
        }
        if let Some(chunks) = rows.buffered() {
            self.lock_targets(&mut targets, &node.child, chunks).await?;
        }
        let mut view_checks: Vec<_> = node
            .targets
            .iter()
            .map(|target| ViewChecks::new(self, &target.table, &types, context))
            .collect::<Result<_, _>>()?;
        let single = node.targets.len() == 1;
        // What UPDATE IGNORE has looked up: rows in the way are kept, with a warning.
        let mut existing = Existing::new(self.env.process.clone());
        let mut writer = self.row_writer(context);
        writer.meets_own_changes = !single;
        while let Some(chunk) = rows.next(self).await? {
            self.check_writer()?;
            for ((target, plan), checks) in targets.iter_mut().zip(&node.targets).zip(&mut view_checks) {
                let fresh = self.fresh_rows(target, &chunk, &types).await?;
                let computed = match fresh.places.len() {
                    0 | 1 => Vec::new(),
                    _ => compute_ahead(&context.eval, target, &plan.assignments, &chunk),
                };
                for (index, place) in fresh.places {
                    counts.found += 1;
                    target.maker.set_row(counts.found);
                    let mut child_row = chunk.row(index, &types);
                    let old = target.old_row(&place, &child_row, fresh.full.as_ref())?;
                    let Some(open) = &self.transaction.current else { continue };
                    let Some(old) = writer.current(open, &target.layout, old)? else { continue };
                    let mut new_row = old.row.clone();
                    let mut assigned = Vec::with_capacity(plan.assignments.len());
                    for (number, assignment) in plan.assignments.iter().enumerate() {
                        match &assignment.value {
                            None => {
                                self.assign_default(&target.maker, &mut new_row, assignment.column).await?
                            }
                            Some(value) => {
                                let from = value.field_type_ref();
                                let value = match computed.get(number) {
                                    Some(Some(values)) => values.datum(index, 0, from),
                                    _ => value.eval_row(&context.eval, &child_row, &types)?,
                                };
                                target.maker.assign(&mut new_row, assignment.column, &value, from)?;
                            }
                        }
                        assigned.push(assignment.column);
                        if let Some(position) = target.position(assignment.column).filter(|_| single) {
                            child_row[position] = new_row[assignment.column].clone();
                        }
                    }
                    assigned.extend(
                        self.fire(&target.layout.info, "BEFORE UPDATE", &old.row, &mut new_row).await?,
                    );
                    target.maker.check_updated_nulls(&mut new_row, true)?;
                    if same(&new_row, &old.row) {
                        self.fire(&target.layout.info, "AFTER UPDATE", &old.row, &mut new_row).await?;
                        continue;
                    }
                    target.maker.touch(&mut new_row, &assigned);
                    target.maker.generate(&mut new_row)?;
                    if !target.maker.keeps_checks(&new_row)?
                        || !checks.accept(self, &target.maker, &new_row, &child_row).await?
                    {
                        continue;
                    }
                    let new_place = target.layout.new_place(&new_row, &place);
                    let Some(mut new_place) = target.maker.unless_ignored(new_place)? else { continue };
                    if target.layout.renumbers(&place, &new_place) {
                        new_place.handle = self.new_row_id(&plan.table.source).await?;
                    }
                    let Some(open) = &mut self.transaction.current else { continue };
                    if node.ignore {
                        let (old, new) = ((&old.row[..], &old.place), (&new_row[..], &new_place));
                        if let Some(other) = existing.other_owner(open, &target.layout, old, new).await? {
                            let error = target.layout.duplicate(other.index.as_ref(), &new_row);
                            target.maker.warn(ErrorCode::DupEntry, error.to_string());
                            continue;
                        }
                    }
                    let change = Change::Update((&old.row, &old.place), (&new_row, &new_place));
                    if writer.apply(self, &mut target.layout, change).await? {
                        counts.changed += 1;
                        counts.affected += 1;
                        if let Some(value) = target
                            .maker
                            .counted_value(&new_row)
                            .filter(|value| Some(*value) > target.maker.counted_value(&old.row))
                        {
                            let table = &plan.table.source;
                            self.counter_of(table, tidewater_table::AutoIdKind::of_column(&table.info))?
                                .rebase(value)
                                .await?;
                        }
                    }
                }
            }
        }
        // An optimistic commit would not wait for the locks on rows that were found but not changed.
        // Streamed rows could not be locked in advance.
        let locks_found =
            (counts.changed < counts.found && self.start_locking()) || rows.buffered().is_none();
        if let Some(open) = &mut self.transaction.current {
            if locks_found {
                let found: Vec<_> = targets.iter().flat_map(Target::met_keys).collect();
                self.env.process.unless_killed(open.txn.lock_keys(found, LockOptions::default())).await?;
            }
            writer.lock_parents(open).await?;
        }
        Ok(counts)
    }
}

/// The values of each assignment for a whole chunk, as one column. `None` where they have to be computed row by row:
/// they depend on an earlier assignment or on the session, or a row warns or fails, which it must do in its turn.
fn compute_ahead(
    eval: &EvalContext,
    target: &Target,
    assignments: &[planner::Assignment],
    chunk: &Chunk,
) -> Vec<Option<Chunk>> {
    let (mut assigned, mut bytes) = (BTreeSet::new(), 0);
    let compute = |assignment: &planner::Assignment| {
        let is_assigned =
            |expr: &Expr| matches!(expr, Expr::Column(column) if assigned.contains(&column.index));
        let value = assignment.value.as_ref().filter(|value| {
            matches!(value, Expr::Function(_))
                && pushdown::can_push_down_bound(value)
                && !value.contains(&is_assigned)
        });
        assigned.extend(target.position(assignment.column));
        let value = value.filter(|_| bytes < AHEAD_BYTES_MAX)?;
        let quiet = EvalContext { warnings: Default::default(), ..eval.clone() };
        let column = value.eval(&quiet, chunk).ok().filter(|_| quiet.warnings.count() == 0)?;
        let values = Chunk::new(vec![column], chunk.num_rows());
        bytes += values.memory_size();
        Some(values)
    };
    assignments.iter().map(compute).collect()
}
