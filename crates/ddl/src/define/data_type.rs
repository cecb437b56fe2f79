//! Column types with MySQL's default lengths and limits.

use std::sync::Arc;

use tidewater_parser::ast::{ColumnDef, ColumnOption, DataType, TypeName};
use tidewater_types::{Collation, ErrorCode, FieldType, SqlError, TypeCode, TypeFlags};

use crate::codes;
use crate::error::{DdlError, raise, reject};

use super::options::fail_if_strict;
use super::{DefineContext, refuse, resolve_charset};

const PRECISION_MAX: u32 = 65;
const SCALE_MAX: u32 = 30;
const BIT_LENGTH_MAX: u32 = 64;
const CHAR_LENGTH_MAX: u32 = 255;
const VARCHAR_BYTES_MAX: u32 = 65_535;
const FSP_MAX: u32 = 6;
const DISPLAY_WIDTH_MAX: u32 = 255;
const ELEMENT_CHARS_MAX: usize = 255;

/// The type of the column `name`; `default_collation` is the table's.
pub fn build_field_type(
    name: &str,
    data_type: &DataType,
    default_collation: Collation,
) -> Result<FieldType, DdlError> {
    let field_type = declared_type(name, data_type, default_collation)?;
    duplicate_element(name, &field_type).map_or(Ok(field_type), |error| Err(DdlError::Rejected(error)))
}

/// [`build_field_type`] with the corrections that MySQL makes outside strict mode.
pub(super) fn column_type(
    ctx: &DefineContext<'_>,
    column: &ColumnDef,
    default_collation: Collation,
) -> Result<FieldType, DdlError> {
    let (name, data_type) = (column.name.as_str(), &column.data_type);
    let has_default = column.options.iter().any(|option| matches!(option, ColumnOption::Default { .. }));
    if matches!(data_type.name, TypeName::VarChar | TypeName::VarBinary)
        && !ctx.convert.strict
        && !has_default
    {
        let (from, to, default) = match data_type.name {
            TypeName::VarBinary => ("VARBINARY", "BLOB", Collation::Binary),
            _ => ("VARCHAR", "TEXT", default_collation),
        };
        let blob = build_blob(data_type, TypeCode::Blob, default)?;
        if matches!(blob.code, TypeCode::MediumBlob | TypeCode::LongBlob) {
            ctx.convert.warnings.push(SqlError::with(ErrorCode::AutoConvert, &[&name, &from, &to]).into());
            return Ok(blob);
        }
    }
    let field_type = declared_type(name, data_type, default_collation)?;
    if let Some(error) = duplicate_element(name, &field_type) {
        fail_if_strict(ctx, error)?;
    }
    if !field_type.is_text() {
        let charset =
            (field_type.is_binary_string() || field_type.code == TypeCode::Json).then_some("binary");
        resolve_charset(charset, data_type.collation.as_deref(), Collation::Binary)?;
    }
    Ok(field_type)
}

pub(crate) fn duplicate_element(name: &str, field_type: &FieldType) -> Option<SqlError> {
    let kind = match field_type.code {
        TypeCode::Enum => "ENUM",
        TypeCode::Set => "SET",
        _ => return None,
    };
    let compare = |a: &&String, b: &&String| field_type.collation.compare(a.as_bytes(), b.as_bytes());
    let mut sorted: Vec<&String> = field_type.elements.iter().collect();
    sorted.sort_by(compare);
    let pair = sorted.windows(2).find(|pair| compare(&pair[0], &pair[1]).is_eq())?;
    Some(SqlError::with(ErrorCode::DuplicatedValueInType, &[&name, pair[1], &kind]))
}

fn declared_type(
    name: &str,
    data_type: &DataType,
    default_collation: Collation,
) -> Result<FieldType, DdlError> {
    use TypeCode as C;
    let integer = |code: C, signed: i32, unsigned: i32| {
        if data_type.length > Some(DISPLAY_WIDTH_MAX) {
            return Err(refuse(ErrorCode::TooBigDisplaywidth, &[&name, &DISPLAY_WIDTH_MAX]));
        }
        let mut field_type = FieldType::new(code);
        field_type.length =
            data_type.length.map_or(if data_type.unsigned { unsigned } else { signed }, |length| {
                i32::try_from(length).unwrap_or(255)
            });
        Ok(with_signs(field_type, data_type))
    };
    match data_type.name {
        _ if data_type.is_vector() => tidewater_types::vector::declared_type(data_type.length)
            .map_err(|error| DdlError::Rejected(error.into())),
        TypeName::Bit if data_type.length == Some(0) => Err(raise(codes::INVALID_FIELD_SIZE, &[&name])),
        TypeName::Bit => {
            let length = data_type.length.unwrap_or(1);
            if length > BIT_LENGTH_MAX {
                return Err(refuse(ErrorCode::TooBigDisplaywidth, &[&name, &BIT_LENGTH_MAX]));
            }
            let mut field_type = FieldType::new(C::Bit).with_flags(TypeFlags::UNSIGNED);
            field_type.length = length as i32;
            Ok(field_type)
        }
        TypeName::Bool => {
            let mut field_type = FieldType::new(C::Tiny);
            field_type.length = 1;
            Ok(field_type)
        }
        TypeName::TinyInt => integer(C::Tiny, 4, 3),
        TypeName::SmallInt => integer(C::Short, 6, 5),
        TypeName::MediumInt => integer(C::Int24, 9, 8),
        TypeName::Int => integer(C::Long, 11, 10),
        TypeName::BigInt => integer(C::LongLong, 20, 20),
        TypeName::Decimal => {
            let (precision, scale) = (data_type.length.unwrap_or(10), data_type.scale.unwrap_or(0));
            check_scale(name, precision, scale)?;
            let precision = if precision == 0 { 10 } else { precision };
            if precision > PRECISION_MAX {
                return Err(reject(
                    ErrorCode::TooBigPrecision,
                    format!(
                        "Too-big precision {precision} specified for '{name}'. Maximum is {PRECISION_MAX}."
                    ),
                ));
            }

            Ok(with_signs(FieldType::decimal(precision as u8, scale as u8), data_type))
        }
        TypeName::Float | TypeName::Double => build_real(name, data_type),
        TypeName::Date => Ok(FieldType::date()),
        TypeName::Time => Ok(FieldType::duration(fsp(name, data_type)?)),
        TypeName::DateTime => Ok(FieldType::datetime(fsp(name, data_type)?)),
        TypeName::Timestamp => {
            Ok(FieldType::timestamp(fsp(name, data_type)?).with_flags(TypeFlags::TIMESTAMP))
        }
        TypeName::Year if data_type.length.is_some_and(|width| width != 4) => {
            Err(raise(codes::INVALID_YEAR_WIDTH, &[]))
        }
        TypeName::Year => Ok(FieldType::new(C::Year).with_flags(TypeFlags::UNSIGNED | TypeFlags::ZEROFILL)),
        TypeName::Char => build_string(name, data_type, C::String, default_collation),
        TypeName::VarChar => build_string(name, data_type, C::VarChar, default_collation),
        TypeName::Binary => build_string(name, data_type, C::String, Collation::Binary),
        TypeName::VarBinary => build_string(name, data_type, C::VarChar, Collation::Binary),
        TypeName::TinyBlob => build_blob(data_type, C::TinyBlob, Collation::Binary),
        TypeName::Blob => build_blob(data_type, C::Blob, Collation::Binary),
        TypeName::MediumBlob => build_blob(data_type, C::MediumBlob, Collation::Binary),
        TypeName::LongBlob => build_blob(data_type, C::LongBlob, Collation::Binary),
        TypeName::TinyText => build_blob(data_type, C::TinyBlob, default_collation),
        TypeName::Text => build_blob(data_type, C::Blob, default_collation),
        TypeName::MediumText => build_blob(data_type, C::MediumBlob, default_collation),
        TypeName::LongText => build_blob(data_type, C::LongBlob, default_collation),
        TypeName::Enum => build_enum(name, data_type, C::Enum, default_collation),
        TypeName::Set => build_enum(name, data_type, C::Set, default_collation),
        TypeName::Json => Ok(FieldType::json()),
        TypeName::Geometry(kind) => Ok(FieldType::geometry(kind, None)),
    }
}

fn with_signs(mut field_type: FieldType, data_type: &DataType) -> FieldType {
    if data_type.unsigned {
        field_type.flags |= TypeFlags::UNSIGNED;
    }
    if data_type.zerofill {
        field_type.flags |= TypeFlags::UNSIGNED | TypeFlags::ZEROFILL;
    }
    field_type
}

fn build_real(name: &str, data_type: &DataType) -> Result<FieldType, DdlError> {
    let code = match (data_type.name, data_type.length, data_type.scale) {
        (TypeName::Double, ..) => TypeCode::Double,
        (_, Some(precision), None) if precision > 53 => {
            return Err(reject(
                ErrorCode::WrongFieldSpec,
                format!("Incorrect column specifier for column '{name}'"),
            ));
        }
        (_, Some(precision), None) if precision > 24 => TypeCode::Double,
        _ => TypeCode::Float,
    };
    let mut field_type = FieldType::new(code);
    if let (Some(precision), Some(scale)) = (data_type.length, data_type.scale) {
        check_scale(name, precision, scale)?;
        if !(1..=DISPLAY_WIDTH_MAX).contains(&precision) {
            return Err(refuse(ErrorCode::TooBigDisplaywidth, &[&name, &DISPLAY_WIDTH_MAX]));
        }
        field_type.length = precision as i32;
        field_type.decimals = scale as i32;
    }
    Ok(with_signs(field_type, data_type))
}

fn string_collation(data_type: &DataType, default_collation: Collation) -> Result<Collation, DdlError> {
    if default_collation == Collation::Binary
        && matches!(
            data_type.name,
            TypeName::Binary
                | TypeName::VarBinary
                | TypeName::TinyBlob
                | TypeName::Blob
                | TypeName::MediumBlob
                | TypeName::LongBlob
        )
    {
        return Ok(Collation::Binary);
    }
    let collation =
        resolve_charset(data_type.charset.as_deref(), data_type.collation.as_deref(), default_collation)?;
    Ok(if data_type.binary { collation.charset().bin_collation() } else { collation })
}

fn build_string(
    name: &str,
    data_type: &DataType,
    code: TypeCode,
    default_collation: Collation,
) -> Result<FieldType, DdlError> {
    let collation = string_collation(data_type, default_collation)?;
    let length = data_type.length.unwrap_or(1);
    let max = match code {
        TypeCode::String => CHAR_LENGTH_MAX,
        _ => VARCHAR_BYTES_MAX / collation.charset().max_bytes() as u32,
    };
    if length > max {
        return Err(too_long(name, max));
    }
    let mut field_type = FieldType::new(code).with_collation(collation);
    field_type.length = length as i32;
    Ok(field_type)
}

fn build_blob(
    data_type: &DataType,
    code: TypeCode,
    default_collation: Collation,
) -> Result<FieldType, DdlError> {
    let collation = string_collation(data_type, default_collation)?;
    let code = match (code, data_type.length) {
        // TEXT(n) is the smallest type that holds n characters.
        (TypeCode::Blob, Some(length)) => match u64::from(length) * collation.charset().max_bytes() as u64 {
            0..=255 => TypeCode::TinyBlob,
            256..=65_535 => TypeCode::Blob,
            65_536..=16_777_215 => TypeCode::MediumBlob,
            _ => TypeCode::LongBlob,
        },
        (code, _) => code,
    };
    Ok(FieldType::new(code).with_collation(collation).with_flags(TypeFlags::BLOB))
}

fn build_enum(
    name: &str,
    data_type: &DataType,
    code: TypeCode,
    default_collation: Collation,
) -> Result<FieldType, DdlError> {
    let collation = string_collation(data_type, default_collation)?;
    let elements: Arc<[String]> =
        data_type.elements.iter().map(|element| element.trim_end_matches(' ').to_owned()).collect();
    for element in elements.iter() {
        if element.chars().count() > ELEMENT_CHARS_MAX {
            return Err(raise(codes::ELEMENT_TOO_LONG, &[&name]));
        }
        if code == TypeCode::Set && element.contains(',') {
            return Err(refuse(ErrorCode::IllegalValueForType, &[&"set", element]));
        }
    }
    if code == TypeCode::Set && elements.len() > 64 {
        return Err(reject(ErrorCode::TooBigSet, format!("Too many strings for column {name} and SET")));
    }
    let is_binary = collation == Collation::Binary;
    let lengths =
        elements.iter().map(|element| if is_binary { element.len() } else { element.chars().count() });
    let length = match code {
        TypeCode::Enum => lengths.max().unwrap_or(0),
        _ => lengths.sum::<usize>() + elements.len().saturating_sub(1),
    };
    let mut field_type = FieldType::new(code)
        .with_collation(collation)
        .with_flags(if code == TypeCode::Enum { TypeFlags::ENUM } else { TypeFlags::SET });
    field_type.length = i32::try_from(length).unwrap_or(i32::MAX);
    field_type.elements = elements;
    Ok(field_type)
}

fn fsp(name: &str, data_type: &DataType) -> Result<u8, DdlError> {
    match data_type.length.unwrap_or(0) {
        fsp @ 0..=FSP_MAX => Ok(fsp as u8),
        fsp => Err(reject(
            ErrorCode::TooBigPrecision,
            format!("Too-big precision {fsp} specified for '{name}'. Maximum is {FSP_MAX}."),
        )),
    }
}

fn too_long(name: &str, max: u32) -> DdlError {
    reject(
        ErrorCode::TooBigFieldlength,
        format!("Column length too big for column '{name}' (max = {max}); use BLOB or TEXT instead"),
    )
}

fn check_scale(name: &str, precision: u32, scale: u32) -> Result<(), DdlError> {
    if scale > SCALE_MAX {
        return Err(reject(
            ErrorCode::TooBigScale,
            format!("Too big scale {scale} specified for column '{name}'. Maximum is {SCALE_MAX}."),
        ));
    }
    if scale > precision {
        return Err(reject(
            ErrorCode::MBiggerThanD,
            format!("For float(M,D), double(M,D) or decimal(M,D), M must be >= D (column '{name}')."),
        ));
    }
    Ok(())
}

/// The largest value an AUTO_INCREMENT column takes.
pub fn auto_increment_max(field_type: &FieldType) -> u64 {
    let bits = match field_type.code {
        TypeCode::Tiny => 8,
        TypeCode::Short => 16,
        TypeCode::Int24 => 24,
        TypeCode::Long => 32,
        TypeCode::Float => return 1 << 24,
        TypeCode::Double => return 1 << 53,
        _ => 64,
    };
    let max = u64::MAX >> (64 - bits);
    if field_type.is_unsigned() { max } else { max >> 1 }
}
