//! `LOAD DATA`: pieces of a file in, rows in batches out.
//!
//! The statement becomes the plan of an INSERT whose values are parameters: the fields of a line. It is atomic, unless
//! `tidewater_atomic_load_data` is off and autocommit is on: then every batch is a transaction.

mod batches;

use std::io::Read;

use tidewater_accounts::Rights;
use tidewater_catalog::IndexInfo;
use tidewater_delimited::{LineMapping, LineReader, statement_file};
use tidewater_executor::MemoryReservation;
use tidewater_parser::ast::{Expr, LoadConflict, LoadData};
use tidewater_rows::{Counts, reaches_other_rows};
use tidewater_types::{Collation, Datum, ErrorCode, FieldType, SqlError, deeper};

use crate::context::Statement;
use crate::dml::DmlSession;
use crate::environment::Environment;
use crate::error::{from_exec, sql_error};
use crate::infile::{Destination, LocalInfile};
use crate::prepared::Parameter;
use crate::result::{OkResult, StatementResult};
use crate::transaction::{LoadTicket, TransactionState};

use batches::Committing;

/// Rows and file bytes of one batch.
const BATCH_ROWS: usize = 5_000;
const BATCH_BYTES: usize = 8 << 20;
/// Rows of one batch of an atomic load. New keys are locked most cheaply in multiples of 1,024.
const ATOMIC_BATCH_ROWS: usize = 4_096;
/// Rows and file bytes of later batches where a row is one key. They fit one request, and so commit in one phase.
const ONE_PHASE_ROWS: usize = 4_000;
const ONE_PHASE_BYTES: usize = 512 << 10;

/// Bytes read from a file on the server at a time.
const READ_BYTES: usize = 1 << 20;

/// Parses the file's bytes and writes rows.
pub(crate) struct Loader {
    reader: LineReader,
    /// For the line whose end has not been read.
    memory: MemoryReservation,
    mapping: LineMapping,
    rows: Vec<Vec<Datum>>,
    /// The length of their lines.
    row_bytes: usize,
    /// Whether rows have index entries, which lie in other regions.
    is_indexed: bool,
    is_atomic: bool,
    /// Present once an atomic load has opened its transaction.
    ticket: Option<LoadTicket>,
    committing: Option<Committing>,
    on_duplicate: LoadConflict,
    /// Whether keys are looked up before rows are written. Where possible, that work is saved until a batch meets a
    /// duplicate and is run again.
    looks_up_keys: bool,
    /// Bad data is a warning: with IGNORE, which LOCAL implies unless REPLACE is given.
    forgiving: bool,
    records: u64,
    affected: u64,
    deleted: u64,
    generated_id: Option<u64>,
    failed: Option<SqlError>,
}

pub(crate) async fn run(session: &mut dyn DmlSession, load: &LoadData) -> Result<StatementResult, SqlError> {
    session.state().1.refuse_writes_in_stale_read()?;
    let mut loader = Loader::new(session, load)?;
    let (env, _) = session.state();
    if load.local {
        return LocalInfile::request(env, &load.path, Destination::Rows(Box::new(loader)));
    }
    env.privileges().check_global(Rights::FILE, "FILE")?;
    let unreadable = |error: std::io::Error| {
        sql_error(ErrorCode::FileNotFound, format!("Can't find file '{}' ({error})", load.path))
    };
    let place = statement_file(&env.db.global_variable("secure_file_priv").unwrap_or_default(), &load.path)?;
    let mut file = std::fs::File::open(place).map_err(unreadable)?;
    let mut piece = vec![0; READ_BYTES];
    loop {
        match file.read(&mut piece) {
            Ok(0) => break,
            Ok(read) => loader.feed(session, &piece[..read]).await?,
            Err(error) => return Err(loader.fail(session, unreadable(error)).await),
        }
    }
    Ok(StatementResult::Ok(loader.finish(session).await?))
}

impl Loader {
    fn new(session: &mut dyn DmlSession, load: &LoadData) -> Result<Self, SqlError> {
        let (env, transaction) = session.state();
        let (_, table) = env.names().known_table(&transaction.schema(env), &load.table)?;
        if transaction.is_read_only(env) && !table.id.is_temporary() {
            return Err(SqlError::with(ErrorCode::CantExecuteInReadOnlyTransaction, &[]));
        }
        let collation = Collation::from_name(env.vars.by_name("collation_database")).unwrap_or_default();
        let on_duplicate = match load.on_duplicate {
            LoadConflict::Error if load.local => LoadConflict::Ignore,
            other => other,
        };
        let mut loader = Loader {
            reader: LineReader::new(load, &table, env.vars.by_name("character_set_database"))?,
            memory: env.exec_context_in_memory(env.eval_context(transaction)).memory.reservation(),
            mapping: LineMapping::new(load, &table, collation),
            rows: Vec::new(),
            row_bytes: 0,
            is_indexed: table.indices.len() > usize::from(table.is_common_handle),
            is_atomic: transaction.locks_reads(env) || env.vars.by_name("tidewater_atomic_load_data") == "ON",
            ticket: None,
            committing: None,
            on_duplicate,
            looks_up_keys: false,
            forgiving: on_duplicate == LoadConflict::Ignore,
            records: 0,
            affected: 0,
            deleted: 0,
            generated_id: None,
            failed: None,
        };
        // Errors in names are told before the client sends its file.
        let context = loader.context(env, transaction);
        let planned = session.plan_generic(&loader.mapping.statement, &context)?;
        let has_queries = !planned.plan.traits.stored_tables.is_empty();
        // Such a batch can be made twice, or before the previous one is committed.
        let is_repeatable = !has_queries
            && !reaches_other_rows(&planned)
            && !table.id.is_temporary()
            && !load.assignments.iter().any(|assignment| assigns_variable(&assignment.value));
        // A repeated batch would leave a gap of thousands of generated values.
        let may_waste_ids = table.auto_increment_column().is_some_and(|column| {
            let has_other_key =
                |index: &IndexInfo| index.columns.iter().all(|part| part.offset != column.offset);
            table.indices.iter().any(|index| index.unique && has_other_key(index))
        });
        loader.looks_up_keys = !is_repeatable || (may_waste_ids && loader.presumes_new_keys());
        Ok(loader)
    }

    /// Returns the context for planning the INSERT, in which all fields are NULL.
    fn context(&self, env: &mut Environment, transaction: &TransactionState) -> Statement {
        let field = Parameter { value: Datum::Null, field_type: FieldType::string() };
        let mut context = env.statement(transaction, vec![field; self.mapping.fields]);
        context.eval.in_dml = true;
        context.eval.ignore_errors = self.forgiving;
        self.mapping.variables.set(&context.eval, &[]);
        context
    }

    /// Takes a piece of the file.
    pub(crate) async fn feed(&mut self, session: &mut dyn DmlSession, data: &[u8]) -> Result<(), SqlError> {
        if self.failed.is_some() {
            // The rest of the file is read to its end and forgotten.
            return Ok(());
        }
        let mut result = self.reader.push(data, &session.state().0.statement.warnings.shared());
        if result.is_ok() {
            result = self.take_lines(session).await;
        }
        match result {
            Ok(()) => Ok(()),
            Err(error) => Err(self.fail(session, error).await),
        }
    }

    /// Undoes what can be undone, and returns the error.
    async fn fail(&mut self, session: &mut dyn DmlSession, error: SqlError) -> SqlError {
        if let Some(ticket) = self.ticket.take() {
            let (env, transaction) = session.state();
            transaction.undo_load(env, &ticket).await;
        }
        self.reset_insert_id(session);
        self.failed.insert(error).clone()
    }

    /// Each batch leaves its next value in `insert_id`, which must not outlast the statement.
    fn reset_insert_id(&self, session: &mut dyn DmlSession) {
        let (env, _) = session.state();
        if self.generated_id.is_some() && env.vars.hot.insert_id != 0 {
            env.vars.set_known("insert_id", "0");
        }
    }

    async fn take_lines(&mut self, session: &mut dyn DmlSession) -> Result<(), SqlError> {
        while let Some((fields, bytes)) = self.reader.next_line() {
            self.rows.push(fields);
            self.row_bytes += bytes;
            if self.is_batch_full() {
                self.flush(session).await?;
            }
        }
        self.memory.resize(self.reader.unread_bytes()).map_err(from_exec)
    }

    /// The file has ended.
    pub(crate) async fn finish(mut self, session: &mut dyn DmlSession) -> Result<OkResult, SqlError> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        if let Err(error) = self.write_rest(session).await {
            return Err(self.fail(session, error).await);
        }
        self.reset_insert_id(session);
        let (env, _) = session.state();
        let mut ok = env.ok();
        ok.affected_rows = self.affected;
        if let Some(id) = self.generated_id {
            (env.statement.last_insert_id, ok.last_insert_id) = (id, id);
        }
        let skipped = if self.forgiving { self.records.saturating_sub(self.affected) } else { 0 };
        ok.info = format!(
            "Records: {}  Deleted: {}  Skipped: {}  Warnings: {}",
            self.records, self.deleted, skipped, ok.warnings
        );
        Ok(ok)
    }

    async fn write_rest(&mut self, session: &mut dyn DmlSession) -> Result<(), SqlError> {
        self.reader.finish(&session.state().0.statement.warnings.shared())?;
        self.take_lines(session).await?;
        self.flush(session).await?;
        let Some(ticket) = &self.ticket else { return self.finish_batches(session).await.map(drop) };
        let (env, transaction) = session.state();
        transaction.complete_load(env, ticket).await
    }

    fn count(&mut self, counts: &Counts) {
        self.affected += counts.affected;
        self.generated_id = self.generated_id.or(counts.generated_id);
        if self.on_duplicate == LoadConflict::Replace {
            self.deleted += counts.duplicates;
        }
    }

    fn is_batch_full(&self) -> bool {
        let (rows, bytes) = if self.is_atomic {
            (ATOMIC_BATCH_ROWS, BATCH_BYTES)
        } else if self.is_indexed || self.records == 0 {
            (BATCH_ROWS, BATCH_BYTES)
        } else {
            (ONE_PHASE_ROWS, ONE_PHASE_BYTES)
        };
        self.rows.len() >= rows || self.row_bytes >= bytes
    }

    /// Whether the next batch is written without a look at what is stored.
    fn presumes_new_keys(&self) -> bool {
        !self.looks_up_keys && self.on_duplicate != LoadConflict::Error
    }
}

fn assigns_variable(expr: &Expr) -> bool {
    matches!(expr, Expr::Assign { .. }) || deeper(|| expr.children().into_iter().any(assigns_variable))
}
