//! The handler of [`Read`]. Local calls, the messages of [`messages`] and the plan fragments of [`fragment`] all pass
//! [`Reader::admit`], and read ranges through one cursor.
//!
//! The order matters: note the read, check the locks in memory, then take the snapshot (see `concurrency`). The lease
//! is checked before all of them, and again after each snapshot.
//!
//! HOT for reads of single keys: a cached row needs no snapshot.

mod fragment;
mod messages;

use std::sync::Arc;

use bytes::Bytes;
use tidewater_proto::Keys;
use tidewater_proto::coprocessor::KeyRange;
use tidewater_proto::internal::command::{Entry, EntryVisitor, Read};
use tidewater_types::internal::Shortcuts;

pub(super) use self::messages::bounds_of;
use super::follower::ReadAt;
use super::{Node, convert};
use crate::Snapshot;
use crate::api::{self, KeyMode};
use crate::commands::read::ReadOptions;
use crate::coprocessor::{RangeSource, ReadView};
use crate::error::CommandError;
use crate::key_traffic::{Access, KeyTraffic};
use crate::mvcc::{DataKey, Direction, lock_error};
use crate::region::Region;
use crate::row_cache::Ticket;
use crate::scheduler::Scheduler;

/// A read that the store has admitted.
pub(super) struct Reader<'n> {
    scheduler: &'n Scheduler,
    traffic: &'n KeyTraffic,
    shortcuts: Shortcuts,
    options: ReadOptions,
    /// Taken when the first key is not in the row cache.
    snapshot: Option<(Ticket, Arc<dyn Snapshot>)>,
}

/// Why a cursor has not reached the end of its range.
enum Stop {
    Enough,
    Failed(CommandError),
}

impl From<CommandError> for Stop {
    fn from(error: CommandError) -> Self {
        Self::Failed(error)
    }
}

/// Passes the entries of a read to `visit`.
pub(super) fn read(
    node: &Node,
    at: &ReadAt,
    read: Read<'_>,
    visit: &mut EntryVisitor<'_>,
) -> Result<(), CommandError> {
    let mut reader = Reader::admit(node, at, read)?;
    let (mut rows, mut bytes, mut reached) = (0, 0, 0);
    let mut visit = |position, key: &[u8], entry: Entry<'_>| {
        let entry = if read.keys_only && entry.value().is_some() { Entry::Borrowed(&[]) } else { entry };
        (rows, bytes) = (rows + 1, bytes + entry.value().map_or(0, <[u8]>::len));
        visit(position, key, entry)
    };
    for (position, part) in read.parts.iter().enumerate() {
        let mut visit = |key: &[u8], entry: Entry<'_>| visit(position, key, entry);
        reached += 1;
        let continues = match *part {
            Keys::One(key) => reader.key(at, key)?.is_none_or(|entry| visit(key, entry)),
            range => reader.range(at, range, read.keys_only, &mut visit)?,
        };
        if !continues {
            break;
        }
    }
    let (load, parts) = (&at.load.reads, read.parts[..reached].iter());
    match read.parts {
        [] => {}
        [Keys::One(key)] => load.note_key(key, bytes),
        [Keys::One(_), ..] => load.note_keys(parts.map(|part| part.start()), bytes),
        _ => load.note_ranges(
            parts.map(|part| (part.start(), end_of(*part).unwrap_or(part.start()))),
            rows,
            bytes,
        ),
    }
    Ok(())
}

impl<'n> Reader<'n> {
    /// Checks that the region has all parts, announces the read, and fails if a lock in memory hides a part.
    fn admit(node: &'n Node, at: &ReadAt, read: Read<'_>) -> Result<Self, CommandError> {
        read.parts.iter().try_for_each(|part| check_part(at, read, *part))?;
        let options = node.read_options(at, read.context, convert::read_options(read));
        let options = options.map_err(CommandError::Region)?;
        let (locks, ReadOptions { read_ts, isolation, passable, .. }) =
            (&node.scheduler.concurrency, &options);
        if isolation.minds_locks() {
            locks.note_read(*read_ts);
            let checked = read.parts.iter().try_for_each(|part| match end_of(*part) {
                None => locks.check_key(&DataKey::from_raw(part.start()), *read_ts, passable),
                Some(end) => locks.check_range(part.start(), end, *read_ts, passable),
            });
            checked.map_err(|error| match error {
                CommandError::Locked { key, lock } => lock_error(*isolation, *read_ts, key, lock),
                error => error,
            })?;
        }
        let (scheduler, traffic) = (&*node.scheduler, &*node.traffic);
        Ok(Self { scheduler, traffic, shortcuts: node.shortcuts, options, snapshot: None })
    }

    /// The state that a cursor reads. `snapshot` is called once the row cache has issued its ticket.
    fn view(
        &self,
        at: &ReadAt,
        snapshot: impl FnOnce() -> Arc<dyn Snapshot>,
    ) -> Result<ReadView, CommandError> {
        let (options, rows) = (&self.options, &self.scheduler.rows);
        assert!(
            !options.isolation.minds_locks()
                || options.read_ts.is_max()
                || options.read_ts <= self.scheduler.concurrency.max_ts(),
            "a read is announced before it takes its snapshot"
        );
        let hot_rows = (!options.is_follower).then(|| (Arc::clone(rows), rows.ticket()));
        Ok(ReadView {
            snapshot: leased(at, snapshot())?,
            hot_rows,
            read_ts: options.read_ts,
            isolation: options.isolation,
            passable: options.passable.clone(),
            fill_cache: options.fill_cache,
            shortcuts: self.shortcuts,
            cached: None,
            parts: Default::default(),
            traffic: None,
            overlay: None,
            omitted: options.omitted.clone(),
        })
    }

    fn key(&mut self, at: &ReadAt, raw_key: &[u8]) -> Result<Option<Entry<'static>>, CommandError> {
        let (options, scheduler) = (&self.options, self.scheduler);
        let ticket = self.snapshot.as_ref().map_or_else(|| scheduler.rows.ticket(), |(ticket, _)| *ticket);
        let mut read = |key: &DataKey| {
            let (_, snapshot) = match &mut self.snapshot {
                Some(taken) => taken,
                none => none.insert((ticket, leased(at, scheduler.engine.snapshot())?)),
            };
            options.point_getter(snapshot).read(key, raw_key).map(|found| (found.value, found.newest))
        };
        let key = DataKey::from_raw(raw_key);
        let value = match options.is_follower {
            true => read(&key).map(|(value, _)| value),
            false => {
                scheduler.rows.read_through(key, options.read_ts, options.fill_cache.then_some(ticket), read)
            }
        };
        match value {
            Ok(value) => {
                self.traffic.record_key(Access::Read, raw_key, value.as_ref().map_or(0, Bytes::len));
                Ok(value.map(Entry::Shared))
            }
            Err(error @ CommandError::Locked { .. }) => {
                Ok(Some(Entry::Locked(Box::new(error.to_key_error()))))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns whether the read is to continue.
    fn range(
        &self,
        at: &ReadAt,
        range: Keys<'_>,
        keys_only: bool,
        visit: &mut dyn FnMut(&[u8], Entry<'_>) -> bool,
    ) -> Result<bool, CommandError> {
        let (start, end) = (range.start(), end_of(range).unwrap_or_default());
        let bounds = KeyRange { start: Bytes::copy_from_slice(start), end: Bytes::copy_from_slice(end) };
        let direction =
            if matches!(range, Keys::Descending(..)) { Direction::Backward } else { Direction::Forward };
        let view = self.view(at, || self.scheduler.engine.snapshot())?;
        let mut cursor = RangeSource::new(view, vec![bounds], direction, matches!(range, Keys::Handles(..)));
        cursor.without_values = keys_only;
        let (mut first, mut last, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0, 0);
        let continues = loop {
            let take = |key: &[u8], value: &[u8]| {
                key.clone_into(if rows == 0 { &mut first } else { &mut last });
                (rows, bytes) = (rows + 1, bytes + value.len() as u64);
                if visit(key, Entry::Borrowed(value)) { Ok(()) } else { Err(Stop::Enough) }
            };
            match cursor.read(usize::MAX, take) {
                Ok(_) => break true,
                Err(Stop::Enough) => break false,
                Err(Stop::Failed(error)) => {
                    let CommandError::Locked { key, .. } = &error else { return Err(error) };
                    if !visit(key.as_bytes(), Entry::Locked(Box::new(error.to_key_error()))) {
                        break false;
                    }
                }
            }
        };
        if rows > 0 {
            self.traffic.record(Access::Read, [&first, if rows > 1 { &last } else { &first }], rows, bytes);
        }
        Ok(continues)
    }
}

/// Passes a snapshot only if the leader still has its lease. A thread can stall after the read was admitted, and a
/// replica that was removed meanwhile has lost its data. A follower makes its own check after the read.
fn leased(at: &ReadAt, snapshot: Arc<dyn Snapshot>) -> Result<Arc<dyn Snapshot>, CommandError> {
    if let ReadAt::Leader(region) = at
        && region.lead.is_some()
    {
        region.check_service().map_err(CommandError::Region)?;
    }
    Ok(snapshot)
}

/// The exclusive end of a range, which is empty if it has none; `None` for a single key.
fn end_of(part: Keys<'_>) -> Option<&[u8]> {
    match part {
        Keys::Ascending(_, end) | Keys::Descending(_, end) | Keys::Handles(_, end) => Some(end),
        _ => None,
    }
}

fn check_part(region: &Region, read: Read<'_>, part: Keys<'_>) -> Result<(), CommandError> {
    let (context, start, end) = (Some(read.context), part.start(), end_of(part));
    match end {
        None => api::check_keys(context, KeyMode::Txn, [start])?,
        Some(end) => api::check_range(context, KeyMode::Txn, start, end)?,
    }
    region.check_key(start).map_err(CommandError::Region)?;
    match end.filter(|end| region.clamp(start, end).1 != *end) {
        // The end of the region is the first key that it does not have.
        Some(_) => region.check_key(&region.raw_end).map_err(CommandError::Region),
        None => Ok(()),
    }
}
