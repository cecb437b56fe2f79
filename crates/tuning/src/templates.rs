//! The syntax trees of prepared statements and of recurring text statements, shared by the sessions of a node.
//!
//! Hot path: a hit lexes the statement and takes one shared lock.

use std::borrow::Cow;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use foldhash::fast::FixedState;
use tidewater_parser::ast::{Command, Literal};
use tidewater_parser::{Literals, ParameterRole, ParseError, ParserOptions, parameter_roles, parse_command};
use tidewater_planner::template_parameter;
use tidewater_sysvars::SessionVariables;
use tidewater_types::internal::utf8_lossy;
use tidewater_types::{Datum, FieldType, SqlMode};

use crate::StatementKey;
use crate::sized_cache::SizedCache;

const CAPACITY_BYTES: u64 = 32 << 20;
/// A longer text is not scanned, and a longer template is not kept.
const TEXT_BYTES_MAX: usize = 60 << 10;
const TEMPLATE_BYTES_MAX: usize = 16 << 10;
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
    pub sql: Cow<'a, str>,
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

/// A parsed statement with `?` in place of its values.
#[derive(Clone)]
#[non_exhaustive]
pub struct Template {
    /// Identifies its plans: see [`StatementKey`].
    pub id: u64,
    /// The syntax tree.
    pub command: Arc<Command>,
    /// The number of `?`.
    pub parameters: usize,
    /// See [`tidewater_parser::fingerprint`].
    pub fingerprint: u64,
}

#[derive(Clone)]
struct Entry {
    template: Template,
    /// Those that do not stay parameters are restored, and the resulting text has its own entry.
    candidates: Arc<[Candidate]>,
    /// Whether all candidates have the role of a value.
    is_plain: bool,
}

/// A place in a template where the text has a literal.
struct Candidate {
    role: ParameterRole,
    /// The hash of its first literal, `UNSEEN` or `VARIES`.
    seen: AtomicU64,
}

const UNSEEN: u64 = 0;
const VARIES: u64 = u64::MAX;

impl Candidate {
    /// Operands and binary strings stay in the text while they are constant, because a parameter can prevent caching.
    fn is_parameter(&self, literal: &[u8], is_bytes: bool) -> bool {
        match self.role {
            ParameterRole::Value if !is_bytes => true,
            ParameterRole::Value | ParameterRole::Operand => self.varies(literal),
            _ => false,
        }
    }

    /// A lost update only delays the change to a parameter.
    fn varies(&self, literal: &[u8]) -> bool {
        let seen = self.seen.load(Relaxed);
        if seen == VARIES {
            return true;
        }
        let hash = FixedState::default().hash_one(literal);
        if seen != hash {
            self.seen.store(if seen == UNSEEN { hash } else { VARIES }, Relaxed);
        }
        seen != hash && seen != UNSEEN
    }
}

pub(crate) struct Templates {
    /// `None` if the statement must be parsed as written, which also gives any syntax error its usual message.
    entries: SizedCache<(String, SqlMode), Option<Entry>>,
    /// Recent uncached templates: the upper bits of a hash, and a count in the lowest byte.
    runs: Box<[AtomicU64]>,
    last_id: AtomicU64,
}

impl Default for Templates {
    fn default() -> Self {
        let runs = (0..COUNTERS).map(|_| AtomicU64::new(0)).collect();
        Self {
            entries: SizedCache::new(CAPACITY_BYTES).registered("statement cache"),
            runs,
            last_id: 0.into(),
        }
    }
}

impl Templates {
    pub(crate) fn recognize<'a>(&self, text: &'a [u8], vars: &SessionVariables) -> Option<Recognized<'a>> {
        let hot = &vars.hot;
        if !(hot.caches_repeated_statements || hot.caches_plain_plans) || text.len() > TEXT_BYTES_MAX {
            return None;
        }
        let mut literals = Literals::scan(text, hot.sql_mode)?;
        let mut entry = self.entry_of(&literals, vars)?;
        if !entry.is_plain || literals.has_bytes() {
            let mut is_settled = literals
                .retain(|position, text, is_bytes| entry.candidates[position].is_parameter(text, is_bytes));
            while !is_settled {
                entry = self.entry_of(&literals, vars)?;
                is_settled = entry.is_plain
                    || literals
                        .retain(|position, _, _| entry.candidates[position].role != ParameterRole::Text);
            }
        }
        let (text, end) = (literals.statement(), literals.end());
        let sql = utf8_lossy(text);
        let Template { id, command, fingerprint, .. } = entry.template;
        let literals = literals.into_values();
        let mut values = Vec::with_capacity(literals.len());
        for literal in literals {
            if let Literal::String(string) = &literal {
                let is_verbatim = match string.charset {
                    // The text of other clients has been converted.
                    Some(_) => hot.client_charset.is_utf8() || string.value.is_ascii(),
                    None => matches!(sql, Cow::Borrowed(_)) || std::str::from_utf8(&string.value).is_ok(),
                };
                if !is_verbatim {
                    return None;
                }
            }
            values.push(template_parameter(literal, hot.collation_connection)?);
        }
        Some(Recognized { sql, end, command, fingerprint, key: StatementKey::Text(id), values })
    }

    /// Returns the parsed template, unless the statement is new or must be parsed as written.
    fn entry_of(&self, literals: &Literals<'_>, vars: &SessionVariables) -> Option<Entry> {
        let key = (literals.template()?, vars.hot.sql_mode);
        let entry = match self.entries.get(&key) {
            Some(entry) => entry,
            None if key.0.len() <= TEMPLATE_BYTES_MAX
                && (vars.hot.caches_plain_plans || self.recurs(&key.0)) =>
            {
                let entry = self
                    .parse(&key)
                    .ok()
                    .filter(|entry| matches!(*entry.template.command, Command::Statement(_)));
                self.insert(key, entry.clone());
                entry
            }
            None => None,
        };
        entry.filter(|entry| entry.candidates.len() == literals.count())
    }

    pub(crate) fn prepare(&self, sql: &str, sql_mode: SqlMode) -> Result<Template, ParseError> {
        let key = (sql.to_owned(), sql_mode);
        if let Some(entry) = self.entries.get(&key).flatten() {
            return Ok(entry.template);
        }
        let entry = self.parse(&key)?;
        // Other statements rarely recur, and may contain passwords.
        let has_plan = matches!(&*entry.template.command, Command::Statement(own) if own.is_plannable());
        if has_plan && sql.len() <= TEMPLATE_BYTES_MAX {
            self.insert(key, Some(entry.clone()));
        }
        Ok(entry.template)
    }

    pub(crate) fn prepare_unshared(&self, sql: &str, sql_mode: SqlMode) -> Result<Template, ParseError> {
        Ok(self.parse(&(sql.to_owned(), sql_mode))?.template)
    }

    pub(crate) fn create(&self, command: Command, parameters: usize, fingerprint: u64) -> Template {
        Template {
            id: self.last_id.fetch_add(1, Relaxed),
            command: Arc::new(command),
            parameters,
            fingerprint,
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

    fn parse(&self, (sql, sql_mode): &(String, SqlMode)) -> Result<Entry, ParseError> {
        let parsed = parse_command(sql, &ParserOptions { sql_mode: *sql_mode })?;
        let roles = match &parsed.command {
            Command::Statement(statement) => parameter_roles(statement, parsed.parameters),
            _ => Vec::new(),
        };
        Ok(Entry {
            is_plain: roles.iter().all(|role| *role == ParameterRole::Value),
            candidates: roles.into_iter().map(|role| Candidate { role, seen: UNSEEN.into() }).collect(),
            template: self.create(parsed.command, parsed.parameters, parsed.fingerprint),
        })
    }

    fn insert(&self, key: (String, SqlMode), entry: Option<Entry>) {
        let bytes = TREE_BYTES_MIN + key.0.len() * TREE_BYTES_PER_TEXT_BYTE + key.0.capacity();
        self.entries.insert(key, entry, bytes);
    }
}
