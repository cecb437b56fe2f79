//! Administrative statements and their background jobs.

use std::sync::Arc;
use std::time::Duration;

use super::{Extensions, JobScope};
use crate::error::from_txn;
use crate::transaction::OpenBranches;

/// An XA COMMIT whose node has crashed holds back resolved timestamps until the next round.
const XA_RECOVERY_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn register(extensions: &mut Extensions) {
    extensions.provide(Arc::new(OpenBranches::default()));
    extensions.add_job("xa_recovery", XA_RECOVERY_INTERVAL, JobScope::Owner, |db| {
        Box::pin(
            async move { db.client().recover_prepared().await.map(drop).map_err(|error| from_txn(&error)) },
        )
    });
}
