//! The JSON API under `/dashboard/api`. It is private to the pages and may change in any release.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, FromRequest, FromRequestParts, Path, Request, State};
use axum::http::request::Parts;
use axum::http::{Extensions, StatusCode};
use axum::routing::post;
use axum::{Json, Router};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tidewater_proto::PdService;
use tidewater_proto::metapb::StoreState;
use tidewater_rpc::HttpClient;
use tidewater_session::Database;
use tidewater_telemetry::{Profile, ProfileError};
use tidewater_txn::internal::{Feature, Unsupported};
use tidewater_types::SqlError;
use tokio_util::sync::CancellationToken;

use crate::editor::ScriptResponse;
use crate::error::ApiError;
use crate::logins::{Login, Logins};
use crate::queries::{self, QueryResponse};

const TOKEN_HEADER: &str = "x-tidewater-token";
const BODY_BYTES_MAX: usize = 8 << 10;
const SCRIPT_BYTES_MAX: usize = 1 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
struct Api {
    logins: Arc<Logins>,
    pd: Arc<dyn PdService>,
    /// Whether PD has the methods that report and change the cluster.
    tools: Result<(), Unsupported>,
}

pub(crate) fn router(db: Arc<Database>, pd: Arc<dyn PdService>, stop: CancellationToken) -> Router {
    let tools = Feature::ClusterTools.require(&db.services().client);
    Router::new()
        .route("/login", post(log_in))
        .route("/logout", post(log_out))
        .route("/privileges", post(privileges))
        .route("/queries/{name}", post(query))
        .route("/editors", post(open_editor))
        .route("/editors/{id}/run", post(run_script))
        .route("/editors/{id}/cancel", post(cancel_script))
        .route("/editors/{id}/close", post(close_editor))
        .route("/status", post(cluster_status))
        .route("/stores/{id}", post(change_store))
        .route("/profiles/cpu", post(cpu_profile))
        .route("/profiles/heap", post(heap_profile))
        .with_state(Api { logins: Arc::new(Logins::new(db, stop)), pd, tools })
}

#[derive(Deserialize)]
struct Credentials {
    user: String,
    password: String,
}

async fn log_in(
    State(api): State<Api>,
    connection: Extensions,
    Body(credentials): Body<Credentials>,
) -> Result<Json<String>, ApiError> {
    let client = HttpClient::of(&connection)
        .ok_or_else(|| ApiError::internal("the HTTP server does not provide the client address"))?;
    api.logins.log_in(&credentials.user, &credentials.password, client).await.map(Json)
}

async fn log_out(User(login): User) -> Json<()> {
    login.ended.cancel();
    Json(())
}

async fn privileges(User(login): User) -> Result<Json<Value>, ApiError> {
    let session = login.page_session()?;
    let has = |privilege: &str| session.require_privilege(privilege).is_ok();
    Ok(Json(
        json!({ "process": has("PROCESS"), "super": has("SUPER"), "kill": session.is_connection_administrator() }),
    ))
}

async fn query(
    User(login): User,
    Path(name): Path<String>,
    Body(parameters): Body<Vec<Value>>,
) -> Result<Json<QueryResponse>, ApiError> {
    queries::run(login, name, parameters).await.map(Json)
}

async fn open_editor(User(login): User) -> Result<Json<String>, ApiError> {
    let id = login.editors.open(login.editor_session()?, login.ended.child_token()).await?;
    Ok(Json(id.to_string()))
}

async fn run_script(
    User(login): User,
    Path(id): Path<u64>,
    Body(sql): Body<String, SCRIPT_BYTES_MAX>,
) -> Result<Json<ScriptResponse>, ApiError> {
    login.editors.run(id, sql).await.map(Json)
}

async fn cancel_script(User(login): User, Path(id): Path<u64>) -> Json<()> {
    login.editors.cancel(id);
    Json(())
}

async fn close_editor(User(login): User, Path(id): Path<u64>) -> Json<()> {
    login.editors.close(id);
    Json(())
}

async fn cluster_status(State(api): State<Api>, User(login): User) -> Result<Json<Value>, ApiError> {
    login.require("PROCESS")?;
    api.tools.map_err(SqlError::from)?;
    let response = api.pd.cluster_status(Default::default()).await.map_err(ApiError::Status)?;
    serde_json::from_str(&response.json).map(Json).map_err(ApiError::internal)
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum StoreChange {
    Drain,
    Resume,
}

async fn change_store(
    State(api): State<Api>,
    User(login): User,
    Path(store): Path<u64>,
    Body(change): Body<StoreChange>,
) -> Result<Json<()>, ApiError> {
    login.require("SUPER")?;
    api.tools.map_err(SqlError::from)?;
    let state = match change {
        StoreChange::Drain => StoreState::Offline,
        StoreChange::Resume => StoreState::Up,
    };
    api.pd.change_store_state(store, state).await?;
    tracing::info!(store, ?state, user = ?login.user(), "store state changed from the dashboard");
    Ok(Json(()))
}

async fn cpu_profile(User(login): User, Body(seconds): Body<u64>) -> Result<Json<String>, ApiError> {
    folded(&login, tidewater_telemetry::cpu_profile(Duration::from_secs(seconds))).await
}

async fn heap_profile(User(login): User) -> Result<Json<String>, ApiError> {
    folded(&login, tidewater_telemetry::heap_profile()).await
}

async fn folded(
    login: &Login,
    profile: impl Future<Output = Result<Profile, ProfileError>>,
) -> Result<Json<String>, ApiError> {
    login.require("PROCESS")?;
    let profile = login.ended.run_until_cancelled(profile).await.ok_or(ApiError::NotLoggedIn)??;
    Ok(Json(profile.folded()))
}

/// The login that a request's token names.
struct User(Arc<Login>);

impl FromRequestParts<Api> for User {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let token = parts.headers.get(TOKEN_HEADER).and_then(|value| value.to_str().ok());
        api.logins.find(token.ok_or(ApiError::NotLoggedIn)?).map(Self)
    }
}

/// A JSON body of at most `LIMIT` bytes.
struct Body<T, const LIMIT: usize = BODY_BYTES_MAX>(T);

impl<T: DeserializeOwned + Send, const LIMIT: usize> FromRequest<Api> for Body<T, LIMIT> {
    type Rejection = ApiError;

    async fn from_request(mut request: Request, api: &Api) -> Result<Self, ApiError> {
        DefaultBodyLimit::max(LIMIT).apply(&mut request);
        match tokio::time::timeout(BODY_TIMEOUT, Json::<T>::from_request(request, api)).await {
            Ok(Ok(Json(body))) => Ok(Self(body)),
            Ok(Err(error)) if error.status() == StatusCode::PAYLOAD_TOO_LARGE => {
                Err(ApiError::TooLarge(LIMIT))
            }
            Ok(Err(error)) => Err(ApiError::Invalid(error.body_text())),
            Err(_) => Err(ApiError::Invalid(format!("the body did not arrive within {BODY_TIMEOUT:?}"))),
        }
    }
}
