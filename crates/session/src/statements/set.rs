//! SET of variables, NAMES, CHARACTER SET and TRANSACTION.

use tidewater_checks::{check_set_item, check_set_value};
use tidewater_parser::ast::{
    Expr, IsolationLevel, Literal, SetItem, SetTransaction, SetValue, VariableScope,
};
use tidewater_schema::note_replaced_collations;
use tidewater_sysvars::internal::{after_assignment, is_followed};
use tidewater_tuning::StatementKey;
use tidewater_txn::internal::Feature;
use tidewater_types::{Charset, Collation, Datum, ErrorCode, FieldType, SqlError, Warning, WarningLevel};

use super::Evaluator;
use crate::environment::Environment;
use crate::error::sql_error;
use crate::result::OkResult;
use crate::transaction::TransactionState;
use crate::variables::{self, Definition, Effect, Scope, VariableId};

/// TiDB's warning about a variable that changes nothing.
const SETTING_HAS_NO_EFFECT: u16 = 8144;

/// Which values a SET changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Session,
    Global,
    /// What SET TRANSACTION without a scope means.
    NextTransaction,
}

/// An assignment whose value has been computed and checked.
enum Change {
    System {
        id: VariableId,
        target: Target,
        value: String,
    },
    /// A global variable of an extension.
    Extension {
        name: String,
        value: String,
    },
    User {
        name: String,
        value: Datum,
        field_type: FieldType,
    },
    /// SET NAMES.
    Names(Collation),
    /// SET CHARACTER SET.
    Charset(Charset),
}

impl Change {
    /// Whether storing the value may fail although it is right: where something is written or committed with it.
    fn may_fail(&self) -> bool {
        match self {
            Self::System { id, .. } => matches!(id.definition().name, "autocommit" | "tidb_snapshot"),
            Self::Extension { .. } | Self::User { .. } | Self::Names(_) | Self::Charset(_) => false,
        }
    }
}

/// SET: all values are computed and checked before the first is stored, so that it changes all or nothing, and an
/// expression sees the variables as they were before.
pub(crate) async fn run_set(
    session: &mut dyn Evaluator,
    items: &[SetItem],
    key: Option<StatementKey>,
) -> Result<OkResult, SqlError> {
    // In a stored program, each assignment is an instruction, whose key thus identifies its expression.
    let key = key.filter(|key| matches!((key, items), (StatementKey::Program(..), [_])));
    let (env, transaction) = session.state();
    transaction.begin_calls(env);
    let changes = all_checked(session, items, key).await;
    let (env, transaction) = session.state();
    let mut changes = transaction.end_calls(env, changes).await?;
    let mut globals = Vec::new();
    for change in &changes {
        match change {
            Change::System { id, target: Target::Global, value } => {
                globals.push((id.definition().name, value.as_str()))
            }
            Change::Extension { name, value } => globals.push((name.as_str(), value.as_str())),
            _ => {}
        }
    }
    if !globals.is_empty() {
        store_globals(env, transaction, &globals).await?;
    }
    // What may fail goes first. The sort is stable: of two values for one variable, the later one stays.
    changes.sort_by_key(|change| !change.may_fail());
    for change in changes {
        apply(env, transaction, change).await?;
    }
    Ok(env.ok())
}

async fn all_checked(
    session: &mut dyn Evaluator,
    items: &[SetItem],
    key: Option<StatementKey>,
) -> Result<Vec<Change>, SqlError> {
    let mut changes = Vec::with_capacity(items.len());
    for item in items {
        changes.push(checked(session, item, key).await?);
    }
    let (env, _) = session.state();
    env.process.holdings.check_values(changes.iter().filter_map(|change| match change {
        Change::User { value, .. } => Some(value),
        _ => None,
    }))?;
    Ok(changes)
}

async fn checked(
    session: &mut dyn Evaluator,
    item: &SetItem,
    key: Option<StatementKey>,
) -> Result<Change, SqlError> {
    check_set_item(session, item)?;
    match item {
        SetItem::System { scope, name, value } => {
            let change = checked_system(session, *scope, name, value).await?;
            if *scope == Some(VariableScope::PersistOnly) {
                let message =
                    format!("PERSIST_ONLY acts as GLOBAL: '{name}' has changed for the running server");
                session.state().0.statement.warnings.push(Warning::new(ErrorCode::NotSupportedYet, message));
            }
            Ok(change)
        }
        SetItem::User { name, value } => {
            let (value, field_type) = session.evaluate_cached(value, key).await?;
            Ok(Change::User { name: name.to_lowercase(), value, field_type })
        }
        SetItem::Names { charset, collation } => {
            let (env, _) = session.state();
            note_replaced_collations(&env.statement.warnings, collation.as_deref());
            named_collation(env, charset.as_deref(), collation.as_deref()).map(Change::Names)
        }
        SetItem::Charset(charset) => {
            charset.as_deref().map_or(Ok(Charset::Utf8mb4), charset_named).map(Change::Charset)
        }
    }
}

async fn checked_system(
    session: &mut dyn Evaluator,
    scope: Option<VariableScope>,
    name: &str,
    value: &SetValue,
) -> Result<Change, SqlError> {
    let Some(id) = variables::find(name) else {
        return Box::pin(checked_extension(session, scope, name, value)).await;
    };
    let definition = id.definition();
    let target = target(definition, scope)?;
    let (env, transaction) = session.state();
    match target {
        Target::Global => env.names().require_admin("SUPER or SYSTEM_VARIABLES_ADMIN")?,
        Target::NextTransaction if transaction.is_active(env) => {
            return Err(transaction_in_progress());
        }
        Target::Session if definition.name == "sql_require_primary_key" => {
            env.names().require_admin("SUPER or SYSTEM_VARIABLES_ADMIN or SESSION_VARIABLES_ADMIN")?;
        }
        Target::NextTransaction | Target::Session => {}
    }
    let value = match value {
        SetValue::Default if target == Target::Global => env.db.services.variables.default_of(id).to_string(),
        SetValue::Default => env.db.services.variables.get(id).to_string(),
        SetValue::Expr(expr) => {
            let datum = variable_value(session, expr).await?;
            let text = crate::stale_read::exact_text(&datum);
            check_set_value(session, definition, &datum, &text)?;
            let checked = variables::check(definition, &datum, &text)?;
            let (env, _) = session.state();
            note_replaced_collations(
                &env.statement.warnings,
                definition.name.contains("collation").then_some(&*text),
            );
            if let Some(message) = checked.truncated {
                warn(env, ErrorCode::TruncatedWrongValue.number(), message);
            }
            let current = match target {
                Target::Global => env.db.services.variables.get(id),
                Target::Session | Target::NextTransaction => env.vars.get(id).clone(),
            };
            after_assignment(definition, &current, checked.value)
        }
    };
    let (env, _) = session.state();
    check_meaning(env, definition, &value)?;
    let value = match definition.name {
        "tidb_session_alias" => alias(env, value),
        "lc_time_names" | "lc_messages" => {
            tidewater_expr::internal::locale_name(&value).map_or(value, str::to_owned)
        }
        _ => value,
    };
    if is_ignored(env, definition)
        && !is_followed(definition, &value)
        && !value.eq_ignore_ascii_case(&env.db.services.variables.default_of(id))
    {
        env.statement.warnings.push(definition.no_effect());
    }
    if definition.name == "sql_mode" && value.contains("PAD_CHAR_TO_FULL_LENGTH") {
        warn(env, SETTING_HAS_NO_EFFECT, "PAD_CHAR_TO_FULL_LENGTH has no effect in Tidewater".to_owned());
    }
    Ok(Change::System { id, target, value })
}

async fn checked_extension(
    session: &mut dyn Evaluator,
    scope: Option<VariableScope>,
    name: &str,
    value: &SetValue,
) -> Result<Change, SqlError> {
    let (env, _) = session.state();
    let variable = env.db.extensions.variable(name).cloned().ok_or_else(|| variables::unknown(name))?;
    if matches!(scope, None | Some(VariableScope::Session)) {
        return Err(SqlError::with(ErrorCode::GlobalVariable, &[&name]));
    }
    variable.check_privileges(&env.names())?;
    let value = match value {
        SetValue::Default => None,
        SetValue::Expr(expr) => Some(variable_value(session, expr).await?),
    };
    Ok(Change::Extension { name: variable.name().to_owned(), value: variable.validate(value.as_ref())? })
}

/// Whether a value other than the default deserves a warning.
fn is_ignored(env: &Environment, definition: &Definition) -> bool {
    match definition.name {
        "binlog_format" | "binlog_row_image" => env.db.services.variables.is_on("log_bin"),
        _ => !matches!(definition.effect, Effect::Works | Effect::Moot),
    }
}

/// Rules of single variables.
fn check_meaning(env: &Environment, definition: &Definition, value: &str) -> Result<(), SqlError> {
    env.db.recorders.check_variable(definition.name, value)?;
    match definition.name {
        "sql_log_bin" if value == "OFF" && env.db.binlog().is_enabled() => {
            let what = "sql_log_bin = OFF with --log-bin (for mysqldump, use --set-gtid-purged=OFF)";
            Err(crate::error::unsupported(what))
        }
        "tidewater_range_locks" if value == "ON" => Ok(Feature::RangeLocks.require(env.db.client())?),
        "transaction_isolation" => {
            warn_of_isolation(env, value);
            Ok(())
        }
        "session_track_system_variables" => {
            for name in value.split(',').map(str::trim) {
                if !matches!(name, "" | "*") && variables::find(name).is_none() {
                    let message = format!("{name} is not a valid system variable and will be ignored.");
                    warn(env, ErrorCode::WrongValueForVar.number(), message);
                }
            }
            Ok(())
        }
        "autocommit" if env.statement.host.is_some() => {
            Err(SqlError::with(ErrorCode::SpCantSetAutocommit, &[]))
        }
        name @ ("character_set_client" | "character_set_results")
            if Charset::from_name(value).is_some_and(Charset::is_wide) =>
        {
            Err(too_wide(name, value))
        }
        "default_collation_for_utf8mb4"
            if Collation::from_name(value)
                .is_none_or(|collation| collation.charset() != Charset::Utf8mb4) =>
        {
            Err(sql_error(
                ErrorCode::CollationCharsetMismatch,
                format!("COLLATION '{value}' is not valid for CHARACTER SET 'utf8mb4'"),
            ))
        }
        // A warning is not enough where the setting promises protection.
        name if value == "ON"
            && tidewater_sysvars::ENCRYPTION_VARIABLES.contains(&name)
            && !env.db.services.variables.is_encrypted() =>
        {
            Err(crate::encryption::refusal(name))
        }
        name @ "tls_ciphersuites" if value != definition.default => Err(crate::error::unsupported(name)),
        "require_secure_transport" if value == "ON" && !env.internal && env.options.tls.is_none() => {
            // Whoever says it over a plain connection could not come back to take it back.
            Err(sql_error(
                ErrorCode::UnknownError,
                "require_secure_transport can only be set to ON over an encrypted connection",
            ))
        }
        "tidb_super_read_only"
            if value == "OFF" && env.db.services.variables.is_on("tidb_restricted_read_only") =>
        {
            Err(sql_error(
                ErrorCode::UnknownError,
                "can't turn off tidb_super_read_only when tidb_restricted_read_only is on",
            ))
        }
        _ => Ok(()),
    }
}

fn warn_of_isolation(env: &Environment, level: &str) {
    if level == "READ-UNCOMMITTED" {
        let message = "READ UNCOMMITTED is not supported; using READ COMMITTED";
        warn(env, ErrorCode::NotSupportedYet.number(), message.to_owned());
    }
}

/// A session's alias has 64 characters at most, and no blanks at its end.
fn alias(env: &Environment, value: String) -> String {
    let alias: String = value.chars().take(64).collect();
    let alias = alias.trim_end();
    if alias != value {
        warn(
            env,
            ErrorCode::TruncatedWrongValue.number(),
            format!("Truncated incorrect tidb_session_alias value: '{value}'"),
        );
    }
    alias.to_owned()
}

fn warn(env: &Environment, code: u16, message: String) {
    env.statement.warnings.push(Warning { level: WarningLevel::Warning, code, message });
}

/// Values of variables may be bare words, which the parser gives as strings or as column names.
async fn variable_value(session: &mut dyn Evaluator, expr: &Expr) -> Result<Datum, SqlError> {
    match expr {
        Expr::Literal(Literal::String(text)) => Ok(Datum::Bytes(text.value.clone())),
        Expr::Literal(Literal::Int(value)) => Ok(Datum::Int(*value)),
        Expr::Literal(Literal::Bool(value)) => Ok(Datum::Int(i64::from(*value))),
        Expr::Literal(Literal::Null) => Ok(Datum::Null),
        Expr::Column(column) if column.table.is_none() => {
            Ok(Datum::Bytes(column.name.as_str().as_bytes().to_vec()))
        }
        Expr::Default(None) => Ok(Datum::Bytes(b"DEFAULT".to_vec())),
        expr => Ok(session.evaluate_expr(expr).await?.0),
    }
}

async fn apply(
    env: &mut Environment,
    transaction: &mut TransactionState,
    change: Change,
) -> Result<(), SqlError> {
    match change {
        // Stored together, before the other changes.
        Change::System { target: Target::Global, .. } | Change::Extension { .. } => Ok(()),
        Change::System { id, target: Target::Session, value } => {
            store_session(env, transaction, id, &value).await
        }
        Change::System { id, target: Target::NextTransaction, value } => {
            set_next(env, transaction, id.definition().name, &value);
            Ok(())
        }
        Change::User { name, value, field_type } => {
            env.user_vars.lock().insert(name, (value, field_type));
            env.tracker.mark_state();
            Ok(())
        }
        Change::Names(collation) => {
            speak(env, collation.charset());
            env.vars.set_known("collation_connection", collation.name());
            Ok(())
        }
        Change::Charset(charset) => {
            speak(env, charset);
            let collation = env.vars.by_name("collation_database").to_owned();
            env.vars.set_known("collation_connection", &collation);
            Ok(())
        }
    }
}

fn set_next(env: &mut Environment, transaction: &mut TransactionState, name: &str, value: &str) {
    transaction.next.set(name, value);
    env.tracker.transaction.set_next(name, value);
}

fn speak(env: &mut Environment, charset: Charset) {
    for name in ["character_set_client", "character_set_connection", "character_set_results"] {
        env.tracker.mark_variable(name);
    }
    env.vars.set_known("character_set_client", charset.name());
    env.vars.set_known("character_set_results", charset.name());
}

async fn store_globals(
    env: &Environment,
    transaction: &TransactionState,
    assignments: &[(&str, &str)],
) -> Result<(), SqlError> {
    let mut values = Vec::new();
    for &assignment in assignments {
        values.push(assignment);
        // Read-only for all means read-only for the others, and the reverse of it.
        values.extend(match assignment {
            ("super_read_only", "ON") => Some(("read_only", "ON")),
            ("read_only", "OFF") => Some(("super_read_only", "OFF")),
            ("tidb_restricted_read_only", "ON") => Some(("tidb_super_read_only", "ON")),
            _ => None,
        });
    }
    env.db.set_global_variables(&values).await?;
    crate::cache_reload::wait_for_other_nodes(env).await;
    if values.iter().any(|value| matches!(value, ("read_only" | "tidb_super_read_only", "ON"))) {
        tidewater_types::on_heap(|| crate::write_fence::wait_for_writers(env, transaction)).await?;
    }
    Ok(())
}

async fn store_session(
    env: &mut Environment,
    transaction: &mut TransactionState,
    id: VariableId,
    value: &str,
) -> Result<(), SqlError> {
    match id.definition().name {
        // MySQL: switching autocommit on commits what is open.
        "autocommit" if value == "ON" && !env.vars.hot.autocommit => {
            transaction.commit_for(env, "SET autocommit").await?
        }
        name @ ("transaction_isolation" | "tx_isolation" | "transaction_read_only" | "tx_read_only")
            if !transaction.is_active(env) =>
        {
            transaction.next.unset(name)
        }
        "tidb_snapshot" => transaction.name_snapshot(env, value).await?,
        "last_insert_id" => {
            env.settle_last_insert_id();
            env.statement.last_insert_id = value.parse().unwrap_or(0);
        }
        "rand_seed1" => env.random.choose_seeds(value.parse().ok(), None),
        "rand_seed2" => env.random.choose_seeds(None, value.parse().ok()),
        _ => {}
    }
    env.vars.set(id, value);
    env.tracker.mark_variable(id.definition().name);
    transaction.refresh_status(env);
    Ok(())
}

/// The collation that SET NAMES asks for; its character set is the one that was named.
fn named_collation(
    env: &Environment,
    charset: Option<&str>,
    collation: Option<&str>,
) -> Result<Collation, SqlError> {
    let charset = charset.map_or(Ok(Charset::Utf8mb4), charset_named)?;
    let Some(name) = collation else { return Ok(env.vars.values().default_collation(charset)) };
    let collation = Collation::from_name(name)
        .ok_or_else(|| sql_error(ErrorCode::UnknownCollation, format!("Unknown collation: '{name}'")))?;
    if collation.charset() != charset {
        return Err(sql_error(
            ErrorCode::CollationCharsetMismatch,
            format!("COLLATION '{name}' is not valid for CHARACTER SET '{}'", charset.name()),
        ));
    }
    Ok(collation)
}

/// SET TRANSACTION: without a scope only the next transaction is meant.
pub(crate) async fn run_set_transaction(
    env: &mut Environment,
    transaction: &mut TransactionState,
    set: &SetTransaction,
) -> Result<OkResult, SqlError> {
    if set.scope.is_none() && transaction.is_active(env) {
        return Err(transaction_in_progress());
    }
    let isolation = set.isolation.map(|level| match level {
        IsolationLevel::ReadUncommitted => "READ-UNCOMMITTED",
        IsolationLevel::ReadCommitted => "READ-COMMITTED",
        IsolationLevel::RepeatableRead => "REPEATABLE-READ",
        IsolationLevel::Serializable => "SERIALIZABLE",
    });
    if let Some(level) = isolation {
        warn_of_isolation(env, level);
    }
    let read_only = set.read_only.map(|read_only| if read_only { "ON" } else { "OFF" });
    let settings = [("transaction_isolation", isolation), ("transaction_read_only", read_only)];
    for (name, value) in settings {
        let (Some(value), Some(id)) = (value, variables::find(name)) else { continue };
        match set.scope {
            None => set_next(env, transaction, name, value),
            Some(VariableScope::Session) => store_session(env, transaction, id, value).await?,
            Some(_) => {
                env.names().require_admin("SUPER or SYSTEM_VARIABLES_ADMIN")?;
                store_globals(env, transaction, &[(name, value)]).await?;
            }
        }
    }
    Ok(env.ok())
}

/// What an assignment changes, or why it may not.
fn target(definition: &Definition, scope: Option<VariableScope>) -> Result<Target, SqlError> {
    let name = definition.name;
    let target = match scope {
        Some(
            VariableScope::Global
            | VariableScope::Persist
            | VariableScope::PersistOnly
            | VariableScope::Instance,
        ) => Target::Global,
        // MySQL: `SET @@transaction_isolation = ..` is SET TRANSACTION, only `SET SESSION ..` and `SET
        // transaction_isolation = ..` are meant to last.
        None if matches!(name, "transaction_isolation" | "transaction_read_only") => Target::NextTransaction,
        Some(VariableScope::Session) | None => Target::Session,
    };
    match (definition.scope, target) {
        (Scope::ReadOnly, _) => Err(variables::read_only(name)),
        (Scope::Global, Target::Session | Target::NextTransaction) => Err(sql_error(
            ErrorCode::GlobalVariable,
            format!("Variable '{name}' is a GLOBAL variable and should be set with SET GLOBAL"),
        )),
        (Scope::Session, Target::Global) => Err(sql_error(
            ErrorCode::LocalVariable,
            format!("Variable '{name}' is a SESSION variable and can't be used with SET GLOBAL"),
        )),
        (Scope::Both, _) | (Scope::Global, Target::Global) | (Scope::Session, _) => Ok(target),
    }
}

fn transaction_in_progress() -> SqlError {
    sql_error(
        ErrorCode::CantChangeTxCharacteristics,
        "Transaction characteristics can't be changed while a transaction is in progress",
    )
}

/// The set in which a client wants to speak.
fn charset_named(name: &str) -> Result<Charset, SqlError> {
    match Charset::from_name(name) {
        None => Err(sql_error(ErrorCode::UnknownCharacterSet, format!("Unknown character set: '{name}'"))),
        Some(charset) if charset.is_wide() => Err(too_wide("character_set_client", name)),
        Some(charset) => Ok(charset),
    }
}

fn too_wide(variable: &str, charset: &str) -> SqlError {
    SqlError::with(ErrorCode::WrongValueForVar, &[&variable, &charset])
}
