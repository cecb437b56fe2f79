//! What a change of one table means for the tables at the other ends of its foreign keys.

use tidewater_catalog::{CiName, ForeignKeyInfo, InfoSchema, Job};

use super::{Changes, DdlError, Meta, alter, job_table, put};
use crate::foreign_keys::references_to;

pub(super) async fn add(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &Job,
    key: ForeignKeyInfo,
) -> Result<Changes, DdlError> {
    let mut changes = alter(meta, job, |table| {
        table.max_foreign_key_id = table.max_foreign_key_id.max(key.id);
        table.foreign_keys.push(key.clone());
        Ok(())
    })
    .await?;
    renew_parent(meta, schema, &key, &mut changes).await?;
    Ok(changes)
}

/// Gives the parent a new version: transactions that deleted its rows without knowing of the key must not commit.
pub(super) async fn renew_parent(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    key: &ForeignKeyInfo,
    changes: &mut Changes,
) -> Result<(), DdlError> {
    if let Some(home) = schema.database(key.ref_schema.lower())
        && let Some(parent) = schema.table(key.ref_schema.lower(), key.ref_table.lower())
        && let Some(mut parent) = meta.table(home.id, parent.id).await?
    {
        put(meta, home.id, &mut parent)?;
        changes.diff.tables.push((home.id, parent.id));
    }
    Ok(())
}

/// Makes foreign keys refer to the new names of columns. All pairs of an old and a new name apply at once.
pub(super) async fn follow_columns(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: &Job,
    renamed: &[(&CiName, CiName)],
    changes: &mut Changes,
) -> Result<(), DdlError> {
    let table = job_table(meta, job).await?;
    let Some(database) = schema.database_by_id(job.schema_id) else { return Ok(()) };
    for (home, child, key) in references_to(schema, database, &table) {
        // The schema lacks the earlier changes of this step, which may have renamed the same column.
        let Some(mut child) = meta.table(home.id, child.id).await? else { continue };
        let (keys, mut is_changed) = (child.foreign_keys.iter_mut().filter(|own| own.id == key.id), false);
        for name in keys.flat_map(|key| &mut key.ref_columns) {
            if let Some((_, new)) = renamed.iter().find(|(old, _)| *old == name) {
                (*name, is_changed) = (new.clone(), true);
            }
        }
        if is_changed {
            put(meta, home.id, &mut child)?;
            changes.diff.tables.push((home.id, child.id));
        }
    }
    Ok(())
}
