//! What MySQL and InnoDB cannot represent in a base table.

use tidewater_catalog::{ColumnInfo, DefaultValue, ForeignKeyInfo, IndexInfo, InfoSchema, TableInfo};
use tidewater_parser::internal::tokens;
use tidewater_types::{SqlMode, TypeCode};

use crate::incompatibility::Findings;
use crate::record_size::{RECORD_BYTES_LIMIT, record_bytes_max};
use crate::syntax::{first_call, missing_function, missing_syntax, unreadable_syntax};

/// Returns why MySQL cannot partition a table, or `None` if it can or the table has no partitions.
pub fn partitioning_obstacle(table: &TableInfo) -> Option<&'static str> {
    table.partition.as_ref()?;
    if table.public_indices().any(|index| index.global && index.unique && index.condition.is_none()) {
        Some("a unique global index")
    } else if table.partitions().iter().any(|partition| partition.is_default()) {
        Some("a DEFAULT partition")
    } else if table.public_indices().any(|index| index.fulltext.is_some()) {
        Some("a FULLTEXT index")
    } else if table.public_columns().any(|column| column.field_type.code == TypeCode::Geometry) {
        Some("a spatial column")
    } else {
        None
    }
}

pub(crate) fn check(schema: &InfoSchema, database: &str, table: &TableInfo, findings: &mut Findings) {
    let bytes = record_bytes_max(table);
    if bytes >= RECORD_BYTES_LIMIT {
        let limit = RECORD_BYTES_LIMIT - 1;
        findings.stops(format!("a row needs up to {bytes} bytes within its page, and InnoDB allows {limit}"));
    }
    if let Some(obstacle) = partitioning_obstacle(table) {
        findings
            .differs(format!("a partitioned table cannot have {obstacle}; it is logged without partitions"));
    }
    if table.ttl.is_some() {
        findings.differs("TTL is not logged; a replica receives the deletions, but expires no rows itself");
    }
    table.public_columns().for_each(|column| check_column(table, column, findings));
    table.public_indices().for_each(|index| check_index(table, index, findings));
    for check in table.checks.iter().filter(|check| check.state.is_public()) {
        findings.check_name(check.name.as_str());
        check_expression(&format!("constraint '{}'", check.name), &check.expr, NOT_DETERMINISTIC, findings);
    }
    for key in table.foreign_keys.iter().filter(|key| key.state.is_public()) {
        check_foreign_key(schema, database, table, key, findings);
    }
}

/// Functions that only Tidewater allows in generated columns, indexes and constraints.
const NOT_DETERMINISTIC: &str = "name_const unix_timestamp";

fn check_column(table: &TableInfo, column: &ColumnInfo, findings: &mut Findings) {
    let (name, field_type) = (&column.name, &column.field_type);
    findings.check_name(name.as_str());
    let is_fulltext_id = name.as_str() == "FTS_DOC_ID"
        && field_type.code == TypeCode::LongLong
        && field_type.is_unsigned()
        && field_type.is_not_null();
    if matches!(name.lower(), "db_row_id" | "db_trx_id" | "db_roll_ptr" | "fts_doc_id") && !is_fulltext_id {
        findings.stops(format!("InnoDB reserves the column name '{name}'"));
    }
    if field_type.is_vector() {
        findings.differs(format!("the VECTOR column '{name}' is logged as LONGBLOB"));
    }
    if column.auto_random.is_some() {
        findings.differs(format!("AUTO_RANDOM of column '{name}' is not logged"));
    } else if column.is_auto_increment() {
        let leads = |index: &IndexInfo| index.columns.first().is_some_and(|part| part.name == *name);
        if !field_type.is_integer() {
            findings.stops(format!("the AUTO_INCREMENT column '{name}' must have an integer type"));
        } else if table.handle_column().is_none_or(|handle| handle.id != column.id)
            && !table.public_indices().any(leads)
        {
            findings.differs(format!(
                "the AUTO_INCREMENT column '{name}' must be the first of an index; the log adds such an index"
            ));
        }
    }
    if column.default_sequence.is_some() {
        findings.differs(format!("the default of column '{name}' uses a sequence, and is not logged"));
    } else if column.is_generated() {
        check_expression(&format!("column '{name}'"), &column.generated_expr, NOT_DETERMINISTIC, findings);
        let mut inputs = column.dependencies.iter().flatten().filter_map(|(input, _)| table.column(input));
        if let Some(zone) = &column.generated_zone
            && inputs.any(|input| input.field_type.code == TypeCode::Timestamp)
        {
            findings.differs(format!(
                "column '{name}' is computed in the time zone {zone}; a replica uses its own"
            ));
        }
    } else if let DefaultValue::Expression(text) = column.default()
        && !field_type.is_vector()
    {
        check_expression(&format!("the default of column '{name}'"), text, "name_const", findings);
    }
}

fn check_index(table: &TableInfo, index: &IndexInfo, findings: &mut Findings) {
    let name = &index.name;
    if index.vector_metric().is_some() || index.condition.is_some() {
        let kind = if index.condition.is_some() { "partial" } else { "vector" };
        return findings.differs(format!("the {kind} index '{name}' is not logged"));
    }
    findings.check_name(name.as_str());
    let is_fulltext_id = name.as_str() == "FTS_DOC_ID_INDEX"
        && index.unique
        && matches!(index.columns.as_slice(), [part] if part.name.as_str() == "FTS_DOC_ID");
    if matches!(name.lower(), "gen_clust_index" | "fts_doc_id_index") && !is_fulltext_id {
        findings.stops(format!("InnoDB reserves the index name '{name}'"));
    }
    let parts = index.columns.iter().filter_map(|part| table.columns.get(part.offset));
    for column in parts.filter(|column| column.hidden && column.is_generated()) {
        let text = &column.generated_expr;
        check_expression(&format!("index '{name}'"), text, NOT_DETERMINISTIC, findings);
        // Unquoted JSON is LONGTEXT in MySQL, unless a function around it limits the length.
        let limits = ["cast(", "left(", "md5(", "right(", "sha(", "sha1(", "sha2(", "substring("];
        if (text.contains("->>") || text.contains("json_unquote("))
            && column.field_type.is_string()
            && !limits.iter().any(|call| text.contains(call))
        {
            findings.stops(format!("the expression of index '{name}' has the type LONGTEXT; add a CAST"));
        }
    }
}

/// `disallowed` lists functions that MySQL has, but not in this place.
fn check_expression(place: &str, text: &str, disallowed: &str, findings: &mut Findings) {
    let tokens = tokens(text, SqlMode::DEFAULT);
    let function = missing_function(&tokens).or_else(|| first_call(&tokens, disallowed));
    if let Some(what) =
        function.as_deref().or_else(|| missing_syntax(&tokens)).or_else(|| unreadable_syntax(&tokens))
    {
        findings.stops(format!("{place} cannot use {what}"));
    }
}

fn check_foreign_key(
    schema: &InfoSchema,
    database: &str,
    table: &TableInfo,
    key: &ForeignKeyInfo,
    findings: &mut Findings,
) {
    let name = &key.name;
    findings.check_name(name.as_str());
    let mut others = schema.tables(database).filter(|other| other.id != table.id);
    if let Some(other) = others.find(|other| other.foreign_keys.iter().any(|own| own.name == *name)) {
        findings.stops(format!("table '{}' also has a foreign key named '{name}'", other.name));
    }
    let Some(parent) = schema.table(key.ref_schema.lower(), key.ref_table.lower()) else { return };
    let is_handle = parent.handle_column().is_some_and(|column| key.ref_columns.iter().eq([&column.name]));
    let is_key =
        |index: &IndexInfo| index.unique && index.columns.iter().map(|part| &part.name).eq(&key.ref_columns);
    if !is_handle && !parent.public_indices().any(is_key) {
        findings.differs(format!(
            "foreign key '{name}' does not refer to a unique key; a replica accepts it, but loading a dump requires \
             restrict_fk_on_non_standard_key = OFF"
        ));
    }
}
