//! The command-line options for TLS within a cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use tidewater_trust::internal::Certificate;

use super::{Identity, Security, SecurityError, files};

/// TLS between the parts of a cluster; the three files that each of them has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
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

/// The TLS options of a cluster's servers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct ClusterTlsOptions {
    #[command(flatten)]
    files: ClusterTls,
    /// Accept only certificates with these common names from other parts of the cluster and from tools. Without it,
    /// every certificate of the authority has full access to the data.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    cert_allowed_cn: Vec<String>,
}

impl ClusterTlsOptions {
    /// Whether any of the options was given.
    pub fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Replaces the paths of `security` by those given, loads the files, and restricts the names of peers.
    pub fn apply(&self, security: &mut Security) -> Result<(), SecurityError> {
        if self.files.cacert.is_some() {
            *security = self.files.clone().into();
        }
        if !self.cert_allowed_cn.is_empty() {
            Identity::of(security)?.permit_names(self.cert_allowed_cn.clone());
        }
        security.identity().map(drop)
    }
}

/// Warns if the certificates of SQL accounts, which the authorities in `client_ca` sign, also give access to the
/// cluster. This is not an error, because earlier releases accepted it.
pub fn check_client_authority(security: &Security, client_ca: &Path) -> Result<(), SecurityError> {
    if security.identity()?.is_none_or(|identity| identity.has_permitted_names()) {
        return Ok(());
    }
    let public_keys = |path: &Path| -> Result<Vec<Vec<u8>>, SecurityError> {
        let all = files::certificates(path)?;
        Ok(all
            .iter()
            .filter_map(|der| Some(Certificate::from_der(der).ok()?.public_key().to_vec()))
            .collect())
    };
    let cluster = public_keys(&security.ca_path)?;
    if public_keys(client_ca)?.iter().any(|key| cluster.contains(key)) {
        tracing::warn!(
            client_ca = %client_ca.display(),
            cluster_ca = %security.ca_path.display(),
            "SQL accounts and the cluster share a certificate authority, so the certificate of any account gives full \
             access to all data; use separate authorities, or set --cert-allowed-cn on every server of the cluster"
        );
    }
    Ok(())
}
