//! Placement policies.

use std::fmt::{self, Display, Formatter};

use super::Quoted;
use crate::ast::{ChangePolicy, PolicyVerb};

impl Display for ChangePolicy {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (verb, condition) = match self.verb {
            PolicyVerb::Create => ("CREATE", "IF NOT EXISTS "),
            PolicyVerb::CreateOrReplace => ("CREATE OR REPLACE", "IF NOT EXISTS "),
            PolicyVerb::Alter => ("ALTER", "IF EXISTS "),
            PolicyVerb::Drop => ("DROP", "IF EXISTS "),
        };
        write!(f, "{verb} PLACEMENT POLICY {}{}", if self.is_lenient { condition } else { "" }, self.name)?;
        self.options.iter().try_for_each(|(name, value)| match name.as_str() {
            "FOLLOWERS" | "LEARNERS" => write!(f, " {name} = {value}"),
            _ => write!(f, " {name} = {}", Quoted(value)),
        })
    }
}
