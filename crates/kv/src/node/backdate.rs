//! Requests that write below what was committed since: see [`Backdate`].
//!
//! A sorted run for a region without replicas goes past the scheduler, straight into the engine. It reads nothing, so
//! it needs no latches.

use std::sync::Arc;

use tidewater_codec::mvcc::{SHORT_VALUE_LEN_MAX, Write, WriteType};
use tidewater_codec::{CommitTs, Pairs, StartTs, number};
use tidewater_proto::kvrpcpb;

use super::{Node, try_command, try_region};
use crate::api::{self, KeyMode};
use crate::apply::RegionEvent;
use crate::commands::backdate::{Backdate, may_backdate};
use crate::mvcc::{DataKey, write_data_key};
use crate::region::{RegionGuard, Written};
use crate::{Cf, EngineError, WriteCost};

impl Node {
    pub(super) async fn backdate(&self, request: kvrpcpb::PrewriteRequest) -> kvrpcpb::PrewriteResponse {
        let context = request.context.as_ref();
        if !request.backdated_run.is_empty() && !self.is_replicated() {
            self.scheduler.yield_to_compaction().await;
        }
        let region = try_region!(self.regions.check(context));
        try_region!(self.check_room(context));
        if !request.backdated_run.is_empty() {
            return self.backdate_run(region, request).await;
        }
        let written = request.backdated.iter().map(|mutation| (&mutation.key[..], &mutation.value[..]));
        try_command!(api::check_keys(context, KeyMode::Txn, written.clone().map(|(key, _)| key)));
        try_command!(self.config.limits().check(written));
        let mut pairs = Vec::with_capacity(request.backdated.len());
        for mutation in request.backdated {
            try_region!(region.check_key(&mutation.key));
            pairs.push((DataKey::from_raw(&mutation.key), mutation.value.to_vec()));
        }
        let command = Backdate {
            pairs,
            start_ts: StartTs::new(request.start_version),
            commit_ts: CommitTs::new(request.min_commit_ts),
        };
        kvrpcpb::PrewriteResponse {
            backdated: try_command!(self.run(&region, &command).await),
            ..Default::default()
        }
    }

    async fn backdate_run(
        &self,
        region: RegionGuard,
        request: kvrpcpb::PrewriteRequest,
    ) -> kvrpcpb::PrewriteResponse {
        let (start_ts, commit_ts) =
            (StartTs::new(request.start_version), CommitTs::new(request.min_commit_ts));
        let pairs = try_command!(Pairs::from_bytes(request.backdated_run.into()));
        let keys = || pairs.iter().map(|(key, _)| key);
        try_command!(api::check_keys(request.context.as_ref(), KeyMode::Txn, keys()));
        let (limits, mut last, mut is_sorted) = (self.config.limits(), None, true);
        for pair @ (key, _) in pairs.iter() {
            try_command!(limits.check([pair]));
            is_sorted &= last.replace(key) < Some(key);
        }
        try_region!(keys().take(1).chain(last).try_for_each(|key| region.check_key(key)));
        try_command!(self.scheduler.replication.check_writable());
        if region.lead.is_some()
            || !is_sorted
            || !may_backdate(start_ts, commit_ts, &self.scheduler.concurrency)
        {
            return kvrpcpb::PrewriteResponse::default();
        }
        let (engine, stream) = (Arc::clone(&self.scheduler.engine), Arc::clone(&self.scheduler.stream));
        // It owns the guard: the region stays as it is, even if the client goes away.
        let ingest = move || {
            let (values, records) = versions(&pairs, start_ts, commit_ts);
            drop(pairs);
            region.version.note_timestamp(commit_ts.0);
            let mut runs =
                [(Cf::Default, &values), (Cf::Write, &records)].into_iter().filter(|(_, run)| run.size() > 0);
            let event = RegionEvent::Ingest { records: &records, served: std::slice::from_ref(&*region) };
            stream.apply(&event, || runs.try_for_each(|(cf, run)| engine.ingest(cf, run)))?;
            region.note_written(Written::of_runs(&values, &records));
            Ok(region)
        };
        let region = try_command!(match self.scheduler.engine.write_cost() {
            WriteCost::Memory => ingest(),
            WriteCost::Device => tokio::task::spawn_blocking(ingest).await.unwrap_or_else(|error| {
                Err(EngineError::Failed { operation: "ingest a sorted run", reason: error.to_string() })
            }),
        });
        self.manager.request_split_check(&region);
        kvrpcpb::PrewriteResponse { backdated: true, ..Default::default() }
    }
}

/// What the families `default` and `write` get.
fn versions(pairs: &Pairs, start_ts: StartTs, commit_ts: CommitTs) -> (Pairs, Pairs) {
    // Encoding and timestamps make a short pair half as large again.
    let (mut values, mut records) = (Pairs::default(), Pairs::with_capacity(2 * pairs.size()));
    let (mut key, mut record) = (Vec::new(), Vec::new());
    let mut previous = None;
    for (raw, value) in pairs.iter() {
        key.clear();
        write_data_key(raw, &mut key);
        let key_len = key.len();
        let is_short = value.len() <= SHORT_VALUE_LEN_MAX;
        if !is_short {
            number::write_u64_desc(start_ts.into_inner(), &mut key);
            values.push(&key, value);
            key.truncate(key_len);
        }
        number::write_u64_desc(commit_ts.into_inner(), &mut key);
        // The entries of an index mostly have the same value.
        if previous.replace(value) != Some(value) {
            record.clear();
            Write::new(WriteType::Put, start_ts, is_short.then(|| value.to_vec())).encode(&mut record);
        }
        records.push(&key, &record);
    }
    (values, records)
}
