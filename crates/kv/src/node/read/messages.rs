//! `Get`, `BatchGet` and `Scan`: each message becomes a [`Read`], and its entries become the response.

use bytes::Bytes;
use tidewater_proto::internal::command::{Entry, Read};
use tidewater_proto::internal::wire;
use tidewater_proto::{Keys, kvrpcpb};

use super::read;
use crate::api::{self, KeyMode};
use crate::coprocessor::Load;
use crate::error::CommandError;
use crate::node::follower::ReadAt;
use crate::node::{ErrorSlots, Node};
use crate::region::RegionError;

/// What the three messages have in common.
struct Message<'m> {
    context: &'m Option<kvrpcpb::Context>,
    version: u64,
    keys_only: bool,
}

impl Node {
    pub(in crate::node) fn get(
        &self,
        request: &kvrpcpb::GetRequest,
        at: Result<ReadAt, RegionError>,
    ) -> kvrpcpb::GetResponse {
        let mut found = None;
        let message = Message { context: &request.context, version: request.version, keys_only: false };
        let read = message.read(self, at, &[Keys::One(&request.key)], |_, entry| {
            found = Some(entry.into_value());
            true
        });
        match (read, found) {
            (Err(error), _) => ErrorSlots::command(&error),
            (Ok(()), Some(Err(lock))) => ErrorSlots::key(*lock),
            (Ok(()), Some(Ok(value))) => kvrpcpb::GetResponse { value, ..Default::default() },
            (Ok(()), None) => kvrpcpb::GetResponse { not_found: true, ..Default::default() },
        }
    }

    pub(in crate::node) fn batch_get(
        &self,
        request: &kvrpcpb::BatchGetRequest,
        at: Result<ReadAt, RegionError>,
    ) -> kvrpcpb::BatchGetResponse {
        let parts: Vec<_> = request.keys.iter().map(|key| Keys::One(key)).collect();
        let mut pairs = Vec::with_capacity(parts.len());
        let message = Message { context: &request.context, version: request.version, keys_only: false };
        let read = message.read(self, at, &parts, |key, entry| {
            pairs.push(pair(key, entry));
            true
        });
        read.map_or_else(
            |error| ErrorSlots::command(&error),
            |()| kvrpcpb::BatchGetResponse { pairs, ..Default::default() },
        )
    }

    pub(in crate::node) fn scan(
        &self,
        request: &kvrpcpb::ScanRequest,
        at: Result<ReadAt, RegionError>,
    ) -> kvrpcpb::ScanResponse {
        let region = match &at {
            Ok(region) => std::sync::Arc::clone(region),
            Err(error) => return ErrorSlots::region((**error).clone()),
        };
        if let Some(busy) = Load::of_process().rejection() {
            return ErrorSlots::region(busy);
        }
        let (start, end) = bounds_of(request);
        if let Err(error) = api::check_range(request.context.as_ref(), KeyMode::Txn, start, end) {
            return ErrorSlots::command(&error.into());
        }
        let (start, end) = region.clamp(start, end);
        let part = if request.reverse { Keys::Descending(start, end) } else { Keys::Ascending(start, end) };
        let part = (request.limit > 0 && (end.is_empty() || start < end)).then_some(part);
        let (mut pairs, mut rows) = (Vec::new(), 0_u32);
        let message =
            Message { context: &request.context, version: request.version, keys_only: request.key_only };
        let read = message.read(self, at, part.as_slice(), |key, entry| {
            let is_row = entry.value().is_some();
            if !is_row || rows.is_multiple_of(request.sample_step.max(1)) {
                pairs.push(pair(key, entry));
            }
            rows = rows.wrapping_add(is_row.into());
            pairs.len() < request.limit as usize
        });
        read.map_or_else(
            |error| ErrorSlots::command(&error),
            |()| kvrpcpb::ScanResponse { pairs, ..Default::default() },
        )
    }
}

impl Message<'_> {
    fn read(
        &self,
        node: &Node,
        at: Result<ReadAt, RegionError>,
        parts: &[Keys<'_>],
        mut visit: impl FnMut(&[u8], Entry<'_>) -> bool,
    ) -> Result<(), CommandError> {
        let at = at.map_err(CommandError::Region)?;
        let context = self.context.as_ref().expect("a request without a context names no region");
        let omitted = &wire::omitted(context);
        let command = Read { context, ts: self.version, parts, omitted, keys_only: self.keys_only };
        let mut bytes_left = wire::bytes_max(context).unwrap_or(usize::MAX);
        read(node, &at, command, &mut |_, key, entry| {
            bytes_left = bytes_left.saturating_sub(entry.value().map_or(0, <[u8]>::len));
            visit(key, entry) && bytes_left > 0
        })
    }
}

/// The lower and the upper end. A reverse scan names its upper end first.
pub(in crate::node) fn bounds_of(request: &kvrpcpb::ScanRequest) -> (&Bytes, &Bytes) {
    if request.reverse {
        (&request.end_key, &request.start_key)
    } else {
        (&request.start_key, &request.end_key)
    }
}

fn pair(key: &[u8], entry: Entry<'_>) -> kvrpcpb::KvPair {
    let key = Bytes::copy_from_slice(key);
    match entry.into_value() {
        Ok(value) => kvrpcpb::KvPair { error: None, key, value },
        Err(lock) => kvrpcpb::KvPair { error: Some(*lock), key, value: Bytes::new() },
    }
}
