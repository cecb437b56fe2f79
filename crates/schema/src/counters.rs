//! How the AUTO_INCREMENT counter of a table reserves its values.

use tidewater_catalog::TableInfo;
use tidewater_ddl::auto_increment_max;
use tidewater_statement::Services;
use tidewater_table::{AutoId, IdCache};

/// Applies the table's `AUTO_ID_CACHE` and the range of its column to the counter.
pub fn configure_auto_increment(services: &Services, table: &TableInfo, counter: &AutoId) {
    let Some(column) = table.auto_increment_column() else { return };
    let is_ordered_by_default = || {
        column.auto_random.is_none()
            && services.global_variable("tidewater_ordered_auto_increment").as_deref() == Some("ON")
    };
    let cache = match table.auto_id_cache {
        size @ 2.. => IdCache::Fixed(size.unsigned_abs()),
        // The ranges of a single node are already in order.
        size if services.ddl.is_one_of_several() && (size == 1 || is_ordered_by_default()) => {
            IdCache::Ordered
        }
        _ => IdCache::Adaptive,
    };
    counter.configure(
        cache,
        column.auto_random.map_or(auto_increment_max(&column.field_type), |bits| bits.counter_max()),
    );
}

/// Keeps ranges of hidden row ids small if they are taken from the values of a small AUTO_INCREMENT column.
pub fn limit_row_ids(table: &TableInfo, counter: &AutoId) {
    if let Some(column) = table.auto_increment_column().filter(|_| !table.counts_apart()) {
        counter.configure(IdCache::Adaptive, auto_increment_max(&column.field_type));
    }
}
