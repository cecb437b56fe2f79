//! The session's part in EXPLAIN and in the statements that tune plans.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_accounts::Rights;
use tidewater_executor::ExecError;
use tidewater_parser::ast::{
    BindingScope, CreateBinding, DropBinding, Explain, ExplainTarget, SetBinding, Statement, Tuning,
};
use tidewater_planner::PhysicalPlan;
use tidewater_statement::{ResultTable, StatementContext, text};
use tidewater_sysvars::SessionVariables;
use tidewater_tuning::{ExplainFormat, NewBinding, PlanInput, ReplayTarget};
use tidewater_types::{ErrorCode, SqlError, on_heap};

use super::analyze::collect_statistics;
use super::{Session, view_rewrite};
use crate::cache_reload::wait_for_other_nodes;
use crate::context::Arguments;
use crate::environment::Environment;
use crate::error::{from_exec, unsupported};

impl Session {
    pub(super) async fn run_explain(
        &mut self,
        explain: &Explain,
        sql: &str,
        arguments: Arguments,
    ) -> Result<ResultTable, SqlError> {
        let statement = match &explain.target {
            ExplainTarget::Statement(statement) => statement,
            ExplainTarget::Connection(id) => {
                let plan = plan_of_connection(&self.env, *id)?;
                let format = ExplainFormat::of(&self.env.vars, &self.env.statement.warnings, explain);
                return Ok(format.estimated(&self.env.db.stats, plan.as_deref()));
            }
        };
        let mut context = self.env.statement(&self.transaction, arguments.values);
        if !statement.is_plannable() {
            return Err(unsupported("EXPLAIN of this statement"));
        }
        let writes = !matches!(&**statement, Statement::Query(_));
        context.eval.in_dml = writes;
        if !writes {
            self.transaction.choose_stale_read(&mut self.env).await?;
        }
        let execution = &mut self.env.statement.execution;
        (execution.text, execution.is_explain) = (Some(sql.into()), true);
        let warnings = context.eval.warnings.count();
        let mut planned = self.plan_watched(statement, Some(sql), &context);
        while planned.is_err()
            && (crate::files::examine_wanted(&mut self.env, &self.transaction).await?
                || crate::stale_read::choose_as_of(self, statement).await?)
        {
            planned = self.plan_watched(statement, Some(sql), &context);
        }
        let mut planned = planned?;
        if collect_statistics(&self.env, &planned.plan).await.is_some() {
            context.eval.warnings.rewind(warnings);
            planned = self.plan_watched(statement, Some(sql), &context)?;
        }
        if explain.analyze && !writes {
            let mut first = Some(planned);
            let locked = crate::metadata_locks::plan_and_lock(self, &context, |session, context| {
                first.take().map_or_else(|| session.plan_watched(statement, Some(sql), context), Ok)
            })
            .await;
            planned = locked?;
            // The plan runs without a transaction under autocommit, whatever it locks.
            if !self.transaction.locks_reads(&self.env) {
                self.transaction.metadata.early_locks = None;
            }
        }
        tidewater_checks::check_explainable(&self.env.privileges(), &planned)?;
        tidewater_tuning::internal::warn_of_conversions(
            &self.env.statement.warnings,
            statement,
            &planned.plan.root,
        );
        let format = ExplainFormat::of(&self.env.vars, &self.env.statement.warnings, explain);
        if explain.analyze && format.shows_execution() {
            return self.explain_analyze(statement, planned, &context, format).await;
        }
        let plan = planned.on_view.as_ref().map_or(&planned.plan, |view| &view.plan);
        Ok(format.estimated(&self.env.db.stats, Some(&plan.root)))
    }

    async fn explain_analyze(
        &mut self,
        statement: &Statement,
        planned: crate::planned::Planned,
        context: &crate::context::Statement,
        format: ExplainFormat,
    ) -> Result<ResultTable, SqlError> {
        let mut plan: Arc<PhysicalPlan> = Arc::clone(&planned.plan.root);
        let mut analysis = self.env.statement.execution.analysis.insert(Default::default()).clone();
        if !matches!(statement, Statement::Query(_)) {
            let values = self.env.statement.arguments.clone();
            Box::pin(crate::dml::run(self, statement, Arguments { values, key: None })).await?;
        } else {
            self.transaction.use_up_settings(&self.env, &planned.plan);
            let snapshot =
                self.transaction.read_snapshot(&self.env, crate::planned::reads(&planned.plan)).await?;
            self.transaction.check_schema(&self.env, &planned, snapshot.ts()).await?;
            let mut from_view = None;
            if let Some(view) = &planned.on_view {
                let process = Arc::clone(&self.env.process);
                let built = on_heap(|| view_rewrite::build(self, &planned, view, context, &snapshot));
                from_view =
                    process.interrupt.interruptible(built).await.and_then(|done| done).map_err(from_exec)?;
                if from_view.is_some() {
                    plan = Arc::clone(&view.plan.root);
                }
                analysis = self.env.statement.execution.analysis.clone().unwrap_or_default();
            }
            let from_tables = || self.builder(&planned.plan, snapshot, &planned.schema, context).build(&plan);
            let mut operator = from_view.map_or_else(from_tables, Ok).map_err(from_exec)?;
            let run = async {
                operator.open().await?;
                while operator.next().await?.is_some() {}
                operator.close().await;
                Ok::<(), ExecError>(())
            };
            self.env.process.interrupt.interruptible(run).await.and_then(|done| done).map_err(from_exec)?;
        }
        let tasks = |sender| analysis.mpp.lock().as_ref()?.describe(sender);
        Ok(format.analyzed(&self.env.db.stats, &plan, &analysis.operators.lock(), &analysis.stores, &tasks))
    }

    pub(super) async fn create_binding(
        &mut self,
        cx: &StatementContext,
        create: &CreateBinding,
    ) -> Result<(), SqlError> {
        let context = self.env.statement(&self.transaction, Vec::new());
        let new = NewBinding::new(&PlanInput::new(self, &context.eval, &[]), create)?;
        self.plans.bindings_mut().create(cx, create.scope, new).await?;
        self.await_binding(create.scope).await;
        Ok(())
    }

    pub(super) async fn drop_binding(
        &mut self,
        cx: &StatementContext,
        drop: &DropBinding,
    ) -> Result<(), SqlError> {
        self.plans.bindings_mut().remove(cx, drop).await?;
        self.await_binding(drop.scope).await;
        Ok(())
    }

    pub(super) async fn set_binding(
        &mut self,
        cx: &StatementContext,
        set: &SetBinding,
    ) -> Result<(), SqlError> {
        self.plans.bindings().set_status(cx, set).await?;
        self.await_binding(BindingScope::Global).await;
        Ok(())
    }

    async fn await_binding(&mut self, scope: BindingScope) {
        if scope == BindingScope::Global {
            wait_for_other_nodes(&self.env).await;
        }
    }

    pub(super) async fn tune(
        &mut self,
        cx: &StatementContext,
        tuning: &Tuning,
    ) -> Result<Option<ResultTable>, SqlError> {
        let types: Vec<_> =
            self.env.statement.arguments.iter().map(|value| value.field_type.clone()).collect();
        let (input, db) = (PlanInput::new(self, &cx.eval, &types), &self.env.db);
        match tuning {
            Tuning::TracePlan(statement) => tidewater_tuning::trace_plan(&input, statement).map(Some),
            Tuning::DumpReplay(statement) => tidewater_tuning::dump_replay(&input, statement).map(Some),
            Tuning::DumpStats(name) => {
                let (database, table) = cx.known_table(&db.schema(), name)?;
                let json = tidewater_analyze::dump_stats(&db.stats, &cx.privileges, &database, &table)?;
                Ok(Some(ResultTable::of_text(&["Stats"], vec![vec![text(json.to_string())]])))
            }
            Tuning::ExtendedStats(alter) => {
                tidewater_analyze::alter_extended_stats(cx, &db.stats, alter).await.map(|()| None)
            }
            Tuning::BindFromHistory(scope, digests) => {
                let bindings =
                    NewBinding::from_history(&input, &db.services, db.plans.regressions(), digests).await?;
                for new in bindings {
                    self.plans.bindings_mut().create(cx, *scope, new).await?;
                }
                self.await_binding(*scope).await;
                Ok(None)
            }
            Tuning::LoadReplay(_) => unreachable!("dispatch asks the client for the file"),
        }
    }
}

#[async_trait]
impl ReplayTarget for Session {
    fn variables(&mut self) -> &mut SessionVariables {
        &mut self.env.vars
    }

    async fn run_replayed(&mut self, statement: &Statement, sql: &str) -> Result<(), SqlError> {
        let sql = sql.into();
        on_heap(|| self.dispatch(statement, &sql, Arguments::default())).await.map(drop)
    }
}

/// The plan of a connection of this node: one's own, or any with the right to see processes.
fn plan_of_connection(env: &Environment, id: u64) -> Result<Option<Arc<PhysicalPlan>>, SqlError> {
    let process = env.db.processes.get(id).ok_or_else(|| SqlError::with(ErrorCode::NoSuchThread, &[&id]))?;
    if process.info().user != env.process.info().user {
        env.privileges().check_global(Rights::PROCESS, "PROCESS")?;
    }
    Ok(process.last_plan.lock().clone())
}
