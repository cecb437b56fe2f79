//! SHOW TABLE REGIONS.

use std::collections::BTreeSet;

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::{Ident, ObjectName};
use tidewater_proto::{metapb, pdpb};
use tidewater_statement::{StatementContext, text};
use tidewater_types::{Datum, FieldType, SqlError};

use super::{Table, text_type};
use crate::infoschema::bound_text;

pub(super) async fn table_regions(
    cx: &StatementContext,
    name: &ObjectName,
    partitions: &[Ident],
    index: Option<&Ident>,
) -> Result<Table, SqlError> {
    let (table, ranges) = tidewater_schema::key_ranges(cx, name, partitions, index)?;
    let (mut seen, mut rows) = (BTreeSet::new(), Vec::new());
    for range in ranges {
        for region in crate::cluster::regions(&cx.services, &range).await? {
            if let Some(meta) = region.region.as_ref().filter(|meta| seen.insert(meta.id)) {
                rows.push(region_row(&region, meta, &table));
            }
        }
    }
    let (i, t) = (FieldType::int, text_type);
    let columns = [
        ("REGION_ID", i()),
        ("START_KEY", t()),
        ("END_KEY", t()),
        ("LEADER_ID", i()),
        ("LEADER_STORE_ID", i()),
        ("PEERS", t()),
        ("SCATTERING", i()),
        ("WRITTEN_BYTES", i()),
        ("READ_BYTES", i()),
        ("APPROXIMATE_SIZE(MB)", i()),
        ("APPROXIMATE_KEYS", i()),
        ("SCHEDULING_CONSTRAINTS", t()),
        ("SCHEDULING_STATE", t()),
    ];
    Ok(Table::new(&columns, rows))
}

fn region_row(region: &pdpb::Region, meta: &metapb::Region, table: &TableInfo) -> Vec<Datum> {
    let int = |value: u64| Datum::Int(i64::try_from(value).unwrap_or(i64::MAX));
    let leader = region.leader.unwrap_or_default();
    let statistic =
        |of: fn(pdpb::RegionStatistics) -> u64| region.statistics.map_or(Datum::Null, |all| int(of(all)));
    let peers: Vec<_> = meta.peers.iter().map(|peer| peer.id.to_string()).collect();
    vec![
        int(meta.id),
        text(bound_text(&meta.start_key, table)),
        text(bound_text(&meta.end_key, table)),
        int(leader.id),
        int(leader.store_id),
        text(peers.join(", ")),
        statistic(|all| all.is_scheduled.into()),
        statistic(|all| all.bytes_written),
        statistic(|all| all.bytes_read),
        statistic(|all| all.approximate_size),
        statistic(|all| all.approximate_keys),
        text(""),
        text(""),
    ]
}
