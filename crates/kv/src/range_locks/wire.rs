//! Held ranges as messages, for diagnostics and for the next leader of their region.

use tidewater_codec::StartTs;
use tidewater_meter::RequestTag;
use tidewater_proto::internal::rangelockpb::{HeldRange, Mode};

use super::{MODES, Span};
use crate::lock_wait::LockMode;
use crate::mvcc::DataKey;
use crate::pessimistic::lock_owner;
use crate::shared_locks::Holder;

pub(super) fn to_wire(span: &Span, mode: Mode, holder: Holder) -> HeldRange {
    let raw = |key: &DataKey| key.raw().into_bytes().into();
    let lock_mode = if mode == Mode::Shared { LockMode::Shared } else { LockMode::Exclusive };
    let owner = Some(lock_owner(holder.start_ts, holder.tag, lock_mode));
    HeldRange {
        start: raw(&span.start),
        end: raw(&span.end),
        mode: mode.into(),
        owner,
        ttl_ms: holder.ttl_ms,
    }
}

/// Returns `None` for a range that cannot be held.
pub(super) fn from_wire(range: &HeldRange) -> Option<(Span, Mode, Holder)> {
    let mode = Mode::try_from(range.mode).ok().filter(|mode| MODES.contains(mode))?;
    let owner = range.owner?;
    let (start_ts, tag) =
        (StartTs::new(owner.start_ts), RequestTag::new(owner.fingerprint, owner.connection_id));
    let holder = Holder { start_ts, ttl_ms: range.ttl_ms, locked_ts: start_ts.0, tag };
    Some((DataKey::from_raw(&range.start)..DataKey::from_raw(&range.end), mode, holder))
}
