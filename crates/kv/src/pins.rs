//! The versions that branches of databases read below the safe point.
//!
//! Pins are ordinary transactional keys, so they survive splits, restarts and the loss of PD. A store reads them from
//! their region after it has learned a safe point. A clone writes its pins and then checks that the safe point has not
//! passed its timestamp. So either the store sees the pin, or the clone fails.
//!
//! A forced recovery or a salvage can lose pins and keep their tables. Both need the store to be stopped. So after its
//! start, a store also reads the records of the branch tables that have no pin, until it finds none with a base.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_catalog::internal::Pin;
use tidewater_codec::{EncodedKey, Key, PhysicalTableId, TimeStamp, physical_key};
use tidewater_proto::internal::branch::{self, KEYS_END, KEYS_START};
use tidewater_proto::{StoreRequest, StoreResponse, StoreService, errorpb, kvrpcpb, metapb, pdpb};

use crate::error::CommandError;
use crate::mvcc::DataKey;
use crate::node::Parts;

const PINS_PER_REQUEST: u32 = 4096;

/// The pinned timestamps of each table, in ascending order.
#[derive(Default)]
pub(crate) struct Pins(BTreeMap<PhysicalTableId, Vec<TimeStamp>>);

impl Pins {
    pub(crate) fn add(&mut self, table: PhysicalTableId, ts: TimeStamp) {
        let times = self.0.entry(table).or_default();
        if let Err(position) = times.binary_search(&ts) {
            times.insert(position, ts);
        }
    }

    pub(crate) fn of(&self, key: &DataKey) -> &[TimeStamp] {
        if self.0.is_empty() {
            return &[];
        }
        let times = physical_key::table_of(key.raw().as_bytes()).and_then(|table| self.0.get(&table));
        times.map_or(&[], Vec::as_slice)
    }
}

/// Whether a reader at one of the `pins` sees a version that was replaced at `replaced`.
pub(crate) fn is_pinned(pins: &[TimeStamp], version: TimeStamp, replaced: TimeStamp) -> bool {
    debug_assert!(
        pins.is_sorted() && version < replaced,
        "pins ascend, and versions are visited newest first"
    );
    pins.get(pins.partition_point(|pin| *pin < version)).is_some_and(|pin| *pin < replaced)
}

/// Reads the pins once for each safe point.
pub(crate) struct PinReader {
    parts: Parts,
    known: Mutex<(TimeStamp, Arc<Pins>)>,
    /// Whether a read has shown that every branch table has its pin.
    is_complete: AtomicBool,
    /// A fault that simulations make.
    pub(crate) is_blind: AtomicBool,
}

impl PinReader {
    pub(crate) fn new(parts: &Parts) -> Self {
        let known = Mutex::new((TimeStamp::ZERO, Arc::default()));
        Self {
            parts: parts.clone(),
            known,
            is_complete: AtomicBool::new(false),
            is_blind: AtomicBool::new(false),
        }
    }

    /// Returns the pins that a collection at `safe_point` must respect. After an error, a client tries again.
    pub(crate) async fn at(
        &self,
        node: &dyn StoreService,
        safe_point: TimeStamp,
    ) -> Result<Arc<Pins>, CommandError> {
        if self.is_blind.load(Ordering::Relaxed) {
            return Ok(Arc::default());
        }
        let (read_for, pins) = self.known.lock().clone();
        if safe_point <= read_for {
            return Ok(pins);
        }
        let pins = Arc::new(self.read(node).await.map_err(|reason| {
            CommandError::Region(Box::new(errorpb::Error {
                message: format!("cannot read the pins of branches: {reason}"),
                stale_command: Some(errorpb::StaleCommand {}),
                ..Default::default()
            }))
        })?);
        let mut known = self.known.lock();
        if known.0 < safe_point {
            *known = (safe_point, Arc::clone(&pins));
        }
        Ok(pins)
    }

    async fn read(&self, node: &dyn StoreService) -> Result<Pins, String> {
        let (mut pins, mut holders, mut range) = (Pins::default(), BTreeSet::new(), Pin::range());
        while range.start < range.end {
            for pair in
                self.next_page(node, &mut range, PINS_PER_REQUEST, kvrpcpb::IsolationLevel::Si).await?
            {
                let pin =
                    Pin::decode(&pair.value).filter(|pin| Pin::key(pin.holder).as_bytes() == &pair.key[..]);
                let pin = pin.ok_or("a pin is damaged or has a newer format")?;
                pins.add(pin.base, TimeStamp::new(pin.ts));
                holders.insert(pin.holder);
            }
        }
        if !self.is_complete.load(Ordering::Relaxed) {
            let is_complete = self.add_lost(node, &holders, &mut pins).await?;
            self.is_complete.store(is_complete, Ordering::Relaxed);
        }
        Ok(pins)
    }

    /// Adds the bases of the branch tables that are not among `holders`. Returns whether there were none.
    async fn add_lost(
        &self,
        node: &dyn StoreService,
        holders: &BTreeSet<PhysicalTableId>,
        pins: &mut Pins,
    ) -> Result<bool, String> {
        let (mut is_complete, mut range) = (true, Key::new(KEYS_START)..Key::new(KEYS_END));
        while range.start < range.end {
            // The record is the first key of its table. The locks below the safe point have been resolved.
            let Some(first) = self.next_page(node, &mut range, 1, kvrpcpb::IsolationLevel::Rc).await?.pop()
            else {
                continue;
            };
            let Some(table) = physical_key::table_of(&first.key) else { continue };
            if branch::is_record(&first.key)
                && !holders.contains(&table)
                && let Some((base, ts)) = branch::decode_record(&first.value).flatten()
            {
                pins.add(PhysicalTableId(base), TimeStamp::new(ts));
                is_complete = false;
            }
            range.start = physical_key::table_range(table).end;
        }
        Ok(is_complete)
    }

    /// Reads the newest pairs at the start of `range` from one region, and moves that start past them.
    async fn next_page(
        &self,
        node: &dyn StoreService,
        range: &mut Range<Key>,
        limit: u32,
        isolation: kvrpcpb::IsolationLevel,
    ) -> Result<Vec<kvrpcpb::KvPair>, String> {
        let (region, leader) = self.locate(&range.start).await?;
        let request = StoreRequest::Scan(kvrpcpb::ScanRequest {
            context: Some(kvrpcpb::Context {
                region_id: region.id,
                region_epoch: region.region_epoch,
                peer: Some(leader),
                isolation_level: isolation as i32,
                ..Default::default()
            }),
            start_key: Bytes::copy_from_slice(range.start.as_bytes()),
            end_key: Bytes::copy_from_slice(range.end.as_bytes()),
            limit,
            version: TimeStamp::MAX.into_inner(),
            ..Default::default()
        });
        let StoreResponse::Scan(response) = self.call(node, leader.store_id, request).await? else {
            return Err("unexpected response".to_owned());
        };
        if let Some(error) = response.region_error {
            return Err(error.message);
        }
        if response.error.is_some() || response.pairs.iter().any(|pair| pair.error.is_some()) {
            return Err("a transaction is changing them".to_owned());
        }
        let next = match response.pairs.last() {
            Some(last) if response.pairs.len() >= limit as usize => Key::new(&last.key[..]).next(),
            _ if region.end_key.is_empty() => range.end.clone(),
            _ => EncodedKey::from_encoded(&region.end_key[..]).decode().map_err(|error| error.to_string())?,
        };
        debug_assert!(next > range.start, "each page advances the scan");
        range.start = next;
        Ok(response.pairs)
    }

    async fn locate(&self, key: &Key) -> Result<(metapb::Region, metapb::Peer), String> {
        if let Some(region) = self.parts.regions.containing(key.as_bytes()) {
            return Ok((region.meta.clone(), region.peer));
        }
        let region_key = key.encode().into_bytes().into();
        let found =
            self.parts.pd.get_region(pdpb::GetRegionRequest { region_key, ..Default::default() }).await;
        let found = found.map_err(|error| error.to_string())?;
        let region = found.region.ok_or("PD does not know their region")?;
        let leader = found.leader.or(region.peers.first().copied()).ok_or("their region has no leader")?;
        Ok((region, leader))
    }

    async fn call(
        &self,
        node: &dyn StoreService,
        store_id: u64,
        request: StoreRequest,
    ) -> Result<StoreResponse, String> {
        let links = &self.parts.links;
        let response = if store_id == self.parts.store_id {
            node.call(request).await
        } else {
            let link = links.get(store_id).await.map_err(|error| error.to_string())?;
            link.call(request).await.inspect_err(|_| links.forget(store_id))
        };
        response.map_err(|error| error.to_string())
    }
}
