//! MySQL applies the renames of a statement at once, so `RENAME COLUMN a TO b, RENAME COLUMN b TO a` swaps two names.
//! Here changes follow each other: what has a wanted name steps aside to a passing one first.

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::{AlterAction, ColumnPosition, Ident};

#[derive(Clone, Copy, PartialEq)]
enum Named {
    Column,
    Index,
}

/// The actions, with the renames that make room for them.
pub(super) fn with_room_for_names(table: &TableInfo, actions: &[AlterAction]) -> Vec<AlterAction> {
    let (mut actions, mut aside) = (actions.to_vec(), Vec::new());
    for at in 0..actions.len() {
        let Some((kind, wanted)) = taken_name(&actions[at]) else { continue };
        let wanted = wanted.clone();
        let is_wanted = |name: &Ident| name.to_lowercase() == wanted.to_lowercase();
        let exists = match kind {
            Named::Column => table.column(&wanted).is_some(),
            Named::Index => table.index(&wanted).is_some(),
        };
        let mut freed =
            actions.iter_mut().enumerate().filter_map(|(at, action)| Some((at, freed_name(action)?)));
        let first = freed.find(|(_, (own, name))| *own == kind && is_wanted(name));
        if let Some((_, (_, name))) = first.filter(|(other, _)| exists && *other > at) {
            let to = Ident(format!("_Swap$_{at}"));
            let from = std::mem::replace(name, to.clone());
            aside.push(match kind {
                Named::Column => AlterAction::RenameColumn { from, to },
                Named::Index => AlterAction::RenameIndex { from, to },
            });
        }
    }
    follow_later_renames(&mut actions);
    aside.extend(actions);
    aside
}

/// `AFTER` refers to the new names, but the column that a later clause renames still has its old one.
fn follow_later_renames(actions: &mut [AlterAction]) {
    for at in 0..actions.len() {
        let (earlier, later) = actions.split_at_mut(at + 1);
        let (AlterAction::AddColumn { position: Some(ColumnPosition::After(name)), .. }
        | AlterAction::ModifyColumn { position: Some(ColumnPosition::After(name)), .. }
        | AlterAction::ChangeColumn { position: Some(ColumnPosition::After(name)), .. }) = &mut earlier[at]
        else {
            continue;
        };
        let current = later.iter().find_map(|action| match action {
            AlterAction::RenameColumn { from, to } if to.lower() == name.lower() => Some(from),
            AlterAction::ChangeColumn { old_name, column, if_exists: false, .. }
                if column.name.lower() == name.lower() =>
            {
                Some(old_name)
            }
            _ => None,
        });
        if let Some(current) = current {
            *name = current.clone();
        }
    }
}

fn taken_name(action: &AlterAction) -> Option<(Named, &Ident)> {
    match action {
        AlterAction::RenameColumn { to, .. } => Some((Named::Column, to)),
        AlterAction::ChangeColumn { column, .. }
        | AlterAction::AddColumn { column, if_not_exists: false, .. } => Some((Named::Column, &column.name)),
        AlterAction::RenameIndex { to, .. } => Some((Named::Index, to)),
        _ => None,
    }
}

fn freed_name(action: &mut AlterAction) -> Option<(Named, &mut Ident)> {
    match action {
        AlterAction::RenameColumn { from: name, .. }
        | AlterAction::ChangeColumn { old_name: name, .. }
        | AlterAction::DropColumn { name, .. } => Some((Named::Column, name)),
        AlterAction::RenameIndex { from: name, .. } | AlterAction::DropIndex { name, .. } => {
            Some((Named::Index, name))
        }
        _ => None,
    }
}
