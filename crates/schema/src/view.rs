//! CREATE VIEW and ALTER VIEW.

use tidewater_accounts::Rights;
use tidewater_catalog::{InfoSchema, JobKind, TableInfo, ViewInfo};
use tidewater_codec::TableId;
use tidewater_ddl::user_table;
use tidewater_expr::EvalContext;
use tidewater_parser::ast;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_planner::internal::{has_outer_join, view_output};
use tidewater_statement::StatementContext;
use tidewater_statement::error::{no_such_table, sql_error, wrong_object};
use tidewater_types::{ErrorCode, SqlError, SqlMode};

use crate::define::Outcome;
use crate::host::SchemaHost;
use crate::jobs::{new_id, run_job};
use crate::lookup::{check_right, writable_database};
use crate::program::chosen_definer;
use crate::selected::declared_type;
use crate::view_text::{Definition, check_name, check_variables, view_definition};

pub(crate) async fn create_view(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    create: &ast::CreateView,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let schema = cx.schema();
    let database = writable_database(cx, &schema, create.name.schema.as_deref())?;
    check_right(cx, &database, &create.name.name, Rights::CREATE_VIEW, "CREATE VIEW")?;
    let old = user_table(&schema, database.name.lower(), &create.name.name);
    if create.or_replace || create.alter {
        check_right(cx, &database, &create.name.name, Rights::DROP, "DROP")?;
    }
    let replaces = match old {
        Some(old) if !old.is_view() && (create.or_replace || create.alter) => {
            return Err(wrong_object(format!("'{}.{}' is not VIEW", database.name, old.name)));
        }
        Some(old) if create.or_replace || create.alter => Some(old.id),
        Some(old) => {
            return Err(sql_error(
                ErrorCode::TableExistsError,
                format!("Table '{}.{}' already exists", database.name, old.name),
            ));
        }
        None if create.alter => return Err(no_such_table(database.name.as_str(), &create.name.name)),
        None => None,
    };
    check_name(&create.name.name, ErrorCode::WrongTableName)?;
    if create.query.into.is_some() {
        return Err(SqlError::with(ErrorCode::ViewSelectClause, &[&"INTO"]));
    }
    check_variables(&create.query)?;
    let statement = ast::Statement::Query(create.query.clone());
    let planned = host.plan(&statement, cx.eval.sql_mode).or_else(|_| {
        // Grouping is checked under the SQL mode of the session that reads the view. The mode is tried first, since
        // only with it does HAVING see the columns that the keys determine.
        let mut mode = cx.eval.sql_mode;
        mode.remove(SqlMode::ONLY_FULL_GROUP_BY);
        host.plan(&statement, mode)
    })?;
    if let Some(table) = planned.tables().find(|table| table.id.is_of_session()) {
        return Err(SqlError::with(ErrorCode::ViewSelectTmptable, &[&table.name]));
    }
    let is_itself = |read: &tidewater_planner::AccessedTable| {
        database.name.matches(&read.database) && create.name.name.eq_ignore_case(&read.table)
    };
    if planned.plan.tables.iter().any(is_itself) {
        return Err(no_such_table(database.name.as_str(), &create.name.name));
    }
    if !create.columns.is_empty() && create.columns.len() != planned.plan.output.len() {
        return Err(sql_error(
            ErrorCode::ViewWrongList,
            "In definition of view, derived table or common table expression, SELECT list and column names list \
             have different column counts",
        ));
    }
    let home = cx.current_db.as_deref().unwrap_or(database.name.as_str());
    let collation = cx.vars.hot.collation_connection;
    let (fields, marks_strings) =
        (&planned.plan.output, collation.charset() == tidewater_types::Charset::Utf8mb4);
    let Definition { select, columns } =
        view_definition(&planned.schema, &create.query, fields, &create.columns, home, marks_strings)?;
    let mut view = TableInfo::new(TableId(new_id(cx).await?), create.name.name.as_str());
    view.charset = collation.charset().name().to_owned();
    view.collation = collation.name().to_owned();
    for (name, field) in columns.iter().zip(planned.plan.output.iter()) {
        view.add_column(name.as_str(), declared_type(&create.query, field, field.field_type.clone()));
    }
    // Any account may load a dump that names another definer, but it does not get that one's privileges.
    let definer = chosen_definer(cx, host, create.definer.as_ref()).or_else(|denied| {
        cx.warnings.push_note(denied.code, format!("{}; the definer is the current user", denied.message));
        chosen_definer(cx, host, None)
    })?;
    view.view = Some(ViewInfo {
        algorithm: match create.algorithm.as_deref() {
            Some("MERGE") => 1,
            Some("TEMPTABLE") => 2,
            _ => 0,
        },
        definer,
        security: u8::from(create.invoker),
        select,
        check_option: create.check_option.as_deref().map_or(0, |kind| if kind == "LOCAL" { 2 } else { 1 }),
        columns: view.columns.iter().map(|column| column.name.clone()).collect(),
    });
    if create.check_option.is_some() && !has_updatable_table(&schema, &view, |_| true) {
        return Err(SqlError::with(ErrorCode::ViewNonupdCheck, &[&database.name, &view.name]));
    }
    let kind = JobKind::CreateView { view: Box::new(view.clone()), replaces };
    run_job(cx, host, kind, &database, Some(&view), sql).await?;
    Ok(Outcome::default())
}

/// Whether a view is valid and statements can write through it.
pub fn is_writable_view(schema: &InfoSchema, database: &str, view: &TableInfo, reader: &EvalContext) -> bool {
    !view.is_virtual()
        && view_output(schema, database, view, reader).is_ok()
        && has_updatable_table(schema, view, has_only_inner_joins)
}

fn has_only_inner_joins(mut query: &ast::Query) -> bool {
    while let ast::QueryBody::Query(inner) = &query.body {
        query = inner;
    }
    query.as_select().is_none_or(|select| !select.from.iter().any(has_outer_join))
}

/// Whether a stored table is reached through updatable views that `accepts`. Binding has shown that they form no cycle.
fn has_updatable_table(schema: &InfoSchema, table: &TableInfo, accepts: fn(&ast::Query) -> bool) -> bool {
    let Some(view) = &table.view else { return table.is_base_table() };
    let parsed = parse_one(&view.select, &ParserOptions::default()).map(|parsed| parsed.statement);
    let mut is_found = false;
    if let Ok(ast::Statement::Query(query)) = parsed
        && tidewater_planner::is_updatable(table)
        && accepts(&query)
    {
        query.visit_tables(&mut |name, _| {
            let below = name.schema.as_ref().and_then(|database| schema.table(database, &name.name));
            is_found = is_found
                || below.is_some_and(|below| {
                    tidewater_types::deeper(|| has_updatable_table(schema, below, accepts))
                });
        });
    }
    is_found
}
