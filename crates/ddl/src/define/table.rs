//! CREATE TABLE.

use std::collections::BTreeSet;

use tidewater_catalog::{
    CheckInfo, CiName, ColumnInfo, DbInfo, ForeignKeyInfo, IndexInfo, SchemaState, TableInfo,
};
use tidewater_codec::{ColumnId, TableId};
use tidewater_parser::ast::{
    CreateTable, ForeignKey, IndexDef, IndexKind, IndexPart, IndexPartKey, ReferenceAction, TableConstraint,
    TableOption,
};
use tidewater_types::internal::portable_name;
use tidewater_types::{Charset, Collation, ConvertContext, ErrorCode};

use crate::error::{DdlError, reject};

use super::column::{check_identifier, check_place, primary_cant_be_null};
use super::expression_index::{UNNAMED, has_expression};
use super::{
    ColumnParts, add_index_in_zone, build_check_in_mode, build_column, check_generated, check_global,
    partition_table,
};

/// Most columns of a table.
pub(crate) const COLUMNS_MAX: usize = 1017;

/// A new table, or each of its partitions, is cut into 1,024 regions at most.
const PRE_SPLIT_BITS_MAX: u64 = 10;

/// What definitions are checked against.
pub struct DefineContext<'a> {
    /// For default values.
    pub convert: ConvertContext,
    /// The table's database.
    pub database: &'a DbInfo,
    /// Whether primary keys are clustered when the statement does not say (`tidb_enable_clustered_index`).
    pub clustered: bool,
}

/// The table a CREATE TABLE describes; its id is the caller's to fill in.
pub fn build_table(ctx: &DefineContext<'_>, create: &CreateTable) -> Result<TableInfo, DdlError> {
    build_table_with(ctx, create, &[])
}

/// [`build_table`] with the columns that its query gives. These come last, each as the statement defines it if it does.
pub fn build_table_with(
    ctx: &DefineContext<'_>,
    create: &CreateTable,
    selected: &[ColumnInfo],
) -> Result<TableInfo, DdlError> {
    check_identifier(&create.name.name)?;
    let mut table = TableInfo::new(TableId(0), create.name.name.as_str());
    super::check_same_charset(super::charsets(&create.options))?;
    super::check_options(ctx, &create.name.name, &create.options)?;
    let collation = collation_of_options(&create.options, ctx.database.default_collation())?;
    table.charset = collation.charset().name().to_owned();
    table.collation = collation.name().to_owned();
    apply_options(&mut table, &create.options);
    table.comment = super::table_comment(ctx, &create.name.name, &table.comment)?;

    let mut all_parts = Vec::with_capacity(create.columns.len());
    for definition in &create.columns {
        check_place(ctx, &create.name.name, definition)?;
        let (mut column, parts) = build_column(ctx, definition, collation)?;
        if table.column(definition.name.as_str()).is_some() {
            return Err(duplicate_column(&definition.name));
        }
        table.max_column_id += 1;
        column.id = ColumnId(table.max_column_id);
        column.offset = table.columns.len();
        table.columns.push(column);
        all_parts.push(parts);
    }
    add_selected(&mut table, selected)?;

    if table.columns.is_empty() {
        return Err(reject(ErrorCode::TableMustHaveColumns, "A table must have at least 1 column"));
    }
    super::table_rules::check_visible_column(&table)?;
    if table.columns.len() > COLUMNS_MAX {
        return Err(reject(ErrorCode::TooManyFields, "Too many columns".to_owned()));
    }
    create.columns.iter().try_for_each(|definition| check_generated(&table, definition))?;
    add_keys(ctx, &mut table, create, &all_parts)?;
    table.is_common_handle &= !table.searches_handle();
    super::check_auto_random(&table)?;

    table.ttl = super::build_ttl(&table, &create.options)?;
    super::check_ttl(&table)?;
    if table.is_clustered() {
        table.shard_row_id_bits = 0;
    }
    let sharding = table.auto_random().or(table.row_id_sharding());
    table.pre_split_regions = table.pre_split_regions.min(sharding.map_or(0, |sharding| sharding.shard_bits));
    separate_counters(&mut table);
    add_checks(ctx, &mut table, create, &all_parts)?;
    // The table has the columns itself.
    table.indices.iter_mut().for_each(|index| index.expressions.clear());
    table.renumber();
    for column in &mut table.columns {
        super::column::note_missing_default(column);
    }
    table.refresh_key_flags();
    order_unique_keys(&mut table);
    super::table_rules::check_table(&table)?;
    // The lengths of a query's columns are estimates, which the user did not choose.
    if selected.is_empty() {
        super::table_rules::check_row_size(&table)?;
    }
    if let Some(by) = &create.partition {
        partition_table(ctx, &mut table, by)?;
    }
    Ok(table)
}

/// Gives a new AUTO_INCREMENT column a counter of its own. Hidden row ids from the same one would leave gaps.
pub(crate) fn separate_counters(table: &mut TableInfo) {
    if table.auto_increment_column().is_some() && !table.is_clustered() && table.auto_id_cache == 0 {
        table.auto_id_cache = 1;
    }
}

fn add_selected(table: &mut TableInfo, selected: &[ColumnInfo]) -> Result<(), DdlError> {
    let mut last: Vec<ColumnInfo> = Vec::with_capacity(selected.len());
    for column in selected {
        check_identifier(column.name.as_str())
            .map_err(|_| super::refuse(ErrorCode::WrongColumnName, &[&column.name]))?;
        if last.iter().any(|earlier| earlier.name == column.name) {
            return Err(duplicate_column(column.name.as_str()));
        }
        last.push(match table.columns.iter().position(|own| own.name == column.name) {
            Some(defined) => table.columns.remove(defined),
            None => {
                table.max_column_id += 1;
                ColumnInfo { id: ColumnId(table.max_column_id), ..column.clone() }
            }
        });
    }
    table.columns.extend(last);
    table.columns.iter_mut().enumerate().for_each(|(offset, column)| column.offset = offset);
    Ok(())
}

fn duplicate_column(name: &str) -> DdlError {
    reject(ErrorCode::DupFieldname, format!("Duplicate column name '{name}'"))
}

/// CREATE TABLE .. LIKE: the same columns and keys, no rows, no foreign keys; constraints
/// have names of its own.
pub fn build_table_like(like: &TableInfo, name: &str) -> TableInfo {
    let mut table = like.clone();
    table.id = TableId(0);
    table.name = CiName::new(name);
    table.foreign_keys.clear();
    table.triggers.clear();
    table.checks.retain(|check| check.state.is_public());
    for (number, check) in (1..).zip(&mut table.checks) {
        check.name = CheckInfo::generated_name(name, number);
    }
    table.auto_inc_id = 0;
    table.partition_change = None;
    table.change_log = None;
    table.writes_wait = false;
    table.caching = tidewater_catalog::Caching::Off;
    table.stored_as = None;
    table.global_indexes_as = None;
    table.row_ids_repeat = false;
    table.columns.retain(|column| column.state.is_public());
    for column in &mut table.columns {
        // There are no keys yet that would hold older weights.
        column.field_type.collation = column.field_type.collation.current();
    }
    table.indices.retain(|index| index.state.is_public());
    for index in &mut table.indices {
        index.table = table.name.clone();
    }
    super::drop_unused_keys(&mut table);
    // A partition that is still being added takes no rows.
    if let Some(info) = &mut table.partition {
        let open = info.definitions.iter().filter(|own| !own.is_closed).cloned().collect();
        info.set_definitions(open);
    }
    table
}

/// The collation that CHARACTER SET and COLLATE clauses name together.
pub fn resolve_charset(
    charset: Option<&str>,
    collation: Option<&str>,
    default: Collation,
) -> Result<Collation, DdlError> {
    let named = collation
        .map(|name| {
            Collation::from_name(name)
                .ok_or_else(|| reject(ErrorCode::UnknownCollation, format!("Unknown collation: '{name}'")))
        })
        .transpose()?;
    let charset = charset
        .map(|name| {
            Charset::from_name(name).ok_or_else(|| {
                reject(ErrorCode::UnknownCharacterSet, format!("Unknown character set: '{name}'"))
            })
        })
        .transpose()?;
    match (charset, named) {
        (Some(charset), Some(collation)) if collation.charset() != charset => Err(reject(
            ErrorCode::CollationCharsetMismatch,
            format!("COLLATION '{}' is not valid for CHARACTER SET '{}'", collation.name(), charset.name()),
        )),
        (_, Some(collation)) => Ok(collation),
        (Some(charset), None) => Ok(charset.default_collation()),
        (None, None) => Ok(default),
    }
}

/// A FOREIGN KEY clause as the catalog keeps it.
pub fn foreign_key_info(
    ctx: &DefineContext<'_>,
    table: &mut TableInfo,
    key: &ForeignKey,
) -> Result<ForeignKeyInfo, DdlError> {
    let names = |parts: &[IndexPart]| -> Vec<CiName> {
        parts
            .iter()
            .filter_map(|part| match &part.key {
                IndexPartKey::Column { name, .. } => Some(CiName::new(name.as_str())),
                IndexPartKey::Expr(_) => None,
            })
            .collect()
    };
    let columns = names(&key.columns);
    key.name.iter().try_for_each(|name| super::check_index_name(name))?;
    names(&key.references.columns).iter().try_for_each(|name| check_identifier(name.as_str()))?;
    for name in &columns {
        if table.column(name.lower()).is_none() {
            return Err(reject(
                ErrorCode::KeyColumnDoesNotExist,
                format!("Key column '{name}' doesn't exist in table"),
            ));
        }
    }
    table.max_foreign_key_id += 1;
    let action = |action: Option<ReferenceAction>| match action {
        None => 0,
        Some(ReferenceAction::Restrict) => 1,
        Some(ReferenceAction::Cascade) => 2,
        Some(ReferenceAction::SetNull) => 3,
        Some(ReferenceAction::NoAction) => 4,
        Some(ReferenceAction::SetDefault) => 5,
    };
    let reference = &key.references;
    Ok(ForeignKeyInfo {
        id: table.max_foreign_key_id,
        name: key
            .name
            .as_ref()
            .map_or_else(|| next_foreign_key_name(table, &[]), |name| CiName::new(name.as_str())),
        ref_schema: reference
            .table
            .schema
            .as_ref()
            .map_or_else(|| ctx.database.name.clone(), |schema| CiName::new(schema.as_str())),
        ref_table: CiName::new(reference.table.name.as_str()),
        ref_columns: names(&reference.columns),
        columns,
        on_delete: action(reference.on_delete),
        on_update: action(reference.on_update),
        state: SchemaState::Public,
    })
}

/// The name of a foreign key that is declared without one. Later migrations drop the key by it, so it is MySQL's: its
/// number follows those of the table's keys, including the keys that the same statement has `dropped`.
pub(crate) fn next_foreign_key_name(table: &TableInfo, dropped: &[&CiName]) -> CiName {
    let prefix = format!("{}_ibfk_", table.name.lower());
    let names = table.foreign_keys.iter().map(|key| &key.name).chain(dropped.iter().copied());
    let taken = names.filter_map(|name| name.lower().strip_prefix(&prefix)?.parse::<u32>().ok());
    let number = taken.max().map_or(1, |last| u64::from(last) + 1);
    CiName::new(format!("{}_ibfk_{number}", table.name))
}

/// The collation that the options of a table name, or `default`.
pub(crate) fn collation_of_options(
    options: &[TableOption],
    default: Collation,
) -> Result<Collation, DdlError> {
    let charset = super::charsets(options).last();
    let collation = options.iter().rev().find_map(|option| match option {
        TableOption::Collate(name) => Some(name.as_str()),
        _ => None,
    });
    resolve_charset(charset, collation, default)
}

fn apply_options(table: &mut TableInfo, options: &[TableOption]) {
    for option in options {
        match option {
            TableOption::ShardRowIdBits(bits) => {
                table.shard_row_id_bits = (*bits).min(super::SHARD_BITS_MAX.into())
            }
            TableOption::PreSplitRegions(bits) => {
                table.pre_split_regions = (*bits).min(PRE_SPLIT_BITS_MAX) as u32
            }
            TableOption::AutoIncrement(next) | TableOption::AutoRandomBase(next) => {
                table.auto_inc_id = next.cast_signed()
            }
            TableOption::AutoIdCache(size) => table.auto_id_cache = i64::try_from(*size).unwrap_or(0),
            TableOption::PlacementPolicy(name) => {
                table.placement_policy = tidewater_catalog::named_policy(name)
            }
            TableOption::Comment(comment) => table.comment.clone_from(comment),
            TableOption::Engine(_)
            | TableOption::Charset(_)
            | TableOption::Collate(_)
            | TableOption::RowFormat(_)
            | TableOption::KeyBlockSize(_)
            | TableOption::Other { .. } => {}
        }
    }
}

/// Those of columns, then those of the table.
fn add_checks(
    ctx: &DefineContext<'_>,
    table: &mut TableInfo,
    create: &CreateTable,
    parts: &[ColumnParts],
) -> Result<(), DdlError> {
    for (definition, parts) in create.columns.iter().zip(parts) {
        for check in &parts.checks {
            let check =
                build_check_in_mode(ctx.convert.sql_mode, table, check, Some(definition.name.as_str()))?;
            table.checks.push(check);
        }
    }
    for constraint in &create.constraints {
        if let TableConstraint::Check(check) = constraint {
            let check = build_check_in_mode(ctx.convert.sql_mode, table, check, None)?;
            table.checks.push(check);
        }
    }
    Ok(())
}

/// Primary key first, then the keys in the order MySQL lists them: unique ones of columns, then those of the table.
fn add_keys(
    ctx: &DefineContext<'_>,
    table: &mut TableInfo,
    create: &CreateTable,
    parts: &[ColumnParts],
) -> Result<(), DdlError> {
    let mut definitions = Vec::new();
    for (definition, parts) in create.columns.iter().zip(parts) {
        if let Some(clustered) = parts.primary {
            let mut key = super::column_key(IndexKind::Primary, definition);
            key.options.clustered = clustered;
            definitions.push(key);
        }
        if parts.unique {
            definitions.push(super::column_key(IndexKind::Unique, definition));
        }
    }
    definitions.extend(create.constraints.iter().filter_map(|constraint| match constraint {
        TableConstraint::Index(definition) => Some(definition.clone()),
        TableConstraint::ForeignKey(_) | TableConstraint::Check(_) => None,
    }));
    // Names go by the order in which indexes are written, their places by kind.
    name_indexes(&mut definitions);
    definitions.sort_by_key(|definition| match definition.kind {
        IndexKind::Primary => 0,
        IndexKind::Unique => 1,
        _ => 2,
    });
    for definition in &definitions {
        let definition = &super::fit_index(ctx, table, definition)?;
        check_global(&definition.options, create.partition.is_some())?;
        if definition.kind == IndexKind::Primary {
            add_primary_key(ctx, table, definition, create, parts)?;
        } else {
            add_index_in_zone(table, definition, &portable_name(&ctx.convert.time_zone))?;
        }
    }
    for constraint in &create.constraints {
        if let TableConstraint::ForeignKey(key) = constraint {
            let info = foreign_key_info(ctx, table, key)?;
            add_foreign_key_index(table, &info, key)?;
            table.foreign_keys.push(info);
        }
    }
    for name in crate::foreign_keys::redundant_indexes(table) {
        table.indices.retain(|index| index.name != name);
    }
    Ok(())
}

/// Names the indexes that have no name after their first column, with `_2`, `_3`, .. where that is taken.
fn name_indexes(definitions: &mut [IndexDef]) {
    let mut taken: BTreeSet<String> = definitions
        .iter()
        .filter_map(|definition| definition.name.as_ref().map(|name| name.lower()))
        .collect();
    for definition in definitions {
        let name: tidewater_parser::ast::Ident = match definition.parts.first().map(|part| &part.key) {
            Some(IndexPartKey::Column { name, .. }) if !has_expression(definition) => name.clone(),
            Some(_) => UNNAMED.into(),
            None => continue,
        };
        if definition.name.is_some() || definition.kind == IndexKind::Primary {
            continue;
        }
        let base = if name.eq_ignore_case("primary") { "primary_2" } else { name.as_str() };
        let mut free = base.to_owned();
        for number in 2.. {
            if taken.insert(free.to_lowercase()) {
                break;
            }
            free = format!("{base}_{number}");
        }
        definition.name = Some(free.as_str().into());
    }
}

fn add_primary_key(
    ctx: &DefineContext<'_>,
    table: &mut TableInfo,
    definition: &IndexDef,
    create: &CreateTable,
    parts: &[ColumnParts],
) -> Result<(), DdlError> {
    add_index_in_zone(table, definition, &portable_name(&ctx.convert.time_zone))?;
    let index = table.indices.pop().expect("just added");
    for part in &index.columns {
        let explicit_null = create
            .columns
            .iter()
            .position(|column| part.name.matches(&column.name))
            .is_some_and(|position| parts[position].explicit_null);
        if explicit_null {
            return Err(primary_cant_be_null());
        }
    }
    table.indices.push(index);
    if definition.options.clustered.unwrap_or(ctx.clustered && definition.options.global != Some(true)) {
        cluster(table);
    }
    table.max_index_id -= i64::from(table.pk_is_handle);
    Ok(())
}

/// Gives the secondary unique keys MySQL's order, which decides the row that an upsert changes: `NOT NULL` keys first,
/// and then whole columns before prefixes. As in InnoDB, a key that is added without a rebuild comes last.
pub(crate) fn order_unique_keys(table: &mut TableInfo) {
    let TableInfo { indices, columns, .. } = table;
    let mut places: Vec<_> = indices.iter_mut().filter(|index| index.unique && !index.primary).collect();
    let mut sorted: Vec<_> = places.iter().map(|index| IndexInfo::clone(index)).collect();
    sorted.sort_by_key(|index| {
        let is_nullable = index.columns.iter().any(|part| !columns[part.offset].field_type.is_not_null());
        (is_nullable, index.has_prefix_column())
    });
    places.iter_mut().zip(sorted).for_each(|(place, index)| **place = index);
}

/// Stores the rows under their primary key, if they have one that will do.
pub(crate) fn cluster(table: &mut TableInfo) {
    let Some(index) = table.primary_index().filter(|index| !index.has_prefix_column()) else { return };
    match index.columns[..] {
        [tidewater_catalog::IndexColumn { offset, .. }] if table.columns[offset].field_type.is_integer() => {
            // The primary key is the handle: no index entry.
            table.pk_is_handle = true;
            table.indices.retain(|index| !index.primary);
            table.columns[offset]
                .field_type
                .flags
                .insert(tidewater_types::TypeFlags::PRI_KEY | tidewater_types::TypeFlags::NOT_NULL);
        }
        _ => (table.is_common_handle, table.common_handle_version) = (true, 1),
    }
}

/// MySQL makes an index for a foreign key that has none.
fn add_foreign_key_index(
    table: &mut TableInfo,
    info: &ForeignKeyInfo,
    key: &ForeignKey,
) -> Result<(), DdlError> {
    if let Some((old, new)) = crate::foreign_keys::inherited_index(table, key, info)
        && let Some(index) = table.indices.iter_mut().find(|index| index.name == old)
    {
        index.name = new;
    }
    if crate::foreign_keys::has_index(table, &info.columns) {
        return Ok(());
    }
    add_index_in_zone(table, &crate::foreign_keys::implicit_index(table, key, info), "")?.kind =
        IndexInfo::IMPLICIT;
    Ok(())
}

/// 1075: at most one AUTO_INCREMENT column, and it must lead a key or be part of the primary key. InnoDB refuses
/// the latter because it finds the maximum through the index; here the counter is stored.
pub(crate) fn check_auto_increment(table: &TableInfo) -> Result<(), DdlError> {
    let mut columns = table.columns.iter().filter(|column| column.is_auto_increment());
    let Some(column) = columns.next() else { return Ok(()) };
    let is_key = table.handle_column().is_some_and(|handle| handle.id == column.id)
        || table.indices.iter().any(|index| index.columns[0].name == column.name)
        || table
            .primary_index()
            .is_some_and(|index| index.columns.iter().any(|part| part.name == column.name));
    if columns.next().is_some() || !is_key {
        return Err(reject(
            ErrorCode::WrongAutoKey,
            "Incorrect table definition; there can be only one auto column and it must be defined as a key"
                .to_owned(),
        ));
    }
    Ok(())
}
