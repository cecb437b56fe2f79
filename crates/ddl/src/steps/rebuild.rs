//! Rebuilding a table.
//!
//! ```text
//!  job's state           readers   writers             the job
//!  delete only           old       old, and its log    copies the rows
//!  write reorganization  old       wait                copies what is left in the log
//!  write only            new       wait
//!  public                new       new
//! ```

use tidewater_catalog::{InfoSchema, Job, JobKind, SchemaState, TableInfo};
use tidewater_codec::{ColumnId, PhysicalTableId, physical_key};

use super::foreign_key::follow_columns;
use super::partition::{number_partitions, open_again};
use super::table::empty_storage;
use super::{job_table, let_write, next, nothing_left, put};
use crate::backfill::numbering::{last_number, numbering_base};
use crate::error::DdlError;
use crate::meta::Meta;
use crate::reorg::needs_reorganization;
use crate::runner::{Changes, Outcome, Work};

pub(super) async fn advance(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &mut Job,
    new: TableInfo,
) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    let doing = |work, changes| Ok(Changes { outcome: Some(Outcome::Work(work)), ..changes });
    match job.schema_state {
        SchemaState::None => {
            super::check_names_free(schema, job, &new.checks)?;
            let mut storage = empty_storage(&new, PhysicalTableId(0));
            number_partitions(meta, &mut storage).await?;
            if let JobKind::RebuildTable { table: new, .. } = &mut job.kind {
                new.set_storage(storage);
                new.change_log = None;
                if new.has_global_index() {
                    new.global_indexes_as = Some(PhysicalTableId(meta.take_ids(1).await?));
                }
            }
            table.change_log = Some(PhysicalTableId(meta.take_ids(1).await?));
            put(meta, job.schema_id, &mut table)?;
            job.schema_state = SchemaState::DeleteOnly;
            doing(Work::Rebuild, next(job.schema_id, table.id))
        }
        SchemaState::DeleteOnly if !job.backfill_done => doing(Work::Rebuild, Changes::default()),
        SchemaState::DeleteOnly => {
            table.writes_wait = true;
            put(meta, job.schema_id, &mut table)?;
            (job.schema_state, job.backfill_done) = (SchemaState::WriteReorg, false);
            doing(Work::CompleteRebuild, next(job.schema_id, table.id))
        }
        SchemaState::WriteReorg if !job.backfill_done => doing(Work::CompleteRebuild, Changes::default()),
        SchemaState::WriteReorg => replace(meta, schema, job, &table, new).await,
        _ => let_write(meta, job, table),
    }
}

async fn replace(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &mut Job,
    old: &TableInfo,
    mut new: TableInfo,
) -> Result<Changes, DdlError> {
    meta.drop_rows(old).await?;
    // Hidden row ids and a new AUTO_INCREMENT column have counted the rows from 1.
    let is_numbered = new.auto_increment_column().is_some_and(|column| old.column_by_id(column.id).is_none());
    if is_numbered {
        meta.drop_table(job.schema_id, old.id)?;
    }
    let last = match old.change_log {
        _ if is_numbered => job.row_count.saturating_add(numbering_base(&job.kind)),
        Some(log) => job.row_count.max(last_number(meta.txn(), log).await?),
        None => job.row_count,
    };
    meta.raise_counters(job.schema_id, old.id, last).await?;
    // Jobs of other tables may have renamed what they refer to.
    new.foreign_keys = old
        .foreign_keys
        .iter()
        .filter(|key| new.foreign_keys.iter().any(|kept| kept.id == key.id))
        .cloned()
        .collect();
    let renamed: Vec<_> = old
        .columns
        .iter()
        .filter_map(|old| Some((&old.name, new.column_by_id(old.id)?.name.clone())))
        .filter(|(old, new)| *old != new)
        .collect();
    for name in new.foreign_keys.iter_mut().flat_map(|key| &mut key.columns) {
        if let Some((_, to)) = renamed.iter().find(|(from, _)| *from == name) {
            *name = to.clone();
        }
    }
    renumber_retyped(old, &mut new);
    new.writes_wait = true;
    put(meta, job.schema_id, &mut new)?;
    job.schema_state = SchemaState::WriteOnly;
    let mut changes = Changes { forget_counters: vec![new.id], ..next(job.schema_id, new.id) };
    changes.release_counters = (!is_numbered).then_some((new.id, last));
    changes.had_auto_increment = old.auto_increment_column().is_some();
    follow_columns(meta, schema, job, &renamed, &mut changes).await?;
    Ok(changes)
}

/// Gives columns with other values other ids, so that their old statistics do not count.
pub(crate) fn renumber_retyped(old: &TableInfo, new: &mut TableInfo) {
    for column in &mut new.columns {
        if old
            .column_by_id(column.id)
            .is_some_and(|old| needs_reorganization(&old.field_type, &column.field_type))
        {
            new.max_column_id += 1;
            (column.id, column.origin_default, column.origin_default_bytes) =
                (ColumnId(new.max_column_id), None, None);
        }
    }
}

pub(super) async fn take_back(
    meta: &mut Meta<'_>,
    job: &mut Job,
    copy: &TableInfo,
) -> Result<Changes, DdlError> {
    match job.schema_state {
        SchemaState::None => Ok(nothing_left()),
        SchemaState::DeleteOnly | SchemaState::WriteReorg => {
            let mut table = job_table(meta, job).await?;
            assert!(
                table.all_physical_tables().is_disjoint(&copy.all_physical_tables()),
                "the copy that is dropped is in use"
            );
            meta.drop_rows(copy).await?;
            if let Some(log) = table.change_log.take() {
                meta.add_delete_range(physical_key::table_range(log)).await?;
            }
            let_write(meta, job, table)
        }
        _ => open_again(meta, job).await,
    }
}
