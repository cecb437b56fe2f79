//! Runs the instructions of a body.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::ProgramKind;
use tidewater_codec::TableId;
use tidewater_executor::internal::Shelf;
use tidewater_executor::{ExecContext, RunWriter};
use tidewater_parser::ast::{self, Instruction, Statement, Target};
use tidewater_rows::DmlError;
use tidewater_statement::WarningList;
use tidewater_tuning::StatementKey;
use tidewater_types::{Datum, ErrorCode, SqlError};

use super::formulas::Formulas;
use super::frame::Invocation;
use super::{Compiled, ProgramSession, ProgramState};
use crate::context::Arguments;
use crate::error::{from_exec, unsupported};
use crate::prepared::Parameter;
use crate::result::{RecordSet, Source, StatementResult};
use crate::stack::on_growing_stack;
use crate::statement::keeps_diagnostics;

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

/// Where a CONTINUE handler resumes after an error or warning of the instruction at `address`.
fn statement_end(body: &ast::ProgramBody, address: usize) -> usize {
    match &body.code[address] {
        Instruction::JumpUnless { end, .. } => *end,
        // The test of the first WHEN follows.
        Instruction::Assign(variables, _) if is_case_operand(body, variables) => {
            statement_end(body, address + 1)
        }
        _ => address + 1,
    }
}

fn is_case_operand(body: &ast::ProgramBody, variables: &[usize]) -> bool {
    matches!(variables, [variable] if matches!(body.variables[*variable], ast::ProgramVariable::Operand))
}

pub(super) fn run_program(
    session: &mut dyn ProgramSession,
    invocation: Invocation,
) -> BoxFuture<'_, Result<Finished, SqlError>> {
    on_growing_stack(Box::pin(async move {
        let program = Arc::clone(&invocation.program);
        session.program_state().enter_program(invocation)?;
        let value = Interpreter::new(&program).run(session).await;
        Ok(Finished { variables: session.program_state().leave_program(), value: value? })
    }))
}

/// Runs a function or trigger. It leaves the host's warnings and counters alone, and must not change `used` tables.
pub(super) async fn run_hosted(
    session: &mut dyn ProgramSession,
    invocation: Invocation,
    used: &[TableId],
) -> Result<Finished, DmlError> {
    let state = session.program_state();
    let changes = |state: &ProgramState<'_>, table: &TableId| {
        state.transaction.current.as_ref()?.modified.get(&(*table).into()).copied()
    };
    let before: Vec<_> = used.iter().map(|table| changes(&state, table)).collect();
    let outer = state.env.statement.nest();
    // What it writes must not be computed from the past.
    state.env.statement.callers_read.take_if(|_| invocation.program.body.code.iter().any(may_write));
    state.programs.used.extend(used);
    let mut finished = run_program(session, invocation).await;
    let state = session.program_state();
    state.transaction.release_savepoints_above(state.programs.depth());
    state.env.statement.hinted.restore(&mut state.env.vars);
    // Cascades of foreign keys reach tables that no statement names.
    if let Some((table, _)) =
        used.iter().zip(before).find(|(table, before)| changes(&state, table) != *before)
        && let Some(table) = state.transaction.schema(state.env).table_by_id(*table)
    {
        finished = state.programs.check_unused(table).and(finished);
    }
    state.programs.used.truncate(state.programs.used.len() - used.len());

    state.env.statement = outer;
    finished.map_err(|error| state.transaction.for_host.take().unwrap_or(DmlError::Sql(error)))
}

/// One run of a body. Its variables and active handlers are in the session's innermost frame, where SELECT .. INTO and
/// RESIGNAL reach them.
struct Interpreter<'p> {
    program: &'p Compiled,
    cursors: Vec<Option<RecordSet>>,
    formulas: Formulas,
}

impl<'p> Interpreter<'p> {
    fn new(program: &'p Compiled) -> Self {
        let cursors = program.body.cursors.iter().map(|_| None).collect();
        Self { program, cursors, formulas: Formulas::default() }
    }

    async fn run(mut self, session: &mut dyn ProgramSession) -> Result<Datum, SqlError> {
        let program = self.program;
        let (mut address, mut steps) = (0, 0_u64);
        while let Some(instruction) = program.body.code.get(address) {
            steps += 1;
            if steps.is_multiple_of(STEPS_PER_TURN) {
                tokio::task::yield_now().await;
            }
            let state = session.program_state();
            state.env.process.interrupt.check().map_err(from_exec)?;
            let has_own_warnings = match instruction {
                Instruction::Jump(_) => false,
                Instruction::Run(statement, _) => !keeps_diagnostics(statement),
                _ => true,
            };
            if has_own_warnings {
                state.env.statement.warnings = WarningList::new(state.env.vars.hot.notes);
                state.programs.forget_signal();
            }
            state.env.statement.stale_read = None;
            let flow = self.step(session, address).await;
            let mut state = session.program_state();
            state.env.statement.hinted.restore(&mut state.env.vars);
            if matches!(instruction, Instruction::Run(..)) {
                state.follow_time_zone();
            }
            let resume = statement_end(&program.body, address);
            let next = match flow {
                Ok(Flow::Return(value)) => return Ok(value),
                Ok(Flow::Jump(target)) => target,
                Ok(Flow::Next) => address + 1,
                Err(error) => {
                    address = state.handle_error(error, address, resume)?;
                    continue;
                }
            };
            if next <= address {
                self.formulas.note_jump_back();
            }
            address =
                if has_own_warnings { state.handle_warnings(address, resume).unwrap_or(next) } else { next };
        }
        match program.info.kind {
            ProgramKind::Function => Err(SqlError::with(ErrorCode::SpNoreturnend, &[&program.info.name])),
            _ => Ok(Datum::Null),
        }
    }

    async fn step(&mut self, session: &mut dyn ProgramSession, address: usize) -> Result<Flow, SqlError> {
        let program = self.program;
        let mut state = session.program_state();
        let not_open = || SqlError::with(ErrorCode::SpCursorNotOpen, &[]);
        match &program.body.code[address] {
            Instruction::Run(statement, text) => {
                self.formulas.forget();
                let arguments = self.arguments(&state, address);
                run_inner(session, statement, text, arguments).await?;
            }
            Instruction::Assign(variables, value) => {
                state.transaction.begin_calls(state.env);
                let value = self.value(session, address, value).await;
                let mut state = session.program_state();
                // Strict mode does not apply to conditions.
                let assigned = if is_case_operand(&program.body, variables) {
                    value.and_then(|value| state.assign(&Target::Variable(variables[0]), value))
                } else {
                    state.assign_computed(variables, value)
                };
                state.transaction.end_calls(state.env, assigned).await?;
            }
            Instruction::Jump(target) => return Ok(Flow::Jump(*target)),
            Instruction::JumpUnless { condition, target, .. } => {
                if self.value(session, address, condition).await?.value != Datum::Int(1) {
                    return Ok(Flow::Jump(*target));
                }
            }
            Instruction::CaseNotFound => return Err(SqlError::with(ErrorCode::SpCaseNotFound, &[])),
            Instruction::DeclareCursor(cursor) => self.cursors[*cursor] = None,
            Instruction::Open(cursor) if self.cursors[*cursor].is_some() => {
                return Err(SqlError::with(ErrorCode::SpCursorAlreadyOpen, &[]));
            }
            Instruction::Open(cursor) => {
                self.formulas.forget();
                let arguments = self.arguments(&state, address);
                if let StatementResult::Rows(rows) =
                    session.open_cursor(&program.body.cursors[*cursor], arguments).await?
                {
                    self.cursors[*cursor] = Some(session.program_state().buffered(rows).await?);
                }
            }
            Instruction::Fetch(cursor, variables) => {
                state.fetch(self.cursors[*cursor].as_mut().ok_or_else(not_open)?, variables).await?
            }
            Instruction::Close(cursor) => drop(self.cursors[*cursor].take().ok_or_else(not_open)?),
            Instruction::EndHandler => return Ok(state.end_handler().map_or(Flow::Next, Flow::Jump)),
            Instruction::Return(value) => {
                let value = self.value(session, address, value).await?;
                let to = program.info.returns.as_ref().map_or(&value.field_type, |result| &result.field_type);
                let mut state = session.program_state();
                state.check_strict_value()?;
                return state.converted(&value, to, program.info.name.as_str()).map(Flow::Return);
            }
        }
        Ok(Flow::Next)
    }

    fn arguments(&self, state: &ProgramState<'_>, address: usize) -> Arguments {
        Arguments {
            values: self.program.reads.parameters(address, state.variables()),
            key: Some(StatementKey::Program(self.program.info.id, address)),
        }
    }

    /// Evaluates the expression of an instruction, which is given as `SELECT expr`.
    async fn value(
        &mut self,
        session: &mut dyn ProgramSession,
        address: usize,
        query: &Statement,
    ) -> Result<Parameter, SqlError> {
        let state = session.program_state();
        let (numbers, warnings) = (self.program.reads.numbers(address), &state.env.statement.warnings);
        if let Some(numbers) = numbers
            && let Some(value) = self.formulas.evaluate(address, numbers, state.variables(), warnings)
        {
            return value;
        }
        let arguments = self.arguments(&state, address);
        let (value, formula) =
            session.select_value(query, arguments).await.inspect_err(|_| self.formulas.forget())?;
        self.formulas.note(address, formula.filter(|_| numbers.is_some()));
        Ok(value)
    }
}

async fn run_inner(
    session: &mut dyn ProgramSession,
    statement: &Statement,
    text: &str,
    arguments: Arguments,
) -> Result<(), SqlError> {
    if session.program_state().env.statement.host.is_some() {
        // A procedure is not checked when it is defined: it may be called from anywhere.
        statement.check_within_statement(ast::ProgramKind::Function).map_err(|error| error.to_sql_error())?;
    }
    let result = session.run_nested(statement, text, arguments).await;
    let state = session.program_state();
    match result? {
        StatementResult::Ok(_) => {}
        StatementResult::LocalInfile(_) => {
            return Err(SqlError::with(ErrorCode::SpBadstatement, &[&"LOAD DATA"]));
        }
        StatementResult::Rows(_) if state.env.statement.host.is_some() => {
            return Err(SqlError::with(ErrorCode::SpNoRetset, &[&"function"]));
        }
        StatementResult::Rows(_) if state.programs.results.lock().len() == RESULTS_MAX => {
            return Err(unsupported(&format!("more than {RESULTS_MAX} result sets of one CALL")));
        }
        StatementResult::Rows(rows) => {
            let ctx = state.env.exec_context(state.env.eval_context(state.transaction));
            let rows = buffered_on(&ctx, rows, Some(&mut state.programs.shelf)).await?;
            state.programs.results.get_mut().push(rows);
        }
    }
    Ok(())
}

impl ProgramState<'_> {
    fn variables(&self) -> &[Parameter] {
        self.programs.stack.last().map_or(&[], |frame| &frame.variables)
    }

    async fn fetch(&mut self, cursor: &mut RecordSet, variables: &[usize]) -> Result<(), SqlError> {
        if cursor.fields().len() != variables.len() {
            return Err(SqlError::with(ErrorCode::SpWrongNoOfFetchArgs, &[]));
        }
        let row =
            cursor.fetch(1).await?.0.pop().ok_or_else(|| SqlError::with(ErrorCode::SpFetchNoData, &[]))?;
        self.assign_row(variables.iter().copied().map(Target::Variable), &row, cursor.fields())
    }

    async fn buffered(&self, rows: RecordSet) -> Result<RecordSet, SqlError> {
        buffered(&self.env.exec_context(self.env.eval_context(self.transaction)), rows).await
    }
}

/// Reads rows to their end, into memory or a file.
pub(crate) async fn buffered(ctx: &ExecContext, rows: RecordSet) -> Result<RecordSet, SqlError> {
    buffered_on(ctx, rows, None).await
}

/// With a shelf, rows that fit in memory share its file once it holds too many others.
async fn buffered_on(
    ctx: &ExecContext,
    mut rows: RecordSet,
    shelf: Option<&mut Shelf>,
) -> Result<RecordSet, SqlError> {
    let types: Vec<_> = rows.fields().iter().map(|field| field.field_type.clone()).collect();
    let (mut writer, mut count) = (RunWriter::new(ctx, &types), 0);
    while let Some(chunk) = rows.next().await? {
        count += chunk.num_rows() as u64;
        writer.push(chunk).map_err(from_exec)?;
    }
    let run = writer.finish().map_err(from_exec)?;
    let mut scan = match shelf {
        Some(shelf) => shelf.keep(ctx, run).map_err(from_exec)?,
        None => run.scan(ctx),
    };
    scan.open().await.map_err(from_exec)?;
    Ok(RecordSet::new(Arc::clone(rows.fields()), Source::Inline(scan), None).with_buffered_rows(count))
}

/// Whether an instruction changes or locks rows, or calls a procedure that may.
fn may_write(instruction: &Instruction) -> bool {
    let Instruction::Run(statement, _) = instruction else { return false };
    match statement {
        Statement::Query(query) => !query.locks.is_empty(),
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Call(_) => true,
        _ => false,
    }
}
