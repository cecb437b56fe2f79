//! Column definitions.

use tidewater_catalog::ColumnInfo;
use tidewater_codec::ColumnId;
use tidewater_parser::ast::{
    CheckConstraint, ColumnDef, ColumnOption, Expr, ForeignKeyReference, Literal, UnaryOp,
};
use tidewater_table::datum_text;
use tidewater_types::internal::portable_name;
use tidewater_types::{
    Charset, Collation, ConvertContext, Datum, ErrorCode, FieldType, SqlMode, TypeCode, TypeFlags,
    convert_from,
};

use crate::error::{DdlError, reject};

use super::auto_random::set_auto_random;
use super::data_type::column_type;
use super::default_text::default_text;
use super::options::fit_comment;
use super::sequence::{sequence_of_default, uses_sequence};
use super::{DefineContext, refuse};

/// The name by which queries ask for the hidden ids of rows.
const HIDDEN_ROW_ID: &str = "_tidb_rowid";
/// Longest identifier, in characters.
const IDENTIFIER_LENGTH_MAX: usize = 64;

/// What a column definition says besides the column itself.
#[derive(Default)]
pub struct ColumnParts {
    /// PRIMARY KEY, with CLUSTERED (true) or NONCLUSTERED when said.
    pub primary: Option<Option<bool>>,
    /// UNIQUE.
    pub unique: bool,
    /// Whether NULL was written.
    pub explicit_null: bool,
    /// CHECK clauses.
    pub checks: Vec<CheckConstraint>,
    /// REFERENCES, which MySQL ignores at a column.
    pub references: Option<ForeignKeyReference>,
}

/// The column a definition describes; id and offset are the caller's.
pub fn build_column(
    ctx: &DefineContext<'_>,
    definition: &ColumnDef,
    table_collation: Collation,
) -> Result<(ColumnInfo, ColumnParts), DdlError> {
    check_identifier(&definition.name)?;
    let field_type = column_type(ctx, definition, table_collation)?;
    let mut column = ColumnInfo::new(ColumnId(0), definition.name.as_str(), 0, field_type);
    let mut parts = ColumnParts::default();
    let mut default = None;
    for option in &definition.options {
        match option {
            ColumnOption::Null => {
                parts.explicit_null = true;
                column.field_type.flags.remove(TypeFlags::NOT_NULL);
            }
            ColumnOption::NotNull => column.field_type.flags |= TypeFlags::NOT_NULL,
            ColumnOption::Default { value, parenthesised } => default = Some((value, *parenthesised)),
            ColumnOption::OnUpdate(value) => {
                if !is_now_for(&column, value) {
                    return Err(reject(
                        ErrorCode::InvalidOnUpdate,
                        format!("Invalid ON UPDATE clause for '{}' column", column.name),
                    ));
                }
                column.field_type.flags |= TypeFlags::ON_UPDATE_NOW;
            }
            ColumnOption::AutoIncrement => {
                if !column.field_type.is_integer()
                    && !matches!(column.field_type.code, TypeCode::Float | TypeCode::Double)
                {
                    return Err(reject(
                        ErrorCode::WrongFieldSpec,
                        format!("Incorrect column specifier for column '{}'", column.name),
                    ));
                }
                column.field_type.flags |= TypeFlags::AUTO_INCREMENT | TypeFlags::NOT_NULL;
            }
            ColumnOption::AutoRandom { shard_bits, range_bits } => {
                set_auto_random(&mut column, definition, shard_bits.unwrap_or(5), range_bits.unwrap_or(64))?
            }
            ColumnOption::Srid(srid) => {
                let kind = column
                    .field_type
                    .geometry_kind()
                    .ok_or_else(|| refuse(ErrorCode::WrongUsage, &[&"SRID", &"non-geometry column"]))?;
                column.field_type = tidewater_types::FieldType::geometry(kind, Some(*srid))
                    .with_flags(column.field_type.flags);
            }
            ColumnOption::Generated { expr: Expr::Cast { array: true, .. }, .. } => {
                return Err(super::expression_index::stray_array());
            }
            ColumnOption::PrimaryKey { clustered } => parts.primary = Some(*clustered),
            ColumnOption::UniqueKey => parts.unique = true,
            ColumnOption::Comment(comment) => {
                column.comment = fit_comment(ctx, ErrorCode::TooLongFieldComment, &definition.name, comment)?
            }
            ColumnOption::Generated { expr, stored, .. } => {
                check_generated_options(&definition.options)?;
                super::generated::check_date_literals(ctx.convert.sql_mode, expr)?;
                // Not as it was written: that may mean something else in another SQL mode.
                column.generated_expr = default_text(expr);
                column.generated_stored = *stored;
                column.generated_zone = Some(portable_name(&ctx.convert.time_zone));
                column.dependencies = Some(super::generated::dependencies(expr));
            }
            ColumnOption::References(reference) => parts.references = Some(reference.clone()),
            ColumnOption::Check(check) => parts.checks.push(check.clone()),
            ColumnOption::Visible(visible) => column.invisible = !visible,
            ColumnOption::Global | ColumnOption::ColumnFormat(_) | ColumnOption::Storage(_) => {}
        }
    }
    if parts.primary.is_some() {
        if parts.explicit_null {
            return Err(primary_cant_be_null());
        }
        column.field_type.flags |= TypeFlags::NOT_NULL;
    }
    match default {
        Some((Expr::Literal(Literal::Null), false)) if column.is_auto_increment() => {
            parts.explicit_null = true
        }
        // In parentheses, NULL is an expression, which fails only when a row uses it.
        Some((Expr::Literal(Literal::Null), true))
            if column.field_type.is_not_null() && !column.is_auto_increment() && !column.is_generated() =>
        {
            column.default_value = Some("NULL".to_owned());
            column.default_is_expr = true;
            column.field_type.flags.remove(TypeFlags::NO_DEFAULT_VALUE);
        }
        Some((value, parenthesised)) => {
            set_default(ctx, &mut column, value, parenthesised)?;
            parts.explicit_null |= matches!(value, Expr::Literal(Literal::Null));
        }
        None => note_missing_default(&mut column),
    }
    Ok((column, parts))
}

/// Gives a column its DEFAULT clause.
pub fn set_default(
    ctx: &DefineContext<'_>,
    column: &mut ColumnInfo,
    value: &Expr,
    parenthesised: bool,
) -> Result<(), DdlError> {
    column.default_value = None;
    column.default_bytes = None;
    column.default_is_expr = false;
    column.default_sequence = sequence_of_default(ctx.database, value).map(Box::new);
    let invalid =
        || reject(ErrorCode::InvalidDefault, format!("Invalid default value for '{}'", column.name));
    if column.is_generated() {
        return Err(refuse(ErrorCode::WrongUsage, &[&"DEFAULT", &"generated column"]));
    }
    if column.is_auto_increment() || (column.default_sequence.is_none() && uses_sequence(value)) {
        return Err(invalid());
    }
    // MariaDB's dumps have no parentheses around a call.
    let is_call = matches!(value, Expr::Function(call) if call.name != "now" || column.field_type.code == TypeCode::Date);
    if (parenthesised || is_call) && !matches!(value, Expr::Literal(_)) {
        if column.default_sequence.is_none() {
            super::default_expression::check_expression(&column.name, value)?;
            super::generated::check_date_literals(ctx.convert.sql_mode, value)?;
        }
        let quoted =
            |name: &tidewater_catalog::CiName| tidewater_catalog::quote_identifier(name.as_str(), '`');
        column.default_value = Some(match column.default_sequence.as_deref() {
            Some((home, name)) => format!("nextval({}.{})", quoted(home), quoted(name)),
            None => default_text(value),
        });
        column.default_is_expr = true;
        column.field_type.flags.remove(TypeFlags::NO_DEFAULT_VALUE);
        return Ok(());
    }
    if let Expr::Function(_) = value {
        if !is_now_for(column, value) {
            return Err(invalid());
        }
        let fsp = column.field_type.fsp();
        column.default_value =
            Some(if fsp == 0 { "CURRENT_TIMESTAMP".to_owned() } else { format!("CURRENT_TIMESTAMP({fsp})") });
        column.field_type.flags.remove(TypeFlags::NO_DEFAULT_VALUE);
        return Ok(());
    }
    let Some(mut datum) = literal_datum(value) else { return Err(invalid()) };
    let is_number = column.field_type.is_integer()
        || matches!(
            column.field_type.code,
            TypeCode::Float | TypeCode::Double | TypeCode::NewDecimal | TypeCode::Year
        );
    let mut source = None;
    if let Some((charset, bytes)) = introduced(value) {
        datum = Datum::Bytes(charset.decode(bytes).map_err(|_| invalid())?.into_owned());
        source = Some(FieldType::string().with_collation(charset.default_collation()));
    } else if let (Expr::Literal(Literal::Hex(hex)), true) = (value, is_number) {
        // A number to columns of numbers.
        datum = hex.value.iter().fold(Datum::UInt(0), |number, byte| match number {
            Datum::UInt(number) => Datum::UInt(number << 8 | u64::from(*byte)),
            other => other,
        });
    } else if let (Expr::Literal(Literal::Hex(bytes) | Literal::Bit(bytes)), true) =
        (value, column.field_type.has_charset())
    {
        // These are bytes of the column's charset.
        datum = convert_from(
            &Datum::Bytes(bytes.value.clone()),
            Some(&FieldType::binary_string()),
            &column.field_type,
            &ctx.convert,
        )
        .map_err(|_| invalid())?;
    }
    if datum.is_null() {
        if column.field_type.is_not_null() {
            return Err(invalid());
        }
        column.field_type.flags.remove(TypeFlags::NO_DEFAULT_VALUE);
        return Ok(());
    }
    if (column.field_type.is_blob() || column.field_type.code == TypeCode::Json) && !parenthesised {
        // Without strict mode MySQL lets an empty default pass.
        if ctx.convert.strict || !matches!(&datum, Datum::Bytes(bytes) if bytes.is_empty()) {
            return Err(reject(
                ErrorCode::BlobCantHaveDefault,
                format!("BLOB, TEXT, GEOMETRY or JSON column '{}' can't have a default value", column.name),
            ));
        }
    }
    let mut stored = convert_from(&datum, source.as_ref(), &column.field_type, &default_rules(ctx, column))
        .map_err(|_| invalid())?;
    if let (Datum::Time(local), TypeCode::Timestamp) = (&stored, column.field_type.code) {
        let in_utc = ctx.convert.time_zone.local_to_timestamp(*local).map_err(|_| invalid())?;
        stored = Datum::Time(in_utc);
    }
    store_literal(column, &stored);
    column.field_type.flags.remove(TypeFlags::NO_DEFAULT_VALUE);
    Ok(())
}

/// Keeps a value, already of the column's type, as the text of the DEFAULT clause.
pub(crate) fn store_literal(column: &mut ColumnInfo, stored: &Datum) {
    match stored {
        _ if column.field_type.is_vector() => {
            column.default_value = Some(tidewater_expr::datum_text(stored, &column.field_type))
        }
        Datum::Bytes(bytes) if column.field_type.is_binary_string() => {
            column.default_bytes = Some(bytes.clone())
        }
        Datum::UInt(bits) if column.field_type.code == TypeCode::Bit => {
            let bytes = bits.to_be_bytes();
            let width = (column.field_type.length.clamp(1, 64) as usize).div_ceil(8);
            column.default_bytes = Some(bytes[8 - width..].to_vec());
        }
        stored => column.default_value = Some(datum_text(stored, &column.field_type)),
    }
}

/// Returns the character set and the bytes of a literal that has an introducer.
fn introduced(value: &Expr) -> Option<(Charset, &[u8])> {
    let (name, bytes) = match value {
        Expr::Literal(Literal::String(string)) => (&string.charset, &string.value),
        Expr::Literal(Literal::Hex(bytes) | Literal::Bit(bytes)) => (&bytes.charset, &bytes.value),
        _ => return None,
    };
    Some((Charset::from_name(name.as_deref()?)?, bytes))
}

/// The value of a literal, with a sign if it has one.
fn literal_datum(value: &Expr) -> Option<Datum> {
    Some(match value {
        Expr::Literal(literal) => match literal {
            Literal::Null => Datum::Null,
            Literal::Bool(value) => Datum::Int(i64::from(*value)),
            Literal::Int(value) => Datum::Int(*value),
            Literal::UInt(value) => Datum::UInt(*value),
            Literal::Decimal(text) => Datum::Decimal(text.parse().ok()?),
            Literal::Double(value) => Datum::Double(*value),
            Literal::String(text) => Datum::Bytes(text.value.clone()),
            Literal::Hex(bytes) => Datum::Bytes(bytes.value.clone()),
            Literal::Bit(bytes) if bytes.value.len() > size_of::<u64>() => Datum::Bytes(bytes.value.clone()),
            Literal::Bit(bytes) => {
                Datum::UInt(bytes.value.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte)))
            }
            Literal::Date(text) | Literal::Time(text) | Literal::Timestamp(text) => {
                Datum::Bytes(text.clone().into_bytes())
            }
        },
        Expr::Unary { op: UnaryOp::Plus, expr } => literal_datum(expr)?,
        Expr::Unary { op: UnaryOp::Minus, expr } => match literal_datum(expr)? {
            Datum::Int(value) => Datum::Int(value.checked_neg()?),
            Datum::UInt(value) => Datum::Int(0i64.checked_sub_unsigned(value)?),
            Datum::Double(value) => Datum::Double(-value),
            Datum::Decimal(value) => Datum::Decimal(format!("-{value}").parse().ok()?),
            _ => return None,
        },
        _ => return None,
    })
}

/// NOT NULL columns without default say so in their flags.
pub(crate) fn note_missing_default(column: &mut ColumnInfo) {
    let missing = column.field_type.is_not_null()
        && !column.is_auto_increment()
        && column.default_value.is_none()
        && column.default_bytes.is_none();
    column.field_type.flags.set(TypeFlags::NO_DEFAULT_VALUE, missing);
}

/// A generated column cannot get its values in a second way.
fn check_generated_options(options: &[ColumnOption]) -> Result<(), DdlError> {
    let conflict = options.iter().find_map(|option| match option {
        ColumnOption::AutoIncrement => Some("AUTO_INCREMENT"),
        ColumnOption::OnUpdate(_) => Some("ON UPDATE"),
        _ => None,
    });
    conflict.map_or(Ok(()), |option| Err(refuse(ErrorCode::WrongUsage, &[&option, &"generated column"])))
}

/// Whether `value` is CURRENT_TIMESTAMP with the precision of the column.
fn is_now_for(column: &ColumnInfo, value: &Expr) -> bool {
    let Expr::Function(call) = value else { return false };
    let fsp = match call.args.first() {
        Some(Expr::Literal(Literal::Int(fsp))) => *fsp,
        Some(_) => return false,
        None => 0,
    };
    call.name == "now"
        && matches!(column.field_type.code, TypeCode::Timestamp | TypeCode::DateTime)
        && fsp == i64::from(column.field_type.fsp())
}

/// A default must fit its column in every SQL mode. Only zero dates depend on strict mode.
fn default_rules(ctx: &DefineContext<'_>, column: &ColumnInfo) -> ConvertContext {
    let mut rules =
        ConvertContext { strict: true, column: column.name.as_str().into(), ..ctx.convert.clone() };
    if !ctx.convert.strict {
        rules.sql_mode.remove(SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE);
    }
    rules
}

/// 1059 for names that are too long, 1166 for names that end in a blank.
pub(crate) fn check_identifier(name: &str) -> Result<(), DdlError> {
    if name.chars().count() > IDENTIFIER_LENGTH_MAX {
        return Err(reject(ErrorCode::TooLongIdent, format!("Identifier name '{name}' is too long")));
    }
    if name.is_empty() || name.ends_with(' ') || name.eq_ignore_ascii_case(HIDDEN_ROW_ID) {
        return Err(reject(ErrorCode::WrongColumnName, format!("Incorrect column name '{name}'")));
    }
    Ok(())
}

/// 1102 or 1103 if a definition names another table before the column.
pub(crate) fn check_place(
    ctx: &DefineContext<'_>,
    table: &str,
    definition: &ColumnDef,
) -> Result<(), DdlError> {
    let Some(named) = &definition.table else { return Ok(()) };
    if let Some(schema) = &named.schema
        && !ctx.database.name.matches(schema)
    {
        return Err(reject(ErrorCode::WrongDbName, format!("Incorrect database name '{}'", schema.as_str())));
    }
    if !named.name.eq_ignore_case(table) {
        let message = format!("Incorrect table name '{}'", named.name.as_str());
        return Err(reject(ErrorCode::WrongTableName, message));
    }
    Ok(())
}

pub(crate) fn primary_cant_be_null() -> DdlError {
    reject(
        ErrorCode::PrimaryCantHaveNull,
        "All parts of a PRIMARY KEY must be NOT NULL; if you need NULL in a key, use UNIQUE instead"
            .to_owned(),
    )
}
