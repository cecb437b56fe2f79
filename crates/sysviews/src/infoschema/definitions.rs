//! The columns of the tables that describe the catalog and the server.

mod more;

pub(crate) use more::*;

use crate::Column::{self, DateTime, Double, Int, Json, Long, UInt, UInt32};
use crate::Columns;

/// A name.
const NAME: Column = Column::Text(64);
const fn vc(length: i32) -> Column {
    Column::Text(length)
}

/// Tables of variables and of status counters.
pub(crate) const VARIABLES: Columns = &[("VARIABLE_NAME", NAME), ("VARIABLE_VALUE", vc(1024))];

/// The process list, which both databases show.
pub(crate) const PROCESSLIST: Columns = match CLUSTER_PROCESSLIST {
    [_instance, own @ ..] => own,
    [] => &[],
};

/// The process lists of all SQL nodes.
pub(crate) const CLUSTER_PROCESSLIST: Columns = &[
    ("INSTANCE", NAME),
    ("ID", UInt),
    ("USER", vc(32)),
    ("HOST", vc(261)),
    ("DB", NAME),
    ("COMMAND", vc(16)),
    ("TIME", Int),
    ("STATE", vc(64)),
    ("INFO", Long),
];

/// The processes of the cluster.
pub(crate) const CLUSTER_INFO: Columns = &[
    ("TYPE", NAME),
    ("INSTANCE", NAME),
    ("STATUS_ADDRESS", NAME),
    ("VERSION", NAME),
    ("GIT_HASH", NAME),
    ("START_TIME", DateTime),
    ("UPTIME", vc(32)),
    ("SERVER_ID", UInt),
];

/// Peers of regions.
pub(crate) const TIKV_REGION_PEERS: Columns = &[
    ("REGION_ID", Int),
    ("PEER_ID", Int),
    ("STORE_ID", Int),
    ("IS_LEARNER", Int),
    ("IS_LEADER", Int),
    ("STATUS", vc(10)),
    ("DOWN_SECONDS", Int),
];

/// Regions, with the tables and indexes whose keys they hold.
pub(crate) const TIKV_REGION_STATUS: Columns = &[
    ("REGION_ID", Int),
    ("START_KEY", Long),
    ("END_KEY", Long),
    ("TABLE_ID", Int),
    ("DB_NAME", NAME),
    ("TABLE_NAME", NAME),
    ("IS_INDEX", Int),
    ("INDEX_ID", Int),
    ("INDEX_NAME", NAME),
    ("IS_PARTITION", Int),
    ("PARTITION_ID", Int),
    ("PARTITION_NAME", NAME),
    ("EPOCH_CONF_VER", Int),
    ("EPOCH_VERSION", Int),
    ("WRITTEN_BYTES", Int),
    ("READ_BYTES", Int),
    ("APPROXIMATE_SIZE", Int),
    ("APPROXIMATE_KEYS", Int),
    ("REPLICATIONSTATUS_STATE", NAME),
    ("REPLICATIONSTATUS_STATEID", Int),
];

/// Stores.
pub(crate) const TIKV_STORE_STATUS: Columns = &[
    ("STORE_ID", Int),
    ("ADDRESS", NAME),
    ("STORE_STATE", Int),
    ("STORE_STATE_NAME", NAME),
    ("LABEL", Json),
    ("VERSION", NAME),
    ("CAPACITY", NAME),
    ("AVAILABLE", NAME),
    ("LEADER_COUNT", Int),
    ("LEADER_WEIGHT", Double),
    ("LEADER_SCORE", Double),
    ("LEADER_SIZE", Int),
    ("REGION_COUNT", Int),
    ("REGION_WEIGHT", Double),
    ("REGION_SCORE", Double),
    ("REGION_SIZE", Int),
    ("START_TS", DateTime),
    ("LAST_HEARTBEAT_TS", DateTime),
    ("UPTIME", vc(64)),
];

pub(crate) const CHARACTER_SETS: Columns = &[
    ("CHARACTER_SET_NAME", NAME),
    ("DEFAULT_COLLATE_NAME", NAME),
    ("DESCRIPTION", vc(2048)),
    ("MAXLEN", UInt),
];

pub(crate) const CHECK_CONSTRAINTS: Columns = &[
    ("CONSTRAINT_CATALOG", NAME),
    ("CONSTRAINT_SCHEMA", NAME),
    ("CONSTRAINT_NAME", NAME),
    ("CHECK_CLAUSE", Long),
];

pub(crate) const COLLATIONS: Columns = &[
    ("COLLATION_NAME", NAME),
    ("CHARACTER_SET_NAME", NAME),
    ("ID", UInt),
    ("IS_DEFAULT", vc(3)),
    ("IS_COMPILED", vc(3)),
    ("SORTLEN", UInt),
    ("PAD_ATTRIBUTE", vc(9)),
];

pub(crate) const COLLATION_CHARACTER_SET_APPLICABILITY: Columns =
    &[("COLLATION_NAME", NAME), ("CHARACTER_SET_NAME", NAME)];

pub(crate) const COLUMNS: Columns = &[
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("COLUMN_NAME", NAME),
    ("ORDINAL_POSITION", UInt32),
    ("COLUMN_DEFAULT", Long),
    ("IS_NULLABLE", vc(3)),
    ("DATA_TYPE", NAME),
    ("CHARACTER_MAXIMUM_LENGTH", Int),
    ("CHARACTER_OCTET_LENGTH", Int),
    ("NUMERIC_PRECISION", UInt32),
    ("NUMERIC_SCALE", UInt32),
    ("DATETIME_PRECISION", UInt32),
    ("CHARACTER_SET_NAME", NAME),
    ("COLLATION_NAME", NAME),
    ("COLUMN_TYPE", Long),
    ("COLUMN_KEY", vc(3)),
    ("EXTRA", vc(256)),
    ("PRIVILEGES", vc(154)),
    ("COLUMN_COMMENT", vc(1024)),
    ("GENERATION_EXPRESSION", Long),
    ("SRS_ID", UInt),
];

pub(crate) const ST_GEOMETRY_COLUMNS: Columns = &[
    ("TABLE_CATALOG", NAME),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("COLUMN_NAME", NAME),
    ("SRS_NAME", vc(80)),
    ("SRS_ID", UInt),
    ("GEOMETRY_TYPE_NAME", Long),
];

pub(crate) const ST_SPATIAL_REFERENCE_SYSTEMS: Columns = &[
    ("SRS_NAME", vc(80)),
    ("SRS_ID", UInt),
    ("ORGANIZATION", vc(256)),
    ("ORGANIZATION_COORDSYS_ID", UInt),
    ("DEFINITION", vc(4096)),
    ("DESCRIPTION", vc(2048)),
];

pub(crate) const ST_UNITS_OF_MEASURE: Columns =
    &[("UNIT_NAME", vc(255)), ("UNIT_TYPE", vc(7)), ("CONVERSION_FACTOR", Double), ("DESCRIPTION", vc(255))];

pub(crate) const COLUMN_PRIVILEGES: Columns = &[
    ("GRANTEE", vc(292)),
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("COLUMN_NAME", NAME),
    ("PRIVILEGE_TYPE", NAME),
    ("IS_GRANTABLE", vc(3)),
];

pub(crate) const ENGINES: Columns = &[
    ("ENGINE", NAME),
    ("SUPPORT", vc(8)),
    ("COMMENT", vc(80)),
    ("TRANSACTIONS", vc(3)),
    ("XA", vc(3)),
    ("SAVEPOINTS", vc(3)),
];

pub(crate) const EVENTS: Columns = &[
    ("EVENT_CATALOG", NAME),
    ("EVENT_SCHEMA", NAME),
    ("EVENT_NAME", NAME),
    ("DEFINER", vc(93)),
    ("TIME_ZONE", NAME),
    ("EVENT_BODY", vc(8)),
    ("EVENT_DEFINITION", Long),
    ("EVENT_TYPE", vc(9)),
    ("EXECUTE_AT", DateTime),
    ("INTERVAL_VALUE", vc(256)),
    ("INTERVAL_FIELD", vc(18)),
    ("SQL_MODE", vc(8192)),
    ("STARTS", DateTime),
    ("ENDS", DateTime),
    ("STATUS", vc(18)),
    ("ON_COMPLETION", vc(12)),
    ("CREATED", DateTime),
    ("LAST_ALTERED", DateTime),
    ("LAST_EXECUTED", DateTime),
    ("EVENT_COMMENT", NAME),
    ("ORIGINATOR", Int),
    ("CHARACTER_SET_CLIENT", NAME),
    ("COLLATION_CONNECTION", NAME),
    ("DATABASE_COLLATION", NAME),
];

pub(crate) const FILES: Columns = &[
    ("FILE_ID", Int),
    ("FILE_NAME", vc(4000)),
    ("FILE_TYPE", vc(20)),
    ("TABLESPACE_NAME", NAME),
    ("TABLE_CATALOG", NAME),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("LOGFILE_GROUP_NAME", NAME),
    ("LOGFILE_GROUP_NUMBER", Int),
    ("ENGINE", NAME),
    ("TOTAL_EXTENTS", Int),
    ("INITIAL_SIZE", Int),
    ("EXTENT_SIZE", Int),
    ("EXTRA", vc(255)),
];

pub(crate) const KEY_COLUMN_USAGE: Columns = &[
    ("CONSTRAINT_CATALOG", vc(512)),
    ("CONSTRAINT_SCHEMA", NAME),
    ("CONSTRAINT_NAME", NAME),
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("COLUMN_NAME", NAME),
    ("ORDINAL_POSITION", Int),
    ("POSITION_IN_UNIQUE_CONSTRAINT", Int),
    ("REFERENCED_TABLE_SCHEMA", NAME),
    ("REFERENCED_TABLE_NAME", NAME),
    ("REFERENCED_COLUMN_NAME", NAME),
];

pub(crate) const KEYWORDS: Columns = &[("WORD", vc(128)), ("RESERVED", Int)];

pub(crate) const PARAMETERS: Columns = &[
    ("SPECIFIC_CATALOG", vc(512)),
    ("SPECIFIC_SCHEMA", NAME),
    ("SPECIFIC_NAME", NAME),
    ("ORDINAL_POSITION", Int),
    ("PARAMETER_MODE", vc(5)),
    ("PARAMETER_NAME", NAME),
    ("DATA_TYPE", NAME),
    ("CHARACTER_MAXIMUM_LENGTH", Int),
    ("CHARACTER_OCTET_LENGTH", Int),
    ("NUMERIC_PRECISION", UInt32),
    ("NUMERIC_SCALE", Int),
    ("DATETIME_PRECISION", UInt32),
    ("CHARACTER_SET_NAME", NAME),
    ("COLLATION_NAME", NAME),
    ("DTD_IDENTIFIER", Long),
    ("ROUTINE_TYPE", vc(9)),
];

pub(crate) const PARTITIONS: Columns = &[
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("PARTITION_NAME", NAME),
    ("SUBPARTITION_NAME", NAME),
    ("PARTITION_ORDINAL_POSITION", Int),
    ("SUBPARTITION_ORDINAL_POSITION", Int),
    ("PARTITION_METHOD", vc(18)),
    ("SUBPARTITION_METHOD", vc(12)),
    ("PARTITION_EXPRESSION", Long),
    ("SUBPARTITION_EXPRESSION", Long),
    ("PARTITION_DESCRIPTION", Long),
    ("TABLE_ROWS", Int),
    ("AVG_ROW_LENGTH", Int),
    ("DATA_LENGTH", Int),
    ("MAX_DATA_LENGTH", Int),
    ("INDEX_LENGTH", Int),
    ("DATA_FREE", Int),
    ("CREATE_TIME", DateTime),
    ("UPDATE_TIME", DateTime),
    ("CHECK_TIME", DateTime),
    ("CHECKSUM", Int),
    ("PARTITION_COMMENT", vc(80)),
    ("NODEGROUP", vc(12)),
    ("TABLESPACE_NAME", NAME),
    ("TIDB_PARTITION_ID", Int),
    ("TIDB_PLACEMENT_POLICY_NAME", NAME),
];

pub(crate) const PLUGINS: Columns = &[
    ("PLUGIN_NAME", NAME),
    ("PLUGIN_VERSION", vc(20)),
    ("PLUGIN_STATUS", vc(10)),
    ("PLUGIN_TYPE", vc(80)),
    ("PLUGIN_TYPE_VERSION", vc(20)),
    ("PLUGIN_LIBRARY", NAME),
    ("PLUGIN_LIBRARY_VERSION", vc(20)),
    ("PLUGIN_AUTHOR", NAME),
    ("PLUGIN_DESCRIPTION", Long),
    ("PLUGIN_LICENSE", vc(80)),
    ("LOAD_OPTION", NAME),
];

pub(crate) const REFERENTIAL_CONSTRAINTS: Columns = &[
    ("CONSTRAINT_CATALOG", vc(512)),
    ("CONSTRAINT_SCHEMA", NAME),
    ("CONSTRAINT_NAME", NAME),
    ("UNIQUE_CONSTRAINT_CATALOG", vc(512)),
    ("UNIQUE_CONSTRAINT_SCHEMA", NAME),
    ("UNIQUE_CONSTRAINT_NAME", NAME),
    ("MATCH_OPTION", NAME),
    ("UPDATE_RULE", NAME),
    ("DELETE_RULE", NAME),
    ("TABLE_NAME", NAME),
    ("REFERENCED_TABLE_NAME", NAME),
];

pub(crate) const ROUTINES: Columns = &[
    ("SPECIFIC_NAME", NAME),
    ("ROUTINE_CATALOG", vc(512)),
    ("ROUTINE_SCHEMA", NAME),
    ("ROUTINE_NAME", NAME),
    ("ROUTINE_TYPE", vc(9)),
    ("DATA_TYPE", NAME),
    ("CHARACTER_MAXIMUM_LENGTH", Int),
    ("CHARACTER_OCTET_LENGTH", Int),
    ("NUMERIC_PRECISION", UInt32),
    ("NUMERIC_SCALE", Int),
    ("DATETIME_PRECISION", UInt32),
    ("CHARACTER_SET_NAME", NAME),
    ("COLLATION_NAME", NAME),
    ("DTD_IDENTIFIER", Long),
    ("ROUTINE_BODY", vc(8)),
    ("ROUTINE_DEFINITION", Long),
    ("EXTERNAL_NAME", NAME),
    ("EXTERNAL_LANGUAGE", NAME),
    ("PARAMETER_STYLE", vc(8)),
    ("IS_DETERMINISTIC", vc(3)),
    ("SQL_DATA_ACCESS", NAME),
    ("SQL_PATH", NAME),
    ("SECURITY_TYPE", vc(7)),
    ("CREATED", DateTime),
    ("LAST_ALTERED", DateTime),
    ("SQL_MODE", vc(8192)),
    ("ROUTINE_COMMENT", Long),
    ("DEFINER", vc(93)),
    ("CHARACTER_SET_CLIENT", NAME),
    ("COLLATION_CONNECTION", NAME),
    ("DATABASE_COLLATION", NAME),
];

pub(crate) const SCHEMATA: Columns = &[
    ("CATALOG_NAME", vc(512)),
    ("SCHEMA_NAME", NAME),
    ("DEFAULT_CHARACTER_SET_NAME", NAME),
    ("DEFAULT_COLLATION_NAME", NAME),
    ("SQL_PATH", vc(512)),
    ("DEFAULT_ENCRYPTION", vc(3)),
    ("TIDB_PLACEMENT_POLICY_NAME", NAME),
];

pub(crate) const SCHEMA_PRIVILEGES: Columns = &[
    ("GRANTEE", vc(292)),
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("PRIVILEGE_TYPE", NAME),
    ("IS_GRANTABLE", vc(3)),
];

pub(crate) const STATISTICS: Columns = &[
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("NON_UNIQUE", Int),
    ("INDEX_SCHEMA", NAME),
    ("INDEX_NAME", NAME),
    ("SEQ_IN_INDEX", Int),
    ("COLUMN_NAME", NAME),
    ("COLLATION", vc(1)),
    ("CARDINALITY", Int),
    ("SUB_PART", Int),
    ("PACKED", vc(10)),
    ("NULLABLE", vc(3)),
    ("INDEX_TYPE", vc(16)),
    ("COMMENT", vc(16)),
    ("INDEX_COMMENT", vc(1024)),
    ("IS_VISIBLE", vc(3)),
    ("EXPRESSION", Long),
];

pub(crate) const TABLES: Columns = &[
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("TABLE_TYPE", NAME),
    ("ENGINE", NAME),
    ("VERSION", UInt),
    ("ROW_FORMAT", vc(10)),
    ("TABLE_ROWS", UInt),
    ("AVG_ROW_LENGTH", UInt),
    ("DATA_LENGTH", UInt),
    ("MAX_DATA_LENGTH", UInt),
    ("INDEX_LENGTH", UInt),
    ("DATA_FREE", UInt),
    ("AUTO_INCREMENT", UInt),
    ("CREATE_TIME", DateTime),
    ("UPDATE_TIME", DateTime),
    ("CHECK_TIME", DateTime),
    ("TABLE_COLLATION", NAME),
    ("CHECKSUM", UInt),
    ("CREATE_OPTIONS", vc(255)),
    ("TABLE_COMMENT", vc(2048)),
    ("TIDB_TABLE_ID", Int),
    ("TIDB_ROW_ID_SHARDING_INFO", vc(255)),
    ("TIDB_PK_TYPE", NAME),
    ("TIDB_PLACEMENT_POLICY_NAME", NAME),
];

pub(crate) const TABLE_CONSTRAINTS: Columns = &[
    ("CONSTRAINT_CATALOG", vc(512)),
    ("CONSTRAINT_SCHEMA", NAME),
    ("CONSTRAINT_NAME", NAME),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("CONSTRAINT_TYPE", NAME),
    ("ENFORCED", vc(3)),
];

pub(crate) const TABLE_PRIVILEGES: Columns = &[
    ("GRANTEE", vc(292)),
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("PRIVILEGE_TYPE", NAME),
    ("IS_GRANTABLE", vc(3)),
];

pub(crate) const TRIGGERS: Columns = &[
    ("TRIGGER_CATALOG", vc(512)),
    ("TRIGGER_SCHEMA", NAME),
    ("TRIGGER_NAME", NAME),
    ("EVENT_MANIPULATION", vc(6)),
    ("EVENT_OBJECT_CATALOG", vc(512)),
    ("EVENT_OBJECT_SCHEMA", NAME),
    ("EVENT_OBJECT_TABLE", NAME),
    ("ACTION_ORDER", Int),
    ("ACTION_CONDITION", Long),
    ("ACTION_STATEMENT", Long),
    ("ACTION_ORIENTATION", vc(9)),
    ("ACTION_TIMING", vc(6)),
    ("ACTION_REFERENCE_OLD_TABLE", NAME),
    ("ACTION_REFERENCE_NEW_TABLE", NAME),
    ("ACTION_REFERENCE_OLD_ROW", vc(3)),
    ("ACTION_REFERENCE_NEW_ROW", vc(3)),
    ("CREATED", DateTime),
    ("SQL_MODE", vc(8192)),
    ("DEFINER", vc(93)),
    ("CHARACTER_SET_CLIENT", NAME),
    ("COLLATION_CONNECTION", NAME),
    ("DATABASE_COLLATION", NAME),
];

pub(crate) const USER_PRIVILEGES: Columns =
    &[("GRANTEE", vc(292)), ("TABLE_CATALOG", vc(512)), ("PRIVILEGE_TYPE", NAME), ("IS_GRANTABLE", vc(3))];

pub(crate) const VIEWS: Columns = &[
    ("TABLE_CATALOG", vc(512)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("VIEW_DEFINITION", Long),
    ("CHECK_OPTION", vc(8)),
    ("IS_UPDATABLE", vc(3)),
    ("DEFINER", vc(93)),
    ("SECURITY_TYPE", vc(7)),
    ("CHARACTER_SET_CLIENT", NAME),
    ("COLLATION_CONNECTION", NAME),
];

pub(crate) const VIEW_ROUTINE_USAGE: Columns = &[
    ("TABLE_CATALOG", NAME),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("SPECIFIC_CATALOG", NAME),
    ("SPECIFIC_SCHEMA", NAME),
    ("SPECIFIC_NAME", NAME),
];

pub(crate) const VIEW_TABLE_USAGE: Columns = &[
    ("VIEW_CATALOG", NAME),
    ("VIEW_SCHEMA", NAME),
    ("VIEW_NAME", NAME),
    ("TABLE_CATALOG", NAME),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
];
