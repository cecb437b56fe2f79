//! MYSQL_INCOMPATIBILITIES: the parts of existing objects that MySQL cannot represent.

use tidewater_accounts::Rights;
use tidewater_portable::{Incompatibility, check_database, check_program, check_table};

use super::programs::{is_visible, shows_body};
use super::views::visible_definition;
use super::{Row, Source, text};
use crate::Columns;
use crate::table::columns;

pub(super) const COLUMNS: Columns =
    columns! { OBJECT_SCHEMA OBJECT_NAME: Text(64), OBJECT_TYPE EFFECT: Text(16), REASON: Long };

/// Lists only objects whose definitions the reader may see.
pub(super) fn rows(source: &Source) -> Vec<Row> {
    let (schema, privileges, mut rows) = (&source.schema, &source.privileges, Vec::new());
    for database in schema.databases() {
        let (home, lower) = (database.name.as_str(), database.name.lower());
        // The binary log omits the system databases.
        if matches!(lower, "mysql" | "sys")
            || !privileges.sees_database(lower)
            || !source.filter.admits_text("OBJECT_SCHEMA", home)
        {
            continue;
        }
        let mut add = |name: &str, kind: &str, found: Vec<Incompatibility>| {
            for Incompatibility { effect, reason, .. } in found {
                rows.push(vec![text(home), text(name), text(kind), text(effect.to_string()), text(reason)]);
            }
        };
        add(home, "DATABASE", check_database(database));
        for table in schema.tables(lower).filter(|table| !table.is_virtual()) {
            let rights = privileges.on_table(lower, table.name.lower());
            let (kind, is_shown) = match (table.is_view(), table.sequence.is_some()) {
                (true, _) => ("VIEW", visible_definition(source, database, table).is_some()),
                (_, true) => ("SEQUENCE", rights.intersects(Rights::TABLE)),
                _ => ("TABLE", rights.intersects(Rights::TABLE)),
            };
            if is_shown {
                add(table.name.as_str(), kind, check_table(schema, home, table));
            }
            for trigger in table.triggers.iter().filter(|_| rights.contains(Rights::TRIGGER)) {
                add(trigger.name.as_str(), "TRIGGER", check_program(trigger));
            }
        }
        for program in schema.programs(lower) {
            if is_visible(source, lower, program)
                && (program.schedule.is_some() || shows_body(source, program))
            {
                add(program.name.as_str(), &program.kind.to_string(), check_program(program));
            }
        }
    }
    rows
}
