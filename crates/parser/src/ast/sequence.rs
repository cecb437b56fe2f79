//! Sequences.

use super::{ObjectName, TableOption};

/// CREATE SEQUENCE and ALTER SEQUENCE.
#[derive(Clone, Debug, PartialEq)]
pub struct SequenceDefinition {
    /// IF NOT EXISTS of CREATE, IF EXISTS of ALTER.
    pub conditional: bool,
    /// The sequence.
    pub name: ObjectName,
    /// In their order; a later one overrides an earlier one.
    pub options: Vec<SequenceOption>,
}

/// An option of a sequence.
#[derive(Clone, Debug, PartialEq)]
pub enum SequenceOption {
    /// INCREMENT BY.
    Increment(i64),
    /// START WITH.
    Start(i64),
    /// MINVALUE; `None` is NOMINVALUE.
    Min(Option<i64>),
    /// MAXVALUE; `None` is NOMAXVALUE.
    Max(Option<i64>),
    /// CACHE; `None` is NOCACHE.
    Cache(Option<i64>),
    /// CYCLE (true) or NOCYCLE.
    Cycle(bool),
    /// RESTART, with another value than the sequence's start.
    Restart(Option<i64>),
    /// COMMENT, ENGINE.
    Table(TableOption),
}

/// DROP SEQUENCE.
#[derive(Clone, Debug, PartialEq)]
pub struct DropSequence {
    /// IF EXISTS.
    pub if_exists: bool,
    /// The sequences.
    pub names: Vec<ObjectName>,
}
