//! Comparisons whose meaning or plan depends on what is compared. `id = '5'` has to find its row by the key, also where
//! the text is a parameter or is computed.

use tidewater_expr::{ColumnRef, Expr, build_cast, hex_as_number};
use tidewater_parser::ast;
use tidewater_types::{Datum, EvalType, FieldType, Time, TypeCode, deeper};

use super::{Binder, Scope, ScopeColumn};
use crate::PlanError;
use crate::expr_tools::{has_parameter, is_deferred};
use crate::template::is_computed;

/// Above this, not every integer is a double.
const WHOLE_DOUBLE_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

impl Binder<'_> {
    /// A call of `eq` and its like, `in` or `between`.
    pub(super) fn compare(&mut self, name: &str, mut args: Vec<Expr>) -> Result<Expr, PlanError> {
        if let Some(template) = &mut self.template {
            template.compare(&mut args, self.cx);
            template.guard_times(name, &mut args, self.cx);
        }
        if let [first, others @ ..] = &mut args[..] {
            if let [second] = others {
                self.adapt(first, second);
            }
            others.iter_mut().for_each(|other| self.adapt(other, first));
        }
        self.call_comparison(name, args)
    }

    /// A comparison within CASE or with the rows of a subquery. As in MySQL, a parameter does not take the type of a
    /// column here.
    pub(super) fn compare_implied(&mut self, name: &str, mut args: Vec<Expr>) -> Result<Expr, PlanError> {
        if let Some(template) = self.template.as_mut().filter(|template| !template.replaces_literals()) {
            template.guard_offsets(&mut args, self.cx);
            template.guard_times(name, &mut args, self.cx);
        }
        self.call(name, args)
    }

    pub(super) fn call_comparison(&mut self, name: &str, args: Vec<Expr>) -> Result<Expr, PlanError> {
        let has_computed = self.template.is_some() && args.iter().any(is_computed);
        let call = self.call(name, args)?;
        if has_computed && let Some(template) = &mut self.template {
            template.note_converted(&call);
        }
        Ok(call)
    }

    /// As a conjunct of WHERE, `IS NULL` also finds `0000-00-00` in a DATE or DATETIME column that is declared NOT
    /// NULL, as in MySQL.
    pub(super) fn find_zero_dates(&self, scope: &Scope, condition: &mut Expr) -> Result<(), PlanError> {
        let Expr::Function(call) = condition else { return Ok(()) };
        match call.function.name {
            "and" => call.args.iter_mut().try_for_each(|arg| deeper(|| self.find_zero_dates(scope, arg))),
            "isnull" if self.is_required_date(scope, &call.args[0]) => {
                let date = call.args[0].clone();
                let zero = Expr::literal(Datum::Time(Time::ZERO), date.field_type());
                let is_zero = self.call("eq", vec![date, zero])?;
                *condition = self.call("or", vec![condition.clone(), is_zero])?;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Whether this is a DATE or DATETIME column that only an outer join can make NULL.
    fn is_required_date(&self, scope: &Scope, expr: &Expr) -> bool {
        let own = expr.field_type_ref();
        let id = match expr {
            _ if !matches!(own.code, TypeCode::Date | TypeCode::DateTime) => return false,
            Expr::Column(ColumnRef { unique_id, .. }) | Expr::Correlated { unique_id, .. } => *unique_id,
            _ => return false,
        };
        let is_declared = |column: &ScopeColumn| {
            let origin = column.origin?;
            let table = self.cx.info_schema.table_by_id(origin.table)?;
            // The column of a view or derived table is nullable in its own right.
            let is_stored =
                !column.db.is_empty() && table.name.as_str().eq_ignore_ascii_case(&column.org_table);
            Some(is_stored && table.columns.get(origin.offset)?.field_type.is_not_null())
        };
        let scopes = std::iter::once(scope).chain(self.outer.iter().map(|block| &*block.scope));
        own.is_not_null()
            || scopes
                .flat_map(|scope| &scope.columns)
                .find(|own| own.column.unique_id == id)
                .and_then(is_declared)
                == Some(true)
    }

    /// Makes a literal of a constant, so that the comparison can refine it, and an integer of a parameter that is one.
    fn adapt(&mut self, value: &mut Expr, other: &Expr) {
        let (from, to) = (value.field_type_ref().eval_type(), other.field_type_ref());
        let is_column = matches!(other, Expr::Column(_) | Expr::Correlated { .. });
        // Like a literal, a parameter takes the type of a TIME column.
        if to.code == TypeCode::Duration
            && is_column
            && matches!(value, Expr::Parameter { .. })
            && !value.is_implicit_parameter()
            && matches!(from, EvalType::Decimal | EvalType::String | EvalType::DateTime)
        {
            *value = build_cast(std::mem::replace(value, Expr::null()), FieldType::duration(to.fsp()));
        }
        let differs = match from {
            // Two digits are a year.
            EvalType::Int | EvalType::String | EvalType::Real | EvalType::Decimal
                if to.code == TypeCode::Year =>
            {
                is_column && matches!(value, Expr::Function(_))
            }
            EvalType::String | EvalType::Real => to.is_integer() || to.eval_type() == EvalType::Decimal,
            EvalType::Decimal => to.is_integer(),
            _ => false,
        };
        let is_constant = |side: &Expr| side.is_constant() && !side.is_correlated();
        if !differs || matches!(value, Expr::Literal { .. }) || !is_constant(value) || is_constant(other) {
            return;
        }
        match &*value {
            Expr::Parameter { index, .. }
                if to.is_integer() && self.cx.eval.params.get(*index).is_some_and(is_whole) =>
            {
                self.whole_parameters.push(*index);
                *value = build_cast(std::mem::replace(value, Expr::null()), FieldType::int());
            }
            _ if is_deferred(value) => self.cacheable &= !has_parameter(value),
            _ => *value = hex_as_number(std::mem::replace(value, Expr::null())).fold(self.cx.eval),
        }
    }
}

/// A TIME column is compared with the time of day of a computed constant, as with that of a literal. With `NOW()` or a
/// variable, MySQL instead places the column's value on the current date.
pub(super) fn convert_to_time_of_day(value: &mut Expr, written: &ast::Expr, other: &Expr) {
    let to = other.field_type_ref();
    let is_fixed = |part: &Expr| match part {
        Expr::Function(call) => call.function.is_pushable(),
        Expr::Literal { .. } | Expr::Parameter { .. } => !part.is_implicit_parameter(),
        _ => false,
    };
    if to.code == TypeCode::Duration
        && matches!(other, Expr::Column(_) | Expr::Correlated { .. })
        && matches!(value, Expr::Function(_))
        && value.field_type_ref().is_time()
        && !value.contains(&|part| !is_fixed(part))
        && !reads_variable(written)
    {
        *value = build_cast(std::mem::replace(value, Expr::null()), FieldType::duration(to.fsp()));
    }
}

/// In a condition, a bound variable cannot be told from a literal.
fn reads_variable(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::UserVariable(_))
        || expr.children().into_iter().any(|child| deeper(|| reads_variable(child)))
}

/// Whether a value is exactly a signed integer of 64 bits.
pub(crate) fn is_whole(value: &Datum) -> bool {
    match value {
        Datum::Bytes(text) => std::str::from_utf8(text).is_ok_and(|text| text.parse::<i64>().is_ok()),
        Datum::Double(value) => value.fract() == 0.0 && value.abs() < WHOLE_DOUBLE_MAX,
        Datum::Decimal(value) => *value == value.truncate(0) && value.to_i64().is_some(),
        _ => false,
    }
}
