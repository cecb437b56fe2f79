//! UPDATE.

use tidewater_planner as planner;

use tidewater_txn::LockOptions;
use tidewater_types::ErrorCode;

use crate::context::Statement;
use crate::dml::existing::Existing;
use crate::dml::writer::Change;
use crate::dml::{Counts, DmlError, RowsRead, same};
use crate::query::Planned;
use crate::session::Session;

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
        let RowsRead { chunks, memory: _memory } = self.read_rows(&node.child, planned, context).await?;
        let single = node.targets.len() == 1;
        let mut unchanged = Vec::new();
        // What UPDATE IGNORE has looked up: rows in the way are kept, with a warning.
        let mut existing = Existing::new(self.process.clone());
        let mut writer = self.row_writer(context);
        writer.meets_own_changes = !single;
        for chunk in chunks {
            self.check_writer()?;
            for (target, plan) in targets.iter_mut().zip(&node.targets) {
                let fresh = self.fresh_rows(target, &chunk, &types).await?;
                for (index, place) in fresh.places {
                    counts.found += 1;
                    target.maker.set_row(counts.found);
                    let mut child_row = chunk.row(index, &types);
                    let old = target.old_row(&place, &child_row, fresh.full.as_ref())?;
                    let Some(open) = &self.txn else { continue };
                    let Some(old) = writer.current(open, &target.layout, old)? else { continue };
                    let mut new_row = old.row.clone();
                    let mut assigned = Vec::with_capacity(plan.assignments.len());
                    for assignment in &plan.assignments {
                        match &assignment.value {
                            None => {
                                self.assign_default(&target.maker, &mut new_row, assignment.column).await?
                            }
                            Some(value) => {
                                let from = value.field_type_ref();
                                let value = value.eval_row(&context.eval, &child_row, &types)?;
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
                        unchanged.push(target.layout.key_at(&place));
                        continue;
                    }
                    target.maker.touch(&mut new_row, &assigned);
                    target.maker.generate(&mut new_row)?;
                    if !target.maker.keeps_checks(&new_row)? {
                        continue;
                    }
                    let new_place = target.layout.new_place(&new_row, &place);
                    let Some(mut new_place) = target.maker.unless_ignored(new_place)? else { continue };
                    if target.layout.renumbers(&place, &new_place) {
                        new_place.handle = self.new_row_id(&plan.table.source).await?;
                    }
                    let Some(open) = &mut self.txn else { continue };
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
        if let Some(open) = &mut self.txn {
            writer.lock_parents(open).await?;
        }
        // Rows that were found but not changed are locked all the same.
        if let Some(open) = &mut self.txn
            && open.is_pessimistic()
            && !unchanged.is_empty()
        {
            self.process.unless_killed(open.txn.lock_keys(unchanged, LockOptions::default())).await?;
        }
        Ok(counts)
    }
}
