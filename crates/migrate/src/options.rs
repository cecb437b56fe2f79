//! The command line.

use clap::Args;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use tidewater_binlog_client::{ConnectOptions, TlsMode};

use crate::error::{MigrateError, Result, refuse};

const URL_FORM: &str = "expected mysql://USER[:PASSWORD]@HOST[:PORT][/DATABASE][?ssl-mode=MODE&ssl-ca=FILE]";

/// The options of `tidewater migrate`.
#[derive(Args, Clone)]
pub struct Options {
    /// The source, as `mysql://USER:PASSWORD@HOST:PORT/DATABASE`. The target must also reach it at this address.
    #[arg(long, value_name = "URL", env = "TIDEWATER_MIGRATE_FROM", hide_env_values = true)]
    from: String,
    /// The running Tidewater server.
    #[arg(long, value_name = "URL", env = "TIDEWATER_MIGRATE_TO", hide_env_values = true)]
    #[arg(default_value = "mysql://root@127.0.0.1:4000")]
    to: String,
    /// The databases to move. The default is the one in --from, or else all.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    databases: Vec<String>,
    /// Tables, views and stored programs to leave out.
    #[arg(long, value_name = "DATABASE.NAME,...", value_delimiter = ',')]
    exclude: Vec<String>,
    /// Do not copy or replicate accounts.
    #[arg(long)]
    no_accounts: bool,
    /// Connections to each server for copying and comparing.
    #[arg(long, value_name = "COUNT", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    threads: u8,
    /// Only report incompatibilities.
    #[arg(long, conflicts_with_all = ["restart", "switch"])]
    pub(crate) check: bool,
    /// Drop what an unfinished migration has copied, and begin again.
    #[arg(long, conflicts_with = "switch")]
    pub(crate) restart: bool,
    /// After writes to the source have stopped: apply the rest, compare again, end replication and enable events.
    #[arg(long)]
    pub(crate) switch: bool,
    /// With --switch: rely on the last comparison of the rows. A later write to the target is then not found.
    #[arg(long, requires = "switch")]
    pub(crate) no_row_comparison: bool,
    /// Allow a difference in a variable, USER@HOST, DATABASE, DATABASE.OBJECT or DATABASE.TABLE.COLUMN.
    #[arg(long, value_name = "NAME")]
    accept: Vec<String>,
    /// Let the source replicate from the target at this URL: as a test, and for good after --switch.
    #[arg(long, value_name = "URL", env = "TIDEWATER_MIGRATE_WAY_BACK", hide_env_values = true)]
    way_back: Option<String>,
    #[command(flatten)]
    pub(crate) rehearsal: crate::rehearse::RehearsalOptions,
}

/// The validated options.
pub(crate) struct Plan {
    pub(crate) source: ConnectOptions,
    pub(crate) target: ConnectOptions,
    pub(crate) scope: Scope,
    pub(crate) threads: usize,
    /// The subjects in which the servers may differ.
    pub(crate) accepted: Vec<String>,
    /// How the source reaches the target.
    pub(crate) way_back: Option<ConnectOptions>,
}

/// What is moved. A migration can be resumed only with the same scope.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Scope {
    pub(crate) address: String,
    /// Empty for all.
    pub(crate) databases: Vec<String>,
    pub(crate) excluded: Vec<(String, String)>,
    pub(crate) has_accounts: bool,
}

impl Options {
    pub(crate) fn plan(&self) -> Result<Plan> {
        let parse = |option, url, port| {
            parse_url(url, port)
                .map_err(|reason| MigrateError::Refused(format!("invalid {option}: {reason}")))
        };
        let (source, database) = parse("--from", &self.from, 3306)?;
        let (target, renamed) = parse("--to", &self.to, 4000)?;
        if renamed.is_some() && renamed != database {
            return refuse("invalid --to: databases keep their names, so the URL cannot name another");
        }
        let split =
            |name: &String| name.split_once('.').map(|(database, name)| (database.into(), name.into()));
        let Some(excluded) = self.exclude.iter().map(split).collect::<Option<Vec<_>>>() else {
            return refuse("invalid --exclude: expected DATABASE.NAME");
        };
        let mut databases: Vec<String> = self.databases.iter().cloned().chain(database).collect();
        databases.sort();
        databases.dedup();
        let address = format!("{}:{}", source.host, source.port);
        let scope = Scope { address, databases, excluded, has_accounts: !self.no_accounts };
        let way_back = match self.way_back.as_ref().map(|url| parse("--way-back", url, 4000)).transpose()? {
            Some((_, Some(_))) => return refuse("invalid --way-back: the URL cannot name a database"),
            login => login.map(|(login, _)| login),
        };
        Ok(Plan {
            source,
            target,
            scope,
            threads: self.threads.into(),
            accepted: self.accept.clone(),
            way_back,
        })
    }
}

impl Scope {
    pub(crate) fn excludes(&self, database: &str, name: &str) -> bool {
        self.excluded.iter().any(|excluded| excluded.0 == database && excluded.1 == name)
    }
}

/// Returns the connection and the database. Errors do not quote the URL, which may contain a password.
fn parse_url(url: &str, default_port: u16) -> Result<(ConnectOptions, Option<String>), &'static str> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let rest = url.strip_prefix("mysql://").or_else(|| url.strip_prefix("mariadb://")).ok_or(URL_FORM)?;
    let (account, rest) = rest.rsplit_once('@').ok_or(URL_FORM)?;
    let (user, password) = account.split_once(':').unwrap_or((account, ""));
    let (rest, parameters) = rest.split_once('?').unwrap_or((rest, ""));
    let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
        Some((host, port)) => (host, port.parse().map_err(|_| "the port must be a number up to 65535")?),
        None => (address, default_port),
    };
    if host.is_empty() || user.is_empty() {
        return Err(URL_FORM);
    }
    let (mut options, mut mode) = (ConnectOptions::default(), "preferred".to_owned());
    (options.host, options.port) = (host.trim_matches(['[', ']']).to_owned(), port);
    (options.user, options.password) = (decode(user), decode(password));
    for parameter in parameters.split_terminator('&') {
        match parameter.split_once('=') {
            Some(("ssl-mode", value)) => mode = value.to_lowercase().replace('_', "-"),
            Some(("ssl-ca", path)) => options.tls.ca = decode(path),
            Some(("ssl-cert", path)) => options.tls.certificate = decode(path),
            Some(("ssl-key", path)) => options.tls.key = decode(path),
            _ => return Err("the parameters are ssl-mode, ssl-ca, ssl-cert and ssl-key"),
        }
    }
    options.tls.verifies_host = mode == "verify-identity";
    options.tls.mode = match mode.as_str() {
        "disabled" => TlsMode::Disabled,
        "preferred" => TlsMode::Preferred,
        "verify-ca" | "verify-identity" if options.tls.ca.is_empty() => {
            return Err("this ssl-mode needs ssl-ca");
        }
        "required" | "verify-ca" | "verify-identity" => TlsMode::Required,
        _ => return Err("ssl-mode must be disabled, preferred, required, verify-ca or verify-identity"),
    };
    Ok((options, Some(decode(database)).filter(|database| !database.is_empty())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_contain_delimiters() {
        let (options, database) =
            parse_url("mysql://ann:p@:/%25?@[::1]/shop?ssl-mode=REQUIRED", 3306).unwrap();
        assert_eq!((options.host.as_str(), options.port, options.password.as_str()), ("::1", 3306, "p@:/%?"));
        assert_eq!((options.tls.mode, database.as_deref()), (TlsMode::Required, Some("shop")));
    }

    #[test]
    fn invalid_urls_are_refused() {
        for rest in
            ["host", "a@", "a@host:70000", "a@host?ssl=1", "a@host?ssl-mode=verify-ca", "a@host?ssl-mode=x"]
        {
            assert!(parse_url(&format!("mysql://{rest}"), 3306).is_err(), "{rest}");
        }
    }
}
