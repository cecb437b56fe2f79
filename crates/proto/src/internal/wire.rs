//! Converts [typed commands](crate::internal::command) to and from the messages of the public protocol.
//!
//! The released messages cannot gain fields, so some facts travel where TiKV and older stores ignore or refuse them.
//! No other module knows these conventions.
//!
//! | Fact | Travels as |
//! | --- | --- |
//! | The mode of a lock; a claim | a [`LockHint`](crate::LockHint) in the value of a mutation |
//! | Strict, amend, compact, deferrable | the start of the `request_source` |
//! | The bytes after which a read ends | `_bytes` and the number, at the start of the `request_source` |
//! | Omitted or kept columns | `_omitting`, and `_ID` for each column, at the end of the `request_source` |
//! | Rows have placeholders | the assertion level -1 |
//! | Readers must not push a commit | a `min_commit_ts` of zero |
//! | The ranges of a commit | a range lock request around the prewrite |

mod commit;
mod lock;
#[cfg(test)]
mod tests;

use crate::internal::command::{Command, Outcome, Output, Refusal};
use crate::internal::rangelockpb;
use crate::kvrpcpb::{self, Context, KeyError};
use crate::{COMPACTION_SOURCE, StoreRequest, StoreResponse, errorpb};

const BYTES_MARK: &str = "_bytes";
const DEFERRABLE_SOURCE: &str = "internal_deferrable";
const COLUMNS_MARK: &str = "_omitting";

/// What a message asks of a store.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "it is matched at once")]
pub enum Decoded {
    /// A typed command, with the form that its response must have.
    Command(Result<Command, Invalid>, Form),
    /// A range lock command. A malformed one has no command.
    RangeLock(rangelockpb::Request),
    /// The message is the command.
    Other(StoreRequest),
}

/// Why a message is no command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Invalid {
    /// The name of an enumeration, and a number that it does not have.
    UnknownNumber(&'static str, i32),
    /// The fields contradict each other.
    Fields(&'static str),
}

/// The form of the response to a command.
#[derive(Debug, Clone, Copy)]
pub struct Form(Kind);

#[derive(Debug, Clone, Copy)]
enum Kind {
    Lock(lock::LockForm),
    Confirm { claims: usize },
    Prewrite { is_amend: bool },
    RangeCommit,
    Compact,
}

/// Converts a command to a request.
pub fn encode(command: Command) -> (StoreRequest, Form) {
    let (request, kind) = match command {
        Command::Lock(lock) => lock::encode(lock),
        Command::Confirm(confirm) => lock::encode_confirm(confirm),
        Command::Commit(commit) => commit::encode(commit),
        Command::Compact(context) => {
            let context = Some(Context { request_source: COMPACTION_SOURCE.to_owned(), ..context });
            (StoreRequest::Gc(kvrpcpb::GcRequest { context, safe_point: 0 }), Kind::Compact)
        }
    };
    (request, Form(kind))
}

/// The inverse of [`encode`]. It also accepts the requests of TiKV's clients.
pub fn decode(request: StoreRequest) -> Decoded {
    let (command, kind) = match request {
        StoreRequest::PessimisticLock(request) => lock::decode(request),
        StoreRequest::Prewrite(request)
            if request.backdated.is_empty() && request.backdated_run.is_empty() =>
        {
            commit::decode(request)
        }
        StoreRequest::Coprocessor(envelope) if envelope.tp == rangelockpb::Request::TYPE => {
            match rangelockpb::Request::from_envelope(envelope).unwrap_or_default() {
                rangelockpb::Request {
                    command: Some(rangelockpb::request::Command::Commit(inner)),
                    context,
                    start_ts,
                    ..
                } => (commit::decode_with_ranges(context, start_ts, *inner), Kind::RangeCommit),
                request => return Decoded::RangeLock(request),
            }
        }
        StoreRequest::Gc(kvrpcpb::GcRequest { context: Some(context), .. })
            if context.request_source == COMPACTION_SOURCE =>
        {
            (Ok(Command::Compact(without_source(Some(context)))), Kind::Compact)
        }
        request => return Decoded::Other(request),
    };
    Decoded::Command(command, Form(kind))
}

/// Makes the message of a read say which columns it omits.
pub fn set_omitted(context: &mut Context, columns: &[i64]) {
    if !columns.is_empty() {
        write_columns(&mut context.request_source, columns);
    }
}

/// The columns that the message of a read omits.
#[inline]
pub fn omitted(context: &Context) -> Vec<i64> {
    read_columns(&context.request_source).unwrap_or_default()
}

/// Makes a store end a scan or a batch of lookups with the value that brings the response to this size.
pub fn set_bytes_max(context: &mut Context, bytes: usize) {
    context.request_source.insert_str(0, &format!("{BYTES_MARK}{bytes}"));
}

/// The size of the values at which the response to a read ends.
#[inline]
pub fn bytes_max(context: &Context) -> Option<usize> {
    context.request_source.strip_prefix(BYTES_MARK)?.split('_').next()?.parse().ok()
}

/// Permits a store to answer a request for garbage collection at once, and to collect in the background.
pub fn set_deferrable(context: &mut Context) {
    DEFERRABLE_SOURCE.clone_into(&mut context.request_source);
}

/// Whether [`set_deferrable`] was called.
pub fn is_deferrable(context: &Context) -> bool {
    context.request_source.starts_with(DEFERRABLE_SOURCE)
}

impl Form {
    /// Converts an outcome to a response.
    pub fn encode(self, outcome: Outcome) -> StoreResponse {
        let (output, region_error, errors) = match outcome {
            Ok(output) => (Some(output), None, Vec::new()),
            Err(Refusal::Region(error)) => (None, Some(*error), Vec::new()),
            Err(Refusal::Keys(errors)) => (None, None, errors),
            Err(Refusal::Unsupported | Refusal::Malformed) => {
                let abort = "the store cannot execute the command".to_owned();
                (None, None, vec![KeyError { abort, ..Default::default() }])
            }
        };
        match (self.0, output) {
            (Kind::Lock(form), Some(Output::Locked(keys))) => {
                StoreResponse::PessimisticLock(form.encode(keys))
            }
            (Kind::Confirm { claims }, Some(_)) => StoreResponse::PessimisticLock(lock::confirmation(claims)),
            (Kind::Lock(_) | Kind::Confirm { .. }, _) => {
                StoreResponse::PessimisticLock(kvrpcpb::PessimisticLockResponse {
                    region_error,
                    errors,
                    ..Default::default()
                })
            }
            (Kind::Prewrite { .. }, output) => {
                StoreResponse::Prewrite(commit::response(output, region_error, errors))
            }
            (Kind::RangeCommit, output) => {
                let commit = Some(Box::new(commit::response(output, None, errors)));
                rangelockpb::Response {
                    region_error: region_error.map(Box::new),
                    commit,
                    ..Default::default()
                }
                .into_store_response()
            }
            (Kind::Compact, _) => {
                StoreResponse::Gc(kvrpcpb::GcResponse { region_error, error: errors.into_iter().next() })
            }
        }
    }

    /// The inverse of [`Self::encode`].
    pub fn decode(self, response: StoreResponse) -> Outcome {
        match (self.0, response) {
            (Kind::Lock(form), StoreResponse::PessimisticLock(mut response)) => {
                check(response.region_error.take(), std::mem::take(&mut response.errors))?;
                form.decode(response).map(Output::Locked).ok_or(Refusal::Malformed)
            }
            (Kind::Confirm { claims }, StoreResponse::PessimisticLock(response)) => {
                check(response.region_error, response.errors)?;
                if response.results.len() == claims { Ok(Output::Done) } else { Err(Refusal::Unsupported) }
            }
            (Kind::Prewrite { is_amend }, StoreResponse::Prewrite(response)) => {
                commit::outcome(response, is_amend)
            }
            (Kind::RangeCommit, response) => {
                let response =
                    rangelockpb::Response::from_store_response(response).ok_or(Refusal::Malformed)?;
                check(
                    response.region_error.map(|error| *error),
                    Vec::from_iter(response.error.map(|error| *error)),
                )?;
                commit::outcome(*response.commit.ok_or(Refusal::Unsupported)?, false)
            }
            (Kind::Compact, StoreResponse::Gc(response)) => {
                check(response.region_error, Vec::from_iter(response.error)).map(|()| Output::Done)
            }
            _ => Err(Refusal::Malformed),
        }
    }
}

fn check(region_error: Option<errorpb::Error>, errors: Vec<KeyError>) -> Outcome<()> {
    match region_error {
        Some(error) => Err(Refusal::Region(Box::new(error))),
        None if errors.is_empty() => Ok(()),
        None => Err(Refusal::Keys(errors)),
    }
}

/// Generated getters would take an unknown number for the first value.
fn known<T: TryFrom<i32>>(what: &'static str, number: i32) -> Result<T, Invalid> {
    T::try_from(number).map_err(|_| Invalid::UnknownNumber(what, number))
}

fn without_source(context: Option<Context>) -> Context {
    Context { request_source: String::new(), ..context.unwrap_or_default() }
}

fn write_columns(source: &mut String, columns: &[i64]) {
    source.push_str(COLUMNS_MARK);
    source.extend(columns.iter().map(|column| format!("_{column}")));
}

#[inline]
fn read_columns(source: &str) -> Option<Vec<i64>> {
    if source.is_empty() {
        return None;
    }
    let (_, columns) = source.split_once(COLUMNS_MARK)?;
    columns.split('_').skip(1).map(|id| id.parse().ok()).collect()
}
