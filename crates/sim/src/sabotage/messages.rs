//! Messages that are not what was sent.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tidewater_catalog::TableInfo;
use tidewater_codec::{PhysicalTableId, TimeStamp, feed, physical_key};
use tidewater_kv::Node;
use tidewater_proto::{LockHint, StoreRequest, StoreResponse, kvrpcpb};

use super::Sabotage;
use crate::range_lock;

/// Every so many messages are tampered with, where all would be too many.
const EVERY: u64 = 12;

/// Tampers with messages to stores, and with their answers.
#[derive(Default)]
pub(crate) struct Meddler {
    sabotage: Option<Sabotage>,
    met: AtomicU64,
    /// The places of a schema change to which clients write in vain.
    deaf: Mutex<BTreeSet<PhysicalTableId>>,
}

impl Meddler {
    pub(crate) fn new(sabotage: Option<Sabotage>) -> Self {
        Self { sabotage, ..Self::default() }
    }

    fn is_turn(&self) -> bool {
        self.met.fetch_add(1, Ordering::Relaxed) % EVERY == EVERY - 1
    }

    pub(crate) fn request(&self, request: &mut StoreRequest) {
        if let Some(sabotage) = self.sabotage {
            range_lock::with_prewrite(request, |prewrite| self.prewrite(sabotage, prewrite));
        }
        match (self.sabotage, request) {
            (Some(Sabotage::ReadAroundLocks), request) => read_around_locks(request),
            (Some(Sabotage::ReadLatest), StoreRequest::Get(request)) => request.version = u64::MAX,
            (Some(Sabotage::ReadLatest), StoreRequest::BatchGet(request)) => request.version = u64::MAX,
            (Some(Sabotage::ResolveAsRollback), StoreRequest::ResolveLock(request)) => {
                request.commit_version = 0;
                request.txn_infos.iter_mut().for_each(|info| info.status = 0);
            }
            (Some(Sabotage::DropLockRecords), StoreRequest::PessimisticLock(request)) => {
                for mutation in &mut request.mutations {
                    if let Some(LockHint::Confirm { .. }) = LockHint::decode(&mutation.value) {
                        // The store confirms an unused neighbor instead.
                        mutation.key = [&mutation.key[..], &[0]].concat().into();
                    }
                }
            }
            (Some(Sabotage::LoseChangeLog), StoreRequest::Coprocessor(request))
                if request.tp == feed::Request::TYPE =>
            {
                request.start_ts -= TimeStamp::compose(1000, 0).into_inner();
            }
            _ => {}
        }
    }

    fn prewrite(&self, sabotage: Sabotage, request: &mut kvrpcpb::PrewriteRequest) {
        match sabotage {
            Sabotage::LosePrewrites if request.mutations.len() > 1 && self.is_turn() => {
                request.mutations.pop();
                request.pessimistic_actions.truncate(request.mutations.len());
            }
            Sabotage::SkipPessimisticCheck => {
                request.pessimistic_actions.iter_mut().for_each(|action| *action = 0);
            }
            Sabotage::LosePartitionCopies => {
                self.lose_writes(request, |table| {
                    let to = table.partition_change.iter().flat_map(|change| change.to.physical_tables());
                    to.filter(|place| table.physical_tables().all(|own| own != *place)).collect()
                });
            }
            Sabotage::LoseChangeLog => {
                self.lose_writes(request, |table| table.change_log.into_iter().collect());
            }
            _ => {}
        }
    }

    /// Makes mere locks of what clients write to some places, which the table's latest description names.
    fn lose_writes(
        &self,
        request: &mut kvrpcpb::PrewriteRequest,
        places: fn(&TableInfo) -> BTreeSet<PhysicalTableId>,
    ) {
        let mut deaf = self.deaf.lock();
        // The first key of a job's transaction is its record.
        let is_of_client = physical_key::table_of(&request.primary_lock).is_some();
        for mutation in &mut request.mutations {
            match physical_key::table_of(&mutation.key) {
                Some(place) if is_of_client && deaf.contains(&place) => mutation.set_op(kvrpcpb::Op::Lock),
                Some(_) => {}
                None => {
                    if let Ok(table) = serde_json::from_slice(&mutation.value) {
                        *deaf = places(&table);
                    }
                }
            }
        }
    }

    pub(crate) fn answer(&self, answer: &mut StoreResponse) {
        if self.sabotage == Some(Sabotage::LowerCommitTs)
            && let StoreResponse::Prewrite(answer) = answer
            && answer.min_commit_ts > 0
            && self.is_turn()
        {
            answer.min_commit_ts -= 1;
        }
    }

    /// What a request meets at its store. There its sender's picture of the region may be as old as it likes: it always
    /// has the version that is served, as if nobody compared them.
    pub(crate) fn arrival(&self, request: &mut StoreRequest, node: &Node) {
        if self.sabotage != Some(Sabotage::DropEpochCheck) {
            return;
        }
        let Some(context) = context_mut(request) else { return };
        if let Some(region) = node.served_regions().into_iter().find(|region| region.id == context.region_id)
        {
            context.region_epoch = region.region_epoch;
        }
    }
}

/// What a request says of the region it is for, if it is one that clients send.
fn context_mut(request: &mut StoreRequest) -> Option<&mut kvrpcpb::Context> {
    macro_rules! contexts {
        ($($variant:ident)*) => {
            match request {
                $(StoreRequest::$variant(request) => request.context.as_mut(),)*
                _ => None,
            }
        };
    }
    contexts! {
        Get BatchGet Scan Coprocessor Prewrite Commit BatchRollback PessimisticLock PessimisticRollback TxnHeartBeat CheckTxnStatus
        CheckSecondaryLocks ResolveLock RawGet RawPut RawCas
    }
}

fn read_around_locks(request: &mut StoreRequest) {
    if matches!(request, StoreRequest::Get(_) | StoreRequest::BatchGet(_) | StoreRequest::Scan(_))
        && let Some(context) = context_mut(request)
    {
        context.isolation_level = kvrpcpb::IsolationLevel::Rc as i32;
    }
}
