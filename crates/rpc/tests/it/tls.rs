//! Mutual TLS: who shows no certificate of the authority gets nothing.

use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::{PdService, PeerError, SqlPeerConnector};
use tidewater_rpc::{
    ChannelOptions, GrpcPd, GrpcSqlPeerConnector, HttpsCertificate, PdIdentity, RpcServer, Security,
    SecurityError, StatusPages, StatusServer, pd_routes,
};
use tidewater_types::clock::SystemClock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;

/// An authority and one certificate of it, as files.
fn certificates(folder: &Path, name: &str) -> Security {
    certificates_for(folder, name, vec!["127.0.0.1".to_owned(), "localhost".to_owned()])
}

fn certificates_for(folder: &Path, name: &str, names: Vec<String>) -> Security {
    let authority_key = KeyPair::generate().unwrap();
    let mut authority = CertificateParams::new(Vec::<String>::new()).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority_pem = authority.self_signed(&authority_key).unwrap().pem();
    let issuer = Issuer::new(authority, authority_key);
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(names).unwrap().signed_by(&key, &issuer).unwrap();
    let write = |part: &str, text: String| {
        let path = folder.join(format!("{name}.{part}.pem"));
        std::fs::write(&path, text).unwrap();
        path
    };
    Security {
        ca_path: write("ca", authority_pem),
        cert_path: write("cert", certificate.pem()),
        key_path: write("key", key.serialize_pem()),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_certificates_of_the_authority_are_let_in() {
    let folder = tempfile::tempdir().unwrap();
    let ours = certificates(folder.path(), "ours");
    let theirs = certificates(folder.path(), "theirs");
    let server = RpcServer::bind("127.0.0.1:0", ours.clone()).await.unwrap();
    let address = server.local_addr().unwrap().to_string();
    let pd =
        PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), Arc::new(SystemClock))
            .unwrap();
    let url = format!("https://{address}");
    let identity = PdIdentity {
        cluster_id: pd.cluster_id(),
        name: "pd".to_owned(),
        member_id: 7,
        client_urls: vec![url.clone()],
        peer_urls: vec![url],
    };
    let stop = CancellationToken::new();
    tokio::spawn(server.run(pd_routes(pd, identity), stop.clone()));
    let connect = |security: Security| {
        let options = ChannelOptions { security, ..ChannelOptions::default() };
        let endpoints = [address.clone()];
        async move { GrpcPd::connect(&endpoints, options).await }
    };
    assert!(connect(ours.clone()).await.unwrap().timestamps(1).await.is_ok());
    assert!(connect(theirs).await.is_err(), "another authority");
    assert!(connect(Security::default()).await.is_err(), "no TLS");
    stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_speaks_http_1_only_is_served() {
    let folder = tempfile::tempdir().unwrap();
    let ours = certificates(folder.path(), "ours");
    let pages = StatusPages::new(|| serde_json::json!({ "is": "well" }), None);
    let server = StatusServer::bind("127.0.0.1:0", ours.clone(), pages).await.unwrap();
    let address = server.local_addr().unwrap();
    let stop = CancellationToken::new();
    tokio::spawn(server.run(stop.clone()));

    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&ours.ca_path).unwrap()).unwrap();
    let chain = vec![CertificateDer::from_pem_file(&ours.cert_path).unwrap()];
    let key = PrivateKeyDer::from_pem_file(&ours.key_path).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)
        .unwrap();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let tcp = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, tcp).await.expect("a handshake");
    stream.write_all(b"GET /status HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with(r#"{"is":"well"}"#), "{answer}");
    stop.cancel();
}

#[tokio::test]
async fn a_status_port_serves_plain_clients_and_peers_that_verify_its_authority() {
    let folder = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| certificates_for(folder.path(), name, Vec::new()));
    let pages = StatusPages::new(serde_json::Value::default, None);
    let server = StatusServer::bind("127.0.0.1:0", Security::default(), pages).await.unwrap();
    let address = server.local_addr().unwrap().to_string();
    let stop = CancellationToken::new();
    let certificate = HttpsCertificate::load(&ours.cert_path, &ours.key_path).unwrap();
    let serving = tokio::spawn(server.with_https(certificate).run(stop.clone()));
    let _silent = TcpStream::connect(&address).await.unwrap();
    for (security, is_reached) in [(ours, true), (Security::default(), true), (theirs, false)] {
        let options = ChannelOptions { security, ..ChannelOptions::default() };
        let peer = GrpcSqlPeerConnector::to_sql_nodes(options, [0; 32]).connect(&address).unwrap();
        let error = peer.call("absent", Default::default()).await.err().unwrap();
        assert_eq!(matches!(error, PeerError::Unsupported), is_reached, "{error}");
    }
    stop.cancel();
    serving.await.unwrap();
}

#[test]
fn half_a_setting_is_no_setting() {
    let half = Security { ca_path: "ca.pem".into(), ..Security::default() };
    assert!(half.is_enabled());
    assert!(matches!(half.server(), Err(SecurityError::Read { .. } | SecurityError::Incomplete)));
    assert!(matches!(half.acceptor_config(), Err(SecurityError::Incomplete)));
    assert!(Security::default().server().unwrap().is_none());
    assert!(Security::default().acceptor_config().unwrap().is_none());
}
