//! TiDB's and MySQL's vector functions, and the meaning of other functions and casts for vectors.

use arrow::array::Float64Builder;
use tidewater_chunk::vectorized;
use tidewater_types::vector::{self, Metric, VectorError};
use tidewater_types::{Datum, ErrorDefinition, EvalType, FieldType, TypeCode};

use crate::cast::cast_datum;
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::{build_cast, build_function, conversion};
use crate::kernels::doubles;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};
use crate::value::{Strings, Value};

const TO_VECTOR_CONVERSION: ErrorDefinition =
    ErrorDefinition::new(6138, b"HY000", "Data cannot be converted to a valid vector: '%-.128s'");
const UNSUPPORTED_CAST: ErrorDefinition =
    ErrorDefinition::new(1105, b"HY000", "cannot cast from vector to %s");

/// The stored form as a plain binary string, which compares like the vector.
const SORT_KEY: &str = "vec_sort_key";

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new(Metric::L1.function(), 2, 2, infer_double, Kernel::Vector(distance)),
    FunctionDef::new(Metric::L2.function(), 2, 2, infer_double, Kernel::Vector(distance)),
    FunctionDef::new(Metric::Cosine.function(), 2, 2, infer_double, Kernel::Vector(distance)),
    FunctionDef::new(Metric::NegativeInnerProduct.function(), 2, 2, infer_double, Kernel::Vector(distance)),
    FunctionDef::new("vec_l2_norm", 1, 1, infer_double, Kernel::Vector(norm)),
    FunctionDef::new("vec_dims", 1, 1, |i| of_vectors(i, FieldType::int()), Kernel::Vector(dimensions)),
    FunctionDef::new("vec_from_text", 1, 1, infer_vector, Kernel::Vector(|_, args| Ok(args[0].clone()))),
    FunctionDef::new("vec_as_text", 1, 1, infer_text, Kernel::Strict(as_text)),
    FunctionDef::new("string_to_vector", 1, 1, |_| Ok(FieldType::vector(None)), Kernel::Strict(from_string)),
    FunctionDef::new("vector_to_string", 1, 1, infer_text, Kernel::Strict(to_scientific)),
    FunctionDef::new("distance", 3, 3, infer_named_distance, Kernel::Strict(named_distance)),
    FunctionDef::new("vec_plus", 2, 2, infer_vector, Kernel::Strict(|_, args| combine(args, |x, y| x + y))),
    FunctionDef::new("vec_minus", 2, 2, infer_vector, Kernel::Strict(|_, args| combine(args, |x, y| x - y))),
    FunctionDef::new("vec_mul", 2, 2, infer_vector, Kernel::Strict(|_, args| combine(args, |x, y| x * y))),
    FunctionDef::new(
        SORT_KEY,
        1,
        1,
        |i| of_vectors(i, FieldType::binary_string()),
        Kernel::Vector(|_, args| Ok(args[0].clone())),
    ),
];

/// Rewrites a call that has a vector among its arguments, unless the function accepts vectors as they are.
pub(super) fn rewrite(name: &str, args: &[Expr], ctx: &EvalContext) -> Result<Option<Expr>, ExprError> {
    let key = |arg: &Expr| conversion(SORT_KEY, to_vector(arg.clone()), FieldType::binary_string());
    let on_keys = || build_function(name, args.iter().map(key).collect(), ctx);
    let on_strings = |to: FieldType| {
        let string = |arg: &Expr| {
            if arg.field_type_ref().is_vector() { build_cast(arg.clone(), to.clone()) } else { arg.clone() }
        };
        build_function(name, args.iter().map(string).collect(), ctx)
    };
    // An index can serve DISTANCE() only under the name of its metric.
    if let ("distance", [a, b, Expr::Literal { value, .. }]) = (name, args)
        && let Ok(metric @ (Metric::L1 | Metric::L2 | Metric::Cosine)) = named_metric(value)
    {
        return build_function(metric.function(), vec![a.clone(), b.clone()], ctx).map(Some);
    }
    let rewritten = match name {
        "plus" | "minus" | "mul" => build_function(&format!("vec_{name}"), args.to_vec(), ctx),
        "eq" | "ne" | "lt" | "le" | "gt" | "ge" | "nulleq" | "in" | "between" | "not_between" => on_keys(),
        "greatest" | "least" | "nullif" => on_keys().map(to_vector),
        "length" | "bit_length" | "hex" | "to_base64" => on_strings(FieldType::binary_string()),
        "div" | "intdiv" | "mod" | "unaryminus" => {
            Err(ExprError::WrongArguments { function: name.to_owned() })
        }
        "case" | "case_value" | "if" | "ifnull" | "coalesce" | "isnull" | "is_not_null" | "any_value"
        | "row" | "setvar" | "name_const" | "binary" | "cast" | "column_value" => return Ok(None),
        _ if FUNCTIONS.iter().any(|function| function.name == name) => return Ok(None),
        _ => on_strings(text_type(ctx)),
    };
    rewritten.map(Some)
}

/// Casts a value that is not NULL from or to a vector type.
pub(crate) fn cast(
    value: &Datum,
    from: &FieldType,
    to: &FieldType,
    ctx: &EvalContext,
) -> Result<Datum, ExprError> {
    if to.is_vector() {
        return vector::from_value(value, Some(from), to).map(Datum::Bytes).map_err(refused);
    }
    if !matches!(to.eval_type(), EvalType::String | EvalType::Json) {
        return Err(ExprError::Refused(Box::new(UNSUPPORTED_CAST.with(&[&to.to_sql()]))));
    }
    let (value, from) = vector::export(&value.to_text(), to);
    cast_datum(&value, &from, to, ctx)
}

/// The type of a vector's text form.
pub(crate) fn text_type(ctx: &EvalContext) -> FieldType {
    let text = FieldType::new(TypeCode::LongBlob);
    // A cast to a binary string would return the binary form.
    Some(text.clone().with_collation(ctx.collation())).filter(FieldType::is_text).unwrap_or(text)
}

fn refused(error: VectorError) -> ExprError {
    ExprError::Refused(Box::new(error.into()))
}

fn to_vector(expr: Expr) -> Expr {
    build_cast(expr, FieldType::vector(None))
}

fn of_vectors(i: &mut Inference<'_>, result: FieldType) -> Result<FieldType, ExprError> {
    (0..2).for_each(|index| i.cast_as(index, FieldType::vector(None)));
    i.collation = result.collation;
    Ok(result)
}

fn infer_double(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    of_vectors(i, FieldType::double())
}

fn infer_vector(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    of_vectors(i, FieldType::vector(None))
}

fn infer_text(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let text = text_type(i.ctx);
    of_vectors(i, text)
}

fn infer_named_distance(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(2, EvalType::String);
    infer_double(i)
}

/// Decodes the vectors of an argument into one buffer; a constant is decoded once.
struct Decoder<'a> {
    values: Strings<'a>,
    decoded: &'a [u8],
    elements: Vec<f32>,
}

impl<'a> Decoder<'a> {
    fn new(value: &'a Value) -> Self {
        Self { values: value.strings(), decoded: &[], elements: Vec::new() }
    }

    fn get(&mut self, row: usize) -> Option<&[f32]> {
        let stored = self.values.get(row)?;
        if !std::ptr::eq(stored, self.decoded) {
            self.decoded = stored;
            self.elements.resize(vector::elements(stored).len(), 0.0);
            vectorized(
                &mut self.elements,
                #[inline(always)]
                |slots| {
                    for (slot, element) in slots.iter_mut().zip(vector::elements(stored)) {
                        *slot = element;
                    }
                },
            );
        }
        Some(&self.elements)
    }
}

fn distance(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let metric =
        Metric::from_function(call.call.function.name).expect("it is registered under a metric's name");
    let (mut left, mut right) = (Decoder::new(&args[0]), Decoder::new(&args[1]));
    let mut distances = Float64Builder::with_capacity(call.rows);
    for row in 0..call.rows {
        match left.get(row).zip(right.get(row)) {
            Some((a, b)) => distances.append_option(measure(metric, a, b)?),
            None => distances.append_null(),
        }
    }
    Ok(doubles(distances.finish()))
}

fn measure(metric: Metric, a: &[f32], b: &[f32]) -> Result<Option<f64>, ExprError> {
    check_dimensions(a.len(), b.len())?;
    Ok(vectorized(
        &mut [(); 0],
        #[inline(always)]
        |_| metric.distance(a, b),
    ))
}

fn check_dimensions(a: usize, b: usize) -> Result<(), ExprError> {
    if a == b { Ok(()) } else { Err(refused(VectorError::DifferentDimensions(a, b))) }
}

fn named_metric(name: &Datum) -> Result<Metric, ExprError> {
    match &name.to_text().to_ascii_uppercase()[..] {
        b"EUCLIDEAN" => Ok(Metric::L2),
        b"MANHATTAN" => Ok(Metric::L1),
        b"COSINE" => Ok(Metric::Cosine),
        b"DOT" => Ok(Metric::NegativeInnerProduct),
        _ => Err(ExprError::WrongArguments { function: "distance".to_owned() }),
    }
}

fn named_distance(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let metric = named_metric(&args[2])?;
    let elements = |value: &Datum| vector::elements(&value.to_text()).collect::<Vec<_>>();
    Ok(match measure(metric, &elements(&args[0]), &elements(&args[1]))? {
        Some(negated) if metric == Metric::NegativeInnerProduct => Datum::Double(0.0 - negated),
        distance => distance.map_or(Datum::Null, Datum::Double),
    })
}

fn norm(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let values = args[0].strings();
    let norm = |stored| vector::elements(stored).map(f64::from).fold(0.0, |sum, x| sum + x * x).sqrt();
    Ok(doubles((0..call.rows).map(|row| values.get(row).map(norm)).collect()))
}

fn dimensions(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let values = args[0].strings();
    let count = |stored| vector::elements(stored).len() as i64;
    Ok(crate::kernels::ints((0..call.rows).map(|row| values.get(row).map(count)).collect()))
}

fn combine(args: &[Datum], operation: impl Fn(f32, f32) -> f32) -> Result<Datum, ExprError> {
    let (a, b) = (args[0].to_text(), args[1].to_text());
    let (a, b) = (vector::elements(&a), vector::elements(&b));
    check_dimensions(a.len(), b.len())?;
    vector::encode(a.zip(b).map(|(x, y)| operation(x, y))).map(Datum::Bytes).map_err(refused)
}

fn as_text(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(vector::export(&args[0].to_text(), call.field_type()).0)
}

/// Unlike TiDB, MySQL has no empty vector.
fn from_string(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    match vector::from_value(&args[0], None, call.field_type()) {
        Ok(stored) if vector::elements(&stored).len() > 0 => Ok(Datum::Bytes(stored)),
        _ => Err(ExprError::Refused(Box::new(TO_VECTOR_CONVERSION.with(&[&args[0]])))),
    }
}

/// MySQL's text form, in which each element is formatted with `%.5e`.
fn to_scientific(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let format = |element: f32| {
        let text = format!("{element:.5e}");
        let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
        format!("{mantissa}e{:+03}", exponent.parse::<i32>().unwrap_or(0))
    };
    let elements: Vec<String> = vector::elements(&args[0].to_text()).map(format).collect();
    Ok(Datum::Bytes(format!("[{}]", elements.join(",")).into_bytes()))
}
