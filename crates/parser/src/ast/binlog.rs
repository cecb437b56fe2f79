//! Statements on the binary log.

/// A statement on the binary log.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum BinlogCommand {
    /// `SHOW BINLOG EVENTS [IN 'file'] [FROM position] [LIMIT [offset,] count]`.
    ShowEvents {
        /// The file; by default the oldest.
        file: Option<String>,
        /// The position of the first event.
        position: Option<u64>,
        /// The number of events to skip.
        offset: u64,
        /// The maximum number of events.
        limit: Option<u64>,
    },
    /// `PURGE BINARY LOGS TO 'file'`.
    PurgeTo(String),
    /// `PURGE BINARY LOGS BEFORE expression`.
    PurgeBefore(Box<super::Expr>),
    /// `RESET BINARY LOGS AND GTIDS` or `RESET MASTER`.
    Reset,
}
