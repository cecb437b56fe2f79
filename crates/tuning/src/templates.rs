//! The syntax trees of text statements that recur with different values, shared by the sessions of a node.
//!
//! Hot path: a hit lexes the statement and takes one shared lock.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use foldhash::fast::FixedState;
use tidewater_parser::ast::Command;
use tidewater_parser::{Literals, ParserOptions, parse_command, value_parameters};
use tidewater_planner::template_parameter;
use tidewater_sysvars::SessionVariables;
use tidewater_types::{Datum, FieldType, SqlMode};

use crate::StatementKey;
use crate::sized_cache::SizedCache;

const CAPACITY_BYTES: u64 = 32 << 20;
/// A longer text is not scanned, and a longer template is not kept.
const TEXT_BYTES_MAX: usize = 60 << 10;
const TEMPLATE_BYTES_MAX: usize = 8 << 10;
/// An estimate of the size of a syntax tree.
const TREE_BYTES_PER_TEXT_BYTE: usize = 64;
const TREE_BYTES_MIN: usize = 2 << 10;
/// Caching costs a second plan, so it waits until a statement has run this often.
const RUNS_MIN: u64 = 3;
const COUNTERS: usize = 8192;

/// A text statement that needs no parsing.
#[non_exhaustive]
pub struct Recognized<'a> {
    /// Its text.
    pub sql: &'a str,
    /// The position of the next statement.
    pub end: usize,
    /// The statement with parameters in place of its values.
    pub command: Arc<Command>,
    /// See [`tidewater_parser::fingerprint`].
    pub fingerprint: u64,
    /// Its key in the plan cache.
    pub key: StatementKey,
    /// The values of the parameters.
    pub values: Vec<(Datum, FieldType)>,
}

#[derive(Clone)]
enum Template {
    Parsed {
        id: u64,
        command: Arc<Command>,
        fingerprint: u64,
    },
    /// Only the flagged candidates are values. The text with the others restored has its own entry.
    Partial(Arc<[bool]>),
    /// The statement must be parsed as written, which also gives any syntax error its usual message.
    Invalid,
}

pub(crate) struct Templates {
    entries: SizedCache<(String, SqlMode), Template>,
    /// Recent uncached templates: the upper bits of a hash, and a count in the lowest byte.
    runs: Box<[AtomicU64]>,
    last_id: AtomicU64,
}

impl Default for Templates {
    fn default() -> Self {
        let runs = (0..COUNTERS).map(|_| AtomicU64::new(0)).collect();
        Self { entries: SizedCache::new(CAPACITY_BYTES), runs, last_id: 0.into() }
    }
}

impl Templates {
    pub(crate) fn recognize<'a>(&self, text: &'a [u8], vars: &SessionVariables) -> Option<Recognized<'a>> {
        let hot = &vars.hot;
        if !(hot.caches_repeated_statements || hot.caches_plain_plans) || text.len() > TEXT_BYTES_MAX {
            return None;
        }
        let mut literals = Literals::scan(text, hot.sql_mode)?;
        let (sql, end) = (literals.statement(), literals.end());
        loop {
            let key = (literals.template(), hot.sql_mode);
            let template = match self.entries.get(&key) {
                Some(template) => template,
                None if key.0.len() <= TEMPLATE_BYTES_MAX
                    && (hot.caches_plain_plans || self.recurs(&key.0)) =>
                {
                    self.add(key)
                }
                None => return None,
            };
            match template {
                Template::Parsed { id, command, fingerprint } => {
                    let values = literals
                        .into_values()
                        .map(|value| template_parameter(value, hot.collation_connection));
                    let (key, values) = (StatementKey::Template(id), values.collect::<Option<_>>()?);
                    return Some(Recognized { sql, end, command, fingerprint, key, values });
                }
                Template::Partial(is_value) => literals.retain(&is_value),
                Template::Invalid => return None,
            }
        }
    }

    /// Counts an execution. A lost update only delays caching.
    fn recurs(&self, template: &str) -> bool {
        let hash = FixedState::default().hash_one(template);
        let (counter, tag) = (&self.runs[hash as usize % COUNTERS], hash & !0xff);
        let earlier = Some(counter.load(Relaxed) ^ tag).filter(|count| *count < RUNS_MIN).unwrap_or(0);
        counter.store(tag | (earlier + 1), Relaxed);
        earlier + 1 == RUNS_MIN
    }

    fn add(&self, key: (String, SqlMode)) -> Template {
        let template =
            parse_command(&key.0, &ParserOptions { sql_mode: key.1 }).map_or(Template::Invalid, |parsed| {
                let Command::Statement(statement) = &parsed.command else { return Template::Invalid };
                let is_value = value_parameters(statement, parsed.parameters);
                if is_value.contains(&false) {
                    return Template::Partial(is_value.into());
                }
                let id = self.last_id.fetch_add(1, Relaxed);
                Template::Parsed { id, command: Arc::new(parsed.command), fingerprint: parsed.fingerprint }
            });
        let bytes = TREE_BYTES_MIN + key.0.len() * TREE_BYTES_PER_TEXT_BYTE + key.0.capacity();
        self.entries.insert(key, template.clone(), bytes);
        template
    }
}
