//! AUTO_RANDOM.

use tidewater_catalog::{ColumnInfo, Sharding, TableInfo};
use tidewater_parser::ast::{ColumnDef, ColumnOption};
use tidewater_types::{ErrorCode, TypeCode, TypeFlags};

use super::refuse;
use crate::error::DdlError;

/// Most scattered bits of AUTO_RANDOM and of hidden row ids.
pub(crate) const SHARD_BITS_MAX: u32 = 15;
const COUNTER_BITS_MIN: u32 = 27;

/// Makes a column AUTO_RANDOM; the numbers are those of the clause.
pub(super) fn set_auto_random(
    column: &mut ColumnInfo,
    definition: &ColumnDef,
    shard_bits: u32,
    range_bits: u32,
) -> Result<(), DdlError> {
    let has_default = definition.options.iter().any(|option| matches!(option, ColumnOption::Default { .. }));
    let counter_bits =
        range_bits.saturating_sub(shard_bits).saturating_sub(u32::from(!column.field_type.is_unsigned()));
    let reason = if column.field_type.code != TypeCode::LongLong {
        format!(
            "auto_random option must be defined on `bigint` column, but not on `{}` column",
            column.field_type.to_sql()
        )
    } else if definition.options.contains(&ColumnOption::AutoIncrement) {
        "auto_random is incompatible with auto_increment".to_owned()
    } else if has_default {
        "auto_random is incompatible with default".to_owned()
    } else if shard_bits == 0 {
        "the value of auto_random should be positive".to_owned()
    } else if shard_bits > SHARD_BITS_MAX {
        let name = &column.name;
        format!(
            "max allowed auto_random shard bits is {SHARD_BITS_MAX}, but got {shard_bits} on column `{name}`"
        )
    } else if !(32..=64).contains(&range_bits) {
        format!("auto_random range bits must be between 32 and 64, but got {range_bits}")
    } else if counter_bits < COUNTER_BITS_MIN {
        "auto_random ID space is too small, please decrease the shard bits or increase the range bits"
            .to_owned()
    } else {
        column.auto_random = Some(Sharding { shard_bits, counter_bits });
        column.field_type.flags |= TypeFlags::AUTO_INCREMENT | TypeFlags::NOT_NULL;
        return Ok(());
    };
    Err(invalid(&reason))
}

/// Scattered numbers scatter rows only where they lead the rows' keys.
pub(crate) fn check_auto_random(table: &TableInfo) -> Result<(), DdlError> {
    let Some(column) = table.columns.iter().find(|column| column.auto_random.is_some()) else {
        return Ok(());
    };
    if table.primary_key_columns().first().is_some_and(|first| first.id != column.id) {
        return Err(invalid(&format!("column '{}' must be the first column in primary key", column.name)));
    }
    if table.is_clustered() {
        Ok(())
    } else {
        Err(invalid("auto_random is only supported on the tables with clustered primary key"))
    }
}

/// Refuses a change after which the counter could give a number that a row has.
pub(crate) fn check_auto_random_change(old: &ColumnInfo, new: &ColumnInfo) -> Result<(), DdlError> {
    let range = |bits: Sharding| bits.shard_bits + bits.counter_bits;
    Err(invalid(match (old.auto_random, new.auto_random) {
        (Some(_), None) => "adding/dropping/modifying auto_random is not supported",
        (None, Some(_)) if !old.is_auto_increment() => {
            "auto_random can only be converted from auto_increment clustered primary key"
        }
        (Some(old), Some(new)) if new.shard_bits < old.shard_bits => {
            "decreasing auto_random shard bits is not supported"
        }
        (Some(old), Some(new)) if range(old) != range(new) => {
            "alter the range bits of auto_random column is not supported"
        }
        _ => return Ok(()),
    }))
}

fn invalid(reason: &str) -> DdlError {
    refuse(ErrorCode::InvalidAutoRandom, &[&reason])
}
