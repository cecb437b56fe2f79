//! Locks and commits. A store knows that a marker is not a value, but only the client knows the base.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{Key, StartTs, TimeStamp};
use tidewater_proto::internal::branch::{MARKER, is_branch_key};
use tidewater_proto::internal::command::{KeyToLock, LockedKey, Mutation};
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;
use tidewater_proto::kvrpcpb::{Assertion, Op};

use super::{base_values, is_record, load_base, table_of};
use crate::bounded_reads::KeyPages;
use crate::cluster::Cluster;
use crate::{Isolation, Snapshot, TxnError};

/// Values may be large, and most locks do not keep them.
const KEYS_PER_READ: usize = 128;

/// Returns mutations as a store has to receive them.
///
/// A deletion becomes a marker. An insert of a key that the base has asserts that the key is stored, which leaves only
/// a marker to pass both checks.
pub(crate) fn stored_mutations<'m>(
    cluster: &'m Arc<Cluster>,
    mutations: &'m [Mutation],
) -> BoxFuture<'m, Result<Vec<Mutation>, TxnError>> {
    Box::pin(async move {
        let (mut stored, mut inserted) = (mutations.to_vec(), Vec::new());
        for mutation in &mut stored {
            let Some(table) = table_of(&mutation.key) else { continue };
            // An application must be able to delete a key that it stored in the place of a record.
            if mutation.op == Op::Del
                && !is_record(&mutation.key)
                && load_base(cluster, table).await?.is_some()
            {
                (mutation.op, mutation.value) = (Op::Put, Bytes::from_static(MARKER));
            } else if matches!(mutation.op, Op::Insert | Op::CheckNotExists)
                && mutation.check != PessimisticAction::DoPessimisticCheck
            {
                inserted.push(mutation.key.clone());
            }
        }
        if !inserted.is_empty() {
            let latest = Snapshot::new(Arc::clone(cluster), Snapshot::LATEST, Isolation::Snapshot);
            let in_base = BTreeMap::from_iter(base_values(&latest, inserted).await?);
            for mutation in stored.iter_mut().filter(|mutation| in_base.contains_key(&mutation.key)) {
                mutation.assertion = Assertion::Exist;
            }
        }
        Ok(stored)
    })
}

/// Corrects what a store has reported about keys that are now locked: those that it lacks may exist in their bases.
pub(crate) fn complete_locks<'k>(
    cluster: &'k Arc<Cluster>,
    for_update_ts: TimeStamp,
    returns_values: bool,
    wanted: &'k [&'k KeyToLock],
    locked: &'k mut [LockedKey],
) -> BoxFuture<'k, Result<(), TxnError>> {
    Box::pin(async move {
        let ts = locked.iter().map(|key| TimeStamp::new(key.conflict_ts)).fold(for_update_ts, TimeStamp::max);
        // The locks exclude other writers, so nothing is in the way and nothing can change.
        let snapshot = Snapshot::new(Arc::clone(cluster), StartTs(ts), Isolation::ReadCommitted);
        let is_missing = |at: &usize| locked[*at].exists == Some(false) && is_branch_key(&wanted[*at].key);
        let missing: Vec<usize> = (0..wanted.len().min(locked.len())).filter(is_missing).collect();
        let (mut rest, mut pages) = (&missing[..], KeyPages::default());
        while !rest.is_empty() {
            let batch = &rest[..rest.len().min(KEYS_PER_READ)];
            let keys: Vec<Key> = batch.iter().map(|at| Key::new(&wanted[*at].key[..])).collect();
            let borrowed: Vec<&Key> = keys.iter().collect();
            let values = pages.next(&snapshot, &borrowed).await?;
            rest = &rest[values.len()..];
            for ((at, key), value) in batch.iter().zip(keys).zip(values) {
                if value.is_some() && wanted[*at].must_not_exist {
                    return Err(TxnError::KeyExists { key });
                }
                locked[*at].exists = Some(value.is_some());
                locked[*at].value = value.filter(|_| returns_values);
            }
        }
        Ok(())
    })
}
