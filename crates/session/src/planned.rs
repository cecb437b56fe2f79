//! A plan with the description of its result.

use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, DefaultValue, TableInfo};
use tidewater_planner::internal::ViewPlan;
use tidewater_planner::{OutputColumn, PhysicalPlan, Plan, PlanFacts, Reader, ScanColumn, TableRead};
use tidewater_tuning::ChosenPlan;
use tidewater_types::{Collation, FieldType, TypeCode, TypeFlags, deeper};

use crate::result::ResultField;
use crate::transaction::Reads;

const KEY_FLAGS: TypeFlags = TypeFlags::PRI_KEY.union(TypeFlags::UNIQUE_KEY).union(TypeFlags::MULTIPLE_KEY);

/// A planned query and what it needs to run.
#[derive(Clone)]
pub(crate) struct Planned {
    pub(crate) base: tidewater_statement::Planned,
    pub(crate) fields: Arc<[ResultField]>,
    pub(crate) fingerprint: u64,
    /// See [`ChosenPlan::suits_all_values`].
    pub(crate) suits_all_values: bool,
    /// A plan on a materialized view, which is tried first.
    pub(crate) on_view: Option<Arc<ViewPlan>>,
}

impl From<ChosenPlan<Arc<[ResultField]>>> for Planned {
    fn from(chosen: ChosenPlan<Arc<[ResultField]>>) -> Self {
        Self {
            base: chosen.planned,
            fields: chosen.attachment,
            fingerprint: chosen.fingerprint,
            suits_all_values: chosen.suits_all_values,
            on_view: None,
        }
    }
}

impl std::ops::Deref for Planned {
    type Target = tidewater_statement::Planned;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

pub(crate) fn result_fields(plan: &Plan) -> Arc<[ResultField]> {
    let has_table_columns = plan.output.iter().any(|column| !column.org_table.is_empty());
    let reads = if has_table_columns { PlanFacts::of(&plan.root).reads } else { Vec::new() };
    plan.output
        .iter()
        .map(|column| ResultField {
            db: column.db.to_string(),
            table: column.table.to_string(),
            org_table: column.org_table.to_string(),
            name: column.name.to_string(),
            org_name: column.org_name.to_string(),
            field_type: result_type(column, &reads),
        })
        .collect()
}

fn result_type(output: &OutputColumn, reads: &[TableRead]) -> FieldType {
    let mut field_type = output.field_type.clone();
    let stored = reads
        .iter()
        .find(|read| read.table.name.as_str() == &*output.org_table && read.database == output.db)
        .and_then(|read| Some((&read.table, read.table.public_column(&output.org_name)?)));
    match stored {
        Some((table, column)) => return column_type(field_type, table, column),
        None if output.org_table.is_empty() => {}
        // A column of a view, or of a table that the plan does not need to read.
        None => {
            let flags = &mut field_type.flags;
            flags.set(TypeFlags::PART_KEY, flags.intersects(KEY_FLAGS));
            flags.set(TypeFlags::TIMESTAMP, flags.contains(TypeFlags::ON_UPDATE_NOW));
            flags.set(TypeFlags::BINARY, field_type.collation == Collation::Binary);
        }
    }
    field_type
}

/// Adds the flags that MySQL derives from the table's definition to the type of a column.
pub(crate) fn column_type(mut field_type: FieldType, table: &TableInfo, column: &ColumnInfo) -> FieldType {
    let flags = &mut field_type.flags;
    if table.key_word(column) == "PRI" && !flags.contains(TypeFlags::PRI_KEY) {
        flags.remove(KEY_FLAGS);
        flags.insert(TypeFlags::PRI_KEY);
    }
    let is_indexed =
        table.public_indices().flat_map(|index| &index.columns).any(|part| part.offset == column.offset);
    flags.set(TypeFlags::PART_KEY, is_indexed || flags.intersects(KEY_FLAGS));
    let is_automatic =
        || column.is_on_update_now() || matches!(column.default(), DefaultValue::CurrentTimestamp);
    flags.set(TypeFlags::TIMESTAMP, field_type.code == TypeCode::Timestamp && is_automatic());
    // MySQL marks all text of a `_bin` collation. Here that is the default, and drivers that go by the flag (sqlx)
    // would take all text for bytes, so only a column that differs from its table is marked.
    let collation = field_type.collation;
    flags.set(
        TypeFlags::BINARY,
        collation == Collation::Binary || (collation.is_bin() && !table.default_collation().is_bin()),
    );
    field_type
}

/// Whether a plan scans a whole table in a way that MySQL reports as using no index.
pub(crate) fn scans_without_index(plan: &PhysicalPlan) -> bool {
    let Some(reader) = Reader::of(plan) else {
        return plan.children().into_iter().any(|child| deeper(|| scans_without_index(child)));
    };
    let table = &reader.table.info;
    let is_in_primary_key = |column: &ScanColumn| match column {
        ScanColumn::Column(offset) => table.columns[*offset].field_type.flags.contains(TypeFlags::PRI_KEY),
        ScanColumn::RowId | ScanColumn::Partition => false,
    };
    // MySQL counts a scan that needs only the primary key as a scan of that index.
    reader.is_full()
        && reader.key_name().is_none()
        && !(table.is_clustered() && reader.columns.iter().all(is_in_primary_key))
}

/// What a plan reads of stored tables.
pub(crate) fn reads(plan: &Plan) -> Reads {
    match plan.traits.stored_tables.as_slice() {
        [] => Reads::Nothing,
        _ if plan.traits.reads_one_key => Reads::OneKey,
        _ => Reads::Rows,
    }
}
