//! Options of tables that are taken and have no effect.

use tidewater_parser::ast::{AlterAction, AlterTable, ObjectName, TableOption};
use tidewater_types::{ErrorCode, Warning};

use crate::session::Session;

impl Session {
    /// Warns of options that promise something about rows or their place. Those that tune the files of MySQL's engines
    /// promise nothing here, and stand in every dump.
    pub(super) fn warn_of_options(&mut self, name: &ObjectName, options: &[TableOption]) {
        let Ok((_, table)) = self.env.names().known_table(&self.transaction.newest_schema(&self.env), name)
        else {
            return;
        };
        for option in options {
            match option {
                TableOption::AutoRandomBase(_) if table.auto_random().is_none() => {
                    self.warn_without_effect("AUTO_RANDOM_BASE")
                }
                TableOption::AutoIdCache(size) if *size != table.auto_id_cache.unsigned_abs() => {
                    self.warn_without_effect(&format!("AUTO_ID_CACHE other than {}", table.auto_id_cache))
                }
                TableOption::ShardRowIdBits(1..) if table.row_id_sharding().is_none() => {
                    self.warn_without_effect("SHARD_ROW_ID_BITS")
                }
                TableOption::PreSplitRegions(bits) if *bits != u64::from(table.pre_split_regions) => self
                    .warn_without_effect(&format!(
                        "PRE_SPLIT_REGIONS other than {}",
                        table.pre_split_regions
                    )),
                TableOption::Other { name, .. }
                    if ["affinity", "union", "connection"].contains(&name.as_str())
                        || (name == "ttl" && (table.ttl.is_none() || table.id.is_temporary())) =>
                {
                    self.warn_without_effect(&name.to_uppercase())
                }
                _ => {}
            }
        }
    }

    pub(super) fn warn_of_actions(&mut self, alter: &AlterTable) {
        for action in &alter.actions {
            match action {
                AlterAction::Options(options) => self.warn_of_options(&alter.table, options),
                AlterAction::OrderBy(_) => self.warn_without_effect("ORDER BY"),
                AlterAction::Cache(true)
                    if self
                        .env
                        .names()
                        .known_table(&self.transaction.newest_schema(&self.env), &alter.table)
                        .is_ok_and(|(_, table)| table.caching.is_off()) =>
                {
                    self.warn_without_effect("CACHE")
                }
                AlterAction::TiFlashReplica(_) => self.warn_without_effect("TIFLASH REPLICA"),
                _ => {}
            }
        }
    }

    fn warn_without_effect(&mut self, option: &str) {
        self.env
            .statement
            .warnings
            .push(Warning::new(ErrorCode::NotSupportedYet, format!("{option} has no effect on this table")));
    }
}
