//! Options of tables that are taken and have no effect.

use tidewater_parser::ast::{AlterAction, AlterTable, DatabaseOption, ObjectName, TableOption};
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, Warning};

use crate::host::SchemaHost;

/// Warns of options that promise something about rows or their place. Those that tune the files of MySQL's engines
/// promise nothing here, and stand in every dump.
pub(crate) fn warn_of_options(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    name: &ObjectName,
    options: &[TableOption],
) {
    let Ok((_, table)) = cx.known_table(&host.schema(), name) else { return };
    for option in options {
        match option {
            TableOption::AutoRandomBase(_) if table.auto_random().is_none() => {
                warn_without_effect(cx, "AUTO_RANDOM_BASE")
            }
            TableOption::AutoIdCache(size) if *size != table.auto_id_cache.unsigned_abs() => {
                warn_without_effect(cx, &format!("AUTO_ID_CACHE other than {}", table.auto_id_cache))
            }
            TableOption::ShardRowIdBits(1..) if table.row_id_sharding().is_none() => {
                warn_without_effect(cx, "SHARD_ROW_ID_BITS")
            }
            TableOption::PreSplitRegions(bits) if *bits != u64::from(table.pre_split_regions) => {
                warn_without_effect(cx, &format!("PRE_SPLIT_REGIONS other than {}", table.pre_split_regions))
            }
            TableOption::Other { name, .. }
                if ["affinity", "union", "connection"].contains(&name.as_str())
                    || (name == "ttl" && (table.ttl.is_none() || table.id.is_temporary())) =>
            {
                warn_without_effect(cx, &name.to_uppercase())
            }
            TableOption::Other { name, value }
                if matches!(
                    (name.as_str(), value.to_lowercase().as_str()),
                    ("encryption", "n") | ("encrypted", "no")
                ) =>
            {
                warn_if_encrypted(cx)
            }
            _ => {}
        }
    }
}

pub(crate) fn warn_of_actions(cx: &StatementContext, host: &dyn SchemaHost, alter: &AlterTable) {
    for action in &alter.actions {
        match action {
            AlterAction::Options(options) => warn_of_options(cx, host, &alter.table, options),
            AlterAction::OrderBy(_) => warn_without_effect(cx, "ORDER BY"),
            AlterAction::Cache(true)
                if cx
                    .known_table(&host.schema(), &alter.table)
                    .is_ok_and(|(_, table)| table.caching.is_off()) =>
            {
                warn_without_effect(cx, "CACHE")
            }
            _ => {}
        }
    }
}

pub(crate) fn warn_of_database_options(cx: &StatementContext, options: &[DatabaseOption]) {
    if options
        .iter()
        .any(|it| matches!(it, DatabaseOption::Encryption(value) if value.eq_ignore_ascii_case("n")))
    {
        warn_if_encrypted(cx);
    }
}

/// Not an error, because every dump of MySQL has `DEFAULT ENCRYPTION='N'`.
fn warn_if_encrypted(cx: &StatementContext) {
    if cx.services.variables.is_encrypted() {
        let message = "ENCRYPTION='N' has no effect, because all data is encrypted";
        cx.warnings.push(Warning::new(ErrorCode::NotSupportedYet, message.to_owned()));
    }
}

fn warn_without_effect(cx: &StatementContext, option: &str) {
    cx.warnings
        .push(Warning::new(ErrorCode::NotSupportedYet, format!("{option} has no effect on this table")));
}
