//! GRANT and REVOKE: they change the tables of `mysql`, all rows of a statement or none.

mod parts;

use std::collections::BTreeMap;

use tidewater_catalog::ProgramKind;
use tidewater_parser::ast::{self, GrantLevel, ObjectKind, UserName};
use tidewater_types::{ErrorCode, SqlError, SqlMode, Warning, WarningLevel};

use super::users::{quoted, who};
use crate::error::{sql_error, tidb_error};
use crate::infoschema::is_virtual_database;
use crate::privileges::{DYNAMIC, RIGHTS, Rights};
use crate::result::OkResult;
use crate::session::Session;

/// Privileges as a statement names them.
#[derive(Default)]
struct Named {
    rights: Rights,
    /// Those without a column, such as `BACKUP_ADMIN`.
    dynamic: Vec<String>,
    /// Those on single columns, by their names in lower case.
    columns: BTreeMap<String, Rights>,
    /// ALL was said.
    all: bool,
}

/// The object of a statement, with its database filled in.
enum Object {
    Everything,
    Database(String),
    Table(String, String),
    Routine(ProgramKind, String, String),
}

impl Session {
    pub(crate) async fn grant(&mut self, grant: &ast::Grant) -> Result<OkResult, SqlError> {
        let object = self.object(grant.object_kind, &grant.level)?;
        let mut named = named(&grant.privileges, &object)?;
        if let Some(unknown) = named.dynamic.iter().find(|name| !is_dynamic(name)) {
            return Err(tidb_error(3929, unregistered(unknown)));
        }
        self.check_may_grant(&named, &object)?;
        // A dynamic privilege has an option of its own.
        if grant.with_grant_option && (named.dynamic.is_empty() || !named.rights.is_empty()) {
            named.rights |= Rights::GRANT;
        }
        let accounts = self.db.accounts();
        let mut statements = Vec::new();
        for spec in &grant.users {
            let name = self.named_user(&spec.user);
            if accounts.find(&name.user, &name.host).is_none() {
                // MySQL 5.7: GRANT .. IDENTIFIED BY makes the account, unless the mode forbids it.
                let may_make = spec.auth.is_some()
                    && !self.vars.hot.sql_mode.contains(SqlMode::NO_AUTO_CREATE_USER)
                    && self.privileges().has_global(Rights::CREATE_USER);
                if !may_make {
                    return Err(sql_error(
                        ErrorCode::CantCreateUserWithGrant,
                        "You are not allowed to create a user with GRANT",
                    ));
                }
                statements.extend(self.insert_user(&name, spec, &grant.options).await?);
            }
            statements.extend(self.grant_to(&name, &named, grant.with_grant_option, &object)?);
            statements.extend(self.grant_parts(&name, &named, &object)?);
        }
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    pub(crate) async fn revoke(&mut self, revoke: &ast::Revoke) -> Result<OkResult, SqlError> {
        let object = self.object(revoke.object_kind, &revoke.level)?;
        let mut named = named(&revoke.privileges, &object)?;
        self.check_may_grant(&named, &object)?;
        named.dynamic.retain(|name| {
            if !is_dynamic(name) {
                let (level, message) = (WarningLevel::Warning, unregistered(name));
                self.warnings.push(Warning { level, code: 3929, message });
            }
            is_dynamic(name)
        });
        let accounts = self.db.accounts();
        let mut statements = Vec::new();
        for user in &revoke.users {
            let name = self.named_user(user);
            if accounts.find(&name.user, &name.host).is_some() {
                statements.extend(self.revoke_from(&name, &named, &object)?);
                match self.revoke_parts(&name, &named, &object) {
                    Err(error) if revoke.if_exists => self.warnings.push(error.into()),
                    parts => statements.extend(parts?),
                }
            } else if !revoke.ignore_unknown {
                return Err(no_grant(&name));
            }
        }
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    fn object(&self, kind: Option<ObjectKind>, level: &GrantLevel) -> Result<Object, SqlError> {
        let routine = match kind {
            Some(ObjectKind::Function) => Some(ProgramKind::Function),
            Some(ObjectKind::Procedure) => Some(ProgramKind::Procedure),
            Some(ObjectKind::Table) | None => None,
        };
        Ok(match (routine, level) {
            (None, GrantLevel::Global) => Object::Everything,
            (None, GrantLevel::Database(name)) => Object::Database(self.database_name(name.as_deref())?),
            (None, GrantLevel::Table(name)) => {
                Object::Table(self.database_name(name.schema.as_deref())?, name.name.0.clone())
            }
            (Some(kind), GrantLevel::Table(name)) => {
                Object::Routine(kind, self.database_name(name.schema.as_deref())?, name.name.0.clone())
            }
            (Some(_), _) => return Err(SqlError::with(ErrorCode::IllegalGrantForTable, &[])),
        })
    }

    /// Only what one has, with the right to pass it on, can be given or taken.
    fn check_may_grant(&self, named: &Named, object: &Object) -> Result<(), SqlError> {
        let privileges = self.privileges();
        let needed = named.rights | Rights::GRANT;
        match object {
            Object::Everything => {
                if !named.rights.is_empty() || named.dynamic.is_empty() {
                    privileges.check_global(needed, "GRANT OPTION")?;
                }
                if named.dynamic.iter().all(|name| privileges.may_pass_on(name)) {
                    return Ok(());
                }
                Err(SqlError::with(ErrorCode::SpecificAccessDeniedError, &[&"GRANT OPTION"]))
            }
            // What is computed can only be read.
            Object::Database(database)
                if is_virtual_database(database)
                    && !(Rights::SELECT | Rights::GRANT).contains(named.rights) =>
            {
                Err(privileges.database_denied(database))
            }
            Object::Database(database) => privileges.check_database(database, needed),
            Object::Table(database, table) => {
                privileges.check_table(database, &table.to_lowercase(), needed, "GRANT")?;
                named.columns.iter().try_for_each(|(column, rights)| {
                    privileges.check_column([database, table, column], *rights)
                })
            }
            Object::Routine(kind, database, name) => privileges.check_database(
                database,
                needed - privileges.on_routines(&[database, name, &kind.to_string()]),
            ),
        }
    }

    fn grant_to(
        &self,
        name: &UserName,
        named: &Named,
        with_grant_option: bool,
        object: &Object,
    ) -> Result<Vec<String>, SqlError> {
        let columns = columns(named.rights, 'Y');
        Ok(match object {
            Object::Everything => {
                let mut statements = Vec::new();
                if !columns.is_empty() {
                    statements.push(format!("UPDATE mysql.user SET {columns} WHERE {}", who(name)));
                }
                let option = if with_grant_option { 'Y' } else { 'N' };
                statements.extend(named.dynamic.iter().map(|privilege| {
                    format!(
                        "REPLACE INTO mysql.global_grants VALUES ({}, {}, '{privilege}', '{option}')",
                        quoted(&name.user),
                        quoted(&name.host)
                    )
                }));
                statements
            }
            Object::Routine(..) => Vec::new(),
            // USAGE is nothing to note.
            Object::Database(_) if columns.is_empty() => Vec::new(),
            Object::Database(database) => vec![
                format!(
                    "INSERT IGNORE INTO mysql.db (Host, DB, User) VALUES ({}, {}, {})",
                    quoted(&name.host),
                    quoted(database),
                    quoted(&name.user)
                ),
                format!("UPDATE mysql.db SET {columns} WHERE {} AND DB = {}", who(name), quoted(database)),
            ],
            Object::Table(database, table) => {
                let exists = self.db.schema().table(database, table).is_some();
                if !exists && !named.rights.contains(Rights::CREATE) {
                    return Err(crate::error::no_such_table(database, table));
                }
                if named.rights.is_empty() {
                    return Ok(Vec::new());
                }
                let old = self.table_rights(name, database, table);
                vec![self.put_table_rights(name, database, table, old | named.rights)]
            }
        })
    }

    fn revoke_from(&self, name: &UserName, named: &Named, object: &Object) -> Result<Vec<String>, SqlError> {
        let columns = columns(named.rights, 'N');
        let mut statements = Vec::new();
        match object {
            Object::Everything => {
                if !columns.is_empty() {
                    statements.push(format!("UPDATE mysql.user SET {columns} WHERE {}", who(name)));
                }
                // REVOKE ALL PRIVILEGES, GRANT OPTION leaves nothing on any level.
                if named.all && named.rights.contains(Rights::GRANT) {
                    for table in ["db", "tables_priv", "columns_priv", "procs_priv"] {
                        statements.push(format!("DELETE FROM mysql.{table} WHERE {}", who(name)));
                    }
                }
                if named.all {
                    statements.push(format!("DELETE FROM mysql.global_grants WHERE {}", who(name)));
                } else if !named.dynamic.is_empty() {
                    let names: Vec<String> = named.dynamic.iter().map(|name| quoted(name)).collect();
                    statements.push(format!(
                        "DELETE FROM mysql.global_grants WHERE {} AND PRIV IN ({})",
                        who(name),
                        names.join(", ")
                    ));
                }
            }
            Object::Routine(..) => {}
            _ if columns.is_empty() => {}
            Object::Database(database) => {
                let accounts = self.db.accounts();
                let old = accounts.databases.iter().find(|grant| {
                    grant.user == name.user
                        && grant.host == name.host
                        && grant.database.eq_ignore_ascii_case(database)
                });
                let Some(old) = old else { return Err(no_grant(name)) };
                let row = format!("{} AND DB = {}", who(name), quoted(database));
                statements.push(if old.rights.difference(named.rights).is_empty() {
                    format!("DELETE FROM mysql.db WHERE {row}")
                } else {
                    format!("UPDATE mysql.db SET {columns} WHERE {row}")
                });
            }
            Object::Table(database, table) => {
                let left = self.table_rights(name, database, table).difference(named.rights);
                statements.push(if left.is_empty() {
                    format!(
                        "DELETE FROM mysql.tables_priv WHERE {} AND DB = {} AND Table_name = {}",
                        who(name),
                        quoted(database),
                        quoted(table)
                    )
                } else {
                    self.put_table_rights(name, database, table, left)
                });
            }
        }
        Ok(statements)
    }

    fn table_rights(&self, name: &UserName, database: &str, table: &str) -> Rights {
        self.db
            .accounts()
            .tables
            .iter()
            .find(|grant| {
                grant.user == name.user
                    && grant.host.eq_ignore_ascii_case(&name.host)
                    && grant.database.eq_ignore_ascii_case(database)
                    && grant.table.eq_ignore_ascii_case(table)
            })
            .map_or(Rights::empty(), |grant| grant.rights)
    }

    fn put_table_rights(&self, name: &UserName, database: &str, table: &str, rights: Rights) -> String {
        let grantor = match &self.options.account {
            Some((user, host)) => format!("{user}@{host}"),
            None => self.options.user.clone(),
        };
        format!(
            "REPLACE INTO mysql.tables_priv (Host, DB, User, Table_name, Grantor, Table_priv) \
             VALUES ({}, {}, {}, {}, {}, {})",
            quoted(&name.host),
            quoted(database),
            quoted(&name.user),
            quoted(table),
            quoted(&grantor),
            quoted(&words(rights)),
        )
    }
}

/// The privileges of a statement; not all exist on all levels.
fn named(privileges: &[ast::Privilege], object: &Object) -> Result<Named, SqlError> {
    let allowed = match object {
        Object::Everything => Rights::all_but_grant(),
        Object::Database(_) => Rights::DATABASE,
        Object::Table(..) => Rights::TABLE,
        Object::Routine(..) => Rights::ROUTINE,
    };
    let mut named = Named::default();
    for privilege in privileges {
        if !privilege.columns.is_empty() {
            let right = Rights::named(&privilege.name).filter(|right| Rights::COLUMN.contains(*right));
            let right = right.ok_or_else(|| {
                SqlError::with(ErrorCode::WrongUsage, &[&"COLUMN GRANT", &"NON-COLUMN PRIVILEGES"])
            })?;
            let Object::Table(..) = object else {
                return Err(SqlError::with(ErrorCode::IllegalGrantForTable, &[]));
            };
            privilege
                .columns
                .iter()
                .for_each(|column| *named.columns.entry(column.lower()).or_default() |= right);
            continue;
        }
        match privilege.name.as_str() {
            "ALL" | "ALL PRIVILEGES" => {
                named.rights |= allowed;
                named.all = true;
            }
            "USAGE" => {}
            name => match Rights::named(name) {
                Some(right) if (allowed | Rights::GRANT).contains(right) => named.rights |= right,
                Some(_) => return Err(wrong_level(object)),
                None => named.dynamic.push(name.to_owned()),
            },
        }
    }
    if !named.dynamic.is_empty() && !matches!(object, Object::Everything) {
        return Err(tidb_error(
            3619,
            format!("Illegal privilege level specified for {}", named.dynamic.join(",")),
        ));
    }
    Ok(named)
}

fn wrong_level(object: &Object) -> SqlError {
    match object {
        Object::Table(..) | Object::Routine(..) => sql_error(
            ErrorCode::IllegalGrantForTable,
            "Illegal GRANT/REVOKE command; please consult the manual to see which privileges can be used",
        ),
        _ => sql_error(ErrorCode::WrongUsage, "Incorrect usage of DB GRANT and GLOBAL PRIVILEGES"),
    }
}

fn is_dynamic(name: &str) -> bool {
    DYNAMIC.binary_search(&name).is_ok()
}

fn unregistered(name: &str) -> String {
    format!("Dynamic privilege '{name}' is not registered with the server.")
}

/// 1141.
fn no_grant(name: &UserName) -> SqlError {
    sql_error(
        ErrorCode::NonexistingGrant,
        format!("There is no such grant defined for user '{}' on host '{}'", name.user, name.host),
    )
}

/// Assignments to the columns of rights.
fn columns(rights: Rights, value: char) -> String {
    let columns: Vec<String> = RIGHTS
        .iter()
        .filter(|(right, ..)| rights.contains(*right))
        .map(|(.., column)| format!("{column} = '{value}'"))
        .collect();
    columns.join(", ")
}

/// Rights as the grant tables list them.
fn words(rights: Rights) -> String {
    let words: Vec<_> = rights
        .names()
        .into_iter()
        .chain(rights.contains(Rights::GRANT).then_some("GRANT"))
        .map(capitalized)
        .collect();
    words.join(",")
}

/// `CREATE VIEW` as MySQL writes it in a set: `Create View`.
fn capitalized(words: &str) -> String {
    let word = |word: &str| format!("{}{}", &word[..1], word[1..].to_lowercase());
    words.split(' ').map(word).collect::<Vec<_>>().join(" ")
}
