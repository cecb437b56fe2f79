//! Changes of partitions.
//!
//! A partition comes *closed*: a version in which it is read, while nodes of the version before do not look into it,
//! and one in which rows go there. One that goes leaves in a version in which the table cannot be written to: a row
//! written to another partition instead would be missed by nodes that still look for it here.
//!
//! Rows that go to other partitions are copied:
//!
//! ```text
//!  version   readers   writers                    the new partitions
//!  1         old       old, copies removed        delete-only
//!  2         old       old and copies             write-reorganization; then every row is copied
//!  3         new       wait                       are the table's own
//!  4         new       new
//! ```

use std::collections::BTreeSet;

use tidewater_catalog::{
    CiName, InfoSchema, Job, PartitionChange, PartitionDefinition, PartitionInfo, SchemaState, Storage,
    TableInfo,
};
use tidewater_codec::{DbId, PhysicalTableId, TableId, physical_key};
use tidewater_types::ErrorCode;

use crate::alter::check_exchange;
use crate::define::refuse;
use crate::error::{DdlError, outdated};
use crate::foreign_keys::references_to;
use crate::meta::Meta;
use crate::runner::{Changes, Outcome, Work};

use super::{finished, job_table, let_write, next, nothing_left, put};

pub(super) async fn add(
    meta: &mut Meta<'_>,
    job: &mut Job,
    added: &[PartitionDefinition],
) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    let info = partitions(&mut table)?;
    let mut definitions = std::mem::take(&mut info.definitions);
    if job.schema_state == SchemaState::None {
        let first = meta.take_ids(added.len() as i64).await?;
        definitions.extend((first..).zip(added).map(|(id, definition)| PartitionDefinition {
            id: PhysicalTableId(id),
            is_closed: true,
            ..definition.clone()
        }));
        info.set_definitions(definitions);
        job.schema_state = SchemaState::WriteOnly;
        put(meta, job.schema_id, &mut table)?;
        return Ok(next(job.schema_id, table.id));
    }
    for definition in &mut definitions {
        definition.is_closed = false;
    }
    info.set_definitions(definitions);
    job.schema_state = SchemaState::Public;
    put(meta, job.schema_id, &mut table)?;
    Ok(finished(job.schema_id, table.id))
}

/// Takes partitions back that were not opened.
pub(super) async fn take_back(meta: &mut Meta<'_>, job: &Job) -> Result<Changes, DdlError> {
    let Some(mut table) = meta.table(job.schema_id, job.table_id).await? else { return Ok(nothing_left()) };
    let Some(info) = &mut table.partition else { return Ok(nothing_left()) };
    if !info.definitions.iter().any(|definition| definition.is_closed) {
        return Ok(nothing_left());
    }
    let mut definitions = std::mem::take(&mut info.definitions);
    definitions.retain(|definition| !definition.is_closed);
    info.set_definitions(definitions);
    put(meta, job.schema_id, &mut table)?;
    Ok(finished(job.schema_id, table.id))
}

pub(super) async fn drop(meta: &mut Meta<'_>, job: &mut Job, names: &[CiName]) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    if table.writes_wait {
        return let_write(meta, job, table);
    }
    let info = partitions(&mut table)?;
    let names: BTreeSet<&str> = names.iter().map(CiName::lower).collect();
    let (dropped, kept) = std::mem::take(&mut info.definitions)
        .into_iter()
        .partition::<Vec<_>, _>(|definition| names.contains(definition.name.lower()));
    info.set_definitions(kept);
    let dropped = dropped.iter().map(|definition| definition.id).collect();
    leave(meta, job, table, dropped).await
}

pub(super) async fn truncate(
    meta: &mut Meta<'_>,
    job: &mut Job,
    names: &[CiName],
) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    if table.writes_wait {
        return let_write(meta, job, table);
    }
    let info = partitions(&mut table)?;
    let names: BTreeSet<&str> = names.iter().map(CiName::lower).collect();
    let mut definitions = std::mem::take(&mut info.definitions);
    let emptied = definitions.iter_mut().filter(|definition| names.contains(definition.name.lower()));
    let first = meta.take_ids(names.len() as i64).await?;
    let emptied: Vec<PhysicalTableId> = (first..)
        .zip(emptied)
        .map(|(id, definition)| std::mem::replace(&mut definition.id, PhysicalTableId(id)))
        .collect();
    info.set_definitions(definitions);
    leave(meta, job, table, emptied).await
}

/// Moves the rows of a table to other partitions, or to none.
pub(super) async fn move_rows(meta: &mut Meta<'_>, job: &mut Job, to: &Storage) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    if table.writes_wait {
        return let_write(meta, job, table);
    }
    let state = table.partition_change.as_ref().map(|change| change.state);
    match state {
        None => {
            let mut to = to.clone();
            number_partitions(meta, &mut to).await?;
            let state = SchemaState::DeleteOnly;
            table.partition_change = Some(Box::new(PartitionChange { to, state }));
            job.schema_state = state;
            put(meta, job.schema_id, &mut table)?;
            return Ok(next(job.schema_id, table.id));
        }
        Some(SchemaState::DeleteOnly) => {
            let state = SchemaState::WriteReorg;
            table.partition_change.iter_mut().for_each(|change| change.state = state);
            job.schema_state = state;
            put(meta, job.schema_id, &mut table)?;
            let mut changes = next(job.schema_id, table.id);
            changes.outcome = Some(Outcome::Work(Work::CopyRows));
            return Ok(changes);
        }
        // The work was interrupted: by a failure, or a restart.
        Some(_) if !job.backfill_done => {
            return Ok(Changes { outcome: Some(Outcome::Work(Work::CopyRows)), ..Changes::default() });
        }
        Some(_) => {}
    }
    let before: BTreeSet<PhysicalTableId> = table.physical_tables().collect();
    if let Some(change) = table.partition_change.take() {
        table.set_storage(change.to);
    }
    let now: BTreeSet<PhysicalTableId> = table.physical_tables().collect();
    leave(meta, job, table, before.difference(&now).copied().collect()).await
}

/// Takes back what a failed change has copied. Nobody has read it.
pub(super) async fn take_copies_back(meta: &mut Meta<'_>, job: &mut Job) -> Result<Changes, DdlError> {
    let Some(mut table) = meta.table(job.schema_id, job.table_id).await? else { return Ok(nothing_left()) };
    if table.writes_wait {
        return complete(meta, job, table);
    }
    let own: BTreeSet<PhysicalTableId> = table.physical_tables().collect();
    let Some(change) = table.partition_change.take() else { return Ok(nothing_left()) };
    for copies in change.to.physical_tables().filter(|copies| !own.contains(copies)) {
        meta.add_delete_range(physical_key::table_range(copies)).await?;
    }
    put(meta, job.schema_id, &mut table)?;
    Ok(finished(job.schema_id, table.id))
}

/// Completes a change that has come too far to be taken back, should the store have failed too often in its last step.
pub(super) async fn open_again(meta: &mut Meta<'_>, job: &mut Job) -> Result<Changes, DdlError> {
    match meta.table(job.schema_id, job.table_id).await? {
        Some(table) if table.writes_wait => complete(meta, job, table),
        _ => Ok(nothing_left()),
    }
}

fn complete(meta: &mut Meta<'_>, job: &mut Job, table: TableInfo) -> Result<Changes, DdlError> {
    job.error = None;
    let_write(meta, job, table)
}

/// The other side of EXCHANGE PARTITION.
pub(super) struct Exchange<'j> {
    pub(super) partition: &'j CiName,
    pub(super) schema_id: DbId,
    pub(super) table_id: TableId,
    pub(super) validates: bool,
}

/// A partition and a table change places while neither table can be written to.
pub(super) async fn exchange(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &mut Job,
    with: Exchange<'_>,
) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    let mut other = meta.table(with.schema_id, with.table_id).await?.ok_or_else(outdated)?;
    let mut outcome = Outcome::Next;
    match job.schema_state {
        SchemaState::None => {
            check_exchange(&table, &other, with.partition.as_str())?;
            check_no_references(schema, with.schema_id, &other)?;
            (table.writes_wait, other.writes_wait) = (true, true);
            job.schema_state = SchemaState::WriteOnly;
            if with.validates {
                outcome = Outcome::Work(Work::CheckRows);
            }
        }
        // The work was interrupted: by a failure, or a restart.
        SchemaState::WriteOnly if with.validates && !job.backfill_done => {
            return Ok(Changes { outcome: Some(Outcome::Work(Work::CheckRows)), ..Changes::default() });
        }
        SchemaState::WriteOnly => {
            // The job of another table may have added one since.
            check_no_references(schema, with.schema_id, &other)?;
            change_places(&mut table, &mut other, with.partition)?;
            job.schema_state = SchemaState::WriteReorg;
        }
        _ => {
            meta.level_counters((job.schema_id, &table), (with.schema_id, &other)).await?;
            (table.writes_wait, other.writes_wait) = (false, false);
            job.schema_state = SchemaState::Public;
            outcome = Outcome::Finished;
        }
    }
    put(meta, job.schema_id, &mut table)?;
    put(meta, with.schema_id, &mut other)?;
    let mut changes = next(job.schema_id, table.id);
    changes.diff.tables.push((with.schema_id, other.id));
    changes.outcome = Some(outcome);
    // The exchanged rows may have numbers from the ranges that this node has reserved.
    changes.forget_counters = vec![table.id, other.id];
    Ok(changes)
}

fn check_no_references(schema: &InfoSchema, database: DbId, table: &TableInfo) -> Result<(), DdlError> {
    let database = schema.database_by_id(database).ok_or_else(outdated)?;
    if references_to(schema, database, table).next().is_some() {
        return Err(refuse(ErrorCode::PartitionExchangeForeignKey, &[&table.name]));
    }
    Ok(())
}

fn change_places(table: &mut TableInfo, other: &mut TableInfo, name: &CiName) -> Result<(), DdlError> {
    let has_row_ids = !table.is_clustered();
    let info = partitions(table)?;
    let mut definitions = std::mem::take(&mut info.definitions);
    let definition =
        definitions.iter_mut().find(|definition| definition.name == *name).ok_or_else(outdated)?;
    let of_partition = std::mem::replace(&mut definition.id, other.whole());
    info.set_definitions(definitions);
    other.set_storage(Storage::Whole(of_partition));
    table.row_ids_repeat |= has_row_ids;
    // Storage keeps the values of dropped columns, and for a while the entries of dropped indexes, under their ids.
    table.max_column_id = table.max_column_id.max(other.max_column_id);
    table.max_index_id = table.max_index_id.max(other.max_index_id);
    (other.max_column_id, other.max_index_id) = (table.max_column_id, table.max_index_id);
    Ok(())
}

/// Ends an exchange that cannot be made: the tables are as they were, or it is completed.
pub(super) async fn end_exchange(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &mut Job,
    with: Exchange<'_>,
) -> Result<Changes, DdlError> {
    match job.schema_state {
        SchemaState::WriteReorg => {
            job.error = None;
            exchange(meta, schema, job, with).await
        }
        SchemaState::WriteOnly => {
            let mut changes = nothing_left();
            for (database, id) in [(job.schema_id, job.table_id), (with.schema_id, with.table_id)] {
                let Some(mut table) = meta.table(database, id).await? else { continue };
                table.writes_wait = false;
                put(meta, database, &mut table)?;
                changes.diff.tables.push((database, id));
            }
            Ok(changes)
        }
        _ => Ok(nothing_left()),
    }
}

/// Writes a table that has left some of its places, which nodes of the version before still read.
async fn leave(
    meta: &mut Meta<'_>,
    job: &mut Job,
    mut table: TableInfo,
    places: Vec<PhysicalTableId>,
) -> Result<Changes, DdlError> {
    for place in places {
        meta.add_delete_range(physical_key::table_range(place)).await?;
    }
    table.writes_wait = true;
    put(meta, job.schema_id, &mut table)?;
    job.schema_state = SchemaState::WriteOnly;
    Ok(next(job.schema_id, table.id))
}

/// Gives ids to the places that have none yet.
pub(super) async fn number_partitions(meta: &mut Meta<'_>, storage: &mut Storage) -> Result<(), DdlError> {
    let mut places: Vec<&mut PhysicalTableId> = match storage {
        Storage::Whole(id) => vec![id],
        Storage::Partitions(info) => {
            info.definitions.iter_mut().map(|definition| &mut definition.id).collect()
        }
    };
    places.retain(|id| id.0 == 0);
    if places.is_empty() {
        return Ok(());
    }
    let first = meta.take_ids(places.len() as i64).await?;
    for (id, place) in (first..).zip(places) {
        *place = PhysicalTableId(id);
    }
    Ok(())
}

fn partitions(table: &mut TableInfo) -> Result<&mut PartitionInfo, DdlError> {
    // Another statement has changed the table since.
    table.partition.as_mut().ok_or_else(outdated)
}
