//! Prepared statements: in the protocol and in SQL; the plans they keep.

use std::sync::Arc;

use tidewater_checks::planned_parts;
use tidewater_parser::ast::{self, Command, PrepareSource, Statement};
use tidewater_parser::{fingerprint, parse_stored_program};
use tidewater_planner as planner;
use tidewater_statement::WarningList;
use tidewater_tuning::{PlanInput, Template};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, TypeFlags};

use crate::error::{from_plan, sql_error};
use crate::planned::result_fields;
use crate::prepared::{Parameter, Prepared, PreparedInfo, unknown_handler};
use crate::result::{OkResult, ResultField};
use crate::session::Session;

/// Most `?` of a statement.
const PARAMETERS_MAX: usize = 65_535;

impl Session {
    /// Prepares one statement.
    pub async fn prepare(&mut self, sql: &str) -> Result<PreparedInfo, SqlError> {
        self.env.statement.warnings = WarningList::default();
        self.begin_command().await;
        self.with_current_names(|session| session.prepare_text(sql)).await
    }

    fn prepare_text(&mut self, sql: &str) -> Result<PreparedInfo, SqlError> {
        let options = self.env.parser_options();
        let parsed = match self.plans.prepare(sql, options.sql_mode) {
            Err(_) if !self.env.is_strict() => parse_stored_program(sql, &options).map(|parsed| {
                let command = Command::Statement(parsed.statement);
                self.plans.private_template(command, parsed.parameters, fingerprint(sql, options.sql_mode))
            }),
            parsed => parsed,
        };
        let Template { id: template, command, parameters, fingerprint, .. } =
            parsed.map_err(|error| error.to_sql_error())?;
        if parameters > PARAMETERS_MAX {
            return Err(sql_error(
                ErrorCode::PsManyParam,
                "Prepared statement contains too many placeholders",
            ));
        }
        if matches!(
            *command,
            Command::Statement(Statement::Prepare(_) | Statement::Execute(_) | Statement::Deallocate(_))
        ) {
            return Err(sql_error(
                ErrorCode::UnsupportedPs,
                "This command is not supported in the prepared statement protocol yet",
            ));
        }
        let columns = match &*command {
            Command::Statement(statement) => self.columns_of(statement, parameters, Some(template))?,
            _ => Arc::from([]),
        };
        let prepared = Prepared {
            text: sql.into(),
            template,
            command,
            fingerprint,
            parameters,
            database: self.env.current_db.clone(),
            literals: self.env.literal_encoding(),
        };
        let memory = self.env.process.holdings.retain(prepared.bytes())?;
        let id = self.prepared.add(prepared, memory);
        self.recorder().inspect(|recorder| recorder.set_prepared_statements(self.prepared.count()));
        let mut unknown = FieldType::binary_string();
        unknown.length = 0;
        unknown.flags = TypeFlags::BINARY;
        let params = (0..parameters).map(|_| ResultField::computed("?", unknown.clone())).collect();
        Ok(PreparedInfo { id, params, columns, warnings: self.env.statement.warnings.count() })
    }

    /// The result's columns before any parameter has a value.
    fn columns_of(
        &mut self,
        statement: &Statement,
        parameters: usize,
        template: Option<u64>,
    ) -> Result<Arc<[ResultField]>, SqlError> {
        if !statement.is_plannable() {
            return Ok(Arc::from([]));
        }
        let unbound = (0..parameters)
            .map(|_| Parameter { value: Datum::Null, field_type: FieldType::null() })
            .collect();
        let mut context = self.env.statement(&self.transaction, unbound);
        // Types they have, but no values: LIMIT ? is a number yet to come.
        context.eval.params = Arc::from([]);
        let is_query = matches!(statement, Statement::Query(_));
        context.eval.in_dml = !is_query;
        let input = PlanInput::new(self, &context.eval, &context.param_types);
        if let Some(cached) = template.and_then(|template| self.plans.describe(&input, template, statement)) {
            tidewater_checks::check_access(self, &cached.planned.plan)?;
            return Ok(cached.attachment);
        }
        let plan = input.with_context(&self.transaction.schema(&self.env), |mut cx| {
            cx.vars.keep_parameters = true;
            // A time of AS OF TIMESTAMP is chosen when the statement runs.
            cx.vars.reads_past |= is_query;
            planner::plan(statement, &cx)
        });
        // A file has the columns that it has when the statement runs.
        if plan.as_ref().is_err_and(|error| crate::files::missing_file(error).is_some()) {
            return Ok(Arc::from([]));
        }
        let plan = plan.map_err(|error| from_plan(&error))?;
        tidewater_checks::check_access(self, &plan)?;
        Ok(result_fields(&plan))
    }

    pub(super) fn run_prepare(&mut self, prepare: &ast::Prepare) -> Result<OkResult, SqlError> {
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
        let Command::Statement(statement) = &*prepared.command else { return Ok(()) };
        tidewater_checks::check_preparable(self, statement)?;
        if let Statement::Call(call) = statement {
            crate::programs::called_procedure(&self.env, call)?;
        }
        if statement.is_plannable() {
            return Ok(());
        }
        let (parts, parameters) = (planned_parts(statement), prepared.parameters);
        parts.iter().try_for_each(|part| self.columns_of(part, parameters, None).map(drop))
    }

    pub(super) fn run_deallocate(&mut self, name: &str) -> Result<OkResult, SqlError> {
        let id = self.prepared.named(name).ok_or_else(|| unknown_handler(name, "DEALLOCATE PREPARE"))?;
        self.close_prepared(id);
        Ok(self.env.ok())
    }
}
