//! The columns that the query of CREATE TABLE .. AS SELECT gives a table.

use tidewater_catalog::{ColumnInfo, InfoSchema};
use tidewater_codec::ColumnId;
use tidewater_ddl::internal::default_inputs;
use tidewater_parser::ast;
use tidewater_planner::OutputColumn;
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, EvalType, FieldType, TypeCode, TypeFlags, Warning, WarningLevel};

const VARCHAR_BYTES_MAX: usize = 65_532;

/// The columns of a new table that holds the result of a query.
pub(crate) fn selected_columns(
    cx: &StatementContext,
    schema: &InfoSchema,
    create: &ast::CreateTable,
    query: &ast::Query,
    fields: &[OutputColumn],
) -> Vec<ColumnInfo> {
    let is_declared = |name: &str| create.columns.iter().any(|own| own.name.as_str().to_lowercase() == name);
    let exists = |name: &str| is_declared(name) || fields.iter().any(|own| own.name.to_lowercase() == name);
    let column = |field: &OutputColumn| {
        let field_type = declared_type(query, field, stored_type(&field.field_type));
        let mut column = ColumnInfo::new(ColumnId(0), &*field.name, 0, field_type);
        inherit_attributes(&mut column, schema, field, |origin| {
            let Some(missing) = default_inputs(origin).into_iter().find(|name| !exists(name.as_str())) else {
                return true;
            };
            // A declaration replaces the default anyway.
            if !is_declared(&field.name.to_lowercase()) {
                let name = &field.name;
                cx.warnings.push(Warning {
                    level: WarningLevel::Warning,
                    code: ErrorCode::BadFieldError.number(),
                    message: format!(
                        "The default of '{name}' is omitted: the table has no column '{missing}'"
                    ),
                });
            }
            false
        });
        column
    };
    fields.iter().map(column).collect()
}

/// A column of a stored table keeps its comment, `ON UPDATE` and, if `keeps_default` accepts that column, its default.
/// Any other that is never NULL gets the zero of its type.
pub(crate) fn inherit_attributes(
    column: &mut ColumnInfo,
    schema: &InfoSchema,
    field: &OutputColumn,
    keeps_default: impl Fn(&ColumnInfo) -> bool,
) {
    let table = schema.table(&field.db, &field.org_table);
    let origin = table.and_then(|table| table.public_column(&field.org_name));
    if !table.is_some_and(|table| table.is_base_table()) {
        column.field_type.flags.remove(TypeFlags::ON_UPDATE_NOW);
    }
    if let Some(origin) = origin {
        column.comment.clone_from(&origin.comment);
    }
    match origin {
        Some(origin) if !keeps_default(origin) => {}
        Some(origin) if !origin.is_auto_increment() => {
            column.default_value.clone_from(&origin.default_value);
            column.default_bytes.clone_from(&origin.default_bytes);
            column.default_sequence.clone_from(&origin.default_sequence);
            (column.default_is_expr, column.version) = (origin.default_is_expr, origin.version);
        }
        _ => column.default_value = zero_of(&column.field_type),
    }
}

/// The type that a table or view declares for a column of its query, whose values have the type `own`.
pub(crate) fn declared_type(query: &ast::Query, field: &OutputColumn, own: FieldType) -> FieldType {
    match expression_of(query, field) {
        Some(expr) => type_of_expression(expr, own),
        None => own,
    }
}

/// The item of the select list that computes a column. A set operation has none.
fn expression_of<'q>(query: &'q ast::Query, field: &OutputColumn) -> Option<&'q ast::Expr> {
    let select = query.as_select().filter(|_| field.org_table.is_empty())?;
    select.items.iter().find_map(|item| match item {
        ast::SelectItem::Expr { expr, .. } if item.name().as_deref() == Some(&*field.name) => Some(expr),
        _ => None,
    })
}

/// MySQL chooses between INT and BIGINT by the length of a computed integer, and does not pad a computed string.
fn type_of_expression(expr: &ast::Expr, own: FieldType) -> FieldType {
    use ast::Expr as E;
    let int_length_max = match expr {
        // These keep the type of their argument.
        E::Aggregate(call) if call.function != ast::AggregateFunction::AnyValue => return own,
        E::Function(call) if call.name == "ifnull" && own.is_integer() => return own,
        E::Column(_) | E::Unary { op: ast::UnaryOp::Plus, .. } => return own,
        E::Unary { expr, .. } if matches!(**expr, E::Literal(_)) => 9,
        E::Literal(_) | E::Subquery(_) | E::Window(_) => 9,
        _ if own.is_unsigned() => 10,
        _ => 11,
    };
    let with_code = |code| FieldType { flags: own.flags, ..FieldType::new(code) };
    match own.code {
        _ if own.flags.contains(TypeFlags::ZEROFILL) => own,
        _ if own.is_integer() && own.length <= int_length_max => with_code(TypeCode::Long),
        _ if own.is_integer() => with_code(TypeCode::LongLong),
        TypeCode::String => FieldType { code: TypeCode::VarChar, ..own },
        _ => own,
    }
}

pub(crate) fn stored_type(shown: &FieldType) -> FieldType {
    let mut own = shown.clone();
    own.flags.remove(
        TypeFlags::PRI_KEY | TypeFlags::UNIQUE_KEY | TypeFlags::MULTIPLE_KEY | TypeFlags::AUTO_INCREMENT,
    );
    match own.code {
        TypeCode::Null => FieldType { code: TypeCode::VarChar, length: 0, ..FieldType::binary_string() },
        // A length of one would make it a truth value.
        TypeCode::LongLong if own.length == 1 => FieldType { length: 2, ..own },
        TypeCode::VarChar if own.length < 0 => {
            FieldType::new(TypeCode::LongBlob).with_collation(own.collation)
        }
        TypeCode::VarString if own.length < 0 => FieldType::new(TypeCode::Blob).with_collation(own.collation),
        TypeCode::VarString | TypeCode::VarChar
            if own.length as usize * own.charset().max_bytes() > VARCHAR_BYTES_MAX =>
        {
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
