//! CREATE, ALTER and DROP PLACEMENT POLICY.

use crate::ast::{ChangePolicy, PolicyVerb, Statement};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

const NUMBERS: &[&str] = &["FOLLOWERS", "LEARNERS"];
const TEXTS: &[&str] = &[
    "PRIMARY_REGION",
    "REGIONS",
    "SCHEDULE",
    "CONSTRAINTS",
    "LEADER_CONSTRAINTS",
    "FOLLOWER_CONSTRAINTS",
    "LEARNER_CONSTRAINTS",
    "SURVIVAL_PREFERENCES",
];

impl Cursor<'_> {
    /// Behind PLACEMENT POLICY.
    pub fn change_policy(&mut self, verb: PolicyVerb) -> Result<Statement> {
        let is_lenient = match verb {
            PolicyVerb::Create | PolicyVerb::CreateOrReplace => self.eat_words(&["IF", "NOT", "EXISTS"]),
            PolicyVerb::Alter | PolicyVerb::Drop => self.eat_words(&["IF", "EXISTS"]),
        };
        let (name, mut options) = (self.ident()?, Vec::new());
        while verb != PolicyVerb::Drop && (options.is_empty() || self.eat(Kind::Comma) || !self.at_end()) {
            let is_number = self.is_one_of(NUMBERS);
            let Some(option) = self.eat_one_of(if is_number { NUMBERS } else { TEXTS }) else {
                return self.fail();
            };
            self.eat(Kind::Eq);
            options.push((
                option.to_owned(),
                if is_number { self.unsigned()?.to_string() } else { self.string()? },
            ));
        }
        Ok(Statement::ChangePolicy(ChangePolicy { verb, is_lenient, name, options }))
    }
}
