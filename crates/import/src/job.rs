//! One import, from its options to the publication of its table.

use std::sync::Arc;

use tidewater_parser::ast::{Ident, Import, Statement};
use tidewater_schema::{BulkTarget, IfMissing, Outcome};
use tidewater_session::extensions::{ImportHost, PendingImport, async_trait};
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_exec;
use tidewater_tabular::{Expected, Options};
use tidewater_types::{ErrorCode, SqlError};

use crate::convert::Converter;
use crate::files::{Input, Scratch};
use crate::pipeline::Pipeline;
use crate::{blocking, failure, ingest};

const THREADS_MAX: usize = 16;

struct Job {
    command: Import,
    options: Options,
    if_missing: IfMissing,
    threads: usize,
    inputs: Vec<Input>,
    upload: Option<Scratch>,
}

pub(crate) fn begin(
    cx: &StatementContext,
    host: &dyn ImportHost,
    command: &Import,
) -> Result<Box<dyn PendingImport>, SqlError> {
    let mut job = Job {
        command: command.clone(),
        options: Options::default(),
        if_missing: IfMissing::Fail,
        threads: cx
            .services
            .compute
            .as_ref()
            .map_or(1, |compute| compute.metrics().num_workers())
            .min(THREADS_MAX),
        inputs: Vec::new(),
        upload: None,
    };
    job.options.time_zone = Some(cx.eval.time_zone.clone());
    let format = command.format.iter().map(|format| ("format", format));
    for (name, value) in format.chain(command.options.iter().map(|(name, value)| (name.as_str(), value))) {
        job.set(name, value).map_err(|reason| {
            SqlError::new(ErrorCode::WrongArguments, format!("Incorrect arguments to IMPORT INTO: {reason}"))
        })?;
    }
    BulkTarget::find(cx, host, &command.table, job.if_missing)?;
    job.upload = command.local.then(|| Scratch::new(cx)).transpose()?;
    job.inputs = match &job.upload {
        Some(upload) => {
            vec![Input { path: command.path.clone().into(), upload: Some(Arc::clone(&upload.file)) }]
        }
        None => Input::matching(cx, &command.path)?,
    };
    Ok(Box::new(job))
}

#[async_trait]
impl PendingImport for Job {
    fn receive(&mut self, data: &[u8]) -> Result<(), SqlError> {
        self.upload.as_mut().map_or(Ok(()), |upload| upload.append(data))
    }

    async fn run(
        self: Box<Self>,
        cx: &StatementContext,
        host: &mut dyn ImportHost,
    ) -> Result<Outcome, SqlError> {
        // This is also how a client reports a file that it cannot open.
        if self.upload.as_ref().is_some_and(|upload| upload.length == 0) {
            return Err(failure(format!(
                "{}: the file is empty, or the client cannot read it",
                self.command.path
            )));
        }
        let (target, is_new) = match BulkTarget::find(cx, host, &self.command.table, self.if_missing)? {
            Some(table) => (BulkTarget::replacing(cx, &self.command.table, table).await?, false),
            None => (self.new_table(cx, host).await?, true),
        };
        let mut converter = Converter::plan(cx, host, &target, &self.command)?;
        converter.is_inferred = is_new;
        let mut pipeline = Pipeline::new(cx, converter, self.threads)?;
        let read = pipeline.read(cx, host, &self.inputs, &self.options);
        let description = cx.interrupt.interruptible(read).await.map_err(from_exec)??;
        let Pipeline { sorter, numbering, rows, origins, .. } = pipeline;
        ingest::write(cx, host, &target.table, sorter.finish().await?, &origins).await?;
        numbering.store(cx, &target).await?;
        host.report_progress("import: publishing".to_owned());
        target.publish(cx, host).await?;
        rows.iter().for_each(|(partition, rows)| host.count_rows(&target.table, *partition, *rows));
        let total = rows.values().sum();
        Ok(Outcome::new(
            total,
            0,
            format!("Records: {total}  Warnings: {}  Format: {description}", cx.warnings.count()),
        ))
    }
}

impl Job {
    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        match (name, value, value.parse()) {
            ("create_table", "true" | "1", _) => self.if_missing = IfMissing::Create,
            ("create_table", "false" | "0", _) => self.if_missing = IfMissing::Fail,
            ("create_table", ..) => return Err("create_table must be true or false".to_owned()),
            ("thread", _, Ok(threads @ 1..=THREADS_MAX)) => self.threads = threads,
            ("thread", ..) => return Err(format!("thread must be between 1 and {THREADS_MAX}")),
            _ => self.options.set(name, value).map_err(|error| error.to_string())?,
        }
        Ok(())
    }

    async fn new_table(&self, cx: &StatementContext, host: &dyn ImportHost) -> Result<BulkTarget, SqlError> {
        let ([input], [], []) = (&self.inputs[..], &self.command.columns[..], &self.command.assignments[..])
        else {
            return Err(failure("create_table needs a single file, and no column list or SET clause"));
        };
        if cx.vars.hot.require_primary_key {
            return Err(failure(
                "create_table does not create a primary key, but sql_require_primary_key is ON",
            ));
        }
        host.report_progress("import: choosing column types".to_owned());
        let (input, options, interrupt) = (input.clone(), self.options.clone(), cx.interrupt.clone());
        let warnings = cx.warnings.clone();
        let columns = blocking(move || {
            let mut reader = input.open(&options, Expected::Unknown)?;
            // These are reported when the file is opened again.
            let known = reader.layout().warnings.len();
            let columns = reader.infer_columns(&|| interrupt.check().is_err());
            reader.layout().warnings[known..].iter().for_each(|text| warnings.push(input.warning(text)));
            interrupt.check().map_err(from_exec)?;
            columns.map_err(|error| input.invalid(&error))
        });
        let columns = Vec::from_iter(
            columns.await?.iter().map(|(name, sql)| format!("{} {sql}", Ident::new(name.as_str()))),
        );
        let sql = format!("CREATE TABLE {} ({})", self.command.table, columns.join(", "));
        let parsed =
            tidewater_parser::parse_one(&sql, &Default::default()).map_err(|error| error.to_sql_error())?;
        let Statement::CreateTable(create) = &parsed.statement else { unreachable!("all names are quoted") };
        BulkTarget::creating(cx, create).await
    }
}
