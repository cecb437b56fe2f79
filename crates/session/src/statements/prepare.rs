//! Prepared statements: in the protocol and in SQL; the plans they keep.

use std::sync::Arc;

use tidewater_checks::planned_parts;
use tidewater_parser::ast::{self, PrepareSource, Statement};
use tidewater_parser::{parse_one, parse_stored_program};
use tidewater_planner as planner;
use tidewater_statement::WarningList;
use tidewater_tuning::StatementKey;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, TypeFlags};

use crate::context::Arguments;
use crate::dispatch::from_parse;
use crate::error::{from_plan, sql_error};
use crate::prepared::{Parameter, Prepared, PreparedInfo};
use crate::query::result_fields;
use crate::result::{OkResult, ResultField, StatementResult};
use crate::session::Session;

/// Most `?` of a statement.
const PARAMETERS_MAX: usize = 65_535;

impl Session {
    /// Prepares one statement.
    pub async fn prepare(&mut self, sql: &str) -> Result<PreparedInfo, SqlError> {
        self.env.statement.warnings = WarningList::default();
        self.begin_command();
        self.prepare_text(sql)
    }

    fn prepare_text(&mut self, sql: &str) -> Result<PreparedInfo, SqlError> {
        let options = self.env.parser_options();
        let parsed = match parse_one(sql, &options) {
            Err(_) if !self.env.is_strict() => parse_stored_program(sql, &options),
            parsed => parsed,
        };
        let parsed = parsed.map_err(|error| from_parse(&error))?;
        if parsed.parameters > PARAMETERS_MAX {
            return Err(sql_error(
                ErrorCode::PsManyParam,
                "Prepared statement contains too many placeholders",
            ));
        }
        if matches!(
            parsed.statement,
            Statement::Prepare(_) | Statement::Execute(_) | Statement::Deallocate(_)
        ) {
            return Err(sql_error(
                ErrorCode::UnsupportedPs,
                "This command is not supported in the prepared statement protocol yet",
            ));
        }
        let columns = self.columns_of(&parsed.statement, parsed.parameters)?;
        let id = self.prepared.add(Prepared {
            text: sql.into(),
            statement: Arc::new(parsed.statement),
            parameters: parsed.parameters,
            database: self.env.current_db.clone(),
        });
        let mut unknown = FieldType::binary_string();
        unknown.length = 0;
        unknown.flags = TypeFlags::BINARY;
        let params = (0..parsed.parameters).map(|_| ResultField::computed("?", unknown.clone())).collect();
        Ok(PreparedInfo { id, params, columns, warnings: self.env.statement.warnings.count() })
    }

    /// The result's columns before any parameter has a value.
    fn columns_of(
        &mut self,
        statement: &Statement,
        parameters: usize,
    ) -> Result<Arc<[ResultField]>, SqlError> {
        let unbound = (0..parameters)
            .map(|_| Parameter { value: Datum::Null, field_type: FieldType::null() })
            .collect();
        let mut context = self.env.statement(&self.transaction, unbound);
        // Types they have, but no values: LIMIT ? is a number yet to come.
        context.eval.params = Arc::from([]);
        let schema = self.transaction.schema(&self.env);
        if let Statement::Query(_) = statement {
            // A time of AS OF TIMESTAMP is chosen when the statement runs.
            let shape = |cx: &planner::PlanContext<'_>| {
                let vars = planner::PlannerVars { reads_past: true, ..cx.vars.clone() };
                planner::plan(statement, &planner::PlanContext { vars, ..*cx })
            };
            let plan =
                self.with_plan_context(&schema, &context, true, shape).map_err(|error| from_plan(&error))?;
            tidewater_checks::check_access(self, &plan)?;
            return Ok(result_fields(&plan));
        }
        if matches!(statement, Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_)) {
            context.eval.in_dml = true;
            let plan = self
                .with_plan_context(&schema, &context, true, |cx| planner::plan(statement, cx))
                .map_err(|error| from_plan(&error))?;
            tidewater_checks::check_access(self, &plan)?;
        }
        Ok(Arc::from([]))
    }

    /// Runs a prepared statement.
    pub async fn execute_prepared(
        &mut self,
        id: u32,
        params: Vec<Parameter>,
    ) -> Result<StatementResult, SqlError> {
        self.begin_command();
        let (prepared, arguments) = self.bind_prepared(id, params)?;
        self.run_prepared(&prepared, arguments).await
    }

    pub(crate) async fn run_prepared(
        &mut self,
        prepared: &Prepared,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        self.prepared.outer_database = prepared.enter_database(&mut self.env.current_db);
        let result = self.run_statement(&prepared.statement, &prepared.text, arguments).await;
        std::mem::take(&mut self.prepared.outer_database).restore(&mut self.env.current_db);
        result
    }

    /// A prepared statement, and what to run it with.
    fn bind_prepared(&self, id: u32, params: Vec<Parameter>) -> Result<(Prepared, Arguments), SqlError> {
        let Some(prepared) = self.prepared.by_id(id) else { return Err(unknown_handler(&id.to_string())) };
        if prepared.parameters != params.len() {
            return Err(sql_error(ErrorCode::WrongArguments, "Incorrect arguments to mysqld_stmt_execute"));
        }
        Ok((prepared.clone(), Arguments { values: params, key: Some(StatementKey::Prepared(id)) }))
    }

    pub(crate) fn run_prepare(&mut self, prepare: &ast::Prepare) -> Result<OkResult, SqlError> {
        let text = match &prepare.source {
            PrepareSource::Text(text) => text.clone(),
            PrepareSource::Variable(name) => {
                let value = self.env.user_vars.lock().get(&name.to_lowercase()).cloned();
                match value {
                    Some((value, field_type)) => tidewater_table::datum_text(&value, &field_type),
                    None => "NULL".to_owned(),
                }
            }
        };
        // Even if the new text is invalid, EXECUTE must not run the earlier one.
        if let Some(earlier) = self.prepared.named(&prepare.name) {
            self.close_prepared(earlier);
        }
        let info = self.prepare_text(&text)?;
        self.check_named(info.id).inspect_err(|_| self.close_prepared(info.id))?;
        self.prepared.name(&prepare.name, info.id);
        Ok(self.env.ok())
    }

    /// Applies the rules of PREPARE, and resolves the queries inside statements such as SET and CREATE VIEW.
    fn check_named(&mut self, id: u32) -> Result<(), SqlError> {
        let Some(prepared) = self.prepared.by_id(id).filter(|_| self.env.is_strict()) else {
            return Ok(());
        };
        tidewater_checks::check_preparable(&prepared.statement)?;
        if let Statement::Call(call) = &*prepared.statement {
            crate::programs::called_procedure(&self.env, call)?;
        }
        if prepared.statement.is_plannable() {
            return Ok(());
        }
        let (parts, parameters) = (planned_parts(&prepared.statement), prepared.parameters);
        parts.iter().try_for_each(|part| self.columns_of(part, parameters).map(drop))
    }

    /// The statement that an EXECUTE names, and its arguments.
    pub(crate) fn named_statement(&self, execute: &ast::Execute) -> Result<(Prepared, Arguments), SqlError> {
        let id = self.prepared.named(&execute.name).ok_or_else(|| unknown_handler(&execute.name))?;
        let params: Vec<Parameter> = {
            let vars = self.env.user_vars.lock();
            execute
                .using
                .iter()
                .map(|name| match vars.get(&name.to_lowercase()) {
                    Some((value, field_type)) => {
                        Parameter { value: value.clone(), field_type: field_type.clone() }
                    }
                    None => Parameter { value: Datum::Null, field_type: FieldType::null() },
                })
                .collect()
        };
        if self.prepared_param_count(id) != Some(params.len()) {
            return Err(sql_error(ErrorCode::WrongArguments, "Incorrect arguments to EXECUTE"));
        }
        let (mut prepared, arguments) = self.bind_prepared(id, params)?;
        prepared.pass_variables(&execute.using);
        Ok((prepared, arguments))
    }

    pub(crate) fn run_deallocate(&mut self, name: &str) -> Result<OkResult, SqlError> {
        let id = self.prepared.named(name).ok_or_else(|| unknown_handler(name))?;
        self.close_prepared(id);
        Ok(self.env.ok())
    }
}

fn unknown_handler(name: &str) -> SqlError {
    sql_error(
        ErrorCode::UnknownStmtHandler,
        format!("Unknown prepared statement handler ({name}) given to EXECUTE"),
    )
}
