//! GRANT and REVOKE on columns and routines, as statements on the grant tables.

use tidewater_catalog::ProgramKind;
use tidewater_parser::ast::UserName;
use tidewater_types::{ErrorCode, SqlError};

use super::{Named, Object, words};
use crate::privileges::{COLUMNS_PRIV, PROCS_PRIV, PartGrant, PartTable, Rights};
use crate::session::Session;
use crate::statements::users::{quoted, who};

impl Session {
    pub(super) fn grant_parts(
        &self,
        to: &UserName,
        named: &Named,
        object: &Object,
    ) -> Result<Vec<String>, SqlError> {
        let (schema, accounts) = (self.db.schema(), self.db.accounts());
        let add = |table, grants, path: [&str; 3], rights| {
            let new = PartGrant {
                user: to.user.clone(),
                host: to.host.clone(),
                path: path.map(str::to_owned),
                rights,
            };
            let grant = held(grants, to, &path).next().unwrap_or(&new);
            put(table, grant, grant.rights | rights)
        };
        match object {
            Object::Routine(kind, database, name) => {
                schema
                    .program(database, *kind, name)
                    .ok_or_else(|| crate::programs::no_such_program(*kind, database, name))?;
                Ok(vec![add(
                    &PROCS_PRIV,
                    &accounts.routines,
                    [database, name, &kind.to_string()],
                    named.rights,
                )])
            }
            Object::Table(database, table) => named
                .columns
                .iter()
                .map(|(name, rights)| {
                    let column = schema.table(database, table).and_then(|table| table.public_column(name));
                    let column =
                        column.ok_or_else(|| SqlError::with(ErrorCode::BadFieldError, &[name, table]))?;
                    Ok(add(
                        &COLUMNS_PRIV,
                        &accounts.columns,
                        [database, table, column.name.as_str()],
                        *rights,
                    ))
                })
                .collect(),
            Object::Everything | Object::Database(_) => Ok(Vec::new()),
        }
    }

    pub(super) fn revoke_parts(
        &self,
        from: &UserName,
        named: &Named,
        object: &Object,
    ) -> Result<Vec<String>, SqlError> {
        let accounts = self.db.accounts();
        let missing = |code, object: &str| SqlError::with(code, &[&from.user, &from.host, &object]);
        match object {
            Object::Routine(kind, database, name) => {
                let grant = held(&accounts.routines, from, &[database, name, &kind.to_string()]).next();
                let grant = grant.ok_or_else(|| missing(ErrorCode::NonexistingProcGrant, name))?;
                Ok(vec![put(&PROCS_PRIV, grant, grant.rights - named.rights)])
            }
            Object::Table(database, table) => {
                if named
                    .columns
                    .keys()
                    .any(|column| held(&accounts.columns, from, &[database, table, column]).next().is_none())
                {
                    return Err(missing(ErrorCode::NonexistingTableGrant, table));
                }
                // What is taken from a table is taken from its columns.
                let taken = |grant: &PartGrant| {
                    named.rights
                        | named.columns.get(&grant.path[2].to_lowercase()).copied().unwrap_or_default()
                };
                Ok(held(&accounts.columns, from, &[database, table])
                    .map(|grant| put(&COLUMNS_PRIV, grant, grant.rights - taken(grant)))
                    .collect())
            }
            Object::Everything | Object::Database(_) => Ok(Vec::new()),
        }
    }

    /// A later routine of the same name must not inherit the grants of one that was dropped.
    pub(crate) async fn forget_routine(
        &mut self,
        kind: ProgramKind,
        database: &str,
        name: &str,
    ) -> Result<(), SqlError> {
        let (accounts, kind) = (self.db.accounts(), kind.to_string());
        let statements: Vec<_> = accounts
            .routines
            .iter()
            .filter(|grant| grant.is_under(&[database, name, &kind]))
            .map(|grant| put(&PROCS_PRIV, grant, Rights::empty()))
            .collect();
        if statements.is_empty() { Ok(()) } else { self.change_accounts(statements).await }
    }
}

fn held<'g>(grants: &'g [PartGrant], by: &UserName, path: &[&str]) -> impl Iterator<Item = &'g PartGrant> {
    grants.iter().filter(move |grant| {
        grant.user == by.user && grant.host.eq_ignore_ascii_case(&by.host) && grant.is_under(path)
    })
}

/// Leaves these rights in the row of a grant.
fn put(table: &PartTable, grant: &PartGrant, rights: Rights) -> String {
    let path: Vec<_> = table
        .path
        .iter()
        .zip(&grant.path)
        .map(|(column, name)| format!("{column} = {}", quoted(name)))
        .collect();
    let (name, user, host) = (table.name, grant.user.clone(), grant.host.clone());
    if rights.is_empty() {
        return format!(
            "DELETE FROM mysql.{name} WHERE {} AND {}",
            who(&UserName { user, host }),
            path.join(" AND ")
        );
    }
    format!(
        "REPLACE INTO mysql.{name} SET User = {}, Host = {}, {}, {} = '{}'",
        quoted(&user),
        quoted(&host),
        path.join(", "),
        table.rights,
        words(rights)
    )
}
