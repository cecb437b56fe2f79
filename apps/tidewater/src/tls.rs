//! Certificates on the command line: for MySQL clients, and between the parts of a cluster.

use std::path::PathBuf;

use clap::Args;
pub use tidewater_rpc::internal::ClusterTls;

/// TLS for MySQL clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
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
