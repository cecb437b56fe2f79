//! Applies schema changes and account statements, with the session settings that they had on the source.
//!
//! ```text
//! subject ─► translate ─► for each step: parse ─► rewrite ─► recovery ─► spelling, timestamps, hazards ─► run
//!    │                                               │                   (accounts, for account statements)
//!    └─ filtered out, whatever its syntax            └─ filtered out
//! ```

mod accounts;
mod hazards;
mod local;
mod mariadb;
mod parameters;
mod probe;
mod recovery;
mod rewrite;
mod row_statements;
mod settings;
mod spelling;
mod subject;
mod timestamps;
mod tokens;
mod zone;

use serde::{Deserialize, Serialize};
use tidewater_binlog_client::QueryEvent;
use tidewater_parser::mask_passwords;
use tidewater_session::{Batch, RowApplier};
use tidewater_types::SqlError;

use crate::failure::{Failure, fatal};
use crate::progress::{Intent, Progress, Unit};
use crate::run::Context;
use crate::store;
use crate::worker::Worker;
use local::Local;
use probe::Probe;
pub(crate) use row_statements::RowStatements;
pub(crate) use spelling::check_spelling;
use subject::Subject;

const SHOWN_CHARS_MAX: usize = 300;

/// A part of the work that one logged statement needs here.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Step {
    /// A statement in MySQL's dialect, with the source's names.
    Statement(Vec<u8>),
    /// Deletes rows, and may run twice.
    Delete(String),
    /// Stops the channel if the query returns a row.
    Require { query: String, problem: String },
}

/// The application of one logged statement.
struct Replay<'a> {
    cx: &'a Context,
    query: &'a QueryEvent,
    worker: &'a mut Worker,
    progress: &'a mut Progress,
    /// The record for the current step.
    intent: Intent,
}

/// Runs the unit's statement and commits the progress after it. No batch may be outstanding.
pub(crate) async fn apply(
    cx: &Context,
    worker: &mut Worker,
    progress: &mut Progress,
    unit: &Unit,
) -> Result<(), Failure> {
    let query = unit.statement.as_deref().expect("the pipeline passes only statements");
    let sql = settings::text(query);
    let intent = progress.intent_for(unit);
    let mut replay = Replay { cx, query, worker: &mut *worker, progress: &mut *progress, intent };
    replay.run(&sql).await.map_err(|failure| with_statement(failure, query))?;
    progress.advance(unit);
    worker.commit(None, std::slice::from_ref(unit), progress).await
}

pub(crate) fn not_row_based() -> SqlError {
    fatal("the source has logged a statement instead of rows, but binlog_format must be ROW")
}

fn with_statement(failure: Failure, query: &QueryEvent) -> Failure {
    let Failure::Apply(mut error) = failure else { return failure };
    let sql = settings::text(query);
    let shown: String = mask_passwords(&String::from_utf8_lossy(&sql), settings::sql_mode(query))
        .chars()
        .take(SHOWN_CHARS_MAX)
        .collect();
    error.message = format!("{}. Statement: {shown}", error.message.trim_end_matches('.'));
    Failure::Apply(error)
}

impl Replay<'_> {
    async fn run(&mut self, sql: &[u8]) -> Result<(), Failure> {
        let (cx, query) = (self.cx, self.query);
        let subject = Subject::of(query, sql);
        if !subject.is_replicated(cx, query)? {
            return Ok(());
        }
        settings::check(query, sql)?;
        let steps = match self.intent.steps.is_empty() {
            true => translate(cx, query, sql).await?,
            false => self.intent.steps.clone(),
        };
        if query.is_mariadb && !matches!(subject, Subject::Accounts(_)) {
            self.intent.steps.clone_from(&steps);
        }
        for step in steps.iter().skip(self.intent.step) {
            match step {
                Step::Statement(sql) => self.statement(sql).await?,
                Step::Delete(sql) => {
                    // This commit proves that the run has not been superseded.
                    self.record().await?;
                    Probe::new(cx)?.delete(sql).await?;
                }
                Step::Require { query, problem } if Probe::new(cx)?.has_rows(query).await? => {
                    return Err(fatal(problem).into());
                }
                Step::Require { .. } => {}
            }
            (self.intent.step, self.intent.is_settled) = (self.intent.step + 1, true);
        }
        Ok(())
    }

    async fn statement(&mut self, sql: &[u8]) -> Result<(), Failure> {
        let (cx, query) = (self.cx, self.query);
        let Some(mut local) = Local::parse(sql, settings::sql_mode(query))? else { return Ok(()) };
        let is_on_accounts = accounts::is_on_accounts(&local.statement);
        let is_repeated = !self.intent.is_settled;
        let mut time_zone = None;
        if is_on_accounts {
            if !accounts::localize(cx, query, &mut local).await? {
                return Ok(());
            }
        } else {
            if !rewrite::localize(cx.filter(), query, &mut local)?
                || (is_repeated && recovery::has_completed(cx, &self.intent, &mut local).await?)
            {
                return Ok(());
            }
            let schema = cx.db.info_schema();
            if !spelling::resolve(cx.filter(), &schema, query, &mut local)? {
                return Ok(());
            }
            timestamps::make_explicit(cx, &schema, query, &mut local)?;
            parameters::make_explicit(cx.filter(), &schema, query, &mut local)?;
            time_zone = zone::resolve(cx, &schema, query, &local).await?;
            Box::pin(hazards::check(cx, &schema, query, &local, time_zone.as_deref())).await?;
        }
        let mut applier = RowApplier::new(&cx.db)?;
        settings::configure(cx, applier.session(), query, &local, time_zone).await?;
        self.intent.timestamp = cx.db.services().current_ts().await?.into_inner();
        self.intent.sql = (!is_on_accounts).then(|| String::from_utf8_lossy(&local.sql).into_owned());
        self.intent.is_settled = false;
        // This commit also proves that the run has not been superseded.
        self.record().await?;
        // After a stall, another run may have applied the statement and later transactions.
        let done = Intent { step: self.intent.step + 1, is_settled: true, ..self.intent.clone() };
        let after = store::encode(&Progress { intent: Some(done), ..self.progress.clone() })?;
        applier.set_checkpoint(
            self.worker.progress_key(),
            store::encode(self.progress)?.into(),
            after.into(),
        );
        let result =
            applier.session().next_result(&mut Batch::single(&local.sql)).await.transpose().map(drop);
        match result.map_err(Failure::from) {
            Err(Failure::Apply(error)) if is_repeated && recovery::is_due_to_repetition(&local, &error) => {
                Ok(())
            }
            Err(Failure::Apply(error)) if !recovery::is_undecided(&error) => {
                self.intent.is_settled = true;
                self.record().await?;
                Err(Failure::Apply(error))
            }
            result => result,
        }
    }

    async fn record(&mut self) -> Result<(), Failure> {
        let has_begun = self.intent.step > 0 || !self.intent.is_settled;
        self.progress.intent = has_begun.then(|| self.intent.clone());
        self.progress.sequence += 1;
        self.worker.commit(None, &[], self.progress).await
    }
}

/// Returns the steps that have the effect of a logged statement.
async fn translate(cx: &Context, query: &QueryEvent, sql: &[u8]) -> Result<Vec<Step>, Failure> {
    if query.is_mariadb {
        return Ok(mariadb::translate(cx, query, sql).await?);
    }
    let sql = accounts::without_grantor(cx, query, sql).await?;
    // MySQL marks the CREATE TABLE of CREATE TABLE .. SELECT in this way.
    let sql =
        sql.strip_suffix(b" START TRANSACTION").filter(|_| sql.starts_with(b"CREATE TABLE")).unwrap_or(sql);
    Ok(vec![Step::Statement(sql.to_vec())])
}

impl std::fmt::Debug for Step {
    /// Omits the text, which may contain a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Step").finish_non_exhaustive()
    }
}
