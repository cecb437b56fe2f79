//! The command line. Names follow the `mysql` client.

use std::path::PathBuf;

use clap::{ArgAction, Args, Parser, ValueEnum};
use mysql_async::{ClientIdentity, OptsBuilder, SslOpts};

use crate::ShellError;

/// The largest packet of the protocol.
const PACKET_BYTES_MAX: usize = 1 << 30;

/// Run SQL interactively or from a script.
#[derive(Parser)]
#[command(disable_help_flag = true)]
pub struct Options {
    /// Database to use.
    #[arg(conflicts_with = "database_option")]
    pub(crate) database: Option<String>,
    #[command(flatten)]
    pub(crate) connection: Connection,
    /// Run these statements and exit.
    #[arg(long, short = 'e', value_name = "SQL", allow_hyphen_values = true)]
    pub(crate) execute: Option<String>,
    /// Continue a script after an error.
    #[arg(long, short = 'f')]
    pub(crate) force: bool,
    /// Print tab-separated values; the default unless the output is a terminal.
    #[arg(long, short = 'B', conflicts_with = "table")]
    pub(crate) batch: bool,
    /// Print tables.
    #[arg(long, short = 't')]
    pub(crate) table: bool,
    /// Omit the column names.
    #[arg(long, short = 'N')]
    pub(crate) skip_column_names: bool,
}

#[derive(Args)]
pub(crate) struct Connection {
    /// Database to use.
    #[arg(long = "database", short = 'D', value_name = "NAME")]
    database_option: Option<String>,
    /// Host of the server.
    #[arg(long, short = 'h', default_value = "127.0.0.1")]
    host: String,
    /// Port of the server.
    #[arg(long, short = 'P', default_value_t = 4000)]
    port: u16,
    /// Connect through this Unix socket.
    #[arg(long, short = 'S', value_name = "FILE")]
    #[arg(conflicts_with_all = ["host", "port", "ssl_mode", "ssl_ca", "ssl_cert"])]
    socket: Option<String>,
    /// User name.
    #[arg(long, short = 'u', default_value = "root")]
    user: String,
    /// Ask for the password. --password=TEXT or TIDEWATER_PASSWORD sets it without asking.
    #[arg(long, short = 'p', require_equals = true)]
    pub(crate) password: Option<Option<String>>,
    /// Use of TLS. The default is preferred, or verify-identity with --ssl-ca.
    #[arg(long, value_name = "MODE", ignore_case = true)]
    ssl_mode: Option<SslMode>,
    /// PEM file with the authorities that sign the server's certificate.
    #[arg(long, value_name = "FILE")]
    ssl_ca: Option<PathBuf>,
    /// PEM file with a client certificate.
    #[arg(long, value_name = "FILE", requires = "ssl_key")]
    ssl_cert: Option<PathBuf>,
    /// PEM file with the private key of --ssl-cert.
    #[arg(long, value_name = "FILE", requires = "ssl_cert")]
    ssl_key: Option<PathBuf>,
    /// Print help.
    #[arg(long, short = '?', action = ArgAction::HelpShort)]
    help: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SslMode {
    Disabled,
    Preferred,
    Required,
    #[value(alias = "verify_identity")]
    VerifyIdentity,
}

impl Connection {
    pub(crate) fn address(&self) -> String {
        self.socket.clone().unwrap_or_else(|| format!("{}:{}", self.host, self.port))
    }

    pub(crate) fn ssl_mode(&self) -> SslMode {
        self.ssl_mode.unwrap_or(match (&self.socket, &self.ssl_ca) {
            (Some(_), _) => SslMode::Disabled,
            (None, Some(_)) => SslMode::VerifyIdentity,
            (None, None) => SslMode::Preferred,
        })
    }

    pub(crate) fn driver_options(&self, database: Option<&String>) -> Result<OptsBuilder, ShellError> {
        Ok(OptsBuilder::default()
            .ip_or_hostname(&self.host)
            .tcp_port(self.port)
            .socket(self.socket.as_ref())
            .prefer_socket(false)
            .user(Some(&self.user))
            .db_name(database.or(self.database_option.as_ref()))
            .max_allowed_packet(Some(PACKET_BYTES_MAX))
            .ssl_opts(self.tls()?))
    }

    fn tls(&self) -> Result<Option<SslOpts>, ShellError> {
        let mode = self.ssl_mode();
        if self.ssl_ca.is_some() && mode != SslMode::VerifyIdentity {
            return Err(ShellError::Usage("--ssl-ca requires --ssl-mode verify-identity".to_owned()));
        }
        if self.ssl_cert.is_some() && mode == SslMode::Disabled {
            return Err(ShellError::Usage("--ssl-cert conflicts with --ssl-mode disabled".to_owned()));
        }
        let read = |path: &PathBuf| {
            std::fs::read(path)
                .map_err(|error| ShellError::Usage(format!("cannot read {}: {error}", path.display())))
        };
        let mut tls = SslOpts::default().with_danger_accept_invalid_certs(mode != SslMode::VerifyIdentity);
        if let Some(authorities) = &self.ssl_ca {
            tls = tls.with_root_certs(vec![read(authorities)?.into()]).with_disable_built_in_roots(true);
        }
        if let (Some(certificate), Some(key)) = (&self.ssl_cert, &self.ssl_key) {
            tls = tls.with_client_identity(Some(ClientIdentity::new(
                read(certificate)?.into(),
                read(key)?.into(),
            )));
        }
        Ok((mode != SslMode::Disabled).then_some(tls))
    }
}
