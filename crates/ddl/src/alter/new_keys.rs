//! A new foreign key takes the same three steps as a CHECK constraint: writers obey it, the stored rows are validated,
//! and only then it is shown. Until then, a key that it replaces stays beside it under the same name.
//!
//! A key is published by dropping its name and adding it again in one step, which a DDL owner of any release can do.

use tidewater_catalog::{CiName, ForeignKeyInfo, JobKind, SchemaState, SubJob, TableInfo};

use super::AlterStep;

/// Makes the steps add their foreign keys hidden. The caller must [publish](publish_keys) them after their validation.
pub fn hide_new_keys(steps: &mut [AlterStep]) {
    let first_validation = steps.iter().position(|step| matches!(step, AlterStep::VerifyForeignKey { .. }));
    for (position, step) in steps.iter_mut().enumerate() {
        match step {
            AlterStep::Job(JobKind::MultiSchemaChange { changes }) => {
                changes.iter_mut().for_each(|change| hide(&mut change.kind));
                if first_validation == Some(position + 1) {
                    keep_replaced_keys(changes);
                }
            }
            AlterStep::Job(kind) => hide(kind),
            AlterStep::VerifyCheck { .. } | AlterStep::VerifyForeignKey { .. } | AlterStep::Note { .. } => {}
        }
    }
}

/// Returns the job that shows hidden keys, and drops those that they replace.
pub fn publish_keys(keys: &[&ForeignKeyInfo]) -> JobKind {
    let mut kinds = Vec::new();
    for &key in keys {
        let foreign_key = ForeignKeyInfo { state: SchemaState::Public, ..key.clone() };
        kinds.push(JobKind::DropForeignKey { name: key.name.clone() });
        kinds.push(JobKind::AddForeignKey { foreign_key });
    }
    together(kinds)
}

/// Returns the job that drops a hidden key, but not the one that it was to replace.
pub fn discard_key(table: &TableInfo, key: &ForeignKeyInfo) -> JobKind {
    let mut kinds = vec![JobKind::DropForeignKey { name: key.name.clone() }];
    for other in table.foreign_keys.iter().filter(|other| other.name == key.name && other.id != key.id) {
        kinds.push(JobKind::AddForeignKey { foreign_key: other.clone() });
    }
    together(kinds)
}

/// Removes the hidden keys from an old definition that is to be created again. Their validation does not return with
/// it, and one can have the name of the key that it was to replace.
pub fn omit_hidden_keys(table: &mut TableInfo) {
    table.foreign_keys.retain(|key| key.state.is_public());
}

pub(super) fn adds_key(kind: &JobKind, name: &CiName) -> bool {
    matches!(kind, JobKind::AddForeignKey { foreign_key } if foreign_key.name == *name)
}

fn hide(kind: &mut JobKind) {
    if let JobKind::AddForeignKey { foreign_key } = kind {
        foreign_key.state = SchemaState::WriteOnly;
    }
}

/// Omits the removal of a key whose successor comes next, unless a later change could rely on that removal.
fn keep_replaced_keys(changes: &mut Vec<SubJob>) {
    for position in (0..changes.len()).rev() {
        let SubJob { kind, undo, .. } = changes[position].clone();
        match (&kind, undo) {
            (JobKind::AddForeignKey { .. } | JobKind::AddIndex { .. } | JobKind::RenameIndex { .. }, _) => {}
            (JobKind::DropForeignKey { name }, Some(restore))
                if changes.get(position + 1).is_some_and(|next| adds_key(&next.kind, name)) =>
            {
                changes.remove(position);
                // Dropping the name removes both keys.
                changes[position].undo = Some(Box::new(together(vec![kind.clone(), *restore])));
            }
            _ => return,
        }
    }
}

/// Each of these changes takes one step, so they share a schema version.
fn together(kinds: Vec<JobKind>) -> JobKind {
    JobKind::MultiSchemaChange { changes: kinds.into_iter().map(|kind| SubJob::new(kind, None)).collect() }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::TableId;

    use super::*;

    #[test]
    fn a_key_is_kept_without_its_hidden_successor() {
        let key = |id, state| ForeignKeyInfo {
            id,
            name: "f".into(),
            ref_schema: "d".into(),
            ref_table: "p".into(),
            ref_columns: vec!["id".into()],
            columns: vec!["a".into()],
            on_delete: 0,
            on_update: 0,
            state,
        };
        let mut table = TableInfo::new(TableId(1), "t");
        table.foreign_keys = vec![key(1, SchemaState::Public), key(2, SchemaState::WriteOnly)];
        omit_hidden_keys(&mut table);
        assert_eq!(table.foreign_keys, [key(1, SchemaState::Public)]);
    }
}
