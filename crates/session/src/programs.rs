//! Running stored programs.
//!
//! The parser compiles a body to instructions, once per session. `interpreter` runs them; ordinary statements among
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

mod call_order;
mod conditions;
mod event;
mod frame;
mod function;
mod interpreter;
mod procedure;
mod trigger;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_catalog::{ProgramInfo, ProgramKind, TableInfo};
use tidewater_codec::TableId;
use tidewater_ddl::define::build_field_type;
use tidewater_parser::ast::{ProgramBody, ProgramVariable, Statement};
use tidewater_parser::{ParserOptions, parse_stored_program};
use tidewater_types::{Collation, ErrorCode, FieldType, SqlError};

use crate::dispatch::from_parse;
use crate::dml::DmlError;
use crate::error::{from_ddl, unsupported};
use crate::result::RecordSet;

pub(crate) use call_order::writes_between_calls;
pub(crate) use event::spawn_scheduler;
pub(crate) use function::{CallFunction, CallSender, Calls};
pub(crate) use procedure::called_procedure;
pub(crate) use trigger::{has_trigger, row_column};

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
    /// The tables that the hosts use.
    used: Vec<TableId>,
    /// What the last SIGNAL said; the list of warnings has only its number and text.
    signaled: Option<conditions::Raised>,
    /// A failure of the transaction on its way up to the host.
    pub(crate) for_host: Option<DmlError>,
}

/// The statement within which a function or trigger runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Host {
    Query,
    /// It writes or locks.
    Writer,
}

pub(crate) struct Compiled {
    info: Arc<ProgramInfo>,
    pub(crate) body: ProgramBody,
    /// In step with the body's variables; NULL for those that are not declared.
    types: Vec<FieldType>,
}

impl Programs {
    pub(crate) fn is_running(&self) -> bool {
        !self.stack.is_empty()
    }

    /// 1442 for a table that a host uses.
    pub(crate) fn check_unused(&self, table: &TableInfo) -> Result<(), SqlError> {
        if self.used.contains(&table.id) {
            Err(SqlError::with(ErrorCode::CantUpdateUsedTableInSfOrTrg, &[&table.name]))
        } else {
            Ok(())
        }
    }

    pub(crate) fn compile(&mut self, info: &Arc<ProgramInfo>) -> Result<Arc<Compiled>, SqlError> {
        if let Some(known) = self.compiled.get(&info.id) {
            return Ok(Arc::clone(known));
        }
        let options = ParserOptions { sql_mode: info.sql_mode.parse().unwrap_or_default() };
        let parsed = parse_stored_program(&info.create_statement("table"), &options)
            .map_err(|error| from_parse(&error))?;
        let body = if let Statement::CreateProgram(create) = parsed.statement { create.body } else { None };
        let body = body.ok_or_else(|| unsupported("a stored program without a body"))?;
        let collation = Collation::from_name(&info.database_collation).unwrap_or(Collation::Utf8mb4Bin);
        let type_of = |variable: &ProgramVariable| match variable {
            ProgramVariable::Declared(name, data_type) => {
                build_field_type(name, data_type, collation).map_err(from_ddl)
            }
            _ => Ok(FieldType::null()),
        };
        let types = body.variables.iter().map(type_of).collect::<Result<_, _>>()?;
        if self.compiled.len() == COMPILED_MAX {
            self.compiled.clear();
        }
        let compiled = Arc::new(Compiled { info: Arc::clone(info), body, types });
        self.compiled.insert(info.id, Arc::clone(&compiled));
        Ok(compiled)
    }
}

pub(crate) fn no_such_program(kind: ProgramKind, database: &str, name: &str) -> SqlError {
    match kind {
        ProgramKind::Trigger => SqlError::with(ErrorCode::TrgDoesNotExist, &[]),
        ProgramKind::Event => SqlError::with(ErrorCode::EventDoesNotExist, &[&name]),
        ProgramKind::Procedure | ProgramKind::Function => {
            SqlError::with(ErrorCode::SpDoesNotExist, &[&kind, &format_args!("{database}.{name}")])
        }
    }
}
