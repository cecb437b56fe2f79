//! The elements of JSON arrays as keys of multi-valued indexes.

use tidewater_types::{
    ConvertContext, ConvertError, Datum, ErrorCode, EvalType, FieldType, JsonRef, JsonType, convert,
};

/// The keys of an array's elements; any other value is its own only element. Equal JSON values have equal keys, or one
/// of them has none.
///
/// # Errors
/// The code that says how an element does not fit the type.
pub fn array_keys(array: JsonRef<'_>, to: &FieldType) -> Result<Vec<Datum>, ErrorCode> {
    let context = ConvertContext::default();
    let key = |element: JsonRef<'_>| {
        let value = scalar(element, to.eval_type()).ok_or(ErrorCode::InvalidJsonValueForFuncIndex)?;
        convert(&value, to, &context).map_err(|error| match error {
            ConvertError::OutOfRange => ErrorCode::JsonValueOutOfRangeForFuncIndex,
            ConvertError::DataTooLong => ErrorCode::FunctionalIndexDataIsTooLong,
            _ => ErrorCode::InvalidJsonValueForFuncIndex,
        })
    };
    if array.json_type() == JsonType::Array {
        array.elements().map(key).collect()
    } else {
        Ok(vec![key(array)?])
    }
}

fn scalar(element: JsonRef<'_>, to: EvalType) -> Option<Datum> {
    let text = || element.as_str().map(|text| Datum::Bytes(text.into()));
    let integer = || element.as_i64().map(Datum::Int).or_else(|| element.as_u64().map(Datum::UInt));
    match to {
        EvalType::Int => integer(),
        EvalType::Real | EvalType::Decimal => integer()
            .or_else(|| element.as_decimal().map(Datum::Decimal))
            .or_else(|| element.as_f64().map(Datum::Double)),
        EvalType::String => text(),
        EvalType::DateTime => element.as_time().map(Datum::Time).or_else(text),
        EvalType::Duration => element.as_duration().map(Datum::Duration).or_else(text),
        EvalType::Json => None,
    }
}
