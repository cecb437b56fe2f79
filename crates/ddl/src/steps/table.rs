//! CREATE, DROP, TRUNCATE and RENAME TABLE, views, and what changes a whole table's description.

use tidewater_catalog::{CheckInfo, InfoSchema, Job, Storage, TableInfo, TableRename};
use tidewater_codec::{PhysicalTableId, TableId};
use tidewater_types::{Collation, ErrorCode};

use crate::define::is_hidden_key;
use crate::error::{DdlError, outdated, reject};
use crate::foreign_keys::references_to;
use crate::meta::Meta;
use crate::runner::{Changes, Outcome};

use super::partition::number_partitions;
use super::{check_names_free, finished, job_table, put};

pub(super) async fn create(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &Job,
    table: &TableInfo,
) -> Result<Changes, DdlError> {
    check_free(meta, schema, job, table.name.lower()).await?;
    check_names_free(schema, job, &table.checks)?;
    let mut table = table.clone();
    put(meta, job.schema_id, &mut table)?;
    meta.put_staged_table(table.id, None)?;
    if let first @ 2.. = table.auto_inc_id.cast_unsigned() {
        meta.raise_auto_increment(job.schema_id, &table, first - 1).await?;
    }
    let mut changes = finished(job.schema_id, table.id);
    for key in &table.foreign_keys {
        super::foreign_key::renew_parent(meta, schema, key, &mut changes).await?;
    }
    Ok(changes)
}

pub(super) async fn create_view(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &Job,
    view: &TableInfo,
    replaces: Option<TableId>,
) -> Result<Changes, DdlError> {
    let mut changes = finished(job.schema_id, view.id);
    match replaces {
        Some(old) => {
            if meta.table(job.schema_id, old).await?.is_none() {
                return Err(outdated());
            }
            meta.drop_table(job.schema_id, old)?;
            changes.diff.tables.insert(0, (job.schema_id, old));
        }
        None => check_free(meta, schema, job, view.name.lower()).await?,
    }
    let mut view = view.clone();
    put(meta, job.schema_id, &mut view)?;
    Ok(changes)
}

async fn check_free(meta: &mut Meta<'_>, schema: &InfoSchema, job: &Job, name: &str) -> Result<(), DdlError> {
    let Some(database) = meta.database(job.schema_id).await? else {
        return Err(outdated());
    };
    if crate::user_table(schema, database.name.lower(), name).is_some() {
        return Err(exists(name));
    }
    Ok(())
}

fn exists(name: &str) -> DdlError {
    reject(ErrorCode::TableExistsError, format!("Table '{name}' already exists"))
}

pub(super) async fn drop(meta: &mut Meta<'_>, job: &Job) -> Result<Changes, DdlError> {
    let table = job_table(meta, job).await?;
    meta.drop_rows(&table).await?;
    meta.drop_table(job.schema_id, table.id)?;
    meta.take_columnar_replica(table.id).await?;
    meta.drop_materialized_view(table.id).await?;
    let mut changes = finished(job.schema_id, table.id);
    changes.forget_counters.push(table.id);
    Ok(changes)
}

pub(super) async fn truncate(meta: &mut Meta<'_>, job: &Job, new_id: TableId) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    let old_id = table.id;
    meta.drop_rows(&table).await?;
    meta.drop_table(job.schema_id, old_id)?;
    meta.move_columnar_replica(old_id, new_id).await?;
    let mut storage = empty_storage(&table, new_id.unpartitioned());
    match meta.staged_tables().await?.into_iter().find(|staged| staged.table.id == new_id) {
        // An import has filled the new storage.
        Some(staged) => {
            meta.check_empty(&table).await?;
            meta.put_staged_table(new_id, None)?;
            storage = staged.table.partition.map_or(storage, Storage::Partitions);
        }
        None => number_partitions(meta, &mut storage).await?,
    }
    table.id = new_id;
    table.set_storage(storage);
    table.row_ids_repeat = false;
    table.global_indexes_as = None;
    table.auto_inc_id = 0;
    put(meta, job.schema_id, &mut table)?;
    let mut changes = Changes { outcome: Some(Outcome::Finished), ..Changes::default() };
    changes.diff.tables = vec![(job.schema_id, old_id), (job.schema_id, new_id)];
    changes.forget_counters.push(old_id);
    Ok(changes)
}

/// The partitions of a table without their ids, or `whole` if it has none.
pub(super) fn empty_storage(table: &TableInfo, whole: PhysicalTableId) -> Storage {
    let Some(mut info) = table.partition.clone() else { return Storage::Whole(whole) };
    info.definitions.iter_mut().for_each(|definition| definition.id = PhysicalTableId(0));
    Storage::Partitions(info)
}

pub(super) async fn rename(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    renames: &[TableRename],
) -> Result<Changes, DdlError> {
    let mut changes = Changes { outcome: Some(Outcome::Finished), ..Changes::default() };
    // Names that the statement frees or takes, in order: `a TO tmp, b TO a, tmp TO b` must work.
    let mut taken: Vec<(tidewater_codec::DbId, String, bool)> = Vec::new();
    for (position, rename) in renames.iter().enumerate() {
        let new_name = rename.new_name.lower().to_owned();
        let known = taken.iter().rev().find(|(db, name, _)| *db == rename.new_schema_id && *name == new_name);
        let is_taken = match known {
            Some((.., taken)) => *taken,
            None => schema
                .database_by_id(rename.new_schema_id)
                .and_then(|database| crate::user_table(schema, database.name.lower(), &new_name))
                .is_some_and(|table| table.id != rename.table_id),
        };
        if is_taken {
            return Err(exists(rename.new_name.as_str()));
        }
        if meta.database(rename.new_schema_id).await?.is_none() {
            return Err(outdated());
        }
        let Some(mut table) = meta.table(rename.old_schema_id, rename.table_id).await? else {
            return Err(outdated());
        };
        // An earlier job may have renamed it while this one was queued.
        if schema.table_by_id(table.id).is_some_and(|known| known.update_ts == table.update_ts)
            && table.name != rename.old_name
        {
            return Err(outdated());
        }
        // Constraints that were named after the table still are.
        for check in &mut table.checks {
            if let Some(number) = check.generated_number(rename.old_name.as_str()) {
                check.name = CheckInfo::generated_name(rename.new_name.as_str(), number);
            }
        }
        for key in &mut table.foreign_keys {
            if let Some(number) = key.name.as_str().strip_prefix(&format!("{}_ibfk_", rename.old_name)) {
                key.name = format!("{}_ibfk_{number}", rename.new_name).as_str().into();
            }
        }
        table.name = rename.new_name.clone();
        if rename.old_schema_id != rename.new_schema_id {
            if !table.triggers.is_empty() {
                return Err(crate::define::refuse(ErrorCode::TrgInWrongSchema, &[]));
            }
            meta.move_counters(rename.table_id, rename.old_schema_id, rename.new_schema_id).await?;
            meta.drop_table(rename.old_schema_id, rename.table_id)?;
            changes.diff.tables.push((rename.old_schema_id, rename.table_id));
            changes.forget_counters.push(rename.table_id);
        }
        put(meta, rename.new_schema_id, &mut table)?;
        changes.diff.tables.push((rename.new_schema_id, rename.table_id));
        rename_references(meta, schema, &renames[..=position], &mut changes).await?;
        taken.push((rename.old_schema_id, rename.old_name.lower().to_owned(), false));
        taken.push((rename.new_schema_id, new_name, true));
    }
    Ok(changes)
}

/// Foreign keys go on to refer to a table that has a new name. The last of `done` has just taken effect.
async fn rename_references(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    done: &[TableRename],
    changes: &mut Changes,
) -> Result<(), DdlError> {
    let Some(rename) = done.last() else { return Ok(()) };
    // `schema` has the tables as they were before the statement.
    let first = done.iter().find(|earlier| earlier.table_id == rename.table_id).unwrap_or(rename);
    let databases =
        [first.old_schema_id, rename.old_schema_id, rename.new_schema_id].map(|id| schema.database_by_id(id));
    let ([Some(origin), Some(old), Some(new)], Some(table)) =
        (databases, schema.table_by_id(rename.table_id))
    else {
        return Ok(());
    };
    for (home, other, _) in references_to(schema, origin, table) {
        // This pair or an earlier one may have moved and changed it.
        let moved = done.iter().rfind(|earlier| earlier.table_id == other.id);
        let home = moved.map_or(home.id, |moved| moved.new_schema_id);
        let Some(mut other) = meta.table(home, other.id).await? else { continue };
        for key in &mut other.foreign_keys {
            if key.ref_schema == old.name && key.ref_table == rename.old_name {
                key.ref_schema = new.name.clone();
                key.ref_table = rename.new_name.clone();
            }
        }
        put(meta, home, &mut other)?;
        changes.diff.tables.push((home, other.id));
    }
    Ok(())
}

pub(super) fn set_charset(
    table: &mut TableInfo,
    charset: String,
    collation: String,
    convert_columns: bool,
) -> Result<(), DdlError> {
    table.charset = charset;
    table.collation.clone_from(&collation);
    let Some(collation) = Collation::from_name(&collation) else { return Ok(()) };
    if !convert_columns {
        return Ok(());
    }
    let indexed: Vec<String> = table
        .indices
        .iter()
        .flat_map(|index| index.columns.iter().map(|part| part.name.lower().to_owned()))
        .collect();
    for column in &mut table.columns {
        let own = &column.field_type;
        // The column of an expression index has the collation of its expression.
        if !own.has_charset() || own.is_binary_string() || own.collation == collation || is_hidden_key(column)
        {
            continue;
        }
        // An index has the numbers of an ENUM or a SET.
        if own.is_text() && indexed.iter().any(|name| column.name.matches(name)) {
            if column.field_type.collation.current() == collation {
                // The index keeps the weights that it was made with.
                continue;
            }
            return Err(reject(
                ErrorCode::UnsupportedDdlOperation,
                format!(
                    "Unsupported converting collation of column '{}' because it is part of an index",
                    column.name
                ),
            ));
        }
        column.field_type = column.field_type.clone().with_collation(collation);
    }
    Ok(())
}

pub(super) async fn rebase(meta: &mut Meta<'_>, job: &Job, next: u64) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    meta.raise_auto_increment(job.schema_id, &table, next.saturating_sub(1)).await?;
    table.auto_inc_id = next.cast_signed();
    put(meta, job.schema_id, &mut table)?;
    let mut changes = finished(job.schema_id, table.id);
    changes.forget_counters.push(table.id);
    Ok(changes)
}
