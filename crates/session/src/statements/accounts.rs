//! Connects a session to the statements of `tidewater_accounts`.

use std::sync::Arc;

use futures::FutureExt;
use tidewater_accounts::{Accounts, Context, Rights};
use tidewater_parser::ast::{RoleSelection, Statement};
use tidewater_schema::internal::drop_expired_branches;
use tidewater_statement::internal::after_commit;
use tidewater_statement::{Interrupt, ResultTable, text, text_type};
use tidewater_types::{Datum, FieldType, SqlError};

use crate::cache_reload::wait_for_other_nodes;
use crate::database::Database;
use crate::environment::Environment;
use crate::privileges;
use crate::result::OkResult;

/// Runs a user, grant or role statement. It is in force on every live node when this returns.
pub(crate) async fn run(
    env: &mut Environment,
    statement: &Statement,
) -> Result<Option<ResultTable>, SqlError> {
    crate::extensions::resource_groups::check_account_option(env, statement)?;
    let (db, schema) = (&env.db, env.db.schema());
    let random = || env.random.next_u64();
    let mut ctx =
        Context::new(&schema, db.services.variables.values(), db.options.clock.now_micros(), &random);
    ctx.account = env.privileges().account;
    ctx.authenticators = &db.extensions.authenticators;
    ctx.roles = &env.active_roles;
    ctx.database = env.current_db.as_deref();
    ctx.sql_mode = env.vars.hot.sql_mode;
    if let Ok(chars) = env.vars.by_name("generated_random_password_length").parse() {
        ctx.random_password_chars = chars;
    }
    let outcome =
        privileges::change(env, env.checkpoint.as_deref(), |stored| stored.execute(&ctx, statement)).await?;
    outcome.warnings.into_iter().for_each(|warning| env.statement.warnings.push(warning));
    // As in MySQL, a password that expires during a session restricts only later sessions.
    env.is_password_expired &= db.is_password_expired(env.options.account.as_ref());
    wait_for_other_nodes(env).await;
    if outcome.generated_passwords.is_empty() {
        return Ok(None);
    }
    let mut columns = ["user", "host", "generated password"].map(|name| (name, text_type())).to_vec();
    columns.push(("auth_factor", FieldType::uint()));
    let row = |((user, host), password)| vec![text(user), text(host), text(password), Datum::UInt(1)];
    let rows = outcome.generated_passwords.into_iter().map(row).collect();
    Ok(Some(ResultTable::new(&columns, rows)))
}

pub(crate) fn set_role(env: &mut Environment, selection: &RoleSelection) -> Result<OkResult, SqlError> {
    if let Some(account) = &env.options.account {
        env.active_roles = env.db.accounts().select_roles(account, selection)?;
        env.statement.session_info = None;
        env.process.set_system_user(env.privileges().is_system_user());
    }
    Ok(env.ok())
}

/// Removes the grants on dropped routines, so that later routines with the same names do not inherit them.
pub(crate) async fn forget_routines(env: &Environment, path: &[&str]) -> Result<(), SqlError> {
    if remove_routine_grants(&env.db, path).await.map_err(after_commit)? {
        wait_for_other_nodes(env).await;
    }
    Ok(())
}

/// Drops the branches that have expired, with the grants on their routines.
pub(crate) async fn expire_branches(database: &Arc<Database>) -> Result<(), SqlError> {
    let forget_grants = |name: String| {
        let database = Arc::clone(database);
        async move { remove_routine_grants(&database, &[name.as_str()]).await.map(|_| ()) }.boxed()
    };
    drop_expired_branches(&database.services, &forget_grants).await
}

/// Returns whether there were any grants. KILL does not apply, because the routines are gone already.
async fn remove_routine_grants(database: &Arc<Database>, path: &[&str]) -> Result<bool, SqlError> {
    if database.accounts().without_routine_grants(path).is_none() {
        return Ok(false);
    }
    privileges::change_unless(database, &Interrupt::default(), None, |stored| {
        Ok((stored.without_routine_grants(path).unwrap_or_else(|| Accounts::clone(stored)), true))
    })
    .await
}

/// Checks the privilege for a FLUSH option other than TABLES, and runs the options that concern accounts.
pub(crate) async fn flush(env: &Environment, option: &str) -> Result<(), SqlError> {
    let needed = match option {
        "PRIVILEGES" | "USER_RESOURCES" | "STATUS" | "OPTIMIZER_COSTS" => format!("RELOAD or FLUSH_{option}"),
        _ => "RELOAD".to_owned(),
    };
    env.privileges().check_global(Rights::RELOAD, &needed)?;
    let db = &env.db;
    if option == "PRIVILEGES" {
        db.services.notify(|notices| notices.accounts += 1).await?;
        privileges::reload(db).await?;
        db.account_cache.failed_logins.reset();
        wait_for_other_nodes(env).await;
    }
    if matches!(option, "PRIVILEGES" | "USER_RESOURCES") {
        db.account_cache.usage.reset();
    }
    Ok(())
}
