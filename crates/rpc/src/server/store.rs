//! A store over gRPC: each command as a call of its own, and many in one stream.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream::BoxStream};
use tidewater_proto::raftpb::request::Body as RaftBody;
use tidewater_proto::tikvpb::batch_commands_request::Request as BatchedRequest;
use tidewater_proto::tikvpb::tikv_server::Tikv;
use tidewater_proto::tikvpb::{BatchCommandsEmptyResponse, BatchCommandsRequest, BatchCommandsResponse};
use tidewater_proto::{StoreRequest, StoreResponse, StoreService, TransportError, store_commands};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use super::answers::Answers;
use super::services;
use crate::metering::MeteredStore;

/// Commands of one stream under way at the same time; what comes after waits in the transport.
const COMMANDS_PER_STREAM_MAX: usize = 4096;
/// How long commands are taken after the server was told to stop.
const STOP_LINGER: Duration = Duration::from_millis(300);

/// The `tikvpb.Tikv` service of a store.
pub fn store_routes(store: Arc<dyn StoreService>) -> Routes {
    let mut routes = Routes::default();
    services::add_store(&mut routes, &Arc::new(StoreServer { store: Arc::new(MeteredStore::new(store)) }));
    routes
}

pub(super) struct StoreServer {
    store: Arc<dyn StoreService>,
}

/// What became of a call that brought no answer.
fn status(error: &TransportError) -> Status {
    match error {
        TransportError::Timeout => Status::deadline_exceeded(error.to_string()),
        TransportError::Unreachable { .. } | TransportError::Closed => Status::unavailable(error.to_string()),
    }
}

/// One call for each command that the public protocol has one for.
macro_rules! calls {
    // Leaves out what travels in the stream only.
    (@keep [$($kept:tt)*] $variant:ident $name:ident none $request:path => $response:path; $($rest:tt)*) => {
        calls! { @keep [$($kept)*] $($rest)* }
    };
    (@keep [$($kept:tt)*] $variant:ident $name:ident $method:ident $request:path => $response:path; $($rest:tt)*) => {
        calls! { @keep [$($kept)* $method $variant $request => $response;] $($rest)* }
    };
    (@keep [$($method:ident $variant:ident $request:path => $response:path;)*]) => {
        #[tonic::async_trait]
        impl Tikv for StoreServer {
            $(async fn $method(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                match self.store.call(StoreRequest::$variant(request.into_inner())).await {
                    Ok(StoreResponse::$variant(response)) => Ok(Response::new(response)),
                    Ok(_) => Err(Status::internal("unexpected response type from the store")),
                    Err(error) => Err(status(&error)),
                }
            })*

            type BatchCommandsStream = BoxStream<'static, Result<BatchCommandsResponse, Status>>;

            async fn batch_commands(
                &self,
                request: Request<Streaming<BatchCommandsRequest>>,
            ) -> Result<Response<Self::BatchCommandsStream>, Status> {
                let (answers, messages) = Answers::new();
                let stop = request.extensions().get::<CancellationToken>().cloned().unwrap_or_default();
                let commands = take_commands(self.store.clone(), request.into_inner(), answers);
                tokio::spawn(until_stopped(stop, commands));
                Ok(Response::new(messages.map(Ok).boxed()))
            }
        }
    };
    ($($table:tt)*) => { calls! { @keep [] $($table)* } };
}

store_commands!(calls);

/// Lets commands be taken until the server stops, and a little longer: whoever sends some is told who leads now. What
/// has begun is answered in any case.
async fn until_stopped(stop: CancellationToken, commands: impl Future<Output = ()>) {
    let stopped = async {
        stop.cancelled().await;
        tokio::time::sleep(STOP_LINGER).await;
    };
    tokio::select! {
        () = commands => {}
        () = stopped => {}
    }
}

/// Reads commands from a stream until it ends; each is executed on its own, so that answers come in any order.
async fn take_commands(
    store: Arc<dyn StoreService>,
    mut commands: Streaming<BatchCommandsRequest>,
    answers: Answers,
) {
    let slots = Arc::new(Semaphore::new(COMMANDS_PER_STREAM_MAX));
    loop {
        let batch = match commands.message().await {
            Ok(Some(batch)) => batch,
            Ok(None) => return,
            Err(error) => {
                tracing::debug!(%error, "command stream failed");
                return;
            }
        };
        for (id, BatchedRequest { cmd }) in batch.request_ids.into_iter().zip(batch.requests) {
            let Ok(slot) = slots.clone().acquire_owned().await else { return };
            execute(&store, id, cmd, &answers, slot);
        }
        if answers.is_closed() {
            return;
        }
    }
}

fn execute(
    store: &Arc<dyn StoreService>,
    id: u64,
    command: Option<StoreRequest>,
    answers: &Answers,
    slot: OwnedSemaphorePermit,
) {
    let Some(command) = command else {
        // A command this release does not know: its sender waits for an answer all the same.
        answers.send(id, StoreResponse::Empty(BatchCommandsEmptyResponse::default()));
        return;
    };
    // A read or an uncontended lock of one key is over before a task for it would be made. Appends must reach their
    // group in the order of arrival.
    let starts_here = match &command {
        StoreRequest::Raft(message) => matches!(message.body, Some(RaftBody::Append(_))),
        StoreRequest::PessimisticLock(request) => request.mutations.len() == 1,
        other => matches!(other, StoreRequest::Get(_) | StoreRequest::RawGet(_)),
    };
    let is_delayed = returns_rows(&command) && answers.is_congested();
    let store = store.clone();
    let mut execution = async move {
        let answer = store.call(command).await;
        drop(slot);
        answer.unwrap_or_else(|error| {
            tracing::warn!(%error, "command failed without a response");
            StoreResponse::Empty(BatchCommandsEmptyResponse::default())
        })
    }
    .boxed();
    if is_delayed {
        tokio::spawn(answers.clone().send_delayed(id, execution));
        return;
    }
    if starts_here && let Some(answer) = (&mut execution).now_or_never() {
        answers.send(id, answer);
        return;
    }
    let answers = answers.clone();
    tokio::spawn(async move {
        answers.send(id, execution.await);
    });
}

fn returns_rows(command: &StoreRequest) -> bool {
    matches!(command, StoreRequest::Get(_) | StoreRequest::BatchGet(_) | StoreRequest::Scan(_))
        || matches!(command, StoreRequest::RawGet(_) | StoreRequest::RawBatchGet(_))
        || matches!(command, StoreRequest::RawScan(_) | StoreRequest::RawBatchScan(_))
}
