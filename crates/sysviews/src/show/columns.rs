//! SHOW COLUMNS, DESCRIBE, SHOW INDEX.

use tidewater_accounts::Rights;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::ObjectName;
use tidewater_schema::internal::with_current_columns;
use tidewater_statement::StatementContext;
use tidewater_stats::StatsProvider;
use tidewater_types::{Datum, FieldType, SqlError, TypeCode};

use super::{Table, text_type};
use crate::Source;
use crate::cells::{optional, text};
use crate::infoschema::columns::{default_text, extra};
use crate::infoschema::key_parts;

pub(super) fn columns(
    cx: &StatementContext,
    schema: &InfoSchema,
    name: &ObjectName,
    full: bool,
) -> Result<Table, SqlError> {
    let (database, table) = cx.known_table(schema, name)?;
    let table = with_current_columns(schema, &database, &table, &cx.eval)?;
    let privileges = &cx.privileges;
    let rows: Vec<_> = table
        .public_columns()
        .map(|column| (column, privileges.on_column_of(&database, &table, column)))
        .filter(|(_, rights)| !rights.is_empty())
        .map(|(column, rights)| {
            let field_type = &column.field_type;
            let has_collation =
                field_type.is_text() || matches!(field_type.code, TypeCode::Enum | TypeCode::Set);
            let mut row = vec![text(column.name.as_str()), text(field_type.to_sql())];
            if full {
                row.push(optional(has_collation.then(|| field_type.collation.name())));
            }
            row.extend([
                text(if field_type.is_not_null() { "NO" } else { "YES" }),
                text(table.key_word(column)),
                optional(default_text(column, &cx.vars.hot.time_zone)),
                text(extra(&table, column)),
            ]);
            if full {
                row.extend([text(rights.names().join(",").to_lowercase()), text(column.comment.as_str())]);
            }
            row
        })
        .collect();
    if rows.is_empty() {
        privileges.check_table(&database, table.name.lower(), Rights::SELECT, "SELECT")?;
    }
    let names: &[&str] = if full {
        &["Field", "Type", "Collation", "Null", "Key", "Default", "Extra", "Privileges", "Comment"]
    } else {
        &["Field", "Type", "Null", "Key", "Default", "Extra"]
    };
    Ok(Table::of_text(names, rows))
}

pub(super) fn indexes(
    cx: &StatementContext,
    source: &Source,
    schema: &InfoSchema,
    name: &ObjectName,
) -> Result<Table, SqlError> {
    let (_, table) = cx.known_table(schema, name)?;
    let stats = source.node.statistics.table_stats(table.id);
    let rows = key_parts(&table)
        .into_iter()
        .map(|part| {
            let mut row = vec![text(table.name.as_str()), Datum::Int(i64::from(!part.unique))];
            let is_handle = part.primary && (table.pk_is_handle || table.is_common_handle);
            let words = [is_handle, part.global].map(|is| text(if is { "YES" } else { "NO" }));
            row.extend(part.values(&stats).into_iter().chain(words));
            row
        })
        .collect();
    let (t, i) = (text_type, FieldType::int);
    let mut shown = Table::new(
        &[
            ("Table", t()),
            ("Non_unique", i()),
            ("Key_name", t()),
            ("Seq_in_index", i()),
            ("Column_name", t()),
            ("Collation", t()),
            ("Cardinality", i()),
            ("Sub_part", i()),
            ("Packed", t()),
            ("Null", t()),
            ("Index_type", t()),
            ("Comment", t()),
            ("Index_comment", t()),
            ("Visible", t()),
            ("Expression", t()),
            // TiDB's columns, behind those of MySQL.
            ("Clustered", t()),
            ("Global", t()),
        ],
        rows,
    );
    shown.like_column = 2;
    Ok(shown)
}
