//! ADD, DROP and MODIFY COLUMN.
//!
//! A column whose values must change their stored form is *changed over* to a hidden column with the new type (and
//! hidden copies of the indexes on the old one), which all writers keep from the old one's values:
//!
//! ```text
//!  version   readers   writers                    the hidden column and copies
//!  1         old       old, entries removed       delete-only
//!  2         old       old and new                write-reorganization; then every row is rewritten
//!  3         new       wait                       have taken the old ones' places
//!  4         new       new                        public
//! ```
//!
//! Neighbors agree: what version 2 writes can be read by 3, and nobody who still reads the old column is there when
//! version 4 ceases to write it. The other way to get there, writing the old column from the new one for a version,
//! would have to find values of the old type for those that only the new type has.

use tidewater_catalog::{CiName, ColumnInfo, ColumnPosition, Job, JobKind, SchemaState, SubJob, TableInfo};
use tidewater_codec::{ColumnId, IndexId};
use tidewater_types::{ErrorCode, TypeFlags};

use crate::alter::{position_offset, set_implicit_origin_default};
use crate::error::{DdlError, cant_drop, reject};
use crate::meta::Meta;
use crate::reorg::{CHANGING_PREFIX, is_copy, rewrites};
use crate::runner::{Changes, Outcome, Work};

use super::{finished, job_table, let_write, next, nothing_left, put};

pub(super) async fn add(
    meta: &mut Meta<'_>,
    job: &mut Job,
    column: &ColumnInfo,
    position: &ColumnPosition,
) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    let state = advance_added(&mut table, column, position)?;
    end_step(meta, job, table, state)
}

pub(super) async fn drop(meta: &mut Meta<'_>, job: &mut Job, name: &CiName) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    let state = advance_dropped(&mut table, name)?;
    end_step(meta, job, table, state)
}

/// Makes one step for all the first `changes` that add plain columns, or all that drop them, in the same state.
/// Returns their number with the result; `None` if they are fewer than two, and then nothing is changed.
///
/// Each step rewrites the table's definition and the job, so separate steps would take quadratic time.
pub(super) async fn advance_together(
    meta: &mut Meta<'_>,
    job: &mut Job,
    changes: &[SubJob],
) -> Result<Option<(usize, Changes)>, DdlError> {
    let Some(first) = changes.first() else { return Ok(None) };
    let is_alike = |sub: &SubJob| {
        (sub.state, sub.schema_state) == (first.state, first.schema_state)
            && matches!(
                (&first.kind, &sub.kind),
                (JobKind::AddColumn { .. }, JobKind::AddColumn { .. })
                    | (JobKind::DropColumn { .. }, JobKind::DropColumn { .. })
            )
    };
    if !changes.get(1).is_some_and(is_alike) {
        return Ok(None);
    }
    let mut table = job_table(meta, job).await?;
    let mut states = Vec::new();
    for sub in changes.iter().take_while(|sub| is_alike(sub)) {
        let state = match &sub.kind {
            JobKind::AddColumn { column, position } if is_plain(column) => {
                advance_added(&mut table, column, position)?
            }
            JobKind::DropColumn { name } if table.column(name.lower()).is_some_and(is_plain) => {
                advance_dropped(&mut table, name)?
            }
            _ => break,
        };
        states.push(state);
        // The position of the next column may be relative to this one.
        table.renumber();
    }
    if states.len() < 2 || states.iter().any(|state| *state != states[0]) {
        return Ok(None);
    }
    Ok(Some((states.len(), end_step(meta, job, table, states[0])?)))
}

/// Whether the values of a column need no other column, which would have to be public.
fn is_plain(column: &ColumnInfo) -> bool {
    !(column.hidden || column.default_is_expr || column.is_generated() || column.is_auto_increment())
}

/// Writes a table in which columns that are added or dropped have reached a state.
fn end_step(
    meta: &mut Meta<'_>,
    job: &mut Job,
    mut table: TableInfo,
    state: SchemaState,
) -> Result<Changes, DdlError> {
    job.schema_state = state;
    put(meta, job.schema_id, &mut table)?;
    Ok(match state {
        SchemaState::Public | SchemaState::None => finished(job.schema_id, table.id),
        _ => next(job.schema_id, table.id),
    })
}

/// Moves a new column to its next state, and returns that state.
fn advance_added(
    table: &mut TableInfo,
    column: &ColumnInfo,
    position: &ColumnPosition,
) -> Result<SchemaState, DdlError> {
    let Some(at) = table.columns.iter().position(|other| other.name == column.name) else {
        table.max_column_id += 1;
        let mut column = column.clone();
        column.id = ColumnId(table.max_column_id);
        column.state = SchemaState::DeleteOnly;
        table.columns.push(column);
        return Ok(SchemaState::DeleteOnly);
    };
    match table.columns[at].state {
        SchemaState::Public => {
            Err(reject(ErrorCode::DupFieldname, format!("Duplicate column name '{}'", column.name)))
        }
        SchemaState::DeleteOnly => {
            table.columns[at].state = SchemaState::WriteOnly;
            Ok(SchemaState::WriteOnly)
        }
        _ => {
            let mut added = table.columns.remove(at);
            added.state = SchemaState::Public;
            let public = table.columns.iter().filter(|other| other.state.is_public()).count();
            let to = position_offset(table, position).unwrap_or(public).min(public);
            table.columns.insert(to, added);
            Ok(SchemaState::Public)
        }
    }
}

/// Moves a column that is being dropped to its next state, and returns that state.
fn advance_dropped(table: &mut TableInfo, name: &CiName) -> Result<SchemaState, DdlError> {
    let Some(at) = table.columns.iter().position(|column| column.name == *name) else {
        return Err(DdlError::Rejected(cant_drop(name)));
    };
    match table.columns[at].state {
        SchemaState::Public => {
            // Public columns stand first.
            let mut dropped = table.columns.remove(at);
            dropped.state = SchemaState::WriteOnly;
            // Writers of the next version have no value for it, and nodes that still read it take no NULL.
            let has_default = dropped.origin_default.is_some() || dropped.origin_default_bytes.is_some();
            if dropped.field_type.is_not_null() && !has_default {
                set_implicit_origin_default(&mut dropped);
            }
            dropped.field_type.flags.remove(TypeFlags::NOT_NULL | TypeFlags::NO_DEFAULT_VALUE);
            table.columns.push(dropped);
            Ok(SchemaState::WriteOnly)
        }
        SchemaState::WriteOnly => {
            table.columns[at].state = SchemaState::DeleteOnly;
            Ok(SchemaState::DeleteOnly)
        }
        _ => {
            table.columns.remove(at);
            Ok(SchemaState::None)
        }
    }
}

/// Takes a column back that did not become public, by the way of [`drop`].
pub(super) async fn take_back(
    meta: &mut Meta<'_>,
    job: &mut Job,
    name: &CiName,
) -> Result<Changes, DdlError> {
    let Some(table) = meta.table(job.schema_id, job.table_id).await? else { return Ok(nothing_left()) };
    match table.columns.iter().find(|column| column.name == *name) {
        Some(column) if !column.state.is_public() => drop(meta, job, name).await,
        _ => Ok(nothing_left()),
    }
}

pub(super) async fn modify(
    meta: &mut Meta<'_>,
    job: &mut Job,
    old_name: &CiName,
    column: &ColumnInfo,
    position: &ColumnPosition,
    changing: Option<ColumnId>,
) -> Result<Changes, DdlError> {
    let mut table = job_table(meta, job).await?;
    // In the last step it has its new name.
    let name = if table.writes_wait { &column.name } else { old_name };
    let Some(at) = table.columns.iter().position(|other| other.name == *name && !other.hidden) else {
        return Err(reject(
            ErrorCode::BadFieldError,
            format!("Unknown column '{old_name}' in '{}'", table.name),
        ));
    };
    if table.writes_wait {
        return let_write(meta, job, table);
    }
    if let Some(changing) = changing {
        return change_over(meta, job, table, at, column, position, changing).await;
    }
    if rewrites(&table, &table.columns[at], column) {
        return start_change(meta, job, table, at, column).await;
    }
    let old = table.columns[at].clone();
    let mut new = column.clone();
    new.id = old.id;
    new.state = SchemaState::Public;
    new.origin_default = old.origin_default;
    new.origin_default_bytes = old.origin_default_bytes;
    if new.generated_expr == old.generated_expr {
        // Its index entries stay, and so does what they go by.
        new.generated_zone = old.generated_zone;
    }
    replace(&mut table, at, new, position);
    put(meta, job.schema_id, &mut table)?;
    Ok(finished(job.schema_id, table.id))
}

/// Puts the new description in the old one's place, or where the statement wants it, and renames it in all indexes.
fn replace(table: &mut TableInfo, at: usize, mut new: ColumnInfo, position: &ColumnPosition) {
    new.change = None;
    let old_name = table.columns[at].name.clone();
    for index in &mut table.indices {
        for part in &mut index.columns {
            if part.name == old_name {
                part.name = new.name.clone();
            }
        }
    }
    for name in
        table.foreign_keys.iter_mut().flat_map(|key| &mut key.columns).filter(|name| **name == old_name)
    {
        *name = new.name.clone();
    }
    table.columns.remove(at);
    table.renumber();
    let to = position_offset(table, position).unwrap_or(at).min(table.columns.len());
    table.columns.insert(to, new);
}

async fn start_change(
    meta: &mut Meta<'_>,
    job: &mut Job,
    mut table: TableInfo,
    at: usize,
    column: &ColumnInfo,
) -> Result<Changes, DdlError> {
    let old_name = table.columns[at].name.clone();
    let mut hidden = column.clone();
    table.max_column_id += 1;
    hidden.id = ColumnId(table.max_column_id);
    hidden.name = CiName::new(format!("{CHANGING_PREFIX}{old_name}"));
    hidden.hidden = true;
    hidden.state = SchemaState::DeleteOnly;
    hidden.origin_default = None;
    hidden.origin_default_bytes = None;
    let mut source = std::collections::BTreeMap::new();
    source.insert(old_name.lower().to_owned(), serde_json::Value::Object(serde_json::Map::new()));
    hidden.dependencies = Some(source);
    let id = hidden.id;
    let hidden_name = hidden.name.clone();
    table.columns.push(hidden);
    let affected: Vec<_> = table
        .indices
        .iter()
        .filter(|index| index.columns.iter().any(|part| part.name == old_name))
        .cloned()
        .collect();
    for mut index in affected {
        table.max_index_id += 1;
        index.id = IndexId(table.max_index_id);
        index.name = CiName::new(format!("{CHANGING_PREFIX}{}", index.name));
        index.state = SchemaState::DeleteOnly;
        index.primary = false;
        for part in &mut index.columns {
            if part.name == old_name {
                part.name = hidden_name.clone();
            }
        }
        table.indices.push(index);
    }
    put(meta, job.schema_id, &mut table)?;
    if let JobKind::ModifyColumn { changing_column, .. } = &mut job.kind {
        *changing_column = Some(id);
    }
    job.schema_state = SchemaState::DeleteOnly;
    Ok(next(job.schema_id, table.id))
}

/// Lets writers keep the hidden objects, and then rewrites the rows.
fn start_writing(
    meta: &mut Meta<'_>,
    job: &mut Job,
    mut table: TableInfo,
    changing: ColumnId,
) -> Result<Changes, DdlError> {
    set_changing_state(&mut table, changing, SchemaState::WriteReorg);
    put(meta, job.schema_id, &mut table)?;
    job.schema_state = SchemaState::WriteReorg;
    let mut changes = next(job.schema_id, table.id);
    changes.outcome = Some(Outcome::Work(Work::RewriteRows));
    Ok(changes)
}

async fn change_over(
    meta: &mut Meta<'_>,
    job: &mut Job,
    mut table: TableInfo,
    at: usize,
    column: &ColumnInfo,
    position: &ColumnPosition,
    changing: ColumnId,
) -> Result<Changes, DdlError> {
    if job.schema_state == SchemaState::DeleteOnly {
        return start_writing(meta, job, table, changing);
    }
    if !job.backfill_done {
        // The work was interrupted: by a failure, or a restart.
        return Ok(Changes { outcome: Some(Outcome::Work(Work::RewriteRows)), ..Changes::default() });
    }
    table.columns.retain(|other| other.id != changing);
    let mut new = column.clone();
    new.id = changing;
    new.state = SchemaState::Public;
    new.origin_default = None;
    new.origin_default_bytes = None;
    // The copies of the indexes take the names and places of the old ones.
    let (copies, others) = table.indices.drain(..).partition::<Vec<_>, _>(is_copy);
    table.indices = others;
    let old_name = table.columns[at].name.clone();
    for copy in copies {
        let original = &copy.name.as_str()[CHANGING_PREFIX.len()..];
        let Some(replaced) = table.indices.iter().position(|index| index.name.matches(original)) else {
            continue;
        };
        meta.drop_entries(&table, table.indices[replaced].id).await?;
        table.indices[replaced].id = copy.id;
    }
    debug_assert_eq!(table.columns[at].name, old_name);
    replace(&mut table, at, new, position);
    table.writes_wait = true;
    put(meta, job.schema_id, &mut table)?;
    job.schema_state = SchemaState::WriteOnly;
    Ok(next(job.schema_id, table.id))
}

/// Takes the hidden objects of a failed change back.
pub(super) async fn take_change_back(meta: &mut Meta<'_>, job: &mut Job) -> Result<Changes, DdlError> {
    let Some(mut table) = meta.table(job.schema_id, job.table_id).await? else { return Ok(nothing_left()) };
    // A change that has come so far is done, should the store have failed too often in its last step.
    if table.writes_wait {
        job.error = None;
        return let_write(meta, job, table);
    }
    let is_changing = |column: &ColumnInfo| column.hidden && column.name.lower().starts_with(CHANGING_PREFIX);
    let Some((changing, state)) =
        table.columns.iter().find(|column| is_changing(column)).map(|column| (column.id, column.state))
    else {
        return Ok(nothing_left());
    };
    if state != SchemaState::DeleteOnly {
        set_changing_state(&mut table, changing, SchemaState::DeleteOnly);
        put(meta, job.schema_id, &mut table)?;
        job.schema_state = SchemaState::DeleteOnly;
        return Ok(next(job.schema_id, table.id));
    }
    for index in table.indices.iter().filter(|index| is_copy(index)) {
        meta.drop_entries(&table, index.id).await?;
    }
    table.indices.retain(|index| !is_copy(index));
    table.columns.retain(|column| !is_changing(column));
    put(meta, job.schema_id, &mut table)?;
    job.schema_state = SchemaState::None;
    Ok(finished(job.schema_id, table.id))
}

/// The hidden column and the copies of indexes go together.
fn set_changing_state(table: &mut TableInfo, changing: ColumnId, state: SchemaState) {
    for column in table.columns.iter_mut().filter(|column| column.id == changing) {
        column.state = state;
    }
    for index in table.indices.iter_mut().filter(|index| is_copy(index)) {
        index.state = state;
    }
}
