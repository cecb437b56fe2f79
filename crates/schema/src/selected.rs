//! The columns that the query of CREATE TABLE .. AS SELECT gives a table.

use tidewater_catalog::ColumnInfo;
use tidewater_codec::ColumnId;
use tidewater_parser::ast::ObjectName;
use tidewater_planner::OutputColumn;
use tidewater_statement::StatementContext;
use tidewater_types::{EvalType, FieldType, TypeCode, TypeFlags};

use crate::host::SchemaHost;

const VARCHAR_BYTES_MAX: usize = 65_532;

/// A column of a table keeps its default and its comment. Others that are never NULL get their type's zero.
pub(crate) fn selected_column(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    field: &OutputColumn,
) -> ColumnInfo {
    let mut column = ColumnInfo::new(ColumnId(0), &*field.name, 0, stored_type(&field.field_type));
    let origin = ObjectName { schema: Some((*field.db).into()), name: (*field.org_table).into() };
    let table = cx.known_table(&host.schema(), &origin).ok().map(|(_, table)| table);
    match table.as_ref().and_then(|table| table.public_column(&field.org_name)) {
        // An expression may name columns that the new table lacks.
        Some(own) if own.default_is_expr || own.default_sequence.is_some() => {}
        Some(own) if !own.is_auto_increment() => {
            column.default_value.clone_from(&own.default_value);
            column.default_bytes.clone_from(&own.default_bytes);
            column.comment.clone_from(&own.comment);
            column.version = own.version;
        }
        _ => column.default_value = zero_of(&column.field_type),
    }
    column
}

fn stored_type(shown: &FieldType) -> FieldType {
    let mut own = shown.clone();
    own.flags.remove(
        TypeFlags::PRI_KEY | TypeFlags::UNIQUE_KEY | TypeFlags::MULTIPLE_KEY | TypeFlags::AUTO_INCREMENT,
    );
    match own.code {
        TypeCode::Null => FieldType { code: TypeCode::VarChar, length: 0, ..FieldType::binary_string() },
        TypeCode::VarString if own.length < 0 => FieldType::new(TypeCode::Blob).with_collation(own.collation),
        TypeCode::VarString if own.length as usize * own.charset().max_bytes() > VARCHAR_BYTES_MAX => {
            FieldType::new(TypeCode::LongBlob).with_collation(own.collation).with_flags(own.flags)
        }
        TypeCode::VarString => FieldType { code: TypeCode::VarChar, ..own },
        // MySQL's widths for what was computed.
        TypeCode::Double if own.length < 0 => {
            FieldType { length: if own.decimals < 0 { 22 } else { 17 + own.decimals }, ..own }
        }
        _ => own,
    }
}

fn zero_of(field_type: &FieldType) -> Option<String> {
    let has_zero = field_type.is_integer()
        || matches!(field_type.eval_type(), EvalType::Decimal | EvalType::Real)
        || field_type.code == TypeCode::VarChar;
    let zero = || tidewater_table::datum_text(&tidewater_table::implicit_default(field_type), field_type);
    (has_zero && field_type.is_not_null()).then(zero)
}
