//! Looks at the disk, and what follows from it.

use std::sync::Weak;

use tidewater_proto::internal::command::Mutation;
use tidewater_proto::{errorpb, kvrpcpb};

use super::Node;
use crate::{
    EngineError,
    health::{DiskWatch, LOOK_INTERVAL},
    region::RegionError,
};

/// A write with more keys or bytes is large.
const BULK_KEYS: usize = 1000;
const BULK_BYTES: usize = 512 << 10;

/// Watches free space and engine failures until the node is gone.
pub(super) async fn watch_space(node: Weak<Node>, watched: DiskWatch) {
    loop {
        let disk = watched.disk.clone();
        let Some(engine) = node.upgrade().map(|node| node.scheduler.engine.clone()) else { return };
        // A look may hang as long as the device does.
        let look = tokio::task::spawn_blocking(move || (disk.space(), engine.write_error()));
        let (space, write_error) = look.await.unwrap_or_default();
        let Some(node) = node.upgrade() else { return };
        // Other errors may pass, such as a stall or a flush that ran out of space.
        if let Some(error @ (EngineError::Corrupt { .. } | EngineError::ReadOnly { .. })) = write_error {
            node.scheduler.replication.stop_writes(&error);
        }
        if let Err(EngineError::ReadOnly { reason }) = node.scheduler.replication.check_writable() {
            node.health.note_failure(reason);
        }
        if let Some(space) = space
            && node.health.note_space(space, watched.reserve_bytes)
        {
            let (available, reserve) = (space.available, watched.reserve_bytes);
            match (node.health.is_full(), node.health.is_exhausted()) {
                (_, true) => {
                    tracing::error!(available, reserve, "disk full: rejecting writes")
                }
                (true, false) => {
                    tracing::error!(available, reserve, "disk nearly full: rejecting writes that add data")
                }
                (false, false) => {
                    tracing::info!(available, "disk space is available again: accepting writes")
                }
            }
        }
        drop(node);
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

impl Node {
    /// Returns why the store cannot serve every request: a failed or stalled write, damaged data, a full disk, or a
    /// failed task. In a cluster, also the loss of PD or of a region's majority, and the removal of the store.
    pub async fn check_health(&self) -> Result<(), String> {
        self.check_own_health().await?;
        if self.replicas.is_some() { self.health.check_cluster() } else { Ok(()) }
    }

    /// The part of the health check that does not depend on other processes.
    #[doc(hidden)]
    pub async fn check_own_health(&self) -> Result<(), String> {
        if self.tasks.has_panicked() {
            return Err("a background task has panicked; restart the store".to_owned());
        }
        if let Some(reason) = self.health.failure_reason() {
            return Err(format!("the store rejects writes until it is restarted: {reason}"));
        }
        self.scheduler.replication.check_writable().map_err(|error| error.to_string())?;
        let engine = self.scheduler.engine.clone();
        let probe = tokio::task::spawn_blocking(move || (engine.write_error(), engine.damaged_files()));
        let (write_error, damaged_files) = probe.await.map_err(|error| error.to_string())?;
        if let Some(error) = write_error {
            return Err(error.to_string());
        }
        if let Some(file) = damaged_files.first() {
            return Err(format!("{} is damaged; stop the server and run `tidewater check`", file.display()));
        }
        for replica in self.replicas.iter().flat_map(|replicas| replicas.all()) {
            if let Some(reason) = replica.group.failure() {
                return Err(format!("the Raft group of region {} has failed: {reason}", replica.group.id()));
            }
        }
        match self.damaged_count() {
            0 if self.health.is_full() => Err("disk full: free space is below the reserve".to_owned()),
            0 => Ok(()),
            count => Err(format!("{count} damaged replicas are waiting to be replaced")),
        }
    }

    /// Waits until the Raft log or the engine has failed, and returns the reason. The store accepts no writes from then
    /// on, so the process should exit. A store without replicas reports this only if its disk is watched.
    pub async fn failed(&self) -> String {
        self.health.failure().await
    }

    /// Refuses even deletions and urgent writes if they are large and would use up the last free space.
    pub(super) fn check_room_for_bulk(&self, mutations: &[Mutation]) -> Result<(), RegionError> {
        let bytes = || mutations.iter().map(|write| write.key.len() + write.value.len()).sum::<usize>();
        match self.health.is_critical() && (mutations.len() > BULK_KEYS || bytes() > BULK_BYTES) {
            true => self.check_room(None),
            false => Ok(()),
        }
    }

    /// Refuses what would make the data larger while the disk is nearly full, here or on so many of the region's stores
    /// that no majority has room; what makes room, or says that it must be, goes on.
    pub(super) fn check_room(&self, context: Option<&kvrpcpb::Context>) -> Result<(), RegionError> {
        let is_urgent =
            context.is_some_and(|context| context.disk_full_opt() != kvrpcpb::DiskFullOpt::NotAllowedOnFull);
        if is_urgent {
            return Ok(());
        }
        let (store_id, reason) = if self.health.is_full() {
            let available = self.health.space().map_or(0, |space| space.available) >> 20;
            let reason =
                format!("the disk of store {} is nearly full: {available} MiB available", self.store_id);
            (vec![self.store_id], reason)
        } else {
            let region_id = context.map_or(0, |context| context.region_id);
            let full =
                self.replicas.as_ref().map_or_else(Vec::new, |replicas| replicas.full_majority(region_id));
            if full.is_empty() {
                return Ok(());
            }
            let reason =
                format!("the disks of stores {full:?}, which hold replicas of the region, are nearly full");
            (full, reason)
        };
        Err(Box::new(errorpb::Error {
            message: reason.clone(),
            disk_full: Some(errorpb::DiskFull { store_id, reason }),
            ..Default::default()
        }))
    }
}
