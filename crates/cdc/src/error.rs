//! Why changes cannot be read.

/// A failure of the feed. Resume from the last resolved timestamp, unless that has been garbage collected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FeedError {
    /// The cluster is unavailable, or no longer has the versions.
    #[error(transparent)]
    Txn(#[from] tidewater_txn::TxnError),
    /// A past schema cannot be loaded.
    #[error(transparent)]
    Schema(#[from] tidewater_ddl::DdlError),
    /// A row does not match its table.
    #[error(transparent)]
    Row(#[from] tidewater_table::TableError),
    /// A key or a response is malformed.
    #[error("malformed change: {0}")]
    Decode(#[from] tidewater_codec::DecodeError),
    /// A temporary file cannot be written or read.
    #[error("cannot spill changes to a temporary file: {0}")]
    Spill(#[from] std::io::Error),
    /// The feed cannot be used in this way.
    #[error("{0}")]
    Invalid(&'static str),
}
