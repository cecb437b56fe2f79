//! `LOAD DATA`: pieces of a file in, rows in batches out.
//!
//! The statement becomes the plan of an INSERT whose values are parameters: the fields of a line. Under autocommit
//! every batch is a transaction of its own (MySQL would take one for the whole file); within a transaction all rows
//! belong to that.

mod batches;
mod decoder;
mod first_look;
mod format;
mod statement;

use std::io::Read;

use tidewater_parser::ast::{self, LoadConflict, LoadData, LoadTarget};
use tidewater_planner as planner;
use tidewater_types::{Charset, Collation, Datum, ErrorCode, FieldType, SqlError};

use crate::context::Statement;
use crate::dml::{Counts, has_relatives, runs_programs};
use crate::error::{sql_error, unsupported};
use crate::infile::{Destination, LocalInfile};
use crate::prepared::Parameter;
use crate::privileges::Rights;
use crate::query::Planned;
use crate::result::{OkResult, StatementResult};
use crate::session::Session;

use batches::Committing;
use decoder::Decoder;
use format::LineFormat;
use statement::{GeneratedFields, LineVariables, insert_of};

/// Rows of one batch.
const BATCH_ROWS: usize = 5_000;
/// Rows and file bytes of later batches where a row is one key. They fit one request, and so commit in one phase.
const ONE_PHASE_ROWS: usize = 4_000;
const ONE_PHASE_BYTES: usize = 512 << 10;

/// Bytes read from a file on the server at a time.
const READ_BYTES: usize = 1 << 20;

/// Parses the file's bytes and writes rows.
pub(crate) struct Loader {
    decoder: Decoder,
    format: LineFormat,
    /// Bytes behind the last complete line.
    rest: Vec<u8>,
    /// Below this length `rest` is not looked at: a long line that comes in small pieces is not read again for each.
    look_from: usize,
    /// Whether the file's beginning was looked at.
    has_begun: bool,
    skip_lines: u64,
    rows: Vec<Vec<Datum>>,
    /// The length of their lines.
    row_bytes: usize,
    /// Whether rows have index entries, which lie in other regions.
    is_indexed: bool,
    /// Whether a row can be made without a look at others: the table has no triggers and no foreign keys.
    has_lone_rows: bool,
    committing: Option<Committing>,
    statement: ast::Statement,
    variables: LineVariables,
    generated: GeneratedFields,
    /// How many fields a line should have, beside those of generated columns.
    fields: usize,
    /// Whether values go to columns as they are, without any expression.
    plain: bool,
    on_duplicate: LoadConflict,
    /// A row was met whose key is there already: from now on keys are looked up before rows are written. Until then
    /// that work is saved, and a batch that meets such a key is run again.
    met_duplicate: bool,
    /// Bad data is a warning: IGNORE, or LOCAL, whose server cannot stop the client.
    forgiving: bool,
    records: u64,
    affected: u64,
    duplicates: u64,
    deleted: u64,
    failed: Option<SqlError>,
}

impl Session {
    pub(crate) async fn run_load_data(&mut self, load: &LoadData) -> Result<StatementResult, SqlError> {
        self.transaction.refuse_writes_in_stale_read()?;
        let mut loader = self.loader(load)?;
        if load.local {
            self.check_local_files()?;
            let destination = Destination::Rows(Box::new(loader));
            return Ok(StatementResult::LocalInfile(LocalInfile {
                file_name: load.path.clone(),
                destination,
            }));
        }
        self.env.privileges().check_global(Rights::FILE, "FILE")?;
        let unreadable = |error: std::io::Error| {
            sql_error(ErrorCode::FileNotFound, format!("Can't find file '{}' ({error})", load.path))
        };
        let place = self.env.db.statement_file(&load.path)?;
        let mut file = std::fs::File::open(place).map_err(unreadable)?;
        let mut piece = vec![0; READ_BYTES];
        loop {
            let read = file.read(&mut piece).map_err(unreadable)?;
            if read == 0 {
                break;
            }
            self.load_feed(&mut loader, &piece[..read]).await?;
        }
        Ok(StatementResult::Ok(self.load_finish(loader).await?))
    }

    /// Refuses to ask the client for a file, unless both sides allow it.
    pub(crate) fn check_local_files(&self) -> Result<(), SqlError> {
        if self.env.db.global_variable("local_infile").as_deref() == Some("ON")
            && self.env.options.local_files
        {
            return Ok(());
        }
        Err(sql_error(
            ErrorCode::NotAllowedCommand,
            "Loading local data is disabled; this must be enabled on both the client and server sides",
        ))
    }

    fn loader(&mut self, load: &LoadData) -> Result<Loader, SqlError> {
        let format =
            LineFormat::new(&load.fields, &load.lines).ok_or_else(|| unsupported("fixed-size LOAD DATA"))?;
        let schema = self.transaction.schema(&self.env);
        let (_, table) = self.env.names().known_table(&schema, &load.table)?;
        let (targets, generated) = statement::targets(load, &table);
        let plain = load.assignments.is_empty()
            && targets.iter().all(|target| matches!(target, LoadTarget::Column(_)));
        let collation = Collation::from_name(self.env.vars.by_name("collation_database")).unwrap_or_default();
        let charset =
            load.charset.as_deref().unwrap_or_else(|| self.env.vars.by_name("character_set_database"));
        let charset = charset_of_file(charset)?;
        let is_binary = |target: &LoadTarget| match target {
            LoadTarget::Column(column) => table
                .public_column(&column.name)
                .is_some_and(|column| statement::takes_bytes(&column.field_type)),
            LoadTarget::Variable(_) => false,
        };
        let mut loader = Loader {
            decoder: Decoder::new(charset, format.escape(), targets.iter().map(is_binary).collect()),
            format,
            rest: Vec::new(),
            look_from: first_look::LOOK_BYTES,
            has_begun: false,
            skip_lines: load.skip_lines,
            rows: Vec::new(),
            row_bytes: 0,
            is_indexed: table.indices.len() > usize::from(table.is_common_handle),
            has_lone_rows: false,
            committing: None,
            statement: insert_of(load, &targets),
            generated,
            variables: LineVariables::new(&targets, collation),
            fields: targets.len(),
            plain,
            on_duplicate: match load.on_duplicate {
                LoadConflict::Error if load.local => LoadConflict::Ignore,
                other => other,
            },
            met_duplicate: false,
            forgiving: load.local || load.on_duplicate == LoadConflict::Ignore,
            records: 0,
            affected: 0,
            duplicates: 0,
            deleted: 0,
            failed: None,
        };
        // Errors in names are told before the client sends its file.
        let context = self.load_context(&loader);
        let mut shape = context;
        shape.param_types = vec![FieldType::string(); loader.fields].into();
        shape.eval.params = vec![Datum::Null; loader.fields].into();
        loader.variables.set(&shape.eval, &[]);
        let planned = self.plan_insert(&loader.statement, &shape)?;
        let has_queries = !planned.plan.traits.stored_tables.is_empty();
        loader.has_lone_rows =
            !has_queries && !has_relatives(&planned) && !runs_programs(&planned) && !table.id.is_temporary();
        Ok(loader)
    }

    fn load_context(&mut self, loader: &Loader) -> Statement {
        let params: Vec<Parameter> = (0..loader.fields)
            .map(|_| Parameter { value: Datum::Null, field_type: FieldType::string() })
            .collect();
        let mut context = self.env.statement(&self.transaction, params);
        context.eval.in_dml = true;
        context.eval.ignore_errors = loader.forgiving;
        context
    }

    /// The plan of the statement's INSERT; parameters stay parameters.
    fn plan_insert(&mut self, statement: &ast::Statement, context: &Statement) -> Result<Planned, SqlError> {
        let schema = self.transaction.schema(&self.env);
        let plan = self
            .with_plan_context(&schema, context, true, |cx| planner::plan(statement, cx))
            .map_err(|error| crate::error::from_plan(&error))?;
        self.check_access(&plan)?;
        Ok(Planned::new(plan, schema))
    }

    /// Takes a piece of the file.
    pub(crate) async fn load_feed(&mut self, loader: &mut Loader, data: &[u8]) -> Result<(), SqlError> {
        if loader.failed.is_some() {
            // The rest of the file is read to its end and forgotten.
            return Ok(());
        }
        let result = self.feed(loader, data, false).await;
        if let Err(error) = &result {
            loader.failed = Some(error.clone());
        }
        result
    }

    async fn feed(&mut self, loader: &mut Loader, data: &[u8], at_end: bool) -> Result<(), SqlError> {
        loader.rest.extend_from_slice(&loader.decoder.decode(data, at_end));
        if loader.rest.len() < loader.look_from && !at_end {
            return Ok(());
        }
        let bytes = std::mem::take(&mut loader.rest);
        let (mut position, width) = (0, loader.fields + loader.generated.count());
        if !loader.has_begun {
            loader.has_begun = true;
            let warnings = self.env.statement.warnings.shared();
            let head = &bytes[..bytes.len().min(first_look::LOOK_BYTES)];
            let tell = |warning| warnings.push(warning);
            position = first_look::look(&mut loader.format, head, loader.skip_lines, width, tell)?;
        }
        while loader.skip_lines > 0
            && let Some(used) = loader.format.skip_line(&bytes[position..], at_end)
        {
            position += used;
            loader.skip_lines -= 1;
        }
        while loader.skip_lines == 0
            && let Some((mut fields, used)) = loader.format.next_line(&bytes[position..], at_end, width)
        {
            position += used;
            loader.generated.remove_from(&mut fields);
            loader.decoder.finish_fields(&mut fields);
            loader.rows.push(fields);
            loader.row_bytes += used;
            if loader.is_batch_full() {
                self.flush(loader).await?;
            }
        }
        loader.rest = bytes[position..].to_vec();
        loader.look_from = 2 * loader.rest.len();
        Ok(())
    }

    /// The file has ended.
    pub(crate) async fn load_finish(&mut self, mut loader: Loader) -> Result<OkResult, SqlError> {
        if let Some(error) = loader.failed.take() {
            return Err(error);
        }
        self.feed(&mut loader, &[], true).await?;
        self.flush(&mut loader).await?;
        self.finish_batches(&mut loader).await?;
        let mut ok = self.env.ok();
        ok.affected_rows = loader.affected;
        ok.info = format!(
            "Records: {}  Deleted: {}  Skipped: {}  Warnings: {}",
            loader.records,
            loader.deleted,
            loader.duplicates,
            self.env.statement.warnings.count()
        );
        Ok(ok)
    }
}

impl Loader {
    fn count(&mut self, counts: &Counts) {
        self.affected += counts.affected;
        match self.on_duplicate {
            LoadConflict::Replace => self.deleted += counts.duplicates,
            LoadConflict::Ignore | LoadConflict::Error => self.duplicates += counts.duplicates,
        }
    }

    fn is_batch_full(&self) -> bool {
        if self.is_indexed || self.records == 0 {
            return self.rows.len() >= BATCH_ROWS;
        }
        self.rows.len() >= ONE_PHASE_ROWS || self.row_bytes >= ONE_PHASE_BYTES
    }

    /// Whether the next batch is written without a look at what is stored.
    fn presumes_new_keys(&self) -> bool {
        !self.met_duplicate && self.on_duplicate != LoadConflict::Error
    }
}

/// The character set of this name, if lines and fields can be told apart in it by their bytes.
pub(crate) fn charset_of_file(name: &str) -> Result<Charset, SqlError> {
    match Charset::from_name(name) {
        None => Err(SqlError::with(ErrorCode::UnknownCharacterSet, &[&name])),
        Some(charset) if charset.is_wide() => Err(unsupported(&format!("files in {}", charset.name()))),
        Some(charset) => Ok(charset),
    }
}
