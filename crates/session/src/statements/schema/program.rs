//! CREATE, ALTER and DROP of procedures, functions, triggers and events.

use std::sync::Arc;

use tidewater_catalog::{
    DbInfo, Definer, InfoSchema, JobKind, ProgramInfo, ProgramKind, ProgramParameter, TableInfo,
};
use tidewater_ddl::define::build_field_type;
use tidewater_parser::ast::{self, ProgramDefinition, ProgramOption, ProgramVariable, Statement};
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

use super::{Plans, SYSTEM_DATABASE};
use crate::error::{from_ddl, unsupported};
use crate::privileges::Rights;
use crate::programs::{no_such_program, row_column};
use crate::result::OkResult;
use crate::session::Session;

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

fn kind_of(kind: ast::ProgramKind) -> ProgramKind {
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
fn find<'s>(
    schema: &'s InfoSchema,
    database: &str,
    kind: ProgramKind,
    name: &str,
) -> (Option<&'s Arc<TableInfo>>, Option<&'s Arc<ProgramInfo>>) {
    if kind == ProgramKind::Trigger {
        schema.trigger(database, name).unzip()
    } else {
        (None, schema.program(database, kind, name))
    }
}

impl Session {
    pub(crate) async fn define_program(
        &mut self,
        statement: &Statement,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        if let Statement::CreateProgram(program) | Statement::AlterProgram(program) = statement {
            crate::restrictions::programs::check(self, program)?;
        }
        let mut plans = Plans::default();
        loop {
            let result = match statement {
                Statement::CreateProgram(create) => self.create_program(create, sql).await,
                Statement::AlterProgram(alter) => self.alter_program(alter, sql).await,
                Statement::DropProgram(drop) => self.drop_program(drop, sql).await,
                _ => Err(unsupported("this statement about a stored program")),
            };
            if !result.as_ref().is_err_and(|error| plans.again(error)) {
                return result.map(|()| self.env.ok());
            }
        }
    }

    async fn create_program(&mut self, create: &ProgramDefinition, sql: &str) -> Result<(), SqlError> {
        let (schema, kind) = (self.env.db.schema(), kind_of(create.kind));
        let database = self.writable_database(&schema, create.name.schema.as_deref())?;
        let table = create
            .firing
            .as_ref()
            .map(|firing| self.trigger_table(&schema, &database, &firing.table))
            .transpose()?;
        if table.is_none() {
            self.env.privileges().check_database(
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
            Some(old) if create.if_not_exists => return self.note(exists(old)),
            Some(old) if create.or_replace && old_table == table.as_ref() => {
                self.check_program_right(&database, old_table, old)?
            }
            Some(old) => return Err(exists(old)),
            None => {}
        }
        let mut new = signature(create, &database)?;
        new.definer = self.chosen_definer(create.definer.as_ref())?;
        self.apply_definition(&mut new, create).await?;
        new.created = new.altered;
        if !self.keeps_past_event(&mut new) {
            return self.note(SqlError::with(ErrorCode::EventCannotCreateInThePast, &[]));
        }
        let place = table
            .as_deref()
            .map(|table| trigger_position(table, &new, &create.options).map(|at| (table, at)))
            .transpose()?;
        self.change_program(&database, place, old, Some(new), sql).await
    }

    async fn alter_program(&mut self, alter: &ProgramDefinition, sql: &str) -> Result<(), SqlError> {
        let (schema, kind) = (self.env.db.schema(), kind_of(alter.kind));
        let home = &self.env.names().database_name(alter.name.schema.as_deref())?;
        let old = schema
            .program(home, kind, &alter.name.name)
            .ok_or_else(|| no_such_program(kind, home, &alter.name.name))?;
        let database = self.writable_database(&schema, alter.name.schema.as_deref())?;
        self.check_program_right(&database, None, old)?;
        let mut new = ProgramInfo::clone(old);
        // An account must not have its own statements run with the privileges of the last definer.
        if kind == ProgramKind::Event || alter.definer.is_some() {
            new.definer = self.chosen_definer(alter.definer.as_ref())?;
        }
        self.apply_definition(&mut new, alter).await?;
        let reschedules = alter
            .options
            .iter()
            .any(|option| matches!(option, ProgramOption::At(_) | ProgramOption::Every(..)));
        if reschedules && !self.keeps_past_event(&mut new) {
            return Err(ALTERED_INTO_THE_PAST.with(&[]));
        }
        if old.invoker && !new.invoker && !self.env.privileges().has_defined(&new) {
            self.env.names().require_admin("SUPER or SET_USER_ID or SET_ANY_DEFINER")?;
        }
        for option in &alter.options {
            let ProgramOption::RenameTo(to) = option else { continue };
            if !database.name.matches(&self.env.names().database_name(to.schema.as_deref())?) {
                return Err(unsupported("moving an event to another database"));
            }
            if let Some(other) = schema.program(home, kind, &to.name) {
                return Err(exists(other));
            }
            new.name = to.name.as_str().into();
        }
        self.change_program(&database, None, Some(old), Some(new), sql).await
    }

    async fn drop_program(&mut self, drop: &ast::DropProgram, sql: &str) -> Result<(), SqlError> {
        let (schema, kind) = (self.env.db.schema(), kind_of(drop.kind));
        let home = self.env.names().database_name(drop.name.schema.as_deref())?;
        let (Some(database), (table, Some(old))) =
            (schema.database(&home), find(&schema, &home, kind, &drop.name.name))
        else {
            let error = match schema.database(&home) {
                None if kind == ProgramKind::Trigger => crate::error::unknown_database(&home),
                _ => no_such_program(kind, &home, &drop.name.name),
            };
            return if drop.if_exists { self.note(error) } else { Err(error) };
        };
        self.check_program_right(database, table, old)?;
        self.change_program(database, table.map(|table| (&**table, 0)), Some(old), None, sql).await
    }

    /// Replaces `old` by `new`. `place` is the table of a trigger, and its position there.
    pub(crate) async fn change_program(
        &mut self,
        database: &DbInfo,
        place: Option<(&TableInfo, usize)>,
        old: Option<&Arc<ProgramInfo>>,
        mut new: Option<ProgramInfo>,
        sql: &str,
    ) -> Result<(), SqlError> {
        let (table, position) = place.unzip();
        if let Some(new) = &mut new {
            new.id = self.new_id().await?;
            // What is stored has to compile.
            let compiled = self.programs.compile(&Arc::new(new.clone()))?;
            if let Some(table) = table {
                compiled
                    .body
                    .variables
                    .iter()
                    .try_for_each(|variable| row_column(table, variable).map(drop))?;
            }
        }
        if let (Some(old), None) = (old, &new) {
            let path = [database.name.as_str(), old.name.as_str(), &old.kind.to_string()];
            Box::pin(crate::statements::accounts::forget_routines(self, &path)).await?;
        }
        let old = old.map(|old| (old.kind, old.name.clone(), old.id));
        let kind = JobKind::ChangeProgram { old, new: new.map(Box::new), position: position.unwrap_or(0) };
        self.run_planned_job(kind, database, table, table.map(|table| table.update_ts), sql).await
    }

    fn note(&self, error: SqlError) -> Result<(), SqlError> {
        self.env.statement.warnings.push_note(error.code, error.message);
        Ok(())
    }

    fn check_program_right(
        &self,
        database: &DbInfo,
        table: Option<&Arc<TableInfo>>,
        program: &ProgramInfo,
    ) -> Result<(), SqlError> {
        match table {
            Some(table) => self.check_right(database, table.name.lower(), Rights::TRIGGER, "TRIGGER"),
            None if program.kind == ProgramKind::Event => {
                self.env.privileges().check_database(database.name.lower(), Rights::EVENT)
            }
            None => {
                self.env.privileges().check_routine(database.name.lower(), program, Rights::ALTER_ROUTINE)
            }
        }
    }

    fn trigger_table(
        &self,
        schema: &InfoSchema,
        database: &DbInfo,
        name: &ast::ObjectName,
    ) -> Result<Arc<TableInfo>, SqlError> {
        self.check_right(database, &name.name, Rights::TRIGGER, "TRIGGER")?;
        if database.name.matches(SYSTEM_DATABASE) {
            return Err(SqlError::with(ErrorCode::NoTriggersOnSystemSchema, &[]));
        }
        if self.transaction.temporary.find(database.name.lower(), &name.name).is_some() {
            return Err(SqlError::with(ErrorCode::TrgOnViewOrTempTable, &[&name.name.0]));
        }
        self.base_table(schema, database, name)
    }

    pub(super) fn chosen_definer(&self, named: Option<&ast::UserName>) -> Result<Definer, SqlError> {
        let own = self.env.options.account.clone().unwrap_or_else(|| ("root".to_owned(), "%".to_owned()));
        let (user, host) = named.map_or(own.clone(), |named| (named.user.clone(), named.host.clone()));
        if (&user, &host) != (&own.0, &own.1) {
            self.env.names().require_admin("SUPER or SET_USER_ID or SET_ANY_DEFINER")?;
        }
        let definer = Definer { user, host };
        if let Err(missing) = self.env.definer_account(&definer) {
            self.note(missing)?;
        }
        Ok(definer)
    }

    /// What CREATE and ALTER have in common.
    async fn apply_definition(
        &mut self,
        program: &mut ProgramInfo,
        definition: &ProgramDefinition,
    ) -> Result<(), SqlError> {
        program.altered = self.env.db.options.clock.now_micros();
        if let Some(body) = &definition.body {
            program.body = body.text.clone();
            program.sql_mode = self.env.vars.by_name("sql_mode").to_owned();
            program.collation = self.env.vars.by_name("collation_connection").to_owned();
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
                    self.apply_to_schedule(program.schedule.get_or_insert_default(), of_schedule).await?
                }
            }
        }
        Ok(())
    }
}

/// What ALTER cannot change.
fn signature(create: &ProgramDefinition, database: &DbInfo) -> Result<ProgramInfo, SqlError> {
    let collation = database.default_collation();
    let parameter = |name: &str, mode: String, data_type| {
        Ok::<_, SqlError>(ProgramParameter {
            name: name.to_owned(),
            mode,
            field_type: build_field_type(name, data_type, collation).map_err(from_ddl)?,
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
