//! Running stored programs.
//!
//! The parser compiles a body to instructions, which sessions share. `interpreter` runs them; ordinary statements among
//! them take the session's usual way, with the program's variables as parameters, so their plans are cached.
//!
//! ```text
//! CALL ── procedure ─┐                 each statement of a procedure or event stands for itself
//! a query ─ function ┼─ interpreter    those of a function or trigger are part of the statement
//! a writer ─ trigger ┘                 that called it, their *host*
//! ```
//!
//! # Invariant
//! **Within a host that writes, no statement moves `for_update_ts`.** The host locks its rows at its end, as of the
//! time at which it read them. So a conflict of an inner statement is handed up past all handlers, and the host runs
//! again.

mod assignment;
mod bodies;
mod conditions;
mod event;
mod formulas;
mod frame;
mod function;
mod interpreter;
pub(crate) mod locked_tables;
mod procedure;
mod reads;
mod trigger;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::vec::IntoIter;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_catalog::{ProgramInfo, ProgramKind, TableInfo};
use tidewater_codec::TableId;
use tidewater_executor::internal::Shelf;
use tidewater_parser::ParserOptions;
use tidewater_parser::ast::{ProgramBody, ProgramVariable, Statement};
use tidewater_planner::internal::defining_client_charset;
use tidewater_schema::internal::variable_type;
use tidewater_types::{Charset, Collation, ErrorCode, FieldType, SqlError};

use crate::context::Arguments;
use crate::environment::Environment;
use crate::prepared::Parameter;
use crate::result::{OkResult, RecordSet, StatementResult};
use crate::statements::Evaluator;
use crate::transaction::TransactionState;

pub(crate) use bodies::Bodies;
pub(crate) use conditions::{get_diagnostics, run_signal};
pub(crate) use event::EventScheduler;
pub(crate) use formulas::Formula;
pub(crate) use function::{called_function, run_function};
pub(crate) use interpreter::buffered;
pub(crate) use procedure::{called_procedure, run_call};
pub(crate) use trigger::{row_column, run_triggers};

/// A session that has compiled more programs forgets them.
const COMPILED_MAX: usize = 256;

/// What a session keeps for stored programs.
#[derive(Default)]
pub(crate) struct Programs {
    /// By [`ProgramInfo::id`].
    compiled: BTreeMap<i64, Arc<Compiled>>,
    /// The programs that run, the innermost last.
    stack: Vec<frame::Frame>,
    /// What the outermost CALL will answer. The mutex only keeps the session `Sync`.
    results: Mutex<Vec<RecordSet>>,
    /// Holds the rows of `results`.
    shelf: Shelf,
    /// The tables that the hosts use.
    used: Vec<TableId>,
    /// The condition that the current statement has signaled. The list of warnings has only its number and text.
    signaled: Option<conditions::Raised>,
}

/// How a stored program runs SQL in its session.
pub(crate) trait ProgramSession: Evaluator {
    fn program_state(&mut self) -> ProgramState<'_>;
    /// Runs a statement of a body.
    fn run_nested<'a>(
        &'a mut self,
        statement: &'a Statement,
        text: &'a str,
        arguments: Arguments,
    ) -> Running<'a, StatementResult>;
    /// Starts the query of a cursor.
    fn open_cursor<'a>(
        &'a mut self,
        query: &'a Statement,
        arguments: Arguments,
    ) -> Running<'a, StatementResult>;
    /// Returns the one value of a query, and its formula if it needed no operators.
    fn select_value<'a>(
        &'a mut self,
        query: &'a Statement,
        arguments: Arguments,
    ) -> Running<'a, (Parameter, Option<Formula>)>;
    /// Ends an outermost CALL that has result sets, and links them with its outcome.
    fn chain_results(
        &mut self,
        first: RecordSet,
        rest: IntoIter<RecordSet>,
        outcome: Result<OkResult, SqlError>,
    ) -> RecordSet;
}

pub(crate) type Running<'a, T> = BoxFuture<'a, Result<T, SqlError>>;

/// The parts of a session that a program uses between two of its statements.
pub(crate) struct ProgramState<'a> {
    pub(crate) programs: &'a mut Programs,
    pub(crate) env: &'a mut Environment,
    pub(crate) transaction: &'a mut TransactionState,
}

pub(crate) struct Compiled {
    info: Arc<ProgramInfo>,
    pub(crate) body: Arc<ProgramBody>,
    /// In step with the body's variables; NULL for those that are not declared.
    types: Vec<FieldType>,
    /// Those of `info`, shared with each call.
    sql_mode: Arc<str>,
    collation: Arc<str>,
    /// The character set in which the body's strings were sent.
    client_charset: Charset,
    /// The columns of OLD and NEW that a trigger reads.
    read_columns: Vec<String>,
    locked_tables: locked_tables::LockedTables,
    reads: reads::Reads,
}

fn parsed_body(env: &Environment, info: &ProgramInfo) -> Result<Arc<ProgramBody>, SqlError> {
    let options = ParserOptions { sql_mode: info.sql_mode.parse().unwrap_or_default() };
    env.db.program_bodies.parse(info.create_statement("table"), &options)
}

impl Programs {
    /// Called whenever the warnings are cleared, so that a later condition with the same text is not taken for it.
    pub(crate) fn forget_signal(&mut self) {
        self.signaled = None;
    }

    pub(crate) fn depth(&self) -> u32 {
        self.stack.len() as u32
    }

    /// The depth of the innermost function or trigger, or 0 outside them.
    pub(crate) fn savepoint_level(&self) -> u32 {
        let is_hosted = |frame: &frame::Frame| {
            matches!(frame.program.info.kind, ProgramKind::Function | ProgramKind::Trigger)
        };
        self.stack.iter().rposition(is_hosted).map_or(0, |position| position as u32 + 1)
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.stack.is_empty()
    }

    /// Whether an expression of the running program reads a table that the program writes or locks.
    pub(crate) fn locks_table_of(&self, expression: &Statement) -> bool {
        self.stack.last().is_some_and(|frame| frame.program.locked_tables.are_read_by(expression))
    }

    /// 1442 for a table that a host uses.
    pub(crate) fn check_unused(&self, table: &TableInfo) -> Result<(), SqlError> {
        if self.used.contains(&table.id) {
            Err(SqlError::with(ErrorCode::CantUpdateUsedTableInSfOrTrg, &[&table.name]))
        } else {
            Ok(())
        }
    }

    pub(crate) fn compile(
        &mut self,
        info: &Arc<ProgramInfo>,
        env: &Environment,
    ) -> Result<Arc<Compiled>, SqlError> {
        if let Some(known) = self.compiled.get(&info.id) {
            return Ok(Arc::clone(known));
        }
        let body = parsed_body(env, info)?;
        let collation = Collation::from_name(&info.database_collation).unwrap_or(Collation::Utf8mb4Bin);
        let type_of = |(index, variable): (usize, &ProgramVariable)| match variable {
            // The parameters come first, and keep the collations with which they were created.
            ProgramVariable::Declared(..) if index < info.parameters.len() => {
                Ok(info.parameters[index].field_type.clone())
            }
            ProgramVariable::Declared(name, data_type) => {
                variable_type(&env.vars, name, data_type, collation)
            }
            _ => Ok(FieldType::null()),
        };
        let types = body.variables.iter().enumerate().map(type_of).collect::<Result<_, _>>()?;
        if self.compiled.len() == COMPILED_MAX {
            self.compiled.clear();
        }
        let client_charset =
            defining_client_charset(Collation::from_name(&info.collation).unwrap_or_default());
        let read_columns = trigger::read_columns(&body, info.sql_mode.parse().unwrap_or_default());
        let locked_tables = locked_tables::LockedTables::of(&body);
        let reads = reads::Reads::of(&body);
        let compiled = Arc::new(Compiled {
            info: Arc::clone(info),
            body,
            types,
            sql_mode: info.sql_mode.as_str().into(),
            collation: info.collation.as_str().into(),
            client_charset,
            read_columns,
            locked_tables,
            reads,
        });
        self.compiled.insert(info.id, Arc::clone(&compiled));
        Ok(compiled)
    }
}
