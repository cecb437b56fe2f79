//! Guards against accidents by refusing UPDATE and DELETE statements that contain no WHERE.

use tidewater_plugin_sdk::{Plugin, Result, Statement, StatementEvent, export_plugin};

#[derive(Default)]
struct RequireWhere;

impl Plugin for RequireWhere {
    fn on_statement(&mut self, _: StatementEvent, statement: &Statement) -> Result {
        let changes_rows = matches!(statement.kind().as_str(), "update" | "delete");
        // The normalized text has no strings or comments that could contain the word.
        if changes_rows && !statement.normalized_text().as_bytes().windows(7).any(|part| part == b" where ") {
            return Err("UPDATE and DELETE need a WHERE clause".into());
        }
        Ok(())
    }
}

export_plugin!(RequireWhere);
