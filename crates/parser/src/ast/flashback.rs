//! Statements that restore dropped tables and databases.

use super::{Ident, ObjectName};

/// A statement that undoes a DROP or TRUNCATE.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Flashback {
    /// `FLASHBACK TABLE name [TO new_name]` or `RECOVER TABLE name`.
    Table(ObjectName, Option<Ident>),
    /// `RECOVER TABLE BY JOB id`.
    Job(u64),
    /// `FLASHBACK {DATABASE | SCHEMA} name [TO new_name]`.
    Database(Ident, Option<Ident>),
}
