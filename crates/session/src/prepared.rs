//! Prepared statements: what the server learns of them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use tidewater_executor::MemoryReservation;
use tidewater_parser::ast::{Command, Execute, Expr, Statement};
use tidewater_tuning::StatementKey;
use tidewater_types::{
    Charset, Collation, Datum, ErrorCode, EvalType, FieldType, SqlError, TypeCode, TypeFlags,
};

use crate::context::Arguments;
use crate::error::sql_error;
use crate::memory::CommandCost;
use crate::result::ResultField;

/// The answer to `COM_STMT_PREPARE`.
#[derive(Debug, Clone)]
pub struct PreparedInfo {
    /// The statement's id within its session.
    pub id: u32,
    /// One per `?`.
    pub params: Vec<ResultField>,
    /// The result's columns; empty for statements without rows.
    pub columns: Arc<[ResultField]>,
    /// How many warnings preparation left.
    pub warnings: u16,
}

/// A value bound to a `?`.
#[derive(Debug, Clone)]
pub struct Parameter {
    /// The value.
    pub value: Datum,
    /// Its type, as the client declared it.
    pub field_type: FieldType,
}

impl Parameter {
    /// Gives text that has the default collation that of the connection, which a literal in its place would have.
    pub(crate) fn take_collation(&mut self, connection: Collation) {
        let own = &mut self.field_type;
        if own.collation == Collation::Utf8mb4Bin
            && own.collation != connection
            && own.is_text()
            && connection.charset() == Charset::Utf8mb4
        {
            *own = own.clone().with_collation(connection);
        }
    }
}

impl From<Datum> for Parameter {
    /// Takes the type from the value. A `Datum::Time` becomes a DATETIME(6); the server, which knows whether the
    /// client sent a DATE, fills `field_type` itself.
    fn from(value: Datum) -> Self {
        let field_type = match &value {
            Datum::Null => FieldType::null(),
            Datum::Int(_) => FieldType::int(),
            Datum::UInt(_) => FieldType::uint(),
            Datum::Float(_) => FieldType::new(TypeCode::Float),
            Datum::Double(_) => FieldType::double(),
            Datum::Decimal(value) => FieldType::decimal(65, value.scale()),
            Datum::Bytes(_) => FieldType::string(),
            Datum::Time(_) => FieldType::datetime(6),
            Datum::Duration(_) => FieldType::duration(6),
            Datum::Json(_) => FieldType::json(),
        };
        Self { value, field_type }
    }
}

/// A prepared statement of a session.
#[derive(Clone)]
pub(crate) struct Prepared {
    pub(crate) text: Arc<str>,
    /// The id under which its plans are cached.
    pub(crate) template: u64,
    pub(crate) command: Arc<Command>,
    pub(crate) fingerprint: u64,
    /// Number of `?`.
    pub(crate) parameters: usize,
    /// The default database when it was prepared, which applies to every execution.
    pub(crate) database: Option<Arc<str>>,
    pub(crate) literals: LiteralEncoding,
}

/// The settings that give the strings of a statement their meaning. Those at its preparation apply to every execution.
#[derive(Clone, Copy)]
pub(crate) struct LiteralEncoding {
    pub(crate) client: Charset,
    pub(crate) connection: Collation,
}

impl Prepared {
    /// An estimate of its memory. The syntax tree is divided among the sessions that share it, not counting the cache.
    pub(crate) fn bytes(&self) -> usize {
        let sessions = (Arc::strong_count(&self.command) - 1).max(1);
        size_of::<Self>() + self.text.len() + CommandCost::of_tree(&self.text) / sessions
    }

    /// Switches to the statement's database for one execution.
    pub(crate) fn enter_database(&self, current: &mut Option<Arc<str>>) -> OuterDatabase {
        if *current == self.database || matches!(*self.command, Command::Statement(Statement::Use(_))) {
            return OuterDatabase::Unchanged;
        }
        OuterDatabase::Replaced(std::mem::replace(current, self.database.clone()))
    }

    /// Passes the variables of `EXECUTE .. USING` to a procedure by name, so that it can assign OUT parameters.
    pub(crate) fn pass_variables(&mut self, using: &[String]) {
        let Command::Statement(Statement::Call(call)) = &*self.command else { return };
        let mut call = call.clone();
        for arg in &mut call.args {
            if let Expr::Parameter(index) = arg {
                *arg = Expr::UserVariable(using[*index].clone());
            }
        }
        self.command = Arc::new(Command::Statement(Statement::Call(call)));
    }
}

/// The session's default database while a prepared statement runs.
#[derive(Default)]
#[must_use]
pub(crate) enum OuterDatabase {
    #[default]
    Unchanged,
    Replaced(Option<Arc<str>>),
}

impl OuterDatabase {
    pub(crate) fn restore(self, current: &mut Option<Arc<str>>) {
        if let Self::Replaced(database) = self {
            *current = database;
        }
    }
}

/// The prepared statements of a session: by id for the protocol, by name for SQL.
#[derive(Default)]
pub(crate) struct PreparedStatements {
    by_id: BTreeMap<u32, (Arc<Prepared>, MemoryReservation)>,
    names: HashMap<String, u32>,
    last_id: u32,
    /// Kept here so that the next command restores it if the future of an execution is dropped.
    pub(crate) outer_database: OuterDatabase,
}

impl PreparedStatements {
    /// Removes all statements. Their IDs are not reused, because the client may still have handles.
    pub(crate) fn clear(&mut self) {
        *self = Self { last_id: self.last_id, ..Self::default() };
    }

    pub(crate) fn add(&mut self, prepared: Prepared, memory: MemoryReservation) -> u32 {
        self.last_id = self.last_id.wrapping_add(1).max(1);
        let id = self.last_id;
        self.by_id.insert(id, (Arc::new(prepared), memory));
        id
    }

    pub(crate) fn by_id(&self, id: u32) -> Option<&Arc<Prepared>> {
        self.by_id.get(&id).map(|(prepared, _)| prepared)
    }

    /// A prepared statement, and what to run it with.
    pub(crate) fn bind(
        &self,
        id: u32,
        mut params: Vec<Parameter>,
    ) -> Result<(Arc<Prepared>, Arguments), SqlError> {
        for param in &mut params {
            if param.field_type.is_text() {
                param.field_type.flags.insert(TypeFlags::UNTYPED);
            } else if param.value.is_null() && param.field_type.eval_type() == EvalType::Real {
                // MySQL ignores the declared type of a NULL. This one would round the other values of a COALESCE.
                param.field_type = FieldType::null();
            }
        }
        let Some(prepared) = self.by_id(id) else {
            return Err(unknown_handler(&id.to_string(), "mysqld_stmt_execute"));
        };
        if prepared.parameters != params.len() {
            return Err(sql_error(ErrorCode::WrongArguments, "Incorrect arguments to mysqld_stmt_execute"));
        }
        Ok((
            Arc::clone(prepared),
            Arguments { values: params, key: Some(StatementKey::Prepared(prepared.template)) },
        ))
    }

    /// The statement that an EXECUTE names, and its arguments.
    pub(crate) fn bind_named(
        &self,
        execute: &Execute,
        vars: &BTreeMap<String, (Datum, FieldType)>,
    ) -> Result<(Arc<Prepared>, Arguments), SqlError> {
        let id = self.named(&execute.name).ok_or_else(|| unknown_handler(&execute.name, "EXECUTE"))?;
        let params: Vec<Parameter> = execute
            .using
            .iter()
            .map(|name| match vars.get(&name.to_lowercase()) {
                Some((value, field_type)) => {
                    let mut field_type = field_type.clone();
                    // The planner takes a NOT NULL parameter for a literal.
                    field_type.flags.remove(TypeFlags::NOT_NULL);
                    if field_type.is_string() && !field_type.is_vector() {
                        // An unsigned string would be a hexadecimal literal. Values of all lengths share a plan.
                        field_type.flags.remove(TypeFlags::UNSIGNED);
                        field_type.length = FieldType::string().length;
                    }
                    Parameter { value: value.clone(), field_type }
                }
                None => Parameter { value: Datum::Null, field_type: FieldType::null() },
            })
            .collect();
        if self.by_id(id).map(|prepared| prepared.parameters) != Some(params.len()) {
            return Err(sql_error(ErrorCode::WrongArguments, "Incorrect arguments to EXECUTE"));
        }
        let (mut prepared, arguments) = self.bind(id, params)?;
        Arc::make_mut(&mut prepared).pass_variables(&execute.using);
        Ok((prepared, arguments))
    }

    pub(crate) fn count(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn close(&mut self, id: u32) {
        self.by_id.remove(&id);
        self.names.retain(|_, named| *named != id);
    }

    pub(crate) fn name(&mut self, name: &str, id: u32) {
        self.names.insert(name.to_lowercase(), id);
    }

    pub(crate) fn named(&self, name: &str) -> Option<u32> {
        self.names.get(&name.to_lowercase()).copied()
    }
}

pub(crate) fn unknown_handler(name: &str, command: &str) -> SqlError {
    sql_error(
        ErrorCode::UnknownStmtHandler,
        format!("Unknown prepared statement handler ({name}) given to {command}"),
    )
}
