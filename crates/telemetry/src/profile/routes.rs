//! Profiles over HTTP, at the paths of Go's `net/http/pprof`.

use std::time::Duration;

use axum::Router;
use axum::extract::Query;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde::Deserialize;

use super::{Profile, ProfileError, cpu_profile, heap_profile};

const DEFAULT_SECONDS: u64 = 30;
const INDEX: &str = "/debug/pprof/profile?seconds=30  CPU time\n/debug/pprof/heap                live memory\n\n\
    Open them with `go tool pprof`, or add format=folded for text.\n";

/// Serves `/debug/pprof/profile` and `/debug/pprof/heap`. Profiles contain function names, but no data.
pub fn profile_routes() -> Router {
    Router::new()
        .route("/debug/pprof/", get(async || INDEX))
        .route("/debug/pprof/profile", get(cpu))
        .route("/debug/pprof/heap", get(heap))
}

#[derive(Deserialize)]
struct Parameters {
    seconds: Option<u64>,
    format: Option<Format>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    Pprof,
    Folded,
}

async fn cpu(headers: HeaderMap, Query(parameters): Query<Parameters>) -> Response {
    let duration = Duration::from_secs(parameters.seconds.unwrap_or(DEFAULT_SECONDS));
    respond(&headers, parameters.format, cpu_profile(duration)).await
}

async fn heap(headers: HeaderMap, Query(parameters): Query<Parameters>) -> Response {
    if parameters.seconds.is_some() {
        return refuse(
            StatusCode::BAD_REQUEST,
            "a heap profile has no duration; compare two with pprof -diff_base",
        );
    }
    respond(&headers, parameters.format, heap_profile()).await
}

async fn respond(
    headers: &HeaderMap,
    format: Option<Format>,
    profile: impl Future<Output = Result<Profile, ProfileError>>,
) -> Response {
    if headers.contains_key(header::ORIGIN)
        || headers.get("sec-fetch-site").is_some_and(|site| site != "none")
    {
        return refuse(StatusCode::FORBIDDEN, "web pages cannot request profiles");
    }
    match (profile.await, format) {
        (Ok(profile), Some(Format::Folded)) => profile.folded().into_response(),
        (Ok(profile), Some(Format::Pprof) | None) => profile.to_pprof().into_response(),
        (Err(error), _) => {
            let status = match error {
                ProfileError::Busy => StatusCode::CONFLICT,
                ProfileError::Duration => StatusCode::BAD_REQUEST,
                ProfileError::NotSampled | ProfileError::System(_) => StatusCode::INTERNAL_SERVER_ERROR,
            };
            refuse(status, &error.to_string())
        }
    }
}

/// The header makes pprof show the reason.
fn refuse(status: StatusCode, reason: &str) -> Response {
    (status, [("x-go-pprof", "1")], format!("{reason}\n")).into_response()
}
