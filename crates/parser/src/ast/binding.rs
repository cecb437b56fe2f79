//! Plan bindings and the administration of statistics: TiDB's own statements.

use super::{Ident, ObjectName, Statement};

/// For whom a binding holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum BindingScope {
    /// The session.
    #[default]
    Session,
    /// Everybody.
    Global,
}

/// CREATE \[GLOBAL | SESSION] BINDING FOR statement USING statement.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateBinding {
    /// For whom.
    pub scope: BindingScope,
    /// The statement as clients write it; without FOR that is the other one without its hints.
    pub original: Option<Box<Statement>>,
    /// The same with hints.
    pub bound: Box<Statement>,
}

/// Which binding a statement means.
#[derive(Clone, Debug, PartialEq)]
pub enum BindingTarget {
    /// FOR statement \[USING statement].
    Statement {
        /// The statement as clients write it.
        original: Box<Statement>,
        /// The same with hints.
        bound: Option<Box<Statement>>,
    },
    /// FOR SQL DIGEST.
    Digests(Vec<String>),
}

/// DROP \[GLOBAL | SESSION] BINDING.
#[derive(Clone, Debug, PartialEq)]
pub struct DropBinding {
    /// For whom.
    pub scope: BindingScope,
    /// Which.
    pub target: BindingTarget,
}

/// SET BINDING ENABLED | DISABLED.
#[derive(Clone, Debug, PartialEq)]
pub struct SetBinding {
    /// ENABLED.
    pub enabled: bool,
    /// Which.
    pub target: BindingTarget,
}

/// LOCK, UNLOCK and DROP STATS.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterStats {
    /// What happens to them.
    pub action: StatsAction,
    /// The tables.
    pub tables: Vec<ObjectName>,
    /// Only these partitions of the one table are locked or unlocked.
    pub partitions: Vec<Ident>,
}

/// What happens to statistics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are TiDB's words")]
pub enum StatsAction {
    Lock,
    Unlock,
    Drop,
}

/// Statements that show how a plan came about, or carry what it depends on to another server.
#[derive(Clone, Debug, PartialEq)]
pub enum Tuning {
    /// TRACE PLAN.
    TracePlan(Box<Statement>),
    /// PLAN REPLAYER DUMP EXPLAIN.
    DumpReplay(Box<Statement>),
    /// PLAN REPLAYER LOAD, with the name of the client's file.
    LoadReplay(String),
    /// DUMP STATS.
    DumpStats(ObjectName),
    /// ALTER TABLE .. ADD or DROP STATS_EXTENDED.
    ExtendedStats(Box<AlterExtendedStats>),
    /// CREATE BINDING FROM HISTORY USING PLAN DIGEST.
    BindFromHistory(BindingScope, Vec<String>),
}

/// Declares statistics of several columns together, or drops them.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterExtendedStats {
    /// The table.
    pub table: ObjectName,
    /// What they are called within it.
    pub name: Ident,
    /// IF NOT EXISTS, or IF EXISTS.
    pub conditional: bool,
    /// CARDINALITY, DEPENDENCY or CORRELATION, and the columns; `None` drops.
    pub definition: Option<(&'static str, Vec<Ident>)>,
}
