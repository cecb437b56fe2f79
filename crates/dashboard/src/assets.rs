//! The files that `cargo xtask dashboard build` generates from `web/`.

use std::io::Read;

use axum::Router;
use axum::extract::Path;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use flate2::read::GzDecoder;

use crate::error::ApiError;
use crate::guard::random_token;

const INDEX: &str = include_str!("../assets/index.html");
/// Name, content type and content.
const FILES: &[(&str, &str, &[u8])] = &[
    ("app.js", "text/javascript; charset=utf-8", include_bytes!("../assets/app.js.gz")),
    ("app.css", "text/css; charset=utf-8", include_bytes!("../assets/app.css.gz")),
    ("licenses.txt", "text/plain; charset=utf-8", include_bytes!("../assets/licenses.txt")),
];
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

pub(crate) fn router() -> Router {
    // Relative, so that it also works under a proxy's path prefix.
    let redirect = || async { Redirect::temporary("dashboard/") };
    Router::new()
        .route("/", get(redirect))
        .route("/dashboard", get(redirect))
        .route("/dashboard/", get(index))
        .route("/dashboard/{name}", get(file))
}

async fn index() -> Result<Response, ApiError> {
    // The component and editor libraries create style elements, which they mark with the nonce.
    let nonce = random_token()?;
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self' 'nonce-{nonce}'; connect-src 'self'; \
         img-src data:; font-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    Ok(([(header::CONTENT_SECURITY_POLICY, policy)], Html(INDEX.replace("%NONCE%", &nonce))).into_response())
}

async fn file(Path(name): Path<String>, request: HeaderMap) -> Result<Response, ApiError> {
    let Some(&(_, content_type, content)) = FILES.iter().find(|file| file.0 == name) else {
        return Err(ApiError::NotFound { kind: "file", name });
    };
    let headers = [
        (header::CONTENT_TYPE, content_type),
        // The index refers to scripts and styles with a hash of their content in the query string.
        (header::CACHE_CONTROL, "max-age=86400"),
        (header::VARY, "accept-encoding"),
    ];
    if !content.starts_with(&GZIP_MAGIC) {
        return Ok((headers, content).into_response());
    }
    if request.get(header::ACCEPT_ENCODING).is_some_and(accepts_gzip) {
        return Ok((headers, [(header::CONTENT_ENCODING, "gzip")], content).into_response());
    }
    let mut plain = Vec::new();
    GzDecoder::new(content).read_to_end(&mut plain).map_err(ApiError::internal)?;
    Ok((headers, plain).into_response())
}

fn accepts_gzip(encodings: &HeaderValue) -> bool {
    encodings.to_str().is_ok_and(|list| list.split(',').any(|encoding| encoding.trim() == "gzip"))
}
