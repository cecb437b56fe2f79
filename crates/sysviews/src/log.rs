//! `CLUSTER_LOG`: the recent log of each SQL node, store and PD member.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::{join, join_all};
use tidewater_proto::PeerError;
use tidewater_telemetry::{LOG_METHOD, LogLine, recent_logs};
use tidewater_types::SqlError;

use crate::cells::text;
use crate::peers::{self, Peer, Request, decode};
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Node, Privilege, Row, Rows, Source, VirtualTable, cluster};

const CLUSTER_LOG: Columns =
    columns! { TIME: DateTime6, TYPE INSTANCE: Text(64), LEVEL: Text(8), MESSAGE: Long };

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = VirtualTable::new(INFORMATION_SCHEMA, "CLUSTER_LOG", CLUSTER_LOG, Rows::fetched(rows));
    vec![table.requiring(Privilege::Process)]
}

async fn rows(source: Source) -> Result<Vec<Row>, SqlError> {
    let (node, mut components) = (&*source.node, Vec::new());
    // Without a connector, the store and PD run in this process.
    if node.connector.get().is_some() {
        for store in cluster::stores(&node.services).await? {
            components.extend(store.store.map(|store| ("tikv".to_owned(), store.address)));
        }
        for member in cluster::members(&node.services).await? {
            components.push(("pd".to_owned(), cluster::address_of(&member)));
        }
    }
    let of_nodes = Peer::all(&source).await?.into_iter().map(|peer| async move {
        let lines = node_log(node, &peer).await;
        ("tidb".to_owned(), peer.info.address, lines)
    });
    let of_components = components.into_iter().map(|(kind, address)| async move {
        let response = peers::call(node, &address, LOG_METHOD, Bytes::new()).await;
        (kind, address, response.and_then(|(frame, _)| decode(&frame)))
    });
    let (of_nodes, of_components) = join(join_all(of_nodes), join_all(of_components)).await;

    let (range, mut seen, mut rows) = (source.filter.time_range("TIME"), BTreeSet::new(), Vec::new());
    for (kind, address, lines) in of_nodes.into_iter().chain(of_components) {
        let lines = lines
            .inspect_err(|error| source.warn(format!("The log of {kind} {address} is missing: {error}")));
        for line in lines.into_iter().flatten().filter(|line| range.contains(&line.time_micros)) {
            let message = format!("[{}] {}", line.target, line.message);
            // Components that share a process return the same lines.
            if seen.insert((line.time_micros, message.clone())) {
                let time = source.precise_time(line.time_micros);
                rows.push((
                    line.time_micros,
                    vec![time, text(&kind), text(&address), text(line.level), text(message)],
                ));
            }
        }
    }
    rows.sort_by_key(|(micros, _)| *micros);
    Ok(rows.into_iter().map(|(_, row)| row).collect())
}

async fn node_log(node: &Node, peer: &Peer) -> Result<Vec<LogLine>, PeerError> {
    if peer.is_local { Ok(recent_logs()) } else { decode(&peer.call(node, &Request::Log).await?.0) }
}
