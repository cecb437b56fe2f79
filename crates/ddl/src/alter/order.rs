//! The clauses of ALTER TABLE take effect together: each one refers to the table as it was before the statement, and
//! only the result has to be valid. The planner handles one clause at a time, so it starts with the removals.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::AlterAction;

use super::{no_such_key, unknown_column};
use crate::error::{DdlError, cant_drop};

/// Moves the DROP clauses to the front, each object before those that it depends on.
pub(super) fn drops_first(table: &TableInfo, actions: &[AlterAction]) -> Vec<AlterAction> {
    let mut actions = actions.to_vec();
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
