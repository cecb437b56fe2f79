//! Identifies and records runaway queries.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_meter::Usage;
use tidewater_parser::{Normalized, mask_passwords, normalize};
use tidewater_statement::Services;
use tidewater_sysvars::{Redaction, SessionVariables};
use tidewater_types::SqlMode;
use tokio::time::Instant;

use crate::definition::{Action, QueryLimit, duration_text};
use crate::group::{Group, request_units};
use crate::watch::{Watch, WatchKind, text_digest};

const RECORDS_MAX: usize = 1000;
const SAMPLE_CHARS_MAX: usize = 1024;

/// A statement that is checked against the query limit and the watches of its group.
pub(crate) struct Query {
    pub group: Arc<Group>,
    pub limit: Option<QueryLimit>,
    /// The wait for admission does not count as execution time.
    pub admitted: OnceLock<Instant>,
    pub plan_fingerprint: OnceLock<u64>,
    services: Arc<Services>,
    sql: Arc<str>,
    sql_mode: SqlMode,
    is_redacted: bool,
    normalized: OnceLock<Normalized>,
}

/// Why a statement is a runaway query.
pub(crate) struct Finding {
    pub action: Action,
    pub rule: Option<String>,
    /// It matched a watch instead of exceeding the limit.
    pub is_watched: bool,
}

impl Query {
    pub(crate) fn new(
        services: &Arc<Services>,
        vars: &SessionVariables,
        group: Arc<Group>,
        sql: Arc<str>,
    ) -> Self {
        let limit = group.definition.load().query_limit.clone();
        Self {
            group,
            limit,
            admitted: OnceLock::new(),
            plan_fingerprint: OnceLock::new(),
            services: Arc::clone(services),
            sql,
            sql_mode: vars.hot.sql_mode,
            is_redacted: vars.hot.recording.redaction != Redaction::Off,
            normalized: OnceLock::new(),
        }
    }

    pub(crate) fn exceeded_limit(&self, usage: &Usage) -> Option<Finding> {
        let (limit, elapsed, units) =
            (self.limit.as_ref()?, self.admitted.get()?.elapsed(), request_units(usage));
        let rule = if let Some(ms) = limit.elapsed_ms.filter(|ms| elapsed >= Duration::from_millis(*ms)) {
            format!("ElapsedTime = {}({})", duration_text(elapsed.as_millis() as u64), duration_text(ms))
        } else if let Some(keys) = limit.processed_keys.filter(|keys| usage.keys_read > *keys) {
            format!("ProcessedKeys = {}({keys})", usage.keys_read)
        } else {
            let units_max = limit.request_units.filter(|max| units > *max as f64)?;
            format!("RequestUnit = {units:.2}({units_max})")
        };
        Some(Finding { action: limit.action.clone(), rule: Some(rule), is_watched: false })
    }

    pub(crate) fn matching_watch(&self, kind: WatchKind) -> Option<Finding> {
        if !self.group.watches.read().has_kind(kind) {
            return None;
        }
        let (digest, watches) = (self.digest(kind)?, self.group.watches.read());
        let watch =
            watches.get(kind, digest).filter(|watch| watch.is_live(self.services.clock.now_micros()))?;
        Some(Finding { action: watch.action.clone(), rule: watch.rule.clone(), is_watched: true })
    }

    /// Returns an unlimited watch for this statement, or `None` if that needs a plan and there is none.
    pub(crate) fn watch(&self, kind: WatchKind, action: Action) -> Option<Watch> {
        let sample = (kind == WatchKind::Exact).then(|| self.sample());
        Some(Watch {
            sample,
            ..Watch::new(&self.services, &self.group.name, kind, self.digest(kind)?, action)
        })
    }

    /// Logs a finding, and starts the watch that the query limit asks for.
    pub(crate) fn report(&self, log: &RunawayLog, finding: &Finding) {
        self.group.totals.lock().runaways += 1;
        if let Some(limit) = self.limit.as_ref().filter(|_| !finding.is_watched)
            && let Some(watch) = limit.watch.and_then(|kind| self.watch(kind, finding.action.clone()))
        {
            let end_micros = limit.watch_ms.map(|ms| watch.start_micros.saturating_add_unsigned(ms * 1000));
            self.group.watches.write().offer(Watch { end_micros, rule: finding.rule.clone(), ..watch });
        }
        let key = RunawayKey {
            group: self.group.name.clone(),
            is_watched: finding.is_watched,
            action: finding.action.clone(),
            sql_digest: self.normalized().digest.clone(),
            plan_digest: self.digest(WatchKind::Plan),
        };
        let start_micros = self.services.clock.now_micros();
        log.add(RunawayRecord {
            key,
            start_micros,
            repeats: 1,
            sample: self.sample(),
            rule: finding.rule.clone(),
        });
    }

    fn digest(&self, kind: WatchKind) -> Option<String> {
        Some(match kind {
            WatchKind::Exact => text_digest(&self.sql),
            WatchKind::Similar => self.normalized().digest.clone(),
            WatchKind::Plan => {
                tidewater_planner::plan_digest(&self.normalized().digest, *self.plan_fingerprint.get()?)
            }
        })
    }

    fn normalized(&self) -> &Normalized {
        self.normalized.get_or_init(|| normalize(&mask_passwords(&self.sql, self.sql_mode), self.sql_mode))
    }

    fn sample(&self) -> String {
        let masked = mask_passwords(&self.sql, self.sql_mode);
        let is_redacted =
            self.is_redacted || self.services.variables.values().by_name("tidb_redact_log") != "OFF";
        let text: &str = if is_redacted { &self.normalized().text } else { &masked };
        text.chars().take(SAMPLE_CHARS_MAX).collect()
    }
}

/// The most recent runaway queries of a node.
#[derive(Default)]
pub(crate) struct RunawayLog(Mutex<VecDeque<RunawayRecord>>);

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RunawayKey {
    pub group: String,
    pub is_watched: bool,
    pub action: Action,
    pub sql_digest: String,
    pub plan_digest: Option<String>,
}

/// The first of the findings with one key, and their number.
#[derive(Clone)]
pub(crate) struct RunawayRecord {
    pub key: RunawayKey,
    pub start_micros: i64,
    pub repeats: u64,
    pub sample: String,
    pub rule: Option<String>,
}

impl RunawayLog {
    pub(crate) fn records(&self) -> VecDeque<RunawayRecord> {
        self.0.lock().clone()
    }

    fn add(&self, record: RunawayRecord) {
        let mut records = self.0.lock();
        if let Some(known) = records.iter_mut().find(|known| known.key == record.key) {
            known.repeats += 1;
            return;
        }
        let RunawayKey { group, action, sql_digest, .. } = &record.key;
        tracing::warn!(group, action = action.name(), sql_digest, rule = record.rule, "runaway query");
        records.push_front(record);
        records.truncate(RECORDS_MAX);
    }
}
