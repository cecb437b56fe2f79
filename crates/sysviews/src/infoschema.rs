//! The tables that describe the catalog, the server and the cluster.

mod catalog_tables;
mod cluster_tables;
pub(crate) mod columns;
mod definitions;
mod incompatibilities;
pub(crate) mod jobs;
mod keys;
mod metadata_locks;
pub(crate) mod programs;
pub(crate) mod server_tables;
mod spatial;
mod views;

pub(crate) use catalog_tables::{table_rows, table_time};
pub(crate) use cluster_tables::bound_text;
use definitions::*;
pub(crate) use keys::key_parts;

use crate::cells::{optional, text};
use crate::registry::diagnostic;
use crate::source::Located;
use crate::{Columns, INFORMATION_SCHEMA, PERFORMANCE_SCHEMA, Privilege, Row, Rows, Source, VirtualTable};

const BY_TABLE: [&str; 2] = ["TABLE_SCHEMA", "TABLE_NAME"];
const BY_CONSTRAINT: [&str; 2] = ["CONSTRAINT_SCHEMA", "TABLE_NAME"];

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = |name, columns: Columns, rows| VirtualTable::new(INFORMATION_SCHEMA, name, columns, rows);
    let of_server = |name, columns, rows| table(name, columns, rows).without_lease();
    let of_cluster = |name, columns, rows| of_server(name, columns, rows).requiring(Privilege::Process);
    let tables = vec![
        table("ADMINISTRABLE_ROLE_AUTHORIZATIONS", ROLE_AUTHORIZATIONS, Rows::Empty),
        table(
            "APPLICABLE_ROLES",
            ROLE_AUTHORIZATIONS,
            Rows::computed(|source| source.privileges.applicable_role_rows()),
        ),
        of_server("CHARACTER_SETS", CHARACTER_SETS, Rows::computed(server_tables::character_sets)),
        table(
            "CHECK_CONSTRAINTS",
            CHECK_CONSTRAINTS,
            Rows::per_table(BY_CONSTRAINT, keys::check_constraints),
        ),
        of_cluster("CLUSTER_INFO", CLUSTER_INFO, Rows::fetched(cluster_tables::cluster_info)),
        of_cluster(
            "CLUSTER_PROCESSLIST",
            CLUSTER_PROCESSLIST,
            Rows::fetched(cluster_tables::cluster_processes),
        ),
        of_server("COLLATIONS", COLLATIONS, Rows::computed(server_tables::collations)),
        of_server(
            "COLLATION_CHARACTER_SET_APPLICABILITY",
            COLLATION_CHARACTER_SET_APPLICABILITY,
            Rows::computed(|_| server_tables::applicability()),
        ),
        table("COLUMNS", COLUMNS, Rows::per_table(BY_TABLE, columns::columns)),
        table(
            "COLUMN_PRIVILEGES",
            COLUMN_PRIVILEGES,
            Rows::computed(|source| source.privileges.column_privilege_rows()),
        ),
        table("COLUMN_STATISTICS", COLUMN_STATISTICS, Rows::Empty),
        of_server("DDL_JOBS", DDL_JOBS, Rows::streamed(jobs::rows)),
        table("ENABLED_ROLES", ENABLED_ROLES, Rows::computed(|source| source.privileges.enabled_role_rows())),
        of_server("ENGINES", ENGINES, Rows::computed(|_| server_tables::engines())),
        table("EVENTS", EVENTS, Rows::fetched(programs::events)),
        table("FILES", FILES, Rows::Empty),
        of_server("KEYWORDS", KEYWORDS, Rows::computed(|_| server_tables::keywords())),
        table("KEY_COLUMN_USAGE", KEY_COLUMN_USAGE, Rows::per_table(BY_TABLE, keys::key_column_usage)),
        table("MYSQL_INCOMPATIBILITIES", incompatibilities::COLUMNS, Rows::computed(incompatibilities::rows))
            .requiring(Privilege::Process),
        table("OPTIMIZER_TRACE", OPTIMIZER_TRACE, Rows::Empty),
        table("PARAMETERS", PARAMETERS, Rows::computed(programs::parameters)),
        table("PARTITIONS", PARTITIONS, Rows::per_table(BY_TABLE, catalog_tables::partitions)),
        table("PLACEMENT_POLICIES", PLACEMENT_POLICIES, Rows::computed(catalog_tables::placement_policies)),
        of_server("PLAN_HISTORY", PLAN_HISTORY, Rows::computed(server_tables::plan_history)),
        of_server("PLAN_REGRESSIONS", PLAN_REGRESSIONS, Rows::computed(server_tables::plan_regressions)),
        of_server("PLUGINS", PLUGINS, Rows::computed(server_tables::plugins)),
        table(
            "REFERENTIAL_CONSTRAINTS",
            REFERENTIAL_CONSTRAINTS,
            Rows::per_table(BY_CONSTRAINT, keys::referential_constraints),
        ),
        table("ROLE_COLUMN_GRANTS", ROLE_COLUMN_GRANTS, Rows::Empty),
        table("ROLE_TABLE_GRANTS", ROLE_TABLE_GRANTS, Rows::Empty),
        table("ROUTINES", ROUTINES, Rows::computed(programs::routines)),
        table("SCHEMATA", SCHEMATA, Rows::computed(catalog_tables::schemata)),
        table(
            "SCHEMA_PRIVILEGES",
            SCHEMA_PRIVILEGES,
            Rows::computed(|source| source.privileges.schema_privilege_rows()),
        ),
        table(
            "SEQUENCES",
            SEQUENCES,
            Rows::per_table(["SEQUENCE_SCHEMA", "SEQUENCE_NAME"], catalog_tables::sequences),
        ),
        table("STATISTICS", STATISTICS, Rows::per_table(BY_TABLE, keys::statistics)),
        table(
            "ST_GEOMETRY_COLUMNS",
            ST_GEOMETRY_COLUMNS,
            Rows::per_table(BY_TABLE, columns::geometry_columns),
        ),
        of_server(
            "ST_SPATIAL_REFERENCE_SYSTEMS",
            ST_SPATIAL_REFERENCE_SYSTEMS,
            Rows::computed(|_| spatial::reference_systems()),
        ),
        of_server("ST_UNITS_OF_MEASURE", ST_UNITS_OF_MEASURE, Rows::computed(|_| spatial::units())),
        table("TABLES", TABLES, Rows::fetched(catalog_tables::tables)),
        table("TABLESPACES", TABLESPACES, Rows::Empty),
        table("TABLE_CONSTRAINTS", TABLE_CONSTRAINTS, Rows::per_table(BY_TABLE, keys::table_constraints)),
        table(
            "TABLE_PRIVILEGES",
            TABLE_PRIVILEGES,
            Rows::computed(|source| source.privileges.table_privilege_rows()),
        ),
        table(
            "TIDB_CHECK_CONSTRAINTS",
            TIDB_CHECK_CONSTRAINTS,
            Rows::per_table(BY_CONSTRAINT, keys::tidb_check_constraints),
        ),
        table("TIDB_INDEXES", TIDB_INDEXES, Rows::per_table(BY_TABLE, keys::tidb_indexes)),
        of_cluster("TIKV_REGION_PEERS", TIKV_REGION_PEERS, Rows::fetched(cluster_tables::region_peers)),
        of_cluster("TIKV_REGION_STATUS", TIKV_REGION_STATUS, Rows::fetched(cluster_tables::region_status)),
        of_cluster("TIKV_STORE_STATUS", TIKV_STORE_STATUS, Rows::fetched(cluster_tables::store_status)),
        table(
            "TRIGGERS",
            TRIGGERS,
            Rows::per_table(["TRIGGER_SCHEMA", "EVENT_OBJECT_TABLE"], programs::triggers),
        ),
        table(
            "USER_ATTRIBUTES",
            USER_ATTRIBUTES,
            Rows::computed(|source| source.privileges.user_attribute_rows()),
        ),
        table(
            "USER_PRIVILEGES",
            USER_PRIVILEGES,
            Rows::computed(|source| source.privileges.user_privilege_rows()),
        ),
        of_server("VARIABLES_INFO", VARIABLES_INFO, Rows::computed(server_tables::variables_info)),
        table("VIEWS", VIEWS, Rows::per_table(BY_TABLE, catalog_tables::views)),
        table("VIEW_ROUTINE_USAGE", VIEW_ROUTINE_USAGE, Rows::per_table(BY_TABLE, views::routine_usage)),
        table(
            "VIEW_TABLE_USAGE",
            VIEW_TABLE_USAGE,
            Rows::per_table(["VIEW_SCHEMA", "VIEW_NAME"], views::table_usage),
        ),
    ];
    [tables, diagnostic(in_both_schemas()), diagnostic(metadata_locks::tables())].concat()
}

/// The tables that MySQL has moved from `information_schema` to `performance_schema`.
fn in_both_schemas() -> Vec<VirtualTable> {
    use server_tables::{processlist, status, variables};
    let tables = [
        ("PROCESSLIST", PROCESSLIST, Rows::computed(processlist)),
        ("SESSION_STATUS", VARIABLES, Rows::computed(|source| status(source, source.connection))),
        ("GLOBAL_STATUS", VARIABLES, Rows::computed(|source| status(source, None))),
        ("SESSION_VARIABLES", VARIABLES, Rows::computed(|source| variables(source, &source.session))),
        (
            "GLOBAL_VARIABLES",
            VARIABLES,
            Rows::computed(|source| variables(source, &source.node.services.variables.values())),
        ),
    ];
    let both = tables.into_iter().flat_map(|(name, columns, rows)| {
        [
            VirtualTable::new(INFORMATION_SCHEMA, name, columns, rows.clone()),
            VirtualTable::new(PERFORMANCE_SCHEMA, &name.to_lowercase(), columns, rows),
        ]
    });
    both.collect()
}

/// The stored databases and tables the user may see, views included.
pub(crate) fn visible_tables(source: &Source) -> impl Iterator<Item = Located<'_>> {
    source.tables(BY_TABLE).into_iter()
}
