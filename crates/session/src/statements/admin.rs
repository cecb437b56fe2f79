//! FLUSH, CHECK and CHECKSUM TABLE, ADMIN.

use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_codec::{Key, PhysicalTableId, RowPlace, physical_key};
use tidewater_parser::ast::{self, Admin, Flush, FlushTarget, MaintainTable, MaintainVerb};
use tidewater_table::TableLayout;
use tidewater_txn::Snapshot;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, TimeZone};

use crate::error::{from_ddl, from_table, from_txn, sql_error, unsupported};
use crate::infoschema::{jobs, text};
use crate::privileges::Rights;
use crate::result::{OkResult, StatementResult};
use crate::session::Session;
use crate::show::{Table, text_type};
use crate::statements::repair_index::Repair;
use crate::statements::rows_of;

/// Jobs of the history that ADMIN SHOW DDL JOBS lists.
const HISTORY_JOBS: usize = 10;
/// Rows that ADMIN CHECK TABLE compares at a time.
const CHECK_ROWS: usize = 1024;

/// What `ALTER TABLE .. CHECK | OPTIMIZE | REPAIR PARTITION` asks for, and for which partitions.
pub(crate) fn maintenance_of(alter: &ast::AlterTable) -> Option<(MaintainTable, &[ast::Ident])> {
    let [ast::AlterAction::MaintainPartitions { verb, names }] = &alter.actions[..] else { return None };
    let verb = match verb.as_str() {
        "CHECK" => MaintainVerb::Check,
        "OPTIMIZE" => MaintainVerb::Optimize,
        "REPAIR" => MaintainVerb::Repair,
        _ => return None,
    };
    Some((MaintainTable { verb, tables: vec![alter.table.clone()], options: Vec::new() }, names))
}

impl Session {
    pub(crate) async fn run_flush(&mut self, flush: &Flush) -> Result<OkResult, SqlError> {
        for what in &flush.what {
            match what {
                FlushTarget::Other(option) => super::accounts::flush(self, option).await?,
                FlushTarget::Tables { tables, read_lock: true } => {
                    crate::table_locks::take_read_lock(self, tables).await?
                }
                FlushTarget::Tables { .. } => {}
            }
        }
        Ok(self.env.ok())
    }

    /// Does for the whole table what is asked for some partitions.
    pub(crate) async fn maintain_partitions(
        &mut self,
        maintain: MaintainTable,
        names: &[ast::Ident],
    ) -> Result<StatementResult, SqlError> {
        let (_, table) = self.env.names().known_table(&self.env.db.schema(), &maintain.tables[0])?;
        if table.partition.is_none() {
            return Err(SqlError::with(ErrorCode::PartitionMgmtOnNonpartitioned, &[]));
        }
        table.named_partitions(names.iter().map(ast::Ident::as_str))?;
        self.run_maintain(&maintain).await
    }

    pub(crate) async fn run_maintain(
        &mut self,
        maintain: &MaintainTable,
    ) -> Result<StatementResult, SqlError> {
        let schema = self.env.db.schema();
        let mut rows = Vec::new();
        for name in &maintain.tables {
            let full_name =
                format!("{}.{}", self.env.names().database_name(name.schema.as_deref())?, name.name.as_str());
            let found = self.env.names().known_table(&schema, name);
            if maintain.verb == MaintainVerb::Checksum {
                let sum = match found {
                    Ok((database, table)) => {
                        self.env.privileges().check_table(
                            &database,
                            table.name.lower(),
                            Rights::SELECT,
                            "SELECT",
                        )?;
                        Datum::UInt(self.checksum(&table).await?)
                    }
                    Err(error) => {
                        self.env.statement.warnings.push_error(&error);
                        Datum::Null
                    }
                };
                rows.push(vec![text(full_name), sum]);
                continue;
            }
            let verb = match maintain.verb {
                MaintainVerb::Check => "check",
                MaintainVerb::Checksum => "checksum",
                MaintainVerb::Optimize => "optimize",
                MaintainVerb::Repair => "repair",
            };
            let mut push = |kind: &str, message: &str| {
                rows.push(vec![text(full_name.clone()), text(verb), text(kind), text(message)]);
            };
            match found {
                Err(error) => {
                    push("Error", &error.message);
                    push("status", "Operation failed");
                }
                Ok((_, table)) if maintain.verb == MaintainVerb::Check && table.is_base_table() => {
                    match self.check_indexes(&table).await {
                        Ok(()) => push("status", "OK"),
                        Err(error) => push("error", &error.message),
                    }
                }
                Ok(_) => push("status", "OK"),
            }
        }
        let table = if maintain.verb == MaintainVerb::Checksum {
            Table::new(&[("Table", text_type()), ("Checksum", FieldType::uint())], rows)
        } else {
            Table::of_text(&["Table", "Op", "Msg_type", "Msg_text"], rows)
        };
        Ok(StatementResult::Rows(rows_of(self, table)))
    }

    /// A number that changes when a row does: the exclusive or of the rows' CRCs.
    async fn checksum(&mut self, table: &TableInfo) -> Result<u64, SqlError> {
        let ts = self.env.db.services.current_ts().await?;
        let snapshot = self.env.db.client().snapshot(tidewater_codec::StartTs(ts));
        let mut sum = 0u64;
        for physical in table.physical_tables() {
            let mut scan = snapshot.scan(physical_key::row_range(physical));
            while let Some((key, value)) = scan.next().await.map_err(|error| from_txn(&error))? {
                let mut crc = 0xcbf2_9ce4_8422_2325u64;
                for byte in key.as_bytes().iter().chain(value.iter()) {
                    crc = (crc ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
                }
                sum ^= crc;
            }
        }
        Ok(sum & 0xffff_ffff)
    }

    /// Compares every index with the rows, both ways, in one snapshot.
    pub(crate) async fn check_indexes(&mut self, table: &Arc<TableInfo>) -> Result<(), SqlError> {
        let ts = self.env.db.services.current_ts().await?;
        let snapshot = self.env.db.client().snapshot(tidewater_codec::StartTs(ts));
        let layout = tidewater_ddl::table_layout(table, &TimeZone::utc());
        let mut expected = EntryCounts::new();
        for physical in table.physical_tables() {
            check_physical(&snapshot, &layout, physical, &mut expected).await?;
        }
        for ((place, index), rows) in expected {
            let (mut scan, mut entries) = (snapshot.scan(physical_key::index_range(place, index)), 0);
            while scan.next().await.map_err(|error| from_txn(&error))?.is_some() {
                entries += 1;
            }
            if let Some(index) = table.index_by_id(index).filter(|_| entries != rows) {
                return Err(inconsistent(
                    table,
                    &format!("index:{}, {entries} index entries, {rows} rows", index.name),
                ));
            }
        }
        Ok(())
    }

    pub(crate) async fn run_admin(&mut self, admin: &Admin) -> Result<StatementResult, SqlError> {
        if !self.env.privileges().has_global(Rights::SUPER) {
            return Err(SqlError::with(ErrorCode::PrivilegeCheckFail, &[&"Super"]));
        }
        match admin {
            Admin::ShowDdlJobs { count, condition } => {
                let count = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(HISTORY_JOBS);
                let jobs = self.env.db.ddl().jobs(count).await.map_err(from_ddl)?;
                let mut table = jobs::listed(&jobs, &self.env.vars.hot.time_zone);
                if let Some(condition) = condition {
                    table.rows = super::show::filter_where(self, &table, condition).await?;
                }
                Ok(StatementResult::Rows(rows_of(self, table)))
            }
            Admin::ShowDdl => {
                let table = jobs::status(&self.env.db).await?;
                Ok(StatementResult::Rows(rows_of(self, table)))
            }
            Admin::CheckTable(tables) => {
                let schema = self.env.db.schema();
                for name in tables {
                    let (_, table) = self.env.names().known_table(&schema, name)?;
                    self.check_indexes(&table).await?;
                }
                Ok(StatementResult::Ok(self.env.ok()))
            }
            Admin::CheckIndex { table, .. } => {
                let schema = self.env.db.schema();
                let (_, table) = self.env.names().known_table(&schema, table)?;
                self.check_indexes(&table).await?;
                Ok(StatementResult::Ok(self.env.ok()))
            }
            Admin::ShowDdlJobQueries(ids) => {
                let jobs = self.env.db.ddl().jobs(usize::MAX).await.map_err(from_ddl)?;
                let rows = jobs
                    .into_iter()
                    .filter(|job| ids.contains(&(job.id as u64)))
                    .map(|job| vec![text(job.query)])
                    .collect();
                Ok(StatementResult::Rows(rows_of(self, Table::of_text(&["QUERY"], rows))))
            }
            Admin::CancelDdlJobs(ids) | Admin::PauseDdlJobs(ids) | Admin::ResumeDdlJobs(ids) => {
                let mut rows = Vec::new();
                for id in ids {
                    let asked = match admin {
                        Admin::CancelDdlJobs(_) => self.env.db.ddl().cancel(*id as i64).await,
                        _ => {
                            self.env
                                .db
                                .ddl()
                                .set_paused(*id as i64, matches!(admin, Admin::PauseDdlJobs(_)))
                                .await
                        }
                    };
                    let outcome = match asked {
                        Ok(()) => "successful".to_owned(),
                        Err(error) => format!("error: {}", from_ddl(error).message),
                    };
                    rows.push(vec![text(id.to_string()), text(outcome)]);
                }
                Ok(StatementResult::Rows(rows_of(self, Table::of_text(&["JOB_ID", "RESULT"], rows))))
            }
            Admin::RecoverIndex { table, index } => self.repair_index(table, index, Repair::AddMissing).await,
            Admin::CleanupIndex { table, index } => {
                self.repair_index(table, index, Repair::RemoveStray).await
            }
            Admin::ChecksumTable(_) | Admin::ShowNextRowId(_) => Err(unsupported("this ADMIN statement")),
            Admin::Other(_) => Ok(StatementResult::Ok(self.env.ok())),
        }
    }
}

type EntryCounts = std::collections::BTreeMap<(PhysicalTableId, tidewater_codec::IndexId), u64>;

/// Looks up the entries of each row of a table, or of one of its partitions, and counts them.
async fn check_physical(
    snapshot: &Snapshot,
    layout: &TableLayout,
    physical: PhysicalTableId,
    expected: &mut EntryCounts,
) -> Result<(), SqlError> {
    let table = &*layout.info;
    let mut scan = snapshot.scan(physical_key::row_range(physical));
    let mut batch: Vec<(Key, Vec<u8>, String)> = Vec::new();
    loop {
        let next = scan.next().await.map_err(|error| from_txn(&error))?;
        let at_end = next.is_none();
        if let Some((key, value)) = next {
            let (_, handle) = physical_key::decode_row_key(key.as_bytes())
                .map_err(|error| inconsistent(table, &error.to_string()))?;
            let row = layout.decode_row(&handle, &value).map_err(from_table)?;
            let (row, _) = layout.complete_stored(&row);
            let place = RowPlace { table: physical, handle };
            for index in table.public_indices().filter(|index| layout.has_entries(index)) {
                for entry in layout.entries_at(index, &row, &place).map_err(from_table)? {
                    *expected.entry((table.place_of_entries(index, physical), index.id)).or_default() += 1;
                    batch.push((
                        entry.key,
                        entry.value,
                        format!("index:{}, handle:{}", index.name, place.handle),
                    ));
                }
            }
        }
        if batch.len() >= CHECK_ROWS || at_end {
            let found = snapshot
                .batch_get(batch.iter().map(|(key, ..)| key))
                .await
                .map_err(|error| from_txn(&error))?;
            for (key, value, what) in batch.drain(..) {
                if found.get(&key).is_none_or(|stored| stored[..] != value[..]) {
                    return Err(inconsistent(table, &what));
                }
            }
        }
        if at_end {
            break;
        }
    }
    for index in table.public_indices().filter(|index| layout.has_entries(index)) {
        expected.entry((table.place_of_entries(index, physical), index.id)).or_default();
    }
    Ok(())
}

pub(super) fn inconsistent(table: &TableInfo, what: &str) -> SqlError {
    sql_error(
        ErrorCode::AdminCheckTable,
        format!("Inconsistent data found between table and index: table:{}, {what}", table.name),
    )
}
