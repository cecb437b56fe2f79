//! Queries: plan, build operators, stream.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tidewater_catalog::InfoSchema;
use tidewater_chunk::Chunk;
use tidewater_distsql::{CopStats, ReadContext};
use tidewater_executor::Workers;
use tidewater_expr::EvalContext;
use tidewater_meter::Span;
use tidewater_mpp::MppStatement;
use tidewater_parser::ast::{self, SelectInto, Target};
use tidewater_planner::{PhysicalPlan, Plan, PlanContext, PlanError};
use tidewater_rows::{Hooks, KeyQuery, LockList};
use tidewater_sysviews::VirtualRows;
use tidewater_tuning::{PlanInput, StatementKey};
use tidewater_txn::Snapshot;
use tidewater_types::internal::Shortcut;
use tidewater_types::{Datum, ErrorCode, Failure, FieldType, Remedy, SqlError, on_heap};

use super::view_rewrite;
use crate::context::{Arguments, Statement};
use crate::dml::{self, DmlSession};
use crate::error::{SCHEMA_CHANGED, from_exec, sql_error, tidb_error};
use crate::files::examine_wanted;
use crate::leaves::{Builder, StatementLeaves};
use crate::metadata_locks::plan_and_lock;
use crate::phases::end_phase;
use crate::planned::{Planned, reads, scans_without_index};
use crate::prepared::Parameter;
use crate::producer::{Producer, Start};
use crate::programs::locked_tables::Caller;
use crate::programs::{Formula, ProgramSession};
use crate::query_end::QueryEnd;
use crate::result::{RecordSet, Source, StatementResult, StatusFlags};
use crate::session::Session;
use crate::transaction::Reads;

/// Plans that are expected to touch more rows than this run on the compute runtime.
const INLINE_ROWS_MAX: f64 = 1_000.0;
/// How often a query is planned because tables change under it.
const PLANS_MAX: u32 = 32;

impl Session {
    /// SELECT and its relatives.
    pub(super) async fn run_query(
        &mut self,
        statement: &ast::Statement,
        sql: Option<&str>,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        if !matches!(statement, ast::Statement::Query(query) if query.into.is_some()) {
            return self.deliver_query(statement, sql, arguments).await;
        }
        self.transaction.begin_calls(&self.env);
        let result = self.deliver_query(statement, sql, arguments).await;
        self.transaction.end_calls(&self.env, result).await
    }

    /// Returns the rows of a query, or stores them where its INTO clause says.
    async fn deliver_query(
        &mut self,
        statement: &ast::Statement,
        sql: Option<&str>,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        if self.must_open_for(statement) {
            self.transaction.open(&self.env).await?;
        }
        let mut context = self.env.statement_with(&self.transaction, arguments);
        if let ast::Statement::Query(query) = statement {
            context.uses_result_cache =
                first_select(query).is_none_or(|select| !select.modifiers.sql_no_cache);
        }
        self.transaction.choose_stale_read(&mut self.env).await?;
        let mut rows = loop {
            let rows = match statement {
                ast::Statement::Query(query) if counts_found_rows(query, self.env.vars.hot.select_limit) => {
                    self.run_counted(query, &context).await
                }
                _ => self.begin_query(statement, sql, &context).await,
            };
            if rows.is_ok() || !self.env.statement.wants_as_of {
                break rows?;
            }
            // The time may be a parameter.
            self.env.statement.arguments = context.parameters();
            if !crate::stale_read::choose_as_of(self, statement).await? {
                break rows?;
            }
        };
        let ast::Statement::Query(query) = statement else { return Ok(StatementResult::Rows(rows)) };
        if let Some(offset) = query.limit.as_ref().and_then(|limit| limit.offset.as_ref())
            && !counts_found_rows(query, u64::MAX)
        {
            rows.count_skipped(limit_number(offset, &context).unwrap_or(0));
        }
        match &query.into {
            None => Ok(StatementResult::Rows(rows)),
            Some(SelectInto::Variables(names)) => {
                self.select_into(rows, names.iter().cloned().map(Target::User).collect()).await
            }
            Some(SelectInto::Targets(targets)) => self.select_into(rows, targets.clone()).await,
            Some(into) => on_heap(|| crate::outfile::write(&self.env, &self.transaction, rows, into)).await,
        }
    }

    /// A transaction begins at its first use, or when a statement asks for its timestamp.
    fn must_open_for(&self, statement: &ast::Statement) -> bool {
        let ast::Statement::Query(query) = statement else { return false };
        let asks = |item: &ast::SelectItem| matches!(item, ast::SelectItem::Expr { expr, .. } if asks_for_start(expr));
        self.transaction.explicit
            && self.transaction.current.is_none()
            && query.as_select().is_some_and(|select| select.items.iter().any(asks))
    }

    async fn begin_query(
        &mut self,
        statement: &ast::Statement,
        sql: Option<&str>,
        context: &Statement,
    ) -> Result<RecordSet, SqlError> {
        self.run_by_newest_schema(context, |session, context| session.plan_watched(statement, sql, context))
            .await
    }

    /// Plans a query and begins to run it; again if a table changed between the plan and the time that it reads at.
    pub(super) async fn run_by_newest_schema(
        &mut self,
        context: &Statement,
        mut plan: impl FnMut(&mut Self, &Statement) -> Result<Planned, SqlError>,
    ) -> Result<RecordSet, SqlError> {
        let mut left = PLANS_MAX - 1;
        loop {
            let planned = match plan_and_lock(self, context, &mut plan).await {
                Ok(planned) => planned,
                Err(error) => return Err(on_heap(|| self.transaction.fail_statement(&self.env, error)).await),
            };
            let needs_present = planned.plan.traits.takes_locks || planned.plan.traits.calls_functions;
            if needs_present && self.env.statement.stale_read.take_if(|past| past.is_optional()).is_some() {
                continue;
            }
            if self.has_phases() {
                end_phase().await;
            }
            let was_open = self.transaction.current.is_some();
            let process = Arc::clone(&self.env.process);
            let running = on_heap(|| self.run_planned(&planned, context));
            // Stored functions are not dropped half-way: they notice a KILL themselves, and are undone.
            let rows = if planned.plan.traits.calls_functions {
                running.await
            } else {
                process.interrupt.interruptible(running).await.map_err(from_exec)?
            };
            match rows {
                // Not if it has ended a transaction of several statements.
                Err(error)
                    if error.remedy() == Remedy::RetryStatement
                        && left > 0
                        && self.transaction.for_host.is_none()
                        && (!was_open || self.transaction.current.is_some()) =>
                {
                    left -= 1;
                }
                result => return result,
            }
        }
    }

    /// SQL_CALC_FOUND_ROWS: the query without its LIMIT, of whose rows the client gets those that LIMIT names.
    async fn run_counted(&mut self, query: &ast::Query, context: &Statement) -> Result<RecordSet, SqlError> {
        // Such a statement has no limit unless it runs this way, so the plans under its key are those without LIMIT.
        let mut unlimited = query.clone();
        let limit = unlimited.limit.take();
        if self.env.vars.hot.select_limit != u64::MAX {
            // Without a LIMIT, `sql_select_limit` would apply.
            let count = ast::Expr::Literal(ast::Literal::UInt(u64::MAX));
            unlimited.limit = Some(ast::Limit { count, offset: None });
        }
        let unlimited = ast::Statement::Query(Box::new(unlimited));
        let mut rows = self
            .run_by_newest_schema(context, |session, context| session.plan_statement(&unlimited, context))
            .await?;
        if let Some(limit) = limit {
            let skip = limit.offset.as_ref().map_or(Ok(0), |offset| limit_number(offset, context))?;
            rows.show(skip, limit_number(&limit.count, context)?);
        } else {
            rows.show(0, self.env.vars.hot.select_limit);
        }
        Ok(rows)
    }

    /// The plan of a statement that reads or writes rows: one from the cache, or a new one.
    pub(super) fn plan_statement(
        &mut self,
        statement: &ast::Statement,
        context: &Statement,
    ) -> Result<Planned, SqlError> {
        self.plan_watched(statement, None, context)
    }

    /// The same; given its text, a top-level statement is also watched for plan regressions.
    pub(super) fn plan_watched(
        &mut self,
        statement: &ast::Statement,
        sql: Option<&str>,
        context: &Statement,
    ) -> Result<Planned, SqlError> {
        let _span = Span::start("sql.plan");
        let is_unlimited = self.env.is_unlimited();
        let input = PlanInput::new(self, &context.eval, &context.param_types);
        let mut chosen = match self.plans.plan(&input, statement, context.key.as_ref()) {
            Ok(chosen) => chosen,
            Err(error) => {
                if let Some(location) = crate::files::missing_file(&error) {
                    return Err(crate::files::want(&mut self.env, location));
                }
                // This spares all other statements the search for an AS OF TIMESTAMP.
                self.env.statement.wants_as_of = matches!(error, PlanError::ReadsPast);
                return Err(tidewater_checks::plan_error(self, statement, &error));
            }
        };
        self.env.observers.record_tables(&chosen.planned.plan.tables);
        // Rights may be gone since a plan was cached. Within a view, those of its definer count.
        if !is_unlimited || chosen.planned.plan.tables.iter().any(|table| table.through.is_some()) {
            tidewater_checks::check_access(self, &chosen.planned.plan)?;
        }
        let planning_time = chosen.planning_time;
        if let Some(sql) = sql
            && !chosen.planned.plan.traits.scanned_tables.is_empty()
            && !self.programs.is_running()
        {
            let execution = &self.env.statement.execution;
            if !execution.is_explain {
                self.env.statement.execution.watch =
                    self.plans.watch(&input, &mut chosen, statement, sql, execution.fingerprint);
            } else if self.plans.revert_explained(&input, &mut chosen, statement, sql)
                && execution.analysis.is_none()
            {
                let note = "This plan uses earlier statistics; see information_schema.plan_regressions";
                self.env.statement.warnings.push_note(ErrorCode::UnknownError.number(), note.to_owned());
            }
        }
        let mut planned = Planned::from(chosen);
        // The stores keep only recent changes, and a statement that writes does not wait for all earlier commits.
        if planned.schema.has_materialized_views()
            && self.env.statement.stale_read.is_none()
            && !self.env.statement.is_within_writer()
        {
            let input = PlanInput::new(self, &context.eval, &context.param_types);
            planned.on_view = self.plans.plan_on_view(&input, statement, context.key, &planned);
        }
        if self.env.process.meter.is_governed() {
            self.env.process.group.check_plan(planned.fingerprint)?;
        }
        // The plan of an INSERT holds all its values.
        let shown = Some(&planned.plan.root).filter(|root| !matches!(&***root, PhysicalPlan::Insert(_)));
        // EXPLAIN FOR CONNECTION must not show what EXPLAIN refuses.
        let is_hidden = planned.plan.tables.iter().any(|table| table.through.is_some())
            && tidewater_checks::check_explainable(&self.env.privileges(), &planned).is_err();
        *self.env.process.last_plan.lock() = shown.filter(|_| !is_hidden).cloned();
        let execution = &mut self.env.statement.execution;
        execution.plan = Some(Arc::clone(&planned.plan.root));
        execution.plan_fingerprint = planned.fingerprint;
        execution.plan_is_hidden = is_hidden;
        if !planned.plan.traits.scanned_tables.is_empty()
            && !execution.is_explain
            && scans_without_index(&planned.plan.root)
        {
            execution.status |= StatusFlags::NO_INDEX_USED;
        }
        execution.cost.plan_nanos += planning_time.as_nanos() as u64;
        if self.env.statement.is_metered {
            execution.operator_rows = (!planned.plan.traits.scanned_tables.is_empty()).then(Default::default);
        }
        Ok(planned)
    }

    /// Plans with the session's settings.
    pub(super) fn with_plan_context<T>(
        &self,
        schema: &InfoSchema,
        statement: &Statement,
        keep_parameters: bool,
        plan: impl FnOnce(&PlanContext<'_>) -> T,
    ) -> T {
        PlanInput::new(self, &statement.eval, &statement.param_types).with_context(schema, |mut cx| {
            cx.vars.keep_parameters = keep_parameters;
            plan(&cx)
        })
    }

    /// Runs a planned query. Locking reads run to their end here; all others stream.
    pub(super) async fn run_planned(
        &mut self,
        planned: &Planned,
        context: &Statement,
    ) -> Result<RecordSet, SqlError> {
        let plan = &*planned.plan;
        if plan.traits.takes_locks {
            self.transaction.refuse_writes_in_stale_read()?;
            let source = on_heap(|| dml::read_locking(self, planned, context)).await?;
            return Ok(RecordSet::new(Arc::clone(&planned.fields), source, Some(QueryEnd::new(&self.env))));
        }
        if self.env.db.locks.has_table_locks() {
            on_heap(|| self.transaction.enter_tables_of(&self.env, planned)).await?;
        }
        if plan.traits.calls_functions {
            let rows = on_heap(|| dml::read_calling(self, planned, context)).await?;
            return Ok(rows.ending(QueryEnd::new(&self.env)));
        }
        self.transaction.use_up_settings(&self.env, plan);
        // A lease covers timestamps, so even a read of one key takes one.
        let is_cached = context.uses_result_cache
            && self.env.db.shortcuts.has(Shortcut::TableCache)
            && tidewater_locks::cached_tables(planned).next().is_some();
        let snapshot = self
            .transaction
            .read_snapshot(&self.env, if is_cached { Reads::Rows } else { reads(plan) })
            .await?;
        self.transaction.check_schema(&self.env, planned, snapshot.ts()).await?;
        if self.transaction.current.is_none() && snapshot.ts() != Snapshot::LATEST {
            self.env.statement.execution.start_ts = snapshot.ts().into_inner();
        }
        let is_analyzed = self.env.statement.execution.analysis.is_some();
        let needs_operators =
            is_analyzed || plan.traits.may_wait || !self.env.db.shortcuts.has(Shortcut::KeyLookups);
        let Some(query) = KeyQuery::of(planned).filter(|_| !needs_operators) else {
            return on_heap(|| self.run_operators(planned, context, snapshot, is_cached)).await;
        };
        let open = self.transaction.current.as_ref().filter(|_| self.env.statement.stale_read.is_none());
        let written = open.map(|open| open.txn.buffer());
        let row = query.read(&context.eval, written, snapshot).await.map_err(from_exec)?;
        self.single_row(planned, Vec::from_iter(row))
    }

    /// The result of a lookup by a unique key.
    fn single_row(&self, planned: &Planned, chunks: Vec<Chunk>) -> Result<RecordSet, SqlError> {
        // A read without a timestamp may also have seen rows that committed with schema changes not yet loaded.
        let may_follow_commit = || {
            self.env.statement.execution.start_ts == 0
                && self.env.db.ddl().metadata_locks().has_owned_requests()
        };
        // It may have waited for a leader while others changed the table, and reads what is newest.
        if planned.plan.traits.reads_one_key
            && self.env.db.ddl().is_one_of_several()
            && self.env.statement.stale_read.is_none()
            && !self.transaction.is_active(&self.env)
            && (may_follow_commit() || !planned.fits(&self.env.db.schema()))
        {
            return Err(tidb_error(8028, SCHEMA_CHANGED));
        }
        let source = Source::Chunks(chunks.into());
        Ok(RecordSet::new(Arc::clone(&planned.fields), source, Some(QueryEnd::new(&self.env))))
    }

    /// Starts the operators of a query that takes no locks.
    async fn run_operators(
        &mut self,
        planned: &Planned,
        context: &Statement,
        snapshot: Snapshot,
        is_cached: bool,
    ) -> Result<RecordSet, SqlError> {
        let (plan, single_key) = (&*planned.plan, planned.plan.traits.reads_one_key);
        let mut skipped = None;
        let (plan, mut operator) = if let Some(view) = &planned.on_view
            && let Some(operator) = on_heap(|| view_rewrite::build(self, planned, view, context, &snapshot))
                .await
                .map_err(from_exec)?
        {
            (&*view.plan, operator)
        } else {
            let cached = if is_cached {
                self.env.db.locks.cached_tables().reads(&self.env.db.services, planned, snapshot.ts())
            } else {
                None
            };
            let mut builder = self.builder(plan, snapshot, &planned.schema, context);
            builder.leaves.read.cached = cached;
            skipped = builder.count_skipped(&plan.root);
            (plan, builder.build(&plan.root).map_err(from_exec)?)
        };
        // A single row gains nothing from streaming.
        if single_key && (!plan.traits.may_wait || self.env.db.ddl().is_one_of_several()) {
            let chunks = tidewater_executor::collect(&mut *operator).await.map_err(from_exec)?;
            return self.single_row(planned, chunks);
        }
        // One row that waits may take for ever, and the connection's task has to see whether its client is there.
        let heavy = !single_key && (plan.traits.rows_max > INLINE_ROWS_MAX || plan.traits.may_wait);
        let source = match (&self.env.db.options.compute, heavy) {
            (Some(compute), true) => {
                let start = match plan.traits.may_wait {
                    true => Start::Waiting,
                    // What a range of parameters holds was a guess, and mostly it is so little that one turn will do.
                    false if plan.cacheable && !context.eval.params.is_empty() => Start::AfterOneTurn,
                    false => Start::Computing,
                };
                Source::Task(Producer::start(operator, compute, start, Arc::clone(&self.env.process)).await)
            }
            _ => {
                operator.open().await.map_err(from_exec)?;
                Source::Inline(operator)
            }
        };
        let mut end = QueryEnd::new(&self.env);
        end.skipped = skipped;
        Ok(RecordSet::new(Arc::clone(&planned.fields), source, Some(end)))
    }

    /// The builder of a statement's operators.
    pub(super) fn builder(
        &self,
        plan: &Plan,
        snapshot: Snapshot,
        schema: &Arc<InfoSchema>,
        context: &Statement,
    ) -> Builder {
        let mut builder = self.builder_with(
            plan,
            snapshot,
            schema,
            &context.eval,
            context.uses_result_cache,
            Hooks::default(),
        );
        builder.leaves.may_read_ahead = self.env.db.shortcuts.has(Shortcut::ReadAhead);
        builder
    }

    pub(super) fn builder_with(
        &self,
        plan: &Plan,
        snapshot: Snapshot,
        schema: &Arc<InfoSchema>,
        eval: &EvalContext,
        uses_result_cache: bool,
        hooks: Hooks,
    ) -> Builder {
        let mut exec = self.env.exec_context_in_memory(eval.clone());
        if !plan.traits.reads_one_key {
            exec.spill = self.env.db.spill_store();
        }
        let snapshot =
            if self.env.vars.hot.columnar_fallback { snapshot } else { snapshot.without_columnar_fallback() };
        let mut read = ReadContext::new(exec, self.env.db.client().clone(), snapshot);
        read.protocol = self.env.db.options.protocol;
        read.result_cache = (uses_result_cache && !plan.traits.scanned_tables.is_empty())
            .then(|| Arc::clone(&self.env.db.results));
        read.scan_concurrency = self.env.vars.hot.scan_concurrency;
        read.lookup_concurrency = self.env.vars.hot.lookup_concurrency.unwrap_or(read.lookup_concurrency);
        read.lookup_batch_rows = self.env.vars.hot.lookup_batch_rows;
        let Hooks { locks, lock_points, calls, .. } = hooks;
        read.lock_points = lock_points;
        read.dirty = self.transaction.own_rows(&self.env, &plan.traits.stored_tables);
        // An optimistic autocommit statement does not lock while it reads.
        if self
            .transaction
            .current
            .as_ref()
            .is_some_and(|open| open.is_pessimistic() || self.transaction.locks_reads(&self.env))
        {
            let locker: Arc<LockList> = Arc::clone(&locks);
            read.locker = Some(locker);
        }
        let virtual_rows = plan.traits.reads_virtual_tables.then(|| {
            let (cx, schema) =
                (self.env.context_with(eval.clone()), self.transaction.temporary.below(Arc::clone(schema)));
            VirtualRows::Registered(Arc::new(tidewater_sysviews::Source::new(
                &self.env.db.views,
                &cx,
                schema,
            )))
        });
        // Workers read ahead, which would reorder the calls.
        let workers = if plan.traits.calls_functions { Workers::ONE } else { self.env.workers() };
        let files = crate::files::StatementFiles::of(&self.env);
        let vector_search_width = self.env.vars.hot.vector_search_width;
        let lookup_join_concurrency = self.env.vars.hot.lookup_join_concurrency;
        let mut builder = Builder::new(
            StatementLeaves {
                read,
                virtual_rows,
                files: files.cloned().map(Arc::new),
                locks,
                calls,
                vector_search_width,
                lookup_join_concurrency,
                mpp: None,
                may_read_ahead: false,
            },
            workers,
        );
        builder.keep_scan_order();
        builder.projection_workers_max = self.env.vars.hot.projection_concurrency.unwrap_or(usize::MAX);
        if self.env.db.shortcuts.has(Shortcut::SubqueryCache) {
            builder.apply_cache_bytes = self.env.vars.hot.apply_cache_bytes;
        }
        let execution = &self.env.statement.execution;
        if execution.plan.as_ref().is_some_and(|own| Arc::ptr_eq(own, &plan.root)) {
            builder.leaves.read.work = execution.watch.as_ref().map(|watch| watch.work());
            if let Some(analysis) = &execution.analysis {
                builder.stats = Some(Arc::clone(&analysis.operators));
                builder.leaves.read.cop_stats = Some(analysis.stores.clone());
            } else if let Some(rows) = &execution.operator_rows {
                builder.count_rows(rows.clone());
                builder.leaves.read.cop_stats = Some(CopStats::counting(rows.clone()));
            }
        }
        if plan.traits.scanned_tables.iter().any(|table| schema.columnar_replica(*table).is_some()) {
            let mut mpp = MppStatement::new(&self.env.db.services.mpp, workers);
            (mpp.connection_id, mpp.user) = (self.env.process.id, self.env.options.user.clone());
            (mpp.stats, mpp.store_fail_ttl) = (builder.stats.clone(), self.env.vars.hot.store_fail_ttl);
            builder.leaves.mpp = Some(Arc::new(mpp));
            if let Some(analysis) = execution.analysis.as_ref().filter(|_| builder.stats.is_some()) {
                analysis.mpp.lock().clone_from(&builder.leaves.mpp);
            }
        }
        builder
    }

    /// DO.
    pub(super) async fn run_do(&mut self, exprs: &[ast::Expr]) -> Result<(), SqlError> {
        self.transaction.begin_calls(&self.env);
        let result = async {
            for expr in exprs {
                self.evaluate(expr, None).await?;
            }
            self.env.process.found_rows.store(1, Ordering::Relaxed);
            Ok(())
        };
        let result = result.await;
        self.transaction.end_calls(&self.env, result).await
    }

    /// The value of an expression, as `SELECT expr` gives it.
    pub(super) async fn evaluate(
        &mut self,
        expr: &ast::Expr,
        key: Option<StatementKey>,
    ) -> Result<(Datum, FieldType), SqlError> {
        // A constant is what it is, also where the time that was asked for is gone.
        if !matches!(expr, ast::Expr::Literal(_)) {
            self.transaction.choose_stale_read(&mut self.env).await?;
        }
        let arguments = Arguments { values: self.env.statement.arguments.clone(), key };
        let (Parameter { value, field_type }, _) =
            self.value_of(&tidewater_parser::internal::select_into(expr.clone()), arguments).await?;
        Ok((value, field_type))
    }

    /// The one value of `SELECT expr`, and its formula if it needed no operators.
    pub(super) async fn value_of(
        &mut self,
        statement: &ast::Statement,
        arguments: Arguments,
    ) -> Result<(Parameter, Option<Formula>), SqlError> {
        let outer = self.env.statement.caller;
        self.env.statement.set_caller(Caller::Other);
        let found_rows = self.env.process.found_rows.load(Ordering::Relaxed);
        let value = self.compute_value(statement, arguments).await;
        self.env.process.found_rows.store(found_rows, Ordering::Relaxed);
        self.env.statement.caller = outer;
        value
    }

    async fn compute_value(
        &mut self,
        statement: &ast::Statement,
        arguments: Arguments,
    ) -> Result<(Parameter, Option<Formula>), SqlError> {
        if self.must_open_for(statement) {
            on_heap(|| self.transaction.open(&self.env)).await?;
        }
        let context = self.env.statement_with(&self.transaction, arguments);
        // The condition of a loop must see the current files.
        self.env.statement.execution.files.take_if(|files| files.output.is_none());
        let mut planned = self.plan_expression(statement, &context);
        while planned.is_err() && on_heap(|| examine_wanted(&mut self.env, &self.transaction)).await? {
            planned = self.plan_expression(statement, &context);
        }
        let planned = planned?;
        if Formula::expr_of(&planned).is_some() {
            let formula = Formula::new(planned, context);
            return Ok((formula.value()?, Some(formula)));
        }
        let field_type =
            planned.fields.first().map_or_else(FieldType::null, |field| field.field_type.clone());
        let (mut stored_type, mut first) = (FieldType::null(), Some(planned));
        let plan = |session: &mut Self, context: &Statement| {
            let planned = first.take().map_or_else(|| session.plan_expression(statement, context), Ok)?;
            stored_type = planned.plan.root.field_types()[0].clone();
            Ok(planned)
        };
        let mut rows = Box::pin(self.run_by_newest_schema(&context, plan)).await?;
        let value = Parameter {
            value: rows.next().await?.map_or(Datum::Null, |chunk| chunk.datum(0, 0, &stored_type)),
            field_type: rows.fields().first().map_or(field_type, |field| field.field_type.clone()),
        };
        Ok((value, None))
    }

    fn plan_expression(&mut self, query: &ast::Statement, context: &Statement) -> Result<Planned, SqlError> {
        self.env.statement.plans_locking_expression =
            self.env.statement.caller.locks_reads(self.transaction.isolation(&self.env))
                || self.programs.locks_table_of(query);
        let planned = self.plan_statement(query, context);
        self.env.statement.plans_locking_expression = false;
        planned
    }

    async fn select_into(
        &mut self,
        mut rows: RecordSet,
        targets: Vec<Target>,
    ) -> Result<StatementResult, SqlError> {
        if targets.len() != rows.fields().len() {
            return Err(sql_error(
                ErrorCode::WrongNumberOfColumnsInSelect,
                "The used SELECT statements have a different number of columns",
            ));
        }
        let fields = Arc::clone(rows.fields());
        let mut found = 0;
        while let Some(chunk) = rows.next().await? {
            // As in MySQL, the first row is assigned even if a second one makes the statement fail.
            if found == 0 && chunk.num_rows() > 0 {
                self.program_state().assign_row(targets.iter().cloned(), &chunk, &fields)?;
            }
            found += chunk.num_rows();
            if found > 1 {
                return Err(sql_error(ErrorCode::TooManyRows, "Result consisted of more than one row"));
            }
        }
        let mut ok = self.env.ok();
        ok.affected_rows = found as u64;
        if found == 0 {
            self.env.statement.warnings.push(tidewater_types::Warning {
                level: tidewater_types::WarningLevel::Warning,
                code: ErrorCode::SpFetchNoData.number(),
                message: "No data - zero rows fetched, selected, or processed".to_owned(),
            });
        }
        Ok(StatementResult::Ok(ok))
    }
}

fn asks_for_start(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::SystemVariable(variable) => variable.name.eq_ignore_ascii_case("tidb_current_ts"),
        _ => tidewater_types::deeper(|| expr.children().into_iter().any(asks_for_start)),
    }
}

/// Whether FOUND_ROWS() is to tell how many rows there were without LIMIT.
fn counts_found_rows(query: &ast::Query, select_limit: u64) -> bool {
    (query.limit.is_some() || select_limit != u64::MAX)
        && first_select(query).is_some_and(|select| select.modifiers.sql_calc_found_rows)
}

/// The SELECT whose modifiers apply to a whole set operation.
fn first_select(query: &ast::Query) -> Option<&ast::Select> {
    let mut body = &query.body;
    loop {
        body = match body {
            ast::QueryBody::Select(select) => return Some(select),
            ast::QueryBody::SetOperation(operation) => &operation.first,
            ast::QueryBody::Query(inner) => &inner.body,
            ast::QueryBody::Values(_) | ast::QueryBody::Table(_) => return None,
        };
    }
}

/// A number of LIMIT.
fn limit_number(expr: &ast::Expr, context: &Statement) -> Result<u64, SqlError> {
    let number = match expr {
        ast::Expr::Literal(ast::Literal::Int(value)) => u64::try_from(*value).ok(),
        ast::Expr::Literal(ast::Literal::UInt(value)) => Some(*value),
        ast::Expr::Parameter(index) => match context.eval.params.get(*index) {
            Some(Datum::Int(value)) => u64::try_from(*value).ok(),
            Some(Datum::UInt(value)) => Some(*value),
            Some(Datum::Null) => Some(0),
            Some(Datum::Bytes(text)) => String::from_utf8_lossy(text).trim().parse().ok(),
            _ => None,
        },
        _ => None,
    };
    number.ok_or_else(|| sql_error(ErrorCode::WrongArguments, "Incorrect arguments to LIMIT"))
}
