//! The deprecated [`DirectStore`], forwarded to the handlers of the typed commands.
#![expect(deprecated, reason = "it stays for programs that use it")]

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tidewater_proto::internal::command::{Command, Entry, KeyToLock, Lock, LockMode, Output, Read};
use tidewater_proto::internal::wire;
use tidewater_proto::kvrpcpb::Context;
use tidewater_proto::{DirectStore, KeyLock, Keys, StoreService, Visitor};
use tokio::time::Instant;

use super::Node;

impl DirectStore for Node {
    fn get(&self, context: &Context, key: &[u8], version: u64) -> Option<(Option<Bytes>, Duration)> {
        let mut found = None;
        let mut keep = |_, _: &[u8], value: &[u8]| found.replace(Bytes::copy_from_slice(value)).is_none();
        let (_, elapsed) = self.read(context, &[Keys::One(key)], version, &mut keep)?;
        Some((found, elapsed))
    }

    fn read(
        &self,
        context: &Context,
        parts: &[Keys<'_>],
        ts: u64,
        visit: &mut Visitor<'_>,
    ) -> Option<(u64, Duration)> {
        let read = Read { context, ts, parts, omitted: &wire::omitted(context), keys_only: false };
        let mut count = Some(0);
        let elapsed = self.read_now(read, &mut |position, key, entry: Entry<'_>| {
            count = count.zip(entry.value()).map(|(count, _)| count + 1);
            entry.value().is_some_and(|value| visit(position, key, value))
        });
        count.zip(elapsed)
    }

    fn lock(&self, context: &Context, lock: &KeyLock<'_>) -> Option<((bool, u64), Duration)> {
        let started = Instant::now();
        let command = Command::Lock(Lock {
            context: context.clone(),
            keys: vec![KeyToLock {
                key: Bytes::copy_from_slice(lock.key),
                must_not_exist: lock.must_not_exist,
            }],
            primary: Bytes::copy_from_slice(lock.primary),
            start_ts: lock.start_ts,
            for_update_ts: lock.for_update_ts,
            min_commit_ts: lock.for_update_ts.saturating_add(1),
            ttl_ms: lock.ttl_ms,
            mode: LockMode::Exclusive { weight: 0 },
            checks_existence: true,
            ..Lock::default()
        });
        // Waiting for a region needs a runtime, which the caller may not have.
        let locking = self.is_ready_for(Some(context)).then(|| self.execute(command))?;
        let Ok(Ok(Output::Locked(mut locked))) = locking.now_or_never()? else { return None };
        let locked = locked.pop()?;
        Some(((locked.exists == Some(true), locked.conflict_ts), started.elapsed()))
    }
}
