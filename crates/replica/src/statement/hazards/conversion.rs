//! Changes of a column's type. MySQL, MariaDB and this server agree on the usual conversions, but each has its own
//! results for some values of the others. What is not known to agree is refused.

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::{AlterAction, ColumnDef, ColumnOption, DataType, TypeName};
use tidewater_types::{Charset, Collation, FieldType, SqlMode, TypeCode};

use super::Change;
use crate::failure::Failure;
use crate::source::{identifier, literal};
use crate::statement::settings::truncates_times;

const INTEGER_TEXT: &str = "^ *[-+]?[0-9]* *$";
const DATE_TEXT: &str = "^([0-9]{4}-[0-9]{2}-[0-9]{2}([ T][0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,6})?)?)?$";
const TIME_TEXT: &str = "^-?[0-9]{1,3}:[0-9]{2}:[0-9]{2}$";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Integer,
    Decimal,
    Float,
    Double,
    Bit,
    Year,
    /// DATE and DATETIME.
    Date,
    Timestamp,
    Time,
    Text,
    Binary,
    /// ENUM and SET.
    Members,
    Json,
    Geometry,
    Vector,
}

pub(super) async fn check(change: &mut Change<'_>) -> Result<(), Failure> {
    let (local, table) = (change.local, change.table);
    for (column, old_name) in local.columns() {
        let Some(old) = old_name.and_then(|name| table.column(name)) else { continue };
        if column.options.iter().any(|option| matches!(option, ColumnOption::Generated { .. })) {
            continue;
        }
        let (name, from) = (identifier(old.name.as_str()), &old.field_type);
        if let Some(condition) = doubtful_values(change, &name, from, &column.data_type) {
            let problem = format!(
                "column '{}' has {} values that the source may convert differently",
                old.name,
                from.to_sql()
            );
            change.refuse_if(&format!("{name} IS NOT NULL AND ({condition})"), &problem).await?;
        }
        if !from.is_not_null() && replaces_null_differently(change, column) {
            let problem = format!("the source may replace NULL in column '{}' with another value", old.name);
            change.refuse_if(&format!("{name} IS NULL"), &problem).await?;
        }
    }
    let to_binary = |action: &AlterAction| match action {
        AlterAction::ConvertCharset { charset: Some(name), .. } => name.eq_ignore_ascii_case("binary"),
        _ => false,
    };
    if local.actions().iter().any(to_binary) {
        for column in table.public_columns().filter(|column| has_byte_padding(&column.field_type)) {
            let name = identifier(column.name.as_str());
            let problem = format!("the source pads column '{}' with spaces", column.name);
            change
                .refuse_if(&format!("CHAR_LENGTH({name}) < {}", column.field_type.length), &problem)
                .await?;
        }
        for column in table.public_columns().filter(|column| !column.field_type.charset().is_utf8()) {
            if column.field_type.elements.iter().any(|member| !member.is_ascii()) {
                change
                    .refuse_if(
                        "TRUE",
                        &format!("the members of column '{}' get other bytes here", column.name),
                    )
                    .await?;
            }
        }
    }
    Ok(())
}

fn replaces_null_differently(change: &Change<'_>, column: &ColumnDef) -> bool {
    let has_default = column.options.iter().any(|option| matches!(option, ColumnOption::Default { .. }));
    let is_required = column
        .options
        .iter()
        .any(|option| matches!(option, ColumnOption::NotNull | ColumnOption::PrimaryKey { .. }));
    // MariaDB takes the default or zero, depending on the algorithm.
    is_required
        && (matches!(column.data_type.name, TypeName::Enum | TypeName::Timestamp | TypeName::Geometry(_))
            || (change.query.is_mariadb && has_default))
}

/// Returns a condition on the column `c` that holds for every value whose conversion may differ, if there can be one.
fn doubtful_values(change: &Change<'_>, c: &str, from: &FieldType, to: &DataType) -> Option<String> {
    use Class::*;
    let (old, new) = (Class::of_column(from), Class::of_definition(to));
    let text = if old == Binary { format!("CONVERT({c} USING latin1)") } else { c.to_owned() };
    let has_fraction = format!("MICROSECOND({c}) <> 0");
    let is_padded =
        from.code == TypeCode::String && change.local.sql_mode.contains(SqlMode::PAD_CHAR_TO_FULL_LENGTH);
    Some(match (old, new) {
        (Text, _) if is_padded && to.name != TypeName::Char => format!("CHAR_LENGTH({c}) < {}", from.length),
        // MySQL copies the padding, and the values of a FLOAT or DOUBLE that only gets a scale.
        (Text, Binary) if to.name == TypeName::Binary && has_byte_padding(from) => {
            format!("CHAR_LENGTH({c}) < {}", from.length)
        }
        (Float, Float) | (Double, Double) if to.scale.is_some() => {
            let scale = to.scale?;
            format!("{c} <> CAST(ROUND({c}, {scale}) AS {})", if old == Float { "FLOAT" } else { "DOUBLE" })
        }
        (Decimal, Integer) if to.unsigned => format!("{c} > {}", i64::MAX),
        (Integer | Decimal | Year, Integer | Decimal | Float | Double | Year | Text | Binary)
        | (Integer | Year | Members, Bit)
        | (Float | Double, Float | Double | Decimal)
        | (Bit, Integer | Decimal | Float | Double | Bit)
        | (Date | Timestamp, Date | Text | Binary)
        | (Timestamp, Timestamp)
        | (Time | Json, Text | Binary)
        | (Text | Binary, Decimal | Float | Double | Json)
        | (Members, Integer | Decimal | Float | Double | Year | Text | Binary | Members)
        | (Geometry | Binary, Geometry)
        | (Geometry, Binary)
        | (Json, Json)
        | (Vector, Vector) => return None,
        (Integer, Date | Timestamp) => {
            format!("{c} <> 0 AND ({c} < 10000101 OR CAST({c} AS DATETIME) IS NULL)")
        }
        (Float | Double, Integer) => format!("ABS({c}) >= 9e18"),
        // MySQL chooses the notation that fits a short column.
        (Float | Double, Text | Binary) => match to.length.filter(|length| *length < 40) {
            Some(length) => format!("CHAR_LENGTH({c}) > {length} OR CONCAT({c}) LIKE '%e%'"),
            None => return None,
        },
        (Date, Timestamp) => {
            format!("YEAR({c}) <> 0 AND CONCAT({c}) NOT BETWEEN '1970-01-02' AND '2038-01-18'")
        }
        (Date | Timestamp, Integer | Decimal | Float | Double | Time)
        | (Time, Integer | Decimal | Float | Double | Date | Timestamp) => has_fraction,
        // A TIME is always rounded here.
        (Time, Time) if truncates_times(change.query) && to.length.unwrap_or(0) < from.fsp().into() => {
            format!("MICROSECOND({c}) % {} <> 0", 10u32.pow(6 - to.length.unwrap_or(0)))
        }
        (Time, Time) => return None,
        (Text | Binary, Integer | Year) => format!("{text} NOT REGEXP '{INTEGER_TEXT}'"),
        (Text | Binary, Date | Timestamp) => format!("{text} NOT REGEXP '{DATE_TEXT}'"),
        (Text | Binary, Time) => format!("{text} NOT REGEXP '{TIME_TEXT}'"),
        // A number that is not a member may be taken for the position of one.
        (Text | Binary, Members) => {
            let members: Vec<String> = to.elements.iter().map(|member| literal(member)).collect();
            format!("{text} REGEXP '^ *[-+.]?[0-9]' AND {c} NOT IN ({})", members.join(", "))
        }
        (Binary, Text) => {
            format!("NOT (CAST(CONVERT({c} USING {}) AS BINARY) <=> {c})", charset(change.table, to).name())
        }
        // The servers cut a text that is too long at different bytes.
        (Text, Text) => {
            let capacity = match to.name {
                TypeName::TinyText => 0xff,
                TypeName::Text => 0xffff,
                TypeName::MediumText => 0xff_ffff,
                _ => return None,
            };
            let charset = charset(change.table, to);
            if i64::from(from.length) * (if from.is_blob() { 1 } else { 4 }) <= capacity
                && from.charset() == charset
            {
                return None;
            }
            format!("LENGTH(CONVERT({c} USING {})) > {capacity}", charset.name())
        }
        (Text | Binary, Binary) => return None,
        _ => "TRUE".to_owned(),
    })
}

fn has_byte_padding(column: &FieldType) -> bool {
    column.code == TypeCode::String && column.is_text() && column.charset().max_bytes() == 1
}

fn charset(table: &TableInfo, to: &DataType) -> Charset {
    let of_collation = || to.collation.as_deref().and_then(Collation::from_name).map(Collation::charset);
    let declared = to.charset.as_deref().and_then(Charset::from_name).or_else(of_collation);
    declared.unwrap_or_else(|| table.default_collation().charset())
}

impl Class {
    pub(super) fn of_column(column: &FieldType) -> Self {
        match column.code {
            _ if column.is_vector() => Self::Vector,
            TypeCode::Tiny | TypeCode::Short | TypeCode::Int24 | TypeCode::Long | TypeCode::LongLong => {
                Self::Integer
            }
            TypeCode::NewDecimal => Self::Decimal,
            TypeCode::Float => Self::Float,
            TypeCode::Double => Self::Double,
            TypeCode::Bit => Self::Bit,
            TypeCode::Year => Self::Year,
            TypeCode::Date | TypeCode::DateTime => Self::Date,
            TypeCode::Timestamp => Self::Timestamp,
            TypeCode::Duration => Self::Time,
            TypeCode::Enum | TypeCode::Set => Self::Members,
            TypeCode::Json => Self::Json,
            TypeCode::Geometry => Self::Geometry,
            _ if column.is_text() => Self::Text,
            _ => Self::Binary,
        }
    }

    pub(super) fn of_definition(to: &DataType) -> Self {
        use TypeName as T;
        match to.name {
            _ if to.is_vector() => Self::Vector,
            T::Bool | T::TinyInt | T::SmallInt | T::MediumInt | T::Int | T::BigInt => Self::Integer,
            T::Decimal => Self::Decimal,
            T::Float => Self::Float,
            T::Double => Self::Double,
            T::Bit => Self::Bit,
            T::Year => Self::Year,
            T::Date | T::DateTime => Self::Date,
            T::Timestamp => Self::Timestamp,
            T::Time => Self::Time,
            T::Enum | T::Set => Self::Members,
            T::Json => Self::Json,
            T::Geometry(_) => Self::Geometry,
            T::Char | T::VarChar | T::TinyText | T::Text | T::MediumText | T::LongText => Self::Text,
            T::Binary | T::VarBinary | T::TinyBlob | T::Blob | T::MediumBlob | T::LongBlob => Self::Binary,
        }
    }
}
