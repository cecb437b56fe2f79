//! Replays the read statements of a query log on the source and the target, and reports where the target differs.
//!
//! # Invariants
//! * **The log is untrusted.** Only text that `screen` has accepted is sent, without comments, in a read-only
//!   transaction and with a time limit. A read-only transaction alone would still allow shared locks, named locks and
//!   `INTO OUTFILE`.
//! * **A difference is reported only if the statement determines its result** and the data did not change meanwhile.
//! * **Memory is bounded**, whatever the size of the log or of a result.
//!
//! # Tour
//! `log` reads entries, and `sessions` follows the state of their connections. `screen` decides from `tokens` and the
//! source's `objects` what may run. `replay` runs it on each `endpoint`, and compares `rows` as its `shape` requires,
//! after waiting for `replication`. `report` collects the findings by digest, for `text` and `page`.

mod endpoint;
mod log;
mod objects;
mod options;
mod page;
mod replay;
mod replication;
mod report;
mod rows;
mod screen;
mod sessions;
mod shape;
mod text;
mod tokens;

use std::io::{self, Write};

use indicatif::{ProgressBar, ProgressFinish};
use tokio::time::Instant;

use crate::error::{MigrateError, Result, refuse};
use crate::options::{Options, Plan};
use log::{Event, Log};
pub(crate) use options::RehearsalOptions;
use page::Page;
use replay::Replayer;
use report::{Finding, Outcome, Report, Verdict};
use screen::{Class, Skip};
use sessions::{Context, Sessions};
use tokens::Text;

struct Rehearsal {
    replayer: Replayer,
    sessions: Sessions,
    report: Report,
    /// The databases that are moved, or none for all.
    scope: Vec<String>,
}

/// Runs a rehearsal and writes its report to `output`. Findings are returned as [`MigrateError::Rehearsal`].
pub async fn rehearse(options: &Options, output: &mut (dyn Write + Send)) -> Result<()> {
    let (plan, options) = (options.plan()?, &options.rehearsal);
    if (&plan.source.host, plan.source.port) == (&plan.target.host, plan.target.port) {
        return refuse("--from and --to name the same server");
    }
    let logs = options.rehearse.iter().map(|path| Log::open(path)).collect::<Result<Vec<_>>>()?;
    let page = options.report.as_deref().map(Page::create).transpose()?;
    let mut rehearsal = Rehearsal::start(&plan, options).await?;
    let result = rehearsal.replay_logs(logs).await;
    rehearsal.replayer.disconnect().await;
    let mut report = rehearsal.report;
    if let Err(error) = &result {
        report.notes.push(format!("The rehearsal is incomplete: {error}"));
    }
    if let Some(page) = page {
        page.write(&report)?;
    }
    match text::write(&report, output) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => result.and_then(|()| report.conclusion()),
    }
}

/// Returns the exit status for the findings of a rehearsal, or `None` for any other error.
pub fn exit_status(error: &MigrateError) -> Option<u8> {
    if let MigrateError::Rehearsal { status, .. } = error { Some(*status) } else { None }
}

impl Rehearsal {
    async fn start(plan: &Plan, options: &RehearsalOptions) -> Result<Self> {
        let (replayer, scope) = (Replayer::connect(plan, options).await?, plan.scope.databases.clone());
        if let Some(name) = scope.iter().find(|name| !replayer.objects.has_database(name)) {
            return refuse(format!("the source has no database {name}, or the account cannot see it"));
        }
        let candidates = if scope.is_empty() { replayer.objects.user_databases() } else { scope.clone() };
        let assumed = if let [only] = &candidates[..] { Some(only.clone()) } else { None };
        let mut report = Report::new(options);
        (report.source, report.target) = replayer.describe();
        report.notes.extend(replayer.replication_note().map(str::to_owned));
        Ok(Self { sessions: Sessions::new(replayer.dialect(), assumed), replayer, report, scope })
    }

    async fn replay_logs(&mut self, logs: Vec<Log>) -> Result<()> {
        let spinner = ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear);
        for mut log in logs {
            while let Some(entry) = log.next_entry()? {
                let connection = entry.connection;
                match entry.event {
                    Event::Reset(database) => self.sessions.reset(connection, database),
                    Event::Quit => self.sessions.remove(connection),
                    Event::Use(database) => {
                        self.sessions.switch(connection, database, &self.replayer.objects)
                    }
                    Event::Oversized => self.report.oversized += 1,
                    Event::Query { text, database } => {
                        if let Some(database) = database {
                            self.sessions.set_database(connection, database);
                        }
                        for statement in screen::split(&text, self.sessions.dialect(connection)) {
                            self.follow(connection, statement).await?;
                        }
                        let Report { statements, replayed, .. } = self.report;
                        spinner.set_message(format!("{statements} statements read, {replayed} replayed"));
                    }
                }
            }
        }
        Ok(())
    }

    async fn follow(&mut self, connection: u64, statement: &[u8]) -> Result<()> {
        self.report.statements += 1;
        let objects = &self.replayer.objects;
        match screen::classify(statement, self.sessions.dialect(connection)) {
            Class::Read(text) => {
                let context = self.sessions.context(connection, &text);
                let skip = self.obstacle(&text, &context);
                self.sessions.forget_assigned(connection, &text);
                self.replay(statement, &text, &context, skip).await?;
            }
            Class::Use(database) => self.sessions.switch(connection, database, objects),
            Class::Set(text) => self.sessions.assign(connection, &text, objects),
            Class::Unreadable => self.report.unreadable += 1,
            Class::Other => {}
        }
        Ok(())
    }

    fn obstacle(&self, text: &Text, context: &Context) -> Option<Skip> {
        let is_moved =
            |name: &str| self.scope.iter().any(|moved| moved.to_lowercase() == name.to_lowercase());
        let is_in_scope = self.scope.is_empty()
            || context.database.as_deref().is_none_or(is_moved)
            || text.names().any(is_moved);
        if !is_in_scope {
            return Some(Skip::OtherDatabase);
        }
        let hazard = screen::check(text, context.database.as_deref(), &self.replayer.objects).err();
        hazard.or(context.lacks_variable.then_some(Skip::UnknownVariable))
    }

    async fn replay(
        &mut self,
        statement: &[u8],
        text: &Text,
        context: &Context,
        skip: Option<Skip>,
    ) -> Result<()> {
        let Some(key) = self.report.count(&text.sql, context) else { return Ok(()) };
        if let Some(skip) = skip {
            self.report.record(&key, statement, context, Outcome::from(skip));
        } else if self.report.wants_sample(&key, &text.sql, context) {
            let started = Instant::now();
            let outcome = match Box::pin(self.replayer.compare(statement, context)).await {
                Ok(outcome) => outcome,
                Err(error) => {
                    let finding =
                        Finding::new(Verdict::Inconclusive, format!("the rehearsal ended here: {error}"));
                    self.report.record(&key, statement, context, finding.into());
                    return Err(error);
                }
            };
            self.report.charge(&key, started.elapsed());
            self.report.record(&key, statement, context, outcome);
            for (setting, message) in self.replayer.take_rejected_settings() {
                self.report.record_rejected_setting(&setting, message);
            }
        }
        Ok(())
    }
}
