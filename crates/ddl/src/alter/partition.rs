//! ALTER TABLE on partitions. Only PARTITION BY and REMOVE PARTITIONING can be combined with other changes.
//!
//! RANGE and LIST get partitions, and lose them with their rows, without a look at the others. Whatever else is asked
//! for moves rows: those of the partitions that are not among the new ones.
//! A table with a global index is rebuilt for all but new partitions, since its entries name the partitions.

use std::collections::BTreeSet;

use tidewater_catalog::{
    CiName, ColumnInfo, IndexInfo, JobKind, PartitionDefinition, PartitionInfo, PartitionMethod, Storage,
    TableInfo,
};
use tidewater_codec::PhysicalTableId;
use tidewater_parser::ast::{AlterAction, Ident, ObjectName, PartitionBy, PartitionDef};
use tidewater_types::internal::are_equivalent_zones;
use tidewater_types::{ErrorCode, TypeFlags};

use super::{Planner, depends};
use crate::define::{
    Bounds, add_definitions, add_numbered, build_partitions, check_definitions, partition_columns, refuse,
};
use crate::error::{DdlError, reject};
use crate::reorg::zoned_columns;

/// Whether an action is of this module.
pub(super) fn is_on_partitions(action: &AlterAction) -> bool {
    matches!(
        action,
        AlterAction::PartitionBy(_)
            | AlterAction::RemovePartitioning
            | AlterAction::FirstPartition(_)
            | AlterAction::LastPartition(_)
            | AlterAction::AddPartitions(_)
            | AlterAction::AddPartitionCount(_)
            | AlterAction::DropPartitions { .. }
            | AlterAction::TruncatePartitions(_)
            | AlterAction::CoalescePartitions(_)
            | AlterAction::ReorganizePartitions { .. }
            | AlterAction::ExchangePartition { .. }
            | AlterAction::MaintainPartitions { .. }
    )
}

pub(super) fn replaces_partitioning(action: &AlterAction) -> bool {
    matches!(action, AlterAction::PartitionBy(_) | AlterAction::RemovePartitioning)
}

impl Planner<'_> {
    pub(super) fn remove_partitioning(&mut self) -> Result<(), DdlError> {
        self.move_rows(Storage::Whole(PhysicalTableId(0)), false)
    }

    pub(super) fn partition_by(&mut self, by: &PartitionBy) -> Result<(), DdlError> {
        if self.table.id.is_temporary() {
            return Err(refuse(ErrorCode::PartitionNoTemporary, &[]));
        }
        let info = build_partitions(&self.ctx.define, &self.table, by)?;
        self.move_rows(Storage::Partitions(info), true)
    }

    pub(super) fn update_indexes(&mut self, indexes: &[(Ident, bool)]) -> Result<(), DdlError> {
        for (name, global) in indexes {
            // An integer handle has no index entries, so it is always local.
            if self.table.pk_is_handle && name.eq_ignore_case("primary") {
                if *global {
                    return Err(refuse(ErrorCode::UniqueKeyNeedAllFieldsInPf, &[&"CLUSTERED INDEX"]));
                }
                continue;
            }
            let index = self.table.indices.iter_mut().find(|index| index.name.matches(name));
            let index = index.ok_or_else(|| refuse(ErrorCode::WrongNameForIndex, &[&name.as_str()]))?;
            self.rebuilds |= std::mem::replace(&mut index.global, *global) != *global;
        }
        Ok(())
    }

    pub(super) fn change_partitions(&mut self, action: &AlterAction) -> Result<(), DdlError> {
        let Some(info) = self.table.partition.clone() else {
            return Err(refuse(ErrorCode::PartitionMgmtOnNonpartitioned, &[]));
        };
        match action {
            AlterAction::AddPartitions(added) => self.add_partitions(info, added, added.len() as u64),
            AlterAction::FirstPartition(bound) => {
                let names =
                    Bounds::of_existing(&self.ctx.define, &self.table, &info, "FIRST")?.before(bound)?;
                self.drop_partitions(&info, &names, false)
            }
            AlterAction::LastPartition(bound) => {
                let added =
                    Bounds::of_existing(&self.ctx.define, &self.table, &info, "LAST")?.up_to(bound)?;
                self.add_partitions(info, &added, added.len() as u64)
            }
            AlterAction::AddPartitionCount(count) => self.add_partitions(info, &[], *count),
            AlterAction::DropPartitions { if_exists, names } => {
                self.drop_partitions(&info, names, *if_exists)
            }
            AlterAction::TruncatePartitions(names) => self.truncate_partitions(&info, names),
            AlterAction::CoalescePartitions(count) => self.coalesce_partitions(info, *count),
            AlterAction::ReorganizePartitions { names, into } => {
                self.reorganize_partitions(info, names, into)
            }
            AlterAction::ExchangePartition { name, table, validate } => {
                self.exchange_partition(name, table, *validate)
            }
            AlterAction::MaintainPartitions { verb, names } if verb == "REBUILD" => {
                if names.iter().any(|name| info.position(name).is_none()) {
                    return Err(refuse(ErrorCode::DropPartitionNonExistent, &[&"REBUILD"]));
                }
                let message = "REBUILD PARTITION has no effect: stores compact their files automatically";
                self.note(ErrorCode::NotSupportedYet, message.to_owned());
                Ok(())
            }
            AlterAction::MaintainPartitions { verb, .. } => {
                let verb = verb.to_ascii_lowercase();
                Err(refuse(ErrorCode::UnsupportedDdlOperation, &[&format!("{verb} partition")]))
            }
            _ => Ok(()),
        }
    }

    fn add_partitions(
        &mut self,
        mut info: PartitionInfo,
        added: &[PartitionDef],
        count: u64,
    ) -> Result<(), DdlError> {
        let before = info.definitions.len();
        if info.method.is_numbered() {
            if count == 0 {
                return Err(refuse(ErrorCode::AddPartitionNoNewPartition, &[]));
            }
            let count = usize::try_from(count).unwrap_or(usize::MAX).saturating_add(before);
            add_numbered(&self.ctx.define, &mut info, added, count)?;
            check_definitions(&self.table, &info)?;
            return self.spread_anew(info);
        }
        if added.is_empty() {
            return Err(refuse(ErrorCode::PartitionsMustBeDefinedError, &[&info.method.name()]));
        }
        if info.definitions.iter().any(PartitionDefinition::is_default) {
            return Err(reject(
                ErrorCode::UnsupportedDdlOperation,
                "Unsupported ADD List partition, already contains DEFAULT partition. Please use REORGANIZE PARTITION \
                 instead",
            ));
        }
        add_definitions(&self.ctx.define, &self.table, &mut info, added)?;
        check_definitions(&self.table, &info)?;
        self.job(JobKind::AddPartitions { definitions: info.definitions.split_off(before) });
        Ok(())
    }

    fn drop_partitions(
        &mut self,
        info: &PartitionInfo,
        names: &[Ident],
        if_exists: bool,
    ) -> Result<(), DdlError> {
        if info.method.is_numbered() {
            return Err(refuse(ErrorCode::OnlyOnRangeListPartition, &[&"DROP"]));
        }
        if names.len() >= info.definitions.len() {
            return Err(refuse(ErrorCode::DropLastPartition, &[]));
        }
        let mut dropped = BTreeSet::new();
        let is_found = |name: &Ident| info.position(name).is_some_and(|position| dropped.insert(position));
        if !names.iter().all(is_found) {
            let error = refuse(ErrorCode::DropPartitionNonExistent, &[&"DROP"]);
            if if_exists {
                self.note(ErrorCode::DropPartitionNonExistent, error.to_string());
                return Ok(());
            }
            return Err(error);
        }
        if self.table.has_global_index() {
            let mut left = info.clone();
            left.set_definitions(
                (0..)
                    .zip(&info.definitions)
                    .filter(|(position, _)| !dropped.contains(position))
                    .map(|(_, kept)| kept.clone())
                    .collect(),
            );
            self.table.partition = Some(left);
            self.rebuild();
        }
        let names = dropped.into_iter().map(|position| info.definitions[position].name.clone()).collect();
        self.job(JobKind::DropPartitions { names });
        Ok(())
    }

    /// No names stand for all partitions.
    fn truncate_partitions(&mut self, info: &PartitionInfo, names: &[Ident]) -> Result<(), DdlError> {
        let mut emptied = BTreeSet::new();
        for name in names {
            emptied.insert(self.position_of(info, name)?);
        }
        if names.is_empty() {
            emptied.extend(0..info.definitions.len());
        }
        let names = emptied.into_iter().map(|position| info.definitions[position].name.clone()).collect();
        if self.table.has_global_index() {
            self.rebuild();
        }
        self.job(JobKind::TruncatePartitions { names });
        Ok(())
    }

    fn position_of(&self, info: &PartitionInfo, name: &str) -> Result<usize, DdlError> {
        let unknown = || refuse(ErrorCode::UnknownPartition, &[&name.to_lowercase(), &self.table.name]);
        info.position(name).ok_or_else(unknown)
    }

    fn coalesce_partitions(&mut self, mut info: PartitionInfo, count: u64) -> Result<(), DdlError> {
        if !info.method.is_numbered() {
            return Err(refuse(ErrorCode::CoalesceOnlyOnHashPartition, &[]));
        }
        if count == 0 {
            return Err(refuse(ErrorCode::CoalescePartitionNoPartition, &[]));
        }
        if count >= info.definitions.len() as u64 {
            return Err(refuse(ErrorCode::DropLastPartition, &[]));
        }
        let mut definitions = std::mem::take(&mut info.definitions);
        definitions.truncate(definitions.len() - count as usize);
        info.set_definitions(definitions);
        self.spread_anew(info)
    }

    fn reorganize_partitions(
        &mut self,
        mut info: PartitionInfo,
        names: &[Ident],
        into: &[PartitionDef],
    ) -> Result<(), DdlError> {
        if names.len() > info.definitions.len() {
            return Err(refuse(ErrorCode::ReorgPartitionNotExist, &[]));
        }
        if info.method.is_numbered() && names.len() != into.len() {
            return Err(refuse(ErrorCode::ReorgHashOnlyOnSameNo, &[]));
        }
        if names.is_empty() {
            return Err(refuse(ErrorCode::ReorgNoParamError, &[]));
        }
        let mut replaced = BTreeSet::new();
        for name in names {
            let position = info.position(name);
            let position =
                position.ok_or_else(|| refuse(ErrorCode::DropPartitionNonExistent, &[&"REORGANIZE"]))?;
            if !replaced.insert(position) {
                return Err(refuse(ErrorCode::DropPartitionNonExistent, &[&"REORGANIZE"]));
            }
        }
        let old = std::mem::take(&mut info.definitions);
        let (first, last) = (*replaced.first().unwrap_or(&0), *replaced.last().unwrap_or(&0));
        let is_range = info.method == PartitionMethod::Range;
        if info.method != PartitionMethod::List && last - first + 1 != replaced.len() {
            return Err(refuse(ErrorCode::ConsecutiveReorgPartitions, &[]));
        }
        if info.method.is_numbered() {
            add_numbered(&self.ctx.define, &mut info, into, into.len())?;
        } else {
            add_definitions(&self.ctx.define, &self.table, &mut info, into)?;
        }
        let new = std::mem::take(&mut info.definitions);
        let bound = |definition: Option<&PartitionDefinition>| definition.map(|one| one.less_than.clone());
        // Behind the last partition there is room.
        if is_range && last + 1 < old.len() && bound(new.last()) != bound(old.get(last)) {
            return Err(refuse(ErrorCode::RangeNotIncreasingError, &[]));
        }
        let listed_before: BTreeSet<_> = replaced.iter().flat_map(|&at| &old[at].in_values).collect();
        let lists_others = listed_before != new.iter().flat_map(|own| &own.in_values).collect();
        let mut definitions: Vec<PartitionDefinition> = Vec::with_capacity(old.len() + new.len());
        let mut new = Some(new);
        for (position, mut definition) in old.into_iter().enumerate() {
            // The DEFAULT partition loses the rows whose values are now listed, and gains those no longer listed.
            if lists_others && definition.is_default() {
                definition.id = PhysicalTableId(0);
            }
            if position == first {
                definitions.extend(new.take().unwrap_or_default());
            }
            if !replaced.contains(&position) {
                definitions.push(definition);
            }
        }
        info.set_definitions(definitions);
        check_definitions(&self.table, &info)?;
        self.move_rows(Storage::Partitions(info), false)
    }

    /// With another number of partitions every row may have to go elsewhere.
    fn spread_anew(&mut self, mut info: PartitionInfo) -> Result<(), DdlError> {
        info.definitions.iter_mut().for_each(|definition| definition.id = PhysicalTableId(0));
        self.move_rows(Storage::Partitions(info), false)
    }

    fn move_rows(&mut self, to: Storage, by_new_method: bool) -> Result<(), DdlError> {
        let kept: BTreeSet<PhysicalTableId> = to.physical_tables().collect();
        let left = self.table.physical_tables().filter(|place| !kept.contains(place)).count();
        // Hidden row ids are unique within one partition at least.
        if self.rebuilds || self.table.has_global_index() || (self.table.row_ids_repeat && left > 1) {
            self.table
                .indices
                .iter_mut()
                .for_each(|index| index.global &= matches!(to, Storage::Partitions(_)));
            self.table.set_storage(to);
            self.rebuild();
            return Ok(());
        }
        self.job(JobKind::MoveRows { to: Box::new(to), by_new_method });
        Ok(())
    }

    fn exchange_partition(
        &mut self,
        name: &Ident,
        other: &ObjectName,
        validates: bool,
    ) -> Result<(), DdlError> {
        let (schema_id, other) = (self.ctx.table)(other).map_err(DdlError::Rejected)?;
        if other.id == self.table.id {
            return Err(refuse(ErrorCode::NonuniqTable, &[&other.name]));
        }
        check_exchange(&self.table, &other, name)?;
        let partition = self.table.partitions().iter().find(|own| own.name.matches(name));
        let policy =
            partition.and_then(|own| own.placement_policy.as_ref()).or(self.table.placement_policy.as_ref());
        if policy != other.placement_policy.as_ref() {
            return Err(refuse(ErrorCode::TablesDifferentMetadata, &[]));
        }
        self.job(JobKind::ExchangePartition {
            partition: CiName::new(name.as_str()),
            schema_id,
            table_id: other.id,
            validates,
        });
        Ok(())
    }

    /// Validates the partitions again if a partitioning column has changed its type.
    pub(super) fn retype_partitions(&mut self, old: &TableInfo) -> Result<(), DdlError> {
        let Some(info) = &self.table.partition else { return Ok(()) };
        let is_retyped = |name: &CiName| {
            old.column(name.lower()).zip(self.table.column(name.lower())).is_some_and(|(old, new)| {
                crate::reorg::changes_values(&old.field_type, &new.field_type) || new.field_type.is_blob()
            })
        };
        if partition_columns(info).iter().any(is_retyped) {
            self.table.partition = Some(crate::define::retype_partitions(&self.table, info)?);
        }
        Ok(())
    }

    /// Refuses to drop or rename a column that assigns rows to partitions.
    pub(super) fn check_no_partitions_by(&self, column: &CiName) -> Result<(), DdlError> {
        match self.assigns_rows(column) {
            true => Err(refuse(ErrorCode::DependentByPartitionFunctional, &[column])),
            false => Ok(()),
        }
    }

    /// Whether partitions are told apart by a column.
    pub(super) fn assigns_rows(&self, column: &CiName) -> bool {
        self.table.partition.as_ref().is_some_and(|info| partition_columns(info).contains(column))
    }
}

/// Refuses two tables that cannot exchange their rows.
pub(crate) fn check_exchange(table: &TableInfo, other: &TableInfo, partition: &str) -> Result<(), DdlError> {
    let Some(info) = &table.partition else {
        return Err(refuse(ErrorCode::PartitionMgmtOnNonpartitioned, &[]));
    };
    if other.partition.is_some() {
        return Err(refuse(ErrorCode::PartitionExchangePartTable, &[&other.name]));
    }
    if other.id.is_temporary() {
        return Err(refuse(ErrorCode::PartitionExchangeTempTable, &[&other.name]));
    }
    if let Some(index) = table.indices.iter().find(|index| index.global) {
        return Err(refuse(
            ErrorCode::PartitionExchangeDifferentOption,
            &[&format!("global index: {}", index.name)],
        ));
    }
    if !other.foreign_keys.is_empty() {
        return Err(refuse(ErrorCode::PartitionExchangeForeignKey, &[&other.name]));
    }
    if info.position(partition).is_none() {
        return Err(refuse(ErrorCode::UnknownPartition, &[&partition.to_lowercase(), &table.name]));
    }
    check_alike(table, other)
}

/// Rows and index entries have the ids of columns and indexes in them.
fn check_alike(table: &TableInfo, other: &TableInfo) -> Result<(), DdlError> {
    let different = || refuse(ErrorCode::TablesDifferentMetadata, &[]);
    let of_table = |table: &TableInfo| {
        let counts = (table.columns.len(), table.indices.len());
        (table.charset.clone(), table.collation.clone(), table.pk_is_handle, table.is_common_handle, counts)
    };
    if of_table(table) != of_table(other) {
        return Err(different());
    }
    for (own, column) in table.columns.iter().zip(&other.columns) {
        if of_column(own) != of_column(column) {
            return Err(different());
        }
        if own.id != column.id
            || own.origin_default != column.origin_default
            || own.origin_default_bytes != column.origin_default_bytes
        {
            let attribute = format!("column: {}", own.name);
            return Err(refuse(ErrorCode::PartitionExchangeDifferentOption, &[&attribute]));
        }
    }
    for own in &table.indices {
        let index = other.indices.iter().find(|index| index.name == own.name).ok_or_else(different)?;
        if of_index(own) != of_index(index) {
            return Err(different());
        }
        if own.id != index.id {
            let attribute = format!("index: {}", own.name);
            return Err(refuse(ErrorCode::PartitionExchangeDifferentOption, &[&attribute]));
        }
    }
    check_zones(table, other)
}

/// Index entries are computed in the time zone in which their virtual columns were defined. The columns are alike.
fn check_zones(table: &TableInfo, other: &TableInfo) -> Result<(), DdlError> {
    for offset in zoned_columns(table) {
        let column = &table.columns[offset];
        let (own, others) = (column.generated_time_zone(), other.columns[offset].generated_time_zone());
        if !column.is_virtual_generated() || are_equivalent_zones(&own, &others) {
            continue;
        }
        let mut inputs = vec![&column.name];
        for later in &table.columns[offset..] {
            if later.is_virtual_generated() && inputs.iter().any(|name| depends(later, name)) {
                inputs.push(&later.name);
            }
        }
        let is_affected = |index: &&IndexInfo| index.columns.iter().any(|part| inputs.contains(&&part.name));
        if let Some(index) = table.indices.iter().find(is_affected) {
            let attribute = format!("time zone of index: {}", index.name);
            return Err(refuse(ErrorCode::PartitionExchangeDifferentOption, &[&attribute]));
        }
    }
    Ok(())
}

fn of_column(column: &ColumnInfo) -> impl PartialEq + use<> {
    let mut field_type = column.field_type.clone();
    field_type.flags.remove(TypeFlags::NO_DEFAULT_VALUE);
    if field_type.is_integer() && !field_type.flags.contains(TypeFlags::ZEROFILL) {
        // How wide it is shown. Expressions see the padding of ZEROFILL.
        field_type.length = -1;
    }
    let generated = (column.generated_expr.clone(), column.generated_stored);
    (column.name.clone(), field_type, generated, column.auto_random, column.state, column.hidden)
}

fn of_index(index: &IndexInfo) -> impl PartialEq + use<> {
    let columns: Vec<_> = index.columns.iter().map(|part| (part.name.clone(), part.length)).collect();
    (
        index.unique,
        index.primary,
        index.state,
        columns,
        index.fulltext.clone(),
        index.spatial,
        index.vector_metric(),
        index.entry_text(),
        // The condition itself is a hidden column.
        index.condition.is_some(),
    )
}
