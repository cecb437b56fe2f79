//! What happens to the locks of clients when their SQL node misses its lease.
//!
//! A node that disregards an expired node removes that node's record in the same transaction ([`evict_if_gone`]), which
//! conflicts with a renewal in progress. So either the renewal commits and nothing is lost, or a later renewal starts
//! after the lease has ended. Such a renewal runs [`LeaseRecovery`] before the node reads or commits again.

use std::sync::Weak;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_codec::TimeStamp;

use crate::error::DdlError;
use crate::members::is_gone;
use crate::meta::Meta;
use crate::worker::Ddl;

/// Reconciles the state of a node with the store after its lease had expired.
pub trait LeaseRecovery: Send + Sync {
    /// Runs once the node's record is valid again. The new lease is not used until this succeeds, so it must not wait
    /// for the lease. It may be cancelled and repeated.
    fn recover(&self) -> BoxFuture<'_, Result<(), DdlError>>;
}

impl Ddl {
    /// Registers what runs after each gap in this node's lease, replacing any earlier registration.
    pub fn set_lease_recovery(&self, recovery: Weak<dyn LeaseRecovery>) {
        *self.lease_recovery.lock() = Some(recovery);
    }

    /// Whether the lease is valid by this machine's clock. A node that is alone needs none.
    #[inline]
    pub fn has_lease(&self) -> bool {
        self.members
            .as_ref()
            .is_none_or(|members| members.covering(Duration::ZERO, TimeStamp::new(0)).is_some())
    }

    /// Waits until [`has_lease`](Self::has_lease), or fails with [`DdlError::OutOfDate`].
    pub async fn await_lease(&self) -> Result<(), DdlError> {
        self.await_lease_until(tidewater_codec::StartTs(TimeStamp::new(0))).await
    }

    pub(crate) async fn recover_lease(&self) -> Result<(), DdlError> {
        let recovery = self.lease_recovery.lock().as_ref().and_then(Weak::upgrade);
        match recovery {
            Some(recovery) => recovery.recover().await,
            None => Ok(()),
        }
    }
}

/// Returns whether a node has no valid lease, and if so removes its record.
pub(crate) async fn evict_if_gone(meta: &mut Meta<'_>, node: i64) -> Result<bool, DdlError> {
    let is_gone = is_gone(meta, Some(node)).await?;
    if is_gone {
        meta.remove_node(node)?;
    }
    Ok(is_gone)
}
