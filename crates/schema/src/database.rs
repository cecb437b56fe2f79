//! CREATE, ALTER and DROP DATABASE.

use tidewater_accounts::Rights;
use tidewater_catalog::{CiName, DbInfo, JobKind, named_policy};
use tidewater_codec::DbId;
use tidewater_ddl::define::{check_same_charset, resolve_charset};
use tidewater_ddl::foreign_keys;
use tidewater_parser::ast::{self, DatabaseOption};
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_ddl, sql_error, unsupported};
use tidewater_types::{Collation, ErrorCode, ErrorDefinition, SqlError};

use crate::built_in::{is_replaceable, warn_kept};
use crate::charsets::with_collation_named;
use crate::define::Outcome;
use crate::host::SchemaHost;
use crate::jobs::{new_id, run_job, run_next_job};
use crate::lookup::{check_not_system, writable_database};
use crate::policy::check_policies;

const NO_SUCH_DATABASE: ErrorDefinition = ErrorDefinition::new(3503, b"42Y07", "Database '%s' doesn't exist");

pub(crate) async fn create_database(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    create: &ast::CreateDatabase,
    sql: &str,
) -> Result<Outcome, SqlError> {
    cx.privileges.check_database(&create.name.lower(), Rights::CREATE)?;
    if create.name.chars().count() > 64 {
        return Err(sql_error(
            ErrorCode::TooLongIdent,
            format!("Identifier name '{}' is too long", create.name.as_str()),
        ));
    }
    if create.name.is_empty() || create.name.ends_with(' ') {
        return Err(sql_error(
            ErrorCode::WrongDbName,
            format!("Incorrect database name '{}'", create.name.as_str()),
        ));
    }
    let schema = cx.services.schema();
    if schema.database(&create.name).is_some_and(|old| create.if_not_exists || !is_replaceable(old)) {
        let message = format!("Can't create database '{}'; database exists", create.name.as_str());
        if create.if_not_exists {
            cx.warnings.push_note(ErrorCode::DbCreateExists.number(), message);
            return Ok(Outcome::affecting(1));
        }
        return Err(sql_error(ErrorCode::DbCreateExists, message));
    }
    let default = Collation::from_name(cx.vars.by_name("collation_server")).unwrap_or_default();
    let collation = options_collation(&with_collation_named(cx, &create.options), default)?;
    let mut database = DbInfo::new(DbId(new_id(cx).await?), create.name.as_str());
    database.charset = collation.charset().name().to_owned();
    database.collation = collation.name().to_owned();
    database.placement_policy = options_policy(&create.options).flatten();
    check_policies(cx, database.placement_policy.iter())?;
    run_job(cx, host, JobKind::CreateDatabase { database: database.clone() }, &database, None, sql).await?;
    Ok(Outcome::affecting(1))
}

pub(crate) async fn alter_database(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    alter: &ast::AlterDatabase,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let schema = cx.services.schema();
    if let Some(name) = alter.name.as_deref().filter(|name| schema.database(name).is_none()) {
        return Err(NO_SUCH_DATABASE.with(&[&name]));
    }
    let database = writable_database(cx, &schema, alter.name.as_deref())?;
    cx.privileges.check_database(database.name.lower(), Rights::ALTER)?;
    let options = with_collation_named(cx, &alter.options);
    let collation = options_collation(&options, database.default_collation())?;
    let kind = JobKind::AlterDatabase {
        charset: collation.charset().name().to_owned(),
        collation: collation.name().to_owned(),
    };
    if let Some(policy) = options_policy(&options).filter(|policy| *policy != database.placement_policy) {
        check_policies(cx, policy.iter())?;
        run_job(cx, host, JobKind::PlaceDatabase { policy }, &database, None, sql).await?;
        run_next_job(cx, host, kind, &database, sql).await?;
    } else {
        run_job(cx, host, kind, &database, None, sql).await?;
    }
    Ok(Outcome::affecting(1))
}

pub(crate) async fn drop_database(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    drop: &ast::DropDatabase,
    sql: &str,
) -> Result<Outcome, SqlError> {
    cx.privileges.check_database(&drop.name.lower(), Rights::DROP)?;
    let schema = cx.services.schema();
    if let Some(database) = schema.database(&drop.name).filter(|database| database.is_virtual) {
        if drop.if_exists && is_replaceable(database) {
            warn_kept(cx, &drop.name);
            return Ok(Outcome::default());
        }
        return Err(cx.privileges.database_denied(&drop.name));
    }
    let Some(database) = schema.database(&drop.name).cloned() else {
        let message = format!("Can't drop database '{}'; database doesn't exist", drop.name.as_str());
        if drop.if_exists {
            cx.warnings.push_note(ErrorCode::DbDropExists.number(), message);
            return Ok(Outcome::default());
        }
        return Err(sql_error(ErrorCode::DbDropExists, message));
    };
    for table in schema.tables(database.name.lower()) {
        check_not_system(cx, &database, table)?;
    }
    let tables = schema.tables(database.name.lower()).count() as u64;
    if cx.vars.hot.foreign_key_checks {
        for table in schema.tables(database.name.lower()) {
            foreign_keys::check_drop(&schema, &database, table, |home, _| home.id == database.id)
                .map_err(from_ddl)?;
        }
    }
    run_job(cx, host, JobKind::DropDatabase, &database, None, sql).await?;
    host.forget_routine_grants(&[database.name.as_str()]).await?;
    let dropped_current_database =
        cx.current_db.as_deref().is_some_and(|current| database.name.matches(current));
    Ok(Outcome { dropped_current_database, ..Outcome::affecting(tables) })
}

/// What options say of the placement policy, if anything.
fn options_policy(options: &[DatabaseOption]) -> Option<Option<CiName>> {
    options.iter().rev().find_map(|option| match option {
        DatabaseOption::PlacementPolicy(name) => Some(named_policy(name)),
        _ => None,
    })
}

fn options_collation(options: &[DatabaseOption], default: Collation) -> Result<Collation, SqlError> {
    let charsets = options.iter().filter_map(|option| match option {
        DatabaseOption::Charset(name) => Some(name.as_str()),
        _ => None,
    });
    check_same_charset(charsets).map_err(from_ddl)?;
    let mut charset = None;
    let mut collation = None;
    for option in options {
        match option {
            DatabaseOption::Charset(name) => charset = Some(name.as_str()),
            DatabaseOption::Collate(name) => collation = Some(name.as_str()),
            DatabaseOption::Encryption(value) if !matches!(value.as_str(), "y" | "Y" | "n" | "N") => {
                return Err(SqlError::with(
                    ErrorCode::WrongPartitionValue,
                    &[&"argument (should be Y or N)", value],
                ));
            }
            DatabaseOption::ReadOnly(value) if value == "1" => {
                return Err(unsupported("read-only databases"));
            }
            DatabaseOption::Encryption(_)
            | DatabaseOption::PlacementPolicy(_)
            | DatabaseOption::ReadOnly(_) => {}
        }
    }
    resolve_charset(charset, collation, default).map_err(from_ddl)
}
