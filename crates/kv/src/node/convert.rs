//! The fields of commands and messages as inner types.

use bytes::Bytes;
use tidewater_codec::{ColumnId, TimeStamp};
use tidewater_proto::internal::command::{self, Read};
use tidewater_proto::kvrpcpb;

use crate::{
    api::{self, ApiError, KeyMode},
    commands::{
        prewrite::{Change, Mutation, PessimisticAction},
        read::ReadOptions,
    },
    error::{Assertion, CommandError},
    mvcc::{DataKey, IsolationLevel, PassableLocks},
    region::{Region, RegionError},
    shared_locks::Claim,
};

/// The isolation level has passed [`check_isolation`].
pub(super) fn read_options(Read { context, ts, omitted, .. }: Read<'_>) -> ReadOptions {
    ReadOptions {
        read_ts: TimeStamp::new(ts),
        isolation: match context.isolation_level() {
            kvrpcpb::IsolationLevel::Rc => IsolationLevel::ReadCommitted,
            kvrpcpb::IsolationLevel::RcCheckTs => IsolationLevel::RcCheckTs,
            kvrpcpb::IsolationLevel::Si => IsolationLevel::Snapshot,
        },
        passable: PassableLocks {
            resolved: context.resolved_locks.clone(),
            committed: context.committed_locks.clone(),
        },
        fill_cache: !context.not_fill_cache,
        is_follower: false,
        omitted: omitted.iter().copied().map(ColumnId).collect(),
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
pub(super) fn mutation(mutation: command::Mutation, is_pessimistic: bool) -> Result<Mutation, CommandError> {
    use kvrpcpb::prewrite_request::PessimisticAction as Action;
    let change = match mutation.op {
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
    Ok(Mutation {
        key: DataKey::from_raw(&mutation.key),
        change,
        pessimistic: match mutation.check {
            Action::DoPessimisticCheck if is_pessimistic => PessimisticAction::LockIsHeld,
            Action::DoPessimisticCheck | Action::DoConstraintCheck => PessimisticAction::CheckConstraint,
            Action::SkipPessimisticCheck => PessimisticAction::Skip,
        },
        assertion: match mutation.assertion {
            kvrpcpb::Assertion::None => Assertion::None,
            kvrpcpb::Assertion::Exist => Assertion::Exist,
            kvrpcpb::Assertion::NotExist => Assertion::NotExist,
        },
        known_conflict_ts: TimeStamp::new(mutation.conflict_ts),
        must_be_held: mutation.must_be_held,
    })
}

pub(super) fn claim(claim: &command::Claim) -> Claim {
    Claim { key: DataKey::from_raw(&claim.key), locked_ts: TimeStamp::new(claim.locked_ts) }
}
