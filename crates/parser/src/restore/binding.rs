//! Plan bindings and the administration of statistics.

use std::fmt::{self, Display, Formatter};

use super::{List, Quoted};
use crate::ast::{
    AlterExtendedStats, AlterStats, BindingScope, BindingTarget, CreateBinding, DropBinding, SetBinding,
    StatsAction, Tuning,
};

impl Display for BindingScope {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Session => "SESSION",
            Self::Global => "GLOBAL",
        })
    }
}

impl Display for CreateBinding {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "CREATE {} BINDING", self.scope)?;
        if let Some(original) = &self.original {
            write!(f, " FOR {original}")?;
        }
        write!(f, " USING {}", self.bound)
    }
}

impl Display for BindingTarget {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Statement { original, bound: None } => write!(f, "FOR {original}"),
            Self::Statement { original, bound: Some(bound) } => write!(f, "FOR {original} USING {bound}"),
            Self::Digests(digests) => {
                let digests: Vec<_> = digests.iter().map(|digest| Quoted(digest)).collect();
                write!(f, "FOR SQL DIGEST {}", List(&digests))
            }
        }
    }
}

impl Display for DropBinding {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP {} BINDING {}", self.scope, self.target)
    }
}

impl Display for SetBinding {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "SET BINDING {} {}", if self.enabled { "ENABLED" } else { "DISABLED" }, self.target)
    }
}

impl Display for AlterStats {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let verb = match self.action {
            StatsAction::Lock => "LOCK",
            StatsAction::Unlock => "UNLOCK",
            StatsAction::Drop => "DROP",
        };
        write!(f, "{verb} STATS {}", List(&self.tables))?;
        if self.partitions.is_empty() { Ok(()) } else { write!(f, " PARTITION {}", List(&self.partitions)) }
    }
}

impl Display for Tuning {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::TracePlan(statement) => write!(f, "TRACE PLAN {statement}"),
            Self::DumpReplay(statement) => write!(f, "PLAN REPLAYER DUMP EXPLAIN {statement}"),
            Self::LoadReplay(file) => write!(f, "PLAN REPLAYER LOAD {}", Quoted(file)),
            Self::DumpStats(table) => write!(f, "DUMP STATS {table}"),
            Self::ExtendedStats(alter) => {
                let AlterExtendedStats { table, name, conditional, definition } = &**alter;
                let (verb, condition) = match definition {
                    Some(_) => ("ADD", "IF NOT EXISTS "),
                    None => ("DROP", "IF EXISTS "),
                };
                write!(
                    f,
                    "ALTER TABLE {table} {verb} STATS_EXTENDED {}{name}",
                    if *conditional { condition } else { "" }
                )?;
                definition.iter().try_for_each(|(kind, columns)| write!(f, " {kind}({})", List(columns)))
            }
            Self::BindFromHistory(scope, digests) => {
                let digests: Vec<_> = digests.iter().map(|digest| Quoted(digest)).collect();
                write!(f, "CREATE {scope} BINDING FROM HISTORY USING PLAN DIGEST {}", List(&digests))
            }
        }
    }
}
