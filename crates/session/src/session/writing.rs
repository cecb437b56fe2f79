//! What statements that write or lock may ask of their session.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_checks::internal::check_safe_update;
use tidewater_checks::{check_access, check_within, check_writable, view_definer};
use tidewater_codec::TableId;
use tidewater_expr::{Expr, SequenceCall};
use tidewater_parser::ast;
use tidewater_planner::{self as planner, TableSource};
use tidewater_rows::{Call, DmlError, Hooks, Host, Operators, WriteContext, WriteSession, WriteTransaction};
use tidewater_statement::{Interrupt, Planned};
use tidewater_sysvars::SessionVariables;
use tidewater_table::{AutoId, AutoIdKind};
use tidewater_tuning::PlanInput;
use tidewater_txn::Snapshot;
use tidewater_types::{Datum, FieldType, SqlError, on_heap};

use super::Session;
use crate::context::Statement;
use crate::dml::DmlSession;
use crate::error::{from_plan, no_such_table, unknown_database};
use crate::{planned, programs};

impl DmlSession for Session {
    fn plan_checked(
        &mut self,
        statement: &ast::Statement,
        context: &Statement,
    ) -> Result<planned::Planned, SqlError> {
        let text = self.env.statement.execution.text.clone();
        let planned = self.plan_watched(statement, text.as_deref(), context)?;
        if self.env.vars.hot.safe_updates && !self.env.internal {
            self.with_plan_context(&planned.schema, context, false, |cx| check_safe_update(statement, cx))?;
        }
        Ok(planned)
    }

    fn has_phases(&self) -> bool {
        // Others may be waiting for the locks of a pessimistic transaction, and a program reuses its own code.
        !self.programs.is_running()
            && !self.transaction.current.as_ref().is_some_and(|open| open.txn.is_pessimistic())
    }

    fn plan_generic(
        &self,
        statement: &ast::Statement,
        context: &Statement,
    ) -> Result<planned::Planned, SqlError> {
        let schema = self.transaction.schema(&self.env);
        let plan = self
            .with_plan_context(&schema, context, true, |cx| planner::plan(statement, cx))
            .map_err(|error| from_plan(&error))?;
        self.env.observers.record_tables(&plan.tables);
        check_access(self, &plan)?;
        Ok(self.env.db.plans.adopt(plan, schema).into())
    }
}

impl WriteSession for Session {
    fn transaction(&mut self) -> Option<&mut WriteTransaction> {
        self.transaction.current.as_mut().map(|open| &mut ***open)
    }

    fn vars(&self) -> &SessionVariables {
        &self.env.vars
    }

    fn interrupt(&self) -> &Interrupt {
        &self.env.process.interrupt
    }

    fn shared_schema(&self) -> Arc<InfoSchema> {
        self.transaction.temporary.below(self.transaction.schema(&self.env))
    }

    fn check_definitions(&self, planned: &Planned) -> Result<(), DmlError> {
        self.transaction.check_definitions(&self.env, planned)
    }

    fn check_unused(&self, table: &TableInfo) -> Result<(), SqlError> {
        self.programs.check_unused(table)
    }

    fn note_conflict(&mut self) {
        self.env.statement.execution.cost.retries += 1;
        self.transaction.contention.note_conflict();
    }

    fn undo_calls(&mut self) {
        self.restore_before_calls();
    }

    fn set_insert_id(&mut self, value: u64) {
        self.save_before_call();
        self.env.vars.set_known("insert_id", &value.to_string());
    }

    fn counter_of(&self, table: &TableSource, kind: AutoIdKind) -> Result<Arc<AutoId>, SqlError> {
        let schema = self.transaction.schema(&self.env);
        let database = schema.database(&table.database).ok_or_else(|| unknown_database(&table.database))?;
        Ok(self.transaction.counter(&self.env, database.id, &table.info, kind))
    }

    fn operators(
        &self,
        planned: &Planned,
        context: &WriteContext<'_>,
        snapshot: Snapshot,
        hooks: Hooks,
    ) -> Box<dyn Operators> {
        Box::new(self.builder_with(
            &planned.plan,
            snapshot,
            &planned.schema,
            context.eval,
            context.uses_result_cache,
            hooks,
        ))
    }

    fn plan_view_check(
        &self,
        condition: &Expr,
        context: &WriteContext<'_>,
    ) -> Result<Option<(Planned, u64)>, SqlError> {
        let schema = self.transaction.schema(&self.env);
        let input = PlanInput::new(self, context.eval, context.param_types);
        let query = input.with_context(&schema, |cx| planner::view_check(condition, &cx));
        Ok(query
            .map_err(|error| from_plan(&error))?
            .map(|query| (Planned::new(query.plan, schema), query.row)))
    }

    fn plan_view_filter(
        &self,
        view: TableId,
        context: &WriteContext<'_>,
    ) -> Result<(Planned, u64), SqlError> {
        let schema = self.transaction.schema(&self.env);
        let input = PlanInput::new(self, context.eval, context.param_types);
        let query = input.with_context(&schema, |cx| planner::internal::view_filter(view, &cx));
        let query = query.map_err(|error| from_plan(&error))?;
        Ok((Planned::new(query.plan, schema), query.row))
    }

    fn run_triggers<'a>(
        &'a mut self,
        table: &'a TableInfo,
        firing: &'a str,
        old: &'a [Datum],
        new: &'a mut [Datum],
    ) -> BoxFuture<'a, Result<Vec<usize>, DmlError>> {
        self.save_before_call();
        on_heap(|| programs::run_triggers(self, table, firing, old, new))
    }

    fn call_function<'a>(
        &'a mut self,
        call: Call,
        host: Host,
        used: &'a [TableId],
    ) -> BoxFuture<'a, Result<Datum, DmlError>> {
        if host == Host::Writer {
            self.save_before_call();
        }
        Box::pin(async move {
            let info = programs::called_function(&self.transaction.schema(&self.env), &call)?;
            let (database, view) = (&call.function.database, call.function.through.map(TableId));
            check_within(self, view, |privileges| {
                privileges.check_routine(database, &info, Rights::EXECUTE)
            })?;
            let invoker = view.map(|view| view_definer(self, view)).transpose()?;
            programs::run_function(self, &info, call, invoker, host, used).await
        })
    }

    fn call_sequence<'a>(
        &'a mut self,
        name: (&'a str, &'a str),
        call: SequenceCall,
        arguments: &'a [(Datum, FieldType)],
        view: Option<TableId>,
    ) -> BoxFuture<'a, Result<Datum, SqlError>> {
        self.save_before_call();
        Box::pin(async move {
            let (schema, (database, table)) = (self.env.db.schema(), name);
            let found = schema.table(database, table).and_then(|table| {
                let (sequences, info) = (&self.env.db.services.sequences, table.sequence.as_ref()?);
                // Another node may have altered it, moved it, and altered it back.
                let version = self.env.db.ddl().is_one_of_several().then_some(table.update_ts);
                Some((sequences.get_version(table.id, info, version), (table.id, info)))
            });
            let (sequence, found) = found.ok_or_else(|| no_such_table(database, table))?;
            let writes = matches!(call, SequenceCall::Next | SequenceCall::Set);
            let (right, verb) = if writes { (Rights::INSERT, "INSERT") } else { (Rights::SELECT, "SELECT") };
            check_within(self, view, |privileges| privileges.check_table(database, table, right, verb))?;
            if writes {
                check_writable(self)?;
            }
            self.sequence_values.call(&sequence, name, found, call, arguments).await
        })
    }
}
