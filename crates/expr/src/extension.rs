//! Scalar functions that are registered at run time.
//!
//! A call refers to one of two static definitions, with the function's name as its first argument. The name is resolved
//! through [`FunctionServices`](crate::FunctionServices), so such a call never leaves the SQL node.

use std::sync::Arc;

use tidewater_chunk::ColumnBuilder;
use tidewater_types::{Collation, Datum, ErrorCode, EvalType, FieldType, SqlError, TypeCode};

use crate::pieces::ColumnSize;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel, VARIADIC};
use crate::{Coercibility, EvalContext, Expr, ExprError, Value, cast_to};

const CALL: FunctionDef =
    FunctionDef::new("extension_function", 1, VARIADIC, infer, Kernel::Vector(evaluate))
        .with(FunctionTraits::SESSION.union(FunctionTraits::WAITS));
static DETERMINISTIC: FunctionDef = CALL;
static VOLATILE: FunctionDef = CALL.with(FunctionTraits::VOLATILE);

type Body = dyn Fn(&ArgumentBatch<'_>) -> Result<Vec<Datum>, SqlError> + Send + Sync;

/// A SQL function that an extension implements.
pub struct ScalarFunction {
    name: String,
    parameters: Vec<ScalarType>,
    result: ScalarType,
    definition: &'static FunctionDef,
    body: Box<Body>,
}

impl ScalarFunction {
    /// Declares a function whose `body` returns one value for each row of a batch. Arguments are converted to the
    /// types of `parameters`. Arguments and results can be NULL.
    pub fn new(
        name: &str,
        parameters: &[ScalarType],
        result: ScalarType,
        body: impl Fn(&ArgumentBatch<'_>) -> Result<Vec<Datum>, SqlError> + Send + Sync + 'static,
    ) -> Self {
        let (name, parameters) = (name.to_lowercase(), parameters.to_vec());
        Self { name, parameters, result, definition: &VOLATILE, body: Box::new(body) }
    }

    /// Declares that equal arguments give equal results within a statement, so that calls can be folded and moved.
    pub fn deterministic(self) -> Self {
        Self { definition: &DETERMINISTIC, ..self }
    }

    /// Returns the name, in lower case.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Builds a call. The services of `ctx` must resolve the function's name.
    pub fn build(&self, args: Vec<Expr>, ctx: &EvalContext) -> Result<Expr, ExprError> {
        if args.len() != self.parameters.len() {
            return Err(ExprError::WrongArgumentCount { name: self.name.clone() });
        }
        let name = Expr::literal(Datum::Bytes(self.name.clone().into_bytes()), FieldType::string());
        let args = args.into_iter().zip(&self.parameters).map(|(arg, to)| cast_to(arg, to.eval_type(), ctx));
        crate::infer::build_call(self.definition, [name].into_iter().chain(args).collect(), ctx)
    }

    fn invalid_result(&self, problem: &str) -> ExprError {
        let message = format!("Function '{}' returned {problem}", self.name);
        ExprError::Refused(Box::new(SqlError::new(ErrorCode::UnknownError, message)))
    }
}

/// The type of a parameter or result of a [`ScalarFunction`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScalarType {
    /// BIGINT, as [`Datum::Int`].
    Int,
    /// DOUBLE, as a finite [`Datum::Double`].
    Double,
    /// LONGTEXT, as [`Datum::Bytes`] in UTF-8.
    Text,
    /// LONGBLOB, as [`Datum::Bytes`].
    Bytes,
}

impl ScalarType {
    fn eval_type(self) -> EvalType {
        match self {
            Self::Int => EvalType::Int,
            Self::Double => EvalType::Real,
            Self::Text | Self::Bytes => EvalType::String,
        }
    }

    /// Returns the value in the representation of this type, or `None` if it is outside the type's domain.
    fn checked(self, value: Datum) -> Option<Datum> {
        match (self, &value) {
            (_, Datum::Null) | (Self::Int, Datum::Int(_)) | (Self::Bytes, Datum::Bytes(_)) => Some(value),
            (Self::Int, Datum::UInt(number)) => i64::try_from(*number).ok().map(Datum::Int),
            (Self::Double, Datum::Double(number)) if number.is_finite() => Some(value),
            (Self::Text, Datum::Bytes(text)) if std::str::from_utf8(text).is_ok() => Some(value),
            _ => None,
        }
    }
}

/// The arguments of several calls of a [`ScalarFunction`].
pub struct ArgumentBatch<'a> {
    values: Vec<Datum>,
    width: usize,
    call: &'a CallContext<'a>,
}

impl ArgumentBatch<'_> {
    /// Returns the arguments of each call.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = &[Datum]> {
        (0..self.call.rows).map(|row| &self.values[row * self.width..][..self.width])
    }

    /// Fails if the statement was killed or has timed out. A slow function should call this regularly.
    pub fn check_interrupted(&self) -> Result<(), SqlError> {
        self.call.eval.check_killed().map_err(|error| error.to_sql_error())
    }
}

fn resolve(ctx: &EvalContext, name: &[u8]) -> Result<Arc<ScalarFunction>, ExprError> {
    let name = String::from_utf8_lossy(name);
    ctx.extension_function(&name).ok_or_else(|| ExprError::UnknownFunction { name: name.into_owned() })
}

fn infer(call: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let Expr::Literal { value: Datum::Bytes(name), .. } = &call.args[0] else {
        return Err(ExprError::WrongArguments { function: call.name.to_owned() });
    };
    call.collation = match resolve(call.ctx, name)?.result {
        ScalarType::Int => return Ok(FieldType::int()),
        ScalarType::Double => return Ok(FieldType::double()),
        ScalarType::Text => call.ctx.utf8mb4_collation(),
        ScalarType::Bytes => Collation::Binary,
    };
    call.coercibility = Coercibility::Coercible;
    Ok(FieldType::new(TypeCode::LongBlob).with_collation(call.collation))
}

fn evaluate(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let mut column = ColumnBuilder::new(call.field_type(), call.rows);
    if call.rows == 0 {
        return Ok(Value::Array(column.finish()));
    }
    let function = resolve(call.eval, args[0].strings().get(0).unwrap_or_default())?;
    let mut size = ColumnSize::new(call.rows);
    let width = function.parameters.len();
    let mut values = Vec::with_capacity(call.rows * width);
    for row in 0..call.rows {
        for ((arg, expr), parameter) in args.iter().zip(&call.call.args).skip(1).zip(&function.parameters) {
            let value = parameter.checked(arg.datum(row, expr.field_type_ref()));
            let value = value.ok_or_else(|| ExprError::WrongArguments { function: function.name.clone() })?;
            size.add(&value)?;
            values.push(value);
        }
    }
    let results = (function.body)(&ArgumentBatch { values, width, call });
    call.eval.check_killed()?;
    let results = results.map_err(|error| ExprError::Refused(Box::new(error)))?;
    if results.len() != call.rows {
        return Err(function.invalid_result(&format!("{} values for {} rows", results.len(), call.rows)));
    }
    for value in results {
        let value = function.result.checked(value);
        let value =
            value.ok_or_else(|| function.invalid_result("a value that is not of its declared type"))?;
        size.add(&value)?;
        column.append(&value);
    }
    Ok(Value::Array(column.finish()))
}
