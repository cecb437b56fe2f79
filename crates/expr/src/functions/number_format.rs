//! FORMAT: numbers as people of a locale write them.

use tidewater_types::{Datum, EvalType, FieldType, MAX_SCALE};

use super::locale;
use super::string::{bytes, int};
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // number, digits of the fraction [, locale]
    FunctionDef::new("format", 2, 3, infer_format, Kernel::Row(format)),
];

fn infer_format(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.widen_quotients();
    let is_real = i.arg(0).eval_type() == EvalType::Real || i.arg(0).is_string();
    i.cast(0, if is_real { EvalType::Real } else { EvalType::Decimal });
    i.cast(1, EvalType::Int);
    i.cast(2, EvalType::String);
    i.collation = i.ctx.collation();
    // A double has up to 309 digits and 102 separators before its 30 decimal places.
    Ok(i.text(if is_real { 443 } else { 100 }))
}

fn format(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    if args[..2].iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let locale = match args.get(2) {
        None => locale::english(),
        Some(name) => {
            let name = if name.is_null() { "NULL".into() } else { String::from_utf8_lossy(bytes(name)) };
            locale::find(&name).unwrap_or_else(|| {
                call.eval.warn(1649, format!("Unknown locale: '{name}'"));
                locale::english()
            })
        }
    };
    let places = int(&args[1]).clamp(0, i64::from(MAX_SCALE)) as i32;
    let text = match &args[0] {
        Datum::Decimal(value) => {
            let rounded = value.round(places).and_then(|value| value.rescale(65, places as u8));
            // Digits that do not fit are those of the fraction: the number is shown with fewer.
            rounded.unwrap_or(*value).to_string()
        }
        Datum::Double(value) => tidewater_types::number::fixed_f64(*value, places as usize),
        _ => return Ok(Datum::Null),
    };
    Ok(Datum::Bytes(locale.group_digits(&text).into_bytes()))
}
