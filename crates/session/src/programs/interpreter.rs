//! Runs the instructions of a body.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::ProgramKind;
use tidewater_codec::TableId;
use tidewater_executor::RunWriter;
use tidewater_parser::ast::{self, Instruction, Statement, Target};
use tidewater_types::{Datum, ErrorCode, SqlError};

use super::Compiled;
use super::frame::Invocation;
use crate::context::Arguments;
use crate::dispatch::{from_parse, keeps_diagnostics};
use crate::dml::DmlError;
use crate::error::{from_exec, unsupported};
use crate::plan_cache::StatementKey;
use crate::prepared::Parameter;
use crate::result::{RecordSet, Source, StatementResult};
use crate::session::Session;
use crate::stack::on_growing_stack;
use tidewater_statement::WarningList;

/// After so many instructions the connection's task looks whether its client is still there.
const STEPS_PER_TURN: u64 = 256;

/// Most result sets of one CALL, which are kept until it ends.
const RESULTS_MAX: usize = 65_536;

/// How a program ended.
pub(super) struct Finished {
    pub(super) variables: Vec<Parameter>,
    /// What a function returned.
    pub(super) value: Datum,
}

enum Flow {
    Next,
    Jump(usize),
    Return(Datum),
}

/// Where a CONTINUE handler resumes if the instruction at `address` fails.
fn statement_end(body: &ast::ProgramBody, address: usize) -> usize {
    let is_case_operand =
        |variable: &usize| matches!(body.variables[*variable], ast::ProgramVariable::Operand);
    match &body.code[address] {
        Instruction::JumpUnless { end, .. } => *end,
        // The test of the first WHEN follows.
        Instruction::Assign(variables, _) if variables.iter().any(is_case_operand) => {
            statement_end(body, address + 1)
        }
        _ => address + 1,
    }
}

impl Session {
    pub(super) fn run_program(
        &mut self,
        invocation: Invocation,
    ) -> BoxFuture<'_, Result<Finished, SqlError>> {
        on_growing_stack(Box::pin(async move {
            let program = Arc::clone(&invocation.program);
            self.enter_program(invocation)?;
            let value = self.run_code(&program).await;
            Ok(Finished { variables: self.leave_program(), value: value? })
        }))
    }

    /// Runs a function or trigger. It leaves the host's warnings and counters alone, and must not change `used` tables.
    pub(super) async fn run_hosted(
        &mut self,
        invocation: Invocation,
        used: &[TableId],
    ) -> Result<Finished, DmlError> {
        let changes = |session: &Self, table: &TableId| {
            session.transaction.current.as_ref()?.modified.get(&(*table).into()).copied()
        };
        let before: Vec<_> = used.iter().map(|table| changes(self, table)).collect();
        let outer = self.env.statement.nest();
        self.programs.used.extend(used);
        let mut finished = self.run_program(invocation).await;
        // Cascades of foreign keys reach tables that no statement names.
        if let Some((table, _)) =
            used.iter().zip(before).find(|(table, before)| changes(self, table) != *before)
            && let Some(table) = self.transaction.schema(&self.env).table_by_id(*table)
        {
            finished = self.programs.check_unused(table).and(finished);
        }
        self.programs.used.truncate(self.programs.used.len() - used.len());
        self.follow_hints(&Statement::Empty);
        self.env.statement = outer;
        finished.map_err(|error| self.programs.for_host.take().unwrap_or(DmlError::Sql(error)))
    }

    async fn run_code(&mut self, program: &Compiled) -> Result<Datum, SqlError> {
        let mut cursors: Vec<Option<RecordSet>> = program.body.cursors.iter().map(|_| None).collect();
        let (mut address, mut steps) = (0, 0_u64);
        while let Some(instruction) = program.body.code.get(address) {
            steps += 1;
            if steps.is_multiple_of(STEPS_PER_TURN) {
                tokio::task::yield_now().await;
            }
            self.env.process.interrupt.check().map_err(from_exec)?;
            let has_own_warnings = match instruction {
                Instruction::Jump(_) => false,
                Instruction::Run(statement, _) => !keeps_diagnostics(statement),
                _ => true,
            };
            if has_own_warnings {
                self.env.statement.warnings = WarningList::new(self.env.vars.hot.notes);
            }
            self.env.statement.stale_read = None;
            address = match self.step(program, address, &mut cursors).await {
                Ok(Flow::Return(value)) => return Ok(value),
                Ok(Flow::Jump(target)) => target,
                Ok(Flow::Next) if has_own_warnings => self.handle_warnings(address).unwrap_or(address + 1),
                Ok(Flow::Next) => address + 1,
                Err(error) => self.handle_error(error, address, statement_end(&program.body, address))?,
            };
        }
        match program.info.kind {
            ProgramKind::Function => Err(SqlError::with(ErrorCode::SpNoreturnend, &[&program.info.name])),
            _ => Ok(Datum::Null),
        }
    }

    async fn step(
        &mut self,
        program: &Compiled,
        address: usize,
        cursors: &mut [Option<RecordSet>],
    ) -> Result<Flow, SqlError> {
        let arguments = |session: &Self| Arguments {
            values: session.programs.stack.last().map(|frame| frame.variables.clone()).unwrap_or_default(),
            key: Some(StatementKey::Program(program.info.id, address)),
        };
        let not_open = || SqlError::with(ErrorCode::SpCursorNotOpen, &[]);
        match &program.body.code[address] {
            Instruction::Run(statement, text) => self.run_inner(statement, text, arguments(self)).await?,
            Instruction::Assign(variables, value) => {
                let value = self.value_of(value, arguments(self)).await?;
                variables
                    .iter()
                    .try_for_each(|number| self.assign(&Target::Variable(*number), value.clone()))?;
            }
            Instruction::Jump(target) => return Ok(Flow::Jump(*target)),
            Instruction::JumpUnless { condition, target, .. } => {
                if self.value_of(condition, arguments(self)).await?.value != Datum::Int(1) {
                    return Ok(Flow::Jump(*target));
                }
            }
            Instruction::CaseNotFound => return Err(SqlError::with(ErrorCode::SpCaseNotFound, &[])),
            Instruction::DeclareCursor(cursor) => cursors[*cursor] = None,
            Instruction::Open(cursor) if cursors[*cursor].is_some() => {
                return Err(SqlError::with(ErrorCode::SpCursorAlreadyOpen, &[]));
            }
            Instruction::Open(cursor) => {
                if let StatementResult::Rows(rows) =
                    Box::pin(self.run_query(&program.body.cursors[*cursor], None, arguments(self))).await?
                {
                    cursors[*cursor] = Some(self.buffered(rows).await?);
                }
            }
            Instruction::Fetch(cursor, variables) => {
                self.fetch(cursors[*cursor].as_mut().ok_or_else(not_open)?, variables).await?
            }
            Instruction::Close(cursor) => drop(cursors[*cursor].take().ok_or_else(not_open)?),
            Instruction::EndHandler => return Ok(self.end_handler().map_or(Flow::Next, Flow::Jump)),
            Instruction::Return(value) => {
                let value = self.value_of(value, arguments(self)).await?;
                let to = program.info.returns.as_ref().map_or(&value.field_type, |result| &result.field_type);
                return self.converted(&value, to, program.info.name.as_str()).map(Flow::Return);
            }
        }
        Ok(Flow::Next)
    }

    async fn run_inner(
        &mut self,
        statement: &Statement,
        text: &str,
        arguments: Arguments,
    ) -> Result<(), SqlError> {
        if self.env.statement.host.is_some() {
            // A procedure is not checked when it is defined: it may be called from anywhere.
            statement
                .check_within_statement(ast::ProgramKind::Function)
                .map_err(|error| from_parse(&error))?;
        }
        let result = match statement {
            Statement::Execute(execute) => {
                let (prepared, arguments) = self.named_statement(execute)?;
                let outer = prepared.enter_database(&mut self.env.current_db);
                let result = Box::pin(self.dispatch(&prepared.statement, &prepared.text, arguments)).await;
                outer.restore(&mut self.env.current_db);
                result
            }
            _ => Box::pin(self.dispatch(statement, &text.into(), arguments)).await,
        };
        if !matches!(statement, Statement::GetDiagnostics(_)) {
            self.count_rows(&result);
        }
        match result? {
            StatementResult::Ok(_) => {}
            StatementResult::LocalInfile(_) => {
                return Err(SqlError::with(ErrorCode::SpBadstatement, &[&"LOAD DATA"]));
            }
            StatementResult::Rows(_) if self.env.statement.host.is_some() => {
                return Err(SqlError::with(ErrorCode::SpNoRetset, &[&"function"]));
            }
            StatementResult::Rows(_) if self.programs.results.lock().len() == RESULTS_MAX => {
                return Err(unsupported(&format!("more than {RESULTS_MAX} result sets of one CALL")));
            }
            StatementResult::Rows(rows) => {
                let rows = self.buffered(rows).await?;
                self.programs.results.get_mut().push(rows);
            }
        }
        Ok(())
    }

    async fn fetch(&mut self, cursor: &mut RecordSet, variables: &[usize]) -> Result<(), SqlError> {
        if cursor.fields().len() != variables.len() {
            return Err(SqlError::with(ErrorCode::SpWrongNoOfFetchArgs, &[]));
        }
        let row =
            cursor.fetch(1).await?.0.pop().ok_or_else(|| SqlError::with(ErrorCode::SpFetchNoData, &[]))?;
        self.assign_row(variables.iter().copied().map(Target::Variable), &row, cursor.fields())
    }

    /// Reads rows to their end, into memory or a file.
    pub(super) fn buffered(
        &self,
        mut rows: RecordSet,
    ) -> impl Future<Output = Result<RecordSet, SqlError>> + use<> {
        let ctx = self.env.exec_context(self.env.eval_context(&self.transaction));
        async move {
            let types: Vec<_> = rows.fields().iter().map(|field| field.field_type.clone()).collect();
            let mut writer = RunWriter::new(&ctx, &types);
            while let Some(chunk) = rows.next().await? {
                writer.push(chunk).map_err(from_exec)?;
            }
            let mut scan = writer.finish().map_err(from_exec)?.scan(&ctx);
            scan.open().await.map_err(from_exec)?;
            Ok(RecordSet::new(Arc::clone(rows.fields()), Source::Inline(scan), None))
        }
    }
}
