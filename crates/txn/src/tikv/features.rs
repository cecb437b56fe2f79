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

            /// The whole error message.
            pub fn refusal(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!("TiKV does not support ", $name),)*
                }
            }
        }
    };
}

features! {
    ColumnarReplicas => "columnar replicas",
    VectorIndexes => "vector indexes",
    Branches => "database branches",
    RangeLocks => "range locks",
    PreparedTransactions => "prepared XA transactions",
    PlacementPolicies => "placement policies",
    BinaryLog => "the binary log",
    ChangeFeed => "the change feed",
    IncrementalBackup => "incremental backup",
    LogBackup => "log backup",
    KeyValueRestore => "restoring the data of key-value clients",
    HeldLocks => "listing uncontended locks",
    LockHistory => "the history of lock waits and deadlocks",
    KeyTraffic => "traffic statistics by key range",
    ComponentAccess => "SQL access to the configuration, logs and metrics of stores and PD",
    ClusterTools => "Tidewater's cluster administration tools",
}

/// The error for a feature that TiKV lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.refusal())]
pub struct Unsupported(pub Feature);

impl Feature {
    /// Fails if the client's stores are TiKV.
    pub fn require(self, client: &TxnClient) -> Result<(), Unsupported> {
        match client.cluster.store_kind {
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
