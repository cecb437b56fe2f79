//! Turns the locks of committed transactions into versions, which are all that column files are built from.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{Key, StartTs};
use tidewater_proto::kvrpcpb::{self, Op};

use crate::TxnError;
use crate::cluster::{Cluster, Sent};
use crate::key_error::KeyFailure;
use crate::resolver::earlier_end;

const LOCKS_PER_REQUEST: u32 = 1_024;

/// Resolves the locks in a bounded range as a reader would, without reading the rows.
pub(crate) async fn settle_commits(cluster: &Arc<Cluster>, range: Range<Key>) -> Result<(), TxnError> {
    let (now, end) = (StartTs(cluster.timestamp().await?), range.end.as_bytes());
    let (mut from, mut later) = (Bytes::from(range.start.into_bytes()), Vec::new());
    let mut backoff = cluster.backoff(cluster.config.patience.read);
    while from[..] < *end {
        let region = cluster.locate(&from, &mut backoff).await?;
        let until = Bytes::copy_from_slice(earlier_end(region.end(), end));
        let request = kvrpcpb::ScanLockRequest {
            max_version: now.into_inner(),
            start_key: from.clone(),
            end_key: until.clone(),
            limit: LOCKS_PER_REQUEST,
            ..Default::default()
        };
        let Sent::Answer(response) = cluster.send(&region, &mut backoff, || request.clone()).await? else {
            continue;
        };
        if let Some(error) = response.error {
            return Err(KeyFailure::new(error, now).into_error(now));
        }
        let mut locks = response.locks;
        let last = locks.last().filter(|_| locks.len() >= LOCKS_PER_REQUEST as usize);
        let next = last.map_or(until, |last| [&last.key[..], &[0]].concat().into());
        locks.retain(|lock| {
            matches!(lock.lock_type(), Op::Put | Op::Del | Op::Insert)
                && lock.min_commit_ts <= now.into_inner()
                && !later.contains(&lock.lock_version)
        });
        if locks.is_empty() {
            (from, backoff) = (next, cluster.backoff(cluster.config.patience.read));
        } else {
            // The locks of a large commit are only passed at first, and resolved when they are met again.
            later.extend(cluster.clear_for_read(locks, now, &mut backoff).await?.ignored);
        }
    }
    Ok(())
}
