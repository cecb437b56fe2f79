//! SCHEMATA, TABLES, VIEWS, PARTITIONS.

use std::sync::Arc;

use tidewater_catalog::{
    CiName, PartitionMethod, PlacementPolicy, TableInfo, partition_description, quote_identifier,
};
use tidewater_codec::TimeStamp;
use tidewater_schema::internal::is_writable_view;
use tidewater_statement::error::from_table;
use tidewater_stats::StatsProvider;
use tidewater_types::{Datum, SqlError, TimeZone};

use super::{Located, Row, Source, optional, text, visible_tables};
use crate::materialized_views::{is_listed_as_view, type_name, views_row};

pub(super) fn schemata(source: &Source) -> Vec<Row> {
    let is_encrypted = source.node.services.variables.is_encrypted();
    source
        .schema
        .databases()
        .filter(|database| source.privileges.sees_database(database.name.lower()))
        .map(|database| {
            let collation = database.default_collation();
            vec![
                text("def"),
                text(database.name.as_str()),
                text(collation.charset().name()),
                text(collation.name()),
                Datum::Null,
                text(if is_encrypted && !database.is_virtual { "YES" } else { "NO" }),
                optional(database.placement_policy.as_ref().map(CiName::as_str)),
            ]
        })
        .collect()
}

pub(super) async fn tables(source: Source) -> Result<Vec<Row>, SqlError> {
    table_rows(&source, visible_tables(&source).collect()).await
}

/// The rows of TABLES, for all databases or `only` one.
pub(crate) async fn table_rows(source: &Source, tables: Vec<Located<'_>>) -> Result<Vec<Row>, SqlError> {
    let numbered: Vec<_> = tables
        .iter()
        .filter(|(_, table)| !table.is_view())
        .filter(|(_, table)| table.auto_increment_column().is_some() && source.filter.reads("AUTO_INCREMENT"))
        .map(|(database, table)| (database.id, Arc::clone(table)))
        .collect();
    let next_values = source.node.services.auto_ids.next_values(&numbered).await.map_err(from_table)?;
    let update_times = if source.filter.reads("UPDATE_TIME") {
        source.node.host.update_times().await?
    } else {
        Default::default()
    };
    let is_encrypted = source.node.services.variables.is_encrypted();
    let rows = tables.into_iter().map(|(database, table)| {
        let (stored, is_view) = (table.is_base_table(), is_listed_as_view(&source.schema, table));
        let number = |value: u64| if stored { Datum::UInt(value) } else { Datum::Null };

        let rows = source.node.statistics.row_count(table.id).unwrap_or(0);
        let (row_bytes, entry_bytes) = sizes(table, &source.node.statistics.table_stats(table.id));
        let invalid =
            source.filter.reads("TABLE_COMMENT").then(|| source.current((database, table)).err()).flatten();
        let updated = update_times.get(&table.id).map(|secs| source.time_zone.local_time(secs * 1_000_000));
        vec![
            text("def"),
            text(database.name.as_str()),
            text(table.name.as_str()),
            text(type_name(&source.schema, table)),
            if is_view { Datum::Null } else { text("InnoDB") },
            number(10),
            if stored { text("Dynamic") } else { Datum::Null },
            number(rows),
            number(row_bytes),
            number(rows * row_bytes),
            number(0),
            number(rows * entry_bytes),
            number(0),
            next_values.get(&table.id).copied().map_or(Datum::Null, Datum::UInt),
            table_time(table.update_ts, &source.time_zone),
            updated.map_or(Datum::Null, Datum::Time),
            Datum::Null,
            if is_view { Datum::Null } else { text(table.default_collation().name()) },
            Datum::Null,
            if is_view { Datum::Null } else { text(create_options(table, is_encrypted && stored)) },
            text(
                invalid
                    .as_ref()
                    .map_or(if is_view { "VIEW" } else { &table.comment }, |error| &error.message),
            ),
            Datum::Int(if table.partition.is_some() { table.id.0 } else { table.whole().0 }),
            optional(sharding(table)),
            optional(handle_kind(table)),
            optional(table.placement_policy.as_ref().map(CiName::as_str)),
        ]
    });
    Ok(rows.collect())
}

fn create_options(table: &TableInfo, is_encrypted: bool) -> String {
    let layout = match table.partition {
        Some(_) => Some("partitioned"),
        None => (table.caching == tidewater_catalog::Caching::On).then_some("cached=on"),
    };
    Vec::from_iter(is_encrypted.then_some("ENCRYPTION='Y'").into_iter().chain(layout)).join(" ")
}

/// The bytes of an average row's values, and of those in its index entries, before compression.
fn sizes(table: &TableInfo, stats: &tidewater_stats::TableStats) -> (u64, u64) {
    let size =
        |offset: usize| stats.columns.get(&table.columns[offset].id).map_or(0.0, |column| column.avg_size);
    let stored = table.public_columns().filter(|column| !column.is_virtual_generated());
    let indexed = table
        .public_indices()
        .filter(|index| !(index.primary && table.is_clustered()))
        .flat_map(|index| &index.columns);
    (
        stored.map(|column| size(column.offset)).sum::<f64>() as u64,
        indexed.map(|part| size(part.offset)).sum::<f64>() as u64,
    )
}

/// How row ids are spread, in TiDB's words.
fn sharding(table: &TableInfo) -> Option<String> {
    if !table.is_base_table() {
        return None;
    }
    if let Some(random) = table.auto_random() {
        return Some(format!("PK_AUTO_RANDOM_BITS={}", random.shard_bits));
    }
    Some(match table.shard_row_id_bits {
        _ if table.pk_is_handle || table.is_common_handle => "NOT_SHARDED(PK_IS_HANDLE)".to_owned(),
        0 => "NOT_SHARDED".to_owned(),
        bits => format!("SHARD_BITS={bits}"),
    })
}

/// Whether the primary key is the row's handle.
fn handle_kind(table: &TableInfo) -> Option<&'static str> {
    let is_clustered = table.pk_is_handle || table.is_common_handle;
    table.is_base_table().then_some(if is_clustered { "CLUSTERED" } else { "NONCLUSTERED" })
}

/// The wall time in a timestamp of the cluster's clock, as the session's clock shows it.
pub(crate) fn table_time(ts: u64, zone: &TimeZone) -> Datum {
    if ts == 0 {
        return Datum::Null;
    }
    let seconds = TimeStamp::new(ts).physical_ms() as i64 / 1000;
    Datum::Time(zone.local_time(seconds * 1_000_000))
}

pub(super) fn sequences(_: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let rows = tables.iter().filter_map(|(database, table)| {
        let own = table.sequence.as_ref()?;
        let numbers = [
            own.cache.is_some().into(),
            own.cache.unwrap_or(0),
            own.cycle.into(),
            own.increment,
            own.max,
            own.min,
            own.start,
        ];
        let names = ["def", database.name.as_str(), table.name.as_str()].map(text);
        Some(names.into_iter().chain(numbers.map(Datum::Int)).chain([text(table.comment.as_str())]).collect())
    });
    rows.collect()
}

pub(super) fn placement_policies(source: &Source) -> Vec<Row> {
    const TEXTS: [&str; 7] = [
        "PRIMARY_REGION",
        "REGIONS",
        "CONSTRAINTS",
        "LEADER_CONSTRAINTS",
        "FOLLOWER_CONSTRAINTS",
        "LEARNER_CONSTRAINTS",
        "SCHEDULE",
    ];
    let row = |policy: &PlacementPolicy| {
        let all = policy.replicas().unwrap_or_default();
        let count = |are_learners: bool| -> i64 {
            all.iter().filter(|own| own.are_learners == are_learners).map(|own| i64::from(own.count)).sum()
        };
        let mut row = vec![Datum::Int(policy.id), text("def"), text(policy.name.as_str())];
        row.extend(TEXTS.map(|name| text(policy.option(name).unwrap_or_default())));
        row.extend([count(false) - 1, count(true)].map(Datum::Int));
        row
    };
    source.schema.policies().map(row).collect()
}

pub(super) fn views(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    tables
        .iter()
        .filter_map(|(database, table)| {
            let Some(view) = &table.view else { return views_row(source, database, table) };
            let is_updatable = source.filter.reads("IS_UPDATABLE")
                && is_writable_view(&source.schema, database.name.as_str(), table, &source.eval);
            let printable =
                tidewater_portable::printable_table(&source.schema, database.name.as_str(), table);
            Some(vec![
                text("def"),
                text(database.name.as_str()),
                text(table.name.as_str()),
                text(super::views::visible_definition(source, database, &printable).unwrap_or_default()),
                text(view.check_kind().unwrap_or("NONE")),
                text(if is_updatable { "YES" } else { "NO" }),
                text(format!("{}@{}", view.definer.user, view.definer.host)),
                text(if view.security == 0 { "DEFINER" } else { "INVOKER" }),
                text(crate::cells::definition_charset(table)),
                text(table.default_collation().name()),
            ])
        })
        .collect()
}

/// One row per partition, and one for each table without any.
pub(super) fn partitions(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (database, table) in tables.iter().filter(|(_, table)| table.is_base_table()) {
        let mut row = vec![Datum::Null; 27];
        row[0] = text("def");
        row[1] = text(database.name.as_str());
        row[2] = text(table.name.as_str());
        for size in &mut row[12..18] {
            *size = Datum::Int(0);
        }
        row[18] = table_time(table.update_ts, &source.time_zone);
        row[22] = text("");
        let Some(info) = &table.partition else {
            row[12] = Datum::Int(source.node.statistics.row_count(table.id).unwrap_or(0) as i64);
            rows.push(row);
            continue;
        };
        let method = match info.method {
            PartitionMethod::Range | PartitionMethod::List if !info.columns.is_empty() => {
                format!("{} COLUMNS", info.method.name())
            }
            method => method.name().to_owned(),
        };
        let names = info.columns.iter().map(|name| quote_identifier(name.as_str(), '`'));
        let expression =
            if info.columns.is_empty() { info.expr.clone() } else { names.collect::<Vec<_>>().join(",") };
        for (position, definition) in (1..).zip(&info.definitions) {
            let mut row = row.clone();
            row[3] = text(definition.name.as_str());
            row[5] = Datum::Int(position);
            row[7] = text(method.as_str());
            row[9] = text(expression.as_str());
            row[11] = optional(partition_description(info.method, definition));
            let count = source.node.statistics.partition_rows(table.id, definition.id);
            row[12] = Datum::Int(count.unwrap_or(0) as i64);
            row[22] = text(definition.comment.as_str());
            row[25] = Datum::Int(definition.id.0);
            row[26] = optional(definition.placement_policy.as_ref().map(CiName::as_str));
            rows.push(row);
        }
    }
    rows
}
