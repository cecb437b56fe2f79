//! Runs the named queries of `queries.sql`, each in a new unrecorded session of the logged-in account.

use std::sync::Arc;

use serde::Serialize;
use serde_json::Value;
use tidewater_parser::ast::{Ident, Literal, StringLiteral};
use tidewater_parser::inline_parameters;
use tidewater_session::{Parameter, Session};
use tidewater_types::{Datum, SqlMode};

use crate::cancel::cancellable;
use crate::error::ApiError;
use crate::logins::Login;
use crate::output::{Collector, Output, warnings};

const QUERIES: &str = include_str!("queries.sql");
const ROWS_MAX: usize = 100_000;
/// Makes the queries independent of the server's global settings.
const SETTINGS: &str = "SET time_zone = '+00:00', sql_mode = '', autocommit = 1, max_execution_time = 60000, \
                        sql_select_limit = 18446744073709551615, max_error_count = 64";

#[derive(Serialize)]
pub(crate) struct QueryResponse {
    #[serde(flatten)]
    output: Output,
    /// Among them are the nodes that did not respond.
    warnings: Vec<String>,
}

pub(crate) async fn run(
    login: Arc<Login>,
    name: String,
    values: Vec<Value>,
) -> Result<QueryResponse, ApiError> {
    let sql = find(&name).ok_or(ApiError::NotFound { kind: "query", name })?;
    let expected = sql.matches('?').count();
    if values.len() != expected {
        return Err(ApiError::Invalid(format!(
            "the query takes {expected} parameters, not {}",
            values.len()
        )));
    }
    let parameters = values.into_iter().map(parameter).collect::<Result<Vec<_>, _>>()?;
    let _permit = login.page_queries.acquire().await.map_err(ApiError::internal)?;
    let mut session = login.page_session()?;
    let cancel = login.ended.child_token();
    let _cancel_if_abandoned = cancel.clone().drop_guard();
    let process = session.process().clone();
    let work = async move { query(&mut session, sql, parameters).await };
    tokio::spawn(cancellable(process, cancel, work)).await.map_err(ApiError::internal)?
}

async fn query(
    session: &mut Session,
    sql: &str,
    parameters: Vec<Parameter>,
) -> Result<QueryResponse, ApiError> {
    session.execute(SETTINGS).await?;
    let result = if parameters.is_empty() {
        session.execute(sql).await?
    } else if let Some(quote) = quoting(sql) {
        let value = |index: usize| match &parameters.get(index)?.value {
            Datum::Bytes(bytes) => Some(quote(&String::from_utf8_lossy(bytes))),
            _ => None,
        };
        session.execute(&inline_parameters(sql, SqlMode::default(), value)).await?
    } else {
        let prepared = session.prepare(sql).await?;
        session.execute_prepared(prepared.id, parameters).await?
    };
    let output = Collector::new(ROWS_MAX).collect(result).await?;
    Ok(QueryResponse { output, warnings: warnings(session).await? })
}

/// For the statements that accept no parameters: how a value is written in place of each `?`.
fn quoting(sql: &str) -> Option<fn(&str) -> String> {
    match sql.split(' ').next()? {
        "RECOMMEND" => Some(|text| Literal::String(StringLiteral::new(text)).to_string()),
        "SHOW" => Some(|name| Ident::new(name).to_string()),
        _ => None,
    }
}

fn find(name: &str) -> Option<&'static str> {
    let mut queries = QUERIES.split("\n-- name: ").skip(1).filter_map(|block| block.split_once('\n'));
    queries.find(|(heading, _)| heading.trim() == name).map(|(_, sql)| sql.trim().trim_end_matches(';'))
}

fn parameter(value: Value) -> Result<Parameter, ApiError> {
    let datum = match value {
        Value::String(text) => Some(Datum::Bytes(text.into_bytes())),
        other => other.as_i64().map(Datum::Int),
    };
    datum
        .map(Parameter::from)
        .ok_or_else(|| ApiError::Invalid("parameters must be strings or integers".to_owned()))
}
