//! SHOW DATABASES, TABLES, TABLE STATUS, CREATE ...

use tidewater_accounts::Rights;
use tidewater_catalog::internal::{
    MaterializedView, show_create_encrypted_database, show_create_encrypted_table,
};
use tidewater_catalog::{
    InfoSchema, ShowCreateOptions, TableInfo, show_create_database, show_create_table_of, show_create_view,
};
use tidewater_parser::ast::ObjectName;
use tidewater_portable::internal::{relative_query, relative_table};
use tidewater_portable::printable_table;
use tidewater_statement::error::{from_table, from_txn, unknown_database, wrong_object};
use tidewater_statement::{StatementContext, convert_context};
use tidewater_types::{FieldType, SqlError};

use super::{Table, text_type};
use crate::Source;
use crate::cells::{definition_charset, text};
use crate::materialized_views::{is_listed_as_view, type_name};

pub(super) fn databases(source: &Source) -> Table {
    let rows = source
        .schema
        .databases()
        .filter(|database| source.privileges.sees_database(database.name.lower()))
        .map(|database| vec![text(database.name.as_str())])
        .collect();
    Table::of_text(&["Database"], rows)
}

pub(super) fn tables(
    cx: &StatementContext,
    source: &Source,
    schema: Option<&str>,
    full: bool,
) -> Result<Table, SqlError> {
    let database = cx.known_database(&source.schema, schema)?;
    let name = database.name.as_str();
    let rows = source
        .schema
        .tables(name)
        .filter(|table| source.privileges.sees_table(database.name.lower(), table.name.lower()))
        .map(|table| {
            let mut row = vec![text(table.name.as_str())];
            if full {
                row.push(text(type_name(&source.schema, table)));
            }
            row
        })
        .collect();
    let first = format!("Tables_in_{name}");
    let columns: &[&str] = if full { &[&first, "Table_type"] } else { &[&first] };
    Ok(Table::of_text(columns, rows))
}

pub(super) async fn table_status(
    cx: &StatementContext,
    source: &Source,
    schema: Option<&str>,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Table, SqlError> {
    let home = cx.known_database(&source.schema, schema)?;
    let tables = source.schema.tables(home.name.lower()).filter(|table| {
        is_wanted(table.name.as_str()) && source.privileges.sees_table(home.name.lower(), table.name.lower())
    });
    let tables = tables.map(|table| (&home, table)).collect();
    let rows = crate::infoschema::table_rows(source, tables)
        .await?
        .into_iter()
        .map(|row| {
            // Name, Engine, Version .. Checksum, Create_options, Comment: the columns of TABLES from the fifth on.
            let mut out = Vec::with_capacity(18);
            out.push(row[2].clone());
            out.extend(row[4..21].iter().cloned());
            out
        })
        .collect();
    let u = FieldType::uint;
    let t = text_type;
    let d = || FieldType::datetime(0);
    Ok(Table::new(
        &[
            ("Name", t()),
            ("Engine", t()),
            ("Version", u()),
            ("Row_format", t()),
            ("Rows", u()),
            ("Avg_row_length", u()),
            ("Data_length", u()),
            ("Max_data_length", u()),
            ("Index_length", u()),
            ("Data_free", u()),
            ("Auto_increment", u()),
            ("Create_time", d()),
            ("Update_time", d()),
            ("Check_time", d()),
            ("Collation", t()),
            ("Checksum", u()),
            ("Create_options", t()),
            ("Comment", t()),
        ],
        rows,
    ))
}

pub(super) async fn create_table(
    cx: &StatementContext,
    schema: &InfoSchema,
    name: &ObjectName,
) -> Result<Table, SqlError> {
    let home = cx.database_name(name.schema.as_deref())?;
    let privileges = &cx.privileges;
    let is_own = schema.table(&home, &name.name).is_some_and(|table| table.id.is_of_session());
    // The definition names every column, so privileges on some columns are not enough.
    if !is_own && !privileges.on_table(&home, &name.name).intersects(Rights::TABLE) {
        privileges.check_table(&home, &name.name, Rights::SELECT, "SHOW")?;
    }
    let (database, table) = cx.known_table(schema, name)?;
    if is_listed_as_view(schema, &table) {
        return create_view(cx, name);
    }
    if table.sequence.is_some() {
        return create_continued_sequence(cx, &table).await;
    }
    let is_numbered = table.auto_increment_column().is_some() && !table.id.is_temporary();
    let numbered = schema.database(&database).filter(|_| is_numbered).map(|home| (home.id, table.clone()));
    let next = cx.services.auto_ids.next_values(numbered.as_slice()).await.map_err(from_table)?;
    let next = next.get(&table.id).copied().unwrap_or(0);
    let options = ShowCreateOptions { next_auto_increment: next, ..options_of(cx) };
    let context = convert_context(&cx.eval);
    let table = shown_table(cx, schema, &database, &table);
    let show =
        if cx.services.variables.is_encrypted() { show_create_encrypted_table } else { show_create_table_of };
    Ok(Table::of_text(
        &["Table", "Create Table"],
        vec![vec![text(table.name.as_str()), text(show(&database, &table, options, &context))]],
    ))
}

fn is_current(cx: &StatementContext, database: &str) -> bool {
    cx.current_db.as_deref().is_some_and(|current| current.to_lowercase() == database.to_lowercase())
}

fn shown_table(cx: &StatementContext, schema: &InfoSchema, database: &str, table: &TableInfo) -> TableInfo {
    match is_current(cx, database) {
        true => printable_table(schema, database, &relative_table(database, table)),
        false => printable_table(schema, database, table),
    }
}

/// `SHOW CREATE TABLE` is what dumps use, so it states the position of a sequence as it does that of AUTO_INCREMENT.
async fn create_continued_sequence(cx: &StatementContext, table: &TableInfo) -> Result<Table, SqlError> {
    let mut sql = tidewater_catalog::show_create_sequence(table).unwrap_or_default();
    if let Some(info) = &table.sequence {
        let next = cx.services.sequences.get(table.id, info).unreserved().await;
        let next = match next.map_err(|error| from_txn(&error))? {
            next if info.cycle && next > info.max => info.min,
            next if info.cycle && next < info.min => info.max,
            next => next.clamp(info.min, info.max),
        };
        if next != info.start {
            sql += &format!(" /*T! RESTART WITH {next} */");
        }
    }
    Ok(Table::of_text(&["Sequence", "Create Sequence"], vec![vec![text(table.name.as_str()), text(sql)]]))
}

fn options_of(cx: &StatementContext) -> ShowCreateOptions {
    let ansi_quotes = cx.vars.hot.sql_mode.contains(tidewater_types::SqlMode::ANSI_QUOTES);
    ShowCreateOptions { ansi_quotes, ..ShowCreateOptions::default() }
}

pub(super) fn create_sequence(cx: &StatementContext, name: &ObjectName) -> Result<Table, SqlError> {
    let (database, table) = cx.known_table(&cx.schema(), name)?;
    let sql = tidewater_catalog::show_create_sequence(&table)
        .ok_or_else(|| wrong_object(format!("'{database}.{}' is not SEQUENCE", table.name)))?;
    Ok(Table::of_text(&["Sequence", "Create Sequence"], vec![vec![text(table.name.as_str()), text(sql)]]))
}

pub(super) fn create_view(cx: &StatementContext, name: &ObjectName) -> Result<Table, SqlError> {
    let (home, privileges) = (cx.database_name(name.schema.as_deref())?, &cx.privileges);
    privileges.check_table(&home, &name.name, Rights::SELECT, "SELECT")?;
    let schema = cx.schema();
    let (database, table) = cx.known_table(&schema, name)?;
    if !is_listed_as_view(&schema, &table) {
        return Err(wrong_object(format!("'{database}.{}' is not VIEW", table.name)));
    }
    privileges.check_table(&home, &name.name, Rights::SHOW_VIEW, "SHOW VIEW")?;
    let table = shown_table(cx, &schema, &database, &table);
    let statement = match schema.materialized_view(table.id) {
        Some(view) if is_current(cx, &database) => {
            let mut view = MaterializedView::clone(view);
            view.select = relative_query(&database, &view.select);
            tidewater_schema::internal::create_text(&table, &view)?
        }
        Some(view) => tidewater_schema::internal::create_text(&table, view)?,
        None => show_create_view(&table, options_of(cx)),
    };
    Ok(Table::of_text(
        &["View", "Create View", "character_set_client", "collation_connection"],
        vec![vec![
            text(table.name.as_str()),
            text(statement),
            text(definition_charset(&table)),
            text(table.default_collation().name()),
        ]],
    ))
}

pub(super) fn create_database(source: &Source, name: &str, if_not_exists: bool) -> Result<Table, SqlError> {
    let database = source.schema.database(name).ok_or_else(|| unknown_database(name))?;
    let sql = match source.node.services.variables.is_encrypted() && !database.is_virtual {
        true => show_create_encrypted_database(database, if_not_exists),
        false => show_create_database(database, if_not_exists),
    };
    Ok(Table::of_text(&["Database", "Create Database"], vec![vec![text(database.name.as_str()), text(sql)]]))
}
