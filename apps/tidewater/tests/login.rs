//! Logins as MySQL's own client library begins them, and the first password of `root`.

use std::sync::Arc;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};
use rcgen::{BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls};

use crate::nodes::word_after;
use crate::server_process::ServerProcess;

pub async fn read_packet(socket: &mut (impl AsyncReadExt + Unpin)) -> Vec<u8> {
    let mut head = [0; 4];
    socket.read_exact(&mut head).await.expect("a packet");
    let mut payload = vec![0; usize::from(head[0]) | usize::from(head[1]) << 8];
    socket.read_exact(&mut payload).await.expect("the rest of the packet");
    payload
}

pub async fn write_packet(socket: &mut (impl AsyncWriteExt + Unpin), sequence: u8, payload: &[u8]) {
    let len = u8::try_from(payload.len()).expect("a small packet");
    socket.write_all(&[&[len, 0, 0, sequence], payload].concat()).await.expect("the server listens");
}

/// What library version 9 sends whatever the greeting names: its own plugin, no proof, and its version.
pub fn response(user: &str) -> Vec<u8> {
    const PROTOCOL_41: u32 = 1 << 9;
    const SECURE_CONNECTION: u32 = 1 << 15;
    const PLUGIN_AUTH: u32 = 1 << 19;
    const CONNECT_ATTRS: u32 = 1 << 20;
    let flags = PROTOCOL_41 | SECURE_CONNECTION | PLUGIN_AUTH | CONNECT_ATTRS;
    let mut payload = flags.to_le_bytes().to_vec();
    payload.extend_from_slice(&(1_u32 << 24).to_le_bytes());
    payload.push(255);
    payload.extend_from_slice(&[0; 23]);
    payload.extend_from_slice(user.as_bytes());
    payload.extend_from_slice(b"\0\0caching_sha2_password\0");
    let attributes = [("_client_name", "libmysql"), ("_client_version", "9.1.0")];
    let texts = attributes.iter().flat_map(|(name, value)| [name, value]);
    let attributes: Vec<u8> =
        texts.flat_map(|text| std::iter::once(text.len() as u8).chain(text.bytes())).collect();
    payload.push(attributes.len() as u8);
    payload.extend_from_slice(&attributes);
    payload
}

#[tokio::test(flavor = "multi_thread")]
async fn a_library_without_the_old_plugin_is_asked_for_what_it_has() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start(folder.path());
    let mut conn = server.connect().await;
    conn.query_drop("CREATE USER plain IDENTIFIED BY 'secret'")
        .await
        .expect("an account of the default plugin");
    conn.query_drop("CREATE USER sha2 IDENTIFIED WITH caching_sha2_password BY 'secret'")
        .await
        .expect("an account");
    // Whether an account exists is not to be seen.
    for user in ["plain", "sha2", "unknown"] {
        let mut socket = TcpStream::connect(("127.0.0.1", server.port)).await.expect("the server listens");
        read_packet(&mut socket).await;
        write_packet(&mut socket, 1, &response(user)).await;
        let switch = read_packet(&mut socket).await;
        let asked = String::from_utf8_lossy(&switch);
        assert!(switch.starts_with(b"\xfecaching_sha2_password\0"), "{user}: {asked}");
        // A proof that the server cannot check yet: it wants the password itself, and offers the key for it.
        write_packet(&mut socket, 3, &[7; 32]).await;
        assert_eq!(read_packet(&mut socket).await, [1, 4], "{user}");
        write_packet(&mut socket, 5, &[2]).await;
        assert!(read_packet(&mut socket).await.starts_with(b"\x01-----BEGIN PUBLIC KEY"), "{user}");
    }
}

#[tokio::test]
async fn only_a_client_that_handles_expired_passwords_can_change_to_such_an_account() {
    /// `CLIENT_CAN_HANDLE_EXPIRED_PASSWORDS`, in the third byte of the capabilities.
    const HANDLES_EXPIRED: u8 = 1 << 6;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start(folder.path());
    let mut admin = server.connect().await;
    admin.query_drop("CREATE USER expired PASSWORD EXPIRE").await.expect("an account");
    let [low, high] = 1862_u16.to_le_bytes();
    for (flag, expected) in [(0, [0xff, low, high]), (HANDLES_EXPIRED, [0, 0, 0])] {
        let mut socket = TcpStream::connect(("127.0.0.1", server.port)).await.expect("the server listens");
        read_packet(&mut socket).await;
        let mut login = response("root");
        login[2] |= flag;
        write_packet(&mut socket, 1, &login).await;
        assert_eq!(read_packet(&mut socket).await[0], 0);
        write_packet(&mut socket, 0, b"\x11expired\0\0\0\xff\0caching_sha2_password\0").await;
        assert_eq!(read_packet(&mut socket).await[..3], expected);
    }
}

#[tokio::test]
async fn clients_are_told_the_version_that_the_operator_names() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start_with(folder.path(), &["--server-version", "8.4.3-ours"]);
    let mut conn = server.connect().await;
    assert_eq!(conn.server_version(), (8, 4, 3));
    let told: Option<(String, String)> =
        conn.query_first("SELECT VERSION(), @@version").await.expect("a row");
    assert_eq!(told, Some(("8.4.3-ours".to_owned(), "8.4.3-ours".to_owned())));
}

#[tokio::test]
async fn both_passwords_work_during_a_rotation_and_connections_are_limited() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start(folder.path());
    let mut admin = server.connect().await;
    let login = async |password: &str| {
        let options = OptsBuilder::from_opts(server.options()).user(Some("u")).pass(Some(password));
        Conn::new(options.db_name(None::<&str>)).await.map_err(|error| error.to_string())
    };
    let user = "u@'127.0.0.0/8'";
    for plugin in ["mysql_native_password", "caching_sha2_password"] {
        let rotate = format!(
            "DROP USER IF EXISTS {user}; CREATE USER {user} IDENTIFIED WITH {plugin} BY 'a'; \
             ALTER USER {user} IDENTIFIED BY 'b' RETAIN CURRENT PASSWORD WITH MAX_USER_CONNECTIONS 2"
        );
        admin.query_drop(rotate).await.unwrap();
        let _open = [login("a").await.unwrap(), login("b").await.unwrap()];
        assert!(login("a").await.unwrap_err().contains("1226"));
        admin.query_drop(format!("ALTER USER {user} DISCARD OLD PASSWORD")).await.unwrap();
        assert!(login("a").await.unwrap_err().contains("1045"));
    }
}

#[tokio::test]
async fn client_certificates_are_verified() {
    let params = |name: &str, is_ca| {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        params
    };
    let [ca, untrusted] = [(); 2].map(|()| {
        let params = params("ca", IsCa::Ca(BasicConstraints::Unconstrained));
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    });
    let key = KeyPair::generate().unwrap();
    let [own, app, forged] = [("server", &ca), ("app", &ca), ("app", &untrusted)]
        .map(|(name, issuer)| params(name, IsCa::NoCa).signed_by(&key, issuer).unwrap());
    let folder = tempfile::tempdir().expect("a temporary folder");
    let options = [("ca", ca.pem()), ("cert", own.pem()), ("key", key.serialize_pem())].map(|(name, pem)| {
        std::fs::write(folder.path().join(name), pem).unwrap();
        format!("--tls-{name}={}", folder.path().join(name).display())
    });
    let server =
        ServerProcess::start_with(&folder.path().join("data"), &options.each_ref().map(String::as_str));
    let create =
        "CREATE USER signed REQUIRE X509; CREATE USER app REQUIRE SUBJECT '/CN=app' AND ISSUER '/CN=ca'";
    server.connect().await.query_drop(create).await.unwrap();

    let logs_in = async |user: &str, certificate: Option<&Certificate>| {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(ca.der().clone()).unwrap();
        let config = rustls::ClientConfig::builder().with_root_certificates(roots);
        let key = key.serialize_der().try_into().unwrap();
        let config = match certificate {
            Some(certificate) => config.with_client_auth_cert(vec![certificate.der().clone()], key).unwrap(),
            None => config.with_no_client_auth(),
        };
        let mut socket = TcpStream::connect(("127.0.0.1", server.port)).await.unwrap();
        read_packet(&mut socket).await;
        let mut response = response(user);
        // CLIENT_SSL is bit 11 of the capabilities.
        response[1] |= 1 << 3;
        write_packet(&mut socket, 1, &response[..32]).await;
        let mut socket =
            TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), socket).await?;
        socket.write_all(&[&[response.len() as u8, 0, 0, 2], &response[..]].concat()).await?;
        let mut head = [0; 5];
        socket.read_exact(&mut head).await.map(|_| head[4] == 0)
    };
    for (user, expected) in
        [("root", [true; 3]), ("signed", [false, true, true]), ("app", [false, false, true])]
    {
        for (certificate, expected) in [None, Some(&own), Some(&app)].into_iter().zip(expected) {
            assert_eq!(logs_in(user, certificate).await.unwrap(), expected, "{user}");
        }
    }
    assert!(logs_in("app", Some(&forged)).await.is_err());

    let mut root = server.connect().await;
    let reload = "ALTER INSTANCE RELOAD TLS";
    std::fs::write(folder.path().join("ca"), "damaged").unwrap();
    assert!(root.query_drop(reload).await.unwrap_err().to_string().contains("3888"));
    assert!(logs_in("app", Some(&app)).await.unwrap());
    std::fs::write(folder.path().join("ca"), untrusted.pem()).unwrap();
    root.query_drop(reload).await.unwrap();
    assert!(logs_in("app", Some(&forged)).await.unwrap() && logs_in("app", Some(&app)).await.is_err());
    std::fs::write(folder.path().join("cert"), forged.pem()).unwrap();
    root.query_drop(reload).await.unwrap();
    assert!(logs_in("root", None).await.is_err(), "the client does not trust the new certificate");

    root.query_drop("CREATE USER plain").await.unwrap();
    let mut plain = Conn::new(OptsBuilder::from_opts(server.options()).user(Some("plain"))).await.unwrap();
    assert!(plain.query_drop(reload).await.unwrap_err().to_string().contains("CONNECTION_ADMIN"));
}

#[tokio::test]
async fn root_gets_a_new_password_if_no_account_is_left() {
    for root_password in [None, Some("new".to_owned())] {
        let folder = tempfile::tempdir().unwrap();
        let mut server = ServerProcess::start(folder.path());
        server
            .connect()
            .await
            .query_drop("DELETE FROM mysql.user; DROP TABLE mysql.role_edges")
            .await
            .unwrap();
        server.kill();
        let options = tidewater::OpenOptions { path: Some(folder.path().to_owned()), ..Default::default() };
        let new = tidewater::NewDatabase { mysql_defaults: false, root_password };
        let database = tidewater::Database::open_or_make(options, &new).await.unwrap();
        let has_password =
            database.sql().lookup_user("root", "127.0.0.1").map(|root| !root.auth_string.is_empty());
        assert_eq!(has_password, new.root_password.map(|_| true));
        database.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_server_takes_the_password_of_root_from_a_file_or_the_environment() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    std::fs::write(&file, "from a file\n").unwrap();
    let from_file = format!("--root-password-file={}", file.display());
    // The third start finds an existing database, whose password stays.
    for (data, options, expected) in [
        ("a", &[][..], "from the environment"),
        ("b", &[from_file.as_str(), "--mysql-defaults"], "from a file"),
        ("a", &[from_file.as_str()], "from the environment"),
    ] {
        let mut command = ServerProcess::command(&folder.path().join(data));
        let server = ServerProcess::spawn(
            command.args(options).env("TIDEWATER_ROOT_PASSWORD", "from the environment"),
        );
        for password in ["", "from a file", "from the environment"] {
            let login = Conn::new(OptsBuilder::from_opts(server.options()).pass(Some(password))).await;
            assert_eq!(login.is_ok(), password == expected, "{options:?} with {password:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_start_that_fails_prints_the_generated_password() {
    let folder = tempfile::tempdir().unwrap();
    let (data, log) = (folder.path().join("data"), folder.path().join("log"));
    // This fails the start while the database opens, after it has been created.
    std::fs::write(&log, "other text\n").unwrap();
    let fail = || {
        let mut command = ServerProcess::command(&data);
        command.args(["--mysql-defaults", "--plugin-load", "audit", "--audit-log-file"]).arg(&log);
        command.env_remove("TIDEWATER_ROOT_PASSWORD");
        let output = command.output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && text.contains("not an audit log"), "{text}");
        assert!(!text.contains("was not modified"), "{text}");
        text
    };
    let (first, second) = (fail(), fail());
    assert!(!first.contains("password: "), "scripts take this for a server that is ready: {first}");
    assert!(!second.contains("Generated the password"), "{second}");

    let server = ServerProcess::start_with(&data, &["--mysql-defaults"]);
    assert!(Conn::new(server.options()).await.is_err());
    let password = word_after(&first, "Generated the password ");
    Conn::new(OptsBuilder::from_opts(server.options()).pass(Some(password))).await.unwrap();
}
