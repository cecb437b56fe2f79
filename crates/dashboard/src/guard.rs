//! Keeps other web sites from using the dashboard through a visitor's browser.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::error::ApiError;

/// Added to every response that does not set them itself.
const DEFAULT_HEADERS: [(&str, &str); 6] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

pub(crate) async fn check(State(hosts): State<Arc<[String]>>, request: Request, next: Next) -> Response {
    let admitted = admit(&hosts, &request);
    let mut response = match admitted {
        Ok(()) => next.run(request).await,
        Err(error) => error.into_response(),
    };
    for (name, value) in DEFAULT_HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

fn admit(hosts: &[String], request: &Request) -> Result<(), ApiError> {
    let text = |name: header::HeaderName| {
        request.headers().get(name).map(|value| String::from_utf8_lossy(value.as_bytes()))
    };
    // HTTP/2 carries the host in the URI.
    let host =
        text(header::HOST).or_else(|| Some(request.uri().authority()?.as_str().into())).unwrap_or_default();
    if !host.parse::<Authority>().is_ok_and(|authority| is_allowed(hosts, authority.host())) {
        return Err(ApiError::ForeignHost(host.into_owned()));
    }
    let Some(origin) = text(header::ORIGIN) else { return Ok(()) };
    match origin.split_once("://") {
        Some(("http" | "https", authority)) if authority.eq_ignore_ascii_case(&host) => Ok(()),
        _ => Err(ApiError::ForeignOrigin(origin.into_owned())),
    }
}

/// DNS rebinding needs a name that the other site controls, so addresses are always safe.
fn is_allowed(hosts: &[String], name: &str) -> bool {
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
}

/// Returns 256 unpredictable bits in hexadecimal.
pub(crate) fn random_token() -> Result<String, ApiError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(ApiError::internal)?;
    Ok(hex::encode(bytes))
}
