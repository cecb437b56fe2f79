//! Errors of joining, running and removing nodes.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tidewater_proto::{KeyValueError, PdError, TransportError};
use tidewater_rpc::SecurityError;
use tidewater_trust::internal::{NodeId, TokenError, TrustError};

pub(crate) type Result<T, E = ClusterError> = std::result::Result<T, E>;

/// Why an operation on a node or its cluster failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// A file of the node cannot be read or written.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// A key or certificate cannot be read or created.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// The node's TLS files cannot be used.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// The text is not a token.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The cluster refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The directory has no `node.json`.
    #[error("{} is not the directory of a node that was started with --new-cluster or --join", .0.display())]
    NotANode(PathBuf),
    /// The directory has a key, but no `node.json`.
    #[error("the node in {} has not joined a cluster yet; repeat its --join or --new-cluster command", .0.display())]
    Unfinished(PathBuf),
    /// A join would combine the data of two databases.
    #[error(
        "{} already contains a database, which cannot be merged into another cluster; join with an empty \
         directory, or use --new-cluster to make this server the first node",
        .0.display()
    )]
    HasData(PathBuf),
    /// The directory is a member of another cluster than the token's.
    #[error(
        "the node in {} belongs to another cluster than the token; start it without --join, or join with an \
         empty directory",
        .0.display()
    )]
    OtherCluster(PathBuf),
    /// The server at the token's address has another authority.
    #[error(
        "the token does not belong to the cluster at {0}, or was created before its authority was rotated; \
         create a new one with `tidewater cluster token`"
    )]
    ForeignToken(String),
    /// A file or record cannot be parsed.
    #[error("cannot read {what}: {reason}")]
    Unreadable {
        /// The file or record.
        what: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The cluster did not answer. The request may have been carried out, and can be repeated.
    #[error("cannot reach the cluster: {0}")]
    Unavailable(String),
    /// An argument is out of range, names no node, or asks for something unsafe.
    #[error("{0}")]
    Rejected(String),
}

/// Why a PD member does not issue a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The cluster has no such token.
    #[error("the cluster does not know this token; create a new one with `tidewater cluster token`")]
    WrongToken,
    /// The token's lifetime has passed.
    #[error("the token has expired; create a new one with `tidewater cluster token`")]
    ExpiredToken,
    /// The token has admitted as many nodes as it may.
    #[error("the token has been used up; create a new one with `tidewater cluster token`")]
    UsedToken,
    /// The node's ID is denied.
    #[error(
        "node {0} was removed from the cluster and cannot start again; to add this machine, join with an \
         empty data directory"
    )]
    Removed(NodeId),
    /// Another node has the same address.
    #[error(
        "node {node} already has the address {address}; choose another one, or, if that node is lost, run \
         `tidewater cluster remove {node}` first"
    )]
    AddressInUse {
        /// The address.
        address: String,
        /// The other node.
        node: NodeId,
    },
    /// The node would store the data of an encrypted cluster in plain text.
    #[error(
        "every node of the cluster is encrypted; join with --encryption-key-file or --encryption-key-command"
    )]
    NotEncrypted,
    /// The request is malformed or exceeds a limit.
    #[error("the cluster rejected the request: {0}")]
    Invalid(String),
    /// This member cannot answer at present.
    #[error("{0}")]
    Later(String),
}

impl From<PdError> for ClusterError {
    fn from(error: PdError) -> Self {
        match error {
            PdError::InvalidValue { reason } => Self::Rejected(reason),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl From<KeyValueError> for ClusterError {
    fn from(error: KeyValueError) -> Self {
        match error {
            KeyValueError::Driver(error) => error.into(),
            other => Self::Rejected(other.to_string()),
        }
    }
}

impl From<TransportError> for ClusterError {
    fn from(error: TransportError) -> Self {
        Self::Unavailable(error.to_string())
    }
}
