//! The session's part in `IMPORT INTO`.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::PhysicalTableId;
use tidewater_ddl::StatsScope;
use tidewater_expr::EvalContext;
use tidewater_parser::ast::{Import, ShowImport, Statement};
use tidewater_planner::Plan;
use tidewater_rows::WriteTransaction;
use tidewater_statement::ResultTable;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, SqlMode, on_heap};

use super::Session;
use super::schema::Host;
use crate::database::Database;
use crate::dml::DmlSession;
use crate::error::{from_plan, unsupported};
use crate::extensions::{ImportHost, Importer, PendingImport};
use crate::infile::{Destination, LocalInfile};
use crate::metadata_locks::plan_and_lock;
use crate::prepared::Parameter;
use crate::result::{OkResult, StatementResult};

/// What the last import of a session has to show. After a client has sent a file, the protocol allows no result set.
#[derive(Default)]
pub(super) struct Reports {
    preview: Option<ResultTable>,
    errors: Option<ResultTable>,
}

impl Reports {
    pub(super) fn show(&self, show: &ShowImport) -> Result<ResultTable, SqlError> {
        let (report, missing) = match show {
            ShowImport::Preview => (&self.preview, "The last import of this session was not a preview"),
            ShowImport::Errors => {
                (&self.errors, "The last import of this session did not set max_rejected_rows")
            }
            _ => return Err(unsupported("SHOW IMPORT without the extension tidewater-import")),
        };
        report.clone().ok_or_else(|| SqlError::new(ErrorCode::UnknownError, missing))
    }
}

pub(super) async fn begin(session: &mut Session, command: &Import) -> Result<StatementResult, SqlError> {
    let importer = session.env.db.extension::<Importer>();
    let importer =
        importer.ok_or_else(|| unsupported("IMPORT INTO without the extension tidewater-import"))?;
    session.import_reports = None;
    if !command.is_preview() {
        session.transaction.refuse_writes_in_stale_read()?;
        on_heap(|| session.transaction.commit(&session.env)).await?;
    }
    let cx = session.env.context(&session.transaction);
    let import = importer(&cx, &Host::new(session), command)?;
    if command.local {
        return LocalInfile::request(&session.env, &command.path, Destination::Import(import));
    }
    let ok = finish(session, import).await?;
    Ok(match session.import_reports.as_ref().and_then(|reports| reports.preview.clone()) {
        Some(preview) => session.computed_result(Some(preview)),
        None => StatementResult::Ok(ok),
    })
}

pub(super) async fn finish(
    session: &mut Session,
    import: Box<dyn PendingImport>,
) -> Result<OkResult, SqlError> {
    let cx = session.env.context(&session.transaction);
    let mut state = String::new();
    session.env.process.update(|info| state = info.state.to_string());
    let outcome = import.run(&cx, &mut Host::new(session)).await;
    Host::new(session).report_progress(state);
    outcome.map(|outcome| OkResult {
        affected_rows: outcome.affected_rows,
        info: outcome.info,
        ..session.env.ok()
    })
}

impl ImportHost for Host<'_> {
    fn plan_insert(
        &mut self,
        schema: &Arc<InfoSchema>,
        insert: &Statement,
        parameters: usize,
    ) -> Result<(Plan, EvalContext), SqlError> {
        let session = &mut *self.session;
        let field = Parameter { value: Datum::Null, field_type: FieldType::string() };
        let mut context = session.env.statement(&session.transaction, vec![field; parameters]);
        context.eval.in_dml = true;
        context.eval.sql_mode |= SqlMode::STRICT_ALL_TABLES;
        let plan =
            session.with_plan_context(schema, &context, true, |cx| tidewater_planner::plan(insert, cx));
        let plan = plan.map_err(|error| from_plan(&error))?;
        session.env.observers.record_tables(&plan.tables);
        tidewater_checks::check_access(session, &plan)?;
        Ok((plan, context.eval))
    }

    fn report_progress(&self, state: String) {
        self.session.env.process.update(|info| info.state = state.into());
    }

    fn count_rows(&self, table: &TableInfo, partition: PhysicalTableId, rows: u64) {
        let (db, scopes) = (&self.session.env.db, [None, table.partition.as_ref().map(|_| partition)]);
        db.stats.count_modified(
            &scopes.map(|partition| (StatsScope { table: table.id, partition }, rows)).into(),
        );
        db.update_times.record(std::iter::once(table.id), db.options.clock.now_micros());
    }

    fn begin_append<'a>(
        &'a mut self,
        insert: &'a Statement,
    ) -> BoxFuture<'a, Result<Arc<InfoSchema>, SqlError>> {
        Box::pin(async move {
            let session: &mut Session = &mut *self.session;
            let mut context = session.env.statement(&session.transaction, Vec::new());
            context.eval.in_dml = true;
            session.transaction.next.pessimistic = Some(true);
            session.transaction.open(&session.env).await?;
            let session: &mut dyn DmlSession = session;
            let planned =
                plan_and_lock(session, &context, |session, context| session.plan_generic(insert, context));
            Ok(Arc::clone(&planned.await?.schema))
        })
    }

    fn append_transaction(&mut self) -> Result<&mut WriteTransaction, SqlError> {
        Ok(&mut **self.session.transaction.writing()?)
    }

    fn end_append(&mut self, written: Result<(), SqlError>) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async move {
            let session = &mut *self.session;
            if written.is_ok() {
                tidewater_txn::internal::complete_early_prewrites(&mut session.transaction.writing()?.txn);
                return session.transaction.commit(&session.env).await;
            }
            session.transaction.rollback(&session.env).await;
            written
        })
    }

    fn database(&self) -> Option<&Database> {
        Some(&self.session.env.db)
    }

    fn keep_preview(&mut self, preview: ResultTable) {
        self.session.import_reports.get_or_insert_default().preview = Some(preview);
    }

    fn keep_errors(&mut self, errors: ResultTable) {
        self.session.import_reports.get_or_insert_default().errors = Some(errors);
    }
}
