//! How many mutations of a large transaction are in memory at a time.

use std::sync::Arc;

use tidewater_codec::mvcc::SHORT_VALUE_LEN_MAX;
use tidewater_proto::internal::command::Mutation;
use tidewater_resource::internal::memory::budget;
use tidewater_types::internal::Shortcut;

use crate::TxnError;
use crate::cluster::Cluster;
use crate::grouping::Keyed;
use crate::transaction::commit::LONE_STORE_REQUESTS;
use crate::transaction::mutations::Mutations;

/// What a mutation counts besides its key and value, for its copies in the client and the store.
const MUTATION_BYTES: usize = 256;
/// Long values pass through the store's log, where small commits wait behind them, so they count several times.
const LONG_VALUE_WEIGHT: usize = 4;
/// Without the shortcut, the chunks start at this size and double, so that small transactions have several.
const FEW_KEYS: usize = 3;

/// Counts a chunk while it is filled.
pub(in crate::transaction) struct ChunkSize {
    cluster: Arc<Cluster>,
    keys_max: usize,
    keys_left: usize,
    bytes_left: usize,
}

impl ChunkSize {
    pub(in crate::transaction) fn new(cluster: &Arc<Cluster>) -> Self {
        let keys_max = if cluster.shortcuts.has(Shortcut::WritesInMemory) { usize::MAX } else { FEW_KEYS };
        Self { cluster: Arc::clone(cluster), keys_max, keys_left: 0, bytes_left: 0 }
    }

    /// Starts a chunk. The large commits of a client divide one share of the memory among them.
    pub(in crate::transaction) fn begin(&mut self) {
        let config = &self.cluster.config;
        let share =
            budget().share(64, 1 << 20, 16 << 20) as usize / self.cluster.heart_beats.large_count().max(1);
        let bytes_max = config.request_bytes_max.saturating_mul(LONE_STORE_REQUESTS);
        self.bytes_left = share.max(config.request_bytes_max).min(bytes_max);
        self.keys_left = self.keys_max.min(config.request_keys_max.saturating_mul(LONE_STORE_REQUESTS));
        self.keys_max = self.keys_max.saturating_mul(2);
    }

    /// Returns whether the chunk has room for more.
    pub(in crate::transaction) fn add(&mut self, mutation: &Mutation) -> bool {
        let weight = if mutation.value.len() > SHORT_VALUE_LEN_MAX { LONG_VALUE_WEIGHT } else { 1 };
        self.bytes_left = self.bytes_left.saturating_sub(MUTATION_BYTES + weight * mutation.bytes());
        self.keys_left = self.keys_left.saturating_sub(1);
        self.bytes_left > 0 && self.keys_left > 0
    }

    /// The next chunk; `None` at the end.
    pub(in crate::transaction) fn take(
        &mut self,
        mutations: &mut Mutations,
    ) -> Result<Option<Vec<Mutation>>, TxnError> {
        tidewater_types::checkpoint();
        self.begin();
        let mut chunk = Vec::with_capacity(self.keys_left.min(self.bytes_left / MUTATION_BYTES + 1));
        for mutation in mutations {
            let mutation = mutation?;
            let has_room = self.add(&mutation);
            chunk.push(mutation);
            if !has_room {
                break;
            }
        }
        Ok((!chunk.is_empty()).then_some(chunk))
    }
}
