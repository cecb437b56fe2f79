//! The handlers of [`Lock`] and [`Confirm`].

use tidewater_codec::{Key, StartTs, TimeStamp};
use tidewater_proto::internal::command::{Confirm, Lock, LockedKey, Output};
use tidewater_proto::kvrpcpb::Context;

use super::{Node, convert};
use crate::api::{self, KeyMode};
use crate::commands::confirm_shared::ConfirmShared;
use crate::commands::pessimistic_lock::{KeyToLock, LockedValue, PessimisticLock};
use crate::error::CommandError;
use crate::lock_wait::LockMode;
use crate::mvcc::DataKey;
use crate::region::RegionGuard;

impl Node {
    pub(super) async fn lock(&self, lock: Lock) -> Result<Output, CommandError> {
        let region = self.region_to_lock(&lock.context, lock.keys.iter().map(|wanted| &wanted.key[..]))?;
        self.scheduler.pessimistic.check_room(StartTs::new(lock.start_ts))?;
        let keys = lock.keys.iter().map(|wanted| KeyToLock {
            key: DataKey::from_raw(&wanted.key),
            must_not_exist: wanted.must_not_exist,
        });
        let (keys, is_shared): (Vec<_>, _) = (keys.collect(), lock.mode.is_shared());
        let command = PessimisticLock {
            keys: &keys,
            primary: &Key::new(&lock.primary[..]),
            mode: if is_shared { LockMode::Shared } else { LockMode::Exclusive },
            fair_weight: lock.mode.weight(),
            start_ts: StartTs::new(lock.start_ts),
            for_update_ts: TimeStamp::new(lock.for_update_ts),
            ttl_ms: lock.ttl_ms,
            min_commit_ts: TimeStamp::new(lock.min_commit_ts),
            return_values: lock.returns_values,
            check_existence: lock.checks_existence && !is_shared,
            lock_only_if_exists: lock.only_if_exists,
        };
        let max = self.config.lock_wait_max;
        let wait = lock.wait.map(|wait| if wait.is_zero() { max } else { wait.min(max) });
        let found = self.scheduler.pessimistic_lock(&region, &command, wait).await?;
        let has_looked = command.return_values || command.check_existence;
        let locked = |found: LockedValue| LockedKey {
            exists: has_looked.then_some(found.exists),
            value: found.value,
            is_shared,
            conflict_ts: found.conflict_ts.map_or(0, TimeStamp::into_inner),
        };
        Ok(Output::Locked(found.into_iter().map(locked).collect()))
    }

    pub(super) async fn confirm(&self, confirm: Confirm) -> Result<Output, CommandError> {
        let region =
            self.region_to_lock(&confirm.context, confirm.claims.iter().map(|claim| &claim.key[..]))?;
        let command = ConfirmShared {
            claims: confirm.claims.iter().map(convert::claim).collect(),
            start_ts: StartTs::new(confirm.start_ts),
            commit_ts: TimeStamp::new(confirm.commit_ts),
        };
        self.scheduler.run(&region, &command).await.map(|()| Output::Done)
    }

    fn region_to_lock<'k>(
        &self,
        context: &Context,
        mut keys: impl Iterator<Item = &'k [u8]> + Clone,
    ) -> Result<RegionGuard, CommandError> {
        let region = self.regions.check(Some(context)).map_err(CommandError::Region)?;
        api::check_keys(Some(context), KeyMode::Txn, keys.clone())?;
        self.config.limits().check_keys(keys.clone())?;
        keys.try_for_each(|key| region.check_key(key)).map_err(CommandError::Region)?;
        Ok(region)
    }
}
