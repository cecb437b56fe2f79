//! The report of incompatibilities, and the checks of settings and tables.

use std::collections::BTreeSet;

use crate::error::{MigrateError, Result};
use crate::inventory::Table;
use crate::server::Server;

#[derive(Default)]
pub(crate) struct Report {
    errors: BTreeSet<String>,
    warnings: BTreeSet<String>,
}

impl Report {
    pub(crate) fn error(&mut self, text: String) {
        self.errors.insert(text);
    }

    pub(crate) fn warn(&mut self, text: String) {
        self.warnings.insert(text);
    }

    /// Prints the findings, and fails if one is an error.
    pub(crate) fn conclude(self) -> Result<()> {
        for (level, findings) in [("warning", &self.warnings), ("error", &self.errors)] {
            findings.iter().for_each(|text| println!("{level}: {}", text.replace(char::is_control, " ")));
        }
        if self.errors.is_empty() { Ok(()) } else { Err(MigrateError::Incompatible(self.errors.len())) }
    }
}

pub(crate) async fn settings(source: &mut Server, target: &mut Server, report: &mut Report) -> Result<()> {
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
    for name in ["sql_mode", "time_zone", "collation_server", "transaction_isolation"] {
        let (theirs, ours) = (variable(source, name).await?, variable(target, name).await?);
        if theirs != ours && (name == "sql_mode" || !theirs.is_empty()) {
            report.warn(format!("{name} is '{theirs}' on the source, but '{ours}' on the target"));
        }
    }
    if variable(target, "log_bin").await? != "ON" {
        report.warn(
            "the target runs without --log-bin, so the source cannot follow it after the switch".to_owned(),
        );
    }
    let grants = source.rows::<1>("SHOW GRANTS").await?.into_flattened().join("\n");
    if !grants.contains("REPLICATION SLAVE") && !grants.contains("ALL PRIVILEGES ON *.*") {
        report.error("the source account needs the REPLICATION SLAVE privilege".to_owned());
    }
    for (privilege, objects) in [("SELECT", "tables"), ("TRIGGER", "triggers"), ("EVENT", "events")] {
        let mut on_databases = grants.lines().filter(|grant| grant.contains(".* TO "));
        if !on_databases.any(|grant| grant.contains(privilege) || grant.contains("ALL PRIVILEGES")) {
            report.warn(format!(
                "the source account lacks {privilege} on whole databases, so {objects} may be left out"
            ));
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
    let [_, value] = server.row(&format!("SHOW GLOBAL VARIABLES LIKE '{name}'")).await?;
    Ok(value)
}
