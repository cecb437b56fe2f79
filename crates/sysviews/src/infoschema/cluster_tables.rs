//! CLUSTER_INFO, CLUSTER_PROCESSLIST and the TIKV tables: what other SQL nodes tell, and what the placement driver
//! knows of regions and stores. They are for who may see what others do (PROCESS).

use std::collections::BTreeMap;
use std::time::Duration;

use tidewater_codec::{EncodedKey, Key, physical_key};
use tidewater_proto::{metapb, pdpb};
use tidewater_types::{Datum, Json, SqlError, size_text, span_text};

use super::server_tables::process_rows;
use super::{Row, Source, optional, text};
use crate::key_owners::{Owner, Owners};
use crate::{cluster, peers};

pub(super) async fn region_peers(source: Source) -> Result<Vec<Row>, SqlError> {
    let regions = cluster::regions(&source.node.services, &(Key::default()..Key::default())).await?;
    // The last heartbeat of a region says nothing about a store that has failed since, or while it hibernated.
    let mut silent = BTreeMap::new();
    for found in cluster::stores(&source.node.services).await? {
        let Some(store) = &found.store else { continue };
        let counts = found.statistics.unwrap_or_else(|| statistics_by_heartbeat(&source, store));
        if !counts.is_alive {
            let seconds = source.now_micros.saturating_sub(counts.heard_micros).max(0) / 1_000_000;
            silent.insert(store.id, (counts.heard_micros > 0).then_some(seconds.unsigned_abs()));
        }
    }
    Ok(regions.iter().flat_map(|region| peer_rows(region, &silent)).collect())
}

/// A row for each table and index with keys in a region; one without if there is none.
pub(super) async fn region_status(source: Source) -> Result<Vec<Row>, SqlError> {
    let regions = cluster::regions(&source.node.services, &(Key::default()..Key::default())).await?;
    let (owners, mut rows) = (Owners::new(&source.schema), Vec::new());
    for region in &regions {
        let Some(meta) = &region.region else { continue };
        match owners.within(&meta.start_key, &meta.end_key) {
            [] => rows.push(region_row(region, meta, None)),
            inside => rows.extend(inside.iter().map(|owner| region_row(region, meta, Some(owner)))),
        }
    }
    Ok(rows)
}

pub(super) async fn store_status(source: Source) -> Result<Vec<Row>, SqlError> {
    Ok(cluster::stores(&source.node.services).await?.iter().map(|store| store_row(&source, store)).collect())
}

fn uint(value: u64) -> Datum {
    Datum::Int(i64::try_from(value).unwrap_or(i64::MAX))
}

fn uptime(source: &Source, started_micros: i64) -> Datum {
    if started_micros == 0 {
        return Datum::Null;
    }
    let micros = u64::try_from(source.now_micros.saturating_sub(started_micros)).unwrap_or_default();
    text(span_text(Duration::from_micros(micros)))
}

/// SQL nodes, members of the placement driver, stores. What runs in one process with its asker has no address.
pub(super) async fn cluster_info(source: Source) -> Result<Vec<Row>, SqlError> {
    let row = |kind: &str, address: &str, status: &str, version: &str, started: i64, id: i64| {
        vec![
            text(kind),
            text(address),
            text(status),
            text(version),
            text(""),
            source.time(started),
            uptime(&source, started),
            Datum::UInt(id.unsigned_abs()),
        ]
    };
    let mut rows = Vec::new();
    for (id, node) in cluster::nodes(&source.node.services).await? {
        rows.push(row("tidb", &node.address, &node.status_address, &node.version, node.started_micros, id));
    }
    for member in cluster::members(&source.node.services).await? {
        let address = cluster::address_of(&member);
        rows.push(row("pd", &address, &address, &member.binary_version, 0, 0));
    }
    for found in cluster::stores(&source.node.services).await? {
        let store = found.store.unwrap_or_default();
        let started = store.start_timestamp.saturating_mul(1_000_000);
        rows.push(row("tikv", &store.address, &store.status_address, &store.version, started, 0));
    }
    Ok(rows)
}

/// The process list of each SQL node, after the node's address.
pub(super) async fn cluster_processes(source: Source) -> Result<Vec<Row>, SqlError> {
    let mut rows = Vec::new();
    for (instance, sessions) in peers::sessions(&source).await? {
        rows.extend(
            process_rows(&source, &sessions).into_iter().map(|row| [vec![text(&instance)], row].concat()),
        );
    }
    Ok(rows)
}

/// `silent` has the stores that PD does not hear, with the seconds since their last heartbeat if it knows them.
fn peer_rows(region: &pdpb::Region, silent: &BTreeMap<u64, Option<u64>>) -> Vec<Row> {
    let Some(meta) = &region.region else { return Vec::new() };
    let row = |peer: &metapb::Peer| {
        let down = region.down_peers.iter().find(|down| down.peer.is_some_and(|down| down.id == peer.id));
        let silence = silent.get(&peer.store_id).copied();
        let down = down.map(|down| Some(down.down_seconds)).or(silence);
        let is_pending = region.pending_peers.iter().any(|pending| pending.id == peer.id);
        let status = match (down, is_pending) {
            (Some(_), _) => "DOWN",
            (None, true) => "PENDING",
            (None, false) => "NORMAL",
        };
        let is_learner = peer.role() == metapb::PeerRole::Learner;
        let is_leader = silence.is_none() && region.leader.is_some_and(|leader| leader.id == peer.id);
        vec![
            uint(meta.id),
            uint(peer.id),
            uint(peer.store_id),
            Datum::Int(is_learner.into()),
            Datum::Int(is_leader.into()),
            text(status),
            down.flatten().map_or(Datum::Null, uint),
        ]
    };
    meta.peers.iter().map(row).collect()
}

fn region_row(region: &pdpb::Region, meta: &metapb::Region, owner: Option<&Owner<'_>>) -> Row {
    let statistic =
        |of: fn(pdpb::RegionStatistics) -> u64| region.statistics.map_or(Datum::Null, |all| uint(of(all)));
    let epoch = meta.region_epoch.unwrap_or_default();
    let partition = owner.and_then(Owner::partition);
    let index = owner.and_then(|owner| owner.index);
    vec![
        uint(meta.id),
        text(hex::encode_upper(&meta.start_key)),
        text(hex::encode_upper(&meta.end_key)),
        owner.map_or(Datum::Null, |owner| Datum::Int(owner.table.id.0)),
        optional(owner.map(|owner| owner.database)),
        optional(owner.map(|owner| owner.table.name.as_str())),
        Datum::Int(index.is_some().into()),
        index.map_or(Datum::Null, |index| Datum::Int(index.id.0)),
        optional(index.map(|index| index.name.as_str())),
        Datum::Int(partition.is_some().into()),
        partition.map_or(Datum::Null, |partition| Datum::Int(partition.id.0)),
        optional(partition.map(|partition| partition.name.as_str())),
        uint(epoch.conf_ver),
        uint(epoch.version),
        statistic(|all| all.bytes_written),
        statistic(|all| all.bytes_read),
        statistic(|all| all.approximate_size),
        statistic(|all| all.approximate_keys),
        Datum::Null,
        Datum::Null,
    ]
}

fn store_row(source: &Source, found: &pdpb::GetStoreResponse) -> Row {
    let store = found.store.clone().unwrap_or_default();
    let stats = found.stats.clone().unwrap_or_default();
    let counts = found.statistics.unwrap_or_else(|| statistics_by_heartbeat(source, &store));
    let counted = |value: Datum| if found.statistics.is_some() { value } else { Datum::Null };
    let (state, name) = match store.state() {
        metapb::StoreState::Up if counts.is_lost => (0, "Down"),
        metapb::StoreState::Up if !counts.is_alive => (0, "Disconnected"),
        metapb::StoreState::Up => (0, "Up"),
        metapb::StoreState::Offline => (1, "Offline"),
        metapb::StoreState::Tombstone => (2, "Tombstone"),
    };
    let started = store.start_timestamp.saturating_mul(1_000_000);
    vec![
        uint(store.id),
        text(store.address.as_str()),
        Datum::Int(state),
        text(name),
        Datum::Json(labels(&store)),
        text(store.version.as_str()),
        text(size_text(stats.capacity)),
        text(size_text(stats.available)),
        counted(uint(counts.leader_count)),
        counted(Datum::Double(counts.leader_weight)),
        counted(Datum::Double(counts.leader_score as f64)),
        counted(uint(counts.leader_size)),
        uint(found.statistics.map_or(stats.region_count.into(), |counts| counts.region_count)),
        counted(Datum::Double(counts.region_weight)),
        counted(Datum::Double(counts.region_score as f64)),
        counted(uint(counts.region_size)),
        source.time(started),
        source.time(counts.heard_micros),
        uptime(source, started),
    ]
}

/// TiKV's PD sends no statistics. The state of a store follows from its last heartbeat, with that PD's default limits.
fn statistics_by_heartbeat(source: &Source, store: &metapb::Store) -> pdpb::StoreStatistics {
    let heard_micros = store.last_heartbeat / 1_000;
    let silent_secs = source.now_micros.saturating_sub(heard_micros) / 1_000_000;
    pdpb::StoreStatistics {
        heard_micros,
        is_alive: silent_secs <= 20,
        is_lost: silent_secs > 30 * 60,
        ..Default::default()
    }
}

/// A list of objects with key and value, as in PD.
fn labels(store: &metapb::Store) -> Json {
    let labels = store.labels.iter();
    let list: Vec<_> =
        labels.map(|label| BTreeMap::from([("key", &label.key), ("value", &label.value)])).collect();
    serde_json::to_string(&list).ok().and_then(|text| Json::parse(&text).ok()).unwrap_or_else(Json::null)
}

/// A region's bound as people read it: the rows or the index of a table that it cuts. TiDB's form.
pub(crate) fn bound_text(encoded: &[u8], table: &tidewater_catalog::TableInfo) -> String {
    if encoded.is_empty() {
        return String::new();
    }
    let Ok(key) = EncodedKey::from_encoded(encoded).decode() else { return hex::encode(encoded) };
    let key = key.as_bytes();
    let Some(owner) = physical_key::table_of(key) else { return hex::encode(key) };
    let prefix = physical_key::table_prefix(owner);
    let rest = key.strip_prefix(prefix.as_bytes()).unwrap_or_default();
    if !table.physical_tables().any(|physical| physical == owner) {
        return format!("t_{}_{}", owner.0, hex::encode(rest));
    }
    if let Some(handle) = key.strip_prefix(physical_key::row_prefix(owner).as_bytes()) {
        let is_unsigned = table.handle_column().is_some_and(|column| column.field_type.is_unsigned());
        return match (handle.is_empty(), table.is_common_handle, physical_key::decode_row_key(key)) {
            (true, ..) => format!("t_{}_r", owner.0),
            (false, false, Ok((_, tidewater_codec::Handle::Int(handle)))) if is_unsigned => {
                format!("t_{}_r_{}", owner.0, handle as u64)
            }
            (false, false, Ok((_, tidewater_codec::Handle::Int(handle)))) => {
                format!("t_{}_r_{handle}", owner.0)
            }
            _ => format!("t_{}_r_{}", owner.0, hex::encode(handle)),
        };
    }
    match physical_key::decode_index_key(key) {
        Ok((_, index, values)) => format!("t_{}_i_{}_{}", owner.0, index.0, hex::encode(values)),
        Err(_) => format!("t_{}_{}", owner.0, hex::encode(rest)),
    }
}

#[cfg(test)]
mod tests {
    use tidewater_catalog::TableInfo;
    use tidewater_codec::{Handle, IndexId, PhysicalTableId, TableId};

    use super::*;

    #[test]
    fn bounds_are_told_in_the_table_s_terms() {
        let table = TableInfo::new(TableId(75), "t");
        let row = |table, handle| physical_key::row_key(PhysicalTableId(table), &Handle::Int(handle));
        for (key, text) in [
            (row(75, 31_717), "t_75_r_31717"),
            (row(75, -5), "t_75_r_-5"),
            (physical_key::row_prefix(PhysicalTableId(75)), "t_75_r"),
            (physical_key::table_prefix(PhysicalTableId(75)), "t_75_"),
            (physical_key::index_prefix(PhysicalTableId(75), IndexId(2)), "t_75_i_2_"),
            (physical_key::table_prefix(PhysicalTableId(76)), "t_76_"),
            (row(76, 1), "t_76_5f728000000000000001"),
            (Key::new("m"), "6d"),
        ] {
            assert_eq!(bound_text(&key.encode().into_bytes(), &table), text);
        }
        assert_eq!(bound_text(b"", &table), "");
        assert_eq!(bound_text(b"short", &table), hex::encode("short"));
    }
}
