//! Long lists of constant rows: `VALUES ROW(..), ..` and `(a, b) IN ((1, 2), ..)`.
//!
//! They are one table, and the latter a join with it. As alternatives of a condition a thousand rows would be a
//! thousand comparisons for each row of the table.

use std::collections::HashSet;

use tidewater_expr::{Expr, TableFunction, cast_datum, common_type};
use tidewater_parser::ast;
use tidewater_types::{Datum, FieldType};

use super::{Binder, Bound, Env, ScopeColumn};
use crate::PlanError;
use crate::expr_tools::{disjunction, same};
use crate::logical::{Generate, Logical};

/// Shorter lists are conditions, which may become ranges of an index.
const ROWS_MIN: usize = 128;

/// Whether this is a test against a list of many constant rows.
pub(super) fn is_long_row_list(expr: &ast::Expr) -> bool {
    let ast::Expr::InList { expr, list, .. } = expr else { return false };
    let ast::Expr::Row(row) = &**expr else { return false };
    let is_constant = |item: &ast::Expr| match item {
        ast::Expr::Row(values) => values.len() == row.len() && values.iter().all(is_literal),
        _ => false,
    };
    list.len() >= ROWS_MIN && list.iter().all(is_constant)
}

fn is_literal(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Literal(_) => true,
        ast::Expr::Unary { op: ast::UnaryOp::Minus, expr } => matches!(&**expr, ast::Expr::Literal(_)),
        _ => false,
    }
}

/// A row of constants, each with its type.
type Row = Vec<(Datum, FieldType)>;

/// How a row is tested against a long list.
pub(super) enum RowList {
    /// The row as it is compared, and the list.
    Table(Vec<Expr>, Box<Bound>),
    /// The values of some position are compared in several ways.
    Condition(Expr),
}

impl Binder<'_> {
    /// Rows of constants as a table; `None` if there are few, or if the values of a column are of several types.
    pub(super) fn constant_rows<'r>(
        &mut self,
        rows: impl Iterator<Item = &'r [ast::Expr]> + Clone,
    ) -> Result<Option<Bound>, PlanError> {
        let is_constant = rows.clone().all(|row| row.iter().all(is_literal));
        if rows.clone().count() < ROWS_MIN || !is_constant {
            return Ok(None);
        }
        self.bind_constants(rows)?.map_or(Ok(None), |values| self.constant_table(values))
    }

    fn bind_constants<'r>(
        &mut self,
        rows: impl Iterator<Item = &'r [ast::Expr]>,
    ) -> Result<Option<Vec<Row>>, PlanError> {
        let (mut env, mut values) = (Env::empty("field list"), Vec::new());
        for row in rows {
            let mut bound = Vec::with_capacity(row.len());
            for value in row {
                match self.bind_expr(&mut env, value)? {
                    Expr::Literal { value, field_type } => bound.push((value, field_type)),
                    _ => return Ok(None),
                }
            }
            values.push(bound);
        }
        Ok(Some(values))
    }

    fn constant_table(&mut self, values: Vec<Row>) -> Result<Option<Bound>, PlanError> {
        let width = values[0].len();
        let mut types = Vec::with_capacity(width);
        for position in 0..width {
            let mut known: Vec<&FieldType> = Vec::new();
            for row in &values {
                let (value, field_type) = &row[position];
                if !value.is_null() && !known.contains(&field_type) {
                    known.push(field_type);
                }
            }
            if known.iter().any(|one| one.eval_type() != known[0].eval_type()) {
                return Ok(None);
            }
            types.push(if known.is_empty() { FieldType::null() } else { common_type(&known) });
        }
        let has_null = |position: usize| values.iter().any(|row| row[position].0.is_null());
        for (position, field_type) in types.iter_mut().enumerate() {
            if has_null(position) {
                field_type.flags.remove(tidewater_types::TypeFlags::NOT_NULL);
            }
        }
        let mut table: Vec<Vec<Datum>> = Vec::with_capacity(values.len());
        for row in values {
            let cast =
                row.iter().zip(&types).map(|((value, from), to)| cast_datum(value, from, to, self.cx.eval));
            table.push(cast.collect::<Result<_, _>>()?);
        }
        let columns: Vec<_> =
            types.iter().map(|field_type| self.computed_column(field_type.clone())).collect();
        columns.iter().for_each(|column| self.computed.note_literals(column));
        let scope = columns.iter().cloned().enumerate();
        let scope = scope.map(|(at, column)| ScopeColumn::computed(column, format!("column_{at}"))).collect();
        let plan = Logical::Generate(Box::new(Generate {
            child: Env::empty("field list").plan,
            function: TableFunction::Rows(table.into(), types),
            args: Vec::new(),
            columns,
            outer: false,
            has_distinct_rows: false,
            is_optional: false,
            consumed: Default::default(),
        }));
        Ok(Some(Bound { plan, columns: scope }))
    }

    /// The rows of such a list, each integer row once: then no row of the table has two matches.
    pub(super) fn row_list(&mut self, left: Vec<Expr>, list: &[ast::Expr]) -> Result<RowList, PlanError> {
        let rows = list.iter().map(|item| match item {
            ast::Expr::Row(values) => values.as_slice(),
            _ => &[],
        });
        let (mut compared, mut table) = (left.clone(), None);
        if let Some(mut values) = self.bind_constants(rows.clone())?
            && self.convert_constants(&mut compared, &mut values)?
        {
            table = self.constant_table(values)?;
        }
        let Some(mut bound) = table else {
            let (mut env, mut any) = (Env::empty("where clause"), Vec::new());
            for row in rows {
                let row =
                    row.iter().map(|value| self.bind_expr(&mut env, value)).collect::<Result<_, _>>()?;
                any.push(self.compare_rows(ast::BinaryOp::Eq, left.clone(), row)?);
            }
            return Ok(RowList::Condition(disjunction(any, self.cx.eval)?));
        };
        if let Logical::Generate(generate) = &mut bound.plan
            && let TableFunction::Rows(rows, _) = &mut generate.function
            && rows.iter().all(|row| integers(row).is_some())
        {
            let mut seen = HashSet::new();
            *rows = rows.iter().filter(|row| seen.insert(integers(row))).cloned().collect();
            generate.has_distinct_rows = true;
        }
        Ok(RowList::Table(compared, Box::new(bound)))
    }

    /// Converts both sides as `=` would for each constant, which a join with their table cannot do: `'9:30'` is a time
    /// beside a TIME column. Returns false if the constants of a position are not all compared in one way.
    fn convert_constants(&mut self, left: &mut [Expr], rows: &mut [Row]) -> Result<bool, PlanError> {
        for (position, operand) in left.iter_mut().enumerate() {
            let own = operand.field_type();
            let needs_none = |(value, of): &(Datum, FieldType)| {
                value.is_null()
                    || (own.is_integer() && of.is_integer())
                    || (own.is_text() && of.is_text() && own.charset() == of.charset())
            };
            if rows.iter().all(|row| needs_none(&row[position])) {
                continue;
            }
            let mut converted: Option<Expr> = None;
            for constant in
                rows.iter_mut().map(|row| &mut row[position]).filter(|(value, _)| !value.is_null())
            {
                let literal = Expr::Literal { value: constant.0.clone(), field_type: constant.1.clone() };
                let equal = self.compare_rows(ast::BinaryOp::Eq, vec![operand.clone()], vec![literal])?;
                let Some([side, Expr::Literal { value, field_type }]) =
                    equal.as_call("eq").map(|call| &call.args[..])
                else {
                    return Ok(false);
                };
                if !same(converted.get_or_insert_with(|| side.clone()), side) {
                    return Ok(false);
                }
                *constant = (value.clone(), field_type.clone());
            }
            *operand = converted.unwrap_or_else(|| operand.clone());
        }
        Ok(true)
    }
}

/// A row as integers, if it is one of them.
fn integers(row: &[Datum]) -> Option<Vec<i128>> {
    row.iter()
        .map(|value| match value {
            Datum::Int(value) => Some(i128::from(*value)),
            Datum::UInt(value) => Some(i128::from(*value)),
            _ => None,
        })
        .collect()
}
