//! Node certificates, denial, reloading, permitted names, the join door and reserved ports.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use axum::extract::Request;
use axum::routing::get;
use clap::{Args, FromArgMatches};
use futures::StreamExt;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::{CertificateDer, UnixTime};
use tempfile::TempDir;
use tidewater_proto::{PeerError, PeerStream, SqlPeerConnector, SqlPeerService};
use tidewater_rpc::internal::{ClusterTlsOptions, Door, DoorError, TlsClient, caller, deny_nodes, knock};
use tidewater_rpc::{
    ChannelOptions, GrpcSqlPeerConnector, HttpsCertificate, RpcServer, Security, StatusPages, StatusServer,
    sql_peer_routes,
};
use tidewater_trust::internal::{Authority, NODE_HOST_NAME, NodeId, NodeKey};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::service::Routes;

const DAY: Duration = Duration::from_secs(86_400);
const SECRET: [u8; 32] = [7; 32];

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(UnixTime::now().as_secs())
}

/// The three files of a process.
struct Files {
    security: Security,
    _folder: TempDir,
}

impl Files {
    fn new(authorities: &str, certificate: &str, key: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(folder.path().join(name), text).unwrap();
            folder.path().join(name)
        };
        let security = Security {
            ca_path: write("ca.pem", authorities),
            cert_path: write("node.pem", certificate),
            key_path: write("node.key", key),
        };
        Self { security, _folder: folder }
    }

    fn node(authority: &Authority, node: u64, issued: SystemTime) -> Self {
        let key = NodeKey::generate().unwrap();
        let certificate = authority.issue(NodeId(node), key.public_key(), issued).unwrap();
        Self::new(&authority.certificate().to_pem(), &certificate.to_pem(), &key.to_pem())
    }

    fn trust(&self, authorities: &[&Authority]) {
        let pem: String = authorities.iter().map(|authority| authority.certificate().to_pem()).collect();
        std::fs::write(&self.security.ca_path, pem).unwrap();
    }

    fn copy_identity(&self, other: &Self) {
        std::fs::copy(&other.security.cert_path, &self.security.cert_path).unwrap();
        std::fs::copy(&other.security.key_path, &self.security.key_path).unwrap();
    }
}

/// An authority that Tidewater did not create.
struct Site(CertifiedIssuer<'static, KeyPair>);

impl Site {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn issue(&self, common_name: &str, host: &str) -> Files {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        Files::new(&self.0.pem(), &params.signed_by(&key, &self.0).unwrap().pem(), &key.serialize_pem())
    }
}

/// Records the requests of the door, and answers calls of SQL peers with a stream that never ends.
#[derive(Default)]
struct Service(Mutex<Vec<Vec<u8>>>);

#[async_trait]
impl Door for Service {
    async fn answer(&self, _: SocketAddr, request: Vec<u8>) -> Vec<u8> {
        self.0.lock().push(request.clone());
        request.repeat(2)
    }
}

#[async_trait]
impl SqlPeerService for Service {
    async fn call(&self, _: &str, _: bytes::Bytes) -> Result<PeerStream, PeerError> {
        Ok(Box::pin(futures::stream::pending()))
    }
}

struct Server {
    address: String,
    service: Arc<Service>,
    _stop: DropGuard,
}

impl Server {
    async fn start(files: &Files) -> Self {
        let service = Arc::new(Service::default());
        let server = RpcServer::reserve("127.0.0.1:0", files.security.clone()).await.unwrap();
        let address = server.local_addr().unwrap().to_string();
        let who =
            async |request: Request| format!("caller {:?}", caller(request.extensions()).map(|id| id.node.0));
        let routes = Routes::from(sql_peer_routes(service.clone(), SECRET).route("/", get(who)));
        let stop = CancellationToken::new();
        tokio::spawn(server.with_door(service.clone()).run(routes, stop.clone()));
        Self { address, service, _stop: stop.drop_guard() }
    }

    /// The response over a new HTTP connection, or the error.
    async fn get(&self, client: &Files) -> String {
        let (tls, tcp) = (TlsClient::new(&client.security).unwrap().unwrap(), self.connect().await);
        let response = async { request(tls.connect("127.0.0.1", tcp).await?).await };
        response.await.unwrap_or_else(|error| error.to_string())
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(&self.address).await.unwrap()
    }

    async fn expect(&self, client: &Files, text: &str) {
        let response = self.get(client).await;
        assert!(response.contains(text), "expected {text:?} in {response:?}");
    }
}

async fn request(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<String> {
    stream.write_all(b"GET / HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

fn peer(address: &str, security: &Security) -> Arc<dyn SqlPeerService> {
    let options = ChannelOptions { security: security.clone(), ..ChannelOptions::default() };
    GrpcSqlPeerConnector::new(options, SECRET).connect(address).unwrap()
}

/// Compares each handshake with a model, while the files of both sides change and nodes are denied.
#[tokio::test]
async fn a_connection_succeeds_if_each_side_has_a_current_certificate_that_the_other_trusts() {
    let old = Authority::create(now()).unwrap();
    let new = Authority::for_cluster(old.cluster(), now()).unwrap();
    let foreign = Authority::create(now()).unwrap();
    let authorities = [&old, &new, &foreign];
    let sides = [Files::node(&old, 0, now()), Files::node(&old, 1, now())];
    let server = Server::start(&sides[0]).await;
    let mut random = SmallRng::seed_from_u64(1);
    let mut successes = 0;
    for round in 1..150 {
        let mut choose = |side: usize| {
            let issuer = [0, 0, 0, 1, 1, 1, 2][random.random_range(0..7)];
            let mut trusted: Vec<usize> = (0..3).filter(|_| random.random_bool(0.7)).collect();
            trusted.push(issuer);
            let (issued, is_current) = match random.random_range(0..12) {
                0 => (now() - DAY * 366, false),
                1 => (now() + DAY * 2, false),
                2 => (now() + DAY / 2, true),
                _ => (now() - DAY * 364, true),
            };
            let node = round * 2 + side as u64;
            sides[side].copy_identity(&Files::node(authorities[issuer], node, issued));
            sides[side].trust(&trusted.iter().map(|&index| authorities[index]).collect::<Vec<_>>());
            let is_denied = random.random_bool(0.1);
            if is_denied {
                deny_nodes(&sides[1 - side].security, &[NodeId(node)]).unwrap();
            }
            (issuer, trusted, is_current && !is_denied)
        };
        let (ours, theirs) = (choose(0), choose(1));
        let is_same_cluster = (ours.0 == 2) == (theirs.0 == 2);
        let expected =
            is_same_cluster && ours.2 && theirs.2 && ours.1.contains(&theirs.0) && theirs.1.contains(&ours.0);
        let response = server.get(&sides[1]).await;
        let is_served = response.ends_with(&format!("caller Some({})", round * 2 + 1));
        assert_eq!(is_served, expected, "round {round}: {ours:?} {theirs:?}: {response}");
        successes += usize::from(is_served);
    }
    assert!((20..130).contains(&successes), "{successes}");
}

#[tokio::test]
async fn refused_clients_learn_the_reason() {
    let [authority, foreign] = [(); 2].map(|()| Authority::create(now()).unwrap());
    let files = Files::node(&authority, 1, now());
    let server = Server::start(&files).await;
    server.expect(&Files::node(&foreign, 2, now()), "not from a trusted authority").await;
    server.expect(&Files::node(&authority, 2, now() - DAY * 400), "our certificate has expired").await;
    deny_nodes(&files.security, &[NodeId(2)]).unwrap();
    server.expect(&Files::node(&authority, 2, now()), "this node was removed").await;
    let error =
        peer(&server.address, &Security::default()).call("wait", Default::default()).await.err().unwrap();
    assert!(error.to_string().contains("requires TLS"), "{error}");
    let plain = request(server.connect().await).await.unwrap();
    let (head, body) = plain.split_once("\r\n\r\n").unwrap();
    assert!(
        head.ends_with(&format!("Content-Length: {}", body.len())) && body.contains("requires TLS"),
        "{plain}"
    );
}

#[tokio::test]
async fn denial_closes_connections_in_both_directions() {
    let authority = Authority::create(now()).unwrap();
    let [first, second, third] = [1, 2, 3].map(|node| Files::node(&authority, node, now()));
    let server = Server::start(&first).await;
    let clients = [&second, &third].map(|files| peer(&server.address, &files.security));
    let mut denied_by_server = clients[0].call("wait", Default::default()).await.unwrap();
    let mut denied_by_client = clients[1].call("wait", Default::default()).await.unwrap();

    deny_nodes(&first.security, &[NodeId(2)]).unwrap();
    assert!(denied_by_server.next().await.unwrap().is_err());
    assert!(clients[0].call("wait", Default::default()).await.is_err());
    assert!(clients[1].call("wait", Default::default()).await.is_ok());

    deny_nodes(&third.security, &[NodeId(1)]).unwrap();
    assert!(denied_by_client.next().await.unwrap().is_err());
    assert!(clients[1].call("wait", Default::default()).await.is_err());
}

#[tokio::test]
async fn an_existing_channel_uses_a_renewed_certificate() {
    let authority = Authority::create(now()).unwrap();
    let (files, client) = (Files::node(&authority, 1, now()), Files::node(&authority, 2, now() - DAY * 400));
    let server = Server::start(&files).await;
    let channel = peer(&format!("http://{}", server.address), &client.security);
    assert!(channel.call("wait", Default::default()).await.is_err());
    client.copy_identity(&Files::node(&authority, 2, now()));
    // The first call may still find the connection that was refused.
    _ = channel.call("wait", Default::default()).await;
    assert!(channel.call("wait", Default::default()).await.is_ok());
}

#[tokio::test]
async fn a_half_replaced_pair_of_a_site_keeps_the_previous_one_in_use() {
    let site = Site::new();
    let (files, client) = (site.issue("store", "127.0.0.1"), site.issue("tool", "tool"));
    let server = Server::start(&files).await;
    server.expect(&client, "caller None").await;
    let next = site.issue("store", "elsewhere");
    std::fs::copy(&next.security.cert_path, &files.security.cert_path).unwrap();
    server.expect(&client, "caller None").await;
    std::fs::remove_file(&files.security.key_path).unwrap();
    server.expect(&client, "caller None").await;
    files.copy_identity(&next);
    server.expect(&client, "not valid for name").await;
}

#[tokio::test]
async fn only_permitted_names_of_a_site_are_admitted() {
    let site = Site::new();
    let mut files = site.issue("store", "127.0.0.1");
    let command = ClusterTlsOptions::augment_args(clap::Command::new("store"));
    let matches = command.get_matches_from(["store", "--cert-allowed-cn", "sql,tool"]);
    let options = ClusterTlsOptions::from_arg_matches(&matches).unwrap();
    assert!(options.apply(&mut Security::default()).is_err(), "names without TLS");
    options.apply(&mut files.security).unwrap();
    let server = Server::start(&files).await;
    server.expect(&site.issue("tool", "tool"), "caller None").await;
    server.expect(&site.issue("account", "tool"), "--cert-allowed-cn").await;
}

#[tokio::test]
async fn calls_between_sql_nodes_need_a_node_certificate_besides_the_secret() {
    let authority = Authority::create(now()).unwrap();
    let [files, member, removed] = [1, 2, 3].map(|node| Files::node(&authority, node, now()));
    let pages = StatusPages::new(serde_json::Value::default, None);
    let server = StatusServer::reserve("127.0.0.1:0", Security::default(), pages).await.unwrap();
    let address = server.local_addr().unwrap().to_string();
    let server = server.with_https(HttpsCertificate::of_cluster(&files.security).unwrap());
    let stop = CancellationToken::new();
    tokio::spawn(server.beside(sql_peer_routes(Arc::new(Service::default()), SECRET)).run(stop.clone()));
    deny_nodes(&files.security, &[NodeId(3)]).unwrap();
    let call =
        async |security: &Security| peer(&address, security).call("wait", Default::default()).await.err();
    assert!(call(&member.security).await.is_none());
    assert!(matches!(call(&removed.security).await, Some(PeerError::Transport(_))));
    assert!(matches!(call(&Security::default()).await, Some(PeerError::Unauthenticated)));
    let plain = request(TcpStream::connect(&address).await.unwrap()).await.unwrap();
    assert!(plain.starts_with("HTTP/1.1 404"), "other pages stay open: {plain}");
    stop.cancel();
}

#[tokio::test]
async fn a_request_reaches_only_the_door_of_the_expected_cluster() {
    let [authority, foreign] = [(); 2].map(|()| Authority::create(now()).unwrap());
    let [ours, theirs] = [&authority, &foreign].map(|authority| authority.certificate().fingerprint());
    let files = Files::node(&authority, 1, now());
    let server = Server::start(&files).await;
    let refused = knock(&server.address, &[theirs], b"secret").await;
    assert!(matches!(refused, Err(DoorError::OtherCluster { .. })), "{refused:?}");
    // The certificate of an authority is public, so presenting it proves nothing.
    let other = Authority::for_cluster(authority.cluster(), now()).unwrap();
    files.trust(&[&authority, &other]);
    let refused = knock(&server.address, &[other.certificate().fingerprint()], b"secret").await;
    assert!(matches!(refused, Err(DoorError::OtherCluster { .. })), "{refused:?}");
    assert!(matches!(knock(&server.address, &[ours], &[0; 70_000]).await, Err(DoorError::TooLarge)));
    assert_eq!(knock(&server.address, &[theirs, ours], b"ab").await.unwrap(), b"abab");
    deny_nodes(&Files::node(&authority, 2, now()).security, &[NodeId(1)]).unwrap();
    assert!(knock(&server.address, &[ours], b"secret").await.unwrap_err().to_string().contains("removed"));
    assert_eq!(*server.service.0.lock(), [b"ab"]);
}

#[tokio::test]
async fn a_client_without_a_certificate_never_reaches_http() {
    let authority = Authority::create(now()).unwrap();
    let files = Files::node(&authority, 1, now());
    let server = Server::start(&files).await;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from(authority.certificate().der())).unwrap();
    let config =
        rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
    let door = "tidewater-join/1";
    for protocols in [&[][..], &["http/1.1"], &[door], &["http/1.1", "h2", door]] {
        let mut config = config.clone();
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let stream =
            connector.connect(NODE_HOST_NAME.try_into().unwrap(), server.connect().await).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol() == Some(door.as_bytes()), protocols.contains(&door));
        assert_eq!(request(stream).await.unwrap_or_default(), "", "{protocols:?}");
    }
    assert!(server.service.0.lock().is_empty());
}

#[tokio::test]
async fn the_expiry_of_the_certificate_is_a_metric() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    // The runtime of this test has one thread.
    let _local = metrics::set_default_local_recorder(&recorder);
    let issued = now();
    let files = Files::node(&Authority::create(issued).unwrap(), 1, issued);
    Server::start(&files).await.expect(&files, "caller Some(1)").await;
    let text = recorder.handle().render();
    for (label, days) in [("node", 365), ("authority", 36_500)] {
        let time = (issued + DAY * days).duration_since(UNIX_EPOCH).unwrap().as_secs();
        let line =
            format!("tidewater_tls_certificate_expiry_timestamp_seconds{{certificate=\"{label}\"}} {time}");
        assert!(text.contains(&line), "{line} in {text}");
    }
}

#[tokio::test]
async fn a_reserved_port_refuses_connections_until_it_is_served_and_is_free_after_a_stop() {
    let address = format!("127.0.0.1:{}", testkit::reserve_port());
    for round in 0..2 {
        let server = RpcServer::reserve(&address, Security::default()).await.unwrap();
        let refused = TcpStream::connect(&address).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let stop = CancellationToken::new();
        let serving = server.run(Routes::default(), stop.clone());
        let early = TcpStream::connect(&address).await.unwrap();
        let serving = tokio::spawn(serving);
        // The server closes first, which leaves its end of the connection in TIME_WAIT.
        assert!(request(early).await.unwrap().starts_with("HTTP/1.1 404"), "round {round}");
        stop.cancel();
        serving.await.unwrap().unwrap();
    }
    let reserved = RpcServer::reserve("127.0.0.1:0", Security::default()).await.unwrap();
    assert!(tokio::net::TcpListener::bind(reserved.local_addr().unwrap()).await.is_err());
}
