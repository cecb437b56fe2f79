//! What foreign keys demand of definitions: of the two tables they join, and of changes of these later.
//!
//! Pure functions over a snapshot of the schema. Without `foreign_key_checks` a parent table may be missing, because
//! dumps create tables in the order of their names. Tables that do exist must still match.

use tidewater_catalog::{
    CiName, ColumnInfo, DbInfo, ForeignKeyInfo, IndexInfo, InfoSchema, JobKind, TableInfo,
};
use tidewater_parser::ast::{ForeignKey, IndexDef, IndexKind, IndexOptions};
use tidewater_types::{ErrorCode, SqlError, TypeCode};

use crate::alter::{AlterStep, depends, kinds};
use crate::codes;
use crate::define::{free_index_name, refuse};
use crate::error::{DdlError, raise};
use crate::reorg::is_fixed_binary;

/// The value of `foreign_key_checks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Checks {
    /// All rules apply.
    On,
    /// Parent tables may be missing, and key columns may be shortened, numbered or converted to another character set.
    Off,
}

impl From<bool> for Checks {
    fn from(enabled: bool) -> Self {
        if enabled { Self::On } else { Self::Off }
    }
}

/// Checks the foreign keys of a new table.
pub fn check_new_table(schema: &InfoSchema, database: &DbInfo, table: &TableInfo) -> Result<(), DdlError> {
    check_new_table_with(Checks::On, schema, database, table)
}

/// Checks the foreign keys of a new table, and those that already refer to its name.
pub fn check_new_table_with(
    checks: Checks,
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
) -> Result<(), DdlError> {
    table.foreign_keys.iter().try_for_each(|key| check_key(checks, schema, database, table, key))?;
    references_to(schema, database, table)
        .try_for_each(|(_, child, key)| check_parent(checks, child, table, key))
}

/// Checks the steps of an ALTER TABLE against the foreign keys of the table and of those that refer to it.
pub fn check_alter(
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    steps: &[AlterStep],
) -> Result<(), DdlError> {
    check_alter_with(Checks::On, schema, database, table, steps)
}

/// [`check_alter`] for a given value of `foreign_key_checks`.
pub fn check_alter_with(
    checks: Checks,
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    steps: &[AlterStep],
) -> Result<(), DdlError> {
    let partitions = |step: &AlterStep| match step {
        AlterStep::Job(JobKind::RebuildTable { table: new, .. }) => {
            table.partition.is_none() && new.partition.is_some()
        }
        AlterStep::Job(JobKind::MoveRows { by_new_method, .. }) => *by_new_method,
        _ => false,
    };
    if steps.iter().any(partitions) && references_to(schema, database, table).next().is_some() {
        return Err(refuse(ErrorCode::ForeignKeyOnPartitioned, &[]));
    }
    let mut changed = table.clone();
    let mut dropped_index = None;
    // A table of an earlier release may lack an index already, which must not keep others from being dropped.
    let had_indexes = check_indexes_left(schema, database, table, &table.name).is_ok();
    for kind in kinds(steps) {
        match kind {
            JobKind::AddColumn { column, .. } => changed.columns.push((**column).clone()),
            JobKind::AddIndex { index } => changed.indices.push((**index).clone()),
            JobKind::DropForeignKey { name } => changed.foreign_keys.retain(|key| key.name != *name),
            JobKind::AddForeignKey { foreign_key } => {
                check_key(checks, schema, database, &changed, foreign_key)?;
                changed.foreign_keys.push(foreign_key.clone());
            }
            JobKind::DropColumn { name } => {
                check_drop_column(schema, database, &changed, name)?;
                changed.columns.retain(|column| column.name != *name);
            }
            JobKind::DropIndex { name, .. } => {
                let index = changed.indices.iter().position(|index| index.name == *name);
                let dropped = index.map(|at| changed.indices.remove(at));
                let was_handle = name.matches("primary") && std::mem::take(&mut changed.pk_is_handle);
                if had_indexes
                    && (dropped.is_some() || was_handle)
                    && check_indexes_left(schema, database, &changed, name).is_err()
                {
                    dropped_index.get_or_insert(name);
                }
            }

            JobKind::ModifyColumn { old_name, column, .. } => {
                check_modify(checks, schema, database, &changed, old_name, column)?;
                if let Some(old) = changed.columns.iter_mut().find(|old| old.name == *old_name) {
                    old.field_type = column.field_type.clone();
                }
                // Old keys know it by its old name, new ones by its new name.
                if column.name != *old_name {
                    changed.columns.insert(0, (**column).clone());
                }
            }
            _ => {}
        }
    }
    // A later change may bring another index, or drop the key.
    dropped_index.map_or(Ok(()), |name| check_indexes_left(schema, database, &changed, name))
}

/// Refuses to drop tables to which others refer that stay.
pub fn check_drop(
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    dropped: impl Fn(&DbInfo, &TableInfo) -> bool,
) -> Result<(), DdlError> {
    let mut references = references_to(schema, database, table);
    match references.find(|(other_database, other, _)| !dropped(other_database, other)) {
        Some((_, other, key)) => Err(refuse_raw(
            3730,
            format!(
                "Cannot drop table '{}' referenced by a foreign key constraint '{}' on table '{}'.",
                table.name, key.name, other.name
            ),
        )),
        None => Ok(()),
    }
}

/// Refuses to truncate a table to which others refer.
pub fn check_truncate(schema: &InfoSchema, database: &DbInfo, table: &TableInfo) -> Result<(), DdlError> {
    let mut references = references_to(schema, database, table);
    match references.find(|(_, other, _)| other.id != table.id) {
        Some((other_database, other, key)) => {
            let place = format!("`{}`.`{}`, CONSTRAINT `{}`", other_database.name, other.name, key.name);
            Err(refuse(ErrorCode::TruncateIllegalFk, &[&place]))
        }
        None => Ok(()),
    }
}

/// The foreign keys that refer to a table, each with its table.
pub(crate) fn references_to<'s>(
    schema: &'s InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
) -> impl Iterator<Item = (&'s DbInfo, &'s TableInfo, &'s ForeignKeyInfo)> {
    let references = schema.references_to(&database.name, &table.name).into_iter();
    references.filter_map(|(home, other, key)| Some((&**schema.database(home.lower())?, &**other, key)))
}

/// The foreign keys that the steps of an ALTER TABLE add.
pub fn added_by(steps: &[AlterStep]) -> Vec<ForeignKeyInfo> {
    let added = kinds(steps).filter_map(|kind| match kind {
        JobKind::AddForeignKey { foreign_key } => Some(foreign_key.clone()),
        _ => None,
    });
    added.collect()
}

/// A new key as it can be verified before the steps, with the old names of its columns. `None` if the rows say nothing
/// about it yet: a column is new, will be compared by another collation, or will be padded with zero bytes.
pub fn key_before(steps: &[AlterStep], table: &TableInfo, key: &ForeignKeyInfo) -> Option<ForeignKeyInfo> {
    key_before_changes(&kinds(steps).collect::<Vec<_>>(), table, key)
}

/// [`key_before`] for changes that are not grouped into steps yet.
pub(crate) fn key_before_changes(
    changes: &[&JobKind],
    table: &TableInfo,
    key: &ForeignKeyInfo,
) -> Option<ForeignKeyInfo> {
    let old_name = |name: &CiName| {
        let mut changed = changes.iter().copied().filter_map(|kind| match kind {
            JobKind::AddColumn { column, .. } | JobKind::ModifyColumn { column, .. } => Some(column),
            _ => None,
        });
        let Some(new) = changed.rfind(|column| column.name == *name) else {
            return Some(name.clone());
        };
        let old = table.column_by_id(new.id).filter(|old| old.generated_expr == new.generated_expr)?;
        let (from, to) = (&old.field_type, &new.field_type);
        let compares_alike = !to.is_string() || from.collation == to.collation;
        let is_padded = is_fixed_binary(to) && to.length > from.length;
        (compares_alike && !is_padded).then(|| old.name.clone())
    };
    let mut key =
        ForeignKeyInfo { columns: key.columns.iter().map(old_name).collect::<Option<_>>()?, ..key.clone() };
    if key.ref_table == table.name {
        key.ref_columns = key.ref_columns.iter().map(old_name).collect::<Option<_>>()?;
    }
    Some(key)
}

/// The index for a foreign key that has none. It is named after the constraint, or else after its first column.
pub(crate) fn implicit_index(table: &TableInfo, written: &ForeignKey, key: &ForeignKeyInfo) -> IndexDef {
    let base = key.columns.first().filter(|_| written.name.is_none()).unwrap_or(&key.name);
    IndexDef {
        kind: IndexKind::Plain,
        name: Some(free_index_name(table, base.as_str()).as_str().into()),
        if_not_exists: false,
        parts: written.columns.clone(),
        options: IndexOptions::default(),
    }
}

/// As in MySQL, an index that was created for a foreign key is named after the latest one on the same columns. Returns
/// its old and new name if they differ.
pub(crate) fn inherited_index(
    table: &TableInfo,
    written: &ForeignKey,
    key: &ForeignKeyInfo,
) -> Option<(CiName, CiName)> {
    let mut rest = table.clone();
    let position = rest.indices.iter().position(|index| {
        index.kind == IndexInfo::IMPLICIT && index.columns.iter().map(|part| &part.name).eq(&key.columns)
    })?;
    let old = rest.indices.remove(position).name;
    let new = CiName::new(implicit_index(&rest, written, key).name?.as_str());
    (old != new && !has_index(&rest, &key.columns)).then_some((old, new))
}

/// The indexes that were created for foreign keys and whose columns lead another index.
pub(crate) fn redundant_indexes(table: &TableInfo) -> Vec<CiName> {
    let (mut rest, mut redundant) = (table.clone(), Vec::new());
    for index in table.indices.iter().filter(|index| index.kind == IndexInfo::IMPLICIT) {
        rest.indices.retain(|other| other.name != index.name);
        let columns: Vec<_> = index.columns.iter().map(|part| part.name.clone()).collect();
        if has_index(&rest, &columns) {
            redundant.push(index.name.clone());
        } else {
            rest.indices.push(index.clone());
        }
    }
    redundant
}

/// Checks that the referencing columns of a table can take the values that referential actions assign.
pub(crate) fn check_own_columns(table: &TableInfo) -> Result<(), DdlError> {
    for key in &table.foreign_keys {
        let assignment = match (key.on_update, key.on_delete) {
            (ForeignKeyInfo::SET_NULL, _) => Some("ON UPDATE SET NULL"),
            (ForeignKeyInfo::CASCADE, _) => Some("ON UPDATE CASCADE"),
            (_, ForeignKeyInfo::SET_NULL) => Some("ON DELETE SET NULL"),
            _ => None,
        };
        // SET DEFAULT acts as RESTRICT, but MySQL refuses it beside a CHECK constraint as if it assigned a value.
        let excludes_checks =
            assignment.is_some() || [key.on_delete, key.on_update].contains(&ForeignKeyInfo::SET_DEFAULT);
        for column in key.columns.iter().filter_map(|name| table.column(name.lower())) {
            let name = &column.name;
            if let Some(action) = assignment
                && column.is_generated()
            {
                return Err(refuse(ErrorCode::WrongFkOptionForGeneratedColumn, &[&action]));
            }
            if excludes_checks
                && let Some(check) = table.checks.iter().find(|check| check.columns.contains(name))
            {
                return Err(raise(codes::CHECK_ON_REFERENTIAL_ACTION, &[name, &check.name, &key.name]));
            }
            if column.is_virtual_generated() {
                return Err(raise(codes::FOREIGN_KEY_ON_VIRTUAL_COLUMN, &[&key.name, name]));
            }
            if column.field_type.is_not_null()
                && [key.on_delete, key.on_update].contains(&ForeignKeyInfo::SET_NULL)
            {
                return Err(refuse(ErrorCode::FkColumnNotNull, &[name, &key.name]));
            }
            let is_base = table.columns.iter().any(|other| other.generated_stored && depends(other, name));
            if is_base && (assignment.is_some() || key.on_delete == ForeignKeyInfo::CASCADE) {
                return Err(refuse(ErrorCode::CannotAddForeign, &[]));
            }
        }
    }
    Ok(())
}

fn check_key(
    checks: Checks,
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    key: &ForeignKeyInfo,
) -> Result<(), DdlError> {
    if key.columns.len() != key.ref_columns.len() {
        let why = "Key reference and table reference don't match";
        return Err(refuse(ErrorCode::WrongFkDef, &[&key.name, &why]));
    }
    if table.foreign_keys.iter().any(|other| other.name == key.name && other.id != key.id) {
        return Err(refuse(ErrorCode::DupConstraintName, &[&"foreign key", &key.name]));
    }
    let is_own = key.ref_schema == database.name && key.ref_table == table.name;
    let parent: &TableInfo = match schema.table(key.ref_schema.lower(), key.ref_table.lower()) {
        _ if is_own => table,
        // Its rows end with their transaction.
        Some(parent) if parent.id.is_temporary() && checks == Checks::On => {
            return Err(refuse(ErrorCode::CannotAddForeign, &[]));
        }
        Some(parent) if parent.is_base_table() => parent,
        _ if checks == Checks::Off => return Ok(()),
        _ => return Err(refuse(ErrorCode::FkCannotOpenParent, &[&key.ref_table])),
    };
    check_parent(checks, table, parent, key)
}

fn check_parent(
    checks: Checks,
    table: &TableInfo,
    parent: &TableInfo,
    key: &ForeignKeyInfo,
) -> Result<(), DdlError> {
    if parent.partition.is_some() {
        return Err(refuse(ErrorCode::ForeignKeyOnPartitioned, &[]));
    }
    for (name, parent_name) in key.columns.iter().zip(&key.ref_columns) {
        let Some(column) = table.column(name.lower()) else { continue };

        let Some(parent_column) = parent.public_column(parent_name.lower()) else {
            return Err(refuse_raw(
                3734,
                format!(
                    "Failed to add the foreign key constraint. Missing column '{parent_name}' for constraint '{}' in the \
                     referenced table '{}'",
                    key.name, key.ref_table
                ),
            ));
        };
        if parent_column.is_virtual_generated() {
            return Err(raise(codes::FOREIGN_KEY_ON_VIRTUAL_COLUMN, &[&key.name, parent_name]));
        }
        check_types(checks, column, parent_column, key)?;
    }
    if !has_index(parent, &key.ref_columns) {
        return Err(refuse(ErrorCode::FkNoIndexParent, &[&key.name, &key.ref_table]));
    }
    Ok(())
}

/// Integers have to be as wide and have the same sign, texts the same collation; how long they are does not matter.
fn check_types(
    checks: Checks,
    column: &ColumnInfo,
    parent_column: &ColumnInfo,
    key: &ForeignKeyInfo,
) -> Result<(), DdlError> {
    let (own, parent) = (&column.field_type, &parent_column.field_type);
    let fits = if own.is_string() && parent.is_string() {
        checks == Checks::Off || own.collation == parent.collation
    } else {
        own.code == parent.code && own.is_unsigned() == parent.is_unsigned()
    };
    if fits {
        return Ok(());
    }
    Err(refuse(ErrorCode::FkIncompatibleColumns, &[&column.name, &parent_column.name, &key.name]))
}

/// Whether an index, or the handle, begins with these columns in this order.
pub(crate) fn has_index(table: &TableInfo, columns: &[CiName]) -> bool {
    let by_handle =
        matches!(columns, [name] if table.handle_column().is_some_and(|column| column.name == *name));
    by_handle
        || table.indices.iter().any(|index| {
            index.is_ordered()
                && index.columns.len() >= columns.len()
                && index
                    .columns
                    .iter()
                    .zip(columns)
                    .all(|(part, name)| part.name == *name && !part.is_prefix())
        })
}

/// Whether a key of `child` still exists: the statement that alters `parent` may have dropped a self-reference.
fn remains(parent: &TableInfo, child: &TableInfo, key: &ForeignKeyInfo) -> bool {
    child.id != parent.id || parent.foreign_keys.contains(key)
}

fn check_drop_column(
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    column: &CiName,
) -> Result<(), DdlError> {
    if let Some(key) = table.foreign_keys.iter().find(|key| key.columns.contains(column)) {
        return Err(refuse(ErrorCode::FkColumnCannotDrop, &[column, &key.name]));
    }
    let mut references = references_to(schema, database, table);
    match references.find(|(_, other, key)| remains(table, other, key) && key.ref_columns.contains(column)) {
        Some((_, other, key)) => {
            Err(refuse(ErrorCode::FkColumnCannotDropChild, &[column, &key.name, &other.name]))
        }
        None => Ok(()),
    }
}

/// After an index was dropped: whether all foreign keys that had one have one still.
fn check_indexes_left(
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    dropped: &CiName,
) -> Result<(), DdlError> {
    let own = table.foreign_keys.iter().any(|key| !has_index(table, &key.columns));
    let by_others = || {
        references_to(schema, database, table)
            .any(|(_, other, key)| remains(table, other, key) && !has_index(table, &key.ref_columns))
    };
    if own || by_others() {
        let message = format!("Cannot drop index '{dropped}': needed in a foreign key constraint");
        return Err(refuse_raw(1553, message));
    }
    Ok(())
}

fn check_modify(
    checks: Checks,
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    old_name: &CiName,
    column: &ColumnInfo,
) -> Result<(), DdlError> {
    let Some(old) = table.column(old_name.lower()) else { return Ok(()) };
    // A column that becomes AUTO_INCREMENT gets new values in place of NULL and 0.
    let is_numbered = column.is_auto_increment() && !old.is_auto_increment();
    // The same members in another collation have the same numbers.
    let (from, to) = (&old.field_type, &column.field_type);
    let is_relabeled =
        matches!(to.code, TypeCode::Enum | TypeCode::Set) && from.clone().with_collation(to.collation) == *to;
    let may_break_key = checks == Checks::On
        && !is_relabeled
        && (is_numbered
            || crate::reorg::replaces_values(&old.field_type, &column.field_type, column.change.as_deref()));
    for key in &table.foreign_keys {
        let Some(at) = key.columns.iter().position(|name| name == old_name) else { continue };
        if let Some(parent) = schema.table(key.ref_schema.lower(), key.ref_table.lower())
            && let Some(parent_column) = key.ref_columns.get(at).and_then(|name| parent.column(name.lower()))
        {
            check_types(checks, column, parent_column, key)?;
        }

        if may_break_key {
            return Err(refuse(ErrorCode::FkColumnCannotChange, &[old_name, &key.name]));
        }
    }
    for (home, other, key) in
        references_to(schema, database, table).filter(|(_, other, key)| remains(table, other, key))
    {
        let Some(at) = key.ref_columns.iter().position(|name| name == old_name) else { continue };
        if let Some(child) = key.columns.get(at).and_then(|name| other.column(name.lower())) {
            check_types(checks, child, column, key)?;
        }
        if may_break_key {
            let place = format!("{}.{}", home.name, other.name);
            return Err(refuse(ErrorCode::FkColumnCannotChangeChild, &[old_name, &key.name, &place]));
        }
    }
    Ok(())
}

/// A refusal whose number has no entry in the table of errors.
fn refuse_raw(code: u16, message: String) -> DdlError {
    DdlError::Rejected(SqlError { code, ..SqlError::new(ErrorCode::UnknownError, message) })
}
