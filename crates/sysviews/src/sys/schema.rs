//! The views over tables and indexes.

use super::Kind::*;
use super::{Definition, Items};

pub(super) const VIEWS: &[Definition] = &[
    Definition {
        name: "schema_table_statistics",
        columns: &[
            TABLE,
            &[
                ("total_latency", Latency, "NULL"),
                ("rows_fetched", Count, "u.count_fetch"),
                ("fetch_latency", Latency, "NULL"),
            ],
            WRITES,
            &[
                ("io_read_requests", Count, "NULL"),
                ("io_read", Bytes, "NULL"),
                ("io_read_latency", Latency, "NULL"),
                ("io_write_requests", Count, "NULL"),
                ("io_write", Bytes, "NULL"),
                ("io_write_latency", Latency, "NULL"),
                ("io_misc_requests", Count, "NULL"),
                ("io_misc_latency", Latency, "NULL"),
            ],
        ],
        from: &["performance_schema.table_io_waits_summary_by_table u ORDER BY u.count_star DESC"],
    },
    Definition {
        name: "schema_index_statistics",
        columns: &[
            TABLE,
            &[
                ("index_name", Text, "u.index_name"),
                ("rows_selected", Count, "u.count_fetch"),
                ("select_latency", Latency, "NULL"),
            ],
            WRITES,
        ],
        from: &[INDEX_USAGE, "WHERE u.index_name IS NOT NULL ORDER BY u.count_star DESC"],
    },
    Definition {
        name: "schema_tables_with_full_table_scans",
        columns: &[OBJECT, &[("rows_full_scanned", Count, "u.count_read"), ("latency", Latency, "NULL")]],
        from: &[INDEX_USAGE, "WHERE u.index_name IS NULL AND u.count_read > 0 ORDER BY u.count_read DESC"],
    },
    // An index is unused only if no SQL node has read it.
    Definition {
        name: "schema_unused_indexes",
        columns: &[&[
            ("object_schema", Text, "u.table_schema"),
            ("object_name", Text, "u.table_name"),
            ("index_name", Text, "u.index_name"),
        ]],
        from: &[
            "information_schema.cluster_tidb_index_usage u",
            "JOIN information_schema.statistics s USING (table_schema, table_name, index_name)",
            "WHERE s.non_unique = 1 AND s.seq_in_index = 1 AND u.table_schema <> 'mysql'",
            "GROUP BY u.table_schema, u.table_name, u.index_name HAVING SUM(u.query_total) = 0",
            "ORDER BY 1, 2, 3",
        ],
    },
    Definition {
        name: "schema_redundant_indexes",
        columns: &[&[
            ("table_schema", Text, "r.table_schema"),
            ("table_name", Text, "r.table_name"),
            ("redundant_index_name", Text, "r.index_name"),
            ("redundant_index_columns", Text, "r.names"),
            ("redundant_index_non_unique", Count, "r.non_unique"),
            ("dominant_index_name", Text, "d.index_name"),
            ("dominant_index_columns", Text, "d.names"),
            ("dominant_index_non_unique", Count, "d.non_unique"),
            ("subpart_exists", Count, "GREATEST(r.has_prefix, d.has_prefix)"),
            (
                "sql_drop_index",
                Text,
                "CONCAT('ALTER TABLE `', REPLACE(r.table_schema, '`', '``'), '`.`', \
                   REPLACE(r.table_name, '`', '``'), '` DROP INDEX `', REPLACE(r.index_name, '`', '``'), '`')",
            ),
        ]],
        from: &[
            INDEXES,
            "r JOIN",
            INDEXES,
            "d USING (table_schema, table_name) WHERE r.index_name <> 'PRIMARY' AND d.is_visible = 'YES'",
            "AND IF(r.parts = d.parts,",
            "d.index_name = 'PRIMARY' OR (r.non_unique, r.index_name) > (d.non_unique, d.index_name),",
            "(r.non_unique AND INSTR(d.parts, r.parts) = 1)",
            "OR (NOT d.non_unique AND INSTR(r.parts, d.parts) = 1))",
        ],
    },
    Definition {
        name: "schema_auto_increment_columns",
        columns: &[&[
            ("table_schema", Text, "c.table_schema"),
            ("table_name", Text, "c.table_name"),
            ("column_name", Text, "c.column_name"),
            ("data_type", Text, "c.data_type"),
            ("column_type", Text, "c.column_type"),
            ("is_signed", Count, "c.is_signed"),
            ("is_unsigned", Count, "1 - c.is_signed"),
            ("max_value", Count, "c.unsigned_max >> c.is_signed"),
            ("auto_increment", Count, "t.auto_increment"),
            ("auto_increment_ratio", Ratio, "t.auto_increment / (c.unsigned_max >> c.is_signed)"),
        ]],
        from: &[
            "(SELECT table_schema, table_name, column_name, data_type, column_type, column_type NOT LIKE '%unsigned%' AS is_signed, \
               ~0 >> CASE data_type WHEN 'tinyint' THEN 56 WHEN 'smallint' THEN 48 \
               WHEN 'mediumint' THEN 40 WHEN 'int' THEN 32 WHEN 'bigint' THEN 0 END AS unsigned_max \
             FROM information_schema.columns \
             WHERE extra LIKE 'auto_increment%') c",
            "JOIN information_schema.tables t USING (table_schema, table_name)",
            "WHERE t.table_type = 'BASE TABLE' AND c.table_schema <> 'mysql'",
            "ORDER BY auto_increment_ratio DESC, max_value",
        ],
    },
    Definition {
        name: "schema_object_overview",
        columns: &[&[("db", Text, "o.db"), ("object_type", Text, "o.kind"), ("count", Count, "COUNT(*)")]],
        from: &[
            "(SELECT table_schema AS db, table_type AS kind FROM information_schema.tables",
            "UNION ALL SELECT table_schema, CONCAT('INDEX (', index_type, ')') \
             FROM information_schema.statistics \
             WHERE seq_in_index = 1",
            "UNION ALL SELECT routine_schema, routine_type FROM information_schema.routines",
            "UNION ALL SELECT trigger_schema, 'TRIGGER' FROM information_schema.triggers",
            "UNION ALL SELECT event_schema, 'EVENT' FROM information_schema.events) o",
            "GROUP BY o.db, o.kind ORDER BY o.db, o.kind",
        ],
    },
];

const TABLE: Items = &[("table_schema", Text, "u.object_schema"), ("table_name", Text, "u.object_name")];

const OBJECT: Items = &[("object_schema", Text, "u.object_schema"), ("object_name", Text, "u.object_name")];

const WRITES: Items = &[
    ("rows_inserted", Count, "u.count_insert"),
    ("insert_latency", Latency, "NULL"),
    ("rows_updated", Count, "u.count_update"),
    ("update_latency", Latency, "NULL"),
    ("rows_deleted", Count, "u.count_delete"),
    ("delete_latency", Latency, "NULL"),
];

const INDEX_USAGE: &str = "performance_schema.table_io_waits_summary_by_index_usage u";

/// The ordinary indexes. Partial, expression, spatial and full-text indexes cannot be compared by their columns.
const INDEXES: &str = "\
    (SELECT table_schema, table_name, index_name, MAX(non_unique) AS non_unique, \
      MAX(sub_part IS NOT NULL) AS has_prefix, MAX(is_visible) AS is_visible, \
      GROUP_CONCAT(column_name ORDER BY seq_in_index) AS names, \
      GROUP_CONCAT(QUOTE(column_name), `collation` ORDER BY seq_in_index) AS parts \
    FROM information_schema.statistics \
    WHERE index_type = 'BTREE' AND table_schema <> 'mysql' \
      AND (table_schema, table_name, index_name) NOT IN (SELECT table_schema, table_name, key_name \
        FROM information_schema.tidb_indexes WHERE `predicate` IS NOT NULL) \
    GROUP BY table_schema, table_name, index_name HAVING COUNT(column_name) = COUNT(*))";
