//! How diagnostics travel in the messages of the public protocol.
//!
//! A diagnostics request is a coprocessor request without a region, which TiKV and older stores refuse with an error.

use prost::Message;

use crate::{StoreRequest, StoreResponse, coprocessor, diagnosticspb, kvrpcpb};

impl diagnosticspb::Request {
    /// The type of the coprocessor request that carries it.
    pub const TYPE: i64 = 1000;

    /// Wraps it in a store request.
    pub fn to_store_request(&self) -> StoreRequest {
        let data = self.encode_to_vec().into();
        StoreRequest::Coprocessor(coprocessor::Request { tp: Self::TYPE, data, ..Default::default() })
    }
}

impl diagnosticspb::Response {
    /// Wraps it in a store response.
    pub fn to_store_response(&self) -> StoreResponse {
        StoreResponse::Coprocessor(coprocessor::Response {
            data: self.encode_to_vec().into(),
            ..Default::default()
        })
    }

    /// Returns `None` if the store refused the request.
    pub fn from_store_response(response: StoreResponse) -> Option<Self> {
        let StoreResponse::Coprocessor(response) = response else { return None };
        Self::decode(response.data)
            .ok()
            .filter(|_| response.region_error.is_none() && response.other_error.is_empty())
    }
}

impl coprocessor::Response {
    /// The number of keys that the store scanned for this response.
    pub fn scanned_keys(&self) -> u64 {
        self.exec_details_v2
            .and_then(|details| details.scan_detail_v2)
            .map_or(0, |scan| scan.processed_versions)
    }
}

impl From<u128> for diagnosticspb::TraceId {
    fn from(id: u128) -> Self {
        Self { high: (id >> 64) as u64, low: id as u64 }
    }
}

impl From<diagnosticspb::TraceId> for u128 {
    fn from(id: diagnosticspb::TraceId) -> Self {
        Self::from(id.high) << 64 | Self::from(id.low)
    }
}

/// What a request with a [`diagnosticspb::Tag`] cost its store.
///
/// The response carries it in `total_versions`, which Tidewater does not otherwise set: a 4-bit mark that no real count
/// reaches, 28 bits of lock wait in microseconds, and 32 bits of CPU time in units of 100 ns. Both times saturate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestCost {
    /// CPU time.
    pub cpu_ns: u64,
    /// Time in lock queues.
    pub lock_wait_ns: u64,
}

const COST_MARK: u64 = 0xc;
const WAIT_MAX: u64 = (1 << 28) - 1;
const CPU_MAX: u64 = (1 << 32) - 1;

impl RequestCost {
    /// Adds the cost to a response, if its type has execution details.
    pub fn attach(self, response: &mut StoreResponse) {
        let Some(details) = details_of(response) else { return };
        details.get_or_insert_default().scan_detail_v2.get_or_insert_default().total_versions = COST_MARK
            << 60
            | (self.lock_wait_ns / 1_000).min(WAIT_MAX) << 32
            | (self.cpu_ns / 100).min(CPU_MAX);
    }

    /// Removes the cost from a response, if the store reported it.
    pub fn detach(response: &mut StoreResponse) -> Option<Self> {
        let field = &mut details_of(response)?.as_mut()?.scan_detail_v2.as_mut()?.total_versions;
        let bits = (*field >> 60 == COST_MARK).then(|| std::mem::take(field))?;
        Some(Self { cpu_ns: (bits & CPU_MAX) * 100, lock_wait_ns: (bits >> 32 & WAIT_MAX) * 1_000 })
    }
}

fn details_of(response: &mut StoreResponse) -> Option<&mut Option<kvrpcpb::ExecDetailsV2>> {
    match response {
        StoreResponse::Get(response) => Some(&mut response.exec_details_v2),
        StoreResponse::BatchGet(response) => Some(&mut response.exec_details_v2),
        StoreResponse::Coprocessor(response) => Some(&mut response.exec_details_v2),
        StoreResponse::PessimisticLock(response) => Some(&mut response.exec_details_v2),
        StoreResponse::Prewrite(response) => Some(&mut response.exec_details_v2),
        StoreResponse::Commit(response) => Some(&mut response.exec_details_v2),
        _ => None,
    }
}
