//! The recent log, load and memory of each process that runs a SQL node, store or PD member.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::{join, join_all};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tidewater_resource::internal::memory::{Report, budget};
use tidewater_telemetry::internal::MEMORY_METHOD;
use tidewater_telemetry::{LOAD_METHOD, LOG_METHOD, LogLine, Overview, history, recent_logs};
use tidewater_types::{Datum, SqlError};

use crate::cells::{double, text, unsigned};
use crate::metrics::since;
use crate::peers::{self, Peer, Request, decode, encode};
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Privilege, Row, Rows, Source, VirtualTable, cluster};

const CLUSTER_LOG: Columns =
    columns! { TIME: DateTime6, TYPE INSTANCE: Text(64), LEVEL: Text(8), MESSAGE: Long };

const CLUSTER_LOAD_HISTORY: Columns = columns! {
    TYPE INSTANCE: Text(64), TIME: DateTime,
    INTERVAL_SECONDS STATEMENTS_PER_SECOND ERRORS_PER_SECOND LATENCY_P50_SECONDS LATENCY_P99_SECONDS: Double,
    CONNECTIONS: UInt, CPU_CORES_USED CPU_CORES: Double,
    MEMORY_BYTES MEMORY_LIMIT_BYTES DISK_USED_BYTES DISK_AVAILABLE_BYTES: UInt,
    MEMORY_CACHE_BYTES MEMORY_RESERVED_BYTES MEMORY_WORK_BYTES MEMORY_UNACCOUNTED_BYTES: UInt,
};

const CLUSTER_MEMORY_CONSUMERS: Columns = columns! {
    TYPE INSTANCE CLASS CONSUMER: Text(64), BYTES CAPACITY_BYTES PROCESS_LIMIT_BYTES: UInt, PRESSURE: Text(16),
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let tables = [
        ("CLUSTER_LOG", CLUSTER_LOG, Rows::fetched(log)),
        ("CLUSTER_LOAD_HISTORY", CLUSTER_LOAD_HISTORY, Rows::fetched(cluster_load)),
        ("LOAD_HISTORY", &CLUSTER_LOAD_HISTORY[2..], Rows::computed(load)),
        ("CLUSTER_MEMORY_CONSUMERS", CLUSTER_MEMORY_CONSUMERS, Rows::fetched(cluster_memory)),
        ("MEMORY_CONSUMERS", &CLUSTER_MEMORY_CONSUMERS[2..], Rows::computed(memory)),
    ];
    tables
        .map(|(name, columns, rows)| {
            VirtualTable::new(INFORMATION_SCHEMA, name, columns, rows).requiring(Privilege::Process)
        })
        .into()
}

async fn log(source: Source) -> Result<Vec<Row>, SqlError> {
    let mut lines = gather(&source, recent_logs(), &Request::Log, LOG_METHOD, "").await?;
    let range = source.filter.time_range("TIME");
    lines.retain(|(_, line)| range.contains(&line.time_micros));
    lines.sort_by_key(|(_, line)| line.time_micros);
    let row = |([kind, address], line): (Origin, LogLine)| {
        let message = format!("[{}] {}", line.target, line.message);
        vec![source.precise_time(line.time_micros), kind, address, text(line.level), text(message)]
    };
    Ok(lines.into_iter().map(row).collect())
}

fn load(source: &Source) -> Vec<Row> {
    history().overview(since(source)).iter().map(|load| load_row(source, load)).collect()
}

async fn cluster_load(source: Source) -> Result<Vec<Row>, SqlError> {
    let since_micros = since(&source);
    let (local, request) = (history().overview(since_micros), Request::Load { since_micros });
    let points = gather(&source, local, &request, LOAD_METHOD, &encode(&since_micros)).await?;
    Ok(points.iter().map(|(origin, load)| [&origin[..], &load_row(&source, load)].concat()).collect())
}

fn load_row(source: &Source, load: &Overview) -> Row {
    let mut row = vec![source.time(load.time_micros)];
    row.extend(
        [load.interval_seconds, load.statements_per_second, load.errors_per_second].map(Datum::Double),
    );
    row.extend([load.latency_p50_seconds, load.latency_p99_seconds].map(double));
    row.extend([Datum::UInt(load.connections), double(load.cpu_cores_used), double(load.cpu_cores)]);
    row.extend(
        [load.memory_bytes, load.memory_limit_bytes, load.disk_used_bytes, load.disk_available_bytes]
            .map(unsigned),
    );
    row.extend(
        [
            load.memory_cache_bytes,
            load.memory_reserved_bytes,
            load.memory_work_bytes,
            load.memory_unaccounted_bytes,
        ]
        .map(unsigned),
    );
    row
}

fn memory(_: &Source) -> Vec<Row> {
    memory_rows(&[], &budget().report())
}

async fn cluster_memory(source: Source) -> Result<Vec<Row>, SqlError> {
    let mut reports = gather(&source, vec![budget().report()], &Request::Memory, MEMORY_METHOD, "").await?;
    // Components that share a process are measured at different moments, so their reports differ.
    let mut seen = BTreeSet::new();
    reports.retain(|(_, report)| seen.insert(report.process));
    Ok(reports.iter().flat_map(|(origin, report)| memory_rows(origin, report)).collect())
}

fn memory_rows(origin: &[Datum], report: &Report) -> Vec<Row> {
    let rows = report.consumers.iter().map(|usage| {
        let sizes = [Some(usage.bytes), usage.capacity, report.limit].map(unsigned);
        [origin, &[text(&usage.class), text(&usage.name)], &sizes, &[text(&report.pressure)]].concat()
    });
    rows.collect()
}

/// `TYPE` and `INSTANCE`.
type Origin = [Datum; 2];

/// Sends `request` to the other SQL nodes, and `method` with its argument to stores and PD members.
async fn gather<T: Serialize + DeserializeOwned>(
    source: &Source,
    local: Vec<T>,
    request: &Request,
    method: &str,
    argument: &str,
) -> Result<Vec<(Origin, T)>, SqlError> {
    let (node, components) = (&*source.node, cluster::components(source).await?);
    let local = &Bytes::from(encode(&local));
    let of_nodes = Peer::all(source).await?.into_iter().map(|peer| async move {
        let frame = if peer.is_local {
            Ok(local.clone())
        } else {
            peer.call(node, request).await.map(|(first, _)| first)
        };
        ("tidb", peer.info.address, frame)
    });
    let of_components = components.into_iter().map(|(kind, address)| async move {
        let response = peers::call(node, &address, method, argument.to_owned().into()).await;
        (kind, address, response.map(|(first, _)| first))
    });
    let (of_nodes, of_components) = join(join_all(of_nodes), join_all(of_components)).await;

    let (mut seen, mut all) = (BTreeSet::new(), Vec::new());
    for (kind, address, frame) in of_nodes.into_iter().chain(of_components) {
        match frame.and_then(|frame| decode::<Vec<T>>(&frame)) {
            Ok(mut items) => {
                // Components that share a process return the same items.
                items.retain(|item| seen.insert(encode(item)));
                all.extend(items.into_iter().map(|item| ([text(kind), text(&address)], item)));
            }
            Err(error) => source.warn(format!("Rows of {kind} instance {address} are missing: {error}")),
        }
    }
    Ok(all)
}
