//! Errors and warnings within programs: which handler takes them, SIGNAL, RESIGNAL and GET DIAGNOSTICS.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidewater_parser::ast::{Condition, GetDiagnostics, Signal};
use tidewater_statement::{datum_text, text};
use tidewater_types::{Datum, ErrorCode, ErrorDefinition, FieldType, SqlError, Warning, WarningLevel};

use super::{ProgramSession, ProgramState};
use crate::error::tidb_error;
use crate::prepared::Parameter;
use crate::result::OkResult;

const ITEM_TRUNCATED: ErrorDefinition =
    ErrorDefinition::new(1647, b"HY000", "Data truncated for condition item '%s'");
const ITEM_TOO_LONG: ErrorDefinition =
    ErrorDefinition::new(1648, b"HY000", "Data too long for condition item '%s'");

/// An error or a warning.
#[derive(Clone)]
pub(super) struct Raised {
    error: SqlError,
    level: WarningLevel,
    /// What SIGNAL has set beside number and text.
    items: BTreeMap<&'static str, String>,
}

/// A handler that runs.
pub(super) struct Handling {
    handler: usize,
    raised: Raised,
    /// All conditions of the statement that raised it, for GET STACKED DIAGNOSTICS.
    conditions: Vec<Raised>,
    /// Where a CONTINUE handler goes on.
    resume: usize,
}

impl Raised {
    fn is(&self, condition: Condition) -> bool {
        let class = &self.error.sqlstate[..2];
        match condition {
            Condition::Code(code) => code == self.error.code,
            Condition::State(state) => state == self.error.sqlstate,
            Condition::NotFound => class == b"02",
            Condition::Exception => self.level == WarningLevel::Error && class > &b"02"[..],
            Condition::Warning => self.level == WarningLevel::Warning || class == b"01",
        }
    }

    /// Who defined the SQLSTATE of a condition that the server raised.
    fn origin(&self) -> &'static str {
        if matches!(self.error.sqlstate[0], b'0'..=b'4' | b'A'..=b'H') { "ISO 9075" } else { "MySQL" }
    }

    fn item(&self, name: &str) -> Parameter {
        let value = match name {
            "MYSQL_ERRNO" => return number(self.error.code.into()),
            "MESSAGE_TEXT" => &self.error.message,
            "RETURNED_SQLSTATE" => self.error.sqlstate(),
            "CLASS_ORIGIN" | "SUBCLASS_ORIGIN" if !self.items.contains_key(name) => self.origin(),
            _ => self.items.get(name).map_or("", String::as_str),
        };
        Parameter { value: text(value), field_type: FieldType::string() }
    }
}

/// The classes are equally general: a SELECT ... INTO without rows is both NOT FOUND and SQLWARNING.
fn generality(condition: &Condition) -> u8 {
    match condition {
        Condition::Code(_) => 0,
        Condition::State(_) => 1,
        Condition::NotFound | Condition::Exception | Condition::Warning => 2,
    }
}

fn number(value: i64) -> Parameter {
    Parameter { value: Datum::Int(value), field_type: FieldType::int() }
}

impl ProgramState<'_> {
    fn raised(&self, Warning { level, code, message }: Warning) -> Raised {
        let signaled = self
            .programs
            .signaled
            .clone()
            .filter(|own| own.error.code == code && own.error.message == message);
        signaled.unwrap_or_else(|| {
            let error = match ErrorCode::from_number(code) {
                Some(code) => SqlError::new(code, message),
                None => tidb_error(code, message),
            };
            Raised { error, level, items: BTreeMap::new() }
        })
    }

    /// The address of the handler that takes the error of an instruction.
    pub(super) fn handle_error(
        &mut self,
        error: SqlError,
        address: usize,
        resume: usize,
    ) -> Result<usize, SqlError> {
        let ends_host = self.transaction.for_host.is_some()
            || (self.env.statement.host.is_some() && self.transaction.current.is_none());
        if ends_host || self.env.process.interrupt.check().is_err() {
            return Err(error);
        }
        let raised =
            Raised { error: error.clone(), level: WarningLevel::Error, ..self.raised(error.clone().into()) };
        let Some(handler) = self.find_handler(&raised, address) else { return Err(error) };
        let mut conditions = self.conditions();
        conditions.push(raised.clone());
        self.env.statement.warnings.push_error(&error);
        self.begin_handler(Handling { handler, raised, conditions, resume }).ok_or(error)
    }

    /// The same for the warnings of an instruction. As in MySQL, the last one that has a handler is taken.
    pub(super) fn handle_warnings(&mut self, address: usize, resume: usize) -> Option<usize> {
        if self.env.statement.warnings.total() == 0 {
            return None;
        }
        let conditions = self.conditions();
        let (handler, raised) = conditions
            .iter()
            .rev()
            // RESIGNAL keeps the error that it has turned into a warning.
            .filter(|raised| raised.level != WarningLevel::Error)
            .find_map(|raised| Some((self.find_handler(raised, address)?, raised.clone())))?;
        self.begin_handler(Handling { handler, raised, conditions, resume })
    }

    fn conditions(&self) -> Vec<Raised> {
        self.env.statement.warnings.list().into_iter().map(|warning| self.raised(warning)).collect()
    }

    /// The handler of the innermost block wins, and within a block the most specific one, and then the first.
    fn find_handler(&self, raised: &Raised, address: usize) -> Option<usize> {
        let handlers = &self.programs.stack.last()?.program.body.handlers;
        let around = handlers.iter().enumerate().filter(|(_, handler)| handler.covers.contains(&address));
        let (.., handler) = around
            .filter_map(|(number, handler)| {
                let conditions = handler.conditions.iter().filter(|condition| raised.is(**condition));
                Some((Reverse(handler.covers.start), conditions.map(generality).min()?, number))
            })
            .min()?;
        Some(handler)
    }

    /// Returns the handler's address.
    fn begin_handler(&mut self, handling: Handling) -> Option<usize> {
        let frame = self.programs.stack.last_mut()?;
        let entry = frame.program.body.handlers[handling.handler].entry;
        frame.handling.push(handling);
        Some(entry)
    }

    /// Where the program goes on.
    pub(super) fn end_handler(&mut self) -> Option<usize> {
        let frame = self.programs.stack.last_mut()?;
        let (ended, handlers) = (frame.handling.pop()?, &frame.program.body.handlers);
        let handler = &handlers[ended.handler];
        if !handler.exits {
            return Some(ended.resume);
        }
        frame.handling.retain(|inner| !handler.covers.contains(&handlers[inner.handler].entry));
        Some(handler.covers.end)
    }

    fn handling(&self) -> Option<&Handling> {
        self.programs.stack.last()?.handling.last()
    }
}

pub(crate) async fn run_signal(
    session: &mut dyn ProgramSession,
    signal: &Signal,
) -> Result<OkResult, SqlError> {
    let (code, level) = match signal.state {
        Some([b'0', b'1', ..]) => (ErrorCode::SignalWarn, WarningLevel::Warning),
        Some([b'0', b'2', ..]) => (ErrorCode::SignalNotFound, WarningLevel::Error),
        _ => (ErrorCode::SignalException, WarningLevel::Error),
    };
    let mut raised = match signal.again {
        true => session
            .program_state()
            .handling()
            .map(|handling| handling.raised.clone())
            .ok_or_else(|| SqlError::with(ErrorCode::ResignalWithoutActiveHandler, &[]))?,
        false => {
            let items = ["CLASS_ORIGIN", "SUBCLASS_ORIGIN"].map(|name| (name, String::new())).into();
            Raised { error: SqlError::with(code, &[]), level, items }
        }
    };
    if let Some(state) = signal.state {
        (raised.error.sqlstate, raised.error.code, raised.level) = (state, code.number(), level);
    }
    for (name, value) in &signal.items {
        let (value, field_type) = session.evaluate_expr(value).await?;
        let state = session.program_state();
        let mut text = tidewater_table::datum_text(&value, &field_type);
        let chars_max = if *name == "MESSAGE_TEXT" { 128 } else { 64 };
        if let Some((end, _)) =
            text.char_indices().nth(chars_max).filter(|_| *name != "MYSQL_ERRNO" && state.env.is_strict())
        {
            if state.env.vars.hot.sql_mode.is_strict() {
                return Err(ITEM_TOO_LONG.with(&[name]));
            }
            text.truncate(end);
            state
                .env
                .statement
                .warnings
                .push(Warning { level: WarningLevel::Warning, ..ITEM_TRUNCATED.with(&[name]).into() });
        }
        match (*name, text.parse::<f64>().map(|number| number.round() as u32)) {
            ("MYSQL_ERRNO", Ok(code @ 1..=65_535)) => raised.error.code = code as u16,
            _ if value.is_null() || *name == "MYSQL_ERRNO" => {
                return Err(SqlError::with(ErrorCode::WrongValueForVar, &[name, &text]));
            }
            ("MESSAGE_TEXT", _) => raised.error.message = text,
            _ => drop(raised.items.insert(name, text)),
        }
    }
    let state = session.program_state();
    if let Some(Handling { conditions, raised, .. }) = state.handling().filter(|_| signal.again) {
        // Without a new SQLSTATE, the handled condition is replaced.
        let is_kept = |own: &&Raised| signal.state.is_some() || own.error != raised.error;
        for Raised { error, level, .. } in conditions.iter().filter(is_kept) {
            state.env.statement.warnings.push(Warning { level: *level, ..error.clone().into() });
        }
    }
    let Raised { error, level, .. } = state.programs.signaled.insert(raised).clone();
    if level == WarningLevel::Error {
        return Err(error);
    }
    state.env.statement.warnings.push(Warning { level, ..error.into() });
    Ok(state.env.ok())
}

pub(crate) async fn get_diagnostics(
    session: &mut dyn ProgramSession,
    get: &GetDiagnostics,
) -> Result<OkResult, SqlError> {
    let mut state = session.program_state();
    let current = state.conditions();
    let conditions = match state.handling() {
        Some(handling) if get.stacked || current.is_empty() => handling.conditions.clone(),
        None if get.stacked => {
            return Err(SqlError::with(ErrorCode::GetStackedDaWithoutActiveHandler, &[]));
        }
        _ => current,
    };
    let mut condition = None;
    if let Some(wanted) = &get.condition {
        let (wanted, _) = session.evaluate_expr(wanted).await?;
        state = session.program_state();
        condition = datum_text(&wanted)
            .parse::<usize>()
            .ok()
            .and_then(|wanted| conditions.get(wanted.checked_sub(1)?));
        if condition.is_none() {
            state
                .env
                .statement
                .warnings
                .push_error(&SqlError::with(ErrorCode::DaInvalidConditionNumber, &[]));
            return Ok(state.env.ok());
        }
    }
    for (target, name) in &get.items {
        state.assign(
            target,
            match condition {
                Some(condition) => condition.item(name),
                None if *name == "NUMBER" => number(conditions.len() as i64),
                None => number(state.env.statement.row_count),
            },
        )?;
    }
    Ok(state.env.ok())
}
