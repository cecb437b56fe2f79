//! Tables beside the standard's: those of MySQL 8 that clients read, and TiDB's own.

use super::Column::{DateTime, Double, Int, Json, Long, UInt};
use super::{NAME, Tables, vc};

/// Tables of MySQL that have no rows, but for those of applicable and enabled roles.
pub(in super::super) const OF_MYSQL: Tables = &[
    ("ADMINISTRABLE_ROLE_AUTHORIZATIONS", ROLE_AUTHORIZATIONS),
    ("APPLICABLE_ROLES", ROLE_AUTHORIZATIONS),
    (
        "COLUMN_STATISTICS",
        &[("SCHEMA_NAME", NAME), ("TABLE_NAME", NAME), ("COLUMN_NAME", NAME), ("HISTOGRAM", Json)],
    ),
    (
        "ENABLED_ROLES",
        &[("ROLE_NAME", vc(255)), ("ROLE_HOST", vc(255)), ("IS_DEFAULT", vc(3)), ("IS_MANDATORY", vc(3))],
    ),
    (
        "OPTIMIZER_TRACE",
        &[
            ("QUERY", Long),
            ("TRACE", Long),
            ("MISSING_BYTES_BEYOND_MAX_MEM_SIZE", Int),
            ("INSUFFICIENT_PRIVILEGES", Int),
        ],
    ),
    (
        "PROFILING",
        &[
            ("QUERY_ID", Int),
            ("SEQ", Int),
            ("STATE", vc(30)),
            ("DURATION", Double),
            ("CPU_USER", Double),
            ("CPU_SYSTEM", Double),
            ("CONTEXT_VOLUNTARY", Int),
            ("CONTEXT_INVOLUNTARY", Int),
            ("BLOCK_OPS_IN", Int),
            ("BLOCK_OPS_OUT", Int),
            ("MESSAGES_SENT", Int),
            ("MESSAGES_RECEIVED", Int),
            ("PAGE_FAULTS_MAJOR", Int),
            ("PAGE_FAULTS_MINOR", Int),
            ("SWAPS", Int),
            ("SOURCE_FUNCTION", vc(30)),
            ("SOURCE_FILE", vc(20)),
            ("SOURCE_LINE", Int),
        ],
    ),
    (
        "RESOURCE_GROUPS",
        &[
            ("RESOURCE_GROUP_NAME", NAME),
            ("RESOURCE_GROUP_TYPE", vc(6)),
            ("RESOURCE_GROUP_ENABLED", Int),
            ("VCPU_IDS", Long),
            ("THREAD_PRIORITY", Int),
        ],
    ),
    (
        "ROLE_COLUMN_GRANTS",
        &[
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
        ],
    ),
    (
        "ROLE_TABLE_GRANTS",
        &[
            ("GRANTOR", vc(97)),
            ("GRANTOR_HOST", vc(256)),
            ("GRANTEE", vc(32)),
            ("GRANTEE_HOST", vc(255)),
            ("TABLE_CATALOG", vc(3)),
            ("TABLE_SCHEMA", NAME),
            ("TABLE_NAME", NAME),
            ("PRIVILEGE_TYPE", NAME),
            ("IS_GRANTABLE", vc(3)),
        ],
    ),
    (
        "TABLESPACES",
        &[
            ("TABLESPACE_NAME", NAME),
            ("ENGINE", NAME),
            ("TABLESPACE_TYPE", NAME),
            ("LOGFILE_GROUP_NAME", NAME),
            ("EXTENT_SIZE", UInt),
            ("AUTOEXTEND_SIZE", UInt),
            ("MAXIMUM_SIZE", UInt),
            ("NODEGROUP_ID", UInt),
            ("TABLESPACE_COMMENT", vc(2048)),
        ],
    ),
];

const ROLE_AUTHORIZATIONS: super::Columns = &[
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

/// TiDB's tables, and one of MySQL that lists accounts.
pub(in super::super) const OF_TIDB: Tables = &[
    ("DDL_JOBS", DDL_JOBS),
    (
        "PLACEMENT_POLICIES",
        &[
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
        ],
    ),
    (
        "PLAN_REGRESSIONS",
        &[
            ("DIGEST", NAME),
            ("DIGEST_TEXT", Long),
            ("BAD_PLAN", Long),
            ("GOOD_PLAN", Long),
            ("DESCRIPTION", Long),
        ],
    ),
    (
        "SEQUENCES",
        &[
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
        ],
    ),
    (
        "TIDB_CHECK_CONSTRAINTS",
        &[
            ("CONSTRAINT_CATALOG", NAME),
            ("CONSTRAINT_SCHEMA", NAME),
            ("CONSTRAINT_NAME", NAME),
            ("CHECK_CLAUSE", Long),
            ("TABLE_NAME", NAME),
            ("TABLE_ID", Int),
        ],
    ),
    (
        "TIDB_INDEXES",
        &[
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
        ],
    ),
    ("USER_ATTRIBUTES", &[("USER", vc(32)), ("HOST", vc(255)), ("ATTRIBUTE", Long)]),
    (
        "VARIABLES_INFO",
        &[
            ("VARIABLE_NAME", NAME),
            ("VARIABLE_SCOPE", NAME),
            ("DEFAULT_VALUE", vc(1024)),
            ("CURRENT_VALUE", vc(1024)),
            ("MIN_VALUE", Int),
            ("MAX_VALUE", UInt),
            ("POSSIBLE_VALUES", vc(256)),
            ("IS_NOOP", NAME),
        ],
    ),
];

pub(in super::super) const DDL_JOBS: super::Columns = &[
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
