//! The system tables of resource control.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_statement::{Row, datum_text, optional, text};
use tidewater_sysviews::Column::{DateTime, Double, Int, Long, Text, UInt};
use tidewater_sysviews::{Columns, Privilege, Rows, Source, VirtualTable};
use tidewater_types::{Datum, SqlError};

use crate::group::Group;
use crate::runaway::RunawayRecord;
use crate::watch::Watch;
use crate::{BACKGROUND_GROUP, ResourceGroups};

const GROUPS: Columns = &[
    ("NAME", Text(32)),
    ("RU_PER_SEC", Text(21)),
    ("PRIORITY", Text(6)),
    ("BURSTABLE", Text(9)),
    ("QUERY_LIMIT", Text(256)),
    ("BACKGROUND", Text(256)),
];

/// The columns of MySQL's table of the same name.
const MYSQL_GROUPS: Columns = &[
    ("RESOURCE_GROUP_NAME", Text(64)),
    ("RESOURCE_GROUP_TYPE", Text(6)),
    ("RESOURCE_GROUP_ENABLED", Int),
    ("VCPU_IDS", Long),
    ("THREAD_PRIORITY", Int),
];

const USAGE: Columns = &[
    ("NAME", Text(32)),
    ("CURRENT_RU_PER_SEC", Double),
    ("ALLOWED_RU_PER_SEC", Double),
    ("READ_RU", Double),
    ("WRITE_RU", Double),
    ("SQL_CPU_SECONDS", Double),
    ("STORE_CPU_SECONDS", Double),
    ("WAIT_SECONDS", Double),
    ("STATEMENTS", UInt),
    ("REJECTED", UInt),
    ("RUNAWAYS", UInt),
];

const WATCHES: Columns = &[
    ("ID", UInt),
    ("RESOURCE_GROUP_NAME", Text(32)),
    ("START_TIME", Text(32)),
    ("END_TIME", Text(32)),
    ("WATCH", Text(12)),
    ("WATCH_TEXT", Long),
    ("SOURCE", Text(128)),
    ("ACTION", Text(64)),
    ("RULE", Text(128)),
];

const RUNAWAYS: Columns = &[
    ("resource_group_name", Text(32)),
    ("start_time", DateTime),
    ("repeats", UInt),
    ("match_type", Text(12)),
    ("action", Text(64)),
    ("sample_sql", Long),
    ("sql_digest", Text(64)),
    ("plan_digest", Text(64)),
    ("tidb_server", Text(512)),
    ("rule", Text(512)),
];

/// Returns the tables that show a node's groups, their usage, watches and runaway queries.
pub fn tables(node: &Arc<ResourceGroups>) -> Vec<VirtualTable> {
    let [for_groups, for_usage, for_watches, for_runaways] = [node; 4].map(Arc::clone);
    let table = |name, columns, rows| VirtualTable::new("information_schema", name, columns, rows);
    let groups =
        Rows::computed(move |_| for_groups.groups.load().values().map(|group| definition(group)).collect());
    let usage = Rows::computed(move |_| {
        for_usage.groups.load().values().filter(|_| for_usage.is_active()).map(|group| usage(group)).collect()
    });
    let watches = Rows::fetched(move |source| watches(Arc::clone(&for_watches), source));
    let runaways = Rows::fetched(move |source| runaways(Arc::clone(&for_runaways), source));
    vec![
        table("RESOURCE_GROUPS", GROUPS, groups).with_invisible_columns(MYSQL_GROUPS),
        table("RESOURCE_GROUP_USAGE", USAGE, usage).requiring(Privilege::Process).with_cluster_form(),
        table("RUNAWAY_WATCHES", WATCHES, watches),
        VirtualTable::new("mysql", "tidb_runaway_queries", RUNAWAYS, runaways)
            .requiring(Privilege::Select)
            .across_nodes(),
    ]
}

fn definition(group: &Group) -> Row {
    let definition = group.definition.load();
    vec![
        text(&group.name),
        text(definition.rate_text()),
        text(definition.priority.name()),
        text(definition.burst.name()),
        optional(definition.query_limit.as_ref().map(|limit| limit.options('\'').join(", "))),
        optional(definition.background.as_ref().map(ToString::to_string)),
        text(&group.name),
        text(if group.name == BACKGROUND_GROUP { "SYSTEM" } else { "USER" }),
        Datum::Int(1),
        Datum::Null,
        Datum::Null,
    ]
}

fn usage(group: &Group) -> Row {
    let totals = *group.totals.lock();
    let rounded = |value: f64| Datum::Double((value * 1e6).round() / 1e6);
    let mut row = vec![text(&group.name)];
    row.extend([group.current_rate(), group.bucket.rate()].map(|rate| rate.map_or(Datum::Null, rounded)));
    row.extend([totals.read_units, totals.write_units].map(rounded));
    row.extend([totals.sql_cpu, totals.store_cpu, totals.waited].map(|time| rounded(time.as_secs_f64())));
    row.extend([totals.statements, totals.rejected, totals.runaways].map(Datum::UInt));
    row
}

async fn watches(node: Arc<ResourceGroups>, source: Source) -> Result<Vec<Row>, SqlError> {
    // Watches contain the statements of other users.
    source.privileges.check_global(Rights::PROCESS, "PROCESS or RESOURCE_GROUP_ADMIN")?;
    node.store_watches().await?;
    let mut watches = node.watches(|watch| watch.id.is_some() && watch.is_live(source.now_micros));
    watches.sort_by_key(|watch| watch.id);
    let time = |micros| text(datum_text(&source.time(micros)));
    let row = |watch: Watch| {
        vec![
            watch.id.map_or(Datum::Null, Datum::UInt),
            text(watch.group),
            time(watch.start_micros),
            watch.end_micros.map_or_else(|| text("UNLIMITED"), time),
            text(watch.kind.name()),
            text(watch.sample.unwrap_or(watch.digest)),
            text(watch.source.as_deref().unwrap_or("manual")),
            text(watch.action.name()),
            optional(watch.rule),
        ]
    };
    Ok(watches.into_iter().map(row).collect())
}

async fn runaways(node: Arc<ResourceGroups>, source: Source) -> Result<Vec<Row>, SqlError> {
    let address = node.address().await?;
    let row = |RunawayRecord { key, start_micros, repeats, sample, rule }| {
        vec![
            text(key.group),
            source.time(start_micros),
            Datum::UInt(repeats),
            text(if key.is_watched { "watch" } else { "identify" }),
            text(key.action.name().to_lowercase()),
            text(sample),
            text(key.sql_digest),
            optional(key.plan_digest),
            text(&address),
            optional(rule),
        ]
    };
    Ok(node.runaways.records().into_iter().rev().map(row).collect())
}
