//! Connects a session to the statements of `tidewater_accounts`.

use tidewater_accounts::Context;
use tidewater_parser::ast::{RoleSelection, Statement, UserName, UserRef};
use tidewater_types::{Datum, FieldType, SqlError};

use crate::cache_reload::wait_for_other_nodes;
use crate::infoschema::text;
use crate::privileges::{self, Accounts, Rights};
use crate::result::{OkResult, StatementResult};
use crate::session::Session;
use crate::show::{Table, text_type};

/// Runs a user, grant or role statement. It is in force on every live node when this returns.
pub(crate) async fn run(session: &mut Session, statement: &Statement) -> Result<StatementResult, SqlError> {
    let (db, schema) = (&session.env.db, session.env.db.schema());
    let random = || session.env.random.next_u64();
    let mut ctx =
        Context::new(&schema, db.services.variables.values(), db.options.clock.now_micros(), &random);
    ctx.account = session.env.privileges().account;
    ctx.roles = &session.env.active_roles;
    ctx.database = session.env.current_db.as_deref();
    ctx.sql_mode = session.env.vars.hot.sql_mode;
    if let Ok(chars) = session.env.vars.by_name("generated_random_password_length").parse() {
        ctx.random_password_chars = chars;
    }
    let outcome =
        privileges::change(db, &session.env.process, |stored| stored.execute(&ctx, statement)).await?;
    outcome.warnings.into_iter().for_each(|warning| session.env.statement.warnings.push(warning));
    // As in MySQL, a password that expires during a session restricts only later sessions.
    session.env.is_password_expired &= db.is_password_expired(session.env.options.account.as_ref());
    wait_for_other_nodes(session).await;
    if outcome.generated_passwords.is_empty() {
        return Ok(StatementResult::Ok(session.env.ok()));
    }
    let mut columns = ["user", "host", "generated password"].map(|name| (name, text_type())).to_vec();
    columns.push(("auth_factor", FieldType::uint()));
    let row = |((user, host), password)| vec![text(user), text(host), text(password), Datum::UInt(1)];
    let rows = outcome.generated_passwords.into_iter().map(row).collect();
    Ok(StatementResult::Rows(super::rows_of(session, Table::new(&columns, rows))))
}

pub(crate) fn set_role(session: &mut Session, selection: &RoleSelection) -> Result<OkResult, SqlError> {
    if let Some(account) = &session.env.options.account {
        session.env.active_roles = session.env.db.accounts().select_roles(account, selection)?;
        session.env.statement.session_info = None;
        session.env.process.set_system_user(session.env.privileges().is_system_user());
    }
    Ok(session.env.ok())
}

/// Removes the grants on dropped routines, so that later routines with the same names do not inherit them.
pub(crate) async fn forget_routines(session: &Session, path: &[&str]) -> Result<(), SqlError> {
    if session.env.db.accounts().without_routine_grants(path).is_none() {
        return Ok(());
    }
    privileges::change(&session.env.db, &session.env.process, |stored| {
        Ok((stored.without_routine_grants(path).unwrap_or_else(|| Accounts::clone(stored)), ()))
    })
    .await?;
    wait_for_other_nodes(session).await;
    Ok(())
}

/// Checks the privilege for a FLUSH option other than TABLES, and runs the options that concern accounts.
pub(crate) async fn flush(session: &Session, option: &str) -> Result<(), SqlError> {
    let needed = match option {
        "PRIVILEGES" | "USER_RESOURCES" | "STATUS" | "OPTIMIZER_COSTS" => format!("RELOAD or FLUSH_{option}"),
        _ => "RELOAD".to_owned(),
    };
    session.env.privileges().check_global(Rights::RELOAD, &needed)?;
    let db = &session.env.db;
    if option == "PRIVILEGES" {
        db.notify(|notices| notices.accounts += 1).await?;
        privileges::reload(db).await?;
        db.account_cache.failed_logins.reset();
        wait_for_other_nodes(session).await;
    }
    if matches!(option, "PRIVILEGES" | "USER_RESOURCES") {
        db.account_cache.usage.reset();
    }
    Ok(())
}

pub(crate) fn show_grants(
    session: &Session,
    user: Option<&UserRef>,
    using: &[UserName],
) -> Result<Table, SqlError> {
    let (column, lines) = session.env.privileges().show_grants(user, using)?;
    Ok(Table::of_text(&[&column], lines.into_iter().map(|line| vec![text(line)]).collect()))
}

pub(crate) fn show_create_user(session: &Session, user: &UserRef) -> Result<Table, SqlError> {
    let (column, statement) = session.env.privileges().show_create_user(user)?;
    Ok(Table::of_text(&[&column], vec![vec![text(statement)]]))
}
