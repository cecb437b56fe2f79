//! TiKV's transactional service, after `src/server/service/kv.rs` and `src/storage`, with its default limits.
//!
//! Its storage has API version 2, which takes only the `m` and `t` keys of a client without a keyspace.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;
use tidewater_proto::kvrpcpb::{self, KeyError, Op, PrewriteRequest, PrewriteResponse};
use tidewater_proto::{
    COMMAND_NAMES, StoreRequest, StoreResponse, StoreService, TransportError, command_index, context_of,
    coprocessor, errorpb,
};

use super::{Checked, StrictPd, fragment};

const RAFT_ENTRY_BYTES_MAX: usize = 8 << 20;
const KEY_BYTES_MAX: usize = 8 << 10;
/// TiKV panics at a read that is further ahead of PD.
const DRIFT_MS_MAX: u64 = 60_000;
const DAG: i64 = 103;
const CHECKSUM: i64 = 105;

pub struct StrictStore {
    pub(super) inner: Arc<dyn StoreService>,
    pub(super) pd: Arc<StrictPd>,
    pub(super) violations: Mutex<Vec<String>>,
    /// Puts a mistake into each request, to test the model.
    pub(super) sabotage: Mutex<Option<fn(&mut StoreRequest)>>,
}

type Reply = Result<StoreResponse, TransportError>;

#[async_trait]
impl StoreService for StrictStore {
    async fn call(&self, mut request: StoreRequest) -> Reply {
        self.sabotage.lock().iter().for_each(|sabotage| sabotage(&mut request));
        let name = COMMAND_NAMES[command_index(&request)];
        if let Err(violation) = self.check(&request) {
            self.violations.lock().push(format!("{name}: {violation}"));
        }
        match request {
            StoreRequest::Coprocessor(request) => self.coprocessor(request).await,
            StoreRequest::Prewrite(request) => self.prewrite(request).await,
            StoreRequest::PessimisticLock(mut request) => {
                request.mutations.iter_mut().for_each(|mutation| mutation.value = Bytes::new());
                if let Some(error) = oversized_key(&request.mutations) {
                    let response =
                        kvrpcpb::PessimisticLockResponse { errors: vec![error], ..Default::default() };
                    return Ok(StoreResponse::PessimisticLock(response));
                }
                self.inner.call(StoreRequest::PessimisticLock(request)).await
            }
            StoreRequest::Scan(scan) if scan.reverse && scan.start_key.is_empty() => {
                Ok(StoreResponse::Scan(Default::default()))
            }
            StoreRequest::Gc(_) => Err(TransportError::Timeout),
            request => self.inner.call(request).await,
        }
    }
}

impl StrictStore {
    fn check(&self, request: &StoreRequest) -> Checked<()> {
        use StoreRequest as R;
        if let Some(context) = context_of(request).filter(|context| !context.request_source.is_empty()) {
            return Err(format!("the source {} becomes a metric label", context.request_source));
        }
        match request {
            R::Get(get) => self.check_read(get.version).and(check_keys([&get.key])),
            R::BatchGet(get) => self.check_read(get.version).and(check_keys(&get.keys)),
            R::Scan(scan) => self.check_read(scan.version).and(check_range(&scan.start_key, &scan.end_key)),
            R::Coprocessor(request) => self.check_read(request.start_ts),
            R::ScanLock(scan) => self.check_read(scan.max_version),
            R::PessimisticLock(lock) => {
                require(
                    lock.mutations.iter().all(|each| each.op() == Op::PessimisticLock),
                    "an unknown operation",
                )?;
                self.check_read(lock.for_update_ts)
                    .and(check_keys(lock.mutations.iter().map(|each| &each.key)))
            }
            R::Prewrite(prewrite) => check_prewrite(prewrite),
            R::PessimisticRollback(rollback) => {
                require(!rollback.keys.is_empty(), "releases the whole region")
            }
            R::UnsafeDestroyRange(range) => {
                require(!range.start_key.is_empty() && !range.end_key.is_empty(), "an empty bound is a panic")
            }
            R::Commit(_) | R::BatchRollback(_) | R::TxnHeartBeat(_) | R::CheckTxnStatus(_) => Ok(()),
            R::CheckSecondaryLocks(_) | R::ResolveLock(_) | R::SplitRegion(_) => Ok(()),
            R::MvccGetByKey(_) | R::GetLockWaitInfo(_) | R::StoreSafeTs(_) | R::Empty(_) => Ok(()),
            _ => Err("TiKV does not respond to this command of a SQL node".to_owned()),
        }
    }

    fn check_read(&self, ts: u64) -> Checked<()> {
        let now_ms = self.pd.now_ms.load(Ordering::Relaxed).unsigned_abs();
        require(ts == u64::MAX || ts >> 18 <= now_ms + DRIFT_MS_MAX, "a read in the future is a panic")
    }

    async fn coprocessor(&self, request: coprocessor::Request) -> Reply {
        let other_error = match request.tp {
            CHECKSUM => return self.inner.call(StoreRequest::Coprocessor(request)).await,
            DAG => match fragment::execute(&*self.inner, &request).await {
                Ok(response) => return Ok(StoreResponse::Coprocessor(response)),
                Err(violation) => {
                    self.violations.lock().push(format!("coprocessor: {violation}"));
                    violation
                }
            },
            other => format!("unsupported tp {other}"),
        };
        Ok(StoreResponse::Coprocessor(coprocessor::Response { other_error, ..Default::default() }))
    }

    async fn prewrite(&self, mut request: PrewriteRequest) -> Reply {
        let respond = |response| Ok(StoreResponse::Prewrite(response));
        if let Some(error) = oversized_key(&request.mutations) {
            return respond(PrewriteResponse { errors: vec![error], ..Default::default() });
        }
        let bytes = |each: &kvrpcpb::Mutation| each.key.len() + each.value.len() + request.primary_lock.len();
        let entry_size: usize = request.mutations.iter().map(bytes).sum();
        if entry_size > RAFT_ENTRY_BYTES_MAX {
            let too_large = errorpb::RaftEntryTooLarge { region_id: 0, entry_size: entry_size as u64 };
            let error = errorpb::Error { raft_entry_too_large: Some(too_large), ..Default::default() };
            return respond(PrewriteResponse { region_error: Some(error), ..Default::default() });
        }
        (request.guarded, request.across_regions) = (false, false);
        (request.backdated, request.backdated_run) = Default::default();
        let is_pessimistic = request.for_update_ts != 0;
        let is_retry = request.context.as_ref().is_some_and(|context| context.is_retry_request);
        for (mutation, action) in request.mutations.iter_mut().zip(&request.pessimistic_actions) {
            let is_unchecked = is_pessimistic && !is_retry && *action == SKIP;
            if is_unchecked && mutation.op() == Op::Insert {
                mutation.set_op(Op::Put);
            }
        }
        let mut reply = self.inner.call(StoreRequest::Prewrite(request)).await?;
        if let StoreResponse::Prewrite(response) = &mut reply {
            for error in &mut response.errors {
                error.locked.iter_mut().filter(|_| is_pessimistic).for_each(|lock| lock.lock_ttl = 0);
                if error.retryable.ends_with("was lost") {
                    *error = abort("Error(Txn(Error(Mvcc(Error(PessimisticLockNotFound { .. })))))");
                }
            }
        }
        Ok(reply)
    }
}

const SKIP: i32 = PessimisticAction::SkipPessimisticCheck as i32;

fn check_prewrite(request: &PrewriteRequest) -> Checked<()> {
    check_keys(request.mutations.iter().map(|each| &each.key))?;
    require(!request.mutations.is_empty(), "there is nothing to write")?;
    require((0..=2).contains(&request.assertion_level), "an unknown assertion level")?;
    let is_pessimistic = request.for_update_ts != 0;
    let has_actions = request.pessimistic_actions.len() == request.mutations.len();
    require(!is_pessimistic || has_actions, "a mutation without an action is dropped")?;
    for (index, mutation) in request.mutations.iter().enumerate() {
        match mutation.op() {
            Op::Put | Op::Del | Op::Lock | Op::Insert => {}
            Op::CheckNotExists if !is_pessimistic => {}
            other => return Err(format!("cannot execute {other:?}")),
        }
        // Tidewater's store makes these safe, so their effects cannot be shown here.
        if is_pessimistic && request.pessimistic_actions[index] == SKIP {
            require(
                mutation.key != request.primary_lock,
                "an unchecked primary can be locked after its rollback",
            )?;
            let is_fast = request.try_one_pc || request.use_async_commit;
            require(!is_fast, "an unchecked key can be committed below its newest version")?;
        }
    }
    Ok(())
}

fn check_keys<'k>(keys: impl IntoIterator<Item = &'k Bytes>) -> Checked<()> {
    match keys.into_iter().find(|key| !matches!(key.first(), Some(b'm' | b't'))) {
        Some(key) => Err(format!("invalid key mode of {key:?}")),
        None => Ok(()),
    }
}

/// The bounds are compared in their encoded form, so even the next prefix is too much.
fn check_range(start: &Bytes, end: &Bytes) -> Checked<()> {
    check_keys([start])?;
    require(start.first() == end.first(), &format!("invalid key mode of {start:?}..{end:?}"))
}

fn oversized_key(mutations: &[kvrpcpb::Mutation]) -> Option<KeyError> {
    let size =
        mutations.iter().map(|each| (each.key.len() / 8 + 1) * 9).find(|size| *size > KEY_BYTES_MAX)?;
    Some(abort(&format!("Error(KeyTooLarge {{ size: {size}, limit: {KEY_BYTES_MAX} }})")))
}

fn abort(text: &str) -> KeyError {
    KeyError { abort: text.to_owned(), ..Default::default() }
}

pub(super) fn require(holds: bool, violation: &str) -> Checked<()> {
    if holds { Ok(()) } else { Err(violation.to_owned()) }
}
