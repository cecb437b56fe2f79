//! Assembles the optional features of every process that serves MySQL clients.

mod binlog;
mod plugins;

use std::path::Path;

use clap::Args;
use tidewater_replica::OnStart;
use tidewater_session::Extensions;

/// The options of those features.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct ExtensionOptions {
    /// Security Enhanced Mode: keep the host's files, logs and settings from accounts that only have SUPER.
    #[arg(long)]
    pub(crate) enable_sem: bool,
    /// Stop all replication channels at startup, until START REPLICA.
    #[arg(long, alias = "skip-slave-start")]
    skip_replica_start: bool,
    #[command(flatten)]
    binlog: binlog::BinlogOptions,
    #[command(flatten)]
    plugins: plugins::PluginOptions,
}

impl ExtensionOptions {
    /// Also runs to validate the options, so it must not create files or threads. That is for `Service::start`.
    pub(crate) fn assemble(&self, log_directory: Option<&Path>) -> anyhow::Result<Extensions> {
        let mut extensions = Extensions::default();
        extensions.add_service(std::sync::Arc::new(self.binlog.clone()));
        let on_start = if self.skip_replica_start { OnStart::Stop } else { OnStart::Resume };
        tidewater_replica::register(&mut extensions, on_start);
        tidewater_archive::register(&mut extensions);
        self.plugins.register(&mut extensions, log_directory)?;
        tidewater_files::register(&mut extensions);
        tidewater_import::register(&mut extensions);
        if self.enable_sem {
            extensions.enhance_security();
        }
        extensions.check()?;
        Ok(extensions)
    }
}
