//! The options that load plugins.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use clap::Args;
use tidewater_session::extensions::{Service, async_trait};
use tidewater_session::{Database, Extensions};
use tidewater_types::SqlError;

#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(super) struct PluginOptions {
    /// Directory with the NAME.toml and NAME.wasm files of plugins.
    #[arg(long, value_name = "DIR")]
    plugin_dir: Option<PathBuf>,
    /// Plugins to load, each as NAME or NAME-VERSION. `audit` is built in.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    plugin_load: Vec<String>,
    /// File of the plugin `audit`. The default is `audit.log` in the log directory.
    #[arg(long, value_name = "FILE")]
    audit_log_file: Option<PathBuf>,
}

impl PluginOptions {
    pub(super) fn register(
        &self,
        extensions: &mut Extensions,
        log_directory: Option<&Path>,
    ) -> anyhow::Result<()> {
        let ids = self.plugin_load.iter().map(|id| id.trim()).filter(|id| !id.is_empty());
        let is_audit = |id: &str| id.strip_suffix("-1").unwrap_or(id) == tidewater_audit::NAME;
        ensure!(
            self.audit_log_file.is_none() || ids.clone().any(is_audit),
            "--audit-log-file needs --plugin-load audit"
        );
        for id in ids {
            if is_audit(id) {
                let path = self.audit_log_file.clone().or_else(|| Some(log_directory?.join("audit.log")));
                let path = path
                    .context("without a data directory, the audit log needs --audit-log-file or --log-dir")?;
                tidewater_audit::register(extensions, &path);
            } else {
                self.load(extensions, id).with_context(|| format!("cannot load plugin '{id}'"))?;
            }
        }
        extensions.add_service(Arc::new(self.clone()));
        Ok(())
    }

    #[cfg(feature = "wasm-plugins")]
    fn load(&self, extensions: &mut Extensions, id: &str) -> anyhow::Result<()> {
        let directory = self.plugin_dir.as_deref().context("--plugin-dir is not set")?;
        Ok(tidewater_plugin::load(extensions, directory, id)?)
    }

    #[cfg(not(feature = "wasm-plugins"))]
    fn load(&self, _: &mut Extensions, _: &str) -> anyhow::Result<()> {
        anyhow::bail!("this program was built without the feature wasm-plugins")
    }
}

/// Shows the options as system variables.
#[async_trait]
impl Service for PluginOptions {
    async fn start(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        db.set_variable_default("plugin_dir", &self.plugin_dir.clone().unwrap_or_default().to_string_lossy());
        db.set_variable_default("plugin_load", &self.plugin_load.join(","));
        Ok(())
    }
}
