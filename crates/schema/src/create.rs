//! CREATE TABLE, also by another table's description or from a query's rows.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::{ColumnInfo, DbInfo, JobKind, SchemaState, TableInfo};
use tidewater_ddl::define::{build_table_like, build_table_with};
use tidewater_ddl::internal::{DefinitionLock, not_transactional};
use tidewater_ddl::{JobOptions, StagedTable, foreign_keys};
use tidewater_parser::ast::{self, ObjectName, Temporary};
use tidewater_statement::error::{from_ddl, sql_error, wrong_object};
use tidewater_statement::{Planned, StatementContext};
use tidewater_types::{ErrorCode, SqlError};

use crate::charsets::with_collations_named;
use crate::check::verify_foreign_key;
use crate::define::Outcome;
use crate::hidden_constraints::publish_foreign_keys;
use crate::host::{Fill, SchemaHost, TableLock, TemporaryChange};
use crate::jobs::{check_undo_is_safe, number_table, run_job, run_job_with, run_undo};
use crate::lookup::{check_right, define_context, parent_tables, writable_database};
use crate::policy::check_policies;
use crate::presplit::split_new_table;
use crate::selected::selected_columns;
use crate::temporary::{
    COPY, add_temporary_table, check_definition, drop_temporary_table, unsupported_on_temporary,
};
use crate::transactional::RUN_OUTSIDE;

pub(crate) async fn create_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    create: &ast::CreateTable,
    sql: &str,
) -> Result<Outcome, SqlError> {
    check_definition(create)?;
    let schema = cx.schema();
    let database = writable_database(cx, &schema, create.name.schema.as_deref())?;
    let is_local = create.scope() == Temporary::Local;
    if let Some(like) = &create.like {
        let home = cx.database_name(like.schema.as_deref())?;
        if database.name.matches(&home) && like.name.eq_ignore_case(&create.name.name) {
            return Err(SqlError::with(ErrorCode::NonuniqTable, &[&like.name.as_str()]));
        }
    }
    let exists = if is_local {
        cx.privileges.check_database(database.name.lower(), Rights::CREATE_TEMPORARY_TABLES)?;
        host.temporary_table(database.name.lower(), &create.name.name).is_some()
    } else {
        check_right(cx, &database, &create.name.name, Rights::CREATE, "CREATE")?;
        // Dumps create `mysql.slow_log` with IF NOT EXISTS, which must not hide the built-in table.
        let old = schema.table(database.name.lower(), &create.name.name);
        old.is_some_and(|old| !old.is_virtual() || (create.if_not_exists && !old.is_view()))
    };
    if exists {
        let message = format!("Table '{}' already exists", create.name.name.as_str());
        if create.if_not_exists {
            cx.warnings.push_note(ErrorCode::TableExistsError.number(), message);
            return Ok(Outcome::default());
        }
        // A fault of the definition comes first: it would still be there after a DROP.
        if create.like.is_none() && create.query.is_none() {
            define_table(cx, &database, create, &[])?;
        }
        return Err(sql_error(ErrorCode::TableExistsError, message));
    }
    if !is_local {
        host.lock_definitions(&[], &parent_tables(&schema, &database, &create.constraints)).await?;
    }
    let create = &*with_collations_named(cx, create);
    let mut model = None;
    let mut table = match &create.like {
        Some(like) => {
            let (home, like) = cx.known_table(&host.schema(), like)?;

            if like.is_view() || like.sequence.is_some() {
                return Err(wrong_object(format!("'{}.{}' is not BASE TABLE", database.name, like.name)));
            }
            if !like.is_virtual() && !like.id.is_of_session() {
                cx.privileges.check_table(&home, like.name.lower(), Rights::SELECT, "SELECT")?;
            }
            if create.temporary && like.partition.is_some() {
                return Err(SqlError::with(ErrorCode::PartitionNoTemporary, &[]));
            }
            let has_replica = schema.columnar_replica(like.id).is_some_and(|replica| !replica.is_automatic);
            if has_replica && !is_local && cx.private_schema.is_some() {
                return Err(not_transactional(
                    "CREATE TABLE ... LIKE a table with a columnar replica",
                    RUN_OUTSIDE,
                ));
            }
            model = Some(like.id);
            build_table_like(&like, &create.name.name)
        }
        None => match &create.query {
            Some(_) => return create_table_as(cx, host, create, &database, sql).await,
            None => define_table(cx, &database, create, &[])?,
        },
    };
    if create.temporary {
        table.ttl = None;
    }
    place_new_table(cx, &mut table, create, &database)?;
    if is_local {
        add_temporary_table(host, &database, table)?;
        return Ok(Outcome::default());
    }
    foreign_keys::check_new_table_with(cx.vars.hot.foreign_key_checks.into(), &schema, &database, &table)
        .map_err(from_ddl)?;
    number_table(cx, &mut table, create.scope()).await?;
    let id = table.id;
    let kind = JobKind::CreateTable { table: Box::new(table.clone()) };
    run_job(cx, host, kind, &database, Some(&table), sql).await?;
    if let Some(model) = model {
        Box::pin(crate::columnar::copy_setting(cx, model, &database, id)).await?;
    }
    split_new_table(cx, host, id).await?;
    Ok(Outcome::default())
}

/// A table that names no placement policy gets that of its database.
fn place_new_table(
    cx: &StatementContext,
    table: &mut TableInfo,
    create: &ast::CreateTable,
    home: &DbInfo,
) -> Result<(), SqlError> {
    let named = create.options.iter().rev().find_map(|option| match option {
        ast::TableOption::PlacementPolicy(name) => Some(name),
        _ => None,
    });
    match named {
        _ if create.temporary && table.placement_policy.is_some() => {
            return Err(unsupported_on_temporary("placement"));
        }
        Some(name) => table.placement_policy = tidewater_catalog::named_policy(name),
        None if create.like.is_some() || create.temporary => {}
        None => table.placement_policy.clone_from(&home.placement_policy),
    }
    check_policies(cx, table.placement_policies())
}

pub(crate) fn define_table(
    cx: &StatementContext,
    database: &DbInfo,
    create: &ast::CreateTable,
    selected: &[ColumnInfo],
) -> Result<TableInfo, SqlError> {
    let mut context = define_context(cx, database);
    let table = build_table_with(&context, create, selected).map_err(from_ddl)?;
    if !table.is_common_handle || cx.vars.by_name("tidb_enable_clustered_index") != "INT_ONLY" {
        return Ok(table);
    }
    context.clustered = false;
    build_table_with(&context, create, selected).map_err(from_ddl)
}

/// CREATE TABLE .. AS SELECT: the columns the query adds, then its rows.
async fn create_table_as(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    create: &ast::CreateTable,
    database: &Arc<DbInfo>,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let Some(query) = &create.query else { return Ok(Outcome::default()) };
    let statement = ast::Statement::Query(query.clone());
    let planned = host.plan(&statement, cx.eval.sql_mode)?;
    let selected = selected_columns(cx, &host.schema(), create, query, &planned.plan.output);
    let mut table = define_table(cx, database, create, &selected)?;
    if create.temporary {
        table.ttl = None;
    }
    // While it is filled, the new table must neither hide nor be hidden by a table that the query can name.
    let is_taken = host.schema().table(database.name.lower(), &create.name.name).is_some();
    let name = if is_taken { COPY } else { create.name.name.as_str() };
    let target = ObjectName { schema: Some(database.name.as_str().into()), name: name.into() };
    if create.scope() == Temporary::Local {
        add_temporary_table(host, database, TableInfo { name: name.into(), ..table.clone() })?;
        let filled = fill_new_table(host, create, query, &planned, &target, Fill::Temporary).await;
        match host.temporary_table(database.name.lower(), name).map(|own| own.id) {
            Some(id) if filled.is_ok() => {
                host.change_temporary(TemporaryChange::Replace(database, &TableInfo { id, ..table }))
            }
            _ => _ = drop_temporary_table(cx, host, &target)?,
        }
        return filled;
    }
    place_new_table(cx, &mut table, create, database)?;
    foreign_keys::check_new_table_with(cx.vars.hot.foreign_key_checks.into(), &cx.schema(), database, &table)
        .map_err(from_ddl)?;
    number_table(cx, &mut table, create.scope()).await?;
    if cx.private_schema.is_some() {
        let kind = JobKind::CreateTable { table: Box::new(table.clone()) };
        run_job(cx, host, kind, database, Some(&table), sql).await?;
        let created = Fill::Staged(database.id, Arc::new(table));
        return fill_new_table(host, create, query, &planned, &target, created).await;
    }
    let _staged = StagedTable::create(&cx.services.ddl, database.id, &table).await.map_err(from_ddl)?;
    let staged = Fill::Staged(database.id, Arc::new(TableInfo { name: name.into(), ..table.clone() }));
    let filled = fill_new_table(host, create, query, &planned, &target, staged).await?;
    Box::pin(publish_staged_table(cx, host, database, &table, sql)).await?;
    Ok(filled)
}

pub(crate) async fn publish_staged_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    table: &TableInfo,
    sql: &str,
) -> Result<(), SqlError> {
    let mut options = JobOptions::default();
    options.is_staged = true;
    let mut created = Box::new(table.clone());
    if !cx.vars.hot.foreign_key_checks || table.foreign_keys.is_empty() {
        let kind = JobKind::CreateTable { table: created };
        return run_job_with(cx, host, kind, database, Some(table), options, sql).await;
    }
    // Until the table is published, other sessions can delete parent rows without seeing these children.
    created.foreign_keys.iter_mut().for_each(|key| key.state = SchemaState::WriteOnly);
    let _lock = DefinitionLock::try_acquire(&cx.services.ddl, table.id).await.map_err(from_ddl)?;
    let kind = JobKind::CreateTable { table: created };
    // A failure drops the table, so no other session may write to it meanwhile.
    let lock = host.lock_table(database.name.lower(), table.name.lower()).await?;
    let result = async {
        run_job_with(cx, host, kind, database, Some(table), options, sql).await?;
        let result = validate_foreign_keys(cx, host, table, sql).await;
        if result.is_err() {
            check_undo_is_safe(host, table).await?;
            run_undo(cx, host, JobKind::DropTable, database, table, sql).await?;
        }
        result
    };
    let result = result.await;
    if lock == TableLock::Acquired {
        host.unlock_table();
    }
    result
}

async fn validate_foreign_keys(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    table: &TableInfo,
    sql: &str,
) -> Result<(), SqlError> {
    let mut ids = Vec::new();
    for key in &table.foreign_keys {
        verify_foreign_key(cx, host, table.id, key).await?;
        ids.push(key.id);
    }
    publish_foreign_keys(cx, host, table.id, &ids, sql).await
}

/// Writes the rows of CREATE TABLE .. AS SELECT.
async fn fill_new_table(
    host: &mut dyn SchemaHost,
    create: &ast::CreateTable,
    query: &ast::Query,
    planned: &Planned,
    target: &ObjectName,
    fill: Fill,
) -> Result<Outcome, SqlError> {
    let insert = ast::Insert {
        hints: Vec::new(),
        replace: create.on_duplicate == ast::LoadConflict::Replace,
        priority: None,
        ignore: create.on_duplicate == ast::LoadConflict::Ignore,
        table: target.clone(),
        partitions: Vec::new(),
        columns: Some(planned.plan.output.iter().map(|field| ast::ColumnName::bare(&*field.name)).collect()),
        source: ast::InsertSource::Query(Box::new(query.clone())),
        row_alias: None,
        on_duplicate: Vec::new(),
    };

    let renamed =
        |error: SqlError| SqlError { message: error.message.replace(COPY, &create.name.name), ..error };
    host.fill(&ast::Statement::Insert(Box::new(insert)), fill).await.map_err(renamed)
}
