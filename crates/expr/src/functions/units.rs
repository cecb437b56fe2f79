//! Amounts with units that people can read: FORMAT_BYTES, FORMAT_PICO_TIME, FORMAT_NANO_TIME.

use tidewater_types::{Datum, EvalType, FieldType};

use crate::error::ExprError;
use crate::registry::{FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("format_bytes", 1, 1, infer, Kernel::Strict(|_, a| Ok(scaled(&a[0], 1.0, BYTES)))),
    FunctionDef::new(
        "format_nano_time",
        1,
        1,
        infer,
        Kernel::Strict(|_, a| Ok(scaled(&a[0], 1000.0, TIMES))),
    ),
    FunctionDef::new("format_pico_time", 1, 1, infer, Kernel::Strict(|_, a| Ok(scaled(&a[0], 1.0, TIMES)))),
];

/// Units, smallest first, each with what it has of the base.
type Units = &'static [(f64, &'static str)];

const BYTES: Units = &[
    (1.0, "bytes"),
    (1024.0, "KiB"),
    (1_048_576.0, "MiB"),
    (1_073_741_824.0, "GiB"),
    (1_099_511_627_776.0, "TiB"),
    (1_125_899_906_842_624.0, "PiB"),
    (1_152_921_504_606_846_976.0, "EiB"),
];

/// Of picoseconds.
const TIMES: Units = &[
    (1.0, "ps"),
    (1e3, "ns"),
    (1e6, "us"),
    (1e9, "ms"),
    (1e12, "s"),
    (6e13, "min"),
    (3.6e15, "h"),
    (8.64e16, "d"),
];

fn infer(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Real);
    i.collation = i.ctx.collation();
    Ok(i.text(20))
}

/// `each` is what one of the value's own units has of the base. Whole numbers of these are shown without a fraction.
fn scaled(value: &Datum, each: f64, units: Units) -> Datum {
    let Datum::Double(count) = value else { return Datum::Null };
    let amount = count * each;
    let known = units.iter().rfind(|(size, _)| amount.abs() >= *size && *size >= each);
    let (size, unit) =
        known.or_else(|| units.iter().find(|(size, _)| *size >= each)).copied().unwrap_or(units[0]);
    let scaled = amount / size;
    let text = if size <= each {
        format!("{count:.0} {unit}")
    } else if scaled.abs() >= 100_000.0 {
        let exponent = scaled.abs().log10().floor() as i32;
        format!("{:.2}e+{exponent:02} {unit}", scaled / 10f64.powi(exponent))
    } else {
        format!("{scaled:.2} {unit}")
    };
    Datum::Bytes(text.into_bytes())
}
