//! Runs one statement on both servers, and decides what a difference means.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tidewater_binlog_client::internal::is_word_part;
use tidewater_parser::ast::Ident;
use tidewater_types::SqlMode;
use tokio::time::Instant;

use super::endpoint::{Endpoint, Rejection, Run};
use super::objects::{Objects, Traits};
use super::options::RehearsalOptions;
use super::replication::{Progress, Replication};
use super::report::{Finding, Outcome, Times, Verdict};
use super::rows::{Order, Retention, Rows, difference};
use super::screen::{self, Class, Skip};
use super::sessions::{Context, Setting, is_followable};
use super::shape::{Shape, uncached};
use super::tokens::{Dialect, Text};
use crate::error::Result;
use crate::options::Plan;

/// On a source that is being written, a difference must persist for this many further runs.
const CONFIRMATIONS: usize = 4;
/// A statement that seems slower runs at least twice more, and a short one more often, since noise affects it most.
const RETIMINGS: RangeInclusive<usize> = 2..=10;
const RETIMING_TIME: Duration = Duration::from_secs(1);
const NO_DATABASE_SELECTED: u16 = 1046;
const READ_ONLY_TRANSACTION: u16 = 1792;
/// The errors of `ONLY_FULL_GROUP_BY`.
const UNGROUPED_COLUMN: [u16; 4] = [1055, 1140, 3029, 3065];

pub(super) struct Replayer {
    pub objects: Objects,
    source: Endpoint,
    target: Endpoint,
    replication: Replication,
    options: RehearsalOptions,
    /// The state of both sessions, or `None` if they must be replaced.
    applied: Option<(Option<String>, Vec<Arc<Setting>>)>,
    rejected_settings: Vec<(Vec<u8>, String)>,
    /// The source's Unix time at an instant.
    epoch: (u64, Instant),
}

/// A statement as each server reads it.
struct Statement<'a> {
    source: Text,
    target: Text,
    shape: Shape,
    context: &'a Context,
    /// The value of `NOW()` in all its runs.
    timestamp: u64,
}

enum Comparison {
    Decided(Finding),
    /// The results of the source and the target, whose data is the same as far as can be known.
    Different(Box<Rows>, Box<Rows>),
}

impl Replayer {
    pub(super) async fn connect(plan: &Plan, options: &RehearsalOptions) -> Result<Self> {
        let source = async |limit| Endpoint::connect("source", &plan.source, limit).await;
        let target = async |limit| Endpoint::connect("target", &plan.target, limit).await;
        // Listing the objects of a large server can take longer than a statement of the log may.
        let (limit, listing_limit) = (options.time_limit(), Duration::from_secs(600));
        let mut replication =
            Replication::new(source(listing_limit).await?, target(listing_limit).await?).await?;
        let objects = Objects::read(&mut replication.source, options).await?;
        let now = replication.source.require("SELECT UNIX_TIMESTAMP()").await?.pop();
        Ok(Self {
            epoch: (now.and_then(|[now]| now.parse().ok()).unwrap_or(0), Instant::now()),
            objects,
            source: source(limit).await?,
            target: target(limit).await?,
            replication,
            options: options.clone(),
            applied: Some((None, Vec::new())),
            rejected_settings: Vec::new(),
        })
    }

    pub(super) async fn disconnect(&mut self) {
        self.source.disconnect().await;
        self.target.disconnect().await;
        self.replication.disconnect().await;
    }

    pub(super) fn describe(&self) -> (String, String) {
        (self.source.describe(), self.target.describe())
    }

    pub(super) fn replication_note(&self) -> Option<&'static str> {
        self.replication.note()
    }

    /// Returns the dialect of a new session on the source.
    pub(super) fn dialect(&self) -> Dialect {
        self.replication.source.state.dialect
    }

    /// Returns the `SET` statements that only the source has accepted, with the target's errors.
    pub(super) fn take_rejected_settings(&mut self) -> Vec<(Vec<u8>, String)> {
        std::mem::take(&mut self.rejected_settings)
    }

    pub(super) async fn compare(&mut self, sql: &[u8], context: &Context) -> Result<Outcome> {
        if let Some(finding) = self.enter(context).await? {
            return Ok(finding.into());
        }
        let screened = (self.screen(sql, &self.source, context), self.screen(sql, &self.target, context));
        let (source, target, used) = match screened {
            (Ok((source, used)), Ok((target, _))) => (source, target, used),
            (Err(skip), _) | (_, Err(skip)) => return Ok(skip.into()),
        };
        let mut shape = Shape::of(&source, context.database.as_deref(), &used);
        shape.has_limit |= self.source.state.limits_rows;
        let timestamp = self.epoch.0 + self.epoch.1.elapsed().as_secs();
        if !self.set_clock(timestamp).await? && shape.reads_clock {
            shape.volatility =
                shape.volatility.or(Some("it may read the clock, which the account cannot set"));
        }
        let statement = Statement { source, target, shape, context, timestamp };
        let outcome = self.evaluate(&statement).await;
        if used.calls_routine || statement.source.has(&[":="]) {
            self.applied = None;
        }
        outcome
    }

    /// Screens a statement with the server's actual SQL mode and character set.
    fn screen(&self, sql: &[u8], server: &Endpoint, context: &Context) -> Result<(Text, Traits), Skip> {
        match screen::classify(sql, server.state.dialect) {
            Class::Read(text) if !server.state.has_foreign_grammar => {
                screen::check(&text, context.database.as_deref(), &self.objects).map(|used| (text, used))
            }
            _ => Err(Skip::Unreadable),
        }
    }

    /// Gives both sessions the state of a logged connection. Returns a finding if its database is not available.
    async fn enter(&mut self, context: &Context) -> Result<Option<Finding>> {
        let is_connected = self.source.is_connected() && self.target.is_connected();
        let reusable = self.applied.take().filter(|(database, settings)| {
            is_connected
                && context.settings.starts_with(settings)
                && (database.is_none() || context.database.is_some())
        });
        if reusable.is_none() {
            self.source.reconnect().await?;
            self.target.reconnect().await?;
        }
        let (database, settings) = reusable.unwrap_or_default();
        if let Some(name) = context.database.as_ref().filter(|_| database != context.database) {
            if !name.is_ascii() && !settings.is_empty() {
                // The name is in UTF-8, which the session may no longer use.
                return Box::pin(self.enter(context)).await;
            }
            let sql = format!("USE {}", Ident::new(name));
            if let Err(rejection) = self.source.execute(sql.as_bytes()).await? {
                return Ok(Some(source_failure(&rejection)));
            }
            if let Err(rejection) = self.target.execute(sql.as_bytes()).await? {
                return Ok(Some(Finding::new(Verdict::Fails, rejection.to_string())));
            }
        }
        for setting in &context.settings[settings.len()..] {
            self.apply(setting, context).await?;
        }
        self.applied = Some((context.database.clone(), context.settings.clone()));
        Ok(None)
    }

    async fn apply(&mut self, setting: &Setting, context: &Context) -> Result<()> {
        let is_safe = |server: &Endpoint| {
            let text = Text::read(&setting.sql, server.state.dialect).filter(|text| text.sql == setting.sql);
            !server.state.has_foreign_grammar
                && text.is_some_and(|text| is_followable(&text, context.database.as_deref(), &self.objects))
        };
        // The log also has the statements that failed.
        if !is_safe(&self.source)
            || !is_safe(&self.target)
            || self.source.execute(&setting.sql).await?.is_err()
        {
            return Ok(());
        }
        if let Err(rejection) = self.target.execute(&setting.sql).await? {
            self.rejected_settings.push((setting.sql.clone(), rejection.to_string()));
        }
        self.source.read_state().await?;
        self.target.read_state().await
    }

    /// Returns whether both servers allow it.
    async fn set_clock(&mut self, timestamp: u64) -> Result<bool> {
        let sql = format!("SET timestamp = {timestamp}");
        let source = self.source.execute(sql.as_bytes()).await?;
        Ok(self.target.execute(sql.as_bytes()).await?.and(source).is_ok())
    }

    /// Replaces the sessions if a run has lost one. Returns whether they are usable.
    async fn restore(&mut self, statement: &Statement<'_>) -> Result<bool> {
        if self.source.is_connected() && self.target.is_connected() && self.applied.is_some() {
            return Ok(true);
        }
        let modes = |this: &Self| [&this.source, &this.target].map(|server| server.state.dialect.mode);
        let screened_modes = modes(self);
        let is_entered = self.enter(statement.context).await?.is_none();
        self.set_clock(statement.timestamp).await?;
        Ok(is_entered && modes(self) == screened_modes)
    }

    async fn evaluate(&mut self, statement: &Statement<'_>) -> Result<Outcome> {
        let (sql, shape) = ([&statement.source.sql[..], &statement.target.sql[..]], &statement.shape);
        let (comparison, times) = self.settle(statement, sql).await?;
        let finding = match comparison {
            Comparison::Decided(finding) => finding,
            Comparison::Different(source, target) => match shape.order_dependence {
                Some(reason) => unspecified(reason, &source, &target),
                None => self.explain(statement, &source, &target).await?,
            },
        };
        let times = match times {
            Some(times) if !times.is_cut_off => Some(self.retime(statement, times).await?),
            times => times,
        };
        Ok(Outcome { finding, times })
    }

    /// Runs a statement until the results agree, or a difference is not due to concurrent changes.
    async fn settle(
        &mut self,
        statement: &Statement<'_>,
        sql: [&[u8]; 2],
    ) -> Result<(Comparison, Option<Times>)> {
        let (shape, mut times) = (&statement.shape, None);
        let inconclusive = |reason: &str| Comparison::Decided(Finding::new(Verdict::Inconclusive, reason));
        let (mut retention, mut position, mut first_result, mut has_changed) =
            (Retention::All, None, None, false);
        for round in 0..=CONFIRMATIONS {
            if !self.restore(statement).await? {
                return Ok((
                    inconclusive("the session could not be restored after a lost connection"),
                    times,
                ));
            }
            // The source goes first: what it rejects as a write never reaches the target.
            let (source, source_time) = match self.source.replay(sql[0], shape, retention).await? {
                Run::Rows(rows, elapsed) => (rows, elapsed),
                Run::Rejected(rejection) => {
                    return Ok((Comparison::Decided(source_failure(&rejection)), times));
                }
                Run::TimedOut => return Ok((inconclusive("it exceeds the time limit on the source"), times)),
            };
            has_changed |= *first_result.get_or_insert(source.exact.multiset) != source.exact.multiset;
            let comparison = match self.target.replay(sql[1], shape, retention).await? {
                Run::Rows(target, elapsed) => {
                    times.get_or_insert(Times { source: source_time, target: elapsed, is_cut_off: false });
                    if let Some(finding) = agreement(shape, &source, &target) {
                        return Ok((Comparison::Decided(finding), times));
                    }
                    if round == 0 {
                        retention = source.retention_for_difference(&target);
                    }
                    Comparison::Different(source, target)
                }
                Run::Rejected(rejection) => {
                    Comparison::Decided(Finding::new(Verdict::Fails, rejection.to_string()))
                }
                Run::TimedOut => {
                    let times =
                        Times { source: source_time, target: self.options.time_limit(), is_cut_off: true };
                    return Ok((inconclusive("it exceeds the time limit on the target"), Some(times)));
                }
            };
            let is_error = matches!(comparison, Comparison::Decided(_));
            let was_quiet = position.is_some() && position == self.replication.position().await?;
            if was_quiet || (is_error && round > 0) || (round == CONFIRMATIONS && !has_changed) {
                return Ok((comparison, times));
            }
            match self.replication.catch_up().await? {
                Progress::CaughtUp(end) => position = end,
                Progress::Behind if is_error => {}
                Progress::Behind => {
                    return Ok((
                        inconclusive("the results differ, but the target is behind the source"),
                        times,
                    ));
                }
            }
        }
        Ok((inconclusive("the results differ, but the rows keep changing on the source"), times))
    }

    /// Looks for a reason why two different results are both right.
    async fn explain(&mut self, statement: &Statement<'_>, source: &Rows, target: &Rows) -> Result<Finding> {
        let shape = &statement.shape;
        if source.count != target.count || source.names.len() != target.names.len() {
            return Ok(differs(source, target));
        }
        let limits = [&self.source, &self.target].map(|server| server.state.group_concat_bytes_max);
        // A list is cut off at a whole character.
        let is_cut = |rows: &Rows, limit: usize| shape.concatenates && rows.value_bytes_max + 4 > limit;
        if limits[0] != limits[1] && (is_cut(source, limits[0]) || is_cut(target, limits[1])) {
            let [own, other] = limits;
            let reason = format!("group_concat_max_len is {own} on the source and {other} on the target");
            return Ok(Finding::new(Verdict::Differs, reason).with_details(difference(source, target)));
        }
        if is_cut(source, limits[0]) {
            return Ok(unspecified(
                "GROUP_CONCAT is cut off, and its order may be unspecified",
                source,
                target,
            ));
        }
        if shape.aggregates && self.has_ungrouped_column(statement).await? {
            return Ok(unspecified(
                "it selects a column that is neither grouped nor aggregated",
                source,
                target,
            ));
        }
        let has_same_rows = agreement(&Shape { has_order: false, ..*shape }, source, target).is_some();
        if !shape.has_limit && !has_same_rows {
            return Ok(differs(source, target));
        }
        let rewrite = |text, direction| shape.without_ties(text, source.names.len(), direction);
        let sql = [rewrite(&statement.source, "ASC"), rewrite(&statement.target, "ASC")];
        let reason = match shape.has_order {
            true => "rows tie in ORDER BY",
            false => "LIMIT without ORDER BY allows any rows",
        };
        let verdict = match self.settle(statement, [&sql[0], &sql[1]]).await?.0 {
            Comparison::Different(source, target) => {
                let mut finding = differs(&source, &target);
                finding.reason += ", also when all columns are added to ORDER BY";
                return Ok(finding);
            }
            Comparison::Decided(finding) if finding.verdict == Verdict::Unspecified => return Ok(finding),
            Comparison::Decided(finding)
                if matches!(finding.verdict, Verdict::Same | Verdict::Equivalent) =>
            {
                Verdict::Equivalent
            }
            Comparison::Decided(finding) => {
                let reason =
                    format!("the results differ, and the check for ties did not succeed: {}", finding.reason);
                return Ok(
                    Finding::new(Verdict::Inconclusive, reason).with_details(difference(source, target))
                );
            }
        };
        // If the opposite tie-break gives the same result, no rows tie, and the target's first result was wrong.
        let ascending = self.source.replay(&sql[0], shape, Retention::Nothing).await?;
        if self.source.is_connected()
            && let Run::Rows(ascending, _) = ascending
            && ascending.exact.equals(&source.exact, order(shape))
            && let Run::Rows(descending, _) =
                self.source.replay(&rewrite(&statement.source, "DESC"), shape, Retention::Nothing).await?
            && ascending.exact.equals(&descending.exact, order(shape))
        {
            return Ok(differs(source, target));
        }
        Ok(Finding::new(
            verdict,
            format!("{reason}; the results agree when all columns are added to ORDER BY"),
        ))
    }

    /// Whether the statement would be rejected under `ONLY_FULL_GROUP_BY`. The target is asked, because MariaDB also
    /// rejects columns that depend on a grouped key.
    async fn has_ungrouped_column(&mut self, statement: &Statement<'_>) -> Result<bool> {
        let is_enforced = self.source.state.dialect.mode.contains(SqlMode::ONLY_FULL_GROUP_BY);
        if is_enforced || !self.restore(statement).await? {
            return Ok(false);
        }
        self.applied = None;
        self.target.require::<0>("SET sql_mode = CONCAT(@@sql_mode, ',ONLY_FULL_GROUP_BY')").await?;
        let run = self.target.replay(&statement.target.sql, &statement.shape, Retention::Nothing).await?;
        Ok(matches!(run, Run::Rejected(rejection) if UNGROUPED_COLUMN.contains(&rejection.code)))
    }

    /// Repeats a statement that seems slower and keeps the best times, to exclude cold caches and passing load.
    async fn retime(&mut self, statement: &Statement<'_>, mut times: Times) -> Result<Times> {
        let started = Instant::now();
        for round in 0..*RETIMINGS.end() {
            if round >= *RETIMINGS.start() && started.elapsed() > RETIMING_TIME {
                break;
            }
            if !self.options.is_slower(times.source, times.target) || !self.restore(statement).await? {
                break;
            }
            for (server, text, best) in [
                (&mut self.source, &statement.source, &mut times.source),
                (&mut self.target, &statement.target, &mut times.target),
            ] {
                if let Run::Rows(_, elapsed) =
                    server.replay(&uncached(text), &statement.shape, Retention::All).await?
                {
                    *best = elapsed.min(*best);
                }
            }
        }
        Ok(times)
    }
}

/// Returns a finding if two results need no second run.
fn agreement(shape: &Shape, source: &Rows, target: &Rows) -> Option<Finding> {
    let (order, equivalent) = (order(shape), |reason: &str| Some(Finding::new(Verdict::Equivalent, reason)));
    if let Some(finding) = column_difference(source, target).filter(|_| shape.volatility.is_none()) {
        return Some(finding);
    }
    if source.exact == target.exact {
        return Some(Finding::new(Verdict::Same, ""));
    }
    if source.exact.equals(&target.exact, order) {
        return equivalent("the same rows in another order; it has no ORDER BY");
    }
    if let Some(reason) = shape.volatility {
        return Some(unspecified(reason, source, target));
    }
    if source.is_close_to(target, order) {
        return match source.is_complete() && target.is_complete() {
            true => equivalent("floating-point values differ only in rounding"),
            false if shape.computes => {
                let reason = "only floating-point values differ, in too many rows to check the rounding";
                Some(Finding::new(Verdict::Inconclusive, reason))
            }
            false => None,
        };
    }
    let has_same_rows = source.exact.equals(&target.exact, Order::Ignored);
    // Loose hashes omit floating-point values, so they explain a difference only if other values have one.
    let differs_in_floats_only = source.without_floats.equals(&target.without_floats, order);
    if !source.loose.equals(&target.loose, order) || differs_in_floats_only {
        None
    } else if shape.concatenates {
        Some(unspecified(
            "the same characters in another order; the order of a list may be open",
            source,
            target,
        ))
    } else if has_same_rows {
        equivalent("rows tie in ORDER BY, because they differ only in case, accents or trailing spaces")
    } else {
        let reason =
            "values differ in case, accents or trailing spaces, and any of them can stand for its group";
        shape.has_groups.then(|| unspecified(reason, source, target))
    }
}

/// Applications address columns by name, but not by the text of an expression, which servers abbreviate differently.
fn column_difference(source: &Rows, target: &Rows) -> Option<Finding> {
    let is_renamed = |(own, other): (&String, &String)| own != other && own.bytes().all(is_word_part);
    let is_different =
        source.names.len() != target.names.len() || source.names.iter().zip(&target.names).any(is_renamed);
    is_different.then(|| {
        let list = |role: &str, rows: &Rows| format!("Columns on the {role}: {}", rows.names.join(", "));
        let details = vec![list("source", source), list("target", target)];
        Finding::new(Verdict::Differs, "the columns differ").with_details(details)
    })
}

fn order(shape: &Shape) -> Order {
    if shape.has_order { Order::Significant } else { Order::Ignored }
}

fn differs(source: &Rows, target: &Rows) -> Finding {
    let reason = if source.count != target.count {
        format!("the number of rows is {} on the source and {} on the target", source.count, target.count)
    } else if source.exact.equals(&target.exact, Order::Ignored) {
        "the order of the rows differs".to_owned()
    } else {
        "values differ".to_owned()
    };
    Finding::new(Verdict::Differs, reason).with_details(difference(source, target))
}

fn unspecified(reason: &str, source: &Rows, target: &Rows) -> Finding {
    Finding::new(Verdict::Unspecified, reason).with_details(difference(source, target))
}

fn source_failure(rejection: &Rejection) -> Finding {
    let reason = match rejection.code {
        READ_ONLY_TRANSACTION => Skip::Writes.to_string(),
        NO_DATABASE_SELECTED => "the log does not show its default database; name one in --from".to_owned(),
        _ => format!("it fails on the source with {rejection}"),
    };
    Finding::new(Verdict::Skipped, reason)
}
