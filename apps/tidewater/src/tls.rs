//! Certificates on the command line: for MySQL clients, and between the parts of a cluster.

use std::path::PathBuf;

use clap::Args;
use tidewater_rpc::Security;

/// TLS for MySQL clients.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct SqlTls {
    /// PEM file with the certificate chain shown to MySQL clients; without it the server creates a self-signed one.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// PEM file with the private key of --tls-cert.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    /// PEM file with the authorities that sign the certificates of MySQL clients. Without it, accounts with REQUIRE
    /// X509, SUBJECT, ISSUER or CIPHER cannot log in.
    #[arg(long, value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
}

/// TLS between the parts of a cluster; the three files that each of them has.
#[derive(Debug, Clone, Default, Args)]
pub struct ClusterTls {
    /// PEM file with the authority that signs the certificates of all parts of the cluster.
    #[arg(long, value_name = "FILE", requires_all = ["cert", "cert_key"])]
    cacert: Option<PathBuf>,
    /// PEM file with a certificate of that authority for this program.
    #[arg(long, value_name = "FILE", requires = "cacert")]
    cert: Option<PathBuf>,
    /// PEM file with the certificate's private key.
    #[arg(long, alias = "key", value_name = "FILE", requires = "cacert")]
    cert_key: Option<PathBuf>,
}

impl From<ClusterTls> for Security {
    fn from(files: ClusterTls) -> Self {
        Self {
            ca_path: files.cacert.unwrap_or_default(),
            cert_path: files.cert.unwrap_or_default(),
            key_path: files.cert_key.unwrap_or_default(),
        }
    }
}
