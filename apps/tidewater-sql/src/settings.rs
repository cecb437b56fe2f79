//! The settings file of the SQL node; names are TiDB's where the meaning is.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tidewater_daemon::LogSettings;
use tidewater_rpc::{HttpsCertificate, Security, SecurityError};
use tidewater_server::TlsSettings;

/// All settings of the SQL node.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct Settings {
    /// Address to listen on.
    pub host: String,
    /// Port for MySQL clients; 0 takes a free one.
    pub port: u16,
    /// Addresses of the placement driver's members, separated by commas.
    pub path: String,
    /// Most clients at the same time.
    pub max_server_connections: usize,
    /// Whether each new table begins in a region of its own.
    pub split_table: bool,
    /// A cluster that this node is the first to use gets MySQL's defaults (collation, plugin of passwords) and a
    /// password for `root`.
    pub mysql_defaults: bool,
    /// The folder that statements may read files from and write them to; empty: any folder, `NULL`: none.
    pub secure_file_priv: String,
    /// The version reported to clients, such as `8.4.0`. If it is empty, `tidewater_mysql_version` decides.
    pub server_version: String,
    /// Logs.
    pub log: LogSettings,
    /// Status and metrics over HTTP.
    pub status: Status,
    /// TLS.
    pub security: SqlSecurity,
}

/// Status and metrics over HTTP.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct Status {
    /// Address to listen on; empty: the same as for clients.
    pub status_host: String,
    /// Port; 0 takes a free one.
    pub status_port: u16,
}

/// TLS: for clients (`ssl-*`), and between components (`cluster-ssl-*`).
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct SqlSecurity {
    /// PEM file with the certificate chain shown to clients; empty: the node makes one for itself.
    pub ssl_cert: PathBuf,
    /// PEM file with its private key.
    pub ssl_key: PathBuf,
    /// PEM file with the authorities that sign client certificates; empty: accounts that require one cannot log in.
    pub ssl_ca: PathBuf,
    /// PEM file with the authority of all components.
    pub cluster_ssl_ca: PathBuf,
    /// PEM file with this component's certificate chain.
    pub cluster_ssl_cert: PathBuf,
    /// PEM file with this component's private key.
    pub cluster_ssl_key: PathBuf,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            host: "127.0.0.1".to_owned(),
            port: 4000,
            path: "127.0.0.1:2379".to_owned(),
            max_server_connections: 4096,
            split_table: true,
            mysql_defaults: false,
            secure_file_priv: String::new(),
            server_version: String::new(),
            log: LogSettings::default(),
            status: Status::default(),
            security: SqlSecurity::default(),
        }
    }
}

impl Default for Status {
    fn default() -> Self {
        Self { status_host: String::new(), status_port: 10080 }
    }
}

impl Settings {
    pub(crate) fn pd_endpoints(&self) -> Vec<String> {
        self.path.split(',').map(|each| each.trim().to_owned()).collect()
    }

    pub(crate) fn sql_address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    pub(crate) fn status_host(&self) -> &str {
        if self.status.status_host.is_empty() { &self.host } else { &self.status.status_host }
    }

    pub(crate) fn status_address(&self) -> String {
        format!("{}:{}", self.status_host(), self.status.status_port)
    }
}

impl SqlSecurity {
    pub(crate) fn tls(&self) -> TlsSettings {
        match self.ssl_cert.as_os_str().is_empty() {
            true => TlsSettings::SelfSigned,
            false => TlsSettings::Files { certificate: self.ssl_cert.clone(), key: self.ssl_key.clone() },
        }
    }

    /// The certificate of the status port. The cluster's comes first, because other SQL nodes verify it.
    pub(crate) fn https(&self) -> Result<Option<HttpsCertificate>, SecurityError> {
        if self.cluster().is_enabled() {
            return HttpsCertificate::of_cluster(&self.cluster()).map(Some);
        }
        let is_given = !self.ssl_cert.as_os_str().is_empty() && !self.ssl_key.as_os_str().is_empty();
        is_given.then(|| HttpsCertificate::load(&self.ssl_cert, &self.ssl_key)).transpose()
    }

    pub(crate) fn client_ca(&self) -> Option<&Path> {
        Some(self.ssl_ca.as_path()).filter(|path| !path.as_os_str().is_empty())
    }

    /// TLS between components.
    pub fn cluster(&self) -> Security {
        Security {
            ca_path: self.cluster_ssl_ca.clone(),
            cert_path: self.cluster_ssl_cert.clone(),
            key_path: self.cluster_ssl_key.clone(),
        }
    }
}
