//! A session, and the outcomes of its statements.

use std::fs::File;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use pyo3::prelude::*;
use tidewater_session::internal::abandon_load;
use tidewater_session::{Batch, LocalInfile, OkResult, Process, RecordSet, StatementResult};
use tidewater_types::{ErrorCode, SqlError};

use crate::failure::Failure;
use crate::frames;
use crate::rows::{OpenQuery, Rows};
use crate::runtime::{self, Owned};

/// How much of the file of `LOAD DATA LOCAL` is read at once.
const FILE_PIECE_BYTES: u64 = 1 << 20;

/// One connection to a database. It refuses a call while another is running.
#[pyclass(frozen, module = "tidewater_db._native")]
pub(crate) struct Session {
    client: Owned<Arc<Client>>,
}

impl Session {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        Self { client: Owned::new(client) }
    }
}

#[pymethods]
impl Session {
    /// Runs the statements of a UTF-8 text, up to the first that fails. Returns their outcomes, and the exception of
    /// that statement. With `stream`, the rows of the last statement are produced while they are read.
    fn execute(&self, py: Python<'_>, sql: &[u8], stream: bool) -> PyResult<(Vec<Outcome>, Option<PyErr>)> {
        let client: &Arc<Client> = &self.client;
        let delivery = if stream { Delivery::Streamed } else { Delivery::Buffered };
        let (outcomes, error) = client.call(py, |state| {
            let mut outcomes = Vec::new();
            let error = runtime::wait(Box::pin(run(client, state, sql, delivery, &mut outcomes))).err();
            Ok((outcomes, error))
        })?;
        Ok((outcomes, error.map(|error| Failure::Sql(error).into())))
    }

    /// Makes the data of an Arrow stream a table of this session.
    fn register(&self, py: Python<'_>, name: &str, frame: &Bound<'_, PyAny>) -> PyResult<()> {
        runtime::check_process()?;
        let frame = frames::read(frame)?;
        Ok(self.client.call(py, |state| Ok(frame.register(&mut state.session, name)?))?)
    }

    /// Removes a registered table, and returns whether it existed.
    fn unregister(&self, py: Python<'_>, name: &str) -> PyResult<bool> {
        Ok(self.client.call(py, |state| Ok(frames::unregister(&mut state.session, name)))?)
    }

    /// Returns the status flags of the MySQL protocol, as of the last call.
    fn status(&self) -> PyResult<u16> {
        runtime::check_process()?;
        Ok(self.client.status.load(Ordering::Relaxed))
    }

    /// Cancels the running statement, as `KILL QUERY` does.
    fn cancel(&self, py: Python<'_>) -> PyResult<()> {
        Ok(runtime::enter(py, || {
            self.client.process.kill_query();
            Ok(())
        })?)
    }

    /// Rolls back the transaction and ends the session. Does nothing in a forked process.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        if runtime::check_process().is_err() {
            return Ok(());
        }
        Ok(runtime::enter(py, || {
            self.client.close();
            Ok(())
        })?)
    }

    #[getter]
    fn id(&self) -> u64 {
        self.client.process.id
    }

    #[getter]
    fn is_open(&self) -> bool {
        runtime::check_process().is_ok() && !self.client.process.is_connection_killed()
    }
}

/// What one statement returned.
#[pyclass(frozen, module = "tidewater_db._native")]
pub(crate) struct Outcome {
    #[pyo3(get)]
    affected_rows: u64,
    #[pyo3(get)]
    last_insert_id: u64,
    #[pyo3(get)]
    warnings: u16,
    #[pyo3(get)]
    rows: Option<Rows>,
}

impl Outcome {
    fn ok(ok: &OkResult) -> Self {
        Self {
            affected_rows: ok.affected_rows,
            last_insert_id: ok.last_insert_id,
            warnings: ok.warnings,
            rows: None,
        }
    }

    fn rows(rows: Rows, warnings: u16) -> Self {
        Self { affected_rows: 0, last_insert_id: 0, warnings, rows: Some(rows) }
    }
}

/// How many statements one text may contain.
#[derive(Clone, Copy)]
pub(crate) enum Statements {
    One,
    Several,
}

#[derive(Clone, Copy, PartialEq)]
enum Delivery {
    Buffered,
    Streamed,
}

/// The state of a session, shared with its streamed results and its database.
pub(crate) struct Client {
    /// `None` once the session is closed.
    state: Mutex<Option<State>>,
    process: Arc<Process>,
    status: AtomicU16,
    statements: Statements,
    /// Distinguishes closing from `KILL`.
    is_closed: AtomicBool,
}

pub(crate) struct State {
    session: tidewater_session::Session,
    /// They end with the session, because they keep the database's files open.
    queries: Vec<Weak<OpenQuery>>,
}

impl Client {
    pub(crate) fn new(session: tidewater_session::Session, statements: Statements) -> Self {
        Self {
            process: Arc::clone(session.process()),
            status: AtomicU16::new(session.status_flags().bits()),
            state: Mutex::new(Some(State { session, queries: Vec::new() })),
            statements,
            is_closed: AtomicBool::new(false),
        }
    }

    /// Runs `work` with exclusive use of the session. A panic closes the session.
    pub(crate) fn call<T: Send>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&mut State) -> Result<T, Failure> + Send,
    ) -> Result<T, Failure> {
        runtime::enter(py, || {
            if self.is_closed.load(Ordering::SeqCst) {
                return Err(Failure::Closed("connection"));
            }
            let mut slot = self.state.try_lock().ok_or(Failure::Busy)?;
            let result = match slot.as_mut().filter(|_| !self.process.is_connection_killed()) {
                None => Err(Failure::Lost),
                Some(state) => runtime::interruptible(&self.process, || {
                    let result = catch_unwind(AssertUnwindSafe(|| work(state)));
                    self.status.store(state.session.status_flags().bits(), Ordering::Relaxed);
                    match result {
                        Ok(_) if self.process.is_connection_killed() => Err(Failure::Lost),
                        Ok(result) => result,
                        Err(panic) => {
                            self.process.kill_connection();
                            Err(Failure::panic(&*panic))
                        }
                    }
                }),
            };
            drop(slot);
            // This follows the unlocking, so either this check or a concurrent `close` ends the session.
            if self.process.is_connection_killed() {
                self.close();
            }
            result
        })
    }

    /// Ends the session, or makes the running call end it.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.process.kill_connection();
        let Some(State { session, queries }) = self.state.try_lock().and_then(|mut slot| slot.take()) else {
            return;
        };
        queries.iter().filter_map(Weak::upgrade).for_each(|query| query.end());
        runtime::wait(Box::pin(session.close()));
    }
}

async fn run(
    client: &Arc<Client>,
    state: &mut State,
    sql: &[u8],
    delivery: Delivery,
    outcomes: &mut Vec<Outcome>,
) -> Result<(), SqlError> {
    let mut batch = match client.statements {
        Statements::One => Batch::single(sql),
        Statements::Several => Batch::new(sql),
    };
    while let Some(result) = state.session.next_result(&mut batch).await {
        let has_more = batch.has_more();
        match result? {
            StatementResult::Ok(ok) => outcomes.push(Outcome::ok(&ok)),
            StatementResult::LocalInfile(infile) => {
                let loaded = Box::pin(load_file(&mut state.session, infile)).await;
                outcomes.push(Outcome::ok(&loaded.inspect_err(|_| abandon_load(&mut state.session))?));
            }
            StatementResult::Rows(records)
                if delivery == Delivery::Streamed && !has_more && !records.is_followed() =>
            {
                // An unread result must not block DDL.
                client.process.release_query_locks();
                let query = Arc::new(OpenQuery::new(Arc::clone(client), records));
                state.queries.retain(|query| query.strong_count() > 0);
                state.queries.push(Arc::downgrade(&query));
                outcomes.push(Outcome::rows(Rows::streamed(query), 0));
            }
            StatementResult::Rows(mut records) => {
                let following = records.take_following();
                outcomes.push(buffer(records).await?);
                for result in following {
                    match result? {
                        StatementResult::Ok(ok) => outcomes.push(Outcome::ok(&ok)),
                        StatementResult::Rows(records) => outcomes.push(buffer(records).await?),
                        StatementResult::LocalInfile(_) => {
                            unreachable!("a stored procedure cannot load a file")
                        }
                    }
                }
            }
        }
        // The next statement would clear the request to stop.
        if !has_more || runtime::is_interrupted() || client.process.is_connection_killed() {
            return Ok(());
        }
    }
    // As in MySQL, a comment is a statement that does nothing.
    match sql.iter().any(|byte| !byte.is_ascii_whitespace() && *byte != b';') {
        true if outcomes.is_empty() => outcomes.push(Outcome::ok(&OkResult::default())),
        true => {}
        false => return Err(SqlError::new(ErrorCode::EmptyQuery, "Query was empty")),
    }
    Ok(())
}

async fn buffer(mut records: RecordSet) -> Result<Outcome, SqlError> {
    let mut chunks = Vec::new();
    while let Some(chunk) = records.next().await? {
        chunks.push(chunk);
        tidewater_types::checkpoint();
    }
    Ok(Outcome::rows(Rows::buffered(Arc::clone(records.fields()), chunks), records.warnings()))
}

async fn load_file(
    session: &mut tidewater_session::Session,
    mut infile: LocalInfile,
) -> Result<OkResult, SqlError> {
    let path = infile.file_name().to_owned();
    let failed = |error| SqlError::new(ErrorCode::FileNotFound, format!("Can't read file '{path}': {error}"));
    let mut file = File::open(&path).map_err(failed)?;
    loop {
        let mut piece = Vec::new();
        if (&mut file).take(FILE_PIECE_BYTES).read_to_end(&mut piece).map_err(failed)? == 0 {
            return session.infile_finish(infile).await;
        }
        session.infile_data(&mut infile, bytes::Bytes::from(piece)).await?;
        tidewater_types::checkpoint();
        if runtime::is_interrupted() {
            return Err(SqlError::with(ErrorCode::QueryInterrupted, &[]));
        }
    }
}
