//! Whether an existing server can become the first node of a cluster.

use std::path::Path;

use anyhow::{Context, ensure};
use tidewater_pd_server::Settings as PdSettings;
use tidewater_pd_server::internal::survey;
use tidewater_proto::internal::ClusterVersion;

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
