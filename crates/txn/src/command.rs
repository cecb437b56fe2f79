//! The commands this client sends, as one table: how each is wrapped, unwrapped, addressed and refused.

use futures::future::BoxFuture;
use tidewater_proto::internal::command::{
    self, Commit, Confirm, Lock, LockedKey, Outcome, Output, Prewritten, Refusal,
};
use tidewater_proto::internal::rangelockpb;
use tidewater_proto::{
    StoreRequest, StoreResponse, StoreService, TransportError, coprocessor, errorpb, kvrpcpb,
};

use crate::wire_keys::{Incoming, Outgoing};

/// A store command with its answer.
pub(crate) trait Command: Outgoing + Send + 'static {
    type Response: Incoming + Send + 'static;
    /// What a store returns, before it is known to be the response.
    type Reply: Send;
    const NAME: &'static str;
    const SPAN: &'static str;

    fn context_mut(&mut self) -> &mut kvrpcpb::Context;
    fn send(self, store: &dyn StoreService) -> BoxFuture<'_, Result<Self::Reply, TransportError>>;
    /// The reply as a message, whose keys count as read.
    fn as_message(reply: &Self::Reply) -> Option<&StoreResponse>;
    /// `None` if the answer is to something else.
    fn from_reply(reply: Self::Reply) -> Option<Box<Self::Response>>;
    fn take_region_error(response: &mut Self::Response) -> Option<Box<errorpb::Error>>;
}

impl Command for rangelockpb::Request {
    type Response = rangelockpb::Response;
    type Reply = Option<rangelockpb::Response>;
    const NAME: &'static str = "RangeLock";
    const SPAN: &'static str = "txn.RangeLock";

    fn context_mut(&mut self) -> &mut kvrpcpb::Context {
        self.context.get_or_insert_default()
    }

    fn send(self, store: &dyn StoreService) -> BoxFuture<'_, Result<Self::Reply, TransportError>> {
        store.range_lock(self)
    }

    fn as_message(_: &Self::Reply) -> Option<&StoreResponse> {
        None
    }

    fn from_reply(reply: Self::Reply) -> Option<Box<Self::Response>> {
        reply.map(Box::new)
    }

    fn take_region_error(response: &mut Self::Response) -> Option<Box<errorpb::Error>> {
        response.region_error.take()
    }
}

/// Compacts one replica of a region.
pub(crate) struct Compact {
    pub(crate) context: kvrpcpb::Context,
}

/// `Type as "name in traces": how it becomes a command, the pattern of its output => its result: type;`
macro_rules! typed_commands {
    ($($typed:ty as $name:literal: $wrap:expr, $output:pat => $result:expr => $response:ty;)*) => {$(
        impl Command for $typed {
            type Response = Outcome<$response>;
            type Reply = Outcome;
            const NAME: &'static str = $name;
            const SPAN: &'static str = concat!("txn.", $name);

            fn context_mut(&mut self) -> &mut kvrpcpb::Context {
                &mut self.context
            }

            fn send(self, store: &dyn StoreService) -> BoxFuture<'_, Result<Outcome, TransportError>> {
                store.execute($wrap(self))
            }

            fn as_message(_: &Outcome) -> Option<&StoreResponse> {
                None
            }

            fn from_reply(reply: Outcome) -> Option<Box<Self::Response>> {
                match reply {
                    Ok($output) => Some(Box::new(Ok($result))),
                    Ok(_) | Err(Refusal::Malformed) => None,
                    Err(refusal) => Some(Box::new(Err(refusal))),
                }
            }

            fn take_region_error(response: &mut Self::Response) -> Option<Box<errorpb::Error>> {
                if let Err(Refusal::Region(error)) = response { Some(std::mem::take(error)) } else { None }
            }
        }
    )*};
}

typed_commands! {
    Lock as "PessimisticLock": command::Command::Lock, Output::Locked(keys) => keys => Vec<LockedKey>;
    Confirm as "PessimisticLock": command::Command::Confirm, Output::Done => () => ();
    Commit as "Prewrite": command::Command::Commit, Output::Prewritten(done) => done => Prewritten;
    Compact as "Gc": (|compact: Compact| command::Command::Compact(compact.context)), Output::Done => () => ();
}

macro_rules! commands {
    ($($variant:ident: $request:ty => $response:ty;)*) => {$(
        impl Command for $request {
            type Response = $response;
            type Reply = StoreResponse;
            const NAME: &'static str = stringify!($variant);
            const SPAN: &'static str = concat!("txn.", stringify!($variant));

            fn context_mut(&mut self) -> &mut kvrpcpb::Context {
                self.context.get_or_insert_default()
            }

            #[inline]
            fn send(self, store: &dyn StoreService) -> BoxFuture<'_, Result<StoreResponse, TransportError>> {
                store.call(StoreRequest::$variant(self))
            }

            #[inline]
            fn as_message(reply: &StoreResponse) -> Option<&StoreResponse> {
                Some(reply)
            }

            #[inline]
            fn from_reply(reply: StoreResponse) -> Option<Box<Self::Response>> {
                match reply {
                    StoreResponse::$variant(response) => Some(Box::new(response)),
                    _ => None,
                }
            }

            fn take_region_error(response: &mut Self::Response) -> Option<Box<errorpb::Error>> {
                // `take` copies the whole field even if it is `None`.
                response.region_error.as_ref()?;
                response.region_error.take().map(Box::new)
            }
        }
    )*};
}

commands! {
    Get: kvrpcpb::GetRequest => kvrpcpb::GetResponse;
    BatchGet: kvrpcpb::BatchGetRequest => kvrpcpb::BatchGetResponse;
    Scan: kvrpcpb::ScanRequest => kvrpcpb::ScanResponse;
    Prewrite: kvrpcpb::PrewriteRequest => kvrpcpb::PrewriteResponse;
    Commit: kvrpcpb::CommitRequest => kvrpcpb::CommitResponse;
    BatchRollback: kvrpcpb::BatchRollbackRequest => kvrpcpb::BatchRollbackResponse;
    PessimisticRollback: kvrpcpb::PessimisticRollbackRequest => kvrpcpb::PessimisticRollbackResponse;
    TxnHeartBeat: kvrpcpb::TxnHeartBeatRequest => kvrpcpb::TxnHeartBeatResponse;
    CheckTxnStatus: kvrpcpb::CheckTxnStatusRequest => kvrpcpb::CheckTxnStatusResponse;
    CheckSecondaryLocks: kvrpcpb::CheckSecondaryLocksRequest => kvrpcpb::CheckSecondaryLocksResponse;
    ResolveLock: kvrpcpb::ResolveLockRequest => kvrpcpb::ResolveLockResponse;
    ScanLock: kvrpcpb::ScanLockRequest => kvrpcpb::ScanLockResponse;
    Gc: kvrpcpb::GcRequest => kvrpcpb::GcResponse;
    SplitRegion: kvrpcpb::SplitRegionRequest => kvrpcpb::SplitRegionResponse;
    UnsafeDestroyRange: kvrpcpb::UnsafeDestroyRangeRequest => kvrpcpb::UnsafeDestroyRangeResponse;
    Coprocessor: coprocessor::Request => coprocessor::Response;
    RawGet: kvrpcpb::RawGetRequest => kvrpcpb::RawGetResponse;
    RawBatchGet: kvrpcpb::RawBatchGetRequest => kvrpcpb::RawBatchGetResponse;
    RawPut: kvrpcpb::RawPutRequest => kvrpcpb::RawPutResponse;
    RawBatchPut: kvrpcpb::RawBatchPutRequest => kvrpcpb::RawBatchPutResponse;
    RawDelete: kvrpcpb::RawDeleteRequest => kvrpcpb::RawDeleteResponse;
    RawBatchDelete: kvrpcpb::RawBatchDeleteRequest => kvrpcpb::RawBatchDeleteResponse;
    RawDeleteRange: kvrpcpb::RawDeleteRangeRequest => kvrpcpb::RawDeleteRangeResponse;
    RawScan: kvrpcpb::RawScanRequest => kvrpcpb::RawScanResponse;
    RawGetKeyTtl: kvrpcpb::RawGetKeyTtlRequest => kvrpcpb::RawGetKeyTtlResponse;
    RawCas: kvrpcpb::RawCasRequest => kvrpcpb::RawCasResponse;
    RawChecksum: kvrpcpb::RawChecksumRequest => kvrpcpb::RawChecksumResponse;
}
