//! Several changes of one ALTER TABLE, as one job.
//!
//! They are carried out one after the other, and the first step of one shares a version with the last step of the one
//! before. If one fails, it is taken back as if it were alone, and then those before it, the last first, each by a
//! change that leads back. A dropped column has none: the plan puts it behind all that the rows may let fail. If the
//! job is cancelled even later, the changes up to that one stay.
//!
//! Neighbors that all add or all drop plain columns share their steps. Each still records its own state, so they can
//! also be resumed or rolled back individually.

use futures::future::BoxFuture;
use tidewater_catalog::{CiName, InfoSchema, Job, JobKind, JobState, SchemaState, SubJob};

use super::{apply, column, nothing_left, roll_back};
use crate::error::DdlError;
use crate::meta::Meta;
use crate::reorg::is_lossy;
use crate::runner::{Changes, Outcome};

/// Goes on with the first change that is not done, and with those behind it as long as nothing but a step is needed.
pub(super) async fn advance(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &mut Job,
    mut changes: Vec<SubJob>,
) -> Result<Changes, DdlError> {
    let mut all = nothing_left();
    while let Some(at) = changes.iter().position(|sub| !sub.state.is_final()) {
        let mut part = part_of(job, &changes[at]);
        let (count, made) = match apply_first(meta, schema, &mut part, &changes[at..]).await {
            // What was done so far in this step stays: a change that cannot begin must not take half of another one
            // back.
            Err(error) if is_something(&all) && error.final_error().is_some() => {
                all.outcome = Some(Outcome::Next);
                break;
            }
            made => made?,
        };
        let sub = &mut changes[at];
        sub.state = JobState::Running;
        let is_done = take_in(job, sub, part, &made, JobState::Synced);
        let progress = (sub.state, sub.schema_state);
        for other in &mut changes[at + 1..at + count] {
            (other.state, other.schema_state) = progress;
        }
        merge(&mut all, made);
        if !is_done {
            break;
        }
        // A step on a closed table cannot wait for metadata locks, which the next change may need on other tables.
        let was_closed = schema.table_by_id(job.table_id).is_some_and(|table| table.writes_wait);
        if was_closed && changes.iter().any(|sub| !sub.state.is_final()) {
            all.outcome = Some(Outcome::Next);
            break;
        }
        all.outcome = Some(Outcome::Finished);
    }
    job.kind = JobKind::MultiSchemaChange { changes };
    Ok(all)
}

/// Takes back the last change that was begun.
pub(super) async fn take_back(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &mut Job,
    mut changes: Vec<SubJob>,
) -> Result<Changes, DdlError> {
    let mut all = nothing_left();
    let is_gone =
        |sub: &SubJob| sub.state == JobState::Synced && matches!(sub.kind, JobKind::DropColumn { .. });
    let kept = |changes: &[SubJob]| changes.iter().rposition(is_gone).map_or(0, |last| last + 1);
    while let Some(at) = (kept(&changes)..changes.len()).rfind(|at| is_begun(&changes[*at])) {
        let sub = &mut changes[at];
        let mut part = part_of(job, sub);
        let mut done = JobState::RollbackDone;
        let made = match (sub.state, &sub.undo) {
            (JobState::Running, _) => {
                let made = take_part_back(meta, schema, &mut part).await?;
                if part.error.is_none() {
                    // It had come too far, and was completed.
                    done = JobState::Synced;
                }
                made
            }
            (_, Some(undo)) => {
                part.kind = (**undo).clone();
                let made = apply_part(meta, schema, &mut part).await?;
                // The way back may take several steps, too.
                sub.undo = Some(Box::new(std::mem::replace(&mut part.kind, sub.kind.clone())));
                made
            }
            (_, None) => nothing_left(),
        };
        let is_done = take_in(job, sub, part, &made, done);
        merge(&mut all, made);
        if !is_done {
            break;
        }
        all.outcome = Some(Outcome::Finished);
    }
    job.kind = JobKind::MultiSchemaChange { changes };
    Ok(all)
}

/// Whether a job has completed a lossy change.
pub(crate) fn has_destroyed_values(job: &Job) -> bool {
    let JobKind::MultiSchemaChange { changes } = &job.kind else { return false };
    let is_added = |name: &CiName| {
        changes
            .iter()
            .any(|sub| matches!(&sub.kind, JobKind::AddColumn { column, .. } if column.name == *name))
    };
    let mut completed = changes.iter().filter(|sub| sub.state == JobState::Synced);
    completed.any(|sub| match (&sub.kind, sub.undo.as_deref()) {
        (JobKind::ModifyColumn { old_name, .. }, Some(JobKind::ModifyColumn { column: old, .. })) => {
            !is_added(old_name) && is_lossy(&sub.kind, Some(&**old))
        }
        _ => is_lossy(&sub.kind, None),
    })
}

/// Makes a job whose undo the rows keep refusing remove the unfinished index or column of that undo, and then end. The
/// earlier changes stay, because their undos assume that this one was made. Returns false if there is no such undo.
pub(crate) fn give_up_undo(job: &mut Job) -> bool {
    let JobKind::MultiSchemaChange { changes } = &mut job.kind else { return false };
    let Some(sub) = changes.iter_mut().rfind(|sub| is_begun(sub)) else { return false };
    let is_undoing = sub.state == JobState::Synced && sub.schema_state != SchemaState::None;
    let Some(undo) = sub.undo.take_if(|undo| {
        is_undoing && matches!(**undo, JobKind::AddIndex { .. } | JobKind::ModifyColumn { .. })
    }) else {
        return false;
    };
    (sub.kind, sub.state) = (*undo, JobState::Running);
    changes.iter_mut().for_each(|sub| sub.undo = None);
    true
}

/// Makes a step of `part`, the first of `changes`, and returns how many of them have made it.
async fn apply_first(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    part: &mut Job,
    changes: &[SubJob],
) -> Result<(usize, Changes), DdlError> {
    if let Some(made) = column::advance_together(meta, part, changes).await? {
        return Ok(made);
    }
    Ok((1, apply_part(meta, schema, part).await?))
}

/// [`apply`] calls [`advance`]: its future has to have a name here.
fn apply_part<'a>(
    meta: &'a mut Meta<'_>,
    schema: &'a InfoSchema,
    part: &'a mut Job,
) -> BoxFuture<'a, Result<Changes, DdlError>> {
    Box::pin(apply(meta, schema, part))
}

fn take_part_back<'a>(
    meta: &'a mut Meta<'_>,
    schema: &'a InfoSchema,
    part: &'a mut Job,
) -> BoxFuture<'a, Result<Changes, DdlError>> {
    Box::pin(roll_back(meta, schema, part))
}

fn is_something(changes: &Changes) -> bool {
    !changes.diff.tables.is_empty()
}

fn is_begun(sub: &SubJob) -> bool {
    !matches!(sub.state, JobState::Queueing | JobState::RollbackDone)
}

/// The job as it would be if it had this change alone.
fn part_of(job: &Job, sub: &SubJob) -> Job {
    Job { kind: sub.kind.clone(), schema_state: sub.schema_state, ..job.clone() }
}

/// Notes how far a change has come; gives whether it is done.
fn take_in(job: &mut Job, sub: &mut SubJob, part: Job, made: &Changes, done: JobState) -> bool {
    sub.kind = part.kind;
    sub.schema_state = part.schema_state;
    job.schema_state = part.schema_state;
    let is_done = matches!(made.outcome, Some(Outcome::Finished));
    if is_done {
        sub.state = done;
        // The way back begins anew, and so does the work of the next change.
        sub.schema_state = SchemaState::None;
        job.backfill_done = false;
        job.backfill_position = None;
    }
    is_done
}

fn merge(all: &mut Changes, made: Changes) {
    for table in made.diff.tables {
        if !all.diff.tables.contains(&table) {
            all.diff.tables.push(table);
        }
    }
    all.diff.databases.extend(made.diff.databases);
    all.forget_counters.extend(made.forget_counters);
    all.outcome = made.outcome;
}
