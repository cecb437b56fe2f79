//! Lets `object_store` use the HTTP, TLS and hash implementations that the server already links.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::HOST;
use hyper::{Response, Uri};
use hyper_util::rt::TokioIo;
use object_store::client::{
    CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, HttpRequest, HttpRequestBody, Signer,
    SigningAlgorithm,
};
use parking_lot::Mutex;
use ring::{digest, hmac};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

use crate::seal::OBJECT_BYTES_MAX;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(100);
/// Services and firewalls drop idle connections, sometimes without notice.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 64;
const CA_FILES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

type BoxError = Box<dyn Error + Send + Sync>;

/// Sends every request to one endpoint. It follows no redirect.
pub(super) struct Transport {
    host: String,
    port: u16,
    tls: Option<Arc<ClientConfig>>,
    idle: Mutex<Vec<(Connection, Instant)>>,
}

struct Connection {
    sender: SendRequest<HttpRequestBody>,
    /// Dropping the set closes the connection.
    _driver: JoinSet<hyper::Result<()>>,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

impl Transport {
    pub(super) fn new(endpoint: &str) -> io::Result<Self> {
        let malformed = || io::Error::other("the endpoint must have the form http[s]://host[:port]");
        let is_valid = !endpoint.contains(['@', '?', '#']) && url::Url::parse(endpoint).is_ok();
        let uri: Uri = endpoint.parse().ok().filter(|_| is_valid).ok_or_else(malformed)?;
        let (tls, default_port) = match uri.scheme_str() {
            Some("http") => (None, 80),
            Some("https") => (Some(Arc::new(tls_config().map_err(io::Error::other)?)), 443),
            _ => return Err(malformed()),
        };
        let host = uri.host().ok_or_else(malformed)?.trim_matches(['[', ']']).to_owned();
        Ok(Self { host, port: uri.port_u16().unwrap_or(default_port), tls, idle: Mutex::default() })
    }

    /// Reads the whole response, so that the caller can repeat a request whose response breaks off.
    pub(super) async fn send(&self, request: &HttpRequest) -> io::Result<Response<Bytes>> {
        let (mut request, uri) = (request.clone(), request.uri());
        let host = uri.authority().map_or("", |it| it.as_str()).parse().map_err(io::Error::other)?;
        request.headers_mut().entry(HOST).or_insert(host);
        *request.uri_mut() =
            uri.path_and_query().map_or("/", |it| it.as_str()).parse().map_err(io::Error::other)?;
        let mut connection = match self.take_idle() {
            Some(connection) => connection,
            None => timeout(CONNECT_TIMEOUT, self.connect()).await??,
        };
        let response = timeout(REQUEST_TIMEOUT, connection.exchange(request)).await??;
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push((connection, Instant::now()));
        }
        Ok(response)
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|(connection, since)| !connection.sender.is_closed() && since.elapsed() < IDLE_TIMEOUT);
        idle.pop().map(|(connection, _)| connection)
    }

    async fn connect(&self) -> io::Result<Connection> {
        let tcp = TcpStream::connect((self.host.as_str(), self.port)).await?;
        tcp.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some(config) => {
                let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
                Box::new(TlsConnector::from(Arc::clone(config)).connect(name, tcp).await?)
            }
            None => Box::new(tcp),
        };
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        Ok(Connection { sender, _driver: driver })
    }
}

impl Connection {
    async fn exchange(&mut self, request: HttpRequest) -> io::Result<Response<Bytes>> {
        self.sender.ready().await.map_err(io::Error::other)?;
        let (head, mut body) =
            self.sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
        let mut content = Vec::new();
        while let Some(frame) = body.frame().await {
            content.extend_from_slice(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default());
            if content.len() > OBJECT_BYTES_MAX {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the response exceeds 2 GiB"));
            }
        }
        Ok(Response::from_parts(head, content.into()))
    }
}

fn tls_config() -> Result<ClientConfig, BoxError> {
    let system = || CA_FILES.into_iter().find(|path| std::path::Path::new(path).exists()).map(str::to_owned);
    let file =
        std::env::var("SSL_CERT_FILE").ok().or_else(system).ok_or("no CA certificates; set SSL_CERT_FILE")?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_file_iter(file)?.flatten());
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()));
    Ok(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth())
}

/// SHA-256 and its HMAC, for request signatures.
#[derive(Debug)]
pub(super) struct Hashes;

/// A hash context and its result.
struct Hashing<C>(C, Vec<u8>);

impl CryptoProvider for Hashes {
    fn digest(&self, _: DigestAlgorithm) -> object_store::Result<Box<dyn DigestContext>> {
        Ok(Box::new(Hashing(digest::Context::new(&digest::SHA256), Vec::new())))
    }

    fn hmac(&self, _: DigestAlgorithm, secret: &[u8]) -> object_store::Result<Box<dyn HmacContext>> {
        Ok(Box::new(Hashing(hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret)), Vec::new())))
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> object_store::Result<Box<dyn Signer>> {
        Err(object_store::Error::NotSupported { source: "S3 does not use RSA signatures".into() })
    }
}

impl DigestContext for Hashing<digest::Context> {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        self.1 = self.0.clone().finish().as_ref().to_vec();
        Ok(&self.1)
    }
}

impl HmacContext for Hashing<hmac::Context> {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        self.1 = self.0.clone().sign().as_ref().to_vec();
        Ok(&self.1)
    }
}
