//! Rows of VALUES with subqueries or stored functions. They are a query: each row a projection of one row.

use std::collections::HashSet;
use std::rc::Rc;

use tidewater_catalog::{ColumnInfo, DefaultValue, TableInfo};
use tidewater_expr::{ColumnRef, Expr, build_cast, build_column_value, cast_to, hex_as_number};
use tidewater_parser::ast;
use tidewater_types::{EvalType, FieldType, TypeCode, TypeFlags, deeper};

use super::dml::{as_sent, stored};
use super::{Binder, Bound, BoundSource, Env, Scope, ScopeColumn};
use crate::PlanError;
use crate::logical::Logical;

impl Binder<'_> {
    /// `named` are the columns of the new row that values refer to.
    pub(super) fn rows_with_subqueries(
        &mut self,
        info: &TableInfo,
        columns: &[usize],
        rows: &[Vec<ast::Expr>],
        named: &Scope,
    ) -> Result<BoundSource, PlanError> {
        let rows = rows.iter().map(|row| self.row_query(info, columns, row, named));
        let mut operands: Vec<Bound> = rows.collect::<Result<_, _>>()?;
        for (position, offset) in columns.iter().enumerate() {
            self.keep_values_in_union(&mut operands, position, &info.columns[*offset].field_type);
        }
        operands.iter_mut().skip(1).for_each(|row| see_earlier_rows(&mut row.plan, info));
        Ok(BoundSource::Query(self.union_all(operands)?))
    }

    /// A union gives its rows one type, which would store 1 beside 2.5 as '1.0' and round a BIGINT beside a DOUBLE. So
    /// values of different types first take a form that the column reads as it would read the value.
    fn keep_values_in_union(&self, rows: &mut [Bound], position: usize, target: &FieldType) {
        let types = rows.iter().map(|row| &row.columns[position].column.field_type);
        let types = types.filter(|own| own.code != TypeCode::Null);
        let forms = HashSet::<_>::from_iter(types.map(|own| (own.code, own.decimals)));
        if forms.len() < 2 {
            return;
        }
        let eval = self.cx.eval;
        for Bound { plan, columns } in rows {
            let Logical::Projection { exprs, schema, .. } = plan else { continue };
            let value = std::mem::replace(&mut exprs[position], Expr::null());
            let from = value.field_type();
            let is_number = matches!(from.eval_type(), EvalType::Int | EvalType::Decimal | EvalType::Real);
            let is_temporal = from.is_time() || from.code == TypeCode::Duration;
            let text = |value| cast_to(value, EvalType::String, eval);
            exprs[position] = match (target.code, target.eval_type()) {
                (TypeCode::Json, _) if from.is_text() => build_cast(value, FieldType::json()),
                (TypeCode::Bit, _) => hex_as_number(value),
                (TypeCode::Json | TypeCode::Geometry, _) => value,
                _ if target.is_vector() => value,
                (TypeCode::Enum | TypeCode::Set, _) if is_number => text(cast_to(value, EvalType::Int, eval)),
                (TypeCode::Enum | TypeCode::Set, _) => text(value),
                (_, EvalType::Int | EvalType::Decimal | EvalType::Real) if is_temporal => {
                    text(cast_to(value, EvalType::Decimal, eval))
                }
                (_, kind @ (EvalType::DateTime | EvalType::Duration)) if is_temporal => {
                    text(cast_to(value, kind, eval))
                }
                _ => text(value),
            };
            schema[position].field_type = exprs[position].field_type();
            columns[position].column.field_type = exprs[position].field_type();
        }
    }

    fn row_query(
        &mut self,
        info: &TableInfo,
        columns: &[usize],
        row: &[ast::Expr],
        named: &Scope,
    ) -> Result<Bound, PlanError> {
        let mut env = Env { scope: Rc::new(named.clone()), ..Env::empty("field list") };
        // A column has its default until it is given a value.
        for column in named.columns.iter().map(|own| &info.columns[own.ordinal]) {
            let default = self.default_value(column).ok().filter(Expr::is_constant);
            self.give_value(&mut env, info, column.offset, default.unwrap_or_else(Expr::null));
        }
        let (mut exprs, mut outputs) = (Vec::new(), Vec::new());
        for (value, offset) in row.iter().zip(columns) {
            let mut expr = match value {
                ast::Expr::Default(None) => self.own_default(&env.scope, &info.columns[*offset])?,
                ast::Expr::Default(Some(name)) => self.named_default(info, name)?,
                value => {
                    let column = &info.columns[*offset];
                    stored(self.bind_expr(&mut env, &as_sent(value, column))?, column)
                }
            };
            if named.columns.iter().any(|own| own.ordinal == *offset) {
                expr = Expr::Column(self.compute_once(&mut env.plan, expr));
                self.give_value(&mut env, info, *offset, expr.clone());
            }
            outputs.push(ScopeColumn::computed(self.computed_column(expr.field_type()), ""));
            exprs.push(expr);
        }
        let schema = outputs.iter().map(|column| column.column.clone()).collect();
        Ok(Bound { plan: Logical::Projection { child: Box::new(env.plan), exprs, schema }, columns: outputs })
    }

    /// What `DEFAULT` stores. Unlike `DEFAULT(column)`, it may read the row, and may lack a declared value.
    fn own_default(&mut self, row: &Rc<Scope>, column: &ColumnInfo) -> Result<Expr, PlanError> {
        let eval = self.cx.eval;
        match column.default() {
            DefaultValue::Expression(text) => Ok(stored(self.bind_text(row, text)?, column)),
            DefaultValue::Missing if column.field_type.code == TypeCode::Enum => Ok(Expr::int(1)),
            // It becomes the implicit default, with a warning.
            DefaultValue::Missing if eval.ignore_errors || !eval.sql_mode().is_strict() => Ok(Expr::null()),
            _ => self.default_value(column),
        }
    }

    /// Has the name of a column mean this value, as the column would hold it.
    fn give_value(&mut self, env: &mut Env<'_>, info: &TableInfo, offset: usize, value: Expr) {
        let column = self.compute_as_column(&mut env.plan, value, &info.columns[offset]);
        if let Some(own) = Rc::make_mut(&mut env.scope).columns.iter_mut().find(|own| own.ordinal == offset) {
            own.column = column;
        }
    }

    /// Computes the value that `column` would store.
    pub(super) fn compute_as_column(
        &mut self,
        plan: &mut Logical,
        value: Expr,
        column: &ColumnInfo,
    ) -> ColumnRef {
        let mut field_type = column.field_type.clone();
        field_type.flags.remove(TypeFlags::NOT_NULL);
        self.compute_once(plan, build_column_value(value, field_type))
    }

    pub(super) fn compute_once(&mut self, plan: &mut Logical, value: Expr) -> ColumnRef {
        let (column, mut schema) = (self.computed_column(value.field_type()), plan.schema());
        let exprs = schema.iter().cloned().map(Expr::Column).chain([value]).collect();
        schema.push(column.clone());
        plan.replace_with(|child| Logical::Projection { child: Box::new(child), exprs, schema });
        column
    }
}

/// A subquery of the target table sees the rows before its own, which are then among the transaction's writes.
pub(super) fn see_earlier_rows(plan: &mut Logical, target: &TableInfo) {
    match plan {
        Logical::DataSource(source) => source.dirty |= source.table.info.id == target.id,
        _ => plan.children_mut().into_iter().for_each(|child| deeper(|| see_earlier_rows(child, target))),
    }
}
