//! PARTITION BY.
//!
//! The description is checked by making of it what finds the partitions of rows: its bounds must ascend, and no value
//! may be in two lists. Ids are the caller's to fill in.

mod function;
mod interval;
mod subpartition;
mod values;

use tidewater_catalog::{
    CiName, IndexColumn, IndexInfo, PartitionDefinition, PartitionInfo, PartitionMethod, TableInfo,
};
use tidewater_parser::ast::{self, Ident, PartitionBy, PartitionDef, PartitionValues, TableOption};
use tidewater_types::{ErrorCode, EvalType, SqlError, TypeCode, Warning};

use super::check::refuse;
use super::column::check_identifier;
use super::table::DefineContext;
use crate::codes;
use crate::error::{DdlError, raise, reject};

pub(crate) use function::partition_columns;
pub(crate) use interval::Bounds;
pub(crate) use values::evaluate;

/// Most partitions of a table, as in MySQL and TiDB.
const PARTITIONS_MAX: usize = 8192;
/// Most columns in a partitioning column list.
const COLUMNS_MAX: usize = 16;

/// Partitions a table that is being defined.
pub fn partition_table(
    ctx: &DefineContext<'_>,
    table: &mut TableInfo,
    by: &PartitionBy,
) -> Result<(), DdlError> {
    table.partition = Some(build_partitions(ctx, table, by)?);
    Ok(())
}

/// The partitions that a PARTITION BY clause describes, if the table may have them.
pub(crate) fn build_partitions(
    ctx: &DefineContext<'_>,
    table: &TableInfo,
    by: &PartitionBy,
) -> Result<PartitionInfo, DdlError> {
    if !table.foreign_keys.is_empty() {
        return Err(refuse(ErrorCode::ForeignKeyOnPartitioned, &[]));
    }
    let mut info = method_of(ctx, table, &by.method)?;
    subpartition::check(ctx, table, &info, by)?;
    check_engines(&by.partitions)?;
    let definitions = match &by.method {
        ast::PartitionMethod::Interval(interval) if by.partitions.is_empty() => {
            &Bounds::new(ctx, table, &info)?.expand(interval)?
        }
        _ => &by.partitions,
    };
    if by.count == Some(0) {
        return Err(refuse(ErrorCode::NoPartsError, &[&"partitions"]));
    }
    let is_other_count = |count: u64| !definitions.is_empty() && count != definitions.len() as u64;
    if by.count.is_some_and(is_other_count) {
        return Err(syntax_error(ErrorCode::PartitionWrongNoPartError));
    }
    if info.method.is_numbered() {
        let count = by.count.unwrap_or(1).max(definitions.len() as u64);

        add_numbered(ctx, &mut info, definitions, usize::try_from(count).unwrap_or(usize::MAX))?;
    } else {
        add_definitions(ctx, table, &mut info, definitions)?;
    }
    check_definitions(table, &info)?;
    check_unique_keys(table, &info)?;
    Ok(info)
}

/// The same partitions after a partitioning column has changed its type.
pub(crate) fn retype_partitions(table: &TableInfo, old: &PartitionInfo) -> Result<PartitionInfo, DdlError> {
    let mut info = old.clone();
    check_columns(table, info.method, &info.columns)?;
    if let Some(expr) = super::parse_expression(&info.expr) {
        function::check(table, &expr)?;
        info.is_unsigned = function::check_type(table, &info, &expr)?;
    }
    let types = info.value_types(table).unwrap_or_default();
    let rows = old.definitions.iter().flat_map(|own| std::iter::once(&own.less_than).chain(&own.in_values));
    let mut values = rows.flat_map(|row| row.iter().zip(&types));
    if values.any(|(text, field_type)| field_type.charset().accepts(text.as_bytes()).is_err()) {
        return Err(refuse(ErrorCode::PartitionFunctionIsNotAllowed, &[]));
    }
    // Discards the map that was built for the old types.
    info.set_definitions(old.definitions.clone());
    check_definitions(table, &info)?;
    Ok(info)
}

fn check_engines(partitions: &[PartitionDef]) -> Result<(), DdlError> {
    let mut engines =
        partitions.iter().flat_map(|partition| &partition.options).filter_map(|option| match option {
            TableOption::Engine(name) => Some(name),
            _ => None,
        });
    match engines.next() {
        Some(first) if engines.any(|other| !other.eq_ignore_ascii_case(first)) => {
            Err(raise(codes::MIXED_PARTITION_ENGINES, &[]))
        }
        _ => Ok(()),
    }
}

/// MySQL detects some errors in its parser and reports their text under code 1064.
fn syntax_error(reason: ErrorCode) -> DdlError {
    reject(ErrorCode::ParseError, SqlError::with(reason, &[]).message)
}

/// Adds partitions with VALUES to those that a description has.
pub(crate) fn add_definitions(
    ctx: &DefineContext<'_>,
    table: &TableInfo,
    info: &mut PartitionInfo,
    added: &[PartitionDef],
) -> Result<(), DdlError> {
    let mut definitions = std::mem::take(&mut info.definitions);
    check_count(definitions.len() + added.len())?;
    for definition in added {
        definitions.push(define(ctx, table, info, definition)?);
    }
    info.set_definitions(definitions);
    Ok(())
}

/// Adds partitions of HASH or KEY until there are `count`: those written first, then some with the usual names.
pub(crate) fn add_numbered(
    ctx: &DefineContext<'_>,
    info: &mut PartitionInfo,
    added: &[PartitionDef],
    count: usize,
) -> Result<(), DdlError> {
    check_count(count)?;
    let mut definitions = std::mem::take(&mut info.definitions);
    for definition in added {
        if let Some((method, values)) = values_named(&definition.values) {
            return Err(refuse(ErrorCode::PartitionWrongValuesError, &[&method, &values]));
        }
        if !definition.subpartitions.is_empty() {
            return Err(refuse(ErrorCode::SubpartitionError, &[]));
        }
        definitions.push(named(ctx, definition)?);
    }
    for number in definitions.len()..count {
        definitions.push(PartitionDefinition::new(format!("p{number}")));
    }
    info.set_definitions(definitions);
    Ok(())
}

/// Refuses partitions that contradict each other, or the keys of the table.
pub(crate) fn check_definitions(table: &TableInfo, info: &PartitionInfo) -> Result<(), DdlError> {
    if info.definitions.is_empty() {
        return Err(refuse(ErrorCode::PartitionsMustBeDefinedError, &[&info.method.name()]));
    }
    check_count(info.definitions.len())?;
    let mut names = std::collections::BTreeSet::new();
    for definition in &info.definitions {
        if !names.insert(definition.name.lower()) {
            return Err(refuse(ErrorCode::SameNamePartition, &[&definition.name]));
        }
    }
    if info.method == PartitionMethod::Range && info.columns.is_empty() {
        let (_, before) = info.definitions.split_last().expect("not empty");
        if before.iter().any(|definition| definition.less_than[0] == "MAXVALUE") {
            return Err(refuse(ErrorCode::PartitionMaxvalueError, &[]));
        }
    }
    let map = info.map(table).ok_or_else(|| refuse(ErrorCode::WrongTypeColumnValueError, &[]))?;
    // Nothing follows MAXVALUE in the first column, whatever the other columns say.
    let unbounded =
        info.definitions.iter().filter(|own| own.less_than.first().is_some_and(|bound| bound == "MAXVALUE"));
    if !map.is_ascending() || unbounded.count() > 1 {
        return Err(refuse(ErrorCode::RangeNotIncreasingError, &[]));
    }
    let defaults = info.definitions.iter().filter(|definition| definition.is_default()).count();
    let listed: usize = info.definitions.iter().map(|definition| definition.in_values.len()).sum();
    if defaults > 1 || listed - defaults != map.listed_count() {
        return Err(refuse(ErrorCode::MultipleDefConstInListPartError, &[]));
    }
    Ok(())
}

/// Refuses unique keys whose entries would have to be looked for in all partitions.
fn check_unique_keys(table: &TableInfo, info: &PartitionInfo) -> Result<(), DdlError> {
    if let Some(column) = table.handle_column() {
        let key = IndexColumn { name: column.name.clone(), offset: column.offset, length: -1 };
        if !includes_all(&[key], info) {
            return Err(refuse(ErrorCode::UniqueKeyNeedAllFieldsInPf, &[&"CLUSTERED INDEX"]));
        }
    }
    table.indices.iter().try_for_each(|index| check_unique_key(table, index, info))
}

/// The same for one index.
pub(crate) fn check_unique_key(
    table: &TableInfo,
    index: &IndexInfo,
    info: &PartitionInfo,
) -> Result<(), DdlError> {
    if index.global && index.primary && table.is_common_handle {
        return Err(refuse(
            ErrorCode::UnsupportedDdlOperation,
            &[&"create an index that is both a global index and a clustered index"],
        ));
    }
    if !index.unique || index.global || includes_all(&index.columns, info) {
        return Ok(());
    }
    if index.primary && table.is_common_handle {
        return Err(refuse(ErrorCode::UniqueKeyNeedAllFieldsInPf, &[&"CLUSTERED INDEX"]));
    }
    Err(refuse(ErrorCode::GlobalIndexNotExplicitlySet, &[&index.name]))
}

/// Refuses the GLOBAL option of an index where there are no partitions.
pub(crate) fn check_global(options: &ast::IndexOptions, is_partitioned: bool) -> Result<(), DdlError> {
    match options.global {
        Some(true) if !is_partitioned => {
            let what = "Global Index on non-partitioned table";
            Err(refuse(ErrorCode::UnsupportedDdlOperation, &[&what]))
        }
        _ => Ok(()),
    }
}

/// Whether a key has the whole values of all columns that assign rows to partitions.
fn includes_all(key: &[IndexColumn], info: &PartitionInfo) -> bool {
    let has = |name: &CiName| key.iter().any(|part| part.name == *name && !part.is_prefix());
    partition_columns(info).iter().all(has)
}

fn method_of(
    ctx: &DefineContext<'_>,
    table: &TableInfo,
    method: &ast::PartitionMethod,
) -> Result<PartitionInfo, DdlError> {
    use ast::PartitionMethod as Method;
    let by_expr = |method, expr: &ast::Expr| {
        function::check(table, expr)?;
        let mut info = PartitionInfo::new(method, function::text(expr), Vec::new());
        info.is_unsigned = function::check_type(table, &info, expr)?;
        Ok(info)
    };
    let by_columns = |method, names: &[Ident]| {
        let columns: Vec<CiName> = names.iter().map(|name| CiName::new(name.as_str())).collect();
        check_columns(table, method, &columns)?;
        Ok(PartitionInfo::new(method, String::new(), columns))
    };
    let is_linear = |method: PartitionMethod, linear: bool| {
        if linear {
            let name = method.name();
            warn(ctx, format!("LINEAR {name} is not supported, using non-linear {name} instead"));
        }
        method
    };
    match method {
        Method::Interval(interval) => method_of(ctx, table, &interval.method),
        Method::Range(expr) => by_expr(PartitionMethod::Range, expr),
        Method::List(expr) => by_expr(PartitionMethod::List, expr),
        Method::Hash { linear, expr } => by_expr(is_linear(PartitionMethod::Hash, *linear), expr),
        Method::RangeColumns(names) => by_columns(PartitionMethod::Range, names),
        Method::ListColumns(names) => by_columns(PartitionMethod::List, names),
        Method::Key { linear, columns, .. } if !columns.is_empty() => {
            by_columns(is_linear(PartitionMethod::Key, *linear), columns)
        }
        Method::Key { linear, .. } => {
            let key = primary_key(table).ok_or_else(|| refuse(ErrorCode::FieldNotFoundPartError, &[]))?;
            check_columns(table, PartitionMethod::Key, &key)?;
            let method = is_linear(PartitionMethod::Key, *linear);
            Ok(PartitionInfo { is_empty_columns: true, ..PartitionInfo::new(method, String::new(), key) })
        }
    }
}

/// `PARTITION BY KEY ()` cannot be created again, from a dump or on a replica, once the table has no such key.
pub(super) fn check_implied_key(table: &TableInfo) -> Result<(), DdlError> {
    if table.partition.as_ref().is_some_and(|info| info.is_empty_columns) && primary_key(table).is_none() {
        return Err(refuse(ErrorCode::FieldNotFoundPartError, &[]));
    }
    Ok(())
}

/// The columns of the primary key, or of the first unique key that takes no NULL.
fn primary_key(table: &TableInfo) -> Option<Vec<CiName>> {
    let primary = table.primary_key_columns();
    if !primary.is_empty() {
        return Some(primary.into_iter().map(|column| column.name.clone()).collect());
    }
    let is_key = |index: &&IndexInfo| {
        let not_null = |part: &IndexColumn| table.columns[part.offset].field_type.is_not_null();
        index.unique && index.columns.iter().all(|part| not_null(part) && !part.is_prefix())
    };
    let index = table.indices.iter().find(is_key)?;
    Some(index.columns.iter().map(|part| part.name.clone()).collect())
}

fn check_columns(table: &TableInfo, method: PartitionMethod, names: &[CiName]) -> Result<(), DdlError> {
    if names.len() > COLUMNS_MAX {
        return Err(raise(codes::TOO_MANY_PARTITION_FIELDS, &[]));
    }
    let mut bytes = 0;
    for (position, name) in names.iter().enumerate() {
        let Some(column) = table.public_column(name.lower()) else {
            return Err(refuse(ErrorCode::FieldNotFoundPartError, &[]));
        };
        if names[..position].contains(name) {
            return Err(refuse(ErrorCode::SameNamePartitionField, &[name]));
        }
        let field_type = &column.field_type;
        if field_type.is_blob() {
            return Err(raise(codes::BLOB_IN_PARTITION_FUNCTION, &[]));
        }
        bytes += super::index::part_bytes(field_type, tidewater_catalog::FULL_LENGTH);
        let is_allowed = match method {
            PartitionMethod::Key => field_type.code != TypeCode::Json,
            _ => match field_type.code {
                TypeCode::Date | TypeCode::DateTime | TypeCode::Duration => true,
                TypeCode::Enum | TypeCode::Set | TypeCode::Bit | TypeCode::Year => false,
                _ => field_type.is_integer() || field_type.eval_type() == EvalType::String,
            },
        };
        if !is_allowed {
            return Err(refuse(ErrorCode::FieldTypeNotAllowedAsPartitionField, &[name]));
        }
    }
    if bytes > super::index::KEY_BYTES_MAX {
        return Err(refuse(ErrorCode::PartitionFieldsTooLong, &[]));
    }
    Ok(())
}

fn define(
    ctx: &DefineContext<'_>,
    table: &TableInfo,
    info: &PartitionInfo,
    definition: &PartitionDef,
) -> Result<PartitionDefinition, DdlError> {
    let (own, words) =
        if info.method == PartitionMethod::Range { ("RANGE", "LESS THAN") } else { ("LIST", "IN") };
    match values_named(&definition.values) {
        None => {
            let message = format!(
                "Syntax : {own} PARTITIONING requires definition of VALUES {words} for each partition"
            );
            return Err(reject(ErrorCode::PartitionRequiresValuesError, message));
        }
        Some((method, values)) if method != own => {
            return Err(refuse(ErrorCode::PartitionWrongValuesError, &[&method, &values]));
        }
        Some(_) => {}
    }
    let mut made = named(ctx, definition)?;
    let types = info.value_types(table).ok_or_else(|| refuse(ErrorCode::FieldNotFoundPartError, &[]))?;
    let values = values::Values { ctx, info, types: &types, partition: definition.name.as_str() };
    match &definition.values {
        PartitionValues::LessThan(bounds) => made.less_than = values.less_than(bounds)?,
        PartitionValues::In(list) => made.in_values = values.in_lists(list)?,
        PartitionValues::Default => made.in_values = vec![vec!["DEFAULT".to_owned()]],
        PartitionValues::None => {}
    }
    Ok(made)
}

/// Which partitioning has such VALUES, and how error 1480 calls them.
fn values_named(values: &PartitionValues) -> Option<(&'static str, &'static str)> {
    match values {
        PartitionValues::None => None,
        PartitionValues::LessThan(_) => Some(("RANGE", "LESS THAN")),
        PartitionValues::In(_) | PartitionValues::Default => Some(("LIST", "IN")),
    }
}

fn named(ctx: &DefineContext<'_>, definition: &PartitionDef) -> Result<PartitionDefinition, DdlError> {
    if definition.name.is_empty() || definition.name.ends_with(' ') {
        return Err(refuse(ErrorCode::WrongPartitionName, &[]));
    }
    check_identifier(&definition.name)?;
    super::check_options(ctx, &definition.name, &definition.options)?;
    let mut made = PartitionDefinition::new(definition.name.as_str());
    for option in &definition.options {
        if let TableOption::Comment(comment) = option {
            made.comment = super::options::fit_comment(
                ctx,
                ErrorCode::TooLongTablePartitionComment,
                &definition.name,
                comment,
            )?;
        } else if let TableOption::PlacementPolicy(name) = option {
            made.placement_policy = tidewater_catalog::named_policy(name);
        }
    }
    if !definition.subpartitions.is_empty() {
        warn(ctx, "Unsupported subpartitions are ignored".to_owned());
    }
    Ok(made)
}

fn check_count(count: usize) -> Result<(), DdlError> {
    if count > PARTITIONS_MAX { Err(refuse(ErrorCode::TooManyPartitionsError, &[])) } else { Ok(()) }
}

/// A warning of the statement under TiDB's number of what it does not do.
fn warn(ctx: &DefineContext<'_>, message: String) {
    ctx.convert.warnings.push(Warning::from(SqlError::new(ErrorCode::UnsupportedDdlOperation, message)));
}
