//! Decides from the settings where and how to connect, and logs in.

use std::io::{self, IsTerminal};
use std::time::Duration;

use mysql_async::{ClientIdentity, Compression, OptsBuilder, SslOpts};
use tidewater_types::ErrorCode;
use tokio::runtime::Runtime;

use crate::ShellError;
use crate::client::Client;
use crate::editor::read_password;
use crate::options::{Settings, Source};

/// The largest packet of the protocol.
const PACKET_BYTES_MAX: u64 = 1 << 30;
const CONNECT_SECONDS_DEFAULT: u64 = 15;

#[derive(Clone)]
pub(crate) struct Login {
    pub driver: OptsBuilder,
    /// The host and port, or the socket.
    pub address: String,
    pub timeout: Duration,
    pub allows_plain_text: bool,
    pub sends_files: bool,
}

pub(crate) fn connect(runtime: &Runtime, settings: &Settings) -> Result<Client, ShellError> {
    let login = Login::new(settings)?;
    let setting = settings.get("password");
    let password = match setting {
        Some(setting) if setting.is_on && setting.value.is_none() => Some(read_password()?),
        _ => settings.text("password").map(str::to_owned),
    };
    let attempt = |password: Option<String>| {
        runtime
            .block_on(Client::connect(Login { driver: login.driver.clone().pass(password), ..login.clone() }))
    };
    let denied = ErrorCode::AccessDeniedError.number();
    let is_denied = |outcome: &Result<Client, ShellError>| match outcome {
        Err(ShellError::Server { code, .. }) => *code == denied,
        _ => false,
    };
    let mut outcome = attempt(password);
    // MYSQL_PWD may be meant for another server, and must not lock out an account that has no password.
    let is_foreign = setting.is_some_and(|setting| setting.source == Source::MysqlVariable)
        && !settings.is_on("mysql-defaults");
    if is_foreign && is_denied(&outcome) {
        outcome = attempt(None).or(outcome);
    }
    if (setting.is_none() || is_foreign) && is_denied(&outcome) && io::stdin().is_terminal() {
        outcome = attempt(Some(read_password()?));
    }
    if outcome.is_err() && settings.has_unused_mysql_settings {
        eprintln!(
            "Note: settings for mysql in ~/.my.cnf or the environment apply only with --mysql-defaults."
        );
    }
    outcome.map_err(|reason| ShellError::Connect { address: login.address.clone(), reason: reason.into() })
}

impl Login {
    pub fn new(settings: &Settings) -> Result<Self, ShellError> {
        let host = settings.text("host").filter(|host| !host.is_empty()).unwrap_or("127.0.0.1");
        let port = settings.number("port").map_or(4000, |port| port as u16);
        let (socket, mode) = (socket(settings)?, ssl_mode(settings));
        let packet_bytes = settings.number("max-allowed-packet").unwrap_or(PACKET_BYTES_MAX);
        let driver = OptsBuilder::default()
            .ip_or_hostname(host)
            .tcp_port(port)
            .socket(socket)
            .prefer_socket(false)
            .user(Some(settings.text("user").unwrap_or("root")))
            .db_name(settings.text("database").filter(|name| !name.is_empty()))
            .max_allowed_packet(Some(packet_bytes.min(PACKET_BYTES_MAX) as usize))
            .compression(settings.is_on("compress").then(Compression::fast))
            .enable_cleartext_plugin(settings.is_on("enable-cleartext-plugin"))
            .init(first_statements(settings)?)
            .ssl_opts(if socket.is_some() { None } else { tls(settings, mode)? });
        Ok(Self {
            driver,
            address: socket.map_or_else(|| format!("{host}:{port}"), str::to_owned),
            timeout: match settings.number("connect-timeout").unwrap_or(CONNECT_SECONDS_DEFAULT) {
                0 => Duration::MAX,
                seconds => Duration::from_secs(seconds),
            },
            allows_plain_text: mode == "preferred",
            sends_files: settings.switch("local-infile") != Some(false),
        })
    }
}

/// As in `mysql`, the socket is for the host `localhost`. Unlike there, a port or a socket also decides if its source
/// has the higher priority, so that a file cannot divert `-P` or `-S`.
fn socket(settings: &Settings) -> Result<Option<&str>, ShellError> {
    let source = |name: &str| settings.get(name).map(|setting| setting.source);
    let is_local = matches!(settings.text("host"), None | Some("" | "localhost"));
    let is_chosen = (is_local || source("socket") > source("host")) && source("socket") >= source("port");
    let tls = ["ssl-mode", "ssl", "ssl-ca", "ssl-cert"].into_iter().filter_map(source).max();
    let needs_tls =
        !matches!(ssl_mode(settings), "disabled" | "preferred") || settings.get("ssl-cert").is_some();
    let wants_tls = needs_tls && tls >= Some(Source::Url);
    match (settings.text("protocol"), settings.text("socket")) {
        (Some("tcp"), _) | (None, None) => Ok(None),
        (Some(_), None) => Err(usage("--protocol socket requires --socket")),
        (None, _) if !is_chosen || (wants_tls && source("socket") < Some(Source::Url)) => Ok(None),
        _ if wants_tls => Err(usage("TLS is not available on a Unix socket")),
        (_, path) => Ok(path),
    }
}

fn ssl_mode(settings: &Settings) -> &str {
    match (settings.last_of(&["ssl-mode", "ssl"]), settings.get("ssl-ca")) {
        (Some(setting), _) if setting.name == "ssl-mode" => setting.value.as_deref().unwrap_or_default(),
        (Some(setting), _) if !setting.is_on => "disabled",
        (_, Some(_)) => "verify-identity",
        (Some(_), None) => "required",
        (None, None) => "preferred",
    }
}

/// The driver cannot verify a certificate without its name, so `verify-ca` is as strict as `verify-identity`.
fn tls(settings: &Settings, mode: &str) -> Result<Option<SslOpts>, ShellError> {
    let verifies = mode.starts_with("verify");
    let mode_source = settings.last_of(&["ssl-mode", "ssl"]).map(|setting| setting.source);
    let contradicts =
        |name: &str| settings.get(name).is_some_and(|setting| Some(setting.source) >= mode_source);
    if !verifies && contradicts("ssl-ca") {
        return Err(usage("--ssl-ca requires --ssl-mode verify-ca or verify-identity"));
    }
    if mode == "disabled" {
        return if contradicts("ssl-cert") {
            Err(usage("--ssl-cert conflicts with --ssl-mode disabled"))
        } else {
            Ok(None)
        };
    }
    let read =
        |path: &str| std::fs::read(path).map_err(|error| usage(&format!("cannot read {path}: {error}")));
    let mut tls = SslOpts::default()
        .with_danger_accept_invalid_certs(!verifies)
        .with_danger_tls_hostname_override(settings.text("tls-sni-servername").map(str::to_owned));
    if let Some(authorities) = settings.text("ssl-ca").filter(|_| verifies) {
        tls = tls.with_root_certs(vec![read(authorities)?.into()]).with_disable_built_in_roots(true);
    }
    let identity = match (settings.text("ssl-cert"), settings.text("ssl-key")) {
        (Some(certificate), Some(key)) => {
            Some(ClientIdentity::new(read(certificate)?.into(), read(key)?.into()))
        }
        (None, None) => None,
        _ => return Err(usage("--ssl-cert and --ssl-key require each other")),
    };
    Ok(Some(tls.with_client_identity(identity)))
}

fn first_statements(settings: &Settings) -> Result<Vec<String>, ShellError> {
    let mut statements = Vec::new();
    // The driver asks for utf8mb4_general_ci, but `mysql` uses the default collation of the character set.
    let default = settings.is_on("mysql-defaults").then_some("utf8mb4");
    if let Some(name) = settings.text("default-character-set").filter(|name| *name != "auto").or(default) {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(usage(&format!("{name:?} is not a character set")));
        }
        statements.push(format!("SET NAMES '{name}'"));
    }
    if settings.is_on("safe-updates") {
        statements.push(format!(
            "SET sql_safe_updates = 1, sql_select_limit = {}, max_join_size = {}",
            settings.number("select-limit").unwrap_or(1000),
            settings.number("max-join-size").unwrap_or(1_000_000)
        ));
    }
    statements.extend(settings.text("init-command").map(str::to_owned));
    Ok(statements)
}

fn usage(message: &str) -> ShellError {
    ShellError::Usage(message.to_owned())
}
