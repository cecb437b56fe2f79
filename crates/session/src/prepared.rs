//! Prepared statements: what the server learns of them.

use std::collections::HashMap;
use std::sync::Arc;

use tidewater_parser::ast::{Expr, Statement};

use tidewater_types::{Datum, FieldType, TypeCode};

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
    pub(crate) statement: Arc<Statement>,
    /// Number of `?`.
    pub(crate) parameters: usize,
    /// The default database when it was prepared, which applies to every execution.
    pub(crate) database: Option<Arc<str>>,
}

impl Prepared {
    /// Switches to the statement's database for one execution.
    pub(crate) fn enter_database(&self, current: &mut Option<Arc<str>>) -> OuterDatabase {
        if *current == self.database || matches!(*self.statement, Statement::Use(_)) {
            return OuterDatabase::Unchanged;
        }
        OuterDatabase::Replaced(std::mem::replace(current, self.database.clone()))
    }

    /// Passes the variables of `EXECUTE .. USING` to a procedure by name, so that it can assign OUT parameters.
    pub(crate) fn pass_variables(&mut self, using: &[String]) {
        let Statement::Call(call) = &*self.statement else { return };
        let mut call = call.clone();
        for arg in &mut call.args {
            if let Expr::Parameter(index) = arg {
                *arg = Expr::UserVariable(using[*index].clone());
            }
        }
        self.statement = Arc::new(Statement::Call(call));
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
    by_id: HashMap<u32, Prepared>,
    names: HashMap<String, u32>,
    last_id: u32,
    /// Kept here so that the next command restores it if the future of an execution is dropped.
    pub(crate) outer_database: OuterDatabase,
}

impl PreparedStatements {
    pub(crate) fn add(&mut self, prepared: Prepared) -> u32 {
        self.last_id = self.last_id.wrapping_add(1).max(1);
        let id = self.last_id;
        self.by_id.insert(id, prepared);
        id
    }

    pub(crate) fn by_id(&self, id: u32) -> Option<&Prepared> {
        self.by_id.get(&id)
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
