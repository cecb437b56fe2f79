//! What servers tell a service manager, and how the administrator of a packaged server logs in.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};

/// A process with its own notification socket. It is killed when dropped.
struct Service {
    child: Child,
    manager: UnixDatagram,
}

impl Service {
    /// Runs `arguments` in `directory`, where the log goes to the file `name`.
    fn start(directory: &Path, name: &str, arguments: &str) -> Self {
        let socket = directory.join(format!("{name}.notify"));
        let manager = UnixDatagram::bind(&socket).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_tidewater"))
            .args(arguments.split_whitespace())
            .current_dir(directory)
            .env("NOTIFY_SOCKET", socket)
            .stdin(Stdio::null())
            .stderr(std::fs::File::create(directory.join(name)).unwrap())
            .spawn()
            .unwrap();
        Self { child, manager }
    }

    fn receive(&self, timeout: Duration) -> Option<String> {
        let mut message = [0; 64];
        self.manager.set_read_timeout(Some(timeout)).unwrap();
        let length = self.manager.recv(&mut message).ok()?;
        Some(String::from_utf8_lossy(&message[..length]).into_owned())
    }

    fn expect(&self, expected: &str) {
        assert_eq!(self.receive(Duration::from_secs(120)).as_deref(), Some(expected));
    }

    fn stop(mut self) {
        Command::new("kill").args(["-TERM", &self.child.id().to_string()]).status().unwrap();
        self.expect("STOPPING=1");
        assert!(self.child.wait().unwrap().success());
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits for a line of the log that contains `text`, and returns the rest of that line.
async fn logged(log: &Path, text: &str) -> String {
    for _ in 0..2400 {
        let written = std::fs::read_to_string(log).unwrap();
        if let Some((rest, _)) = written.split_once(text).and_then(|(_, rest)| rest.split_once('\n')) {
            return rest.to_owned();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{} lacks {text:?}", log.display());
}

fn through_socket(directory: &Path) -> OptsBuilder {
    OptsBuilder::default().user(Some("root")).socket(directory.join("sql.sock").to_str())
}

#[tokio::test]
async fn a_ready_server_admits_root_only_through_its_socket() {
    let user = String::from_utf8(Command::new("id").arg("-un").output().unwrap().stdout).unwrap();
    for kind in ["", "--new-cluster --pd-port 0 --store-port 0"] {
        let directory = tempfile::tempdir().unwrap();
        let (directory, log) = (directory.path(), directory.path().join("log"));
        let arguments = format!(
            "serve --port 0 --status-port 0 --mysql-defaults --socket sql.sock --root-socket-user {user} {kind}"
        );
        let server = Service::start(directory, "log", &arguments);
        server.expect("READY=1");
        let mut root = Conn::new(through_socket(directory)).await.unwrap();
        root.query_drop("CREATE USER app IDENTIFIED BY 'secret'").await.unwrap();
        root.disconnect().await.unwrap();
        let port = logged(&log, " -P ").await.split(' ').next().unwrap().parse().unwrap();
        let tcp = OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(port).user(Some("root"));
        assert!(Conn::new(tcp.prefer_socket(false)).await.is_err());
        logged(&log, if kind.is_empty() { "root has no password" } else { "  join: " }).await;
        server.stop();
        assert!(!std::fs::read_to_string(log).unwrap().contains("is the password"));
    }
}

#[tokio::test]
async fn components_are_not_ready_while_they_wait_for_others() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let pd = Service::start(directory, "pd.log", "pd --data-dir pd --client-urls http://127.0.0.1:0");
    pd.expect("READY=1");
    let address = logged(&directory.join("pd.log"), " is ready: ").await;
    let sql = format!("sql --path {address} --host 127.0.0.1 -P 0 --status 0 --socket sql.sock");

    let sql = Service::start(directory, "sql.log", &sql);
    logged(&directory.join("sql.log"), "memory limit").await;
    assert_eq!(sql.receive(Duration::from_millis(500)), None, "there is no store yet");
    let store = format!(
        "store --data-dir store --pd-endpoints {address} --addr 127.0.0.1:0 --status-addr 127.0.0.1:0"
    );
    let store = Service::start(directory, "store.log", &store);
    store.expect("READY=1");
    sql.expect("READY=1");
    Conn::new(through_socket(directory)).await.unwrap().disconnect().await.unwrap();
    [sql, store, pd].into_iter().for_each(Service::stop);
}
