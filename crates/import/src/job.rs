//! One import, from its options to the commit of its rows.

use std::path::PathBuf;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::{CreateTable, Ident, Import, Statement};
use tidewater_schema::{BulkTarget, Outcome};
use tidewater_session::extensions::{ImportHost, PendingImport, async_trait};
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_exec;
use tidewater_tabular::{Expected, Options};
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::convert::Converter;
use crate::files::{Input, Scratch};
use crate::history::{Entry, Phase};
use crate::numbering::Numbering;
use crate::pipeline::Pipeline;
use crate::rejects::Rejects;
use crate::settings::Settings;
use crate::{append, blocking, failure, ingest, preview};

struct Job {
    command: Import,
    settings: Settings,
    inputs: Vec<Input>,
    upload: Option<Scratch>,
    rejected_file: Option<PathBuf>,
}

/// The table for a file, and the options with which the file fills it.
struct Inferred {
    create: CreateTable,
    options: Options,
    warnings: Vec<String>,
}

pub(crate) fn begin(
    cx: &StatementContext,
    host: &dyn ImportHost,
    command: &Import,
) -> Result<Box<dyn PendingImport>, SqlError> {
    let settings = Settings::of(cx, command)?;
    let mut job =
        Job { command: command.clone(), settings, inputs: Vec::new(), upload: None, rejected_file: None };
    job.find(cx, host)?;
    job.rejected_file =
        job.settings.rejected_file.as_deref().map(|path| Rejects::place(cx, path)).transpose()?;
    job.upload = command.local.then(|| Scratch::new(cx)).transpose()?;
    job.inputs = match &job.upload {
        Some(upload) => {
            vec![Input { path: command.path.clone().into(), upload: Some(upload.file.at(0)) }]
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
        let table = self.find(cx, host)?;
        if self.command.is_preview() {
            return self.preview(cx, host, table).await;
        }
        let mut entry = Entry::begin(cx, host, &self.command, &self.inputs).await?;
        let outcome = self.import(cx, host, table, &mut entry).await;
        entry.end(outcome.as_ref().err()).await;
        outcome
    }
}

impl Job {
    /// Checks the privileges. Returns `None` if the table is to be created.
    fn find(&self, cx: &StatementContext, host: &dyn ImportHost) -> Result<Option<Arc<TableInfo>>, SqlError> {
        let find = if self.settings.appends { BulkTarget::find_to_append } else { BulkTarget::find };
        find(cx, host, &self.command.table, self.settings.if_missing)
    }

    async fn import(
        &self,
        cx: &StatementContext,
        host: &mut dyn ImportHost,
        table: Option<Arc<TableInfo>>,
        entry: &mut Entry,
    ) -> Result<Outcome, SqlError> {
        let (command, is_new, mut options) = (&self.command, table.is_none(), self.settings.file.clone());
        let mut shown = Vec::new();
        let staged = match table.clone() {
            Some(_) if self.settings.appends => None,
            Some(table) => Some(BulkTarget::replacing(cx, &command.table, table).await?),
            None => {
                let inferred = self.infer(cx, host).await?;
                inferred.warnings.iter().for_each(|text| cx.warnings.push(self.inputs[0].warning(text)));
                (options, shown) = (inferred.options, inferred.warnings);
                Some(BulkTarget::creating(cx, &inferred.create).await?)
            }
        };
        let (table, schema) = match &staged {
            Some(target) => (Arc::clone(&target.table), target.schema(cx)),
            None => (table.expect("a missing table is staged"), cx.services.schema()),
        };
        let mut converter = Converter::plan(host, &table, &schema, command)?;
        (converter.is_inferred, converter.keeps_rejected) = (is_new, options.keep_rejected);
        let numbering = match &staged {
            Some(_) => Numbering::alone(cx, Arc::clone(&table)),
            None => {
                converter.references = append::prepare(cx, &schema, &table)?;
                Numbering::shared(cx, &schema, Arc::clone(&table))?
            }
        };
        entry.enter(Phase::Reading, table.id).await?;
        let mut pipeline = Pipeline::new(cx, converter, numbering, &self.settings, entry.progress())?;
        let read = pipeline.read(cx, host, &self.inputs, &options, shown);
        let read = cx.interrupt.interruptible(read).await.map_err(from_exec).and_then(|read| read);
        let Pipeline { converter, sorter, numbering, rows, origins, rejects, .. } = pipeline;
        let rejected = rejects.summary();
        let reported = rejects.report(cx, host, self.rejected_file.clone()).await;
        let description = read.and_then(|description| reported.map(|()| description))?;
        converter
            .roundings()
            .for_each(|text| cx.warnings.push(Warning::new(ErrorCode::WarnDataTruncated, text)));
        let runs = sorter.finish().await?;
        let total = rows.values().sum();
        let info =
            format!("Records: {total}{rejected}  Warnings: {}  Format: {description}", cx.warnings.count());
        entry.set_result(total, info.clone());
        entry.enter(Phase::Writing, table.id).await?;
        match &staged {
            Some(target) => {
                ingest::write(cx, host, &table, runs, &origins).await?;
                numbering.store(cx, target).await?;
                host.report_progress("import: publishing".to_owned());
                entry.enter(Phase::Publishing, table.id).await?;
                target.publish(cx, host).await?;
            }
            None => append::write(cx, host, &command.table, &converter, (runs, &origins), entry).await?,
        }
        rows.iter().for_each(|(partition, rows)| host.count_rows(&table, *partition, *rows));
        Ok(Outcome::new(total, 0, info))
    }

    async fn preview(
        &self,
        cx: &StatementContext,
        host: &mut dyn ImportHost,
        table: Option<Arc<TableInfo>>,
    ) -> Result<Outcome, SqlError> {
        let (is_new, mut options, mut warnings) = (table.is_none(), self.settings.file.clone(), Vec::new());
        let (table, schema) = match table {
            Some(table) => {
                if !self.settings.appends && !BulkTarget::is_empty(cx, &table).await? {
                    warnings.push("the table is not empty, so the import needs the option append".to_owned());
                }
                (table, cx.services.schema())
            }
            None => {
                let inferred = self.infer(cx, host).await?;
                (options, warnings) = (inferred.options, inferred.warnings);
                BulkTarget::define(cx, &inferred.create)?
            }
        };
        let mut converter = Converter::plan(host, &table, &schema, &self.command)?;
        converter.is_inferred = is_new;
        if self.inputs.len() > 1 {
            warnings.push(format!("only the first of {} files was examined", self.inputs.len()));
        }
        let (input, interrupt) = (self.inputs[0].clone(), cx.interrupt.clone());
        let report = blocking(move || preview::describe(&converter, &input, options, &interrupt, warnings));
        host.keep_preview(report.await?);
        Ok(Outcome::new(0, 0, "Nothing was imported; see SHOW IMPORT PREVIEW".to_owned()))
    }

    async fn infer(&self, cx: &StatementContext, host: &dyn ImportHost) -> Result<Inferred, SqlError> {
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
        let (input, options, interrupt) = (input.clone(), self.settings.file.clone(), cx.interrupt.clone());
        let inference = blocking(move || {
            let mut reader = input.open(&options, Expected::Unknown, &interrupt)?;
            let columns = reader.infer_columns(&|| interrupt.check().is_err());
            interrupt.check().map_err(from_exec)?;
            let columns = columns.map_err(|error| input.invalid(&error))?;
            Ok((columns, reader.settled_options(), reader.layout().warnings.clone()))
        });
        let (columns, options, warnings) = inference.await?;
        let columns =
            Vec::from_iter(columns.iter().map(|(name, sql)| format!("{} {sql}", Ident::new(name.as_str()))));
        let sql = format!("CREATE TABLE {} ({})", self.command.table, columns.join(", "));
        let parsed =
            tidewater_parser::parse_one(&sql, &Default::default()).map_err(|error| error.to_sql_error())?;
        let Statement::CreateTable(create) = &parsed.statement else { unreachable!("all names are quoted") };
        Ok(Inferred { create: CreateTable::clone(create), options, warnings })
    }
}
