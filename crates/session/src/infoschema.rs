//! `information_schema` and `performance_schema`: tables whose rows are computed from what the node knows.
//!
//! `definitions` lists the tables and their columns; the other files compute the rows of one family of tables each.

mod catalog_tables;
mod cluster_tables;
pub(crate) mod columns;
mod definitions;
pub(crate) mod jobs;
mod keys;
mod metadata_locks;
pub(crate) mod programs;
pub(crate) mod server_tables;
mod spatial;
mod views;

use std::sync::Arc;

use tidewater_catalog::{DbInfo, InfoSchema, InfoSchemaBuilder, TableInfo, VirtualKind};
use tidewater_codec::{DbId, PhysicalTableId, TableId};
use tidewater_types::{SqlError, TimeZone};

use crate::database::Database;
use crate::privileges::{Privileges, Rights};
use crate::processes::ProcessInfo;
use crate::variables::Values;
pub(crate) use tidewater_accounts::is_virtual_database;

pub(crate) use catalog_tables::{table_rows, table_time};
pub(crate) use cluster_tables::bound_text;
pub(crate) use columns as columns_of;
pub(crate) use keys::key_parts;
pub(crate) use server_tables as server_rows;

pub(crate) use tidewater_statement::{Row, optional, text};

/// Ids of virtual databases and tables lie where no stored object's id comes.
const VIRTUAL_ID_BASE: i64 = 1 << 60;

/// What the rows are computed from; a copy, so that the scan holds no lock.
pub(crate) struct Source {
    /// The schema the statement sees.
    pub(crate) schema: Arc<InfoSchema>,
    /// What the asking user may see.
    pub(crate) privileges: Privileges,
    /// The running sessions.
    pub(crate) processes: Vec<(u64, ProcessInfo)>,
    /// Session variables.
    pub(crate) session: Values,
    /// Global variables.
    pub(crate) global: Values,
    /// Status counters.
    pub(crate) status: Vec<(String, String)>,
    /// Now, microseconds since the epoch.
    pub(crate) now_micros: i64,
    /// The session's.
    pub(crate) time_zone: TimeZone,
    /// Rows of tables by statistics, `None` when unknown.
    pub(crate) row_counts: Box<dyn Fn(TableId) -> Option<u64> + Send + Sync>,
    /// Their statistics, or guesses.
    pub(crate) stats: Arc<dyn tidewater_stats::StatsProvider + Send + Sync>,
    /// Rows of one partition.
    pub(crate) partition_rows: Box<dyn Fn(TableId, PhysicalTableId) -> Option<u64> + Send + Sync>,
}

/// Adds the virtual databases to a schema under construction.
pub(crate) fn add_to(builder: &mut InfoSchemaBuilder) {
    let information_schema =
        [definitions::INFORMATION_SCHEMA, definitions::OF_MYSQL, definitions::OF_TIDB].concat();
    let databases = [
        ("information_schema", VirtualKind::InformationSchema, &information_schema[..]),
        ("performance_schema", VirtualKind::PerformanceSchema, definitions::PERFORMANCE_SCHEMA),
    ];
    let mut next_id = VIRTUAL_ID_BASE;
    let mut id = || {
        next_id += 1;
        next_id
    };
    for (name, kind, tables) in databases {
        let mut info = DbInfo::new(DbId(id()), name);
        info.is_virtual = true;
        let database = info.id;
        builder.put_database(info);
        for (table, columns) in tables {
            let columns = columns.iter().map(|(name, column_type)| (*name, column_type.field_type()));
            builder.put_table(database, TableInfo::new_virtual(TableId(id()), *table, kind, columns));
        }
    }
    let columns =
        metadata_locks::MDL_VIEW.iter().map(|(name, column_type)| (*name, column_type.field_type()));
    let blockers = TableInfo::new_virtual(TableId(id()), "tidb_mdl_view", VirtualKind::System, columns);
    builder.put_unlisted_table("mysql".into(), blockers);
}

/// The rows of a virtual table, in step with its columns, those included that others must be asked for.
pub(crate) async fn ask_rows(
    source: &Source,
    database: &Database,
    table: &TableInfo,
) -> Result<Vec<Row>, SqlError> {
    match cluster_tables::ClusterTable::from_name(table.name.lower()) {
        Some(of_cluster) => of_cluster.rows(source, database).await,
        None if table.name.matches("ddl_jobs") => jobs::rows(source, database).await,
        None if table.name.matches("plan_regressions") && source.privileges.has_global(Rights::PROCESS) => {
            Ok(database.regressions.rows())
        }
        None if table.name.matches("plan_history") && source.privileges.has_global(Rights::PROCESS) => {
            Ok(database.regressions.seen_plans().iter().map(crate::regressions::SeenPlan::row).collect())
        }
        None if table.name.matches("metadata_locks") => metadata_locks::locks(source, database).await,
        None if table.name.matches("tidb_mdl_view") => metadata_locks::blockers(source, database).await,
        None if table.name.matches("tables") => table_rows(source, database, None).await,
        None if table.name.matches("events") => programs::events(source, database).await,
        None => Ok(rows(source, table)),
    }
}

/// The rows of a virtual table that this node knows, in step with its columns.
pub(crate) fn rows(source: &Source, table: &TableInfo) -> Vec<Row> {
    match table.name.lower() {
        "schemata" => catalog_tables::schemata(source),
        "placement_policies" => catalog_tables::placement_policies(source),
        "sequences" => catalog_tables::sequences(source),
        "st_geometry_columns" => columns::geometry_columns(source),
        "st_spatial_reference_systems" => spatial::reference_systems(),
        "st_units_of_measure" => spatial::units(),
        "column_privileges" => source.privileges.column_privilege_rows(),
        "applicable_roles" => source.privileges.applicable_role_rows(),
        "enabled_roles" => source.privileges.enabled_role_rows(),
        "views" => catalog_tables::views(source),
        "view_table_usage" => views::table_usage(source),
        "view_routine_usage" => views::routine_usage(source),
        "routines" => programs::routines(source),
        "parameters" => programs::parameters(source),
        "triggers" => programs::triggers(source),
        "partitions" => catalog_tables::partitions(source),
        "columns" => columns::columns(source),
        "statistics" => keys::statistics(source),
        "key_column_usage" => keys::key_column_usage(source),
        "check_constraints" => keys::check_constraints(source),
        "table_constraints" => keys::table_constraints(source),
        "referential_constraints" => keys::referential_constraints(source),
        "engines" => server_tables::engines(),
        "character_sets" => server_tables::character_sets(),
        "collations" => server_tables::collations(),
        "collation_character_set_applicability" => server_tables::applicability(),
        "processlist" => server_tables::processlist(source),
        "user_privileges" => source.privileges.user_privilege_rows(),
        "schema_privileges" => source.privileges.schema_privilege_rows(),
        "table_privileges" => source.privileges.table_privilege_rows(),
        "session_variables" => server_tables::variables(&source.session),
        "global_variables" => server_tables::variables(&source.global),
        "session_status" | "global_status" => server_tables::status(source),
        "plugins" => server_tables::plugins(),
        "keywords" => server_tables::keywords(),
        "tidb_check_constraints" => keys::tidb_check_constraints(source),
        "tidb_indexes" => keys::tidb_indexes(source),
        "user_attributes" => source.privileges.user_attribute_rows(),
        "variables_info" => server_tables::variables_info(source),
        // Known to clients, never filled here.
        _ => Vec::new(),
    }
}

/// The stored databases and tables the user may see, views included.
pub(crate) fn visible_tables(source: &Source) -> impl Iterator<Item = (&Arc<DbInfo>, &Arc<TableInfo>)> {
    source.schema.databases().flat_map(move |database| {
        source
            .schema
            .tables(database.name.lower())
            .filter(move |table| source.privileges.sees_table(database.name.lower(), table.name.lower()))
            .map(move |table| (database, table))
    })
}
