//! CREATE, ALTER and DROP PLACEMENT POLICY, and the names of policies in other statements.

use tidewater_catalog::{CiName, JobKind, PlacementPolicy, named_policy};
use tidewater_parser::ast::{AlterAction, ChangePolicy, PartitionDef, PolicyVerb, TableOption};
use tidewater_statement::StatementContext;
use tidewater_txn::internal::Feature;
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::define::{Outcome, Plans};
use crate::host::SchemaHost;
use crate::jobs::{new_id, run_job};
use crate::lookup::{SYSTEM_DATABASE, writable_database};

pub(crate) async fn change_policy(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    change: &ChangePolicy,
    sql: &str,
) -> Result<Outcome, SqlError> {
    cx.require_admin("SUPER or PLACEMENT_ADMIN")?;
    if change.verb != PolicyVerb::Drop {
        Feature::PlacementPolicies.require(&cx.services.client)?;
    }
    let mut plans = Plans::default();
    loop {
        match change_policy_once(cx, host, change, sql).await {
            Err(error) if plans.again(&error) => {}
            Err(error) if change.is_lenient && is_about_existence(&error) => {
                cx.warnings.push_note(error.code, error.message);
                return Ok(Outcome::default());
            }
            result => return result.map(|()| Outcome::default()),
        }
    }
}

async fn change_policy_once(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    change: &ChangePolicy,
    sql: &str,
) -> Result<(), SqlError> {
    let schema = cx.services.schema();
    let name = CiName::new(change.name.as_str());
    let old = schema.policy(&name).cloned();
    let id = match (&old, change.verb) {
        (Some(_), PolicyVerb::Create) => {
            return Err(SqlError::with(ErrorCode::PlacementPolicyExists, &[&name]));
        }
        (None, PolicyVerb::Alter | PolicyVerb::Drop) => return Err(unknown_policy(&name)),
        (Some(old), _) => old.id,
        (None, _) => new_id(cx).await?,
    };
    let options = change.options.iter().cloned().collect();
    let new = (change.verb != PolicyVerb::Drop).then_some(PlacementPolicy { id, name, options });
    new.iter().try_for_each(check)?;
    let home = writable_database(cx, &schema, Some(SYSTEM_DATABASE))?;
    run_job(cx, host, JobKind::ChangePolicy { old, new }, &home, None, sql).await
}

/// Refuses the name of a policy that is not there. A server without any policies only warns, so that dumps of
/// clusters load there.
pub(crate) fn check_policies<'n>(
    cx: &StatementContext,
    mut names: impl Iterator<Item = &'n CiName>,
) -> Result<(), SqlError> {
    let schema = cx.services.schema();
    let Some(error) = names.find(|name| schema.policy(name).is_none()).map(unknown_policy) else {
        return Ok(());
    };
    if schema.policies().next().is_some() {
        return Err(error);
    }
    cx.warnings.push(Warning::new(ErrorCode::PlacementPolicyNotExists, error.message));
    Ok(())
}

/// The same for those that the actions of an ALTER TABLE name.
pub(crate) fn check_policies_of(cx: &StatementContext, actions: &[AlterAction]) -> Result<(), SqlError> {
    let of_options = |options: &[TableOption]| -> Vec<CiName> {
        let name = |option: &TableOption| {
            if let TableOption::PlacementPolicy(name) = option { named_policy(name) } else { None }
        };
        options.iter().filter_map(name).collect()
    };
    let of_partitions = |all: &[PartitionDef]| all.iter().flat_map(|own| of_options(&own.options)).collect();
    let names = actions.iter().flat_map(|action| match action {
        AlterAction::Options(options) => of_options(options),
        AlterAction::PlacePartition { policy, .. } => Vec::from_iter(named_policy(policy)),
        AlterAction::PartitionBy(by) => of_partitions(&by.partitions),
        AlterAction::AddPartitions(partitions)
        | AlterAction::ReorganizePartitions { into: partitions, .. } => of_partitions(partitions),
        _ => Vec::new(),
    });
    check_policies(cx, names.collect::<Vec<_>>().iter())
}

fn check(policy: &PlacementPolicy) -> Result<(), SqlError> {
    let name = policy.name.as_str();
    if name.chars().count() > 64 {
        return Err(SqlError::with(ErrorCode::TooLongIdent, &[&name]));
    }
    let fault = match named_policy(name) {
        None => Some("its name is reserved".to_owned()),
        Some(_) if policy.location_labels().len() > 8 => {
            Some("it has more than 8 SURVIVAL_PREFERENCES".to_owned())
        }
        Some(_) => policy.replicas().err(),
    };
    fault.map_or(Ok(()), |fault| Err(SqlError::with(ErrorCode::InvalidPlacementSpec, &[&name, &fault])))
}

fn is_about_existence(error: &SqlError) -> bool {
    [ErrorCode::PlacementPolicyExists, ErrorCode::PlacementPolicyNotExists]
        .map(ErrorCode::number)
        .contains(&error.code)
}

fn unknown_policy(name: &CiName) -> SqlError {
    SqlError::with(ErrorCode::PlacementPolicyNotExists, &[name])
}
