//! The options that enable and disable the binary log.

use std::sync::Arc;

use async_trait::async_trait;
use clap::Args;
use tidewater_session::{Database, extensions::Service};
use tidewater_types::SqlError;

#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(super) struct BinlogOptions {
    /// Write a MySQL binary log. It stays enabled, on all nodes and across restarts, until --skip-log-bin.
    #[arg(long)]
    log_bin: bool,
    /// Stop writing the binary log on all nodes, and delete it.
    #[arg(long, conflicts_with = "log_bin")]
    skip_log_bin: bool,
    /// Set the global variable server_id, which must differ from that of every replica and source.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(1..))]
    server_id: Option<u32>,
}

#[async_trait]
impl Service for BinlogOptions {
    async fn start(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        if let Some(id) = self.server_id.filter(|id| db.global_variable("server_id") != Some(id.to_string()))
        {
            db.services().system_sql()?.execute(&format!("SET GLOBAL server_id = {id}"), &[]).await?;
        }
        if self.log_bin {
            db.binlog().enable().await?;
        } else if self.skip_log_bin {
            db.binlog().disable().await?;
        }
        Ok(())
    }
}
