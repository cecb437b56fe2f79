//! Strings that a client binds to `?` among numbers, dates or binary strings.
//!
//! Many drivers send decimals and long integers as strings. MySQL gives such a parameter the type of the other
//! operands. As a string it would be computed as a double, and `price * ?` or `COALESCE(?, id)` would lose digits.
//! `IF(c, ?, f)` would be a string, which has only six digits of a FLOAT. Dates arrive as strings too, and
//! `COALESCE(ended, ?)` would be compared and returned as text.

use tidewater_expr::{Expr, build_cast};
use tidewater_parser::ast;
use tidewater_types::{Datum, EvalType, FieldType, SqlMode, Time, TypeCode, TypeFlags};

use super::Binder;

const PRECISION_MAX: u8 = 65;
const SCALE_MAX: usize = 30;

/// What decides the type of a string that is a number in plain notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NumberForm {
    /// `None` if it is a signed integer of 64 bits.
    scale: Option<u8>,
    is_negative: bool,
}

impl NumberForm {
    pub(crate) fn of(value: &Datum) -> Option<Self> {
        let Datum::Bytes(text) = value else { return None };
        let text = std::str::from_utf8(text).ok()?;
        let (is_negative, digits) = text.strip_prefix('-').map_or((false, text), |digits| (true, digits));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let is_plain = !whole.is_empty()
            && whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit())
            && fraction.len() <= SCALE_MAX
            && whole.len() + fraction.len() <= PRECISION_MAX.into();
        is_plain.then(|| Self {
            scale: text.parse::<i64>().is_err().then_some(fraction.len() as u8),
            is_negative,
        })
    }
}

/// What decides the type of a string that is a valid date in ISO form, without an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeForm {
    Date,
    DateTime,
}

impl TimeForm {
    pub(crate) fn of(value: &Datum) -> Option<Self> {
        const LONGEST: &[u8] = b"0000-00-00 00:00:00.000000000";
        let Datum::Bytes(text) = value else { return None };
        let form = match text.len() {
            10 => Self::Date,
            19 | 21..=29 => Self::DateTime,
            _ => return None,
        };
        let text = std::str::from_utf8(text).ok()?;
        let shape = text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
        let is_valid = shape.eq(LONGEST[..text.len()].iter().copied())
            && Time::parse(text, 6, SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE).is_ok();
        is_valid.then_some(form)
    }
}

impl Binder<'_> {
    /// [`Self::type_parameters`] for the possible results of a conditional function. If the other operands are dates,
    /// the bound strings become dates too, unless one of them is not a date.
    pub(super) fn type_result_parameters<'e>(
        &mut self,
        operands: impl IntoIterator<Item = (&'e ast::Expr, &'e mut Expr)>,
    ) {
        let mut operands: Vec<_> = operands.into_iter().collect();
        let (mut untyped, mut others) = (Vec::new(), Vec::new());
        for (position, (written, operand)) in operands.iter().enumerate() {
            match **written {
                ast::Expr::Parameter(index) if self.is_untyped(index) => untyped.push((position, index)),
                _ => others.push(operand.field_type_ref().code),
            }
        }
        others.retain(|code| *code != TypeCode::Null);
        let are_dates = others
            .iter()
            .all(|code| matches!(code, TypeCode::Date | TypeCode::DateTime | TypeCode::Timestamp));
        if others.is_empty() || !are_dates {
            return self.type_parameters(operands);
        }
        let mut forms = Vec::new();
        for &(_, index) in &untyped {
            let form = self.cx.eval.params.get(index).and_then(TimeForm::of);
            match &mut self.template {
                Some(template) => template.require_time_form(index, form),
                None => self.cacheable = false,
            }
            forms.push(form);
        }
        if forms.contains(&None) {
            return;
        }
        let has_time_of_day =
            forms.contains(&Some(TimeForm::DateTime)) || others.iter().any(|code| *code != TypeCode::Date);
        let to = if has_time_of_day { FieldType::datetime(6) } else { FieldType::date() };
        for (position, _) in untyped {
            convert(operands[position].1, to.clone());
        }
    }

    /// Converts the bound strings among some operands to numbers, if the other operands are numbers. Among exact
    /// numbers, a string that is no number stays as it is.
    pub(super) fn type_parameters<'e>(
        &mut self,
        operands: impl IntoIterator<Item = (&'e ast::Expr, &'e mut Expr)>,
    ) {
        let (mut untyped, mut has_number, mut has_unsigned) = (Vec::new(), false, false);
        let mut has_real = false;
        for (written, operand) in operands {
            let own = operand.field_type_ref();
            match *written {
                ast::Expr::Parameter(index) if self.is_untyped(index) => untyped.push((index, operand)),
                _ if own.code == TypeCode::Null => {}
                _ if own.is_integer() || matches!(own.code, TypeCode::NewDecimal | TypeCode::Bit) => {
                    (has_number, has_unsigned) = (true, has_unsigned || own.is_unsigned());
                }
                _ if own.eval_type() == EvalType::Real => has_real = true,
                _ => return,
            }
        }
        if has_real {
            return untyped.into_iter().for_each(|(_, operand)| convert(operand, FieldType::double()));
        }
        for (index, operand) in untyped.into_iter().filter(|_| has_number) {
            let form = self.cx.eval.params.get(index).and_then(NumberForm::of);
            match &mut self.template {
                Some(template) => template.require_form(index, form),
                None => self.cacheable = false,
            }
            let to = match form {
                None => continue,
                // An unsigned operand would make a negative result an error.
                Some(NumberForm { scale: None, is_negative }) if !(is_negative && has_unsigned) => {
                    FieldType::int()
                }
                Some(NumberForm { scale, .. }) => FieldType::decimal(PRECISION_MAX, scale.unwrap_or(0)),
            };
            convert(operand, to);
        }
    }

    /// Makes a bound string the binary operand of a bit operation, if the other operand is a binary string.
    pub(super) fn type_bit_parameter(&self, written: &ast::Expr, operand: &mut Expr, other: &Expr) {
        let other_type = other.field_type_ref();
        if matches!(*written, ast::Expr::Parameter(index) if self.is_untyped(index))
            && other_type.is_binary_string()
            && !other.is_constant()
        {
            convert(operand, FieldType::binary_string());
        }
    }

    /// The same for the first argument of IN or BETWEEN alone. The comparison converts the others.
    pub(super) fn type_compared_parameter(&mut self, written: &ast::Expr, args: &mut [Expr]) {
        if matches!(*written, ast::Expr::Parameter(index) if self.is_untyped(index))
            && args.iter().any(|arg| !arg.is_constant())
        {
            let typed = ast::Expr::Literal(ast::Literal::Null);
            self.type_parameters(std::iter::once(written).chain(std::iter::repeat(&typed)).zip(args));
        }
    }

    fn is_untyped(&self, index: usize) -> bool {
        self.cx.param_types.get(index).is_some_and(|own| own.flags.contains(TypeFlags::UNTYPED))
    }
}

fn convert(operand: &mut Expr, to: FieldType) {
    *operand = build_cast(std::mem::replace(operand, Expr::null()), to);
}
