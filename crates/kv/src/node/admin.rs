//! Commands that work on whole ranges.

use std::sync::Arc;

use tidewater_codec::TimeStamp;
use tidewater_proto::internal::{command::Output, wire};
use tidewater_proto::kvrpcpb;

use super::{Node, try_command, try_region};
use crate::{
    Cf, Durability, IteratorOptions, WriteBatch,
    api::{self, KeyMode},
    apply::RegionEvent,
    error::CommandError,
    meta,
    mvcc::data_range,
    raw::RawSpace,
    region::{KeyForm, Region},
    replication::WriteError,
};

impl Node {
    /// Any replica compacts, whether or not it leads.
    pub(super) async fn compact(&self, context: kvrpcpb::Context) -> Result<Output, CommandError> {
        self.regions.check_cluster(&context).map_err(CommandError::Region)?;
        if let Some(region) = self.held_regions().into_iter().find(|region| region.id == context.region_id) {
            self.collector.compact(&region).await?;
        }
        Ok(Output::Done)
    }

    pub(super) async fn gc_region(&self, request: kvrpcpb::GcRequest) -> kvrpcpb::GcResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        let safe_point = TimeStamp::new(request.safe_point);
        if !(request.context.as_ref().is_some_and(wire::is_deferrable) && self.collector.defer(safe_point)) {
            try_command!(self.collector.collect(self, &region, safe_point).await);
        }
        kvrpcpb::GcResponse::default()
    }

    pub(super) async fn delete_range(
        &self,
        request: kvrpcpb::DeleteRangeRequest,
    ) -> kvrpcpb::DeleteRangeResponse {
        let context = request.context.as_ref();
        let region = try_region!(self.regions.check(context));
        try_command!(api::check_range(context, KeyMode::Txn, &request.start_key, &request.end_key));
        if request.notify_only {
            return kvrpcpb::DeleteRangeResponse::default();
        }
        let (start, end) = region.clamp(&request.start_key, &request.end_key);
        match region.lead.is_some() {
            true => try_command!(self.delete_replicated(&region, &Cf::ALL, data_range(start, end)).await),
            false => try_command!(self.destroy_txn(start, end).await),
        }
        kvrpcpb::DeleteRangeResponse::default()
    }

    /// Removes what lies in a range of engine keys of a replicated region, on all its replicas.
    pub(super) async fn delete_replicated(
        &self,
        region: &Arc<Region>,
        families: &[Cf],
        (lower, upper): (Vec<u8>, Vec<u8>),
    ) -> Result<(), WriteError> {
        const KEYS_PER_BATCH: usize = 4096;
        for &cf in families {
            let mut next = Some(lower.clone());
            // Each look begins where the last one ended, and not behind everything that was just deleted.
            while let Some(from) = next.take() {
                let mut batch = WriteBatch::new();
                {
                    let options = IteratorOptions::range(from.clone(), Some(upper.clone()));
                    let mut cursor = self.scheduler.engine.snapshot().iterator(cf, options);
                    let mut valid = cursor.seek(&from).map_err(WriteError::Refused)?;
                    while valid && batch.ops().len() < KEYS_PER_BATCH {
                        batch.delete(cf, cursor.key().to_vec());
                        valid = cursor.next().map_err(WriteError::Refused)?;
                    }
                    if valid {
                        next = Some(cursor.key().to_vec());
                    }
                }
                if batch.is_empty() {
                    break;
                }
                self.scheduler.write(region, batch, Durability::Sync, Box::new(drop)).await?;
            }
        }
        region.load.note_emptied();
        Ok(())
    }

    /// Removes transactional data, or raw data of API version 2 if the range begins with its mode byte.
    ///
    /// Raw data of version 1 has no range of its own that could be told from transactional keys: `RawDeleteRange`
    /// removes that.
    pub(super) async fn unsafe_destroy_range(
        &self,
        request: kvrpcpb::UnsafeDestroyRangeRequest,
    ) -> kvrpcpb::UnsafeDestroyRangeResponse {
        // By intention without regard to regions: it goes to every store.
        let (context, start, end) = (request.context.as_ref(), &request.start_key, &request.end_key);
        if let Some(context) = context {
            try_region!(self.regions.check_cluster(context));
        }
        let is_raw = try_command!(api::is_v2(context)) && start.first() == Some(&KeyMode::Raw.byte());
        let mode = if is_raw { KeyMode::Raw } else { KeyMode::Txn };
        try_command!(api::check_range(context, mode, start, end));
        match mode {
            KeyMode::Txn => try_command!(self.destroy_txn(start, end).await),
            KeyMode::Raw => try_command!(self.destroy_raw(start, end).await),
        }
        kvrpcpb::UnsafeDestroyRangeResponse::default()
    }

    async fn destroy_txn(&self, start: &[u8], end: &[u8]) -> Result<(), WriteError> {
        let (lower, upper) = data_range(start, end);
        self.scheduler.pessimistic.forget(&lower, &upper);
        self.destroy_engine_range(&Cf::ALL, &lower, &upper).await
    }

    /// In all of the clients' column families.
    async fn destroy_raw(&self, start: &[u8], end: &[u8]) -> Result<(), WriteError> {
        for space in RawSpace::all().filter(|space| space.form == KeyForm::Encoded) {
            // An empty end is the end of the mode, which is the end of the space.
            let (lower, upper) = space.engine_range(start, end);
            self.destroy_engine_range(&[Cf::Default], &lower, &upper).await?;
        }
        Ok(())
    }

    /// Removes everything in a range of engine keys, for good when this returns.
    pub(super) async fn destroy_engine_range(
        &self,
        families: &[Cf],
        lower: &[u8],
        upper: &[u8],
    ) -> Result<(), WriteError> {
        let replication = &self.scheduler.replication;
        replication.check_writable().map_err(WriteError::Refused)?;
        // Before and after: who looks meanwhile finds it half done.
        self.replicas.iter().for_each(|replicas| replicas.consistency.note_destroyed(lower, upper));
        let served =
            self.regions.find_all(|region| region.meets_engine_range(lower, upper).then(|| region.clone()));
        let delete =
            || families.iter().try_for_each(|cf| self.scheduler.engine.delete_range(*cf, lower, upper));
        let event = RegionEvent::DeleteRange { lower, upper, served: &served };
        self.scheduler.stream.apply(&event, delete).map_err(WriteError::Unknown)?;
        served.iter().for_each(|region| region.load.note_emptied());
        // The engine removes ranges without a sync. A synced write behind it makes it last.
        self.replicas.iter().for_each(|replicas| replicas.consistency.note_destroyed(lower, upper));
        let mut fence = WriteBatch::new();
        meta::touch(&mut fence);
        replication.write(fence, Durability::Sync, Box::new(|_| ())).await
    }
}
