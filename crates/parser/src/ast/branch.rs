//! Statements on branches of databases.

use std::time::Duration;

use super::{Expr, Ident, ObjectName};

/// A statement that creates, changes or compares a branch. Dropping one is an ordinary `DROP DATABASE`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum BranchCommand {
    /// `CREATE DATABASE name CLONE parent ...`.
    Clone(CloneDatabase),
    /// `ALTER DATABASE name RESET [AS OF TIMESTAMP expr]`.
    Reset(Ident, Option<Expr>),
    /// `ALTER DATABASE name DETACH`.
    Detach(Ident),
    /// `ALTER DATABASE name EXPIRE {AFTER n unit | NEVER}`.
    Expire(Ident, Option<Duration>),
    /// `DIFF DATABASE name`.
    DiffDatabase(Ident),
    /// `DIFF TABLE name [LIMIT n]`.
    DiffTable(ObjectName, Option<u64>),
}

/// `CREATE DATABASE [IF NOT EXISTS] name CLONE parent [AS OF TIMESTAMP expr] [EXPIRE {AFTER n unit | NEVER}]`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct CloneDatabase {
    /// Whether an existing database of this name is no error.
    pub if_not_exists: bool,
    /// The new database.
    pub name: Ident,
    /// The database to clone.
    pub parent: Ident,
    /// The time as of which it is cloned; `None` for the present.
    pub as_of: Option<Expr>,
    /// The time after which the branch is dropped.
    pub lifetime: Option<Duration>,
}
