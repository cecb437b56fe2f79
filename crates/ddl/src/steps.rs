//! One step of a job: metadata in, metadata out. Each kind of change has its function; what takes long is given back
//! as [`Work`](crate::runner::Work).

mod column;
mod database;
mod foreign_key;
mod index;
mod materialized_view;
mod multi;
mod partition;
mod policy;
mod program;
mod rebuild;
mod table;

use tidewater_catalog::{CheckInfo, InfoSchema, Job, JobKind, JobState, SchemaState, SubJob, TableInfo};
use tidewater_codec::{DbId, TableId};
use tidewater_types::ErrorCode;

use crate::define::{refuse, rename_hidden_keys};
use crate::error::{DdlError, outdated};
use crate::meta::Meta;
use crate::runner::{Changes, Outcome};

pub(crate) use multi::{give_up_undo, has_destroyed_values};
pub(crate) use rebuild::renumber_retyped;

/// Makes the job's next step.
pub(crate) async fn apply(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &mut Job,
) -> Result<Changes, DdlError> {
    materialized_view::check(schema, job)?;
    let kind = job.kind.clone();
    match kind {
        JobKind::CreateDatabase { database } => database::create(meta, schema, job.id, &database).await,
        JobKind::DropDatabase => database::drop(meta, schema, job).await,
        JobKind::AlterDatabase { charset, collation } => {
            database::alter(meta, job, |database| {
                (database.charset, database.collation) = (charset, collation)
            })
            .await
        }
        JobKind::PlaceDatabase { policy } => {
            database::alter(meta, job, |database| database.placement_policy = policy).await
        }
        JobKind::ChangePolicy { old, new } => policy::change(meta, schema, old, new).await,
        JobKind::CreateTable { table } => table::create(meta, schema, job, &table).await,
        JobKind::CreateView { view, replaces } => {
            table::create_view(meta, schema, job, &view, replaces).await
        }
        JobKind::DropTable | JobKind::DropView => table::drop(meta, job).await,
        JobKind::ChangeProgram { old, new, .. } if job.table_id == TableId(0) => {
            program::change(meta, job, old, new).await
        }
        JobKind::ChangeProgram { old, new, position } => {
            program::change_trigger(meta, schema, job, old.map(|(.., id)| id), new, position).await
        }
        JobKind::TruncateTable { new_id } => table::truncate(meta, job, new_id).await,
        JobKind::RenameTables { renames } => table::rename(meta, schema, &renames).await,
        JobKind::AddColumn { column, position } => column::add(meta, job, &column, &position).await,
        JobKind::DropColumn { name } => column::drop(meta, job, &name).await,
        JobKind::ModifyColumn { old_name, column, position, changing_column } => {
            let mut changes =
                column::modify(meta, job, &old_name, &column, &position, changing_column).await?;
            // A change that rewrites the rows renames the column only in a later step.
            if job_table(meta, job).await?.column(old_name.lower()).is_none() {
                let renamed = [(&old_name, column.name.clone())];
                foreign_key::follow_columns(meta, schema, job, &renamed, &mut changes).await?;
            }
            Ok(changes)
        }
        JobKind::AddIndex { index } => index::add(meta, job, &index).await,
        JobKind::DropIndex { name, .. } => index::drop(meta, job, &name).await,
        JobKind::RenameIndex { from, to } => {
            alter(meta, job, |table| {
                if let Some(index) = table.indices.iter_mut().find(|index| index.name == from) {
                    index.name = to.clone();
                    rename_hidden_keys(table, &from, &to);
                }
                Ok(())
            })
            .await
        }
        JobKind::AlterIndexVisibility { name, invisible } => {
            alter(meta, job, |table| {
                if let Some(index) = table.indices.iter_mut().find(|index| index.name == name) {
                    index.invisible = invisible;
                }
                Ok(())
            })
            .await
        }
        JobKind::ChangeSetting { setting } => {
            alter(meta, job, |table| {
                setting.apply(table);
                Ok(())
            })
            .await
        }
        JobKind::AlterTableComment { comment } => {
            alter(meta, job, |table| {
                table.comment = comment;
                Ok(())
            })
            .await
        }
        JobKind::AlterTableCharset { charset, collation, convert_columns } => {
            alter(meta, job, |table| table::set_charset(table, charset, collation, convert_columns)).await
        }
        JobKind::RebaseAutoIncrement { next } => table::rebase(meta, job, next).await,
        JobKind::AddForeignKey { foreign_key } => foreign_key::add(meta, schema, job, foreign_key).await,
        JobKind::DropForeignKey { name } => {
            alter(meta, job, |table| {
                table.foreign_keys.retain(|key| key.name != name);
                Ok(())
            })
            .await
        }
        JobKind::PutCheck { check } => {
            check_names_free(schema, job, std::slice::from_ref(&check))?;
            alter(meta, job, |table| {
                match table.checks.iter_mut().find(|other| other.name == check.name) {
                    Some(other) => *other = check,
                    None => table.checks.push(check),
                }
                Ok(())
            })
            .await
        }
        JobKind::DropCheck { name } => {
            alter(meta, job, |table| {
                table.checks.retain(|check| check.name != name);
                Ok(())
            })
            .await
        }
        JobKind::AddPartitions { definitions } => partition::add(meta, job, &definitions).await,
        JobKind::DropPartitions { names } => partition::drop(meta, job, &names).await,
        JobKind::TruncatePartitions { names } => partition::truncate(meta, job, &names).await,
        JobKind::RebuildTable { table, .. } => Box::pin(rebuild::advance(meta, schema, job, *table)).await,
        JobKind::MoveRows { to, .. } => partition::move_rows(meta, job, &to).await,
        JobKind::ExchangePartition { partition, schema_id, table_id, validates } => {
            let with = partition::Exchange { partition: &partition, schema_id, table_id, validates };
            partition::exchange(meta, schema, job, with).await
        }
        JobKind::MultiSchemaChange { changes } => multi::advance(meta, schema, job, changes).await,
    }
}

/// Refuses a job that was planned by looking at a table which is not like that any more.
pub(crate) async fn check_planned(meta: &mut Meta<'_>, job: &Job) -> Result<(), DdlError> {
    let Some(planned) = meta.plan(job.id).await?.planned_ts else { return Ok(()) };
    match meta.table(job.schema_id, job.table_id).await? {
        Some(table) if table.update_ts == planned => Ok(()),
        _ => Err(outdated()),
    }
}

/// Takes back what a failed job has done so far, in as many steps as other nodes need: what writers keep is first only
/// deleted by them, and gone a version later. Otherwise an entry that one node leaves behind would lead another, for
/// which the object is still there, to a row that has nothing to do with it.
pub(crate) async fn roll_back(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &mut Job,
) -> Result<Changes, DdlError> {
    job.state = JobState::Rollingback;
    match job.kind.clone() {
        JobKind::ModifyColumn { .. } => column::take_change_back(meta, job).await,
        JobKind::AddIndex { index } => index::take_back(meta, job, &index.name).await,
        JobKind::AddColumn { column, .. } => column::take_back(meta, job, &column.name).await,
        JobKind::CreateDatabase { .. }
        | JobKind::DropDatabase
        | JobKind::AlterDatabase { .. }
        | JobKind::PlaceDatabase { .. }
        | JobKind::ChangePolicy { .. }
        | JobKind::CreateTable { .. }
        | JobKind::CreateView { .. }
        | JobKind::ChangeProgram { .. }
        | JobKind::DropTable
        | JobKind::DropView
        | JobKind::TruncateTable { .. }
        | JobKind::RenameTables { .. }
        | JobKind::DropColumn { .. }
        | JobKind::DropIndex { .. }
        | JobKind::RenameIndex { .. }
        | JobKind::AlterIndexVisibility { .. }
        | JobKind::AlterTableComment { .. }
        | JobKind::ChangeSetting { .. }
        | JobKind::AlterTableCharset { .. }
        | JobKind::RebaseAutoIncrement { .. }
        | JobKind::AddForeignKey { .. }
        | JobKind::DropForeignKey { .. }
        | JobKind::PutCheck { .. }
        | JobKind::DropCheck { .. } => Ok(nothing_left()),
        JobKind::AddPartitions { .. } => partition::take_back(meta, job).await,
        JobKind::RebuildTable { table, .. } => Box::pin(rebuild::take_back(meta, job, &table)).await,
        JobKind::MoveRows { .. } => partition::take_copies_back(meta, job).await,
        JobKind::DropPartitions { .. } | JobKind::TruncatePartitions { .. } => {
            partition::open_again(meta, job).await
        }
        JobKind::ExchangePartition { partition, schema_id, table_id, validates } => {
            let with = partition::Exchange { partition: &partition, schema_id, table_id, validates };
            partition::end_exchange(meta, schema, job, with).await
        }
        JobKind::MultiSchemaChange { changes } => multi::take_back(meta, schema, job, changes).await,
    }
}

/// Whether a job may end where it is when the store fails again and again. One that drops something piece by piece goes
/// on until it gets through: nobody could drop the rest, nor add anything under its name.
pub(crate) fn may_give_up(job: &Job) -> bool {
    let drops = |kind: &JobKind| matches!(kind, JobKind::DropColumn { .. } | JobKind::DropIndex { .. });
    match &job.kind {
        JobKind::MultiSchemaChange { changes } => {
            !changes.iter().any(|sub| sub.state == JobState::Running && drops(&sub.kind))
        }
        kind => !drops(kind),
    }
}

/// Whether cancelling a job now would leave its table as it was.
pub(crate) fn is_reversible(job: &Job) -> bool {
    let destroyed_values = |sub: &SubJob| {
        sub.state == JobState::Synced
            && matches!(
                sub.kind,
                JobKind::DropColumn { .. } | JobKind::ModifyColumn { changing_column: Some(_), .. }
            )
    };
    match (job.state, &job.kind) {
        (JobState::Queueing, _) => true,
        (JobState::Rollingback, _) => false,
        (_, JobKind::MultiSchemaChange { changes }) if changes.iter().any(destroyed_values) => false,
        _ => may_give_up(job),
    }
}

/// Names of CHECK constraints are the database's: no other table of it may have one.
fn check_names_free(schema: &InfoSchema, job: &Job, checks: &[CheckInfo]) -> Result<(), DdlError> {
    if checks.is_empty() {
        return Ok(());
    }
    let database = job.schema_name.to_lowercase();
    let others = schema.tables(&database).filter(|table| table.id != job.table_id);
    let mut taken = others.flat_map(|table| &table.checks).map(|check| &check.name);
    match taken.find(|name| checks.iter().any(|check| check.name == **name)) {
        Some(name) => Err(refuse(ErrorCode::CheckConstraintDupName, &[name])),
        None => Ok(()),
    }
}

/// A change of one table's description in one step.
async fn alter(
    meta: &mut Meta<'_>,
    job: &Job,
    change: impl FnOnce(&mut TableInfo) -> Result<(), DdlError>,
) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    change(&mut table)?;
    put(meta, job.schema_id, &mut table)?;
    Ok(finished(job.schema_id, table.id))
}

/// The job's table as it is stored.
async fn job_table(meta: &mut Meta<'_>, job: &Job) -> Result<TableInfo, DdlError> {
    // Another statement has dropped or moved it since.
    meta.table(job.schema_id, job.table_id).await?.ok_or_else(outdated)
}

/// Writes a table with the time of the change.
fn put(meta: &mut Meta<'_>, database: DbId, table: &mut TableInfo) -> Result<(), DdlError> {
    table.renumber();
    table.refresh_key_flags();
    table.update_ts = meta.now();
    meta.put_table(database, table)
}

/// The last step of a change that kept writers waiting until no node reads what was before it.
fn let_write(meta: &mut Meta<'_>, job: &mut Job, mut table: TableInfo) -> Result<Changes, DdlError> {
    table.writes_wait = false;
    put(meta, job.schema_id, &mut table)?;
    job.schema_state = SchemaState::Public;
    Ok(finished(job.schema_id, table.id))
}

/// The end of a job that changes nothing more.
fn nothing_left() -> Changes {
    Changes { outcome: Some(Outcome::Finished), ..Changes::default() }
}

fn finished(database: DbId, table: TableId) -> Changes {
    let mut changes = next(database, table);
    changes.outcome = Some(Outcome::Finished);
    changes
}

fn next(database: DbId, table: TableId) -> Changes {
    let mut changes = Changes::default();
    changes.diff.tables.push((database, table));
    changes
}
