//! Indexes on expressions: each expression is a generated column that only its index sees.

use std::sync::Arc;

use tidewater_catalog::{CiName, ColumnInfo, TableInfo};
use tidewater_codec::ColumnId;
use tidewater_parser::ast::{DataType, Expr, Ident, IndexDef, IndexKind, IndexPart, IndexPartKey, TypeName};
use tidewater_types::{Collation, ErrorCode, FieldType, SqlError, TypeCode, TypeFlags};

use super::check::is_disallowed;
use super::default_text::default_text;
use super::generated::dependencies;
use crate::codes;
use crate::error::{DdlError, raise, reject};
use crate::reorg::changes_values;

/// The name of an unnamed index that has an expression in any of its parts, as in MySQL.
pub(super) const UNNAMED: &str = "functional_index";
/// The name that TiDB and earlier releases give such an index, if the expression is its first part.
const FORMERLY_UNNAMED: &str = "expression_index";
/// How the names of such columns begin, before that of the index.
pub(crate) const HIDDEN_PREFIX: &str = tidewater_table::internal::KEY_PREFIX;
/// Characters of a key part whose longest text is not known.
const UNKNOWN_LENGTH: i32 = 768;

/// Whether any part of the index is an expression.
pub(super) fn has_expression(definition: &IndexDef) -> bool {
    definition.parts.iter().any(|part| matches!(part.key, IndexPartKey::Expr(_)))
}

/// Returns the name of the unnamed index that a script for TiDB or an earlier release means by `name`.
pub(crate) fn current_index_name(table: &TableInfo, name: &str) -> Option<Ident> {
    let current = format!("{UNNAMED}{}", name.to_lowercase().strip_prefix(FORMERLY_UNNAMED)?);
    // Indexes that begin with a column were named after it, so the numbers would not correspond.
    let has_same_numbers =
        table.indices.iter().filter(|index| index.name.lower().starts_with(UNNAMED)).all(|index| {
            index.columns.first().is_some_and(|part| part.name.as_str().starts_with(HIDDEN_PREFIX))
        });
    (has_same_numbers && table.index(name).is_none() && table.index(&current).is_some())
        .then(|| current.as_str().into())
}

/// Gives the table a hidden column for each expression of an index; gives the index's definition with these in their
/// place, and the columns.
pub(super) fn hide_expressions(
    table: &mut TableInfo,
    definition: &IndexDef,
    name: &str,
    time_zone: &str,
) -> Result<(IndexDef, Vec<ColumnInfo>), DdlError> {
    let mut definition = definition.clone();
    let mut hidden = Vec::new();
    for (position, part) in definition.parts.iter_mut().enumerate() {
        let IndexPart { key: IndexPartKey::Expr(expr), .. } = part else { continue };
        if definition.kind == IndexKind::Primary {
            return Err(refused(3756, "The primary key cannot be a functional index"));
        }
        if definition.kind == IndexKind::Spatial {
            return Err(raise(codes::SPATIAL_FUNCTIONAL_INDEX, &[]));
        }
        let column_name = format!("{HIDDEN_PREFIX}{name}_{position}");
        let column = hidden_column(table, expr, name, &column_name, time_zone)?;
        if definition.kind == IndexKind::FullText {
            return Err(raise(codes::FULLTEXT_FUNCTIONAL_INDEX, &[]));
        }
        if column.is_array && part.descending {
            return Err(super::refuse(
                ErrorCode::WrongUsage,
                &[&"multi-valued index", &"explicit index order"],
            ));
        }
        part.key = IndexPartKey::Column { name: Ident::from(column_name.as_str()), length: None };
        hidden.push(column);
    }
    if hidden.iter().filter(|column| column.is_array).count() > 1 {
        return Err(not_yet("more than one multi-valued key part per index"));
    }
    Ok((definition, hidden))
}

fn hidden_column(
    table: &mut TableInfo,
    expr: &Expr,
    index: &str,
    name: &str,
    time_zone: &str,
) -> Result<ColumnInfo, DdlError> {
    if table.column(name).is_some() {
        return Err(reject(ErrorCode::DupFieldname, format!("Duplicate column name '{name}'")));
    }
    if matches!(expr, Expr::Column(_)) {
        let message =
            "Functional index on a column is not supported. Consider using a regular index instead.";
        return Err(refused(3762, message));
    }
    let (value, element) = match expr {
        Expr::Cast { expr, to, array: true } => (&**expr, Some(element_type(to)?)),
        _ => (expr, None),
    };
    check(table, index, value)?;
    let text = default_text(expr);
    table.max_column_id += 1;
    let mut column =
        ColumnInfo::new(ColumnId(table.max_column_id), name, table.columns.len(), FieldType::int());
    column.hidden = true;
    column.is_array = element.is_some();
    column.generated_expr.clone_from(&text);
    column.generated_zone = Some(time_zone.to_owned());
    column.dependencies = Some(dependencies(expr));
    table.columns.push(column.clone());
    let own = type_of(table, table.columns.len() - 1)?;
    column.field_type = key_type(element.unwrap_or(own), &text)?;
    if let Some(last) = table.columns.last_mut() {
        last.field_type = column.field_type.clone();
    }
    Ok(column)
}

/// The type in `CAST(.. AS type ARRAY)`. Texts compare as in JSON, byte by byte.
fn element_type(to: &DataType) -> Result<FieldType, DdlError> {
    let name = match to.name {
        TypeName::Json | TypeName::Year | TypeName::Float => {
            return Err(not_yet(&format!("CAST-ing data to array of {to}")));
        }
        TypeName::Char | TypeName::Binary if to.length.is_none() => {
            return Err(not_yet("CAST-ing data to array of char/binary BLOBs"));
        }
        _ if to.charset.is_some() => return Err(not_yet("specifying charset for multi-valued index")),
        TypeName::Char => TypeName::VarChar,
        TypeName::Binary => TypeName::VarBinary,
        name => name,
    };
    super::build_field_type("CAST", &DataType { name, ..to.clone() }, Collation::Utf8mb4_0900Bin)
}

pub(super) fn stray_array() -> DdlError {
    not_yet("CAST( .. AS .. ARRAY) outside of an index")
}

fn not_yet(what: &str) -> DdlError {
    reject(ErrorCode::NotSupportedYet, format!("This version of Tidewater doesn't yet support '{what}'"))
}

/// Gives the columns of expression indexes the types that their expressions have now, for a copy of the table. A column
/// keeps its type if the new one cannot be indexed.
pub(crate) fn retype_hidden_keys(table: &mut TableInfo) {
    for offset in 0..table.columns.len() {
        let column = &table.columns[offset];
        if is_hidden_key(column)
            && !column.is_array
            && let Ok(new) = type_of(table, offset).and_then(|own| key_type(own, &column.generated_expr))
        {
            let old = std::mem::replace(&mut table.columns[offset].field_type, new);
            if super::check_key_lengths(table, &table.columns[offset].name).is_err() {
                table.columns[offset].field_type = old;
            }
        }
    }
}

/// Whether, with this description of a column, an expression can give values that its index cannot hold. Longer strings
/// do not count: as in MySQL, their writers fail.
pub(crate) fn outgrows_hidden_keys(table: &TableInfo, column: &ColumnInfo) -> bool {
    if !table.columns.iter().any(is_hidden_key) {
        return false;
    }
    let mut retyped = table.clone();
    retype_hidden_keys(&mut retyped);
    let mut changed = retyped.clone();
    for own in changed.columns.iter_mut().filter(|own| own.id == column.id) {
        own.field_type = column.field_type.clone();
    }
    retype_hidden_keys(&mut changed);
    retyped.columns.iter().zip(&changed.columns).filter(|(own, _)| is_hidden_key(own)).any(|(old, new)| {
        let (old, new) = (&old.field_type, &new.field_type);
        !(old.is_string() && new.is_string()) && changes_values(new, old)
    })
}

/// The type that the expression of a column has.
fn type_of(table: &TableInfo, offset: usize) -> Result<FieldType, DdlError> {
    let rejected = |error: tidewater_planner::PlanError| DdlError::Rejected(error.to_sql_error());
    let generated = tidewater_planner::generated_columns(&Arc::new(table.clone())).map_err(rejected)?;
    let value = generated.into_iter().find(|column| column.column == offset).and_then(|column| column.value);
    Ok(value.map_or_else(FieldType::null, |value| value.field_type()))
}

/// The type of the column that keeps an expression's values.
fn key_type(mut field_type: FieldType, text: &str) -> Result<FieldType, DdlError> {
    let no_key = || refused(3761, format!("The used storage engine cannot index the expression '{text}'."));
    match field_type.code {
        TypeCode::Json | TypeCode::Geometry => {
            let message =
                "Cannot create a functional index on a function that returns a JSON or GEOMETRY value.";
            return Err(refused(3753, message));
        }
        TypeCode::Null => return Err(no_key()),
        TypeCode::VarString | TypeCode::String | TypeCode::VarChar => {
            field_type.code = TypeCode::VarChar;
            if field_type.length < 0 {
                field_type.length = UNKNOWN_LENGTH;
            }
            if field_type.length == 0 {
                return Err(no_key());
            }
        }
        _ if field_type.is_blob() => {
            let message = "Cannot create a functional index on an expression that returns a BLOB or TEXT. \
                           Please consider using CAST.";
            return Err(refused(3757, message));
        }
        _ => {}
    }
    field_type.flags &= TypeFlags::UNSIGNED | TypeFlags::BINARY;
    Ok(field_type)
}

/// Refuses what is not the same for the same row at any time.
fn check(table: &TableInfo, index: &str, expr: &Expr) -> Result<(), DdlError> {
    let disallowed = || {
        let message = format!("Expression of functional index '{index}' contains a disallowed function.");
        refused(3758, message)
    };
    super::generated::check_single_row(expr)?;
    match expr {
        Expr::Column(name) => {
            let Some(column) = table.public_column(&name.name) else {
                let name = name.to_string().replace('`', "");
                let message = format!("Unknown column '{name}' in 'functional index'");
                return Err(reject(ErrorCode::BadFieldError, message));
            };
            if column.is_auto_increment() {
                let message = format!("Functional index '{index}' cannot refer to an auto-increment column.");
                return Err(refused(3754, message));
            }
        }
        Expr::Function(call) => {
            let name = call.name.to_ascii_lowercase();
            let is_fixed = name == "unix_timestamp" && !call.args.is_empty();
            if is_disallowed(call) && !is_fixed {
                return Err(disallowed());
            }
        }
        Expr::Cast { array: true, .. } => return Err(stray_array()),
        Expr::Row(_) => {
            let message = format!("Expression of functional index '{index}' cannot refer to a row value.");
            return Err(refused(3800, message));
        }
        Expr::UserVariable(_) | Expr::SystemVariable(_) | Expr::Assign { .. } => {
            return Err(raise(codes::DEFAULT_VARIABLES, &[&index]));
        }
        Expr::Exists(_)
        | Expr::Subquery(_)
        | Expr::InSubquery { .. }
        | Expr::Quantified { .. }
        | Expr::Parameter(_)
        | Expr::Default(_)
        | Expr::Values(_)
        | Expr::Match { .. } => return Err(disallowed()),
        _ => {}
    }
    expr.children().into_iter().try_for_each(|child| check(table, index, child))
}

/// Whether a column belongs to an index on expressions.
pub(crate) fn is_hidden_key(column: &ColumnInfo) -> bool {
    column.hidden && column.name.as_str().starts_with(HIDDEN_PREFIX)
}

/// Removes the columns that only one index sees.
pub(crate) fn drop_hidden_keys(table: &mut TableInfo, index: &CiName) {
    let Some(index) = table.indices.iter().find(|other| other.name == *index) else { return };
    let parts: Vec<CiName> = index.columns.iter().map(|part| part.name.clone()).collect();
    table.columns.retain(|column| !(is_hidden_key(column) && parts.contains(&column.name)));
    table.renumber();
}

/// Removes the columns of expression indexes that are not in the table. They are public while their index is being
/// added or dropped, so a copy of the definition would keep them.
pub fn drop_unused_keys(table: &mut TableInfo) {
    let is_used =
        |name: &CiName| table.indices.iter().flat_map(|index| &index.columns).any(|part| part.name == *name);
    table.columns.retain(|column| !is_hidden_key(column) || is_used(&column.name));
    table.renumber();
}

/// Calls the columns of an index by its new name.
pub(crate) fn rename_hidden_keys(table: &mut TableInfo, from: &CiName, to: &CiName) {
    let (old, new) = (format!("{HIDDEN_PREFIX}{from}_"), format!("{HIDDEN_PREFIX}{to}_"));
    let renamed =
        |name: &CiName| name.as_str().strip_prefix(&old).map(|rest| CiName::new(format!("{new}{rest}")));
    for column in table.columns.iter_mut().filter(|column| column.hidden) {
        if let Some(name) = renamed(&column.name) {
            column.name = name;
        }
    }
    for part in table.indices.iter_mut().flat_map(|index| &mut index.columns) {
        if let Some(name) = renamed(&part.name) {
            part.name = name;
        }
    }
}

fn refused(code: u16, message: impl Into<String>) -> DdlError {
    DdlError::Rejected(SqlError { code, ..SqlError::new(ErrorCode::UnknownError, message) })
}
