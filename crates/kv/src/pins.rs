//! The versions that branches of databases read below the safe point.
//!
//! Pins are ordinary transactional keys, so they survive splits, restarts and the loss of PD. A store reads them from
//! their region after it has learned a safe point. A clone writes its pins and then checks that the safe point has not
//! passed its timestamp. So either the store sees the pin, or the clone fails.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_catalog::internal::Pin;
use tidewater_codec::{EncodedKey, Key, PhysicalTableId, TimeStamp, physical_key};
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
    pins.get(pins.partition_point(|pin| *pin < version)).is_some_and(|pin| *pin < replaced)
}

/// Reads the pins once for each safe point.
pub(crate) struct PinReader {
    parts: Parts,
    known: Mutex<(TimeStamp, Arc<Pins>)>,
    /// A fault that simulations make.
    pub(crate) is_blind: AtomicBool,
}

impl PinReader {
    pub(crate) fn new(parts: &Parts) -> Self {
        let known = Mutex::new((TimeStamp::ZERO, Arc::default()));
        Self { parts: parts.clone(), known, is_blind: AtomicBool::new(false) }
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
        *self.known.lock() = (safe_point, Arc::clone(&pins));
        Ok(pins)
    }

    async fn read(&self, node: &dyn StoreService) -> Result<Pins, String> {
        let (mut pins, mut range) = (Pins::default(), Pin::range());
        while range.start < range.end {
            let (region, leader) = self.locate(&range.start).await?;
            let request = StoreRequest::Scan(kvrpcpb::ScanRequest {
                context: Some(kvrpcpb::Context {
                    region_id: region.id,
                    region_epoch: region.region_epoch,
                    peer: Some(leader),
                    ..Default::default()
                }),
                start_key: Bytes::copy_from_slice(range.start.as_bytes()),
                end_key: Bytes::copy_from_slice(range.end.as_bytes()),
                limit: PINS_PER_REQUEST,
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
            for pair in &response.pairs {
                let pin = Pin::decode(&pair.value).ok_or("a pin is damaged or has a newer format")?;
                pins.add(pin.base, TimeStamp::new(pin.ts));
            }
            range.start = match response.pairs.last() {
                Some(last) if response.pairs.len() >= PINS_PER_REQUEST as usize => {
                    Key::new(&last.key[..]).next()
                }
                _ if region.end_key.is_empty() => break,
                _ => EncodedKey::from_encoded(&region.end_key[..])
                    .decode()
                    .map_err(|error| error.to_string())?,
            };
        }
        Ok(pins)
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
