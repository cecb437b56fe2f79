//! Requests between SQL nodes. A request and each frame of its response are JSON.
//!
//! Sessions and metadata locks can also be requested through the store. That is slower, but it reaches embedded nodes,
//! which have no listener, and nodes of earlier releases.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidewater_ddl::NodeInfo;
use tidewater_locks::LockReport;
use tidewater_locks::internal::NodeWaits;
use tidewater_proto::{PeerError, PeerStream, SqlPeerService};
use tidewater_types::SqlError;

use crate::blockers::clients::{Clients, Wanted};
use crate::fan_out::{self, RowsRequest};
use crate::{Node, SessionInfo, Source, cluster};

/// The name and version of the protocol.
const METHOD: &str = "sysviews.v1";

/// The time for a node to send its first frame.
const TIMEOUT: Duration = Duration::from_secs(2);

/// How much of a running statement is sent directly, and through the store.
const STATEMENT_CHARS: usize = 4096;
const STORED_STATEMENT_CHARS: usize = 256;

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Processes,
    MetadataLocks,
    LockWaits,
    Clients(Wanted),
    Log,
    Memory,
    Config(Option<(String, String)>),
    Load { since_micros: i64 },
    Digests(BTreeSet<u64>),
    Rows(Box<RowsRequest>),
}

/// The digest and normalized text of statements, by fingerprint.
pub(crate) type Digests = BTreeMap<u64, [String; 2]>;

/// A SQL node, possibly this one.
pub(crate) struct Peer {
    id: i64,
    pub(crate) info: NodeInfo,
    pub(crate) is_local: bool,
}

impl Peer {
    pub(crate) async fn all(source: &Source) -> Result<Vec<Self>, SqlError> {
        let services = &source.node.services;
        let nodes = cluster::nodes(services).await?.into_iter();
        Ok(nodes.map(|(id, info)| Self { id, info, is_local: id == services.ddl.node() }).collect())
    }

    pub(crate) async fn call(
        &self,
        node: &Node,
        request: &Request,
    ) -> Result<(Bytes, PeerStream), PeerError> {
        call(node, &self.info.status_address, METHOD, encode(&(self.id, request)).into()).await
    }

    pub(crate) fn warn(&self, source: &Source, error: &PeerError) {
        let name = if self.info.address.is_empty() { &self.id.to_string() } else { &self.info.address };
        source.warn(format!("Rows of SQL node {name} are missing: {error}"));
    }

    /// Sends a request that may go through the store. After a failure, warns and returns an empty value.
    async fn ask<T: DeserializeOwned + Default>(&self, source: &Source, request: Request) -> T {
        let (ddl, id, text) = (Arc::clone(&source.node.services.ddl), self.id, encode(&request));
        let through_store = async move {
            ddl.ask(id, text).await.map_err(failed)?.map(Bytes::from).ok_or_else(|| failed("timed out"))
        };
        let response = match self.call(&source.node, &request).await.map(|(first, _)| first) {
            Err(PeerError::Unsupported | PeerError::Unauthenticated) => through_store.await,
            // The node is probably down, but its status port may only be closed to us. The task removes its request
            // from the store even if it outlasts the wait.
            Err(error @ PeerError::Transport(_)) => {
                match tokio::time::timeout(TIMEOUT, tokio::spawn(through_store)).await {
                    Ok(Ok(response)) => response,
                    _ => Err(error),
                }
            }
            response => response,
        };
        response
            .and_then(|frame| decode(&frame))
            .inspect_err(|error| self.warn(source, error))
            .unwrap_or_default()
    }
}

/// Sends a request. Returns the first frame of the response and the others.
pub(crate) async fn call(
    node: &Node,
    address: &str,
    method: &str,
    payload: Bytes,
) -> Result<(Bytes, PeerStream), PeerError> {
    let connector = node.connector.get().filter(|_| !address.is_empty());
    let connector = connector.ok_or(PeerError::Unsupported)?;
    let service = connector.connect(address).map_err(PeerError::Transport)?;
    let call = async {
        let mut frames = service.call(method, payload).await?;
        let first = frames.next().await.ok_or_else(|| failed("empty response"))??;
        Ok((first, frames))
    };
    tokio::time::timeout(TIMEOUT, call).await.map_err(|_| failed("timed out"))?
}

/// Returns the address and the sessions of each node.
pub(crate) async fn sessions(source: &Source) -> Result<Vec<(String, Vec<SessionInfo>)>, SqlError> {
    let mut peers = Peer::all(source).await?;
    peers.retain(|peer| source.filter.admits_text("INSTANCE", &peer.info.address));
    let asked = peers.into_iter().map(|peer| async move {
        if peer.is_local {
            return (peer.info.address, source.node.sessions());
        }
        let sessions: Vec<(u64, SessionInfo)> = peer.ask(source, Request::Processes).await;
        (peer.info.address, sessions.into_iter().map(|(id, session)| SessionInfo { id, ..session }).collect())
    });
    Ok(join_all(asked).await)
}

pub(crate) async fn metadata_locks(source: &Source) -> Result<Vec<LockReport>, SqlError> {
    let asked = Peer::all(source).await?.into_iter().map(|peer| async move {
        if peer.is_local {
            source.node.locks.report()
        } else {
            peer.ask(source, Request::MetadataLocks).await
        }
    });
    Ok(join_all(asked).await)
}

pub(crate) async fn lock_waits(source: &Source) -> Result<Vec<NodeWaits>, SqlError> {
    let asked = Peer::all(source).await?.into_iter().map(|peer| async move {
        if peer.is_local {
            NodeWaits::of(&source.node.locks)
        } else {
            peer.ask(source, Request::LockWaits).await
        }
    });
    Ok(join_all(asked).await)
}

pub(crate) async fn clients(source: &Source, wanted: &Wanted) -> Result<Vec<Clients>, SqlError> {
    let asked = Peer::all(source).await?.into_iter().map(|peer| async move {
        if peer.is_local {
            Clients::of(&source.node, wanted)
        } else {
            peer.ask(source, Request::Clients(wanted.clone())).await
        }
    });
    Ok(join_all(asked).await)
}

/// Looks up the statements that stores know only by fingerprint. Those that no reachable node knows are omitted.
pub(crate) async fn digests(source: &Source, mut wanted: BTreeSet<u64>) -> Result<Digests, SqlError> {
    let mut found = local_digests(&source.node, &wanted);
    wanted.retain(|fingerprint| *fingerprint != 0 && !found.contains_key(fingerprint));
    if !wanted.is_empty() {
        let request = &Request::Digests(wanted);
        let mut peers = Peer::all(source).await?;
        peers.retain(|peer| !peer.is_local);
        let asked = peers.into_iter().map(|peer| async move {
            let response =
                peer.call(&source.node, request).await.and_then(|(first, _)| decode::<Digests>(&first));
            response.inspect_err(|error| peer.warn(source, error)).ok()
        });
        found.extend(join_all(asked).await.into_iter().flatten().flatten());
    }
    Ok(found)
}

fn local_digests(node: &Node, wanted: &BTreeSet<u64>) -> Digests {
    let (sessions, transactions) = (node.host.sessions(), LazyCell::new(|| node.host.transactions()));
    let describe = |&fingerprint: &u64| {
        // A statement is recorded only when its first execution ends.
        let normalized = node.recorders.describe(fingerprint).or_else(|| {
            let mut running = sessions.iter().filter(|session| session.fingerprint == fingerprint);
            running.find_map(|session| Some(session.normalize(session.statement.as_ref()?)))
        });
        let normalized = normalized.or_else(|| {
            let mut statements = transactions.iter().flat_map(|transaction| &transaction.statements);
            Some(statements.find(|statement| statement.fingerprint == fingerprint)?.normalized())
        })?;
        Some((fingerprint, [normalized.digest, normalized.text]))
    };
    wanted.iter().filter(|fingerprint| **fingerprint != 0).filter_map(describe).collect()
}

pub(crate) struct Handler(pub(crate) Weak<Node>);

#[async_trait]
impl SqlPeerService for Handler {
    async fn call(&self, method: &str, payload: Bytes) -> Result<PeerStream, PeerError> {
        if method != METHOD {
            return Err(PeerError::Unsupported);
        }
        let node = self.0.upgrade().ok_or_else(|| failed("the node is shutting down"))?;
        let (target, request): (i64, Request) = decode(&payload)?;
        // A loopback address, or that of a restarted node, leads to a different node than the caller expects.
        if target != node.services.ddl.node() {
            return Err(PeerError::Unsupported);
        }
        let response = match request {
            Request::Load { since_micros } => encode(&tidewater_telemetry::history().overview(since_micros)),
            Request::Config(change) => crate::config::serve(&node, change.as_ref()).await,
            Request::Log => encode(&tidewater_telemetry::recent_logs()),
            Request::Memory => encode(&[tidewater_resource::internal::memory::budget().report()]),
            Request::Processes => encode_sessions(&node, STATEMENT_CHARS),
            Request::MetadataLocks => encode(&node.locks.report()),
            Request::LockWaits => encode(&NodeWaits::of(&node.locks)),
            Request::Clients(wanted) => encode(&Clients::of(&node, &wanted)),
            Request::Digests(wanted) => encode(&local_digests(&node, &wanted)),
            Request::Rows(request) => return fan_out::serve(&node, *request),
        };
        Ok(stream::iter([Ok(response.into())]).boxed())
    }
}

pub(crate) fn respond_through_store(node: &Node, request: &str) -> Option<String> {
    match decode(request.as_bytes()).ok()? {
        Request::Processes => Some(encode_sessions(node, STORED_STATEMENT_CHARS)),
        Request::MetadataLocks => Some(encode(&node.locks.report())),
        Request::LockWaits => Some(encode(&NodeWaits::of(&node.locks))),
        Request::Clients(wanted) => Some(encode(&Clients::of(node, &wanted))),
        Request::Config(_)
        | Request::Log
        | Request::Memory
        | Request::Load { .. }
        | Request::Digests(_)
        | Request::Rows(_) => None,
    }
}

fn encode_sessions(node: &Node, statement_chars: usize) -> String {
    let sessions = node.sessions().into_iter().map(|mut session| {
        session.statement =
            session.statement.map(|sql| sql.chars().take(statement_chars).collect::<String>().into());
        (session.id, session)
    });
    encode(&sessions.collect::<Vec<_>>())
}

pub(crate) fn encode(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("a message is plain data")
}

pub(crate) fn decode<T: DeserializeOwned>(frame: &[u8]) -> Result<T, PeerError> {
    serde_json::from_slice(frame).map_err(|error| failed(format!("invalid message: {error}")))
}

pub(crate) fn failed(reason: impl ToString) -> PeerError {
    PeerError::Failed(reason.to_string())
}
