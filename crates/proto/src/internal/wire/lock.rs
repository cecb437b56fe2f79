//! [`Lock`] and [`Confirm`] as pessimistic lock requests.

use std::time::Duration;

use bytes::Bytes;

use super::{Invalid, Kind, known};
use crate::internal::command::{Claim, Command, Confirm, KeyToLock, Lock, LockMode, LockedKey};
use crate::kvrpcpb::{
    Assertion, Mutation, Op, PessimisticLockKeyResult, PessimisticLockKeyResultType, PessimisticLockRequest,
    PessimisticLockResponse, PessimisticLockWakeUpMode,
};
use crate::{LockHint, StoreRequest};

#[derive(Debug, Clone, Copy)]
pub(super) struct LockForm {
    keys: usize,
    is_shared: bool,
    /// The client reads `results`, instead of `values` and `not_founds`.
    wants_results: bool,
    returns_values: bool,
    checks_existence: bool,
}

pub(super) fn encode(lock: Lock) -> (StoreRequest, Kind) {
    let mutation = |wanted: KeyToLock| Mutation {
        op: Op::PessimisticLock.into(),
        key: wanted.key,
        value: Bytes::new(),
        assertion: if wanted.must_not_exist { Assertion::NotExist } else { Assertion::None }.into(),
    };
    let mut mutations: Vec<_> = lock.keys.into_iter().map(mutation).collect();
    if let Some(first) = mutations.first_mut() {
        first.value = match lock.mode {
            LockMode::Plain => Bytes::new(),
            LockMode::Exclusive { weight } => LockHint::Exclusive { weight }.encode(),
            LockMode::Shared { weight } => LockHint::Shared { weight }.encode(),
        };
    }
    let request = PessimisticLockRequest {
        context: Some(lock.context),
        mutations,
        primary_lock: lock.primary,
        start_version: lock.start_ts,
        lock_ttl: lock.ttl_ms,
        for_update_ts: lock.for_update_ts,
        is_first_lock: lock.is_first,
        wait_timeout: lock.wait.map_or(-1, |wait| i64::try_from(wait.as_millis()).unwrap_or(i64::MAX)),
        return_values: lock.returns_values,
        min_commit_ts: lock.min_commit_ts,
        check_existence: lock.checks_existence,
        lock_only_if_exists: lock.only_if_exists,
        ..Default::default()
    };
    let form = LockForm::of(&request, lock.mode);
    (StoreRequest::PessimisticLock(request), Kind::Lock(form))
}

pub(super) fn encode_confirm(confirm: Confirm) -> (StoreRequest, Kind) {
    let kind = Kind::Confirm { claims: confirm.claims.len() };
    let request = PessimisticLockRequest {
        context: Some(confirm.context),
        mutations: confirm.claims.into_iter().map(|claim| encode_claim(claim, Op::PessimisticLock)).collect(),
        primary_lock: confirm.primary,
        start_version: confirm.start_ts,
        for_update_ts: confirm.for_update_ts,
        lock_ttl: confirm.ttl_ms,
        min_commit_ts: confirm.commit_ts,
        wait_timeout: -1,
        ..Default::default()
    };
    (StoreRequest::PessimisticLock(request), kind)
}

pub(super) fn decode(request: PessimisticLockRequest) -> (Result<Command, Invalid>, Kind) {
    let mode = match request.mutations.first().and_then(|first| LockHint::decode(&first.value)) {
        None => LockMode::Plain,
        Some(LockHint::Exclusive { weight }) => LockMode::Exclusive { weight },
        Some(LockHint::Shared { weight }) => LockMode::Shared { weight },
        Some(LockHint::Confirm { .. }) => {
            let kind = Kind::Confirm { claims: request.mutations.len() };
            return (decode_confirm(request).map(Command::Confirm), kind);
        }
    };
    let form = LockForm::of(&request, mode);
    (decode_lock(request, mode).map(Command::Lock), Kind::Lock(form))
}

fn decode_lock(request: PessimisticLockRequest, mode: LockMode) -> Result<Lock, Invalid> {
    known::<PessimisticLockWakeUpMode>("wake-up mode", request.wake_up_mode)?;
    let key_to_lock = |mutation: Mutation| match known("operation", mutation.op)? {
        Op::PessimisticLock | Op::SharedPessimisticLock => {
            let assertion: Assertion = known("assertion", mutation.assertion)?;
            Ok(KeyToLock { key: mutation.key, must_not_exist: assertion == Assertion::NotExist })
        }
        _ => Err(Invalid::Fields("invalid mutation type in a lock request")),
    };
    Ok(Lock {
        context: request.context.unwrap_or_default(),
        keys: request.mutations.into_iter().map(key_to_lock).collect::<Result<_, _>>()?,
        primary: request.primary_lock,
        is_first: request.is_first_lock,
        start_ts: request.start_version,
        for_update_ts: request.for_update_ts,
        min_commit_ts: request.min_commit_ts,
        ttl_ms: request.lock_ttl,
        mode,
        wait: u64::try_from(request.wait_timeout).ok().map(Duration::from_millis),
        returns_values: request.return_values,
        checks_existence: request.check_existence,
        only_if_exists: request.lock_only_if_exists,
    })
}

fn decode_confirm(request: PessimisticLockRequest) -> Result<Confirm, Invalid> {
    let claims: Option<_> = request.mutations.iter().map(decode_claim).collect();
    Ok(Confirm {
        context: request.context.unwrap_or_default(),
        claims: claims.ok_or(Invalid::Fields("a request cannot both confirm and take locks"))?,
        start_ts: request.start_version,
        commit_ts: request.min_commit_ts,
        primary: request.primary_lock,
        for_update_ts: request.for_update_ts,
        ttl_ms: request.lock_ttl,
    })
}

pub(super) fn encode_claim(claim: Claim, op: Op) -> Mutation {
    let value = LockHint::Confirm { locked_ts: claim.locked_ts }.encode();
    Mutation { op: op.into(), key: claim.key, value, ..Default::default() }
}

pub(super) fn decode_claim(mutation: &Mutation) -> Option<Claim> {
    if !matches!(mutation.op(), Op::SharedLock | Op::PessimisticLock) {
        return None;
    }
    let LockHint::Confirm { locked_ts } = LockHint::decode(&mutation.value)? else { return None };
    Some(Claim { key: mutation.key.clone(), locked_ts })
}

pub(super) fn confirmation(claims: usize) -> PessimisticLockResponse {
    PessimisticLockResponse { results: vec![result(LockedKey::default()); claims], ..Default::default() }
}

fn result(locked: LockedKey) -> PessimisticLockKeyResult {
    let kind = match locked.conflict_ts {
        0 => PessimisticLockKeyResultType::LockResultNormal,
        _ => PessimisticLockKeyResultType::LockResultLockedWithConflict,
    };
    PessimisticLockKeyResult {
        r#type: kind.into(),
        locked_with_conflict_ts: locked.conflict_ts,
        existence: locked.exists == Some(true),
        value: locked.value.unwrap_or_default(),
        ..Default::default()
    }
}

impl LockForm {
    fn of(request: &PessimisticLockRequest, mode: LockMode) -> Self {
        Self {
            keys: request.mutations.len(),
            is_shared: mode.is_shared(),
            wants_results: mode != LockMode::Plain
                || request.wake_up_mode() == PessimisticLockWakeUpMode::WakeUpModeForceLock,
            returns_values: request.return_values,
            checks_existence: request.check_existence,
        }
    }

    pub(super) fn encode(self, keys: Vec<LockedKey>) -> PessimisticLockResponse {
        let mut response = PessimisticLockResponse::default();
        if self.wants_results {
            response.results = keys.into_iter().map(result).collect();
            return response;
        }
        if self.returns_values || self.checks_existence {
            response.not_founds = keys.iter().map(|key| key.exists != Some(true)).collect();
        }
        if self.returns_values {
            response.values = keys.into_iter().map(|key| key.value.unwrap_or_default()).collect();
        }
        response
    }

    /// A store that has followed the hint responds with `results`. Returns `None` if a list has the wrong length.
    pub(super) fn decode(self, response: PessimisticLockResponse) -> Option<Vec<LockedKey>> {
        let PessimisticLockResponse { results, values, not_founds, .. } = response;
        if !results.is_empty() {
            let has_looked = self.returns_values || (self.checks_existence && !self.is_shared);
            let locked = |result: PessimisticLockKeyResult| LockedKey {
                exists: has_looked.then_some(result.existence),
                value: (self.returns_values && result.existence).then_some(result.value),
                is_shared: self.is_shared,
                conflict_ts: result.locked_with_conflict_ts,
            };
            return (results.len() == self.keys).then(|| results.into_iter().map(locked).collect());
        }
        let locked = |index: usize| {
            let exists = match not_founds.get(index) {
                Some(not_found) => Some(!not_found),
                // Without flags, an empty value does not show whether the key exists.
                None => values.get(index).filter(|value| !value.is_empty()).map(|_| true),
            };
            let value = values.get(index).filter(|_| exists != Some(false)).cloned();
            LockedKey { exists, value, is_shared: false, conflict_ts: 0 }
        };
        let fits = (!self.returns_values || values.len() == self.keys)
            && (not_founds.is_empty() || not_founds.len() == self.keys);
        fits.then(|| (0..self.keys).map(locked).collect())
    }
}
