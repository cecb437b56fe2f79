//! How the AUTO_INCREMENT counter of a table reserves its values.

use tidewater_catalog::TableInfo;
use tidewater_table::{AutoId, IdCache};
use tidewater_types::{FieldType, TypeCode};

use crate::database::Database;

/// Applies the table's `AUTO_ID_CACHE` and the range of its column to the counter.
pub(crate) fn configure(db: &Database, table: &TableInfo, counter: &AutoId) {
    let Some(column) = table.auto_increment_column() else { return };
    let is_ordered_by_default = || {
        column.auto_random.is_none()
            && db.global_variable("tidewater_ordered_auto_increment").as_deref() == Some("ON")
    };
    let cache = match table.auto_id_cache {
        size @ 2.. => IdCache::Fixed(size.unsigned_abs()),
        // The ranges of a single node are already in order.
        size if db.ddl().is_one_of_several() && (size == 1 || is_ordered_by_default()) => IdCache::Ordered,
        _ => IdCache::Adaptive,
    };
    counter
        .configure(cache, column.auto_random.map_or(largest(&column.field_type), |bits| bits.counter_max()));
}

/// The largest value an AUTO_INCREMENT column takes.
pub(crate) fn largest(field_type: &FieldType) -> u64 {
    let bits = match field_type.code {
        TypeCode::Tiny => 8,
        TypeCode::Short => 16,
        TypeCode::Int24 => 24,
        TypeCode::Long => 32,
        TypeCode::Float => return 1 << 24,
        TypeCode::Double => return 1 << 53,
        _ => 64,
    };
    let max = u64::MAX >> (64 - bits);
    if field_type.is_unsigned() { max } else { max >> 1 }
}
