//! PD's methods that detect older copies of data directories.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_proto::PdPeer;
use tidewater_proto::internal::{GenerationRequest, GenerationResponse, Greeting};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::methods::Methods;
use super::pd::{Answered, PdEndpoint};

const REQUEST_BYTES_MAX: usize = 64 << 10;

pub(super) fn add_pd(routes: &mut Routes, service: &Arc<PdEndpoint>) {
    let service = service.clone();
    let mut methods = Methods { routes, name: "tidewater.Pd", service, request_bytes_max: REQUEST_BYTES_MAX };
    methods.unary::<GenerationRequest, GenerationResponse>("NoteGeneration", note_generation);
}

pub(super) fn add_peer(routes: &mut Routes, member: Arc<dyn PdPeer>) {
    let service = Arc::new(Peer(member));
    let mut methods =
        Methods { routes, name: "tidewater.PdPeer", service, request_bytes_max: REQUEST_BYTES_MAX };
    methods.unary::<Greeting, Greeting>("Greet", greet);
}

struct Peer(Arc<dyn PdPeer>);

fn note_generation(
    endpoint: &PdEndpoint,
    request: Request<GenerationRequest>,
) -> BoxFuture<'_, Answered<GenerationResponse>> {
    Box::pin(async move {
        let request = request.into_inner();
        let header = request.header.clone();
        endpoint.serve(header.as_ref(), endpoint.0.pd.note_generation(request)).await
    })
}

fn greet(peer: &Peer, request: Request<Greeting>) -> BoxFuture<'_, Answered<Greeting>> {
    Box::pin(async move {
        match peer.0.greet(request.into_inner()).await {
            Ok(Some(greeting)) => Ok(Response::new(greeting)),
            Ok(None) => Err(Status::unimplemented("this member does not support greetings")),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    })
}
