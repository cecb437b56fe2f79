//! ROUTINES, PARAMETERS, TRIGGERS and EVENTS.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::{DbInfo, ProgramInfo, Schedule};
use tidewater_statement::error::from_ddl;
use tidewater_types::{Collation, Datum, SqlError, TimeZone};

use super::columns::type_cells;
use super::{Located, Row, Source, optional, text};

/// Whether the account may know of a routine or event.
pub(crate) fn is_visible(source: &Source, database: &str, program: &ProgramInfo) -> bool {
    let has = |right| source.privileges.has_database(database, right);
    match program.schedule {
        Some(_) => has(Rights::EVENT),
        None => {
            shows_body(source, program)
                || !source
                    .privileges
                    .on_routines(&[database, program.name.as_str(), &program.kind.to_string()])
                    .is_empty()
                || [Rights::EXECUTE, Rights::CREATE_ROUTINE, Rights::ALTER_ROUTINE].into_iter().any(has)
        }
    }
}

pub(crate) fn shows_body(source: &Source, routine: &ProgramInfo) -> bool {
    let privileges = &source.privileges;
    privileges.has_defined(routine)
        || privileges.has_global(Rights::SELECT)
        || privileges.has_dynamic("SHOW_ROUTINE")
}

fn visible(source: &Source) -> Vec<(&Arc<DbInfo>, &Arc<ProgramInfo>)> {
    let all = source
        .schema
        .databases()
        .flat_map(|home| source.schema.programs(home.name.lower()).map(move |program| (home, program)));
    all.filter(|(home, program)| is_visible(source, home.name.lower(), program)).collect()
}

pub(crate) fn time(micros: i64, zone: &TimeZone) -> Datum {
    Datum::Time(zone.local_time(micros).truncate(0))
}

/// The client's character set, the connection's collation and the database's.
pub(crate) fn collations(program: &ProgramInfo) -> [Datum; 3] {
    // Its text is kept and shown as UTF-8, whatever it came in.
    let charset =
        Collation::from_name(&program.collation).map(Collation::charset).filter(|charset| charset.is_utf8());
    [charset.map_or("utf8mb4", |charset| charset.name()), &program.collation, &program.database_collation]
        .map(text)
}

fn definer(program: &ProgramInfo) -> Datum {
    text(format!("{}@{}", program.definer.user, program.definer.host))
}

fn named(home: &DbInfo, program: &ProgramInfo) -> Row {
    vec![text("def"), text(home.name.as_str()), text(program.name.as_str())]
}

pub(super) fn routines(source: &Source) -> Vec<Row> {
    let routines = visible(source).into_iter().filter(|(_, program)| program.schedule.is_none());
    routines
        .map(|(home, routine)| {
            let mut row = named(home, routine);
            row.insert(0, text(routine.name.as_str()));
            row.push(text(routine.kind.to_string()));
            let no_type = || std::array::from_fn(|cell| if cell == 0 { text("") } else { Datum::Null });
            row.extend(
                routine.returns.as_ref().map_or_else(no_type, |result| type_cells(&result.field_type)),
            );
            row.extend([
                text("SQL"),
                optional(shows_body(source, routine).then_some(&routine.body)),
                Datum::Null,
                text("SQL"),
                text("SQL"),
                text(if routine.deterministic { "YES" } else { "NO" }),
                text(routine.data_access.as_deref().unwrap_or("CONTAINS SQL")),
                Datum::Null,
                text(if routine.invoker { "INVOKER" } else { "DEFINER" }),
                time(routine.created, &source.time_zone),
                time(routine.altered, &source.time_zone),
                text(&routine.sql_mode),
                text(&routine.comment),
                definer(routine),
            ]);
            row.extend(collations(routine));
            row
        })
        .collect()
}

pub(super) fn parameters(source: &Source) -> Vec<Row> {
    let mut rows = Vec::new();
    for (home, routine) in visible(source) {
        for (position, parameter) in (0..).zip(&routine.returns).chain((1..).zip(&routine.parameters)) {
            let mut row = named(home, routine);
            row.push(Datum::Int(position));
            row.extend(
                [&parameter.mode, &parameter.name].map(|word| optional((position > 0).then_some(word))),
            );
            row.extend(type_cells(&parameter.field_type));
            row.push(text(routine.kind.to_string()));
            rows.push(row);
        }
    }
    rows
}

pub(super) fn triggers(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (home, table) in tables.iter().filter(|(home, table)| {
        source.privileges.has_table(home.name.lower(), table.name.lower(), Rights::TRIGGER)
    }) {
        for event in ["INSERT", "UPDATE", "DELETE"] {
            for timing in ["BEFORE", "AFTER"] {
                for (order, trigger) in (1..).zip(
                    table
                        .triggers
                        .iter()
                        .filter(|trigger| trigger.firing.split_once(' ') == Some((timing, event))),
                ) {
                    let mut row = named(home, trigger);
                    row.extend([event, "def", home.name.as_str(), table.name.as_str()].map(text));
                    row.extend([
                        Datum::Int(order),
                        Datum::Null,
                        text(&trigger.body),
                        text("ROW"),
                        text(timing),
                    ]);
                    row.extend([Datum::Null, Datum::Null, text("OLD"), text("NEW")]);
                    row.extend([
                        time(trigger.created, &source.time_zone),
                        text(&trigger.sql_mode),
                        definer(trigger),
                    ]);
                    row.extend(collations(trigger));
                    rows.push(row);
                }
            }
        }
    }
    rows
}

pub(super) async fn events(source: Source) -> Result<Vec<Row>, SqlError> {
    let mut rows = Vec::new();
    for (home, event) in visible(&source) {
        let Some(schedule) = &event.schedule else { continue };
        let last_run = source.node.services.ddl.with_meta(|meta| {
            let (home, name) = (home.id, event.name.clone());
            Box::pin(async move { meta.last_run(home, &name).await })
        });
        rows.push(event_row(home, event, schedule, last_run.await.map_err(from_ddl)?));
    }
    Ok(rows)
}

fn event_row(home: &DbInfo, event: &ProgramInfo, schedule: &Schedule, last_run: Option<i64>) -> Row {
    let (zone, every) = (schedule.zone(), schedule.every.as_ref());
    let time = |micros: Option<i64>| micros.map_or(Datum::Null, |micros| time(micros, &zone));
    let mut row = named(home, event);
    row.extend([
        definer(event),
        text(&schedule.time_zone),
        text("SQL"),
        text(&event.body),
        text(if every.is_some() { "RECURRING" } else { "ONE TIME" }),
        time(every.is_none().then_some(schedule.starts)),
        optional(every.map(|every| &every.value)),
        optional(every.map(|every| &every.unit)),
        text(&event.sql_mode),
        time(every.map(|_| schedule.starts)),
        time(schedule.ends),
        text(if schedule.disabled { "DISABLED" } else { "ENABLED" }),
        text(if schedule.preserve { "PRESERVE" } else { "NOT PRESERVE" }),
        time(Some(event.created)),
        time(Some(event.altered)),
        time(last_run),
        text(&event.comment),
        Datum::Int(0),
    ]);
    row.extend(collations(event));
    row
}
