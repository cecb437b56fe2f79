//! Wire fields into inner types.

use bytes::Bytes;
use tidewater_codec::{TimeStamp, large_value};
use tidewater_proto::{LockHint, kvrpcpb};

use crate::{
    api::{self, ApiError, KeyMode},
    commands::{
        pessimistic_lock::KeyToLock,
        prewrite::{AssertionLevel, Change, Mutation, PessimisticAction},
        read::ReadOptions,
    },
    error::{Assertion, CommandError},
    mvcc::{DataKey, IsolationLevel, PassableLocks},
    region::{Region, RegionError},
    shared_locks::Claim,
};

/// How a request wants to read.
pub(super) fn read_options(context: Option<&kvrpcpb::Context>, version: u64) -> ReadOptions {
    ReadOptions {
        read_ts: TimeStamp::new(version),
        isolation: isolation(context),
        passable: PassableLocks {
            resolved: context.map(|context| context.resolved_locks.clone()).unwrap_or_default(),
            committed: context.map(|context| context.committed_locks.clone()).unwrap_or_default(),
        },
        fill_cache: context.is_none_or(|context| !context.not_fill_cache),
        is_follower: false,
        omitted: context
            .and_then(|context| large_value::parse_hint(&context.request_source))
            .unwrap_or_default(),
    }
}

/// A number of the protocol as what it stands for. Generated getters would take an unknown one for the first of the
/// list.
pub(super) fn known<T: TryFrom<i32>>(what: &'static str, number: i32) -> Result<T, CommandError> {
    T::try_from(number).map_err(|_| CommandError::UnknownNumber { what, number })
}

/// Whether a reader wants an isolation level that is none here.
pub(super) fn check_isolation(context: Option<&kvrpcpb::Context>) -> Result<(), CommandError> {
    let level = context.map_or(0, |context| context.isolation_level);
    known::<kvrpcpb::IsolationLevel>("isolation level", level).map(drop)
}

/// After [`check_isolation`].
fn isolation(context: Option<&kvrpcpb::Context>) -> IsolationLevel {
    match context.map(kvrpcpb::Context::isolation_level) {
        Some(kvrpcpb::IsolationLevel::Rc) => IsolationLevel::ReadCommitted,
        Some(kvrpcpb::IsolationLevel::RcCheckTs) => IsolationLevel::RcCheckTs,
        Some(kvrpcpb::IsolationLevel::Si) | None => IsolationLevel::Snapshot,
    }
}

/// Keys of a transactional request: what its API version says about them.
pub(super) fn check_txn_keys(context: Option<&kvrpcpb::Context>, keys: &[Bytes]) -> Result<(), ApiError> {
    api::check_keys(context, KeyMode::Txn, keys.iter().map(|key| &key[..]))
}

/// Keys of one request: all inside the region.
pub(super) fn data_keys(region: &Region, keys: &[Bytes]) -> Result<Vec<DataKey>, RegionError> {
    keys.iter()
        .map(|key| {
            region.check_key(key)?;
            Ok(DataKey::from_raw(key))
        })
        .collect()
}

/// One mutation of a prewrite.
pub(super) fn mutation(
    mutation: kvrpcpb::Mutation,
    action: Option<i32>,
    is_pessimistic: bool,
) -> Result<Mutation, CommandError> {
    use kvrpcpb::prewrite_request::PessimisticAction as Action;
    let assertion = assertion(&mutation)?;
    let action = action.map(|action| known("pessimistic action", action)).transpose()?;
    let key = DataKey::from_raw(&mutation.key);
    let change = match known("operation", mutation.op)? {
        kvrpcpb::Op::Put => Change::Put(mutation.value),
        kvrpcpb::Op::Del => Change::Delete,
        // The shared locks of TiKV's protocol are exclusive here: that is more than was asked for, never less.
        kvrpcpb::Op::Lock | kvrpcpb::Op::SharedLock => Change::Lock,
        kvrpcpb::Op::Insert => Change::Insert(mutation.value),
        kvrpcpb::Op::CheckNotExists => Change::CheckNotExists,
        kvrpcpb::Op::Rollback | kvrpcpb::Op::PessimisticLock | kvrpcpb::Op::SharedPessimisticLock => {
            return Err(CommandError::Invalid { reason: "invalid mutation type in a prewrite request" });
        }
    };
    let pessimistic = match action {
        Some(Action::DoPessimisticCheck) if is_pessimistic => PessimisticAction::LockIsHeld,
        Some(Action::DoConstraintCheck) => PessimisticAction::CheckConstraint,
        Some(Action::SkipPessimisticCheck) => PessimisticAction::Skip,
        None if is_pessimistic => PessimisticAction::Skip,
        Some(Action::DoPessimisticCheck) | None => PessimisticAction::CheckConstraint,
    };
    Ok(Mutation { key, change, pessimistic, assertion, known_conflict_ts: TimeStamp::ZERO })
}

/// One key of a pessimistic lock request.
pub(super) fn key_to_lock(mutation: &kvrpcpb::Mutation) -> Result<KeyToLock, CommandError> {
    match known("operation", mutation.op)? {
        kvrpcpb::Op::PessimisticLock | kvrpcpb::Op::SharedPessimisticLock => {}
        _ => return Err(CommandError::Invalid { reason: "invalid mutation type in a lock request" }),
    }
    let must_not_exist = assertion(mutation)? == Assertion::NotExist;
    Ok(KeyToLock { key: DataKey::from_raw(&mutation.key), must_not_exist })
}

/// The shared lock that a mutation asks to confirm, if any.
pub(super) fn claim(mutation: &kvrpcpb::Mutation) -> Option<Claim> {
    if !matches!(mutation.op(), kvrpcpb::Op::SharedLock | kvrpcpb::Op::PessimisticLock) {
        return None;
    }
    let LockHint::Confirm { locked_ts } = LockHint::decode(&mutation.value)? else { return None };
    Some(Claim { key: DataKey::from_raw(&mutation.key), locked_ts: TimeStamp::new(locked_ts) })
}

fn assertion(mutation: &kvrpcpb::Mutation) -> Result<Assertion, CommandError> {
    Ok(match known("assertion", mutation.assertion)? {
        kvrpcpb::Assertion::None => Assertion::None,
        kvrpcpb::Assertion::Exist => Assertion::Exist,
        kvrpcpb::Assertion::NotExist => Assertion::NotExist,
    })
}

pub(super) fn assertion_level(level: i32) -> Result<AssertionLevel, CommandError> {
    // A prewrite with placeholders for large values has this level, so that older stores refuse it.
    if level == -1 {
        return Ok(AssertionLevel::Off);
    }
    Ok(match known("assertion level", level)? {
        kvrpcpb::AssertionLevel::Off => AssertionLevel::Off,
        kvrpcpb::AssertionLevel::Fast => AssertionLevel::Fast,
        kvrpcpb::AssertionLevel::Strict => AssertionLevel::Strict,
    })
}
