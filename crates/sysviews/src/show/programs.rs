//! SHOW of stored programs. The lists are those of `information_schema` under other headings.

use tidewater_accounts::Rights;
use tidewater_catalog::{ProgramInfo, ProgramKind};
use tidewater_ddl::no_such_program;
use tidewater_parser::ast::ObjectName;
use tidewater_portable::printable_program;
use tidewater_statement::StatementContext;
use tidewater_statement::error::no_such_table;
use tidewater_types::{FieldType, SqlError};

use super::Table;
use crate::Source;
use crate::cells::{optional, text};
use crate::infoschema::programs::{collations, is_visible, shows_body, time};

type Headings = &'static [(&'static str, &'static str)];

const ROUTINES: Headings = &[
    ("Db", "routine_schema"),
    ("Name", "routine_name"),
    ("Type", "routine_type"),
    ("Definer", "definer"),
    ("Modified", "last_altered"),
    ("Created", "created"),
    ("Security_type", "security_type"),
    ("Comment", "routine_comment"),
];

const TRIGGERS: Headings = &[
    ("Trigger", "trigger_name"),
    ("Event", "event_manipulation"),
    ("Table", "event_object_table"),
    ("Statement", "action_statement"),
    ("Timing", "action_timing"),
    ("Created", "created"),
    ("sql_mode", "sql_mode"),
    ("Definer", "definer"),
];

const EVENTS: Headings = &[
    ("Db", "event_schema"),
    ("Name", "event_name"),
    ("Definer", "definer"),
    ("Time zone", "time_zone"),
    ("Type", "event_type"),
    ("Execute at", "execute_at"),
    ("Interval value", "interval_value"),
    ("Interval field", "interval_field"),
    ("Starts", "starts"),
    ("Ends", "ends"),
    ("Status", "status"),
    ("Originator", "originator"),
];

const COLLATIONS: Headings = &[
    ("character_set_client", "character_set_client"),
    ("collation_connection", "collation_connection"),
    ("Database Collation", "database_collation"),
];

/// Routines of all databases; triggers or events of one.
pub(super) async fn list(
    cx: &StatementContext,
    source: &Source,
    kind: ProgramKind,
    database: Option<&str>,
) -> Result<Table, SqlError> {
    if kind == ProgramKind::Event {
        let name = cx.database_name(database)?;
        if !name.eq_ignore_ascii_case("information_schema") {
            cx.privileges.check_database(&name.to_lowercase(), Rights::EVENT)?;
        }
    }
    let home = || cx.known_database(&source.schema, database).map(|home| home.name.to_string());
    let (name, headings, like_column, (key, wanted)) = match kind {
        ProgramKind::Trigger => ("triggers", TRIGGERS, 2, ("trigger_schema", home()?)),
        ProgramKind::Event => ("events", EVENTS, 1, ("event_schema", home()?)),
        ProgramKind::Procedure | ProgramKind::Function => {
            ("routines", ROUTINES, 1, ("routine_type", kind.to_string()))
        }
    };
    let table = source
        .schema
        .table("information_schema", name)
        .ok_or_else(|| no_such_table("information_schema", name))?;
    let mut rows = source.read_all(name).await?;
    rows.retain(|row| table.column(key).is_some_and(|key| row[key.offset] == text(&wanted)));
    let shown: Vec<_> = headings
        .iter()
        .chain(COLLATIONS)
        .filter_map(|(heading, name)| Some((*heading, table.column(name)?)))
        .collect();
    Ok(Table {
        columns: shown
            .iter()
            .map(|(heading, column)| ((*heading).to_owned(), column.field_type.clone()))
            .collect(),
        rows: rows
            .iter()
            .map(|row| shown.iter().map(|(_, column)| row[column.offset].clone()).collect())
            .collect(),
        like_column,
    })
}

pub(super) fn create(
    cx: &StatementContext,
    source: &Source,
    kind: ProgramKind,
    name: &ObjectName,
) -> Result<Table, SqlError> {
    let database = cx.database_name(name.schema.as_deref())?;
    let missing = || no_such_program(kind, &database, &name.name);
    let definition = |program: &ProgramInfo, table: &str| {
        printable_program(&source.schema, &database, program).create_statement(table)
    };
    let (program, heading, statement) = if kind == ProgramKind::Trigger {
        let (table, trigger) = source.schema.trigger(&database, &name.name).ok_or_else(missing)?;
        source.privileges.check_table(&database, table.name.lower(), Rights::TRIGGER, "TRIGGER")?;
        (trigger, "SQL Original Statement".to_owned(), Some(definition(trigger, table.name.as_str())))
    } else {
        let program = source
            .schema
            .program(&database, kind, &name.name)
            .filter(|program| is_visible(source, &database, program))
            .ok_or_else(missing)?;
        let is_shown = kind == ProgramKind::Event || shows_body(source, program);
        (program, format!("Create {kind:?}"), is_shown.then(|| definition(program, "")))
    };
    let first = format!("{kind:?}");
    let mut cells =
        vec![(first.as_str(), text(program.name.as_str())), ("sql_mode", text(&program.sql_mode))];
    cells.extend(program.schedule.as_ref().map(|schedule| ("time_zone", text(&schedule.time_zone))));
    cells.push((&heading, optional(statement)));
    cells.extend(COLLATIONS.iter().map(|(heading, _)| *heading).zip(collations(program)));
    let (headings, row): (Vec<_>, _) = cells.into_iter().unzip();
    let mut table = Table::of_text(&headings, vec![row]);
    if kind == ProgramKind::Trigger {
        table.columns.push(("Created".to_owned(), FieldType::datetime(0)));
        table.rows[0].push(time(program.created, &source.time_zone));
    }
    Ok(table)
}
