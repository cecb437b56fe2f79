//! TiDB's HTTP routes for table definitions, statistics and the DDL history.
//!
//! Unlike in TiDB, they require a login, because statistics and definitions contain user data.

use std::sync::Arc;

use axum::extract::{FromRequest, Path, Query, Request};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde::Deserialize;
use tidewater_catalog::InfoSchema;
use tidewater_codec::TableId;
use tidewater_rpc::Credentials;
use tidewater_session::{Database, Session};
use tidewater_types::{Datum, ErrorCode, SqlError};

const HISTORY_JOBS_MAX: u64 = 2048;

/// Serves `/schema`, `/stats/dump` and `/ddl/history` on a status port, with HTTP Basic authentication.
pub fn schema_routes(database: Arc<Database>) -> Router {
    Router::new()
        .route("/schema", get(databases))
        .route("/schema/{database}", get(tables))
        .route("/schema/{database}/{table}", get(table))
        .route("/stats/dump/{database}/{table}", get(statistics))
        .route("/ddl/history", get(ddl_history))
        .with_state(database)
}

/// Serves `routes` only to accounts with a global privilege, with HTTP Basic authentication.
pub fn require_privilege(database: Arc<Database>, privilege: &'static str, routes: Router) -> Router {
    routes.route_layer(from_fn(move |request: Request, next: Next| {
        let (database, credentials) = (database.clone(), Credentials::of(&request));
        async move {
            User::log_in(&database, credentials).await?.session.require_privilege(privilege)?;
            Ok::<_, Refusal>(next.run(request).await)
        }
    }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SchemaParameters {
    table_id: Option<TableId>,
}

async fn databases(Query(parameters): Query<SchemaParameters>, user: User) -> Result<Response, Refusal> {
    let schema = user.schema()?;
    let Some(id) = parameters.table_id else {
        return Ok(Json(schema.databases().collect::<Vec<_>>()).into_response());
    };
    Ok(Json(schema.table_by_id(id).ok_or_else(|| not_found("table"))?).into_response())
}

async fn tables(Path(database): Path<String>, user: User) -> Result<Response, Refusal> {
    let schema = user.schema()?;
    schema.database(&database).ok_or_else(|| not_found("database"))?;
    Ok(Json(schema.tables(&database).collect::<Vec<_>>()).into_response())
}

async fn table(Path((database, table)): Path<(String, String)>, user: User) -> Result<Response, Refusal> {
    Ok(Json(user.schema()?.table(&database, &table).ok_or_else(|| not_found("table"))?).into_response())
}

async fn statistics(
    Path((database, table)): Path<(String, String)>,
    user: User,
) -> Result<Response, Refusal> {
    let [database, table] = [database, table].map(|name| name.replace('`', "``"));
    Ok(json_text(user.texts(&format!("DUMP STATS `{database}`.`{table}`")).await?.concat()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct HistoryParameters {
    start_job_id: Option<i64>,
    limit: Option<u64>,
}

async fn ddl_history(Query(parameters): Query<HistoryParameters>, user: User) -> Result<Response, Refusal> {
    user.require_super()?;
    let (start, limit) =
        (parameters.start_job_id.unwrap_or(i64::MAX), parameters.limit.unwrap_or(HISTORY_JOBS_MAX));
    if !(1..=HISTORY_JOBS_MAX).contains(&limit) {
        return Err(Refusal(
            StatusCode::BAD_REQUEST,
            format!("limit must be between 1 and {HISTORY_JOBS_MAX}"),
        ));
    }
    let sql = format!(
        "SELECT CAST(JSON_OBJECT('id', job_id, 'type', job_type, 'schema_id', schema_id, 'table_id', table_id, \
         'schema_name', db_name, 'table_name', table_name, 'state', state, 'row_count', row_count, \
         'start_time', start_time, 'end_time', end_time, 'query', query) AS CHAR) FROM information_schema.ddl_jobs \
         WHERE end_time IS NOT NULL AND job_id <= {start} ORDER BY job_id DESC LIMIT {limit}"
    );
    Ok(json_text(format!("[{}]", user.texts(&sql).await?.join(","))))
}

fn json_text(text: String) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], text).into_response()
}

/// The logged-in sender of a request.
struct User {
    database: Arc<Database>,
    session: Session,
}

impl FromRequest<Arc<Database>> for User {
    type Rejection = Refusal;

    async fn from_request(request: Request, database: &Arc<Database>) -> Result<Self, Refusal> {
        let credentials = Credentials::of(&request);
        Self::log_in(database, credentials).await
    }
}

impl User {
    async fn log_in(database: &Arc<Database>, credentials: Option<Credentials>) -> Result<Self, Refusal> {
        let unauthorized = |reason| Refusal(StatusCode::UNAUTHORIZED, reason);
        let Credentials { user, password, client, .. } =
            credentials.ok_or_else(|| unauthorized("log in with a database account".to_owned()))?;
        let options = crate::login(database, &user, &password, client)
            .await
            .map_err(|error| unauthorized(error.message))?;
        let mut session = database.session(options)?;
        session.enforce_account_limits()?;
        Ok(Self { database: database.clone(), session })
    }

    fn require_super(&self) -> Result<(), SqlError> {
        self.session
            .is_administrator()
            .then_some(())
            .ok_or_else(|| SqlError::with(ErrorCode::SpecificAccessDeniedError, &[&"SUPER"]))
    }

    /// The catalog includes the bodies of views and triggers, which no single table privilege covers.
    fn schema(&self) -> Result<Arc<InfoSchema>, SqlError> {
        self.require_super().map(|()| self.database.info_schema())
    }

    /// Returns the first column of a query.
    async fn texts(mut self, sql: &str) -> Result<Vec<String>, SqlError> {
        let result = self.session.query(sql).await;
        self.session.close().await;
        let (fields, chunks) = result?;
        let values = chunks
            .iter()
            .flat_map(|chunk| (0..chunk.num_rows()).map(|row| chunk.datum(row, 0, &fields[0].field_type)));
        let text = |value| match value {
            Datum::Bytes(bytes) => String::from_utf8(bytes).ok(),
            _ => None,
        };
        Ok(values.filter_map(text).collect())
    }
}

struct Refusal(StatusCode, String);

fn not_found(what: &str) -> Refusal {
    Refusal(StatusCode::NOT_FOUND, format!("no such {what}"))
}

impl From<SqlError> for Refusal {
    fn from(error: SqlError) -> Self {
        let is_one_of = |codes: &[ErrorCode]| codes.iter().any(|code| code.number() == error.code);
        let status = if is_one_of(&[ErrorCode::NoSuchTable, ErrorCode::BadDbError]) {
            StatusCode::NOT_FOUND
        } else if is_one_of(&[ErrorCode::SpecificAccessDeniedError, ErrorCode::TableaccessDeniedError]) {
            StatusCode::FORBIDDEN
        } else {
            StatusCode::BAD_REQUEST
        };
        Self(status, error.message)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let challenge = (self.0 == StatusCode::UNAUTHORIZED)
            .then_some([(header::WWW_AUTHENTICATE, "Basic realm=\"Tidewater\"")]);
        (self.0, challenge, Json(self.1)).into_response()
    }
}
