//! `tidewater shell`, `serve --socket`, `serve --config` and `tidewater demo`.

use std::io::{BufReader, Read, Write};
use std::process::{Command, Stdio};

use crate::refusals::refused_with;
use crate::server_process::ServerProcess;

/// Pipes a script into the shell. Returns its output, or its output and errors if it failed.
fn shell(arguments: &[&str], script: impl AsRef<[u8]>) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    command
        .args(["shell", "-N"])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // A shell that cannot connect does not read.
    let _ = child.stdin.take().unwrap().write_all(script.as_ref());
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[test]
fn scripts_run_until_the_first_error() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let login = ["-P", &server.port.to_string(), "test"];
    let script = "\u{feff}DELIMITER //\r\n\
        CREATE PROCEDURE p() BEGIN SELECT 'a;', NULL; SELECT 2; SELECT * FROM absent; END//\n\
                  DELIMITER ;\nCALL p();\nSELECT 3";
    let output = shell(&login, script).unwrap_err();
    assert!(output.starts_with("a;\tNULL\n2\ntidewater: line 4: ERROR 1146"), "{output}");
    assert!(
        shell(&[&login[..], &["--force"]].concat(), "nonsense; SELECT 3").unwrap_err().starts_with("3\n")
    );
    assert_eq!(shell(&login, b"SELECT HEX(_binary '\xff;\\'')").unwrap(), "FF3B27\n");
    assert_eq!(
        shell(&login, "SET sql_mode = NO_BACKSLASH_ESCAPES; SELECT HEX('\\'); SELECT 1").unwrap(),
        "5C\n1\n"
    );
    assert!(shell(&login, "SHOW STATUS LIKE 'Ssl_version'").unwrap().contains("TLS"));
    assert!(
        shell(&[&login[..], &["--ssl-mode=verify-identity"]].concat(), "")
            .unwrap_err()
            .contains("certificate")
    );

    let file = folder.path().join("numbers");
    std::fs::write(&file, "1\n2\n").unwrap();
    let load = format!(
        "SET GLOBAL local_infile = ON; CREATE TABLE t (n INT); \
         LOAD DATA LOCAL INFILE {file:?} INTO TABLE t; SELECT SUM(n) FROM t"
    );
    assert_eq!(shell(&login, load).unwrap(), "3\n");
}

#[test]
fn a_configured_socket_is_secure_and_survives_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let [socket, config] =
        ["mysql.sock", "server.toml"].map(|name| format!("{}/{name}", folder.path().display()));
    std::fs::write(&config, format!("socket = '{socket}'\nmax-connections = 7\nserver-version = '8.4.1'"))
        .unwrap();
    let start = || {
        ServerProcess::start_with(&folder.path().join("data"), &["--config", &config, "--max-connections=9"])
    };
    start().kill();
    let mut server = start();
    let other =
        |path| refused_with(&["serve", "--in-memory", "--port=0", "--status-port=0", "--socket", path]);
    assert!(other(&socket).contains("in use") && other(&config).contains("not a socket"));

    let setup = "CREATE USER u@localhost IDENTIFIED WITH caching_sha2_password BY 'secret'; \
        SET GLOBAL require_secure_transport = ON";
    shell(&["-P", &server.port.to_string()], setup).unwrap();
    let query = |password| {
        shell(
            &["-S", &socket, "-uu", password],
            "SELECT USER(), @@socket, @@max_connections, LEFT(@@version, 5)",
        )
    };
    assert!(query("--password=wrong").unwrap_err().contains("1045"));
    assert_eq!(query("--password=secret").unwrap(), format!("u@localhost\t{socket}\t9\t8.4.1\n"));
    assert!(server.stop());
    assert!(!std::fs::exists(socket).unwrap());
}

#[tokio::test]
async fn the_demo_takes_orders_and_removes_its_data() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    let mut demo = ServerProcess::spawn(command.env("TMPDIR", folder.path()).args([
        "demo",
        "--orders=100",
        "--port=0",
        "--status-port=0",
    ]));
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(90);
    let query = "SELECT COUNT(*) > 100 FROM orders JOIN order_items ON id = order_id";
    while shell(&["-P", &demo.port.to_string(), "shop"], query).as_deref() != Ok("1\n") {
        assert!(tokio::time::Instant::now() < deadline, "no order arrived");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    // A view does not pay off with so few orders.
    let script =
        format!("SET tidewater_materialized_view_rewrite = FORCE;\n{}", tidewater_demo::internal::TOUR);
    let tour = shell(&["-P", &demo.port.to_string(), "shop"], script).unwrap();
    assert!(tour.contains("table:sales") && tour.contains("orders\tsame\t0\t0\t10\n"), "{tour}");
    // The clone warns that it omits the view.
    assert!(tour.contains("\n500\nNote: 1 warning"), "{tour}");
    assert!(demo.stop());
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_terminal_has_completion_cancellation_and_a_history_without_passwords() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let (port, history) = (server.port.to_string(), folder.path().join("history"));
    shell(&["-P", &port], "CREATE TABLE test.harbors (n INT); INSERT INTO test.harbors VALUES (42)").unwrap();
    // util-linux's `script` provides the terminal.
    let program = format!("exec '{}' shell -P {port} test", env!("CARGO_BIN_EXE_tidewater"));
    let mut command = Command::new("timeout");
    command.args(["90", "script", "-qec", &program, "/dev/null"]).env("TIDEWATER_HISTORY", &history);
    let mut terminal = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut screen = BufReader::new(terminal.stdout.take().unwrap()).bytes();
    let mut type_until = |keys: &str, texts: &[&str]| {
        terminal.stdin.as_ref().unwrap().write_all(keys.as_bytes()).unwrap();
        let mut seen = String::new();
        for text in texts {
            while !seen.ends_with(text) {
                seen.push(screen.next().unwrap_or_else(|| panic!("no {text:?} in {seen:?}")).unwrap().into());
            }
        }
    };
    type_until("", &["test> "]);
    type_until("SEL\t * FROM harb\t;\r", &["| 42 |", "test> "]);
    type_until("CREATE USER u IDENTIFIED BY\r", &["-> "]);
    type_until("'secret';\r", &["Query OK", "test> "]);
    type_until("DO SLEEP(600);\r", &["\n"]);
    let running = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'DO SLEEP%'";
    assert!((0..1000).any(|_| shell(&["-P", &port], running).unwrap() == "1\n"));
    type_until("\x03", &["Canceling", "test> "]);
    type_until("\x04", &[]);
    assert!(terminal.wait().unwrap().success());
    let entries = std::fs::read_to_string(history).unwrap();
    assert_eq!(entries.split_once('\n').unwrap().1, "\"SELECT * FROM harbors;\"\n\"DO SLEEP(600);\"\n");
}

#[test]
fn formats_option_files_and_the_terminal_pass_the_checks_in_python() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/shell.py");
    let arguments = [script, env!("CARGO_BIN_EXE_tidewater"), &server.port.to_string()];
    let output = Command::new("python3").args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn every_function_of_the_reference_is_completed() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/functions.md");
    let page = std::fs::read_to_string(page).unwrap();
    let known = Vec::from_iter(tidewater_shell::internal::FUNCTIONS.split_whitespace());
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    for name in rows.flat_map(|row| row.split('`').skip(1).step_by(2)) {
        assert!(known.contains(&name), "add {name} to crates/shell/src/functions.txt");
    }
}
