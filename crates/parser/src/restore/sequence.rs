//! Sequences.

use std::fmt::{self, Display, Formatter};

use super::write_if;
use crate::ast::{SequenceDefinition, SequenceOption};

impl SequenceDefinition {
    pub(super) fn write(&self, f: &mut Formatter<'_>, verb: &str, condition: &str) -> fmt::Result {
        write!(f, "{verb} SEQUENCE ")?;
        write_if(f, self.conditional, condition)?;
        self.name.fmt(f)?;
        self.options.iter().try_for_each(|option| write!(f, " {option}"))
    }
}

impl Display for SequenceOption {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Increment(step) => write!(f, "INCREMENT BY {step}"),
            Self::Start(value) => write!(f, "START WITH {value}"),
            Self::Min(Some(value)) => write!(f, "MINVALUE {value}"),
            Self::Max(Some(value)) => write!(f, "MAXVALUE {value}"),
            Self::Cache(Some(count)) => write!(f, "CACHE {count}"),
            Self::Restart(Some(value)) => write!(f, "RESTART WITH {value}"),
            Self::Min(None) => f.write_str("NOMINVALUE"),
            Self::Max(None) => f.write_str("NOMAXVALUE"),
            Self::Cache(None) => f.write_str("NOCACHE"),
            Self::Restart(None) => f.write_str("RESTART"),
            Self::Cycle(cycle) => f.write_str(if *cycle { "CYCLE" } else { "NOCYCLE" }),
            Self::Table(option) => option.fmt(f),
        }
    }
}
