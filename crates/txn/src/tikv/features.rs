//! The features that need Tidewater's own stores or PD. A test compares this table with `docs/operations/tikv.md`.

use tidewater_types::{ErrorDefinition, SqlError};

use crate::TxnClient;
use crate::store_kind::StoreKind;

const UNSUPPORTED_ON_TIKV: ErrorDefinition = ErrorDefinition::new(1235, b"42000", "TiKV does not support %s");

macro_rules! features {
    ($($variant:ident => $name:literal,)*) => {
        /// A feature that is refused on TiKV.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Feature {
            $(#[doc = $name] $variant,)*
        }

        impl Feature {
            /// All features, in the order of the manual.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name of the feature in its error message.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

features! {
    ColumnarReplicas => "columnar replicas",
    VectorIndexes => "vector indexes",
    RangeLocks => "range locks",
    PreparedTransactions => "prepared XA transactions",
    PlacementPolicies => "placement policies",
    BinaryLog => "the binary log",
    ChangeFeed => "the change feed",
    IncrementalBackup => "incremental backup",
    LogBackup => "log backup",
    RemoteConfiguration => "changing the configuration of stores or PD from SQL",
    LockHistory => "listing held locks, past lock waits or deadlocks",
    KeyTraffic => "traffic statistics by key range",
    ClusterTools => "Tidewater's cluster administration commands",
}

/// The error for a feature that TiKV lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("TiKV does not support {}", .0.name())]
pub struct Unsupported(pub Feature);

impl Feature {
    /// Fails if the client's stores are TiKV.
    pub fn require(self, client: &TxnClient) -> Result<(), Unsupported> {
        self.require_of(client.cluster.store_kind)
    }

    /// Like [`Self::require`], for a caller without a client.
    pub fn require_of(self, kind: StoreKind) -> Result<(), Unsupported> {
        match kind {
            StoreKind::Tidewater => Ok(()),
            StoreKind::Tikv => Err(Unsupported(self)),
        }
    }
}

impl From<Unsupported> for SqlError {
    fn from(error: Unsupported) -> Self {
        UNSUPPORTED_ON_TIKV.with(&[&error.0.name()])
    }
}
