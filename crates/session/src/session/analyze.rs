//! The session's part in ANALYZE.

use std::mem::replace;
use std::ops::DerefMut;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::{BoxFuture, OptionFuture};
use futures::stream::BoxStream;
use tidewater_analyze::internal::{collect_provisional, needs_provisional};
use tidewater_analyze::{AnalyzeHost, AutoAnalyzer};
use tidewater_chunk::Chunk;
use tidewater_codec::TableId;
use tidewater_executor::MemoryTracker;
use tidewater_parser::ast::{AnalyzeTable, Statement};
use tidewater_planner::{PhysicalPlan, Plan};
use tidewater_statement::{Planned, ResultTable, StatementContext};
use tidewater_types::{SqlError, TimeZone};

use crate::database::Database;
use crate::environment::Environment;
use crate::session::Session;

/// A client's session, or an internal one that automatic ANALYZE owns.
pub(crate) struct Host<S>(pub(crate) S);

impl Host<&mut Session> {
    /// Returns the report if the client gets one.
    pub(crate) async fn analyze(
        mut self,
        cx: &StatementContext,
        analyze: &AnalyzeTable,
    ) -> Result<Option<ResultTable>, SqlError> {
        let statistics = self.0.env.db.stats();
        let report = tidewater_analyze::analyze_tables(cx, &statistics, &mut self, analyze).await;
        // Without autocommit, the scans have opened a transaction, whose snapshot must not serve later queries.
        let session = &mut *self.0;
        if !session.transaction.keeps_ddl(&session.env) {
            tidewater_types::on_heap(|| session.transaction.commit(&session.env)).await?;
        }
        let report = report?;
        // The result rows are all that mysqlcheck prints, so it gets them whatever the setting.
        let is_check_tool = self.0.env.options.attributes.iter().any(|(name, value)| {
            name == "program_name" && matches!(value.as_str(), "mysqlcheck" | "mariadb-check")
        });
        Ok((is_check_tool || cx.services.variables.is_on("tidewater_analyze_rows")).then_some(report))
    }
}

#[async_trait]
impl<S: DerefMut<Target = Session> + Send> AnalyzeHost for Host<S> {
    fn plan(&mut self, query: &Statement) -> Result<Planned, SqlError> {
        let session = &mut *self.0;
        let context = session.env.statement(&session.transaction, Vec::new());
        // The scan reads all rows and locks none, as it would under autocommit.
        let hot = &mut session.env.vars.hot;
        let saved = (replace(&mut hot.select_limit, u64::MAX), replace(&mut hot.autocommit, true));
        let planned = session.plan_statement(query, &context);
        (session.env.vars.hot.select_limit, session.env.vars.hot.autocommit) = saved;
        Ok(planned?.base)
    }

    async fn run(
        &mut self,
        planned: Planned,
    ) -> Result<BoxStream<'static, Result<Chunk, SqlError>>, SqlError> {
        let session = &mut *self.0;
        let mut context = session.env.statement(&session.transaction, Vec::new());
        // Statistics serve sessions in all zones, so they describe TIMESTAMP values as they are stored.
        context.eval.time_zone = TimeZone::utc();
        let planned = session.env.db.plans.adopt(Arc::unwrap_or_clone(planned.plan), planned.schema).into();
        Ok(session.run_planned(&planned, &context).await?.into_stream())
    }

    fn memory(&self) -> MemoryTracker {
        self.0.env.process.statement_memory.clone()
    }

    fn next_seed(&self) -> u64 {
        self.0.env.db.next_seed()
    }

    fn has_temporary_table(&self, database: &str, table: &str) -> bool {
        self.0.transaction.temporary.find(database, table).is_some()
    }
}

/// Runs one round of automatic ANALYZE.
pub(crate) async fn round(analyzer: &mut AutoAnalyzer, database: &Arc<Database>) -> Result<(), SqlError> {
    let threads = database.services.compute.as_ref().map_or(1, |compute| compute.metrics().num_workers());
    let mut running = 0;
    database.processes.for_each(|process| running += usize::from(process.busy_since().is_some()));
    let open = |sql: &str| open_host(database, sql);
    analyzer.round(&database.services, &database.stats(), running >= threads, &open).await
}

/// Collects the missing or outdated provisional statistics on which a plan that locks rests. If the result is `Some`,
/// the statement must be planned again. Otherwise nothing was allocated or awaited.
pub(crate) fn collect_statistics<'a>(
    env: &'a Environment,
    plan: &'a Plan,
) -> OptionFuture<BoxFuture<'a, ()>> {
    let (database, tables) = (&env.db, &plan.traits.scanned_tables);
    let is_needed = |table: &TableId| needs_provisional(&database.services, &database.stats, *table);
    if env.internal || !locks_rows(plan) || !tables.iter().any(is_needed) {
        return OptionFuture::from(None);
    }
    let collection: BoxFuture<'a, ()> = Box::pin(async move {
        let open = |sql: &str| open_host(database, sql);
        collect_provisional(&database.services, &database.stats, tables, &open).await;
    });
    OptionFuture::from(Some(collection))
}

/// Returns whether a plan is that of a write or a locking read.
pub(crate) fn locks_rows(plan: &Plan) -> bool {
    plan.traits.takes_locks
        || matches!(&*plan.root, PhysicalPlan::Insert(_) | PhysicalPlan::Update(_) | PhysicalPlan::Delete(_))
}

fn open_host(
    database: &Arc<Database>,
    sql: &str,
) -> Result<(StatementContext, Box<dyn AnalyzeHost>), SqlError> {
    let mut session = Box::new(database.listed_internal_session()?);
    session.env.vars.set_known("tidb_distsql_scan_concurrency", "1");
    // The session ends with this statement, and has no observers.
    let request = crate::statement::Request::new(sql.into(), tidewater_observe::StatementKind::Analyze);
    session.env.process.begin_statement(
        &request,
        &session.env.vars.hot.recording,
        database.services.clock.now_micros(),
    );
    Ok((session.env.context(&session.transaction), Box::new(Host(session)) as Box<dyn AnalyzeHost>))
}
