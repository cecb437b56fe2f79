//! The session's part in `IMPORT INTO`.

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::PhysicalTableId;
use tidewater_ddl::StatsScope;
use tidewater_expr::EvalContext;
use tidewater_parser::ast::{Import, Statement};
use tidewater_planner::Plan;
use tidewater_types::{Datum, FieldType, SqlError, SqlMode, on_heap};

use super::Session;
use super::schema::Host;
use crate::error::{from_plan, unsupported};
use crate::extensions::{ImportHost, Importer, PendingImport};
use crate::infile::{Destination, LocalInfile};
use crate::prepared::Parameter;
use crate::result::{OkResult, StatementResult};

pub(super) async fn begin(session: &mut Session, command: &Import) -> Result<StatementResult, SqlError> {
    let importer = session.env.db.extension::<Importer>();
    let importer =
        importer.ok_or_else(|| unsupported("IMPORT INTO without the extension tidewater-import"))?;
    session.transaction.refuse_writes_in_stale_read()?;
    on_heap(|| session.transaction.commit(&session.env)).await?;
    let cx = session.env.context(&session.transaction);
    let import = importer(&cx, &Host(session), command)?;
    if command.local {
        return LocalInfile::request(&session.env, &command.path, Destination::Import(import));
    }
    finish(session, import).await.map(StatementResult::Ok)
}

pub(super) async fn finish(
    session: &mut Session,
    import: Box<dyn PendingImport>,
) -> Result<OkResult, SqlError> {
    let cx = session.env.context(&session.transaction);
    let mut state = String::new();
    session.env.process.update(|info| state = info.state.to_string());
    let outcome = import.run(&cx, &mut Host(session)).await;
    Host(session).report_progress(state);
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
        let session = &mut *self.0;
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
        self.0.env.process.update(|info| info.state = state.into());
    }

    fn count_rows(&self, table: &TableInfo, partition: PhysicalTableId, rows: u64) {
        let (db, scopes) = (&self.0.env.db, [None, table.partition.as_ref().map(|_| partition)]);
        db.stats.count_modified(
            &scopes.map(|partition| (StatsScope { table: table.id, partition }, rows)).into(),
        );
        db.update_times.record(std::iter::once(table.id), db.options.clock.now_micros());
    }
}
