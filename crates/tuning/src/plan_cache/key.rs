//! What distinguishes the entries of the plan cache.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use quick_cache::Equivalent;
use tidewater_planner::PlannerSettings;
use tidewater_types::FieldType;

use super::StatementKey;
use crate::PlanInput;

#[derive(PartialEq, Eq)]
pub(super) struct Key {
    statement: StatementKey,
    parameter_types: Vec<FieldType>,
    database: Option<Arc<str>>,
    settings: PlannerSettings,
}

/// The key of an execution, without the copies that only an insertion needs.
pub(super) struct Probe<'a> {
    statement: StatementKey,
    parameter_types: &'a [FieldType],
    database: Option<&'a Arc<str>>,
    settings: PlannerSettings,
}

impl<'a> Probe<'a> {
    pub(super) fn new(statement: StatementKey, input: &PlanInput<'a>) -> Self {
        Self {
            statement,
            parameter_types: input.param_types,
            database: input.session.current_db(),
            settings: PlannerSettings::new(input.session.planner_vars(), input.eval),
        }
    }

    /// A literal is planned with the greatest length of its kind. Any other parameter is planned with its own, to which
    /// the plan may cast it.
    fn length_of(&self, own: &FieldType) -> i32 {
        if matches!(self.statement, StatementKey::Text(_)) { 0 } else { own.length }
    }

    pub(super) fn into_key(self) -> Key {
        let kind = |own: &FieldType| FieldType { length: self.length_of(own), ..own.clone() };
        Key {
            statement: self.statement,
            parameter_types: self.parameter_types.iter().map(kind).collect(),
            database: self.database.cloned(),
            settings: self.settings,
        }
    }
}

impl Equivalent<Key> for Probe<'_> {
    fn equivalent(&self, key: &Key) -> bool {
        let is_same_type = |(own, kept): (&FieldType, &FieldType)| {
            let FieldType { code, flags, length, decimals, collation, elements } = kept;
            (own.code, own.flags, self.length_of(own), own.decimals, own.collation)
                == (*code, *flags, *length, *decimals, *collation)
                && own.elements == *elements
        };
        self.statement == key.statement
            && self.database == key.database.as_ref()
            && self.parameter_types.len() == key.parameter_types.len()
            && self.parameter_types.iter().zip(&key.parameter_types).all(is_same_type)
            && self.settings == key.settings
    }
}

/// Not by the settings: they are many, and nearly always the same.
fn hash_key(
    statement: StatementKey,
    database: Option<&Arc<str>>,
    types: &[FieldType],
    state: &mut impl Hasher,
) {
    (statement, database).hash(state);
    types.iter().for_each(|own| (own.code, own.decimals).hash(state));
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        hash_key(self.statement, self.database.as_ref(), &self.parameter_types, state);
    }
}

impl Hash for Probe<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        hash_key(self.statement, self.database, self.parameter_types, state);
    }
}
