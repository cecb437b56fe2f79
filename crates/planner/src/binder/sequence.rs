//! NEXTVAL, LASTVAL and SETVAL. They may wait for the store, so they are called as stored functions are.

use tidewater_catalog::{ProgramKind, TableInfo};
use tidewater_expr::{ColumnRef, Expr, SequenceCall, StoredFunction, build_cast};
use tidewater_parser::ast;
use tidewater_types::{ErrorCode, FieldType, SqlError};

use super::from::{From, name_derived};
use super::stored_function::call_above;
use super::{Binder, Env, ScopeColumn};
use crate::PlanError;
use crate::logical::Logical;

impl Binder<'_> {
    /// `None` for any other call. Programs written for MySQL often have stored functions of these names, which win.
    pub(super) fn bind_sequence_function(
        &mut self,
        env: &mut Env<'_>,
        call: &ast::FunctionCall,
    ) -> Result<Option<Expr>, PlanError> {
        let (None, [ast::Expr::Column(name), values @ ..]) = (&call.schema, &call.args[..]) else {
            return Ok(None);
        };
        let kind = match (call.name.as_str(), values.len()) {
            ("nextval", 0) => SequenceCall::Next,
            ("lastval", 0) => SequenceCall::Last,
            ("setval", 1 | 2) => SequenceCall::Set,
            _ => return Ok(None),
        };
        if self
            .home_of_call(None)
            .is_ok_and(|home| self.cx.info_schema.program(&home, ProgramKind::Function, &call.name).is_some())
        {
            return Ok(None);
        }
        let database = self.home_of_call(name.table.as_deref())?;
        let Some(info) = self.cx.info_schema.table(&database, &name.name) else {
            return Err(PlanError::NoSuchTable { database, table: name.name.0.clone() });
        };
        if info.sequence.is_none() {
            return Err(PlanError::Sql(SqlError::with(
                ErrorCode::WrongObject,
                &[&database, &info.name, &"SEQUENCE"],
            )));
        }
        let args = values
            .iter()
            .map(|value| Ok(build_cast(self.bind_expr(env, value)?, FieldType::int())))
            .collect::<Result<_, PlanError>>()?;
        Ok(Some(Expr::Column(self.call_sequence(&mut env.plan, &database, info, kind, args))))
    }

    /// As a table a sequence has the one value that `mariadb-dump` asks for.
    pub(super) fn bind_sequence_table(
        &mut self,
        database: &str,
        info: &TableInfo,
        alias: &str,
    ) -> Result<From, PlanError> {
        let mut plan = Logical::Dual { rows: 1, schema: Vec::new() };
        let column = self.call_sequence(&mut plan, database, info, SequenceCall::Unreserved, Vec::new());
        name_derived(plan, vec![ScopeColumn::computed(column, "next_not_cached_value")], &alias.into(), &[])
    }

    fn call_sequence(
        &mut self,
        plan: &mut Logical,
        database: &str,
        info: &TableInfo,
        kind: SequenceCall,
        args: Vec<Expr>,
    ) -> ColumnRef {
        let column = self.computed_column(FieldType::int());
        self.newest_call = column.unique_id;
        self.calls_volatile.set(true);
        let function = StoredFunction {
            through: self.view_of_definer().map(|view| view.0),
            database: database.to_owned(),
            name: info.name.to_string(),
            field_type: FieldType::int(),
            of_sequence: Some(kind),
        };
        plan.replace_with(|child| call_above(child, function, args, &column));
        column
    }
}
