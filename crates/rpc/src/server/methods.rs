//! Routes gRPC methods to the generated service traits. [`crate::encoded`] explains why the generated servers are not
//! used.

use std::sync::Arc;

use axum::routing::post;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use prost::Message;
use tonic::server::{Grpc, StreamingService, UnaryService};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::encoded::{BytesCodec, decode, encode};

type Call<'a, R> = BoxFuture<'a, Result<Response<R>, Status>>;
type Method<S, Q, R> = for<'a> fn(&'a S, Request<Q>) -> Call<'a, R>;
type Responses<R> = BoxStream<'static, Result<R, Status>>;

/// One method of a service.
struct Handler<Q, R>(Arc<dyn Fn(Request<Q>) -> Call<'static, R> + Send + Sync>);

impl<Q, R> Clone for Handler<Q, R> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl UnaryService<Bytes> for Handler<Bytes, Bytes> {
    type Response = Bytes;
    type Future = Call<'static, Bytes>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        self.0(request)
    }
}

impl<Q, R> StreamingService<Q> for Handler<Streaming<Q>, Responses<R>> {
    type Response = R;
    type ResponseStream = Responses<R>;
    type Future = Call<'static, Responses<R>>;

    fn call(&mut self, request: Request<Streaming<Q>>) -> Self::Future {
        self.0(request)
    }
}

/// Adds the methods of one service to a server's routes.
pub(super) struct Methods<'r, S> {
    pub routes: &'r mut Routes,
    /// The package and the service, such as `pdpb.PD`.
    pub name: &'static str,
    pub service: Arc<S>,
    pub request_bytes_max: usize,
}

impl<S: Send + Sync + 'static> Methods<'_, S> {
    pub fn unary<Q, R>(&mut self, name: &str, method: Method<S, Q, R>)
    where
        Q: Message + Default + 'static,
        R: Message + 'static,
    {
        let service = self.service.clone();
        let handler = Handler(Arc::new(move |request: Request<Bytes>| {
            let service = service.clone();
            Box::pin(async move {
                let (metadata, extensions, message) = request.into_parts();
                let response =
                    method(&service, Request::from_parts(metadata, extensions, decode(message)?)).await?;
                Ok(response.map(|message| encode(&message)))
            })
        }));
        self.route_unary(name, handler);
    }

    #[inline(never)]
    fn route_unary(&mut self, name: &str, handler: Handler<Bytes, Bytes>) {
        let limit = self.request_bytes_max;
        let serve = move |request: axum::extract::Request| async move {
            limited(Grpc::new(BytesCodec), limit).unary(handler, request).await
        };
        self.route(name, post(serve));
    }

    /// Adds a method that streams in both directions.
    pub fn streaming<Q, R>(&mut self, name: &str, method: Method<S, Streaming<Q>, Responses<R>>)
    where
        Q: Message + Default + 'static,
        R: Message + 'static,
    {
        let (service, limit) = (self.service.clone(), self.request_bytes_max);
        let handler: Handler<Streaming<Q>, Responses<R>> = Handler(Arc::new(move |request| {
            let service = service.clone();
            Box::pin(async move { method(&service, request).await })
        }));
        self.route(name, post(move |request| serve_stream(handler, limit, request)));
    }

    fn route(&mut self, name: &str, handler: axum::routing::MethodRouter) {
        let router = self.routes.axum_router_mut();
        *router = std::mem::take(router).route(&format!("/{}/{name}", self.name), handler);
    }
}

fn serve_stream<S, Q>(
    handler: S,
    limit: usize,
    request: axum::extract::Request,
) -> BoxFuture<'static, axum::response::Response<tonic::body::Body>>
where
    S: StreamingService<Q, Response: Message + 'static, ResponseStream: Send + 'static, Future: Send>
        + Send
        + 'static,
    Q: Message + Default + 'static,
{
    Box::pin(
        async move { limited(Grpc::new(ProstCodec::default()), limit).streaming(handler, request).await },
    )
}

fn limited<C: tonic::codec::Codec>(server: Grpc<C>, request_bytes_max: usize) -> Grpc<C> {
    server.apply_max_message_size_config(Some(request_bytes_max), Some(crate::MESSAGE_BYTES_MAX))
}

/// Adds a table of `kind ProtocolName trait_method;` to [`Methods`].
macro_rules! route_methods {
    ($methods:expr, $service:ident { $($kind:ident $name:ident $method:ident;)* }) => {{
        let mut methods = $methods;
        $(methods.$kind(stringify!($name), |service, request| $service::$method(service, request));)*
    }};
}
pub(super) use route_methods;
