//! BEGIN, COMMIT, ROLLBACK and savepoints.

use tidewater_parser::ast::{Begin, Completion};
use tidewater_types::{ErrorCode, SqlError};

use super::Evaluator;
use crate::environment::Environment;
use crate::error::sql_error;
use crate::result::OkResult;
use crate::transaction::{NextTransaction, TransactionState};

/// BEGIN: the transaction itself is opened by its first statement, unless its snapshot is wanted at once.
pub(crate) async fn run_begin(session: &mut dyn Evaluator, begin: &Begin) -> Result<OkResult, SqlError> {
    let (env, transaction) = session.state();
    transaction.commit_for(env, "BEGIN").await?;
    transaction.table_locks.unlock_tables();
    if let Some(time) = &begin.as_of {
        let (time, _) = session.evaluate_expr(time).await?;
        let (env, transaction) = session.state();

        transaction.begin_stale_transaction(env, &crate::stale_read::exact_text(&time)).await?;
        return Ok(env.ok());
    }
    if let Some(read_only) = begin.read_only {
        transaction.next.set("transaction_read_only", if read_only { "ON" } else { "OFF" });
    }
    if begin.pessimistic.is_some() {
        transaction.next.pessimistic = begin.pessimistic;
    }
    transaction.fix_transaction_settings(env);
    transaction.explicit = true;
    if begin.consistent_snapshot {
        transaction.take_first_view(env).await?;
    }
    transaction.refresh_status(env);
    Ok(env.ok())
}

pub(crate) async fn run_commit(
    session: &mut dyn Evaluator,
    completion: Completion,
) -> Result<OkResult, SqlError> {
    let (env, transaction) = session.state();
    let settings = transaction.chained_settings();
    transaction.commit_explicitly(env).await?;
    complete(session, completion, settings).await
}

pub(crate) async fn run_rollback(
    session: &mut dyn Evaluator,
    completion: Completion,
) -> Result<OkResult, SqlError> {
    let (env, transaction) = session.state();
    let settings = transaction.chained_settings();
    transaction.require_no_branch()?;
    transaction.rollback(env).await;
    complete(session, completion, settings).await
}

async fn complete(
    session: &mut dyn Evaluator,
    completion: Completion,
    settings: NextTransaction,
) -> Result<OkResult, SqlError> {
    let (env, transaction) = session.state();
    let default = env.vars.by_name("completion_type");
    let chain = completion.chain.unwrap_or(default == "CHAIN");
    let release = completion.release.unwrap_or(default == "RELEASE" && completion.chain != Some(true));
    // SET TRANSACTION lasts until here even if no statement has opened the transaction.
    transaction.next = if chain { settings } else { NextTransaction::default() };
    if chain {
        run_begin(session, &Begin::default()).await?;
    }
    let (env, transaction) = session.state();
    if release {
        env.process.kill_connection();
    }
    transaction.refresh_status(env);
    Ok(env.ok())
}

pub(crate) async fn run_savepoint(
    env: &Environment,
    transaction: &mut TransactionState,
    level: u32,
    name: &str,
) -> Result<OkResult, SqlError> {
    if level > 0 || transaction.is_active(env) || !env.vars.hot.autocommit {
        transaction.open(env).await?.set_savepoint(level, name);
    }
    Ok(env.ok())
}

pub(crate) async fn run_rollback_to(
    env: &Environment,
    transaction: &mut TransactionState,
    level: u32,
    name: &str,
) -> Result<OkResult, SqlError> {
    transaction.require_usable()?;
    let is_found = transaction.rollback_to_savepoint(env, level, name).await?;
    if is_found { Ok(env.ok()) } else { Err(no_savepoint(name)) }
}

pub(crate) fn run_release(
    env: &Environment,
    transaction: &mut TransactionState,
    level: u32,
    name: &str,
) -> Result<OkResult, SqlError> {
    transaction.require_usable()?;
    let open = transaction.current.as_deref_mut().ok_or_else(|| no_savepoint(name))?;
    if open.release_savepoint(level, name) { Ok(env.ok()) } else { Err(no_savepoint(name)) }
}

fn no_savepoint(name: &str) -> SqlError {
    sql_error(ErrorCode::SpDoesNotExist, format!("SAVEPOINT {name} does not exist"))
}
