//! Sums, differences and products of decimals in 64 bits. Hot path: `price * (1 - discount) * (1 + tax)`.
//!
//! Decimal columns have 128 bits, and each operation on them checks each row. Here the values are narrowed once, at the
//! leaves of the expression, and their largest magnitude tells beforehand that no operation overflows. Where it does
//! not, the kernels of `functions::arithmetic` take over.

use arrow::array::{Array, Decimal128Array};
use arrow::buffer::NullBuffer;
use tidewater_chunk::{Chunk, DECIMAL128_DIGITS, map_pairs, narrowed, vectorized};
use tidewater_types::{TypeCode, deeper};

use crate::context::EvalContext;
use crate::expr::{Expr, FunctionCall};
use crate::value::{Decimals, Value};

/// Longer expressions are not tried as a whole: each of their parts would be tried again after a failure.
const DEPTH_MAX: usize = 8;

/// The value of a call of two or more operations, if all that it computes fits into 64 bits.
pub(crate) fn evaluate(call: &FunctionCall, ctx: &EvalContext, chunk: &Chunk) -> Option<Value> {
    if !is_arithmetic(call, DEPTH_MAX) || !call.args.iter().any(|arg| matches!(arg, Expr::Function(_))) {
        return None;
    }
    let Small { values: Values::Column(values, nulls), scale, .. } = Small::of_call(call, ctx, chunk)? else {
        return None;
    };
    let (values, _) = map_pairs(&values, &values, |value, _| (i128::from(value), false));
    let array = Decimal128Array::new(values.into(), nulls);
    let array = array.with_precision_and_scale(DECIMAL128_DIGITS, scale as i8).ok()?;
    Some(Value::Array(std::sync::Arc::new(array)))
}

/// Whether it has only our operations, on operands that may be evaluated twice.
fn is_arithmetic(call: &FunctionCall, depth: usize) -> bool {
    call.field_type.code == TypeCode::NewDecimal
        && matches!(call.function.name, "plus" | "minus" | "mul")
        && depth > 0
        && call.args.iter().all(|arg| match arg {
            Expr::Function(inner) => is_arithmetic(inner, depth - 1),
            leaf => leaf.field_type_ref().code == TypeCode::NewDecimal,
        })
}

/// Scaled values, of which none is further from zero than `bound`.
struct Small {
    values: Values,
    bound: i64,
    scale: u8,
}

enum Values {
    Column(Vec<i64>, Option<NullBuffer>),
    Constant(i64),
}

impl Small {
    fn of(expr: &Expr, ctx: &EvalContext, chunk: &Chunk) -> Option<Self> {
        if let Expr::Function(call) = expr {
            return deeper(|| Self::of_call(call, ctx, chunk));
        }
        match expr.eval_value(ctx, chunk).ok()?.decimals() {
            Decimals::Narrow(array) => {
                let (values, bound) = narrowed(&array.values()[..chunk.num_rows()])?;
                let values = Values::Column(values, array.nulls().cloned());
                Some(Self { values, bound, scale: array.scale() as u8 })
            }
            Decimals::Constant(Some(decimal)) => {
                let value = i64::try_from(decimal.to_i128()?).ok()?;
                Some(Self {
                    values: Values::Constant(value),
                    bound: value.checked_abs()?,
                    scale: decimal.scale(),
                })
            }
            Decimals::Wide(_) | Decimals::Constant(None) => None,
        }
    }

    fn of_call(call: &FunctionCall, ctx: &EvalContext, chunk: &Chunk) -> Option<Self> {
        let [left, right] = &call.args[..] else { return None };
        let (left, right) = (Self::of(left, ctx, chunk)?, Self::of(right, ctx, chunk)?);
        let scale = u8::try_from(call.field_type.decimals).ok()?;
        if call.function.name == "mul" {
            let bound = left.bound.checked_mul(right.bound).filter(|_| left.scale + right.scale == scale)?;
            return Some(Self { values: left.values.zip(right.values, i64::wrapping_mul), bound, scale });
        }
        let (left, right) = (left.in_scale(scale)?, right.in_scale(scale)?);
        let bound = left.bound.checked_add(right.bound)?;
        let values = match call.function.name {
            "plus" => left.values.zip(right.values, i64::wrapping_add),
            _ => left.values.zip(right.values, i64::wrapping_sub),
        };
        Some(Self { values, bound, scale })
    }

    fn in_scale(self, scale: u8) -> Option<Self> {
        if scale == self.scale {
            return Some(self);
        }
        let factor = 10i64.checked_pow(scale.checked_sub(self.scale)?.into())?;
        let bound = self.bound.checked_mul(factor)?;
        Some(Self { values: self.values.zip(Values::Constant(factor), i64::wrapping_mul), bound, scale })
    }
}

impl Values {
    /// The results take the place of an operand.
    fn zip(self, right: Self, operation: impl Fn(i64, i64) -> i64) -> Self {
        match (self, right) {
            (Self::Column(mut left, left_nulls), Self::Column(right, right_nulls)) => {
                vectorized(&mut left, |left| {
                    left.iter_mut().zip(&right).for_each(|(left, right)| *left = operation(*left, *right))
                });
                Self::Column(left, NullBuffer::union(left_nulls.as_ref(), right_nulls.as_ref()))
            }
            (Self::Column(mut left, nulls), Self::Constant(right)) => {
                vectorized(&mut left, |left| {
                    left.iter_mut().for_each(|left| *left = operation(*left, right))
                });
                Self::Column(left, nulls)
            }
            (Self::Constant(left), Self::Column(mut right, nulls)) => {
                vectorized(&mut right, |right| {
                    right.iter_mut().for_each(|right| *right = operation(left, *right))
                });
                Self::Column(right, nulls)
            }
            (Self::Constant(left), Self::Constant(right)) => Self::Constant(operation(left, right)),
        }
    }
}
