//! The time zone of a logged statement. `SYSTEM` is the zone of the source's machine, which the log does not name.

use tidewater_binlog_client::QueryEvent;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{AlterAction, ColumnOption, Expr, Literal, ProgramKind, Statement, TypeName};
use tidewater_types::{TimeZone, TypeCode};

use super::local::Local;
use crate::failure::{Failure, fatal};
use crate::run::Context;
use crate::source::ask;

const DAY_SECS: i64 = 86_400;

/// Returns a local name for the zone, or `None` if the source did not use one.
pub(super) async fn resolve(
    cx: &Context,
    schema: &InfoSchema,
    query: &QueryEvent,
    local: &Local,
) -> Result<Option<String>, Failure> {
    if query.time_zone.as_deref() != Some("SYSTEM") {
        return Ok(query.time_zone.clone());
    }
    // The statement's own time, every week around it, and every other month in the range of TIMESTAMP.
    let now = (query.now_micros / 1_000_000) as i64;
    let weeks = (-52..=52).map(|week| now + week * 7 * DAY_SECS);
    let months = (1..407).map(|step| step * 61 * DAY_SECS);
    let in_range = weeks.chain(months).filter(|secs| (DAY_SECS..i64::from(i32::MAX)).contains(secs));
    let instants: Vec<i64> = [now].into_iter().chain(in_range).collect();
    let offsets = source_offsets(cx, &instants).await?;
    let agrees = |name: &String| {
        TimeZone::parse(name).is_ok_and(|zone| {
            instants
                .iter()
                .zip(&offsets)
                .all(|(secs, offset)| zone.offset_seconds(secs * 1_000_000) == *offset)
        })
    };
    let fixed = TimeZone::fixed(offsets[0]).name().to_owned();
    let candidates = [Some("SYSTEM".to_owned()), cx.db.global_variable("time_zone"), Some(fixed.clone())];
    match candidates.into_iter().flatten().find(agrees) {
        Some(name) => Ok(Some(name)),
        None if !converts_other_instants(schema, local) => Ok(Some(fixed)),
        None => Err(fatal(
            "the statement depends on the source's system time zone, which differs from this server's; set the \
             global time_zone here to the name of that zone",
        )
        .into()),
    }
}

/// Returns one offset for each instant.
async fn source_offsets(cx: &Context, instants: &[i64]) -> Result<Vec<i32>, Failure> {
    let offset = |secs: &i64| format!("TIMESTAMPDIFF(SECOND, '1970-01-01', FROM_UNIXTIME({secs})) - {secs}");
    let question =
        format!("SELECT CONCAT_WS(',', {})", instants.iter().map(offset).collect::<Vec<_>>().join(", "));
    let answer = ask(cx, &question).await?.unwrap_or_default().concat().concat();
    let offsets: Vec<i32> = answer.split(',').map_while(|offset| offset.parse().ok()).collect();
    if offsets.len() != instants.len() || offsets.iter().any(|offset| i64::from(*offset).abs() >= DAY_SECS) {
        return Err(fatal("the source does not report the offsets of its system time zone").into());
    }
    Ok(offsets)
}

/// Whether the statement may need the zone's offset at another time than its own.
fn converts_other_instants(schema: &InfoSchema, local: &Local) -> bool {
    let table = match &local.statement {
        Statement::CreateProgram(program) | Statement::AlterProgram(program) => {
            return program.kind == ProgramKind::Event;
        }
        Statement::CreateTable(create) if create.partition.is_some() => return true,
        Statement::AlterTable(alter) => local.table(schema, &alter.table),
        _ => None,
    };
    let was_timestamp = |name: &str| {
        table
            .and_then(|table| table.column(name))
            .is_some_and(|old| old.field_type.code == TypeCode::Timestamp)
    };
    let is_date = |value: &Expr| match value {
        Expr::Literal(Literal::Null | Literal::Int(0)) => false,
        Expr::Literal(Literal::String(text)) => !text.text().starts_with("0000-00-00"),
        _ => !matches!(value, Expr::Function(call) if call.name == "now"),
    };
    let in_columns = local.columns().into_iter().any(|(column, old_name)| {
        let is_timestamp = column.data_type.name == TypeName::Timestamp;
        old_name.is_some_and(|name| was_timestamp(name) != is_timestamp)
            || column.options.iter().any(|option| match option {
                ColumnOption::Default { value, parenthesised } => {
                    (is_timestamp || (*parenthesised && table.is_some())) && is_date(value)
                }
                ColumnOption::Generated { .. } => true,
                _ => false,
            })
    });
    in_columns
        || local.actions().iter().any(|action| match action {
            AlterAction::SetDefault { column, value, .. } => was_timestamp(column) && is_date(value),
            AlterAction::PartitionBy(_)
            | AlterAction::AddPartitions(_)
            | AlterAction::ReorganizePartitions { .. } => true,
            _ => false,
        })
}
