//! The store's side of the change feed: returns the commits of a region between two timestamps.
//!
//! A request is a snapshot read at its upper timestamp. It raises `max_ts` and stops at any lock that could still
//! commit at or below it, so a response proves that the timestamp is *resolved*: no further commit can appear there.
//! Requests are idempotent, and a split, a new leader or a restart needs no handover. The client moves the commit
//! of a running transaction above the timestamp, as any reader does, so a long commit does not stop the feed.
//!
//! The commits come from the [`window`] that follows the apply stream, or from a scan where it is incomplete.
//! A request that names no consumer subscribes to nothing, and fails instead of scanning or returning a backlog.

mod page;
mod window;

use std::sync::Arc;

use tidewater_codec::feed::{RegionVersion, Request, write_unchanged};
use tidewater_codec::{TimeStamp, mvcc::Lock};
use tidewater_proto::coprocessor as wire;
use tokio::time::{Duration, timeout};

use self::page::Page;
pub(crate) use self::window::CommitWindow;
use crate::Snapshot;
use crate::error::{CommandError, lock_info};
use crate::lock_holders::Found;
use crate::mvcc::{IsolationLevel, LockVerdict, PassableLocks, data_range, judge_lock};
use crate::node::{Parts, current_ts};
use crate::region::Region;

/// How long a request waits for writes in progress before it reports their locks.
const WRITER_WAIT_MAX: Duration = Duration::from_millis(100);
/// A request without a consumer comes from a query that has another way to its result. It is refused before the
/// values of more changes than this are read.
const RECENT_RECORDS_MAX: usize = 16_384;

#[derive(Clone)]
pub(crate) struct ChangeFeed {
    parts: Parts,
    window: Arc<CommitWindow>,
}

/// The commits that a request asks for, apart from their key range.
#[derive(Clone, Copy)]
struct Selection {
    after: TimeStamp,
    until: TimeStamp,
    row_images: bool,
    may_scan: bool,
}

impl Selection {
    /// Whether an engine key is an index entry that is not wanted.
    fn skips(&self, key: &[u8]) -> bool {
        self.row_images && key.starts_with(b"zt") && key.get(11..window::PREFIX_LEN) == Some(b"_i")
    }

    fn covers(&self, commit_ts: TimeStamp) -> bool {
        self.after < commit_ts && commit_ts <= self.until
    }
}

impl ChangeFeed {
    pub(crate) fn new(parts: &Parts, window: Arc<CommitWindow>) -> Self {
        Self { parts: parts.clone(), window }
    }

    pub(crate) async fn respond(&self, request: wire::Request) -> wire::Response {
        self.try_respond(request)
            .await
            .unwrap_or_else(|other_error| wire::Response { other_error, ..Default::default() })
    }

    async fn try_respond(&self, request: wire::Request) -> Result<wire::Response, String> {
        let Request { consumer, after, checkpoint, row_images, survey, .. } =
            Request::decode(&request.data).map_err(|error| error.to_string())?;
        let has_consumer = !consumer.is_empty();
        let selection =
            Selection { after, until: request.start_ts.into(), row_images, may_scan: has_consumer };
        if selection.until.is_max() {
            return Err("a change feed request needs a timestamp".to_owned());
        }
        if has_consumer && let Some(last_gap) = self.window.subscribe(consumer, checkpoint) {
            let now = current_ts(&*self.parts.pd).await.map_err(|error| error.to_string())?;
            self.window.close_gaps(last_gap, now);
        }
        let scheduler = &self.parts.scheduler;
        scheduler.concurrency.note_read(selection.until);
        for range in &request.ranges {
            let _ = timeout(
                WRITER_WAIT_MAX,
                scheduler.await_writers_in(&range.start, &range.end, selection.until),
            )
            .await;
        }
        let feed = self.clone();
        let read = self.parts.compute.spawn(async move {
            let mut data = Vec::new();
            write_unchanged(&if survey { feed.unchanged_regions(selection) } else { Vec::new() }, &mut data);
            feed.read(&request, selection, data)
        });
        let response = read.await.map_err(|error| error.to_string())?;
        if scheduler.concurrency.collected() > after {
            return Err(format!("the changes after timestamp {after} have been garbage collected"));
        }
        response.or_else(|error| match error {
            CommandError::Locked { key, lock } => {
                Ok(wire::Response { locked: Some(lock_info(&key, &lock)), ..Default::default() })
            }
            CommandError::Region(error) => {
                Ok(wire::Response { region_error: Some(*error), ..Default::default() })
            }
            error => Err(error.to_string()),
        })
    }

    fn read(
        &self,
        request: &wire::Request,
        selection: Selection,
        data: Vec<u8>,
    ) -> Result<wire::Response, CommandError> {
        let region = self.parts.regions.check(request.context.as_ref()).map_err(CommandError::Region)?;
        let resolved = request.context.iter().flat_map(|context| context.resolved_locks.clone()).collect();
        let passable = PassableLocks { resolved, committed: Vec::new() };
        let (mut page, mut scanned) = (Page::new(selection, data), None);
        for wire::KeyRange { start, end } in &request.ranges {
            region.check_key(start).map_err(CommandError::Region)?;
            if region.clamp(start, end).1 != &end[..] {
                region.check_key(end).map_err(CommandError::Region)?;
            }
            let snapshot = self.resolve(start, end, selection.until, &passable)?;
            let (lower, upper) = data_range(start, end);
            let recent = self.window.view(selection);
            let is_wanted = |records: &Vec<_>| selection.may_scan || records.len() <= RECENT_RECORDS_MAX;
            let resume = match recent.records(&lower, &upper).filter(is_wanted) {
                Some(records) => page.add_records(&snapshot, &records)?,
                None if selection.may_scan => page.scan(&snapshot, lower, upper)?,
                None => {
                    let other_error = format!(
                        "the changes after timestamp {} are too many or not in memory",
                        selection.after
                    );
                    return Ok(wire::Response { other_error, ..Default::default() });
                }
            };
            if let Some(resume) = resume {
                scanned = Some(wire::KeyRange { start: start.clone(), end: resume.into_bytes().into() });
                break;
            }
        }
        region.check_service().map_err(CommandError::Region)?;
        Ok(wire::Response { data: page.finish().into(), range: scanned, ..Default::default() })
    }

    /// Returns a snapshot that has every commit up to `until`, or a lock that may still become one. The window must be
    /// read afterwards: a commit enters it before its lock disappears.
    fn resolve(
        &self,
        start: &[u8],
        end: &[u8],
        until: TimeStamp,
        passable: &PassableLocks,
    ) -> Result<Arc<dyn Snapshot>, CommandError> {
        self.parts.scheduler.concurrency.check_range(start, end, until, passable)?;
        let (lower, upper) = data_range(start, end);
        let Found { snapshot, locks } =
            self.parts.holders.search(&*self.parts.scheduler.engine, (&lower, &upper), &passable.resolved)?;
        // The minimum commit timestamp of any lock binds its whole transaction.
        let blocks = |lock: &Lock| {
            judge_lock(lock, &[], until, IsolationLevel::Snapshot, passable) != LockVerdict::Passes
        };
        match locks.into_iter().find(|(_, lock)| blocks(lock)) {
            Some((key, lock)) => Err(CommandError::Locked { key: key.raw(), lock: Box::new(lock) }),
            None => Ok(snapshot),
        }
    }

    /// Lists the regions that are resolved and have no selected commit, which saves the client a request for each.
    fn unchanged_regions(&self, selection: Selection) -> Vec<RegionVersion> {
        let mut regions = self.parts.regions.all();
        let is_resolved = |region: &Arc<Region>| {
            region.check_service().is_ok()
                && self
                    .resolve(&region.raw_start, &region.raw_end, selection.until, &PassableLocks::default())
                    .is_ok()
        };
        // The first pass only avoids reading the locks of busy regions twice.
        self.window.view(selection).retain_unchanged(&mut regions);
        regions.retain(is_resolved);
        self.window.view(selection).retain_unchanged(&mut regions);
        regions.retain(|region| region.check_service().is_ok());
        regions.iter().filter_map(|region| Some((region.id(), region.meta.region_epoch?.version))).collect()
    }
}
