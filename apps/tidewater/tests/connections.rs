//! PROXY headers, `auth_socket`, network timeouts and session tracking on the wire.

use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::login::{read_packet, response, write_packet};
use crate::server_process::ServerProcess;

const VERSION_1: &[u8] = b"PROXY TCP4 192.0.2.7 127.0.0.1 5000 4000\r\n";
const VERSION_2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x07\x7f\0\0\x01\x13\x88\x0f\xa0";

/// Sends `header` and logs in; returns the error number if that fails.
async fn log_in(server: &ServerProcess, header: &[u8], user: &str) -> Result<TcpStream, u16> {
    let check = |packet: Vec<u8>| {
        if packet[0] == 0xff { Err(u16::from_le_bytes([packet[1], packet[2]])) } else { Ok(()) }
    };
    let mut socket = TcpStream::connect(("127.0.0.1", server.port)).await.unwrap();
    socket.write_all(header).await.unwrap();
    check(read_packet(&mut socket).await)?;
    let mut response = response(user);
    // CLIENT_LOCAL_FILES and CLIENT_SESSION_TRACK are bits 7 and 23 of the capabilities.
    response[0] |= 1 << 7;
    response[2] |= 1 << 7;
    write_packet(&mut socket, 1, &response).await;
    check(read_packet(&mut socket).await).map(|()| socket)
}

/// Returns the first packet of the response.
async fn query(socket: &mut TcpStream, sql: &str) -> Vec<u8> {
    write_packet(socket, 0, &[b"\x03", sql.as_bytes()].concat()).await;
    read_packet(socket).await
}

#[tokio::test]
async fn only_trusted_proxies_name_their_clients() {
    let folder = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start_with(folder.path(), &["--proxy-protocol-networks=192.0.2.0/24"]);
    let setup = "CREATE USER app@'192.0.2.7', app@'%'; ALTER USER app@'%' ACCOUNT LOCK; SET GLOBAL connect_timeout = 2";
    server.connect().await.query_drop(setup).await.unwrap();
    for header in [VERSION_1, VERSION_2] {
        assert_eq!(log_in(&server, header, "app").await.err(), Some(1130));
    }
    server.stop();

    let server = ServerProcess::start_with(folder.path(), &["--proxy-protocol-networks=127.0.0.0/8"]);
    for (header, error) in [
        (VERSION_1, None),
        (VERSION_2, None),
        (b"PROXY UNKNOWN\r\n", Some(3118)),
        (b"PROXY TCP4 nowhere 127.0.0.1 1 2\r\n", Some(1130)),
        (&VERSION_1.repeat(2), Some(1130)),
        (b"", Some(1130)),
    ] {
        assert_eq!(log_in(&server, header, "app").await.err(), error, "{}", header.escape_ascii());
    }
}

#[tokio::test]
async fn auth_socket_admits_only_the_operating_system_user() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("socket").display().to_string();
    let server = ServerProcess::start_with(&folder.path().join("data"), &["--socket", &path]);
    let name =
        String::from_utf8(std::process::Command::new("id").arg("-un").output().unwrap().stdout).unwrap();
    let setup = format!(
        "CREATE USER own IDENTIFIED WITH auth_socket AS '{}', other IDENTIFIED WITH auth_socket",
        name.trim()
    );
    server.connect().await.query_drop(setup).await.unwrap();
    for (user, socket, is_admitted) in [
        ("own", Some(&path), true),
        ("own", None, false),
        ("other", Some(&path), false),
        ("other", None, false),
    ] {
        let options = OptsBuilder::from_opts(server.options()).user(Some(user)).socket(socket);
        assert_eq!(Conn::new(options).await.is_ok(), is_admitted, "{user} through {socket:?}");
    }
}

#[tokio::test]
async fn stalled_clients_are_disconnected_and_idle_ones_stay() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let mut root = server.connect().await;
    root.query_drop("CREATE TABLE test.t (a INT)").await.unwrap();
    let client = async |sql: &str| {
        let mut socket = log_in(&server, b"", "root").await.unwrap();
        query(&mut socket, "SET net_read_timeout = 1, net_write_timeout = 1, idle_transaction_timeout = 1")
            .await;
        assert_ne!(query(&mut socket, sql).await[0], 0xff, "{sql}");
        socket
    };
    let (mut idle, mut sending) = (client("DO 1").await, client("DO 1").await);
    sending.write_all(b"\x09\0\0\0").await.unwrap();
    let loading = client("LOAD DATA LOCAL INFILE 'f' INTO TABLE test.t").await;
    let _others = (client("BEGIN").await, client("SELECT REPEAT(SPACE(1000), 40000)").await);
    let disconnected = async {
        for mut socket in [sending, loading] {
            assert_eq!(read_packet(&mut socket).await[1..3], 1159_u16.to_le_bytes());
        }
        let count = "SELECT COUNT(*) FROM information_schema.processlist WHERE host LIKE '127.%'";
        while root.query_first::<u8, _>(count).await.unwrap() != Some(2) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(25), disconnected).await.unwrap();
    assert_eq!(query(&mut idle, "DO 1").await[0], 0);
}

#[tokio::test]
async fn ok_packets_carry_state_changes_as_in_mysql() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let socket = &mut log_in(&server, b"", "root").await.unwrap();
    assert_eq!(
        query(socket, "SET autocommit = 1").await,
        b"\0\0\0\x02\x40\0\0\0\x10\0\x0e\x0aautocommit\x02ON"
    );
    assert_eq!(query(socket, "SET session_track_state_change = 1").await, b"\0\0\0\x02\0\0\0");
    assert_eq!(query(socket, "USE test").await, b"\0\0\0\x02\x40\0\0\0\x0a\x01\x05\x04test\x02\x011");
}

#[tokio::test]
async fn kill_closes_an_idle_connection_without_a_packet() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let mut admin = server.connect().await;
    admin.query_drop("CREATE USER idle").await.unwrap();
    let mut socket = log_in(&server, b"", "idle").await.unwrap();
    let find = "SELECT id FROM information_schema.processlist WHERE user = 'idle'";
    let id: u64 = admin.query_first(find).await.unwrap().unwrap();
    admin.query_drop(format!("KILL {id}")).await.unwrap();
    let mut received = Vec::new();
    socket.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, b"");
}

#[tokio::test]
async fn out_parameters_are_sent_only_to_a_client_that_expects_them() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    server.connect().await.query_drop("CREATE PROCEDURE test.p(OUT o INT) SET o = 1").await.unwrap();
    for expects_them in [false, true] {
        let mut socket = TcpStream::connect(("127.0.0.1", server.port)).await.unwrap();
        read_packet(&mut socket).await;
        let mut response = response("root");
        // CLIENT_PS_MULTI_RESULTS is bit 18 of the capabilities.
        response[2] |= u8::from(expects_them) << 2;
        write_packet(&mut socket, 1, &response).await;
        assert_eq!(read_packet(&mut socket).await[0], 0);

        write_packet(&mut socket, 0, b"\x16CALL test.p(?)").await;
        let prepared = read_packet(&mut socket).await;
        let (_parameter, _eof) = (read_packet(&mut socket).await, read_packet(&mut socket).await);
        // No cursor, one iteration, and one parameter of type NULL.
        let execute = [b"\x17", &prepared[1..5], b"\0\x01\0\0\0\x01\x01\x06\0"].concat();
        write_packet(&mut socket, 0, &execute).await;
        // A result set starts with its number of columns, and an OK packet with 0.
        assert_eq!(read_packet(&mut socket).await[0], u8::from(expects_them));
    }
}
