//! Copies of definitions that print correctly for MySQL.

use tidewater_catalog::{CiName, ForeignKeyInfo, InfoSchema, ProgramInfo, TableInfo};
use tidewater_ddl::internal::{catalog_text, column_expression_text};
use tidewater_types::SqlMode;

use crate::names::respell;
use crate::view_query;

/// Returns a table or view of `database` with expressions in MySQL's syntax, and with the names of other objects
/// spelled as `schema` stores them.
pub fn printable_table(schema: &InfoSchema, database: &str, table: &TableInfo) -> TableInfo {
    let mut table = table.clone();
    let collation = table.default_collation();
    if let Some(view) = &mut table.view {
        view_query::make_printable(schema, database, collation, view);
    }
    for column in &mut table.columns {
        if column.is_generated() {
            column.generated_expr = column_expression_text(&column.generated_expr);
        }
        if column.default_is_expr && column.default_sequence.is_none() {
            column.default_value = column.default_value.as_deref().map(column_expression_text);
        }
    }
    for check in &mut table.checks {
        check.expr = catalog_text(&check.expr);
    }
    table.foreign_keys =
        table.foreign_keys.iter().map(|key| printable_foreign_key(schema, &table, key)).collect();
    table
}

/// Returns a foreign key of `table` whose database, table and column names are spelled as their definitions spell them.
pub fn printable_foreign_key(schema: &InfoSchema, table: &TableInfo, key: &ForeignKeyInfo) -> ForeignKeyInfo {
    let respell_columns = |names: &mut [CiName], owner: &TableInfo| {
        for name in names {
            if let Some(column) = owner.column(name.lower()) {
                name.clone_from(&column.name);
            }
        }
    };
    let mut key = key.clone();
    respell_columns(&mut key.columns, table);
    if let Some(parent) = schema.table(key.ref_schema.lower(), key.ref_table.lower()) {
        key.ref_table = parent.name.clone();
        respell_columns(&mut key.ref_columns, parent);
    }
    if let Some(home) = schema.database(key.ref_schema.lower()) {
        key.ref_schema = home.name.clone();
    }
    key
}

/// Returns a stored program of `database` whose body spells databases and tables as `schema` stores them, and aliases
/// as they are declared. The rest of the text is unchanged.
pub fn printable_program(schema: &InfoSchema, database: &str, program: &ProgramInfo) -> ProgramInfo {
    ProgramInfo { body: respell(schema, database, &program.body, sql_mode_of(program)), ..program.clone() }
}

pub(crate) fn sql_mode_of(program: &ProgramInfo) -> SqlMode {
    program.sql_mode.parse().unwrap_or(SqlMode::DEFAULT)
}
