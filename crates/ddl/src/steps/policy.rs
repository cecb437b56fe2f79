//! CREATE, ALTER and DROP PLACEMENT POLICY. A job that does not find what its statement saw is planned again.

use tidewater_catalog::{CiName, InfoSchema, PlacementPolicy};
use tidewater_types::ErrorCode;

use super::nothing_left;
use crate::define::refuse;
use crate::error::{DdlError, outdated};
use crate::meta::Meta;
use crate::runner::Changes;

pub(super) async fn change(
    meta: &mut Meta<'_>,
    schema: &InfoSchema,
    old: Option<PlacementPolicy>,
    new: Option<PlacementPolicy>,
) -> Result<Changes, DdlError> {
    let name = &old.as_ref().or(new.as_ref()).ok_or_else(outdated)?.name;
    if meta.policy(name).await? != old {
        return Err(outdated());
    }
    if new.is_none() && is_used(schema, name) {
        return Err(refuse(ErrorCode::PlacementPolicyInUse, &[name]));
    }
    meta.set_policy(name, new.as_ref())?;
    let mut changes = nothing_left();
    changes.diff.policies.push(name.clone());
    Ok(changes)
}

fn is_used(schema: &InfoSchema, name: &CiName) -> bool {
    schema.databases().any(|database| {
        let of_tables = schema.tables(database.name.lower()).flat_map(|table| table.placement_policies());
        database.placement_policy.iter().chain(of_tables).any(|used| used == name)
    })
}
