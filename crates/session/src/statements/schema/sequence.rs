//! CREATE, ALTER and DROP SEQUENCE.

use tidewater_catalog::{JobKind, TableSetting};
use tidewater_ddl::define::build_sequence;
use tidewater_parser::ast::{DropSequence, ObjectName, SequenceDefinition, Temporary};
use tidewater_types::{ErrorCode, SqlError};

use super::Plans;
use crate::error::from_ddl;
use crate::privileges::Rights;
use crate::result::OkResult;
use crate::session::Session;

impl Session {
    pub(crate) async fn create_sequence(
        &mut self,
        create: &SequenceDefinition,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let database = self.writable_database(&self.env.db.schema(), create.name.schema.as_deref())?;
        self.check_right(&database, &create.name.name, Rights::CREATE, "CREATE")?;
        let mut table = build_sequence(&database, create, None).map_err(from_ddl)?;
        self.number_table(&mut table, Temporary::No).await?;
        let made = self
            .run_job(JobKind::CreateTable { table: Box::new(table.clone()) }, &database, Some(&table), sql)
            .await;
        self.forgiving(made, create.conditional.then_some(ErrorCode::TableExistsError))
    }

    pub(crate) async fn alter_sequence(
        &mut self,
        alter: &SequenceDefinition,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let altered = self.change_sequence(&alter.name, Some(alter), sql).await;
        self.forgiving(altered, alter.conditional.then_some(ErrorCode::UnknownSequence))
    }

    pub(crate) async fn drop_sequence(
        &mut self,
        drop: &DropSequence,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        for name in &drop.names {
            let dropped = self.change_sequence(name, None, sql).await;
            self.forgiving(dropped, drop.if_exists.then_some(ErrorCode::UnknownSequence))?;
        }
        Ok(self.env.ok())
    }

    /// Without a definition the sequence is dropped.
    async fn change_sequence(
        &mut self,
        name: &ObjectName,
        definition: Option<&SequenceDefinition>,
        sql: &str,
    ) -> Result<(), SqlError> {
        let (right, verb) =
            if definition.is_some() { (Rights::ALTER, "ALTER") } else { (Rights::DROP, "DROP") };
        let mut plans = Plans::default();
        loop {
            let schema = self.env.db.schema();
            let database = self.writable_database(&schema, name.schema.as_deref())?;
            self.check_right(&database, &name.name, right, verb)?;
            let unknown = || {
                SqlError::with(
                    ErrorCode::UnknownSequence,
                    &[&format!("{}.{}", database.name, name.name.as_str())],
                )
            };
            let old = schema.table(database.name.lower(), &name.name).ok_or_else(unknown)?;
            if old.sequence.is_none() {
                return Err(SqlError::with(
                    ErrorCode::WrongObject,
                    &[&database.name, &old.name, &"SEQUENCE"],
                ));
            }
            let new = definition
                .map(|definition| build_sequence(&database, definition, Some(old)))
                .transpose()
                .map_err(from_ddl)?;
            let kind = new.map_or(JobKind::DropTable, |new| JobKind::ChangeSetting {
                setting: TableSetting::Sequence(new.sequence),
            });
            match self.run_planned_job(kind, &database, Some(old), Some(old.update_ts), sql).await {
                Err(error) if plans.again(&error) => {}
                outcome => return outcome,
            }
        }
    }

    /// IF \[NOT] EXISTS makes a note of this error.
    fn forgiving(
        &mut self,
        outcome: Result<(), SqlError>,
        forgiven: Option<ErrorCode>,
    ) -> Result<OkResult, SqlError> {
        match outcome {
            Err(error) if forgiven.is_some_and(|code| code.number() == error.code) => {
                self.env.statement.warnings.push_note(error.code, error.message)
            }
            outcome => outcome?,
        }
        Ok(self.env.ok())
    }
}
