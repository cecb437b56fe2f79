//! Everything a client can send: a [`Statement`] or a diagnostic or administrative command.

use std::ops::Range;

use super::{
    BinlogCommand, Flashback, Ident, Import, ObjectName, PluginCommand, ReplicaCommand, ResourceCommand,
    SetConfig, ShowImport, Statement, XaCommand,
};

/// A top-level statement. Only [`Self::Statement`] can occur inside a stored program.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "boxing would add an allocation to every statement")]
pub enum Command {
    /// An ordinary statement.
    Statement(Statement),
    /// `TRACE [FORMAT = name] statement`.
    Trace {
        /// The format, in lower case.
        format: Option<String>,
        /// The statement to run.
        statement: Box<Statement>,
        /// The position of that statement, relative to the word `TRACE`.
        text: Range<usize>,
    },
    /// `RECOMMEND ...`.
    Recommend(Recommend),
    /// `ADMIN SHOW SLOW ...`.
    ShowSlow(ShowSlow),
    /// `SHOW PROFILE ...`.
    ShowProfile(ShowProfile),
    /// `SHOW REPLICAS` or `SHOW SLAVE HOSTS`.
    ShowReplicas,
    /// A statement on columnar replicas.
    Columnar(ColumnarCommand),
    /// A statement on backups.
    Backup(super::BackupCommand),
    /// `ALTER INSTANCE RELOAD TLS`.
    ReloadTls,
    /// An XA transaction statement.
    Xa(XaCommand),
    /// `SET CONFIG`.
    SetConfig(SetConfig),
    /// `FLASHBACK` or `RECOVER TABLE`.
    Flashback(Flashback),
    /// A statement on resource groups.
    Resource(ResourceCommand),
    /// A statement on replication from another server.
    Replica(ReplicaCommand),
    /// A statement on plugins.
    Plugin(PluginCommand),
    /// `IMPORT INTO ...`.
    Import(Box<Import>),
    /// A statement on the binary log.
    Binlog(BinlogCommand),
    /// A query that writes a file in a named format.
    Export(Box<super::Export>),
    /// `SHOW IMPORT ...`.
    ShowImport(ShowImport),
    /// `ALTER INSTANCE ROTATE INNODB MASTER KEY`.
    RotateInnodbKey,
    /// `ALTER INSTANCE ROTATE BINLOG MASTER KEY`.
    RotateBinlogKey,
    /// A statement on a materialized view.
    MaterializedView(super::MaterializedViewCommand),
    /// A statement on a branch of a database.
    Branch(Box<super::BranchCommand>),
}

/// A statement on columnar replicas. `COLUMNAR` is a synonym of `TIFLASH`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum ColumnarCommand {
    /// `ALTER TABLE name SET TIFLASH REPLICA ...`.
    SetTable(ObjectName, ReplicaSetting),
    /// `ALTER DATABASE [name] SET TIFLASH REPLICA ...`.
    SetDatabase(Option<Ident>, ReplicaSetting),
    /// `ALTER TABLE name COMPACT [PARTITION name, ...] [TIFLASH REPLICA]`.
    Compact(ObjectName, Vec<Ident>),
}

/// `REPLICA {count [LOCATION LABELS 'label', ...] | DEFAULT}`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaSetting {
    /// The number of copies; 0 removes the replica.
    pub count: u64,
    /// The store labels across whose values the copies are spread.
    pub location_labels: Vec<String>,
    /// `REPLICA DEFAULT`: removes the user's setting, so that the server decides. `count` is 0.
    pub is_default: bool,
}

/// A request for advice.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recommend {
    /// `RECOMMEND INDEX [RUN] [FOR 'sql'] [WITH name = value, ...]`.
    Run {
        /// The statements to examine instead of the recorded workload.
        sql: Option<String>,
        /// Names in lower case, and values.
        options: Vec<(String, String)>,
    },
    /// `RECOMMEND INDEX SHOW OPTION`.
    ShowOptions,
    /// `RECOMMEND MAINTENANCE`.
    Maintenance,
    /// `RECOMMEND REWRITE [FOR 'sql'] [WITH name = value, ...]`.
    #[non_exhaustive]
    Rewrite {
        /// The statements to examine instead of the recorded workload.
        sql: Option<String>,
        /// Names in lower case, and values.
        options: Vec<(String, String)>,
    },
    /// `RECOMMEND MATERIALIZED VIEW [FOR 'sql'] [WITH name = value, ...]`.
    #[non_exhaustive]
    MaterializedView {
        /// The statements to examine instead of the recorded workload.
        sql: Option<String>,
        /// Names in lower case, and values.
        options: Vec<(String, String)>,
    },
}

/// The entries that `ADMIN SHOW SLOW` lists, with their maximum number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShowSlow {
    /// `RECENT n`.
    Recent(u64),
    /// `TOP n`.
    Top(u64),
    /// `TOP INTERNAL n`.
    TopInternal(u64),
    /// `TOP ALL n`.
    TopAll(u64),
}

/// `SHOW PROFILE [type, ...] [FOR QUERY n] [LIMIT n [OFFSET m]]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShowProfile {
    /// The column groups in upper case, such as `CPU` or `BLOCK IO`.
    pub types: Vec<String>,
    /// The statement's number in `SHOW PROFILES`; by default the latest.
    pub query: Option<u64>,
    /// The number of rows to skip.
    pub offset: u64,
    /// The maximum number of rows.
    pub limit: Option<u64>,
}
