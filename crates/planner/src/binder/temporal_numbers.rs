//! Constant numbers that are compared with a date or time.
//!
//! MySQL converts a number as if it stored it in the column. If that fails, or if the other side is not a column, it
//! compares both sides as doubles.

use tidewater_expr::{ColumnRef, EvalContext, Expr, cast_to, keep_hidden_digits};
use tidewater_parser::ast;
use tidewater_types::number::parse_decimal;
use tidewater_types::{ConvertContext, Datum, EvalType, FieldType, SqlMode, TypeCode, convert, deeper};

use super::{Binder, Scope};
use crate::expr_tools::{visit, with_values};
use crate::template::converts;

impl Binder<'_> {
    /// Converts the constant numbers among the operands of a comparison, IN or BETWEEN. `written` is their syntax.
    pub(super) fn convert_numbers<'e>(
        &mut self,
        scope: &Scope,
        name: &str,
        args: &mut [Expr],
        written: impl IntoIterator<Item = &'e ast::Expr>,
    ) {
        let is_pair = args.len() == 2;
        let mut sides = args.iter().take(1 + usize::from(is_pair));
        let operand = match sides.find(|arg| is_temporal(arg) && varies(arg)) {
            Some(operand) if args.iter().any(is_constant_number) => operand.clone(),
            _ => return,
        };
        let (to, eval) = (operand.field_type_ref(), self.cx.eval);
        // An expression of a table definition must keep giving the values that its indexes contain.
        let written: Vec<_> = written.into_iter().filter(|_| !self.in_stored_expr).collect();
        let is_column = self.is_stored_column(scope, &operand);
        let mut numbers = Vec::new();
        for (index, arg) in args.iter_mut().enumerate().filter(|(_, arg)| is_constant_number(arg)) {
            let own = written.get(index).copied();
            let is_fixed = own.is_some_and(|own| self.make_literal(arg, own));
            let converted = if is_fixed && is_column {
                stored(arg, to, eval)
            } else if is_fixed && matches!(operand, Expr::Function(_)) {
                // Here both comparisons give the same result, and an index can serve that of dates.
                let is_day = matches!(arg, Expr::Literal { value: Datum::Int(10_000_101..=99_991_231), .. });
                (is_day && to.code == TypeCode::Date).then(|| arg.clone())
            } else {
                self.cast_if_valid(arg, &operand, own.is_some_and(|own| self.is_bound_parameter(own)))
            };
            numbers.push((index, is_fixed, converted));
        }
        let is_between = name == "between";
        let others = || args[1..].iter().filter(|arg| !is_constant_number(arg));
        let is_uniform = numbers.iter().all(|(_, is_fixed, own)| own.is_some() && *is_fixed == numbers[0].1)
            && others().all(|other| is_between && (is_temporal(other) || is_constant_text(other)));
        // Where only some of these convert, MySQL compares their internal form as a number and returns wrong rows.
        let has_one_type =
            is_column && (is_between || others().all(|own| own.field_type_ref().code == TypeCode::Null));
        let converts = is_pair
            || is_uniform
            || has_one_type
            || written.is_empty()
            || written.iter().any(|own| self.is_bound_parameter(own));
        for (index, _, converted) in numbers {
            let as_number = || cast_to(args[index].clone(), EvalType::Real, eval);
            args[index] = converted.filter(|_| converts).unwrap_or_else(as_number);
        }
    }

    fn is_stored_column(&self, scope: &Scope, expr: &Expr) -> bool {
        let (Expr::Column(ColumnRef { unique_id, .. }) | Expr::Correlated { unique_id, .. }) = expr else {
            return false;
        };
        let scopes = std::iter::once(scope).chain(self.outer.iter().map(|block| &*block.scope));
        scopes
            .flat_map(|scope| &scope.columns)
            .any(|own| own.column.unique_id == *unique_id && own.origin.is_some())
    }

    /// A parameter that replaces a literal is NOT NULL; see [`crate::template_parameter`].
    fn is_bound_parameter(&self, written: &ast::Expr) -> bool {
        matches!(written, ast::Expr::Parameter(index)
            if !self.cx.param_types.get(*index).is_some_and(FieldType::is_not_null))
    }

    fn reads_variable_or_parameter(&self, written: &ast::Expr) -> bool {
        matches!(written, ast::Expr::UserVariable(_))
            || self.is_bound_parameter(written)
            || written.children().into_iter().any(|child| deeper(|| self.reads_variable_or_parameter(child)))
    }

    /// Evaluates a constant, if the text of the statement determines it.
    fn make_literal(&mut self, constant: &mut Expr, written: &ast::Expr) -> bool {
        let reads_clock =
            |part: &Expr| part.is_implicit_parameter() || part.to_implicit_parameter().is_some();
        let eval = self.cx.eval;
        let mut known = with_values(constant, eval);
        if self.reads_variable_or_parameter(written)
            || constant.contains(&reads_clock)
            || !known.is_literal_only()
        {
            return false;
        }
        keep_hidden_digits(&mut known);
        // An error is left to the execution, which may never reach the expression.
        let Ok(value) = known.eval_datum(eval) else { return false };
        if let Some(template) = &mut self.template {
            visit(constant, &mut |part| {
                if let Expr::Parameter { index, .. } = part {
                    template.pin(*index, eval);
                }
            });
        }
        *constant = Expr::literal(value, known.field_type());
        true
    }

    /// Converts a number such as `NOW() - 100` while it is a valid date or time. MySQL does so only to search an index.
    fn cast_if_valid(&mut self, number: &Expr, operand: &Expr, is_parameter: bool) -> Option<Expr> {
        let (from, to) = (number.field_type_ref().eval_type(), operand.field_type_ref().eval_type());
        let is_convertible = match (from, to) {
            // Some drivers send all numbers as doubles.
            (EvalType::Real, EvalType::DateTime) if is_parameter => true,
            // The comparison itself decides for a plain value.
            _ if !matches!(number, Expr::Function(_)) && !number.is_implicit_parameter() => {
                return Some(number.clone());
            }
            (EvalType::Int, _) | (EvalType::Decimal, EvalType::DateTime) => {
                !matches!(operand, Expr::Function(_))
            }
            _ => false,
        };
        let cast = is_convertible.then(|| cast_to(number.clone(), to, self.cx.eval))?;
        let is_valid = converts(&cast, self.cx.eval);
        if let Some(template) = &mut self.template {
            template.guard_cast(cast.clone(), is_valid);
        }
        is_valid.then_some(cast)
    }
}

/// The literal that a column of this type would store, if any. The 31st is a day of every month here.
fn stored(constant: &Expr, to: &FieldType, eval: &EvalContext) -> Option<Expr> {
    let value = match constant {
        // The shortest form of a double lacks digits that decide the fraction of a second.
        Expr::Literal { value: Datum::Double(real), .. } => {
            Datum::Decimal(parse_decimal(format!("{real:.9}").as_bytes()).value)
        }
        Expr::Literal { value, .. } if !value.is_null() => value.clone(),
        _ => return None,
    };
    // Only a TIMESTAMP refuses a day with a fraction.
    if to.code == TypeCode::Timestamp
        && matches!(value, Datum::Decimal(day) if day.to_f64() < 1e8 && day != day.truncate(0))
    {
        return None;
    }
    let mode = eval.sql_mode().difference(SqlMode::NO_ZERO_DATE) | SqlMode::ALLOW_INVALID_DATES;
    let context =
        ConvertContext { strict: true, time_zone: eval.time_zone().clone(), ..ConvertContext::new(mode) };
    let field_type = match to.code {
        TypeCode::Date => FieldType::date(),
        TypeCode::Duration => FieldType::duration(to.fsp()),
        _ => FieldType::datetime(to.fsp()),
    };
    Some(Expr::literal(convert(&value, to, &context).ok()?, field_type.not_null()))
}

fn varies(arg: &Expr) -> bool {
    !arg.is_constant() || arg.is_correlated()
}

pub(super) fn is_temporal(arg: &Expr) -> bool {
    matches!(arg.field_type_ref().eval_type(), EvalType::DateTime | EvalType::Duration)
}

fn is_constant_text(arg: &Expr) -> bool {
    arg.field_type_ref().is_string() && !varies(arg)
}

fn is_constant_number(arg: &Expr) -> bool {
    let own = arg.field_type_ref();
    matches!(own.eval_type(), EvalType::Int | EvalType::Decimal | EvalType::Real)
        && !matches!(own.code, TypeCode::Null | TypeCode::Enum | TypeCode::Set | TypeCode::Year)
        && !varies(arg)
}
