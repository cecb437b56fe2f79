//! UPDATE.

use std::collections::BTreeSet;

use tidewater_chunk::Chunk;
use tidewater_codec::Handle;
use tidewater_expr::{EvalContext, Expr, pushdown};
use tidewater_planner as planner;
use tidewater_statement::Planned;
use tidewater_table::AutoIdKind;
use tidewater_txn::LockOptions;
use tidewater_types::ErrorCode;

use crate::changes::{Target, lock_targets};
use crate::contention::Attempts;
use crate::counts::Counts;
use crate::error::DmlError;
use crate::existing::Existing;
use crate::plans::{Reading, reading};
use crate::session::{WriteContext, WriteSession};
use crate::source::WriterInput;
use crate::view_checks::ViewChecks;
use crate::writer::{Change, RowWriter};

/// Once the values that are computed ahead for a chunk take more, the other assignments go row by row.
const AHEAD_BYTES_MAX: usize = 4 << 20;

pub(crate) async fn update(
    session: &mut dyn WriteSession,
    attempts: &mut Attempts,
    node: &planner::Update,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<Counts, DmlError> {
    let mut counts = Counts::default();
    let types = node.child.field_types();
    let mut targets: Vec<_> = node
        .targets
        .iter()
        .map(|target| Target::new(session, &target.table, &target.row, context))
        .collect::<Result<_, _>>()?;
    let mut rows = WriterInput::open(session, &node.child, planned, context).await?;
    // Another transaction may be about to commit the row. The commit of this one would not wait for it.
    if rows.buffered().is_some_and(<[Chunk]>::is_empty)
        && matches!(reading(&node.child), Reading::Points)
        && session.start_locking(context)
    {
        rows = WriterInput::open(session, &node.child, planned, context).await?;
    }
    if let Some(chunks) = rows.buffered() {
        lock_targets(session, attempts, &mut targets, &node.child, chunks).await?;
    }
    let mut view_checks: Vec<_> = node
        .targets
        .iter()
        .map(|target| ViewChecks::new(session, &target.table, &types, context))
        .collect::<Result<_, _>>()?;
    let single = node.targets.len() == 1;
    // What UPDATE IGNORE has looked up: rows in the way are kept, with a warning.
    let mut existing = Existing::default();
    let mut writer =
        RowWriter::new(session, context.eval, targets.iter().map(|target| target.layout.info.id));
    writer.meets_own_changes = !single;
    while let Some(chunk) = rows.next(session).await? {
        session.check_writer()?;
        for ((target, plan), checks) in targets.iter_mut().zip(&node.targets).zip(&mut view_checks) {
            let fresh = target.fresh_rows(session.writing()?, &chunk, &types).await?;
            let computed = match fresh.places.len() {
                0 | 1 => Vec::new(),
                _ => compute_ahead(context.eval, target, &plan.assignments, &chunk),
            };
            for (index, place) in fresh.places {
                counts.found += 1;
                target.maker.set_row(counts.found);
                let mut child_row = chunk.row(index, &types);
                let old = target.old_row(&place, &child_row, fresh.full.as_ref())?;
                let Some(open) = session.transaction() else { continue };
                let Some(old) = writer.current(open, &target.layout, old)? else { continue };
                let mut new_row = old.row.clone();
                let mut assigned = Vec::with_capacity(plan.assignments.len());
                for (number, assignment) in plan.assignments.iter().enumerate() {
                    match &assignment.value {
                        None => {
                            session.assign_default(&target.maker, &mut new_row, assignment.column).await?
                        }
                        Some(value) => {
                            let from = value.field_type_ref();
                            let value = match computed.get(number) {
                                Some(Some(values)) => values.datum(index, 0, from),
                                _ => value.eval_row(context.eval, &child_row, &types)?,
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
                    session.fire(&target.layout.info, "BEFORE UPDATE", &old.row, &mut new_row).await?,
                );
                target.maker.check_updated_nulls(&mut new_row, true)?;
                if new_row == old.row {
                    session.fire(&target.layout.info, "AFTER UPDATE", &old.row, &mut new_row).await?;
                    continue;
                }
                target.maker.touch(&mut new_row, &assigned);
                target.maker.generate(&mut new_row)?;
                if !target.maker.keeps_checks(&new_row)?
                    || !checks.accept(session, &target.maker, &new_row, &child_row).await?
                {
                    continue;
                }
                let new_place = target.layout.new_place(&new_row, &place);
                let Some(mut new_place) = target.maker.unless_ignored(new_place)? else { continue };
                if target.layout.renumbers(&place, &new_place) {
                    let ids = session.counter_of(&plan.table.source, AutoIdKind::RowId)?;
                    new_place.handle = Handle::Int(ids.next(1, 1, 1, i64::MAX as u64).await? as i64);
                }
                let Some(open) = session.transaction() else { continue };
                if node.ignore {
                    let (old, new) = ((&old.row[..], &old.place), (&new_row[..], &new_place));
                    if let Some(other) = existing.other_owner(open, &target.layout, old, new).await? {
                        let error = target.layout.duplicate(other.index.as_ref(), &new_row);
                        target.maker.warn(ErrorCode::DupEntry, error.to_string());
                        continue;
                    }
                }
                let change = Change::Update((&old.row, &old.place), (&new_row, &new_place));
                let omitted = (!rows.omitted().is_empty()).then(|| {
                    let key = target.layout.key_at(&place);
                    (open.incomplete.omitted_columns(&open.txn, &key, rows.omitted()), key)
                });
                if writer.apply(session, &mut target.layout, change).await? {
                    if let Some((columns, key)) = omitted {
                        let open = session.writing()?;
                        open.incomplete.note(&open.txn, key, &target.layout.info, columns);
                    }
                    counts.changed += 1;
                    counts.affected += 1;
                    if let Some(value) = target
                        .maker
                        .counted_value(&new_row)
                        .filter(|value| Some(*value) > target.maker.counted_value(&old.row))
                    {
                        let table = &plan.table.source;
                        session.counter_of(table, AutoIdKind::of_column(&table.info))?.rebase(value).await?;
                    }
                }
            }
        }
    }
    // An optimistic commit would not wait for the locks on rows that were found but not changed.
    // Streamed rows could not be locked in advance.
    let locks_found =
        (counts.changed < counts.found && session.start_locking(context)) || rows.buffered().is_none();
    if let Some(open) = session.transaction() {
        if locks_found {
            let found: Vec<_> = targets.iter().flat_map(Target::met_keys).collect();
            open.lock_keys(found, LockOptions::default()).await?;
        }
        writer.lock_parents(open).await?;
    }
    Ok(counts)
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
