//! A read with steps: a plan fragment, whose operators run over the cursor.

use std::sync::Arc;

use tidewater_codec::TimeStamp;
use tidewater_proto::internal::command::Read;
use tidewater_proto::internal::wire::omitted;
use tidewater_proto::{Keys, coprocessor as wire};
use tidewater_types::internal::Shortcut;

use super::Reader;
use crate::columnar::Parts;
use crate::coprocessor;
use crate::error::{CommandError, lock_info};
use crate::key_traffic::{Access, KeyTraffic};
use crate::mvcc::IsolationLevel;
use crate::node::Node;
use crate::node::follower::ReadAt;
use crate::region::{Region, RegionError};

/// The maximum number of a fragment's ranges that are sampled for the region's read load.
const SAMPLED_RANGES_MAX: usize = 16;

impl Node {
    pub(in crate::node) async fn coprocessor(&self, request: wire::Request) -> wire::Response {
        if request.tp == tidewater_codec::feed::Request::TYPE {
            return Box::pin(self.feed.respond(request)).await;
        }
        let at = self.as_leader(request.context.as_ref());
        self.fragment(request, at).await
    }

    pub(in crate::node) async fn fragment(
        &self,
        request: wire::Request,
        at: Result<ReadAt, RegionError>,
    ) -> wire::Response {
        let admitted = at.map_err(CommandError::Region).and_then(|region| {
            let context = request.context.as_ref().expect("a request without a context names no region");
            let parts: Vec<_> =
                request.ranges.iter().map(|range| Keys::Ascending(&range.start, &range.end)).collect();
            let omitted = &omitted(context);
            let read = Read { context, ts: request.start_ts, parts: &parts, omitted, keys_only: false };
            Ok((Reader::admit(self, &region, read)?, region))
        });
        let (reader, region) = match admitted {
            Ok(admitted) => admitted,
            Err(error) => return refusal(error),
        };
        let options = &reader.options;
        let has_versions = (request.is_cache_enabled || self.columns.memory.is_some())
            && !options.is_follower
            && options.isolation == IsolationLevel::Snapshot
            && self.has_versions(&region);
        // Before the snapshot is taken: see `data_version`.
        let version =
            region.version.current().filter(|_| has_versions && region.version.stands_above(options.read_ts));
        if let Some(version) = version
            && request.is_cache_enabled
            && version == request.cache_if_match_version
        {
            metrics::counter!("tidewater_kv_coprocessor_cache_hit_total").increment(1);
            return wire::Response {
                is_cache_hit: true,
                can_be_cached: true,
                cache_last_version: version,
                ..Default::default()
            };
        }
        let version = version.filter(|_| {
            options.passable.resolved.is_empty()
                && options.passable.committed.is_empty()
                && region.version.is_quiet()
        });
        let mut parts = Parts::default();
        let view = reader.view(&region, || {
            let snapshot;
            (snapshot, parts) = self.columns.snapshot();
            snapshot
        });
        let view = match view {
            Ok(view) => view,
            Err(error) => return refusal(error),
        };
        let cached =
            (has_versions && !options.read_ts.is_max()).then(|| self.cached_region(&region)).flatten();
        let version = version.filter(|_| request.is_cache_enabled);
        let traffic = (request.ranges.len() == 1).then(|| Arc::clone(&self.traffic));
        let view = coprocessor::ReadView { cached, parts, traffic, ..view };
        let config = coprocessor::CoprocessorConfig::default();
        // What is read is not known here but by what comes out of it.
        let step = request.ranges.len().div_ceil(SAMPLED_RANGES_MAX).max(1);
        let ranges: Vec<_> = request.ranges.iter().step_by(step).cloned().collect();
        let response = coprocessor::execute(request, view, config, &self.compute).await;
        if ranges.len() > 1 {
            record_ranges(&self.traffic, &ranges, &response);
        }
        let read = ranges.iter().map(|range| (&range.start[..], &range.end[..]));
        region.load.reads.note_scanned(response.scanned_keys());
        region.load.reads.note_ranges(read, 1, coprocessor::response_bytes(&response));
        wire::Response {
            can_be_cached: response.can_be_cached && version.is_some(),
            cache_last_version: version.unwrap_or_default(),
            ..response
        }
    }

    /// The column cache for a request that has checked the in-memory locks.
    fn cached_region(&self, region: &Arc<Region>) -> Option<coprocessor::CachedRegion> {
        let may_cache = self.shortcuts.has(Shortcut::ColumnCache) && region.is_current();
        let cache = Arc::clone(self.columns.memory.as_ref().filter(|_| may_cache)?);
        let (region, engine) = (Arc::clone(region), Arc::clone(&self.scheduler.engine));
        Some(coprocessor::CachedRegion { region, cache, engine })
    }

    /// Whether the region's data has versions. They begin soon after the first request that asks for them, which does
    /// not wait: a read needs no placement driver.
    fn has_versions(&self, region: &Arc<Region>) -> bool {
        if region.version.is_settled() {
            return true;
        }
        if region.is_on_its_own() && region.version.may_settle() {
            let (pd, region) = (self.pd.clone(), region.clone());
            tokio::spawn(async move {
                let now = pd.timestamps(1).await.ok();
                let compose = |now: tidewater_proto::pdpb::Timestamp| {
                    TimeStamp::compose(now.physical.unsigned_abs(), now.logical.unsigned_abs())
                };
                region.version.settle(now.map(compose));
            });
        }
        false
    }
}

#[cold]
fn refusal(error: CommandError) -> wire::Response {
    match error {
        CommandError::Region(error) => wire::Response { region_error: Some(*error), ..Default::default() },
        CommandError::Locked { key, lock } => {
            wire::Response { locked: Some(lock_info(&key, &lock)), ..Default::default() }
        }
        error => wire::Response { other_error: error.to_string(), ..Default::default() },
    }
}

/// Divides the traffic of a request with several ranges among the starts of those that it reached.
fn record_ranges(traffic: &KeyTraffic, ranges: &[wire::KeyRange], response: &wire::Response) {
    let is_reached = |range: &&wire::KeyRange| {
        response.range.as_ref().is_none_or(|page| range.start < page.end && page.start < range.end)
    };
    let reached = ranges.iter().filter(is_reached);
    let count = (reached.clone().count() as u64).min(response.scanned_keys());
    let bytes = coprocessor::response_bytes(response) as u64;
    for (at, range) in (0..count).zip(reached) {
        let part = |total: u64| (total + at) / count;
        traffic.record(Access::Read, [&range.start[..]; 2], part(response.scanned_keys()), part(bytes));
    }
}
