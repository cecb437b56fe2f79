//! CREATE, ALTER and DROP DATABASE.

use tidewater_catalog::{DbInfo, InfoSchema, Job};
use tidewater_types::ErrorCode;

use crate::error::{DdlError, reject};
use crate::meta::Meta;
use crate::runner::{Changes, Outcome};

pub(super) async fn create(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    job: i64,
    database: &DbInfo,
) -> Result<Changes, DdlError> {
    if schema.database(database.name.lower()).is_some_and(|old| !old.is_virtual) {
        return Err(reject(
            ErrorCode::DbCreateExists,
            format!("Can't create database '{}'; database exists", database.name),
        ));
    }
    meta.put_database(database)?;
    let mut changes = changed(database.id);
    Box::pin(meta.publish_clone(job, None, &mut changes.diff)).await?;
    changes.diff.databases.dedup();
    Ok(changes)
}

pub(super) async fn alter(
    meta: &mut Meta<'_>,
    job: &Job,
    change: impl FnOnce(&mut DbInfo),
) -> Result<Changes, DdlError> {
    let mut database = stored(meta, job).await?;
    change(&mut database);
    meta.put_database(&database)?;
    Ok(changed(job.schema_id))
}

pub(super) async fn drop(meta: &mut Meta<'_>, schema: &InfoSchema, job: &Job) -> Result<Changes, DdlError> {
    stored(meta, job).await?;
    let mut changes = changed(job.schema_id);
    for table in schema.tables(&job.schema_name) {
        meta.drop_rows(table).await?;
        changes.forget_counters.push(table.id);
    }
    // The reset of a branch puts a new clone in its place.
    Box::pin(meta.publish_clone(job.id, Some(job.schema_id), &mut changes.diff)).await?;
    meta.drop_database(job.schema_id).await?;
    Ok(changes)
}

async fn stored(meta: &mut Meta<'_>, job: &Job) -> Result<DbInfo, DdlError> {
    meta.database(job.schema_id).await?.ok_or_else(|| {
        reject(
            ErrorCode::DbDropExists,
            format!("Can't drop database '{}'; database doesn't exist", job.schema_name),
        )
    })
}

fn changed(database: tidewater_codec::DbId) -> Changes {
    let mut changes = Changes { outcome: Some(Outcome::Finished), ..Changes::default() };
    changes.diff.databases.push(database);
    changes
}
