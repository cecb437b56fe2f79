//! CREATE VIEW and ALTER VIEW.

use tidewater_catalog::{InfoSchema, JobKind, TableInfo, ViewInfo};
use tidewater_codec::TableId;
use tidewater_parser::{ParserOptions, ast, parse_one};
use tidewater_types::{ErrorCode, SqlError, SqlMode};

use super::Plans;
use super::view_text::{Definition, check_name, check_variables, define};
use crate::error::{no_such_table, sql_error, wrong_object};
use crate::privileges::Rights;
use crate::result::OkResult;
use crate::session::Session;

impl Session {
    pub(crate) async fn create_view(
        &mut self,
        create: &ast::CreateView,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let mut plans = Plans::default();
        loop {
            match self.create_view_once(create, sql).await {
                Err(error) if plans.again(&error) => {}
                result => return result,
            }
        }
    }

    async fn create_view_once(&mut self, create: &ast::CreateView, sql: &str) -> Result<OkResult, SqlError> {
        let schema = self.env.db.schema();
        let database = self.writable_database(&schema, create.name.schema.as_deref())?;
        self.check_right(&database, &create.name.name, Rights::CREATE_VIEW, "CREATE VIEW")?;
        let old = schema.table(database.name.lower(), &create.name.name);
        if create.or_replace || create.alter {
            self.check_right(&database, &create.name.name, Rights::DROP, "DROP")?;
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
        let mut context = self.env.statement(&self.transaction, Vec::new());
        let planned = self.plan_statement(&statement, &context).or_else(|_| {
            // Grouping is checked under the SQL mode of the session that reads the view. The mode is tried first, since
            // only with it does HAVING see the columns that the keys determine.
            context.eval.sql_mode.remove(SqlMode::ONLY_FULL_GROUP_BY);
            self.plan_statement(&statement, &context)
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
        if !create.columns.is_empty() && create.columns.len() != planned.fields.len() {
            return Err(sql_error(
                ErrorCode::ViewWrongList,
                "In definition of view, derived table or common table expression, SELECT list and column names list \
                 have different column counts",
            ));
        }
        let home = self.env.current_db.as_deref().unwrap_or(database.name.as_str());
        let Definition { select, columns } = define(&create.query, &planned.fields, &create.columns, home)?;
        let mut view = TableInfo::new(TableId(self.new_id().await?), create.name.name.as_str());
        let collation = self.env.vars.hot.collation_connection;
        view.charset = collation.charset().name().to_owned();
        view.collation = collation.name().to_owned();
        for (name, field) in columns.iter().zip(planned.fields.iter()) {
            view.add_column(name.as_str(), field.field_type.clone());
        }
        // Any account may load a dump that names another definer, but it does not get that one's privileges.
        let definer = self.chosen_definer(create.definer.as_ref()).or_else(|denied| {
            self.env
                .statement
                .warnings
                .push_note(denied.code, format!("{}; the definer is the current user", denied.message));
            self.chosen_definer(None)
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
            check_option: create
                .check_option
                .as_deref()
                .map_or(0, |kind| if kind == "LOCAL" { 2 } else { 1 }),
            columns: view.columns.iter().map(|column| column.name.clone()).collect(),
        });
        if create.check_option.is_some() && !has_updatable_table(&schema, &view) {
            return Err(SqlError::with(ErrorCode::ViewNonupdCheck, &[&database.name, &view.name]));
        }
        let kind = JobKind::CreateView { view: Box::new(view.clone()), replaces };
        self.run_job(kind, &database, Some(&view), sql).await?;
        Ok(self.env.ok())
    }
}

/// Whether a stored table is reached through updatable views alone. Planning has shown that they form no cycle.
fn has_updatable_table(schema: &InfoSchema, table: &TableInfo) -> bool {
    let Some(view) = &table.view else { return table.is_base_table() };
    let parsed = parse_one(&view.select, &ParserOptions::default()).map(|parsed| parsed.statement);
    let mut is_found = false;
    if let Ok(ast::Statement::Query(query)) = parsed
        && tidewater_planner::is_updatable(table)
    {
        query.visit_tables(&mut |name, _| {
            let below = name.schema.as_ref().and_then(|database| schema.table(database, &name.name));
            is_found = is_found
                || below.is_some_and(|below| tidewater_types::deeper(|| has_updatable_table(schema, below)));
        });
    }
    is_found
}
