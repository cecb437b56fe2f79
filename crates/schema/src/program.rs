//! CREATE, ALTER and DROP of procedures, functions, triggers and events.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::{
    DbInfo, Definer, InfoSchema, JobKind, ProgramInfo, ProgramKind, ProgramParameter, TableInfo,
};
use tidewater_ddl::define::build_field_type;
use tidewater_ddl::no_such_program;
use tidewater_parser::ast::{self, ProgramDefinition, ProgramOption, ProgramVariable};
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_ddl, unknown_database, unsupported};
use tidewater_sysvars::SessionVariables;
use tidewater_types::{Charset, Collation, ErrorCode, ErrorDefinition, FieldType, SqlError};

use crate::host::SchemaHost;
use crate::jobs::{new_id, run_planned_job};
use crate::lookup::{SYSTEM_DATABASE, base_table, check_right, writable_database};
use crate::schedule::{apply_to_schedule, keeps_past_event};

const ALTERED_INTO_THE_PAST: ErrorDefinition = ErrorDefinition::new(
    1589,
    b"HY000",
    "Event execution time is in the past and ON COMPLETION NOT PRESERVE is set. The event was not changed. Specify a \
     time in the future.",
);
const TRIGGER_ON_OTHER_TABLE: ErrorDefinition = ErrorDefinition::new(
    4100,
    b"HY000",
    "Trigger '%s'.'%s' already exists on a different table. The 'IF NOT EXISTS' clause is only supported for triggers \
     associated with the same table.",
);

pub(crate) fn kind_of(kind: ast::ProgramKind) -> ProgramKind {
    match kind {
        ast::ProgramKind::Procedure => ProgramKind::Procedure,
        ast::ProgramKind::Function => ProgramKind::Function,
        ast::ProgramKind::Trigger => ProgramKind::Trigger,
        ast::ProgramKind::Event => ProgramKind::Event,
    }
}

fn exists(program: &ProgramInfo) -> SqlError {
    match program.kind {
        ProgramKind::Trigger => SqlError::with(ErrorCode::TrgAlreadyExists, &[]),
        ProgramKind::Event => SqlError::with(ErrorCode::EventAlreadyExists, &[&program.name]),
        kind => SqlError::with(ErrorCode::SpAlreadyExists, &[&kind, &program.name]),
    }
}

/// A program, and the table of a trigger.
pub(crate) fn find<'s>(
    schema: &'s InfoSchema,
    database: &str,
    kind: ProgramKind,
    name: &str,
) -> (Option<&'s Arc<TableInfo>>, Option<&'s Arc<ProgramInfo>>) {
    if kind == ProgramKind::Trigger {
        schema.trigger(database, name).unzip()
    } else {
        (None, schema.stored_program(database, kind, name))
    }
}

pub(crate) async fn create_program(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    create: &ProgramDefinition,
    sql: &str,
) -> Result<(), SqlError> {
    let (schema, kind) = (cx.schema(), kind_of(create.kind));
    let database = writable_database(cx, &schema, create.name.schema.as_deref())?;
    let table = create
        .firing
        .as_ref()
        .map(|firing| trigger_table(cx, host, &schema, &database, &firing.table))
        .transpose()?;
    if table.is_none() {
        cx.privileges.check_database(
            database.name.lower(),
            if kind == ProgramKind::Event { Rights::EVENT } else { Rights::CREATE_ROUTINE },
        )?;
    }
    let (old_table, old) = find(&schema, database.name.lower(), kind, &create.name.name);
    match old {
        Some(old)
            if create.if_not_exists
                && old_table.map(|table| table.id) != table.as_ref().map(|table| table.id) =>
        {
            return Err(TRIGGER_ON_OTHER_TABLE.with(&[&database.name, &old.name]));
        }
        Some(old) if create.if_not_exists => return note(cx, exists(old)),
        Some(old) if create.or_replace && old_table == table.as_ref() => {
            check_program_right(cx, &database, old_table, old)?
        }
        Some(old) => return Err(exists(old)),
        None => {}
    }
    let mut new = signature(cx, create, &database)?;
    new.definer = chosen_definer(cx, host, create.definer.as_ref())?;
    apply_definition(cx, host, &mut new, create).await?;
    new.created = new.altered;
    if !keeps_past_event(cx, &mut new) {
        return note(cx, SqlError::with(ErrorCode::EventCannotCreateInThePast, &[]));
    }
    let place = table
        .as_deref()
        .map(|table| trigger_position(table, &new, &create.options).map(|at| (table, at)))
        .transpose()?;
    change_program(cx, host, &database, place, old, Some(new), sql).await
}

pub(crate) async fn alter_program(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    alter: &ProgramDefinition,
    sql: &str,
) -> Result<(), SqlError> {
    let (schema, kind) = (cx.schema(), kind_of(alter.kind));
    let home = &cx.database_name(alter.name.schema.as_deref())?;
    let old = schema
        .stored_program(home, kind, &alter.name.name)
        .ok_or_else(|| no_such_program(kind, home, &alter.name.name))?;
    let database = writable_database(cx, &schema, alter.name.schema.as_deref())?;
    check_program_right(cx, &database, None, old)?;
    let mut new = ProgramInfo::clone(old);
    // An account must not have its own statements run with the privileges of the last definer.
    if kind == ProgramKind::Event || alter.definer.is_some() {
        new.definer = chosen_definer(cx, host, alter.definer.as_ref())?;
    }
    apply_definition(cx, host, &mut new, alter).await?;
    let reschedules =
        alter.options.iter().any(|option| matches!(option, ProgramOption::At(_) | ProgramOption::Every(..)));
    if reschedules && !keeps_past_event(cx, &mut new) {
        return Err(ALTERED_INTO_THE_PAST.with(&[]));
    }
    if old.invoker && !new.invoker && !cx.privileges.has_defined(&new) {
        cx.privileges.check_definer(&new.definer.user, &new.definer.host)?;
    }
    for option in &alter.options {
        let ProgramOption::RenameTo(to) = option else { continue };
        if !database.name.matches(&cx.database_name(to.schema.as_deref())?) {
            return Err(unsupported("moving an event to another database"));
        }
        if let Some(other) = schema.program(home, kind, &to.name) {
            return Err(exists(other));
        }
        new.name = to.name.as_str().into();
    }
    change_program(cx, host, &database, None, Some(old), Some(new), sql).await
}

pub(crate) async fn drop_program(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    drop: &ast::DropProgram,
    sql: &str,
) -> Result<(), SqlError> {
    let (schema, kind) = (cx.schema(), kind_of(drop.kind));
    let home = cx.database_name(drop.name.schema.as_deref())?;
    let (Some(database), (table, Some(old))) =
        (schema.database(&home), find(&schema, &home, kind, &drop.name.name))
    else {
        let error = match schema.database(&home) {
            None if kind == ProgramKind::Trigger => unknown_database(&home),
            _ => no_such_program(kind, &home, &drop.name.name),
        };
        return if drop.if_exists { note(cx, error) } else { Err(error) };
    };
    check_program_right(cx, database, table, old)?;
    change_program(cx, host, database, table.map(|table| (&**table, 0)), Some(old), None, sql).await
}

/// Drops an event whose schedule has ended, or replaces it by its `disabled` copy.
pub fn end_event<'a>(
    cx: &'a StatementContext,
    host: &'a mut dyn SchemaHost,
    database: &'a DbInfo,
    event: &'a Arc<ProgramInfo>,
    disabled: Option<ProgramInfo>,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        change_program(cx, host, database, None, Some(event), disabled, "/* the event has ended */").await
    })
}

/// Replaces `old` by `new`. `place` is the table of a trigger, and its position there.
async fn change_program(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    place: Option<(&TableInfo, usize)>,
    old: Option<&Arc<ProgramInfo>>,
    mut new: Option<ProgramInfo>,
    sql: &str,
) -> Result<(), SqlError> {
    let (table, position) = place.unzip();
    if let Some(new) = &mut new {
        new.id = new_id(cx).await?;
        // What is stored has to compile.
        host.check_program(new, table)?;
    }
    let dropped = old.filter(|_| new.is_none());
    let old = old.map(|old| (old.kind, old.name.clone(), old.id));
    let kind = JobKind::ChangeProgram { old, new: new.map(Box::new), position: position.unwrap_or(0) };
    run_planned_job(cx, host, kind, database, table, table.map(|table| table.update_ts), sql).await?;
    // Not before the job: a routine that stays keeps its grants.
    if let Some(old) = dropped {
        let path = [database.name.as_str(), old.name.as_str(), &old.kind.to_string()];
        host.forget_routine_grants(&path).await?;
    }
    Ok(())
}

fn note(cx: &StatementContext, error: SqlError) -> Result<(), SqlError> {
    cx.warnings.push_note(error.code, error.message);
    Ok(())
}

fn check_program_right(
    cx: &StatementContext,
    database: &DbInfo,
    table: Option<&Arc<TableInfo>>,
    program: &ProgramInfo,
) -> Result<(), SqlError> {
    match table {
        Some(table) => check_right(cx, database, table.name.lower(), Rights::TRIGGER, "TRIGGER"),
        None if program.kind == ProgramKind::Event => {
            cx.privileges.check_database(database.name.lower(), Rights::EVENT)
        }
        None => cx.privileges.check_routine(database.name.lower(), program, Rights::ALTER_ROUTINE),
    }
}

fn trigger_table(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    schema: &InfoSchema,
    database: &DbInfo,
    name: &ast::ObjectName,
) -> Result<Arc<TableInfo>, SqlError> {
    check_right(cx, database, &name.name, Rights::TRIGGER, "TRIGGER")?;
    if database.name.matches(SYSTEM_DATABASE) {
        return Err(SqlError::with(ErrorCode::NoTriggersOnSystemSchema, &[]));
    }
    if host.temporary_table(database.name.lower(), &name.name).is_some() {
        return Err(SqlError::with(ErrorCode::TrgOnViewOrTempTable, &[&name.name.0]));
    }
    base_table(schema, database, name)
}

pub(crate) fn chosen_definer(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    named: Option<&ast::UserName>,
) -> Result<Definer, SqlError> {
    let own = cx.privileges.account.clone().unwrap_or_else(|| ("root".to_owned(), "%".to_owned()));
    let account = named.map_or(own.clone(), |named| (named.user.clone(), named.host.clone()));
    if account != own {
        cx.privileges.check_definer(&account.0, &account.1)?;
    }
    let definer = Definer { user: account.0, host: account.1 };
    if let Err(missing) = host.check_definer(&definer) {
        note(cx, missing)?;
    }
    Ok(definer)
}

/// What CREATE and ALTER have in common.
async fn apply_definition(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    program: &mut ProgramInfo,
    definition: &ProgramDefinition,
) -> Result<(), SqlError> {
    program.altered = cx.services.clock.now_micros();
    if let Some(body) = &definition.body {
        program.body = body.text.clone();
        program.sql_mode = cx.vars.by_name("sql_mode").to_owned();
        program.collation = cx.vars.by_name("collation_connection").to_owned();
    }
    for option in &definition.options {
        match option {
            ProgramOption::Comment(text) => program.comment = text.clone(),
            ProgramOption::Deterministic(is) => program.deterministic = *is,
            ProgramOption::DataAccess(words) => {
                program.data_access = Some(words.clone()).filter(|words| words != "CONTAINS SQL")
            }
            ProgramOption::Invoker(is) => program.invoker = *is,
            ProgramOption::Follows(_) | ProgramOption::Precedes(_) | ProgramOption::RenameTo(_) => {}
            of_schedule => {
                apply_to_schedule(cx, host, program.schedule.get_or_insert_default(), of_schedule).await?
            }
        }
    }
    Ok(())
}

/// Returns the type of a parameter, result or variable. A character set alone has the session's default collation.
pub fn variable_type(
    vars: &SessionVariables,
    name: &str,
    declared: &ast::DataType,
    database: Collation,
) -> Result<FieldType, SqlError> {
    let charset = declared.charset.as_deref().and_then(Charset::from_name);
    let collation =
        charset.filter(|_| !declared.binary).map(|charset| vars.default_collation(charset).name());
    let collation = declared.collation.clone().or(collation.map(str::to_owned));
    build_field_type(name, &ast::DataType { collation, ..declared.clone() }, database).map_err(from_ddl)
}

/// What ALTER cannot change.
fn signature(
    cx: &StatementContext,
    create: &ProgramDefinition,
    database: &DbInfo,
) -> Result<ProgramInfo, SqlError> {
    let collation = database.default_collation();
    let parameter = |name: &str, mode: String, data_type| {
        Ok::<_, SqlError>(ProgramParameter {
            name: name.to_owned(),
            mode,
            field_type: variable_type(&cx.vars, name, data_type, collation)?,
        })
    };
    let mut parameters = Vec::new();
    for (mode, variable) in create.parameters.iter().zip(create.body.iter().flat_map(|body| &body.variables))
    {
        if let ProgramVariable::Declared(name, data_type) = variable {
            parameters.push(parameter(name, format!("{mode:?}").to_uppercase(), data_type)?);
        }
    }
    let firing = create
        .firing
        .as_ref()
        .map(|firing| format!("{} {}", if firing.is_before { "BEFORE" } else { "AFTER" }, firing.event));
    Ok(ProgramInfo {
        kind: kind_of(create.kind),
        name: create.name.name.as_str().into(),
        database_collation: collation.name().to_owned(),
        parameters,
        parameter_text: create.parameter_text.clone(),
        returns: create
            .returns
            .as_ref()
            .map(|data_type| parameter("", String::new(), data_type))
            .transpose()?,
        firing: firing.unwrap_or_default(),
        ..ProgramInfo::default()
    })
}

fn trigger_position(
    table: &TableInfo,
    new: &ProgramInfo,
    options: &[ProgramOption],
) -> Result<usize, SqlError> {
    let (name, offset) = match options {
        [ProgramOption::Precedes(name)] => (name, 0),
        [ProgramOption::Follows(name)] => (name, 1),
        _ => return Ok(table.triggers.len()),
    };
    let mut others = table.triggers.iter().filter(|other| other.name != new.name);
    let position = others.position(|other| other.name.matches(name) && other.firing == new.firing);
    Ok(offset + position.ok_or_else(|| SqlError::with(ErrorCode::ReferencedTrgDoesNotExist, &[&name.0]))?)
}
