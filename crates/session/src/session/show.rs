//! The session's part in SHOW and ADMIN: their WHERE clause is a query.

use tidewater_parser::ast::{Admin, Expr, Show, ShowFilter, ShowKind, Statement};
use tidewater_planner as planner;
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_sysviews::{self as sysviews, VirtualRows};
use tidewater_tuning::PlanInput;
use tidewater_txn::Snapshot;
use tidewater_types::SqlError;

use super::Session;
use crate::error::{from_ddl, from_exec, from_plan};

/// Jobs of the history that ADMIN SHOW DDL JOBS lists.
const HISTORY_JOBS: usize = 10;

impl Session {
    pub(super) async fn show(&mut self, cx: &StatementContext, show: &Show) -> Result<ResultTable, SqlError> {
        let mut table = sysviews::show(&self.env.db.views, cx, self, show).await?;
        if let Some(ShowFilter::Where(condition)) = &show.filter {
            self.filter(&mut table, condition).await?;
        }
        if is_query_in_mysql(&show.kind) && !self.programs.is_running() {
            table.rows.truncate(usize::try_from(self.env.vars.hot.select_limit).unwrap_or(usize::MAX));
        }
        Ok(table)
    }

    pub(super) async fn admin(
        &mut self,
        cx: &StatementContext,
        admin: &Admin,
    ) -> Result<Option<ResultTable>, SqlError> {
        tidewater_schema::check_admin(&cx.privileges)?;
        match admin {
            Admin::ShowDdlJobs { count, condition } => {
                let count = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(HISTORY_JOBS);
                let jobs = cx.services.ddl.jobs(count).await.map_err(from_ddl)?;
                let mut table = sysviews::ddl_jobs(&jobs, &cx.eval.time_zone);
                if let Some(condition) = condition {
                    self.filter(&mut table, condition).await?;
                }
                Ok(Some(table))
            }
            Admin::ShowDdl => sysviews::ddl_status(&cx.services).await.map(Some),
            Admin::Other(words) if words == "capture bindings" => {
                let (input, plans) = (PlanInput::new(self, &cx.eval, &[]), &self.env.db.plans);
                plans.bindings().capture(cx, &input, plans.regressions()).await.map(|()| None)
            }
            Admin::Other(words) if words == "reload bindings" => {
                self.env.db.plans.bindings().reload(&cx.services).await.map(|()| None)
            }
            _ => tidewater_schema::run_admin(cx, admin).await,
        }
    }

    pub(super) async fn filter(&mut self, table: &mut ResultTable, condition: &Expr) -> Result<(), SqlError> {
        let (schema, query) = sysviews::where_query(table, condition);
        let context = self.env.statement(&self.transaction, self.env.statement.arguments.clone());
        let statement = Statement::Query(Box::new(query));
        let plan = self
            .with_plan_context(&schema, &context, false, |cx| planner::plan(&statement, cx))
            .map_err(|error| from_plan(&error))?;
        let snapshot = self.env.db.client().snapshot(Snapshot::LATEST);
        let mut builder = self.builder(&plan, snapshot, &schema, &context);
        builder.leaves.virtual_rows = Some(VirtualRows::Given(std::mem::take(&mut table.rows).into()));
        let mut operator = builder.build(&plan.root).map_err(from_exec)?;
        let types = plan.root.field_types();
        let chunks = tidewater_executor::collect(&mut *operator).await.map_err(from_exec)?;
        table.rows =
            chunks.iter().flat_map(|chunk| (0..chunk.num_rows()).map(|row| chunk.row(row, &types))).collect();
        Ok(())
    }
}

/// Whether MySQL answers with a query on a system table, to which `sql_select_limit` applies.
fn is_query_in_mysql(kind: &ShowKind) -> bool {
    matches!(
        kind,
        ShowKind::Databases
            | ShowKind::Tables { .. }
            | ShowKind::TableStatus { .. }
            | ShowKind::Columns { .. }
            | ShowKind::Indexes { .. }
            | ShowKind::Variables { .. }
            | ShowKind::Status { .. }
            | ShowKind::WarningCount
            | ShowKind::ErrorCount
            | ShowKind::Engines
            | ShowKind::Charset
            | ShowKind::Collation
            | ShowKind::Plugins
            | ShowKind::Triggers { .. }
            | ShowKind::Events { .. }
            | ShowKind::ProcedureStatus
            | ShowKind::FunctionStatus
    )
}
