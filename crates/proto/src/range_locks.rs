//! How range lock commands travel in the messages of the public protocol.
//!
//! Each is the data of a coprocessor request, which TiKV and older stores refuse without executing it.

use prost::Message;

use crate::internal::rangelockpb::{Request, Response};
use crate::{StoreRequest, StoreResponse, coprocessor};

impl Request {
    /// The type of the coprocessor request that carries it.
    pub const TYPE: i64 = 1300;

    /// Wraps it in a store request. The context moves to the envelope, where routing and metering look for it.
    pub fn into_store_request(mut self) -> StoreRequest {
        let context = self.context.take();
        let data = self.encode_to_vec().into();
        StoreRequest::Coprocessor(coprocessor::Request {
            tp: Self::TYPE,
            context,
            data,
            ..Default::default()
        })
    }

    /// The inverse of [`Self::into_store_request`].
    pub fn from_envelope(envelope: coprocessor::Request) -> Result<Self, prost::DecodeError> {
        Ok(Self { context: envelope.context, ..Self::decode(envelope.data)? })
    }
}

impl Response {
    /// Wraps it in a store response.
    pub fn into_store_response(mut self) -> StoreResponse {
        let region_error = self.region_error.take().map(|error| *error);
        let data = self.encode_to_vec().into();
        StoreResponse::Coprocessor(coprocessor::Response { region_error, data, ..Default::default() })
    }

    /// Returns `None` if the response is malformed, so that nothing is known about the outcome.
    pub fn from_store_response(response: StoreResponse) -> Option<Self> {
        let StoreResponse::Coprocessor(envelope) = response else { return None };
        let (region_error, is_unsupported) =
            (envelope.region_error.map(Box::new), !envelope.other_error.is_empty());
        Some(Self { region_error, is_unsupported, ..Self::decode(envelope.data).ok()? })
    }
}
