//! Whether an existing server can become the first node of a cluster.

use std::path::Path;

use anyhow::{Context, ensure};
use tidewater_pd_server::Settings as PdSettings;
use tidewater_pd_server::internal::survey;
use tidewater_proto::internal::ClusterVersion;
use tidewater_sql_server::internal::Founding;

use crate::cluster::verify_files;

/// Returns whether `data` holds a database. After a refusal, the server still starts as it did before.
pub async fn check(data: &Path, pd: &PdSettings) -> anyhow::Result<bool> {
    if verify_files(data)?.is_empty() && !pd.data_dir.exists() {
        return Ok(false);
    }
    let survey = survey(pd).await.with_context(|| format!("cannot read {}", pd.data_dir.display()))?;
    // The other processes have no certificate of the new authority, and may hold the majority of some data.
    let survey = survey.filter(|survey| survey.store_count <= 1).context(
        "other stores or PD members have joined this server, and --new-cluster would cut them off: keep starting it \
         with --cluster, or restore a backup into a new directory and convert that",
    )?;
    ensure!(
        survey.version >= ClusterVersion::V0_2,
        "--new-cluster requires cluster version {}, but the data in {} has {}: start the server without \
         --new-cluster and run ADMIN FINALIZE UPGRADE",
        ClusterVersion::V0_2,
        data.display(),
        survey.version
    );
    Ok(true)
}

/// Refuses to replace TLS files that the operator keeps under the names that a node uses.
pub fn check_tls_files(data: &Path, has_database: bool) -> anyhow::Result<()> {
    if Founding::pending(data, None)?.is_some() {
        return Ok(());
    }
    // A failed join leaves a key, but only in a directory without a database.
    for name in ["ca.pem", "node.pem"].into_iter().chain(has_database.then_some("node.key")) {
        let path = data.join("tls").join(name);
        ensure!(!path.exists(), "--new-cluster would replace {}; move the file elsewhere", path.display());
    }
    Ok(())
}
