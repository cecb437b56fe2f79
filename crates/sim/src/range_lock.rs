//! Access to range lock commands, which travel as the data of coprocessor requests and can contain a prewrite.

use prost::Message;
use tidewater_proto::internal::rangelockpb;
use tidewater_proto::internal::rangelockpb::request::Command;
use tidewater_proto::{StoreRequest, coprocessor, kvrpcpb};

/// Returns `None` for all other requests.
pub(crate) fn decode(request: &StoreRequest) -> Option<rangelockpb::Request> {
    match request {
        StoreRequest::Coprocessor(envelope) if envelope.tp == rangelockpb::Request::TYPE => {
            rangelockpb::Request::decode(envelope.data.clone()).ok()
        }
        _ => None,
    }
}

/// Replaces the command in a request that [`decode`] accepted.
pub(crate) fn replace(request: &mut StoreRequest, command: &rangelockpb::Request) {
    if let StoreRequest::Coprocessor(envelope) = request {
        envelope.data = command.encode_to_vec().into();
    }
}

/// The request that removes a transaction's range locks from a store.
pub(crate) fn release(start_ts: u64) -> StoreRequest {
    let command = Some(Command::Release(rangelockpb::Release {}));
    StoreRequest::Coprocessor(coprocessor::Request {
        context: Some(kvrpcpb::Context::default()),
        tp: rangelockpb::Request::TYPE,
        data: rangelockpb::Request { start_ts, command, ..Default::default() }.encode_to_vec().into(),
        ..Default::default()
    })
}

/// The region that a request writes to, if it is or contains a prewrite.
pub(crate) fn prewrite_region(request: &StoreRequest) -> Option<u64> {
    let context = match request {
        StoreRequest::Prewrite(prewrite) => &prewrite.context,
        StoreRequest::Coprocessor(envelope)
            if matches!(decode(request)?.command, Some(Command::Commit(_))) =>
        {
            &envelope.context
        }
        _ => return None,
    };
    context.as_ref().map(|context| context.region_id)
}

/// Calls `change` if the request is or contains a prewrite.
pub(crate) fn with_prewrite<T>(
    request: &mut StoreRequest,
    change: impl FnOnce(&mut kvrpcpb::PrewriteRequest) -> T,
) -> Option<T> {
    if let StoreRequest::Prewrite(prewrite) = request {
        return Some(change(prewrite));
    }
    let mut command = decode(request)?;
    let StoreRequest::Coprocessor(envelope) = request else { return None };
    let Some(Command::Commit(commit)) = &mut command.command else { return None };
    let prewrite = commit.prewrite.as_mut()?;
    // The prewrite is executed with the context of the envelope.
    prewrite.context = envelope.context.take();
    let result = change(prewrite);
    envelope.context = prewrite.context.take();
    replace(request, &command);
    Some(result)
}
