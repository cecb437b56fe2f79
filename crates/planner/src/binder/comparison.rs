//! Comparisons whose meaning or plan depends on what is compared. `id = '5'` has to find its row by the key, also where
//! the text is a parameter or is computed.

use tidewater_expr::{Expr, build_cast, hex_as_number};
use tidewater_types::{Datum, EvalType, FieldType, Time, TypeCode};

use super::Binder;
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
        }
        if let [first, others @ ..] = &mut args[..] {
            if let [second] = others {
                self.adapt(first, second);
            }
            others.iter_mut().for_each(|other| self.adapt(other, first));
        }
        self.call_comparison(name, args)
    }

    pub(super) fn call_comparison(&mut self, name: &str, args: Vec<Expr>) -> Result<Expr, PlanError> {
        let has_computed = self.template.is_some() && args.iter().any(is_computed);
        let call = self.call(name, args)?;
        if has_computed && let Some(template) = &mut self.template {
            template.note_converted(&call);
        }
        Ok(call)
    }

    /// `IS NULL` in a WHERE. There MySQL has it find `0000-00-00` in a DATE or DATETIME that is NOT NULL.
    pub(super) fn is_null_or_zero_date(&mut self, arg: Expr) -> Result<Expr, PlanError> {
        let own = arg.field_type();
        let is_date = matches!(own.code, TypeCode::Date | TypeCode::DateTime);
        if is_date && own.is_not_null() && matches!(arg, Expr::Column(_)) {
            let zero = self.call("eq", vec![arg.clone(), Expr::literal(Datum::Time(Time::ZERO), own)])?;
            let is_null = self.call("isnull", vec![arg])?;
            return self.call("or", vec![is_null, zero]);
        }
        self.call("isnull", vec![arg])
    }

    /// Makes a literal of a constant, so that the comparison can refine it, and an integer of a parameter that is one.
    fn adapt(&mut self, value: &mut Expr, other: &Expr) {
        let (from, to) = (value.field_type_ref().eval_type(), other.field_type_ref());
        // Like a literal, a parameter takes the type of a TIME column.
        if to.code == TypeCode::Duration
            && matches!((&*value, other), (Expr::Parameter { .. }, Expr::Column(_)))
            && matches!(from, EvalType::Decimal | EvalType::String | EvalType::DateTime)
        {
            *value = build_cast(std::mem::replace(value, Expr::null()), FieldType::duration(to.fsp()));
        }
        let differs = match from {
            EvalType::String | EvalType::Real => to.is_integer() || to.eval_type() == EvalType::Decimal,
            EvalType::Decimal => to.is_integer(),
            _ => false,
        };
        if !differs || matches!(value, Expr::Literal { .. }) || !value.is_constant() || other.is_constant() {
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

/// Whether a value is exactly a signed integer of 64 bits.
pub(crate) fn is_whole(value: &Datum) -> bool {
    match value {
        Datum::Bytes(text) => std::str::from_utf8(text).is_ok_and(|text| text.parse::<i64>().is_ok()),
        Datum::Double(value) => value.fract() == 0.0 && value.abs() < WHOLE_DOUBLE_MAX,
        Datum::Decimal(value) => *value == value.truncate(0) && value.to_i64().is_some(),
        _ => false,
    }
}
