//! The functions of the `sys` schema. They are ordinary SQL functions that run with the caller's privileges.

use tidewater_catalog::{ProgramInfo, ProgramKind, ProgramParameter};
use tidewater_types::FieldType;

use crate::Column;

/// The name, text parameters and body of a function.
type Definition = (&'static str, &'static [&'static str], &'static str);

const RETURNING_TEXT: &[Definition] = &[
    (
        "extract_schema_from_file_name",
        &["path"],
        r"RETURN LEFT(SUBSTRING_INDEX(SUBSTRING_INDEX(REPLACE(path, '\\', '/'), '/', -2), '/', 1), 64)",
    ),
    (
        "extract_table_from_file_name",
        &["path"],
        r"RETURN LEFT(REPLACE(SUBSTRING_INDEX(REGEXP_SUBSTR(path, '[^/\\\\]*$'), '.', 1), '@0024', '$'), 64)",
    ),
    (
        "format_bytes",
        &["bytes"],
        "RETURN IF(ABS(bytes) < 1024, CONCAT(IF(bytes <= -1000, TRUNCATE(bytes, 0), \
         LPAD(TRUNCATE(bytes, 0), 4, ' ')), ' bytes'), FORMAT_BYTES(bytes))",
    ),
    (
        "format_statement",
        &["statement"],
        "BEGIN DECLARE width INT DEFAULT IFNULL(@sys.statement_truncate_len, 64); \
         RETURN REPLACE(IF(CHAR_LENGTH(statement) <= width, statement, \
         CONCAT(LEFT(statement, width / 2 - 2), ' ... ', RIGHT(statement, width / 2 - 2))), '\\n', ' '); END",
    ),
    (
        "format_time",
        &["picoseconds"],
        "BEGIN DECLARE unit INT DEFAULT INTERVAL(picoseconds, 1e3, 1e6, 1e9, 1e12, 6e13, 36e14, 864e14, 6048e14); \
         RETURN IF(unit < 1, CONCAT(picoseconds, ' ps'), \
         CONCAT(ROUND(picoseconds / ELT(unit, 1e3, 1e6, 1e9, 1e12, 6e13, 36e14, 864e14, 6048e14), 2), ' ', \
         ELT(unit, 'ns', 'us', 'ms', 's', 'm', 'h', 'd', 'w'))); END",
    ),
    (
        "list_add",
        &["items", "item"],
        "BEGIN IF item IS NULL THEN \
         SIGNAL SQLSTATE '02200' SET MYSQL_ERRNO = 1138, MESSAGE_TEXT = 'sys.list_add: the value is NULL'; END IF; \
         RETURN IF(LENGTH(items), CONCAT(TRIM(',' FROM TRIM(items)), ',', item), item); END",
    ),
    (
        "list_drop",
        &["items", "item"],
        "BEGIN IF item IS NULL THEN \
         SIGNAL SQLSTATE '02200' SET MYSQL_ERRNO = 1138, MESSAGE_TEXT = 'sys.list_drop: the value is NULL'; END IF; \
         RETURN TRIM(',' FROM REPLACE(REPLACE(CONCAT(',', items, ','), \
         CONCAT(',', item, ','), ','), CONCAT(', ', item, ','), ',')); END",
    ),
    ("quote_identifier", &["name"], "RETURN CONCAT('`', REPLACE(name, '`', '``'), '`')"),
];

const RETURNING_INTEGER: &[Definition] = &[
    ("ps_thread_id", &["id"], "RETURN PS_THREAD_ID(IFNULL(id, CONNECTION_ID()))"),
    ("version_major", &[], "RETURN REGEXP_SUBSTR(VERSION(), '[0-9]+', 1, 1)"),
    ("version_minor", &[], "RETURN REGEXP_SUBSTR(VERSION(), '[0-9]+', 1, 2)"),
    ("version_patch", &[], "RETURN REGEXP_SUBSTR(VERSION(), '[0-9]+', 1, 3)"),
];

/// Returns all functions, with consecutive ids.
pub(crate) fn numbered_from(first_id: i64) -> impl Iterator<Item = ProgramInfo> {
    let texts = RETURNING_TEXT.iter().map(|definition| (definition, Column::Long.field_type()));
    let integers = RETURNING_INTEGER.iter().map(|definition| (definition, FieldType::uint()));
    texts.chain(integers).zip(first_id..).map(|((definition, result), id)| describe(id, definition, result))
}

fn describe(id: i64, &(name, parameters, body): &Definition, result: FieldType) -> ProgramInfo {
    let text = Column::Long.field_type();
    let declared: Vec<_> = parameters.iter().map(|name| format!("{name} {}", text.to_sql())).collect();
    let parameter = |name: &&str| ProgramParameter {
        name: (*name).to_owned(),
        mode: "IN".to_owned(),
        field_type: text.clone(),
    };
    ProgramInfo {
        id,
        kind: ProgramKind::Function,
        name: name.into(),
        invoker: true,
        data_access: Some("NO SQL".to_owned()),
        collation: text.collation.name().to_owned(),
        database_collation: text.collation.name().to_owned(),
        parameters: parameters.iter().map(parameter).collect(),
        parameter_text: format!("({})", declared.join(", ")),
        returns: Some(ProgramParameter { name: String::new(), mode: String::new(), field_type: result }),
        body: body.to_owned(),
        ..ProgramInfo::default()
    }
}
