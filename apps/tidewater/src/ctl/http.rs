//! A client of the placement driver's pages, and of those of stores: one request at a time, at whoever answers.
//!
//! Members that do not lead send us on (307). An address that does not answer, or has no leader to name (503), is
//! followed by the next; a refusal is an answer. While members respond but none of them leads, the request is
//! repeated. A change whose outcome is unknown is never sent again.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use clap::Args;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, LOCATION};
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tidewater_proto::PdError;
use tidewater_rpc::internal::TlsClient;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request waits for PD to elect a leader, or for the leader to renew its lease.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The response of a member that cannot forward a change of the membership.
const NO_LEADER: &str = "PD currently has no leader";
/// How often a request is sent on before it counts as going in circles.
const REDIRECTS_MAX: usize = 4;
/// The longest page, in bytes: a hundred thousand regions take some fifty million.
const PAGE_BYTES_MAX: usize = 256 << 20;

/// TLS, for clusters that use it; the three files that their members have.
#[derive(Debug, Args)]
pub(super) struct Security {
    /// PEM file with the authority that signs every component's certificate.
    #[arg(long, value_name = "FILE", requires_all = ["cert", "cert_key"], global = true)]
    cacert: Option<PathBuf>,
    /// PEM file with a certificate of that authority.
    #[arg(long, value_name = "FILE", global = true)]
    cert: Option<PathBuf>,
    /// PEM file with the certificate's private key.
    #[arg(long, value_name = "FILE", global = true)]
    cert_key: Option<PathBuf>,
}

/// The SQL account for changes to a standalone server. It is sent only to a server that asks for it.
#[derive(Debug, Args)]
pub(super) struct Login {
    /// An account with SUPER, for changes to a standalone server.
    #[arg(long, env = "TIDEWATER_USER", default_value = "root", global = true)]
    user: String,
    /// Its password. Prefer the environment variable: other users of the machine can see arguments.
    #[arg(long, env = "TIDEWATER_PASSWORD", hide_env_values = true, global = true)]
    password: Option<String>,
}

/// Knows where the members are.
pub(crate) struct Client {
    addresses: Vec<String>,
    tls: Option<TlsClient>,
    authorization: Option<String>,
}

/// Why one address was of no use.
enum Trouble {
    /// Nothing was done there: another address may be better.
    Unreached(String),
    /// Nothing was done because the member knows no working leader. That usually ends within seconds.
    NoLeader(String),
    /// It may have been done, or was refused for good.
    Final(anyhow::Error),
}

/// A response with an error status.
#[derive(Debug)]
struct ErrorResponse {
    request: String,
    status: StatusCode,
    message: String,
}

impl fmt::Display for ErrorResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.request, self.status, self.message)
    }
}

impl std::error::Error for ErrorResponse {}

/// The status with which a server has refused a request. A missing login or leader is not such a refusal.
pub(super) fn error_status(error: &anyhow::Error) -> Option<StatusCode> {
    error.downcast_ref::<ErrorResponse>().map(|response| response.status)
}

impl Client {
    pub(super) fn new(addresses: &[String], security: &Security, login: &Login) -> anyhow::Result<Self> {
        let credentials = format!("{}:{}", login.user, login.password.as_deref().unwrap_or_default());
        let authorization = Some(format!("Basic {}", BASE64_STANDARD.encode(credentials)));
        Ok(Self { authorization, ..Self::with_security(addresses, &security.files()?)? })
    }

    /// A client without a SQL account. With certificates it always uses TLS, whatever the scheme of an address.
    pub(crate) fn with_security(
        addresses: &[String],
        security: &tidewater_rpc::Security,
    ) -> anyhow::Result<Self> {
        let tls = TlsClient::new(security)?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let trimmed = addresses.iter().map(|address| address.trim().trim_end_matches('/'));
        let addresses: Vec<_> = trimmed
            .filter(|address| !address.is_empty())
            .map(|address| match address.contains("://") {
                true => address.to_owned(),
                false => format!("{scheme}://{address}"),
            })
            .collect();
        ensure!(!addresses.is_empty(), "--pd has no address");
        Ok(Self { addresses, tls, authorization: None })
    }

    /// The URLs of the members.
    pub(crate) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// A page under `/pd/api/v1/`.
    pub(crate) async fn get(&self, path: &str) -> anyhow::Result<Value> {
        self.ask(Method::GET, path, None).await
    }

    /// Like [`Self::get`], without waiting for a leader.
    pub(super) async fn get_now(&self, path: &str) -> anyhow::Result<Value> {
        self.ask_until(Instant::now(), &Method::GET, path, None).await
    }

    /// Sends a request to the first address that takes it.
    pub(crate) async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Value> {
        self.ask_until(Instant::now() + ELECTION_TIMEOUT, &method, path, body).await
    }

    async fn ask_until(
        &self,
        deadline: Instant,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Value> {
        loop {
            let (mut tried, mut lacks_leader) = (Vec::new(), false);
            for address in self.addresses() {
                let reason = match self.ask_at(format!("{address}/pd/api/v1/{path}"), method, body).await {
                    Ok(page) => return Ok(page),
                    Err(Trouble::Unreached(reason)) => reason,
                    Err(Trouble::NoLeader(reason)) => {
                        lacks_leader = true;
                        reason
                    }
                    Err(Trouble::Final(error)) => return Err(error),
                };
                tried.push(format!("  {reason}"));
            }
            if !lacks_leader || Instant::now() >= deadline {
                bail!("no PD member accepted the request:\n{}", tried.join("\n"));
            }
            sleep(ELECTION_POLL_INTERVAL).await;
        }
    }

    /// Sends a request to the status pages of a store.
    pub(crate) async fn ask_store(&self, address: &str, method: Method, path: &str) -> anyhow::Result<Value> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let url = match address.contains("://") {
            true => format!("{address}/{path}"),
            false => format!("{scheme}://{address}/{path}"),
        };
        match self.ask_at(url, &method, None).await {
            Ok(page) => Ok(page),
            Err(Trouble::Unreached(reason) | Trouble::NoLeader(reason)) => bail!("{reason}"),
            Err(Trouble::Final(error)) => Err(error),
        }
    }

    async fn ask_at(&self, mut url: String, method: &Method, body: Option<&Value>) -> Result<Value, Trouble> {
        let first = url.clone();
        for _ in 0..REDIRECTS_MAX {
            let (status, location, page) = match self.send(&url, method, body, None).await {
                // Never after a redirect: the password is for the address that the user gave.
                Ok((StatusCode::UNAUTHORIZED, ..)) if url == first => {
                    self.send(&url, method, body, self.authorization.as_deref()).await?
                }
                // Followers name a dead leader until they have elected another.
                Err(Trouble::Unreached(reason)) if url != first => return Err(Trouble::NoLeader(reason)),
                response => response?,
            };
            match (status, location) {
                (StatusCode::UNAUTHORIZED, _) => {
                    let error = anyhow::anyhow!("{url}: {}; set --user and TIDEWATER_PASSWORD", words(&page));
                    return Err(Trouble::Final(error));
                }
                (StatusCode::TEMPORARY_REDIRECT, Some(location)) => url = location,
                (StatusCode::SERVICE_UNAVAILABLE, _) => return Err(unavailable(method, &url, &words(&page))),
                (status, _) if status.is_success() => {
                    return serde_json::from_slice(&page).map_err(|error| {
                        Trouble::Final(anyhow::anyhow!("{url} returned invalid JSON: {error}"))
                    });
                }
                (status, _) => {
                    let (request, message) = (format!("{method} {url}"), words(&page));
                    return Err(Trouble::Final(ErrorResponse { request, status, message }.into()));
                }
            }
        }
        Err(Trouble::NoLeader(format!("{first}: too many redirects, the last to {url}")))
    }

    /// One request to one address: the status, where it sends us, the body.
    async fn send(
        &self,
        url: &str,
        method: &Method,
        body: Option<&Value>,
        authorization: Option<&str>,
    ) -> Result<(StatusCode, Option<String>, Bytes), Trouble> {
        let unreached = |reason: String| Trouble::Unreached(format!("{url}: {reason}"));
        let uri: Uri = url.parse().map_err(|error| unreached(format!("invalid URL: {error}")))?;
        let authority = uri.authority().ok_or_else(|| unreached("the URL has no host".to_owned()))?;
        let is_encrypted = self.tls.is_some();
        if !is_encrypted && uri.scheme_str() == Some("https") {
            return Err(unreached("https needs --cacert, --cert and --cert-key".to_owned()));
        }
        let port = authority.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 });
        let host = authority.host().trim_start_matches('[').trim_end_matches(']').to_owned();
        let connecting = TcpStream::connect((host.as_str(), port));
        let stream = match timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(connected) => connected.map_err(|error| unreached(error.to_string()))?,
            Err(_) => return Err(unreached(format!("connection timed out after {CONNECT_TIMEOUT:?}"))),
        };
        let mut request = Request::builder();
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request
            .method(method)
            .uri(uri.path_and_query().map_or("/", |path| path.as_str()))
            .header(HOST, authority.as_str())
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(body.map_or_else(Bytes::new, |body| body.to_string().into())))
            .map_err(|error| unreached(error.to_string()))?;
        let is_change = *method != Method::GET;
        let answered = async {
            match &self.tls {
                None => Ok(exchange(stream, request).await),
                Some(tls) => match tls.connect(&host, stream).await {
                    Ok(stream) => Ok(exchange(stream, request).await),
                    Err(error) => Err(unreached(format!("TLS: {error}"))),
                },
            }
        };
        match timeout(ANSWER_TIMEOUT, answered).await {
            Ok(Ok(Ok(answer))) => Ok(answer),
            Ok(Err(unsent)) => Err(unsent),
            Ok(Ok(Err(error))) if !is_change => Err(unreached(format!("{error:#}"))),
            Err(_) if !is_change => Err(unreached(format!("no response within {ANSWER_TIMEOUT:?}"))),
            Ok(Ok(Err(error))) => Err(unanswered(method, url, &format!("{error:#}"))),
            Err(_) => Err(unanswered(method, url, &format!("no response within {ANSWER_TIMEOUT:?}"))),
        }
    }
}

/// Classifies status 503. PD's API has no error codes, so the message decides.
fn unavailable(method: &Method, url: &str, message: &str) -> Trouble {
    let was_interrupted = message == PdError::LeadershipLost.to_string();
    if was_interrupted && *method != Method::GET {
        return unanswered(method, url, "the PD leader changed");
    }
    let reason = format!("{url}: {message}");
    if was_interrupted || message == PdError::NotLeader.to_string() || message == NO_LEADER {
        Trouble::NoLeader(reason)
    } else {
        Trouble::Unreached(reason)
    }
}

fn unanswered(method: &Method, url: &str, reason: &str) -> Trouble {
    Trouble::Final(anyhow::anyhow!(
        "{method} {url}: {reason}; the outcome is unknown, so check it before you retry"
    ))
}

async fn exchange<S>(
    stream: S,
    request: Request<Full<Bytes>>,
) -> anyhow::Result<(StatusCode, Option<String>, Bytes)>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let asking = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let location = response.headers().get(LOCATION).and_then(|location| location.to_str().ok());
        let location = location.map(str::to_owned);
        let body = Limited::new(response.into_body(), PAGE_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow::anyhow!("incomplete response: {error}"))?;
        anyhow::Ok((status, location, body.to_bytes()))
    };
    // The connection is driven here: nothing outlives the request.
    let (mut connection, mut asking) = (std::pin::pin!(connection), std::pin::pin!(asking));
    tokio::select! {
        biased;
        answer = &mut asking => answer,
        ended = &mut connection => {
            ended?;
            asking.await
        }
    }
}

/// A name as one segment of a path.
pub(super) fn segment(name: &str) -> String {
    let encoded = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => char::from(byte).to_string(),
        other => format!("%{other:02X}"),
    };
    name.bytes().map(encoded).collect()
}

/// What an error's page says: PD's are strings of JSON, others may be plain text.
fn words(page: &[u8]) -> String {
    match serde_json::from_slice(page) {
        Ok(Value::String(words)) => words,
        Ok(other) => other.to_string(),
        Err(_) if page.is_empty() => "no details".to_owned(),
        Err(_) => String::from_utf8_lossy(page).trim().to_owned(),
    }
}

impl Security {
    pub(super) fn files(&self) -> anyhow::Result<tidewater_rpc::Security> {
        match (self.cacert.clone(), self.cert.clone(), self.cert_key.clone()) {
            (None, None, None) => Ok(tidewater_rpc::Security::default()),
            (Some(ca_path), Some(cert_path), Some(key_path)) => {
                Ok(tidewater_rpc::Security { ca_path, cert_path, key_path })
            }
            _ => bail!("TLS needs all of --cacert, --cert and --cert-key"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::response::{IntoResponse, Json, Redirect, Response};
    use tokio::net::TcpListener;

    use super::*;

    /// A member that gives `refusal` to its first `refusals` requests, listed twice. Also returns a request counter.
    async fn member(
        refusals: usize,
        refusal: impl Fn() -> Response + Clone + Send + Sync + 'static,
    ) -> (Client, Arc<AtomicUsize>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = vec![listener.local_addr().unwrap().to_string(); 2];
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        let router = axum::Router::new().fallback(move || {
            let is_refused = counter.fetch_add(1, Ordering::Relaxed) < refusals;
            std::future::ready(if is_refused { refusal() } else { Json("done").into_response() })
        });
        tokio::spawn(axum::serve(listener, router).into_future());
        (Client::with_security(&addresses, &tidewater_rpc::Security::default()).unwrap(), requests)
    }

    fn failure(error: &PdError) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, Json(error.to_string())).into_response()
    }

    #[tokio::test]
    async fn requests_wait_for_a_leader() {
        for method in [Method::GET, Method::POST] {
            let (client, requests) = member(5, || failure(&PdError::NotLeader)).await;
            assert_eq!(client.ask(method, "operators", None).await.unwrap(), "done");
            assert_eq!(requests.load(Ordering::Relaxed), 6);
        }
    }

    #[tokio::test]
    async fn a_redirect_to_a_dead_leader_is_repeated() {
        // The socket keeps the port from other tests, and refuses connections because it does not listen.
        let dead = tokio::net::TcpSocket::new_v4().unwrap();
        dead.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let url = format!("http://{}/", dead.local_addr().unwrap());
        let (client, _) = member(3, move || Redirect::temporary(&url).into_response()).await;
        assert_eq!(client.get("stores").await.unwrap(), "done");
    }

    #[tokio::test]
    async fn only_a_read_is_repeated_after_an_unknown_outcome() {
        let (client, requests) = member(3, || failure(&PdError::LeadershipLost)).await;
        let error = client.ask(Method::POST, "operators", None).await.unwrap_err().to_string();
        assert!(error.contains("the outcome is unknown"), "{error}");
        assert_eq!(requests.load(Ordering::Relaxed), 1);
        assert_eq!(client.get("operators").await.unwrap(), "done");
    }

    #[tokio::test]
    async fn the_status_of_a_refusal_does_not_depend_on_its_text() {
        for status in [StatusCode::BAD_REQUEST, StatusCode::INTERNAL_SERVER_ERROR] {
            let (client, _) = member(1, move || (status, "400 Bad Request").into_response()).await;
            assert_eq!(error_status(&client.get("stores").await.unwrap_err()), Some(status));
        }
    }

    #[tokio::test]
    async fn other_failures_and_probes_do_not_wait() {
        let (client, _) = member(2, || failure(&PdError::NotBootstrapped)).await;
        assert!(client.get("stores").await.unwrap_err().to_string().contains("not bootstrapped"));
        let (client, _) = member(2, || failure(&PdError::NotLeader)).await;
        assert!(client.get_now("stores").await.unwrap_err().to_string().contains("not leader"));
    }
}
