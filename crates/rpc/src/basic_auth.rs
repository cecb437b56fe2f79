//! HTTP Basic authentication (RFC 7617) for requests that change something.

use axum::Router;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Json, Response};
use base64::prelude::{BASE64_STANDARD, Engine};

use crate::HttpClient;

/// What a client presented.
#[non_exhaustive]
pub struct Credentials {
    /// The user name.
    pub user: String,
    /// The password in clear text.
    pub password: String,
    /// The connection that carried them.
    pub client: HttpClient,
}

/// Serves GET and HEAD requests to anyone, and other requests only if `verify` accepts their credentials.
///
/// The pages must be served by a [`StatusServer`](crate::StatusServer); elsewhere all changes are refused.
pub fn authenticate_changes<V, F>(pages: Router, verify: V) -> Router
where
    V: Fn(Credentials) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    pages.route_layer(from_fn(move |request: Request, next: Next| {
        let verify = verify.clone();
        async move {
            if request.method().is_safe() {
                return next.run(request).await;
            }
            // A browser attaches remembered credentials to requests that any web page makes.
            if request.headers().contains_key(header::ORIGIN) {
                return (StatusCode::FORBIDDEN, Json("changes from web pages are not accepted"))
                    .into_response();
            }
            let Some(credentials) = Credentials::of(&request) else {
                return unauthorized("this request needs the user name and password of an administrator");
            };
            match verify(credentials).await {
                Ok(()) => next.run(request).await,
                Err(reason) => unauthorized(&reason),
            }
        }
    }))
}

impl Credentials {
    /// The HTTP Basic credentials of a request to a [`StatusServer`](crate::StatusServer), if it has any.
    pub fn of(request: &Request) -> Option<Credentials> {
        let client = HttpClient::of(request.extensions())?;
        let value = request.headers().get(header::AUTHORIZATION)?.to_str().ok()?;
        let (_, encoded) =
            value.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("Basic"))?;
        let decoded = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
        let (user, password) = decoded.split_once(':')?;
        Some(Credentials { user: user.to_owned(), password: password.to_owned(), client })
    }
}

fn unauthorized(reason: &str) -> Response {
    let challenge = [(header::WWW_AUTHENTICATE, r#"Basic realm="Tidewater", charset="UTF-8""#)];
    (StatusCode::UNAUTHORIZED, challenge, Json(reason)).into_response()
}
