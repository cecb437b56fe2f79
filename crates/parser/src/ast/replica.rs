//! Statements that configure and control replication from another server.

use std::fmt;

/// A statement on the replication channels of this server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaCommand {
    /// What to do.
    pub action: ReplicaAction,
    /// `FOR CHANNEL name`, in lower case.
    pub channel: Option<String>,
}

/// The operation of a [`ReplicaCommand`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplicaAction {
    /// `CHANGE REPLICATION SOURCE TO` or `CHANGE MASTER TO`.
    ChangeSource(Vec<ReplicaOption>),
    /// `CHANGE REPLICATION FILTER`.
    ChangeFilter(Vec<ReplicaOption>),
    /// `START REPLICA`, with the options of `UNTIL`.
    Start(Vec<ReplicaOption>),
    /// `STOP REPLICA`.
    Stop,
    /// `RESET REPLICA`.
    Reset,
    /// `RESET REPLICA ALL`.
    ResetAll,
    /// `SHOW REPLICA STATUS`.
    ShowStatus,
    /// `SHOW SLAVE STATUS`, which has the older column names.
    ShowSlaveStatus,
}

/// `name = value` or `name = (value, ...)`.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaOption {
    /// The name in upper case, with `SOURCE` in place of `MASTER`.
    pub name: String,
    /// The values as text. A qualified table name or a pair of databases contributes two.
    pub values: Vec<String>,
}

impl fmt::Debug for ReplicaOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.contains("PASSWORD") {
            true => write!(f, "{} = ***", self.name),
            false => write!(f, "{} = {:?}", self.name, self.values),
        }
    }
}
