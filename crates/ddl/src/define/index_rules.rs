//! Which names, options and columns each kind of index accepts.

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_parser::ast::{IndexDef, IndexKind, IndexPartKey};
use tidewater_types::{ErrorCode, TypeCode};

use super::index::{KEY_BYTES_MAX, key_too_long, wrong_sub_key};
use super::options::{fail_if_strict, fit_comment};
use super::{DefineContext, check_identifier, refuse};
use crate::codes;
use crate::error::{DdlError, raise};

const TINY_BLOB_BYTES: usize = 255;

/// Checks the name of an index other than the primary key.
pub(crate) fn check_index_name(name: &str) -> Result<(), DdlError> {
    if name.is_empty() || name.ends_with(' ') || name.eq_ignore_ascii_case("primary") {
        return Err(refuse(ErrorCode::WrongNameForIndex, &[&name]));
    }
    check_identifier(name)
}

/// Shortens the comment and the parts of a non-unique index that are too long, unless the SQL mode is strict.
pub(crate) fn fit_index(
    ctx: &DefineContext<'_>,
    table: &TableInfo,
    definition: &IndexDef,
) -> Result<IndexDef, DdlError> {
    for part in &definition.parts {
        if let IndexPartKey::Expr(expr) = &part.key {
            super::generated::check_date_literals(ctx.convert.sql_mode, expr)?;
        }
    }
    let mut fitted = definition.clone();
    if let Some(comment) = &mut fitted.options.comment {
        *comment = fit_comment(
            ctx,
            ErrorCode::TooLongIndexComment,
            definition.name.as_deref().unwrap_or_default(),
            comment,
        )?;
    }
    if definition.kind != IndexKind::Plain {
        return Ok(fitted);
    }
    for part in &mut fitted.parts {
        let IndexPartKey::Column { name, length } = &mut part.key else { continue };
        let Some(field_type) =
            table.column(name).map(|column| &column.field_type).filter(|own| own.is_string())
        else {
            continue;
        };
        let declared = u32::try_from(field_type.length).ok().filter(|_| !field_type.is_blob());
        let Some(chars) = length.or(declared).filter(|chars| declared.is_none_or(|all| *chars <= all)) else {
            continue;
        };
        let limit = if field_type.code == TypeCode::TinyBlob && chars as usize > TINY_BLOB_BYTES {
            TINY_BLOB_BYTES
        } else {
            KEY_BYTES_MAX
        };
        let width = field_type.charset().max_bytes();
        let bytes = chars as usize * width;
        if bytes > limit {
            fail_if_strict(ctx, key_too_long(limit))?;
            *length = Some((limit / width) as u32);
        }
    }
    Ok(fitted)
}

/// Rejects options and columns that do not suit the kind of the index.
pub(super) fn check_kind(table: &TableInfo, index: &IndexDef) -> Result<(), DdlError> {
    if index.kind == IndexKind::Primary && index.options.visible == Some(false) {
        return Err(refuse(ErrorCode::PkIndexCantBeInvisible, &[]));
    }
    for part in &index.parts {
        let IndexPartKey::Column { name, length } = &part.key else { continue };
        let Some(column) = table.column(name) else { continue };
        let is_spatial = column.field_type.code == TypeCode::Geometry && index.kind != IndexKind::FullText;
        if is_spatial {
            check_spatial_part(index, *length)?;
        } else if index.options.using.as_deref() == Some("rtree") {
            return Err(refuse(ErrorCode::SpatialMustHaveGeomCol, &[]));
        }
        if part.descending && (is_spatial || index.kind == IndexKind::FullText) {
            return Err(refuse(
                ErrorCode::WrongUsage,
                &[&"spatial/fulltext/hash index", &"explicit index order"],
            ));
        }
        check_virtual(column, if is_spatial { IndexKind::Spatial } else { index.kind })?;
    }
    Ok(())
}

fn check_spatial_part(index: &IndexDef, prefix: Option<u32>) -> Result<(), DdlError> {
    if matches!(index.kind, IndexKind::Primary | IndexKind::Unique) {
        return Err(raise(codes::SPATIAL_UNIQUE_INDEX, &[]));
    }
    if index.parts.len() > 1 {
        return Err(refuse(ErrorCode::TooManyKeyParts, &[&1]));
    }
    if let Some(using) = index.options.using.as_deref().filter(|using| *using != "rtree") {
        return Err(raise(codes::SPATIAL_INDEX_TYPE, &[&using.to_uppercase()]));
    }
    prefix.map_or(Ok(()), |_| Err(wrong_sub_key()))
}

fn check_virtual(column: &ColumnInfo, kind: IndexKind) -> Result<(), DdlError> {
    let action = match kind {
        _ if !column.is_virtual_generated() => return Ok(()),
        IndexKind::Primary => "Defining a virtual generated column as primary key",
        IndexKind::FullText => "Fulltext index on virtual generated column",
        IndexKind::Spatial => "Spatial index on virtual generated column",
        IndexKind::Unique | IndexKind::Plain => return Ok(()),
    };
    Err(refuse(ErrorCode::UnsupportedActionOnGeneratedColumn, &[&action]))
}
