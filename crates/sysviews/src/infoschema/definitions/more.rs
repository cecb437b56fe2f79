//! Tables beside the standard's: those of MySQL 8 that clients read, and TiDB's own.

use super::Column::{DateTime, Int, Json, Long, UInt};
use super::{Columns, NAME, vc};

pub(crate) const COLUMN_STATISTICS: Columns =
    &[("SCHEMA_NAME", NAME), ("TABLE_NAME", NAME), ("COLUMN_NAME", NAME), ("HISTOGRAM", Json)];

pub(crate) const ENABLED_ROLES: Columns =
    &[("ROLE_NAME", vc(255)), ("ROLE_HOST", vc(255)), ("IS_DEFAULT", vc(3)), ("IS_MANDATORY", vc(3))];

pub(crate) const OPTIMIZER_TRACE: Columns = &[
    ("QUERY", Long),
    ("TRACE", Long),
    ("MISSING_BYTES_BEYOND_MAX_MEM_SIZE", Int),
    ("INSUFFICIENT_PRIVILEGES", Int),
];

pub(crate) const ROLE_COLUMN_GRANTS: Columns = &[
    ("GRANTOR", vc(97)),
    ("GRANTOR_HOST", vc(256)),
    ("GRANTEE", vc(32)),
    ("GRANTEE_HOST", vc(255)),
    ("TABLE_CATALOG", vc(3)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("COLUMN_NAME", NAME),
    ("PRIVILEGE_TYPE", NAME),
    ("IS_GRANTABLE", vc(3)),
];

pub(crate) const ROLE_TABLE_GRANTS: Columns = &[
    ("GRANTOR", vc(97)),
    ("GRANTOR_HOST", vc(256)),
    ("GRANTEE", vc(32)),
    ("GRANTEE_HOST", vc(255)),
    ("TABLE_CATALOG", vc(3)),
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("PRIVILEGE_TYPE", NAME),
    ("IS_GRANTABLE", vc(3)),
];

pub(crate) const TABLESPACES: Columns = &[
    ("TABLESPACE_NAME", NAME),
    ("ENGINE", NAME),
    ("TABLESPACE_TYPE", NAME),
    ("LOGFILE_GROUP_NAME", NAME),
    ("EXTENT_SIZE", UInt),
    ("AUTOEXTEND_SIZE", UInt),
    ("MAXIMUM_SIZE", UInt),
    ("NODEGROUP_ID", UInt),
    ("TABLESPACE_COMMENT", vc(2048)),
];

pub(crate) const ROLE_AUTHORIZATIONS: Columns = &[
    ("USER", vc(97)),
    ("HOST", vc(256)),
    ("GRANTEE", vc(97)),
    ("GRANTEE_HOST", vc(256)),
    ("ROLE_NAME", vc(255)),
    ("ROLE_HOST", vc(256)),
    ("IS_GRANTABLE", vc(3)),
    ("IS_DEFAULT", vc(3)),
    ("IS_MANDATORY", vc(3)),
];

pub(crate) const PLACEMENT_POLICIES: Columns = &[
    ("POLICY_ID", Int),
    ("CATALOG_NAME", vc(512)),
    ("POLICY_NAME", NAME),
    ("PRIMARY_REGION", vc(1024)),
    ("REGIONS", vc(1024)),
    ("CONSTRAINTS", vc(1024)),
    ("LEADER_CONSTRAINTS", vc(1024)),
    ("FOLLOWER_CONSTRAINTS", vc(1024)),
    ("LEARNER_CONSTRAINTS", vc(1024)),
    ("SCHEDULE", vc(20)),
    ("FOLLOWERS", Int),
    ("LEARNERS", Int),
];

pub(crate) const PLAN_HISTORY: Columns = &[
    ("SCHEMA_NAME", NAME),
    ("DIGEST", NAME),
    ("DIGEST_TEXT", Long),
    ("QUERY_SAMPLE_TEXT", Long),
    ("PLAN_DIGEST", NAME),
    ("PLAN", Long),
    ("PLAN_HINT", Long),
    ("EXEC_COUNT", Int),
];

pub(crate) const PLAN_REGRESSIONS: Columns = &[
    ("DIGEST", NAME),
    ("DIGEST_TEXT", Long),
    ("BAD_PLAN", Long),
    ("GOOD_PLAN", Long),
    ("DESCRIPTION", Long),
];

pub(crate) const SEQUENCES: Columns = &[
    ("TABLE_CATALOG", vc(512)),
    ("SEQUENCE_SCHEMA", NAME),
    ("SEQUENCE_NAME", NAME),
    ("CACHE", Int),
    ("CACHE_VALUE", Int),
    ("CYCLE", Int),
    ("INCREMENT", Int),
    ("MAX_VALUE", Int),
    ("MIN_VALUE", Int),
    ("START", Int),
    ("COMMENT", vc(2048)),
];

pub(crate) const TIDB_CHECK_CONSTRAINTS: Columns = &[
    ("CONSTRAINT_CATALOG", NAME),
    ("CONSTRAINT_SCHEMA", NAME),
    ("CONSTRAINT_NAME", NAME),
    ("CHECK_CLAUSE", Long),
    ("TABLE_NAME", NAME),
    ("TABLE_ID", Int),
];

pub(crate) const TIDB_INDEXES: Columns = &[
    ("TABLE_SCHEMA", NAME),
    ("TABLE_NAME", NAME),
    ("NON_UNIQUE", Int),
    ("KEY_NAME", NAME),
    ("SEQ_IN_INDEX", Int),
    ("COLUMN_NAME", NAME),
    ("SUB_PART", Int),
    ("INDEX_COMMENT", vc(1024)),
    ("Expression", NAME),
    ("INDEX_ID", Int),
    ("IS_VISIBLE", NAME),
    ("CLUSTERED", NAME),
    ("IS_GLOBAL", Int),
    ("PREDICATE", vc(1024)),
];

pub(crate) const USER_ATTRIBUTES: Columns = &[("USER", vc(32)), ("HOST", vc(255)), ("ATTRIBUTE", Long)];

pub(crate) const VARIABLES_INFO: Columns = &[
    ("VARIABLE_NAME", NAME),
    ("VARIABLE_SCOPE", NAME),
    ("DEFAULT_VALUE", vc(1024)),
    ("CURRENT_VALUE", vc(1024)),
    ("MIN_VALUE", Int),
    ("MAX_VALUE", UInt),
    ("POSSIBLE_VALUES", vc(256)),
    ("IS_NOOP", NAME),
];

pub(crate) const DDL_JOBS: Columns = &[
    ("JOB_ID", Int),
    ("DB_NAME", NAME),
    ("TABLE_NAME", NAME),
    ("JOB_TYPE", NAME),
    ("SCHEMA_STATE", NAME),
    ("SCHEMA_ID", Int),
    ("TABLE_ID", Int),
    ("ROW_COUNT", Int),
    ("CREATE_TIME", DateTime),
    ("START_TIME", DateTime),
    ("END_TIME", DateTime),
    ("STATE", NAME),
    ("QUERY", Long),
];
