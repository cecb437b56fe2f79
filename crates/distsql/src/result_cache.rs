//! Answers kept on the SQL node, to be given again while a region's data stays the same.
//!
//! The store decides: an answer comes with a version of the region's data, the next request of the same kind names it,
//! and the store says whether it still holds. What is saved is the work on the store and the bytes of the answer, not
//! the round trip.
//!
//! Only whole answers are kept, of fragments that reduce what they read, if they are small and took their time.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tidewater_codec::StartTs;
use tidewater_proto::coprocessor::Response;
use tidewater_txn::{CacheUse, RegionTask};
use tokio::time::Duration;

use crate::responses::{self, Request, Responses, describe};

/// Bytes of one answer.
pub(crate) const ANSWER_BYTES_MAX: usize = 256 << 10;
/// What is answered faster is not worth its place.
const ANSWER_TIME_MIN: Duration = Duration::from_millis(5);

/// Answers of stores; shared by the sessions of a SQL node.
pub struct ResultCache {
    pub(crate) responses: Responses,
    time_min: Duration,
    hits: AtomicU64,
}

impl Default for ResultCache {
    fn default() -> Self {
        Self::keeping_from(ANSWER_TIME_MIN)
    }
}

impl ResultCache {
    /// A cache of answers that took at least so long.
    pub fn keeping_from(time_min: Duration) -> Self {
        Self { responses: Responses::default(), time_min, hits: AtomicU64::new(0) }
    }

    /// Answers that were given again so far.
    pub fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }

    /// What a request may say of an answer that is here.
    pub(crate) fn look(&self, fragment: &Bytes, task: &RegionTask, ts: StartTs) -> Look<'_> {
        let key = describe(fragment, task).filter(|_| ts != tidewater_txn::Snapshot::LATEST);
        let key = key.map(|bytes| Request { lease: None, bytes: bytes.into() });
        let kept = key.as_ref().and_then(|key| self.responses.get(key)).filter(|kept| kept.ts <= ts);
        Look { cache: self, key, kept, ts }
    }
}

/// A look into the cache, before a request.
pub(crate) struct Look<'a> {
    cache: &'a ResultCache,
    /// `None`: the answer cannot be kept.
    key: Option<Request>,
    kept: Option<responses::Response>,
    ts: StartTs,
}

impl Look<'_> {
    /// The number of keys that the cached result was computed from.
    pub(crate) fn scanned_keys(&self) -> Option<u64> {
        self.kept.as_ref().map(|kept| kept.scanned_keys)
    }

    /// For the request.
    pub(crate) fn cache_use(&self) -> CacheUse {
        match (&self.key, &self.kept) {
            (None, _) => CacheUse::Never,
            (Some(_), None) => CacheUse::Keep,
            (Some(_), Some(kept)) => CacheUse::Have(kept.version),
        }
    }

    /// The data of an answer: kept, if it was a hit; to be kept perhaps. `None` if the store means an answer that is
    /// not here. `complete` makes a self-contained answer of one whose rows were handed over in memory.
    pub(crate) fn settle(
        self,
        mut response: Response,
        is_whole: bool,
        took: Duration,
        complete: impl FnOnce(&Bytes) -> Option<Bytes>,
    ) -> Option<Bytes> {
        if response.is_cache_hit {
            metrics::counter!("tidewater_distsql_result_cache_total", "outcome" => "hit").increment(1);
            self.cache.hits.fetch_add(1, Ordering::Relaxed);
            return self.kept?.data;
        }
        let Some(key) = self.key else { return Some(response.data) };
        metrics::counter!("tidewater_distsql_result_cache_total", "outcome" => "miss").increment(1);
        let worth = response.data.len() <= ANSWER_BYTES_MAX && took >= self.cache.time_min;
        if worth
            && is_whole
            && response.can_be_cached
            && response.cache_last_version != 0
            && let Some(data) = complete(&response.data)
        {
            response.data = data.clone();
            let (version, scanned_keys) = (response.cache_last_version, response.scanned_keys());
            let kept = responses::Response {
                data: Some(data),
                rest: Vec::new(),
                version,
                ts: self.ts,
                scanned_keys,
            };
            self.cache.responses.put(key, kept);
        }
        Some(response.data)
    }
}
