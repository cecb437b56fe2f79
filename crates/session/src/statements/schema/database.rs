//! CREATE, ALTER and DROP DATABASE.

use tidewater_catalog::{CiName, DbInfo, JobKind, named_policy};
use tidewater_codec::DbId;
use tidewater_ddl::define::{check_same_charset, resolve_charset};
use tidewater_ddl::foreign_keys;
use tidewater_parser::ast::{self, DatabaseOption};
use tidewater_types::{Collation, ErrorCode, ErrorDefinition, SqlError};

use super::Plans;
use crate::error::{from_ddl, sql_error};
use crate::infoschema::is_virtual_database;
use crate::privileges::Rights;
use crate::result::OkResult;
use crate::session::Session;

const NO_SUCH_DATABASE: ErrorDefinition = ErrorDefinition::new(3503, b"42Y07", "Database '%s' doesn't exist");

impl Session {
    pub(crate) async fn create_database(
        &mut self,
        create: &ast::CreateDatabase,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let mut plans = Plans::default();
        loop {
            match self.create_database_once(create, sql).await {
                Err(error) if plans.again_if(create.if_not_exists, &error) => {}
                result => return result,
            }
        }
    }

    async fn create_database_once(
        &mut self,
        create: &ast::CreateDatabase,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        self.env.privileges().check_database(&create.name.lower(), Rights::CREATE)?;
        if create.name.chars().count() > 64 {
            return Err(sql_error(
                ErrorCode::TooLongIdent,
                format!("Identifier name '{}' is too long", create.name.as_str()),
            ));
        }
        if create.name.is_empty() || create.name.ends_with(' ') {
            return Err(sql_error(
                ErrorCode::WrongDbName,
                format!("Incorrect database name '{}'", create.name.as_str()),
            ));
        }
        let schema = self.env.db.schema();
        if schema.database(&create.name).is_some() {
            let message = format!("Can't create database '{}'; database exists", create.name.as_str());
            if create.if_not_exists {
                self.env.statement.warnings.push_note(ErrorCode::DbCreateExists.number(), message);
                let mut ok = self.env.ok();
                ok.affected_rows = 1;
                return Ok(ok);
            }
            return Err(sql_error(ErrorCode::DbCreateExists, message));
        }
        let default = Collation::from_name(self.env.vars.by_name("collation_server")).unwrap_or_default();
        let collation = options_collation(&self.with_collation_named(&create.options), default)?;
        let mut database = DbInfo::new(DbId(self.new_id().await?), create.name.as_str());
        database.charset = collation.charset().name().to_owned();
        database.collation = collation.name().to_owned();
        database.placement_policy = options_policy(&create.options).flatten();
        self.check_policies(database.placement_policy.iter())?;
        self.run_job(JobKind::CreateDatabase { database: database.clone() }, &database, None, sql).await?;
        let mut ok = self.env.ok();
        ok.affected_rows = 1;
        Ok(ok)
    }

    pub(crate) async fn alter_database(
        &mut self,
        alter: &ast::AlterDatabase,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let mut plans = Plans::default();
        loop {
            match self.alter_database_once(alter, sql).await {
                Err(error) if plans.again(&error) => {}
                result => return result,
            }
        }
    }

    async fn alter_database_once(
        &mut self,
        alter: &ast::AlterDatabase,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let schema = self.env.db.schema();
        if let Some(name) = alter.name.as_deref().filter(|name| schema.database(name).is_none()) {
            return Err(NO_SUCH_DATABASE.with(&[&name]));
        }
        let database = self.writable_database(&schema, alter.name.as_deref())?;
        self.env.privileges().check_database(database.name.lower(), Rights::ALTER)?;
        let options = self.with_collation_named(&alter.options);
        let collation = options_collation(&options, database.default_collation())?;
        if let Some(policy) = options_policy(&options).filter(|policy| *policy != database.placement_policy) {
            self.check_policies(policy.iter())?;
            self.run_job(JobKind::PlaceDatabase { policy }, &database, None, sql).await?;
        }
        let kind = JobKind::AlterDatabase {
            charset: collation.charset().name().to_owned(),
            collation: collation.name().to_owned(),
        };
        self.run_job(kind, &database, None, sql).await?;
        let mut ok = self.env.ok();
        ok.affected_rows = 1;
        Ok(ok)
    }

    pub(crate) async fn drop_database(
        &mut self,
        drop: &ast::DropDatabase,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let mut plans = Plans::default();
        loop {
            match self.drop_database_once(drop, sql).await {
                Err(error) if plans.again_if(drop.if_exists, &error) => {}
                result => return result,
            }
        }
    }

    async fn drop_database_once(
        &mut self,
        drop: &ast::DropDatabase,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        self.env.privileges().check_database(&drop.name.lower(), Rights::DROP)?;
        let schema = self.env.db.schema();
        if is_virtual_database(&drop.name) {
            return Err(self.env.privileges().database_denied(&drop.name));
        }
        let Some(database) = schema.database(&drop.name).cloned() else {
            let message = format!("Can't drop database '{}'; database doesn't exist", drop.name.as_str());
            if drop.if_exists {
                self.env.statement.warnings.push_note(ErrorCode::DbDropExists.number(), message);
                return Ok(self.env.ok());
            }
            return Err(sql_error(ErrorCode::DbDropExists, message));
        };
        for table in schema.tables(database.name.lower()) {
            self.check_not_system(&database, table)?;
        }
        let tables = schema.tables(database.name.lower()).count() as u64;
        if self.env.vars.hot.foreign_key_checks {
            for table in schema.tables(database.name.lower()) {
                foreign_keys::check_drop(&schema, &database, table, |home, _| home.id == database.id)
                    .map_err(from_ddl)?;
            }
        }
        self.run_job(JobKind::DropDatabase, &database, None, sql).await?;
        Box::pin(crate::statements::accounts::forget_routines(self, &[database.name.as_str()])).await?;
        if self.env.current_db.as_deref().is_some_and(|current| database.name.matches(current)) {
            self.env.current_db = None;
            self.env.process.update(|info| info.db = None);
        }
        let mut ok = self.env.ok();
        ok.affected_rows = tables;
        Ok(ok)
    }
}

/// What options say of the placement policy, if anything.
fn options_policy(options: &[DatabaseOption]) -> Option<Option<CiName>> {
    options.iter().rev().find_map(|option| match option {
        DatabaseOption::PlacementPolicy(name) => Some(named_policy(name)),
        _ => None,
    })
}

fn options_collation(options: &[DatabaseOption], default: Collation) -> Result<Collation, SqlError> {
    let charsets = options.iter().filter_map(|option| match option {
        DatabaseOption::Charset(name) => Some(name.as_str()),
        _ => None,
    });
    check_same_charset(charsets).map_err(from_ddl)?;
    let mut charset = None;
    let mut collation = None;
    for option in options {
        match option {
            DatabaseOption::Charset(name) => charset = Some(name.as_str()),
            DatabaseOption::Collate(name) => collation = Some(name.as_str()),
            DatabaseOption::Encryption(value) if !matches!(value.as_str(), "y" | "Y" | "n" | "N") => {
                return Err(SqlError::with(
                    ErrorCode::WrongPartitionValue,
                    &[&"argument (should be Y or N)", value],
                ));
            }
            DatabaseOption::Encryption(_)
            | DatabaseOption::PlacementPolicy(_)
            | DatabaseOption::ReadOnly(_) => {}
        }
    }
    resolve_charset(charset, collation, default).map_err(from_ddl)
}
