//! Sessions for the user's own SQL. A task owns each one, so that it releases its locks as soon as it is killed, its
//! login ends or it has been idle for too long.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tidewater_parser::internal::{TokenKind, tokens};
use tidewater_session::{Batch, Session, StatementResult, StatusFlags, on_growing_stack};
use tidewater_types::{ErrorCode, SqlError, SqlMode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::cancel::cancellable;
use crate::error::ApiError;
use crate::output::{Collector, Output, warnings};

const EDITORS_MAX: usize = 8;
const ROWS_MAX: usize = 10_000;
const STATEMENTS_MAX: usize = 1000;
const QUOTED_CHARS_MAX: usize = 300;
const IDLE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The editor sessions of one login, by connection ID.
#[derive(Default)]
pub(crate) struct Editors {
    by_id: Mutex<HashMap<u64, Editor>>,
}

struct Editor {
    scripts: mpsc::Sender<Script>,
    /// One permit, which the running script holds.
    idle: Arc<Semaphore>,
    closed: CancellationToken,
    /// Cancels the latest script. A child of `closed`.
    cancel: CancellationToken,
}

struct Script {
    sql: String,
    cancel: CancellationToken,
    response: oneshot::Sender<ScriptResponse>,
    permit: OwnedSemaphorePermit,
}

/// The results of a script up to its first error, and the session's state after it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ScriptResponse {
    results: Vec<Output>,
    error: Option<ScriptError>,
    warnings: Vec<String>,
    seconds: f64,
    database: Option<String>,
    in_transaction: bool,
}

#[derive(Serialize)]
struct ScriptError {
    code: u16,
    message: String,
    /// Absent if the script ended between two statements.
    statement: Option<FailedStatement>,
}

#[derive(Serialize)]
struct FailedStatement {
    /// From 1, like the next.
    number: usize,
    line: usize,
    /// Its beginning.
    text: String,
}

/// The number of the running statement, and the end of the one before it.
type Running = Option<(usize, usize)>;

impl FailedStatement {
    fn at(sql: &str, number: usize, position: usize) -> Option<Self> {
        let rest = sql.get(position..)?;
        let all = tokens(rest, SqlMode::default());
        let mut own = all.iter().skip_while(|token| token.kind == TokenKind::Semicolon);
        // A statement with an unclosed quote has no tokens.
        let start = own.next().map_or(rest.len() - rest.trim_start().len(), |token| token.range.start);
        let end = own
            .find(|token| token.kind == TokenKind::Semicolon)
            .map_or(rest.len(), |token| token.range.start);
        let line = 1 + sql.get(..position + start)?.matches('\n').count();
        Some(Self {
            number,
            line,
            text: rest.get(start..end)?.trim_end().chars().take(QUOTED_CHARS_MAX).collect(),
        })
    }
}

impl Editors {
    /// Takes over a new session until `closed` is cancelled, and returns its ID.
    pub(crate) async fn open(
        &self,
        mut session: Session,
        closed: CancellationToken,
    ) -> Result<u64, ApiError> {
        on_growing_stack(Box::pin(session.run_init_connect())).await?;
        let mut editors = self.by_id.lock();
        editors.retain(|_, editor| !editor.scripts.is_closed());
        if editors.len() >= EDITORS_MAX {
            return Err(ApiError::TooMany { what: "open editor sessions", limit: EDITORS_MAX });
        }
        let id = session.id();
        let (scripts, receiver) = mpsc::channel(1);
        tokio::spawn(serve(session, receiver, closed.clone()));
        editors.insert(
            id,
            Editor { scripts, idle: Arc::new(Semaphore::new(1)), cancel: closed.child_token(), closed },
        );
        Ok(id)
    }

    pub(crate) async fn run(&self, id: u64, sql: String) -> Result<ScriptResponse, ApiError> {
        let (response, receiver) = oneshot::channel();
        let _cancel_if_abandoned = {
            let mut editors = self.by_id.lock();
            let editor = editors.get_mut(&id).ok_or(ApiError::EditorClosed)?;
            let permit = editor.idle.clone().try_acquire_owned().map_err(|_| ApiError::EditorBusy)?;
            editor.cancel = editor.closed.child_token();
            let script = Script { sql, cancel: editor.cancel.clone(), response, permit };
            editor.scripts.try_send(script).map_err(|_| ApiError::EditorClosed)?;
            editor.cancel.clone().drop_guard()
        };
        receiver.await.map_err(|_| ApiError::EditorClosed)
    }

    pub(crate) fn cancel(&self, id: u64) {
        if let Some(editor) = self.by_id.lock().get(&id) {
            editor.cancel.cancel();
        }
    }

    pub(crate) fn close(&self, id: u64) {
        if let Some(editor) = self.by_id.lock().get(&id) {
            editor.closed.cancel();
        }
    }
}

async fn serve(mut session: Session, mut scripts: mpsc::Receiver<Script>, closed: CancellationToken) {
    let process = session.process().clone();
    loop {
        let next = tokio::select! {
            biased;
            () = closed.cancelled() => break,
            () = process.connection_killed() => break,
            next = timeout(IDLE_TIMEOUT, scripts.recv()) => next,
        };
        let Ok(Some(Script { sql, cancel, response, permit })) = next else { break };
        let result =
            cancellable(process.clone(), cancel.clone(), run_script(&mut session, &sql, &cancel)).await;
        drop(permit);
        let _ = response.send(result);
    }
    session.close().await;
}

async fn run_script(session: &mut Session, sql: &str, cancel: &CancellationToken) -> ScriptResponse {
    let started = Instant::now();
    let (mut results, mut running) = (Vec::new(), None);
    let error = run_statements(session, sql, cancel, &mut results, &mut running).await.err();
    let statement = || running.and_then(|(number, position)| FailedStatement::at(sql, number, position));
    let seconds = started.elapsed().as_secs_f64();
    let warnings = if error.is_none() { warnings(session).await.unwrap_or_default() } else { Vec::new() };
    ScriptResponse {
        results,
        error: error.map(|error| ScriptError {
            code: error.code,
            message: error.message,
            statement: statement(),
        }),
        warnings,
        seconds,
        database: session.process().info().db,
        in_transaction: session.status_flags().contains(StatusFlags::IN_TRANS),
    }
}

async fn run_statements(
    session: &mut Session,
    sql: &str,
    cancel: &CancellationToken,
    results: &mut Vec<Output>,
    running: &mut Running,
) -> Result<(), SqlError> {
    let mut batch = Batch::new(sql);
    let mut collector = Collector::new(ROWS_MAX);
    for number in 1..=STATEMENTS_MAX {
        // An interrupted SLEEP() succeeds, which must not let the rest of the script run.
        if cancel.is_cancelled() || session.process().is_connection_killed() {
            return Err(SqlError::with(ErrorCode::QueryInterrupted, &[]));
        }
        *running = Some((number, batch.position()));
        let Some(mut result) = session.next_result(&mut batch).await else { return Ok(()) };
        let following = match &mut result {
            Ok(StatementResult::Rows(rows)) => rows.take_following(),
            _ => Vec::new(),
        };
        for result in std::iter::once(result).chain(following) {
            results.push(collector.collect(result?).await?);
        }
        *running = None;
        if !batch.has_more() {
            return Ok(());
        }
    }
    let message =
        format!("Only the first {STATEMENTS_MAX} statements were run; use a SQL client for longer scripts");
    Err(SqlError::new(ErrorCode::UnknownError, message))
}
