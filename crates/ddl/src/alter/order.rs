//! The clauses of ALTER TABLE take effect together: each one refers to the table as it was before the statement, and
//! only the result has to be valid. The planner handles one clause at a time, so it starts with the removals.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tidewater_catalog::{CiName, IndexColumn, IndexInfo, TableInfo};
use tidewater_parser::ast::{
    AlterAction, Ident, IndexDef, IndexKind, IndexOptions, IndexPart, IndexPartKey, TableConstraint,
};
use tidewater_types::Collation;

use super::{no_such_key, unknown_column};
use crate::define::{build_field_type, current_index_name};
use crate::error::{DdlError, cant_drop};

/// Moves the DROP clauses to the front, each object before those that it depends on.
pub(super) fn drops_first(table: &TableInfo, actions: &[AlterAction]) -> Vec<AlterAction> {
    let mut actions = actions.to_vec();
    for action in &mut actions {
        if let AlterAction::DropIndex { name, .. }
        | AlterAction::AlterIndex { name, .. }
        | AlterAction::RenameIndex { from: name, .. } = action
            && let Some(current) = current_index_name(table, name)
        {
            *name = current;
        }
    }
    for (old_name, mut definition) in recreated_indexes(table, &actions) {
        actions.retain(|action| !absorb(&mut definition, &old_name, action));
        actions.push(AlterAction::DropIndex { if_exists: false, name: old_name.as_str().into() });
        actions.push(AlterAction::AddConstraint(TableConstraint::Index(definition)));
    }
    actions.sort_by_key(|action| match action {
        AlterAction::DropForeignKey { .. }
        | AlterAction::DropCheck(_)
        | AlterAction::DropConstraint(_)
        | AlterAction::DropIndex { .. }
        | AlterAction::DropPrimaryKey => (0, Reverse(None)),
        AlterAction::DropColumn { name, .. } => {
            // A computed column reads only plain columns and computed columns before it.
            let computed =
                table.column(name).filter(|column| column.is_generated() || column.default_is_expr);
            (1, Reverse(computed.map(|column| column.offset)))
        }
        _ => (2, Reverse(None)),
    });
    actions
}

/// A column that is dropped and added again stays in its indexes. Returns their names and new definitions.
fn recreated_indexes(table: &TableInfo, actions: &[AlterAction]) -> Vec<(CiName, IndexDef)> {
    let is_dropped = |column: &CiName| {
        actions
            .iter()
            .any(|action| matches!(action, AlterAction::DropColumn { name, .. } if column.matches(name)))
    };
    let is_added = |name: &CiName| {
        actions.iter().any(
            |action| matches!(action, AlterAction::AddColumn { column, .. } if name.matches(&column.name)),
        )
    };
    let is_removed = |index: &IndexInfo| {
        actions.iter().any(|action| match action {
            AlterAction::DropPrimaryKey => index.primary,
            AlterAction::DropIndex { name, .. } | AlterAction::DropConstraint(name) => {
                index.name.matches(name)
            }
            _ => false,
        })
    };
    let new_part = |part: &IndexColumn| {
        (!is_dropped(&part.name) || is_added(&part.name)).then(|| changed_part(part, actions))
    };
    let handle = table.handle_column().map(|column| {
        IndexInfo::new(tidewater_codec::IndexId(0), "PRIMARY", [(column.name.as_str(), column.offset)])
            .primary()
    });
    let mut recreated = Vec::new();
    for index in handle.iter().chain(&table.indices) {
        let is_affected = index.columns.iter().any(|part| is_dropped(&part.name) && is_added(&part.name));
        if !is_affected
            || is_removed(index)
            || index.vector_metric().is_some()
            || index.columns.iter().any(|part| table.columns[part.offset].hidden)
        {
            continue;
        }
        recreated.push((index.name.clone(), definition_of(table, index, new_part)));
    }
    recreated
}

/// Applies a clause that renames or hides a recreated index to its definition. Returns whether it is such a clause.
fn absorb(definition: &mut IndexDef, old_name: &CiName, action: &AlterAction) -> bool {
    match action {
        // The planner refuses both for a primary key.
        _ if definition.kind == IndexKind::Primary => return false,
        AlterAction::RenameIndex { from, to } if old_name.matches(from) => definition.name = Some(to.clone()),
        AlterAction::AlterIndex { name, visible } if old_name.matches(name) => {
            definition.options.visible = Some(*visible)
        }
        _ => return false,
    }
    true
}

/// Returns a part of an index under the new name of its column. It loses a prefix that the new type cannot have.
fn changed_part(part: &IndexColumn, actions: &[AlterAction]) -> IndexPartKey {
    let (mut name, mut length) = (Ident::from(part.name.as_str()), u32::try_from(part.length).ok());
    for action in actions {
        let column = match action {
            AlterAction::RenameColumn { from, to } if part.name.matches(from) => {
                name = to.clone();
                continue;
            }
            AlterAction::ChangeColumn { old_name, column, .. } if part.name.matches(old_name) => column,
            AlterAction::ModifyColumn { column, .. } if part.name.matches(&column.name) => column,
            _ => continue,
        };
        name = column.name.clone();
        if let Ok(new) = build_field_type(&name, &column.data_type, Collation::Utf8mb4Bin) {
            length = length.filter(|_| new.is_blob() || (new.is_string() && new.length > part.length));
        }
    }
    IndexPartKey::Column { name, length }
}

/// `new_part` returns `None` for a column that leaves the index.
fn definition_of(
    table: &TableInfo,
    index: &IndexInfo,
    new_part: impl Fn(&IndexColumn) -> Option<IndexPartKey>,
) -> IndexDef {
    let parts = index.columns.iter().enumerate().filter_map(|(at, part)| {
        Some(IndexPart { key: new_part(part)?, descending: index.descending.contains(&at) })
    });
    let kind = match index {
        IndexInfo { primary: true, .. } => IndexKind::Primary,
        IndexInfo { unique: true, .. } => IndexKind::Unique,
        IndexInfo { fulltext: Some(_), .. } => IndexKind::FullText,
        _ => IndexKind::Plain,
    };
    let options = IndexOptions {
        comment: Some(index.comment.clone()),
        parser: index.fulltext.as_deref().map(Into::into),
        visible: Some(!index.invisible),
        clustered: index.primary.then(|| table.is_clustered()),
        global: Some(index.global),
        ..IndexOptions::default()
    };
    IndexDef {
        kind,
        name: Some(index.name.as_str().into()),
        if_not_exists: false,
        parts: parts.collect(),
        options,
    }
}

/// Rejects a clause whose column or index is not in the old table, or has been claimed by an earlier clause.
pub(super) fn check_targets(table: &TableInfo, actions: &[AlterAction]) -> Result<(), DdlError> {
    let (mut columns, mut indexes) = (BTreeSet::new(), BTreeSet::new());
    let mut claim_column =
        |name: &str| table.public_column(name).is_some_and(|column| columns.insert(column.offset));
    let has_index = |name: &str| table.index(name).is_some() || name.eq_ignore_ascii_case("primary");
    for action in actions {
        match action {
            AlterAction::DropColumn { name, if_exists } if !claim_column(name) && !if_exists => {
                return Err(DdlError::Rejected(cant_drop(name.as_str())));
            }
            AlterAction::ModifyColumn { column, if_exists: false, .. } if !claim_column(&column.name) => {
                return Err(unknown_column(&column.name, table));
            }
            AlterAction::ChangeColumn { old_name: name, if_exists: false, .. }
            | AlterAction::RenameColumn { from: name, .. }
                if !claim_column(name) =>
            {
                return Err(unknown_column(name, table));
            }
            AlterAction::SetDefault { column, .. } | AlterAction::DropDefault(column)
                if table.public_column(column).is_none() =>
            {
                return Err(unknown_column(column, table));
            }
            AlterAction::RenameIndex { from: name, .. }
                if !has_index(name) || !indexes.insert(name.lower()) =>
            {
                return Err(no_such_key(name, table));
            }
            AlterAction::AlterIndex { name, .. } if !has_index(name) => return Err(no_such_key(name, table)),
            _ => {}
        }
    }
    Ok(())
}
