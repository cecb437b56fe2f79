//! Changes of a clustered primary key, and others that cannot be made in place. All changes of columns and indexes of
//! such a statement become one job that copies the table.

use tidewater_catalog::{DbInfo, JobKind, TableInfo, TtlInfo};
use tidewater_codec::IndexId;
use tidewater_parser::ast::AlterAction;
use tidewater_types::ErrorCode;

use super::group::ttl_column;
use super::{AlterContext, AlterStep, Planned, Planner};
use crate::define::{check_auto_increment, cluster, order_unique_keys, refuse};
use crate::error::DdlError;

impl Planner<'_> {
    /// From here on the primary key is planned as an index like any other.
    pub(super) fn rebuild(&mut self) {
        self.rebuilds = true;
        if let Some(name) = self.table.handle_column().map(|column| column.name.clone()) {
            let index = self.table.add_index("PRIMARY", &[name.as_str()]);
            (index.primary, index.unique) = (true, true);
        }
        (self.table.pk_is_handle, self.table.is_common_handle) = (false, false);
    }

    /// Has the table copied, with the definition that the changes would give it in place.
    pub(super) fn rebuild_with_same_result(&mut self) {
        // A table of an earlier release may break this rule, and a copy would be refused.
        if check_auto_increment(&self.table).is_ok() {
            (self.clusters, self.keeps_index_order) = (None, true);
            self.rebuild();
        }
    }

    /// Puts the one job in the place of those that it stands for.
    pub(super) fn plan_rebuild(&mut self, old: &TableInfo) -> Result<(), DdlError> {
        if old.id.is_temporary() {
            return Err(refuse(ErrorCode::UnsupportedDdlOperation, &[&"rebuild of a temporary table"]));
        }
        let mut table = self.rebuilt(old)?;
        table.indices.iter_mut().for_each(|index| index.backfill_state = Some(0));
        // A new TTL deletes rows, so its own step sets it after everything that may fail.
        table.ttl = ttl_column(old).filter(|_| table.ttl.is_some()).and_then(|(ttl, id)| {
            let column = table.column_by_id(id).filter(|column| column.field_type.is_time())?;
            Some(TtlInfo { column: column.name.clone(), ..ttl.clone() })
        });
        let mut changes = Vec::new();
        self.steps.retain(|step| match step {
            Planned::Change(change) if is_part_of_rebuild(&change.kind) => {
                changes.push(change.kind.clone());
                false
            }
            // The copy starts numbering rows there.
            Planned::Change(change) if matches!(change.kind, JobKind::RebaseAutoIncrement { .. }) => {
                changes.push(change.kind.clone());
                true
            }
            // The job looks at the rows itself.
            Planned::Other(AlterStep::VerifyCheck { .. }) => false,
            _ => true,
        });
        let job = JobKind::RebuildTable { table: Box::new(table), rules: self.column_change(), changes };
        self.steps.insert(0, Planned::Other(AlterStep::Job(job)));
        Ok(())
    }

    /// The table as it is planned, described as a new one.
    fn rebuilt(&self, old: &TableInfo) -> Result<TableInfo, DdlError> {
        let mut table = self.table.clone();
        crate::define::drop_unused_keys(&mut table);
        crate::define::retype_hidden_keys(&mut table);
        table.refresh_key_flags();
        table.row_ids_repeat = false;
        table.caching = old.caching;
        // Their own jobs come later, and a temporary table has none.
        for change in self.steps.iter().filter_map(Planned::change) {
            match change {
                JobKind::AlterTableComment { comment } => table.comment.clone_from(comment),
                JobKind::AlterTableCharset { charset, collation, .. } => {
                    table.charset.clone_from(charset);
                    table.collation.clone_from(collation);
                }
                _ => {}
            }
        }
        if !self.keeps_index_order {
            table.indices.sort_by_key(|index| !index.primary);
            order_unique_keys(&mut table);
        }
        for index in &mut table.indices {
            table.max_index_id += 1;
            index.id = IndexId(table.max_index_id);
            index.expressions.clear();
        }
        table.columns.iter_mut().for_each(|column| column.change = None);
        check_auto_increment(&table)?;
        if self.clusters.unwrap_or(old.is_clustered()) && table.primary_index().is_none_or(|key| !key.global)
        {
            cluster(&mut table);
        }
        table.is_common_handle &= !table.searches_handle();
        if old.auto_increment_column().is_none() {
            crate::define::separate_counters(&mut table);
        }
        crate::define::check_auto_random(&table)?;
        Ok(table)
    }
}

/// What ALTER TABLE makes of a table that has no jobs, since only one session knows it.
#[derive(Debug)]
pub struct AlteredCopy {
    /// Its columns have the ids of those that they come from.
    pub table: TableInfo,
    /// Of `IF EXISTS` and `IF NOT EXISTS`.
    pub notes: Vec<(ErrorCode, String)>,
}

/// The description of a table after these changes. The caller copies the rows.
pub fn plan_copy(
    ctx: &AlterContext<'_>,
    database: &DbInfo,
    table: &TableInfo,
    actions: &[AlterAction],
) -> Result<AlteredCopy, DdlError> {
    let mut planner = Planner::after(ctx, database, table, actions)?;
    planner.rebuild();
    let mut table = planner.rebuilt(table)?;
    for change in planner.steps.iter().filter_map(Planned::change) {
        if let JobKind::RebaseAutoIncrement { next } = change {
            table.auto_inc_id = next.cast_signed();
        }
    }
    let notes = planner.steps.into_iter().filter_map(|step| match step {
        Planned::Other(AlterStep::Note { code, message }) => Some((code, message)),
        _ => None,
    });
    Ok(AlteredCopy { table, notes: notes.collect() })
}

/// Plans the copy of an unchanged table into storage of its own.
pub fn plan_detach(
    ctx: &AlterContext<'_>,
    database: &DbInfo,
    table: &TableInfo,
) -> Result<JobKind, DdlError> {
    let mut planner = Planner::after(ctx, database, table, &[])?;
    planner.rebuild();
    let mut table = planner.rebuilt(table)?;
    table.indices.iter_mut().for_each(|index| index.backfill_state = Some(0));
    Ok(JobKind::RebuildTable { table: Box::new(table), rules: planner.column_change(), changes: Vec::new() })
}

fn is_part_of_rebuild(kind: &JobKind) -> bool {
    matches!(
        kind,
        JobKind::AddColumn { .. }
            | JobKind::DropColumn { .. }
            | JobKind::ModifyColumn { .. }
            | JobKind::AddIndex { .. }
            | JobKind::DropIndex { .. }
            | JobKind::RenameIndex { .. }
            | JobKind::AlterIndexVisibility { .. }
            | JobKind::DropForeignKey { .. }
            | JobKind::PutCheck { .. }
            | JobKind::DropCheck { .. }
            | JobKind::DropPartitions { .. }
            | JobKind::TruncatePartitions { .. }
    )
}
