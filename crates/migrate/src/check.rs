//! The report of incompatibilities and differences, and the checks of the source.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use tidewater_accounts::Rights;

use crate::accounts::rights::{self, Object, Right};
use crate::error::{MigrateError, Result};
use crate::inventory::{Inventory, Table};
use crate::options::Scope;
use crate::server::{Server, identifier, literal};
use crate::tokens::{self, Kind};

#[derive(Default)]
pub(crate) struct Report {
    errors: BTreeSet<String>,
    /// These prevent the switch, but not the copy. Each has the subject by which `--accept` names it.
    differences: BTreeMap<String, String>,
    warnings: BTreeSet<String>,
    /// A warning is printed once, although several steps find it.
    printed: BTreeSet<String>,
    /// The values of `--accept`, and whether each has been needed.
    accepted: Vec<(String, Cell<bool>)>,
}

impl Report {
    pub(crate) fn new(accepted: Vec<String>) -> Self {
        Self {
            accepted: accepted.into_iter().map(|name| (name, Cell::new(false))).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn error(&mut self, text: String) {
        self.errors.insert(text);
    }

    pub(crate) fn warn(&mut self, text: String) {
        self.warnings.insert(text);
    }

    pub(crate) fn differ(&mut self, subject: &str, text: String) {
        if self.accepts(subject) {
            self.warn(format!("{text} (accepted)"));
        } else {
            self.differences.insert(text, subject.to_owned());
        }
    }

    pub(crate) fn accepts(&self, subject: &str) -> bool {
        let found = self.accepted.iter().find(|(name, _)| name == subject);
        found.inspect(|(_, is_used)| is_used.set(true)).is_some()
    }

    /// Prints the findings before the copy, and fails if one is an error. Returns the number of differences.
    pub(crate) fn conclude(&mut self) -> Result<usize> {
        let differences = std::mem::take(&mut self.differences);
        self.warnings.extend(differences.keys().map(|text| format!("{text} (this prevents the switch)")));
        match self.print() {
            0 => Ok(differences.len()),
            count => Err(MigrateError::Incompatible(count)),
        }
    }

    /// Prints the findings of a comparison, and returns the number of errors and differences.
    pub(crate) fn conclude_comparison(&mut self) -> usize {
        let differences = std::mem::take(&mut self.differences);
        let subjects: BTreeSet<String> = differences.values().cloned().collect();
        self.errors.extend(differences.into_keys());
        let unused = self.accepted.iter().filter(|(_, is_used)| !is_used.get());
        self.warnings
            .extend(unused.map(|(name, _)| format!("--accept {} matches no difference", shell_word(name))));
        let count = self.print();
        if !subjects.is_empty() {
            let options = subjects.iter().map(|subject| format!("--accept {}", shell_word(subject)));
            let options = options.take(10).collect::<Vec<_>>().join(" ").replace(char::is_control, " ");
            println!("A difference that is intended can be allowed by name: {options}");
        }
        count
    }

    fn print(&mut self) -> usize {
        let (mut warnings, errors) = (std::mem::take(&mut self.warnings), std::mem::take(&mut self.errors));
        warnings.retain(|text| self.printed.insert(text.clone()));
        for (level, findings) in [("warning", &warnings), ("error", &errors)] {
            findings.iter().for_each(|text| println!("{level}: {}", text.replace(char::is_control, " ")));
        }
        errors.len()
    }
}

/// Quotes a name for a command line that the user may paste.
pub(crate) fn shell_word(text: &str) -> String {
    match text.chars().all(|character| character.is_alphanumeric() || "_.@%-".contains(character)) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', "'\\''")),
    }
}

/// Checks that the source can be replicated.
pub(crate) async fn binary_log(source: &mut Server, report: &mut Report) -> Result<()> {
    for (name, required) in [("log_bin", "ON"), ("binlog_format", "ROW")] {
        let value = variable(source, name).await?;
        if value != required {
            report.error(format!("the source has {name} = {value}, but it must be {required}"));
        }
    }
    if variable(source, "binlog_row_value_options").await? == "PARTIAL_JSON"
        && variable(source, "binlog_row_image").await? != "FULL"
    {
        report
            .error("with binlog_row_value_options = PARTIAL_JSON, binlog_row_image must be FULL".to_owned());
    }
    if !own_rights(source).await?.granted.iter().any(|right| right.name == "REPLICATION SLAVE") {
        report.error("the source account needs the REPLICATION SLAVE privilege".to_owned());
    }
    Ok(())
}

/// A server hides objects without an error, so a comparison proves nothing about what the account cannot see.
pub(crate) async fn visibility(
    source: &mut Server,
    scope: &Scope,
    databases: &[String],
    report: &mut Report,
) -> Result<()> {
    let rights = own_rights(source).await?;
    if scope.databases.is_empty() && !rights.lists_all_databases() {
        let text = "the source account lacks SHOW DATABASES, so whole databases may be left out; grant it, or name \
                    the databases with --databases";
        report.differ("privileges", text.to_owned());
    }
    let holds = |name: &str, database: &str| rights.holds(name, database);
    let sees_all_routines = rights.granted.iter().any(|right| match &right.object {
        Object::Server => ["SELECT", "SHOW_ROUTINE"].contains(&right.name.as_str()),
        Object::Named { database, name, .. } => {
            right.name == "SELECT" && database == "mysql" && name == "proc"
        }
        _ => source.connection.is_mariadb() && right.name == "SELECT" && right.covers("mysql"),
    });
    for database in databases {
        let sees_routines =
            sees_all_routines || holds("EXECUTE", database) || holds("ALTER ROUTINE", database);
        for (privilege, objects, is_held) in [
            ("SELECT", "tables", holds("SELECT", database)),
            ("TRIGGER", "triggers", holds("TRIGGER", database)),
            ("EVENT", "events", holds("EVENT", database)),
            ("a global SELECT", "routines", sees_routines),
        ] {
            if !is_held {
                let name = identifier(database);
                let text =
                    format!("the source account lacks {privilege}, so {objects} of {name} may be left out");
                report.differ("privileges", text);
            }
        }
    }
    Ok(())
}

async fn own_rights(server: &mut Server) -> Result<OwnRights> {
    Ok(OwnRights::parse(&server.rows::<1>("SHOW GRANTS").await?.into_flattened()))
}

/// The rights of a session, including those of its active roles.
struct OwnRights {
    granted: Vec<Right>,
    /// MySQL's partial revokes, which take a global privilege away in one database.
    revoked: Vec<Right>,
}

impl OwnRights {
    fn parse(lines: &[String]) -> Self {
        let (mut granted, mut revoked) = (Vec::new(), Vec::new());
        let rights_of = |line: &str| rights::parse(line).map(|(_, rights)| rights).unwrap_or_default();
        for line in lines {
            match line.strip_prefix("REVOKE ").and_then(|rest| rest.rsplit_once(".* FROM ")) {
                Some((what, account)) => revoked.extend(rights_of(&format!("GRANT {what}.* TO {account}"))),
                None => granted.extend(rights_of(line)),
            }
        }
        Self { granted, revoked }
    }

    fn holds(&self, name: &str, database: &str) -> bool {
        let applies = |right: &Right| right.name == name && right.covers(database);
        self.granted.iter().any(applies) && !self.revoked.iter().any(applies)
    }

    /// Without `SHOW DATABASES`, a server lists only the databases in which the account has a privilege. A global one
    /// counts if it can also be granted on a database, so `SELECT` does and `RELOAD` does not.
    fn lists_all_databases(&self) -> bool {
        let revealing = (Rights::DATABASE | Rights::SHOW_DATABASES).names();
        self.granted.iter().any(|right| {
            right.object == Object::Server
                && revealing.contains(&right.name.as_str())
                && !self.revoked.iter().any(|revoked| revoked.name == right.name)
        })
    }
}

/// Finds names that differ only in case. They are two objects on the source, but one on the target.
pub(crate) async fn names(
    source: &mut Server,
    scope: &Scope,
    inventory: &Inventory,
    report: &mut Report,
) -> Result<()> {
    let mut seen = BTreeMap::new();
    for definition in &inventory.definitions {
        let (kind, name) = (definition.kind.replace("VIEW", "TABLE"), &definition.name);
        if let Some(other) = seen.insert((kind, name.to_lowercase()), name) {
            report.error(format!(
                "{other} and {name} differ only in case, which the target ignores; rename one of them"
            ));
        }
    }
    if !source.has_case_sensitive_names {
        return Ok(());
    }
    let mut warn = |left_out: &str, moved: &str| {
        report.warn(format!("{left_out} is not moved; on the target, this name means {moved}"));
    };
    for (database, name) in &scope.excluded {
        let name = crate::server::qualified(database, name);
        let twin = seen.get(&("TABLE".to_owned(), name.to_lowercase()));
        twin.into_iter().for_each(|moved| warn(&name, moved));
    }
    let mut twins = Vec::new();
    for [name] in source.rows("SHOW DATABASES").await? {
        let twin = inventory.databases.iter().find(|moved| moved.to_lowercase() == name.to_lowercase());
        if let Some(moved) = twin.filter(|_| !inventory.databases.contains(&name)) {
            warn(&format!("database {}", identifier(&name)), &identifier(moved));
            twins.push(name);
        }
    }
    for definition in inventory.definitions.iter().filter(|_| !twins.is_empty()) {
        for pair in tokens::split(definition.sql.as_bytes()).windows(2) {
            if pair[0].kind != Kind::Text && pair[1].is(".") && twins.contains(&pair[0].text()) {
                let (name, twin) = (&definition.name, identifier(&pair[0].text()));
                report.differ(
                    &definition.subject,
                    format!("{name} uses {twin}, which is another database on the target"),
                );
            }
        }
    }
    Ok(())
}

pub(crate) fn tables(tables: &[Table], report: &mut Report) {
    let names: BTreeSet<_> = tables.iter().map(|table| &table.name).collect();
    for Table { name, parents, key, is_transactional, .. } in tables {
        if key.is_none() {
            report.warn(format!(
                "table {name} has no primary key, so its updates and deletes may replicate slowly"
            ));
        }
        if !is_transactional {
            report.warn(format!(
                "table {name} is not transactional, so writes to it wait during copy and comparison"
            ));
        }
        for parent in parents.iter().filter(|parent| !names.contains(parent)) {
            report.error(format!("table {name} has a foreign key to {parent}, which is not migrated"));
        }
    }
}

/// Returns an empty string if the server has no such global variable.
pub(crate) async fn variable(server: &mut Server, name: &str) -> Result<String> {
    let [_, value] = server.row(&format!("SHOW GLOBAL VARIABLES LIKE {}", literal(name))).await?;
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expectations are what MySQL 8.4.2 shows to such accounts.
    #[test]
    fn a_partial_revoke_hides_a_database() {
        let grant = "GRANT SELECT, RELOAD ON *.* TO `a`@`%`".to_owned();
        assert!(OwnRights::parse(std::slice::from_ref(&grant)).lists_all_databases());
        let rights = OwnRights::parse(&[grant, "REVOKE SELECT ON `hidden`.* FROM `a`@`%`".to_owned()]);
        assert!(!rights.lists_all_databases());
        assert!(rights.holds("SELECT", "shop") && !rights.holds("SELECT", "hidden"));
    }
}
