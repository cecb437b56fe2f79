//! Vector index definitions: `VECTOR INDEX name ((VEC_COSINE_DISTANCE(column)))`.

use tidewater_catalog::{CiName, ColumnInfo, IndexInfo, TableInfo};
use tidewater_codec::IndexId;
use tidewater_parser::ast::{Expr, IndexDef, IndexKind, IndexPart, IndexPartKey};
use tidewater_types::ErrorCode;
use tidewater_types::vector::Metric;

use super::{check_index_name, free_index_name, refuse};
use crate::error::{DdlError, reject};

/// Checks the definition of a vector index and appends the index to the table.
pub(super) fn add<'t>(
    table: &'t mut TableInfo,
    definition: &IndexDef,
) -> Result<&'t mut IndexInfo, DdlError> {
    let options = &definition.options;
    if definition.kind != IndexKind::Plain || options.condition.is_some() || options.global == Some(true) {
        return Err(unsupported("it cannot be unique, partial or global"));
    }
    let (metric, column) = indexed_distance(&definition.parts).ok_or_else(|| {
        unsupported(
            "its key must be a distance function of one column, such as ((VEC_COSINE_DISTANCE(column)))",
        )
    })?;
    let column = table.column(column).ok_or_else(|| refuse(ErrorCode::KeyColumnDoesNotExist, &[&column]))?;
    check_column(column)?;
    let name = match &definition.name {
        Some(name) => CiName::new(name.as_str()),
        None => free_index_name(table, "vector_index"),
    };
    check_index_name(name.as_str())?;
    if table.index(name.as_str()).is_some() {
        return Err(refuse(ErrorCode::DupKeyname, &[&name]));
    }
    let is_same =
        |index: &&IndexInfo| index.vector_metric() == Some(metric) && index.columns[0].name == column.name;
    if let Some(IndexInfo { name, .. }) = table.indices.iter().find(is_same) {
        let message = format!(
            "vector index {name} with function {} already exists on column {}",
            metric.function(),
            column.name
        );
        return Err(reject(ErrorCode::DupKeyname, message));
    }
    let index = IndexInfo {
        table: table.name.clone(),
        comment: options.comment.clone().unwrap_or_default(),
        invisible: options.visible == Some(false),
        ..IndexInfo::new(IndexId(table.max_index_id + 1), name, [(column.name.as_str(), column.offset)])
    };
    table.max_index_id += 1;
    table.indices.push(index.vector(metric));
    Ok(table.indices.last_mut().expect("just pushed"))
}

/// Checks that a column can have a vector index.
pub(super) fn check_column(column: &ColumnInfo) -> Result<(), DdlError> {
    if column.field_type.vector_dimensions().is_none() {
        return Err(unsupported(&format!("column '{}' must have the type VECTOR(n)", column.name)));
    }
    if column.is_virtual_generated() {
        return Err(unsupported(&format!("generated column '{}' must be STORED", column.name)));
    }
    Ok(())
}

/// Rejects a vector column in any other kind of index.
pub(super) fn check_not_vector(column: &ColumnInfo) -> Result<(), DdlError> {
    if column.field_type.is_vector() {
        let message = format!("only VECTOR INDEX can be added to vector column '{}'", column.name);
        return Err(reject(ErrorCode::UnsupportedDdlOperation, message));
    }
    Ok(())
}

fn indexed_distance(parts: &[IndexPart]) -> Option<(Metric, &str)> {
    let [IndexPart { key: IndexPartKey::Expr(Expr::Function(call)), descending: false }] = parts else {
        return None;
    };
    let [Expr::Column(column)] = &call.args[..] else { return None };
    Some((Metric::from_function(&call.name)?, column.name.as_str()))
}

fn unsupported(reason: &str) -> DdlError {
    reject(ErrorCode::UnsupportedDdlOperation, format!("Unsupported vector index: {reason}"))
}
