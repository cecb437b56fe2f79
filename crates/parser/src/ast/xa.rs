//! XA transaction statements.

/// An XA statement.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum XaCommand {
    /// `XA {START | BEGIN} xid`.
    Start(Xid),
    /// `XA START xid JOIN`.
    Join(Xid),
    /// `XA START xid RESUME`.
    Resume(Xid),
    /// `XA END xid`.
    End(Xid),
    /// `XA END xid SUSPEND [FOR MIGRATE]`.
    Suspend(Xid),
    /// `XA PREPARE xid`.
    Prepare(Xid),
    /// `XA COMMIT xid`.
    Commit(Xid),
    /// `XA COMMIT xid ONE PHASE`.
    CommitOnePhase(Xid),
    /// `XA ROLLBACK xid`.
    Rollback(Xid),
    /// `XA RECOVER [CONVERT XID]`.
    Recover {
        /// Whether identifiers are shown in hexadecimal.
        convert_xid: bool,
    },
}

/// The identifier of a transaction branch: `gtrid [, bqual [, formatID]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Xid {
    /// The global transaction identifier, at most 64 bytes.
    pub gtrid: Vec<u8>,
    /// The branch qualifier, at most 64 bytes.
    pub bqual: Vec<u8>,
    /// The format of the other two parts; 1 by default.
    pub format_id: i64,
}
