//! The generations of the stores' directories, which reveal an older copy of a store or of PD itself.

use tidewater_proto::PdError;
use tidewater_proto::internal::{GenerationRequest, GenerationResponse};

use super::PlacementDriver;
use super::checks::is_gone;
use crate::cluster::{StoreGeneration, Update};

impl PlacementDriver {
    pub(crate) async fn answer_generation(
        &self,
        request: GenerationRequest,
    ) -> Result<GenerationResponse, PdError> {
        let GenerationRequest { store_id, current, confirmed, .. } = request;
        let mut response = GenerationResponse { header: self.header(), ..Default::default() };
        self.update(move |cluster| {
            let Some(store) = cluster.stores.get(&store_id) else {
                response.is_store_unknown = true;
                return Ok((Vec::new(), response));
            };
            if is_gone(&store.store) {
                return Err(PdError::StoreTombstone { store_id });
            }
            let known = cluster.generations.get(&store_id).copied().unwrap_or_default();
            response.recorded = known.number;
            response.is_pd_behind = known.is_exact && known.number < confirmed;
            let generation = StoreGeneration { number: current, is_exact: true };
            if response.is_pd_behind || current < known.number || generation == known {
                return Ok((Vec::new(), response));
            }
            response.recorded = current;
            Ok((vec![Update::Generation { store_id, generation }], response))
        })
        .await
    }
}
