//! Tables that combine the rows of all SQL nodes.
//!
//! Each node computes its rows with the reader's account, time zone and filter, and streams the columns that the query
//! uses. Columns are requested by name, so that nodes of different releases can cooperate.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use tidewater_accounts::{AccountName, Privileges};
use tidewater_proto::{PeerError, PeerStream};
use tidewater_types::{Datum, Json, SqlError, Time, TimeZone};

use crate::cells::text;
use crate::peers::{Peer, Request, decode, encode, failed};
use crate::{Batches, Column, Filter, Node, Row, Rows, Source, VirtualTable};

/// The column that receives the address of the node.
const INSTANCE: &str = "INSTANCE";

/// The time for a node that has accepted a request to send its next frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);

const ROWS_PER_FRAME: usize = 128;

#[derive(Serialize, Deserialize)]
pub(crate) struct RowsRequest {
    schema: String,
    table: String,
    columns: Vec<String>,
    filter: Filter,
    account: Option<AccountName>,
    roles: Vec<AccountName>,
    time_zone: String,
}

/// The first frame of a response is empty. It shows that the node is alive.
#[derive(Default, Serialize, Deserialize)]
struct Frame {
    rows: Vec<Vec<Option<Cell>>>,
    warnings: Vec<String>,
}

/// Declares `CLUSTER_<name>`.
pub(crate) fn cluster_form(local: &VirtualTable) -> VirtualTable {
    let columns = [&[(INSTANCE, Column::Text(64))], &local.columns[..]].concat();
    let local_rows = local.rows.clone();
    let rows = Rows::streamed(move |source| {
        local_rows.start(source).map_ok(|mut rows| {
            rows.iter_mut().for_each(|row| row.insert(0, Datum::Null));
            rows
        })
    });
    let name = format!("CLUSTER_{}", local.name);
    let mut table = VirtualTable::new(local.schema, &name, &columns, rows).requiring(local.privilege);
    table.invisible_columns = local.invisible_columns;
    table.across_nodes()
}

/// Starts the scan on all nodes at once, and returns their rows node by node.
pub(crate) async fn gather(table: VirtualTable, source: Source) -> Result<Batches, SqlError> {
    let mut peers = Peer::all(&source).await?;
    peers.retain(|peer| source.filter.admits_text(INSTANCE, &peer.info.address));
    let (table, source, instance) = (&table, &source, table.position(INSTANCE));
    let started = peers.into_iter().map(|peer| async move {
        let address = text(&peer.info.address);
        let rows =
            if peer.is_local { table.rows.start(source.clone()) } else { fetch(peer, table, source).await };
        rows.map_ok(move |mut rows| {
            if let Some(instance) = instance {
                rows.iter_mut().for_each(|row| row[instance] = address.clone());
            }
            rows
        })
    });
    Ok(stream::iter(join_all(started).await).flatten().boxed())
}

async fn fetch(peer: Peer, table: &VirtualTable, source: &Source) -> Batches {
    let width = table.columns.len();
    let read: Vec<_> =
        (0..width).filter(|position| source.filter.reads(table.columns[*position].0)).collect();
    let zone = match source.time_zone.name() {
        // The other node may have another system time zone.
        "SYSTEM" => &TimeZone::fixed(source.time_zone.offset_seconds(source.now_micros)),
        _ => &source.time_zone,
    };
    let request = Request::Rows(Box::new(RowsRequest {
        schema: table.schema.to_owned(),
        table: table.name.clone(),
        columns: read.iter().map(|position| table.columns[*position].0.to_owned()).collect(),
        filter: Filter::clone(&source.filter),
        account: source.privileges.account.clone(),
        roles: source.privileges.roles().to_vec(),
        time_zone: zone.name().to_owned(),
    }));
    let frames = match peer.call(&source.node, &request).await {
        Ok((_, frames)) => frames,
        Err(error) => stream::iter([Err(error)]).boxed(),
    };
    let source = source.clone();
    let row = move |cells: Vec<Option<Cell>>| {
        let mut row = vec![Datum::Null; width];
        for (position, cell) in read.iter().zip(cells) {
            row[*position] = cell.map_or(Datum::Null, Cell::into_datum);
        }
        row
    };
    let batches = stream::try_unfold(frames, next_frame).map(move |frame| {
        let frame = frame.inspect_err(|error| peer.warn(&source, error)).unwrap_or_default();
        frame.warnings.into_iter().for_each(|warning| source.warn(warning));
        Ok(frame.rows.into_iter().map(&row).collect())
    });
    batches.boxed()
}

async fn next_frame(mut frames: PeerStream) -> Result<Option<(Frame, PeerStream)>, PeerError> {
    let frame =
        tokio::time::timeout(FRAME_TIMEOUT, frames.try_next()).await.map_err(|_| failed("timed out"))??;
    frame.map(|frame| Ok((decode(&frame)?, frames))).transpose()
}

/// Computes this node's rows for another node.
pub(crate) fn serve(node: &Arc<Node>, request: RowsRequest) -> Result<PeerStream, PeerError> {
    let table = node.registry.named(&request.schema, &request.table).ok_or(PeerError::Unsupported)?.clone();
    let privileges = Privileges::new(node.host.accounts(), request.account, &request.roles);
    table.check(&privileges).map_err(|error| failed(error.message))?;
    let zone = TimeZone::parse(&request.time_zone).map_err(failed)?;
    let source =
        Source { filter: Arc::new(request.filter), ..Source::without_session(node, privileges, zone) };
    let read: Vec<_> = request.columns.iter().map(|name| table.position(name)).collect();
    // The last, empty batch carries the remaining warnings.
    let batches = table.rows.start(source.clone()).chain(stream::iter([Ok(Vec::new())]));
    let frames = batches.map_err(|error| failed(error.message)).map_ok(move |mut rows| {
        rows.retain(|row| {
            table.columns.iter().zip(row).all(|((name, _), value)| source.filter.admits(name, value))
        });
        let cells = |row: &Row| read.iter().map(|position| Cell::of(row.get((*position)?)?)).collect();
        let frame = |rows: &[Row]| Frame { rows: rows.iter().map(cells).collect(), warnings: Vec::new() };
        let mut frames: Vec<_> = rows.chunks(ROWS_PER_FRAME).map(frame).collect();
        let warnings = source.warnings.take().into_iter().map(|warning| warning.message).collect();
        frames.push(Frame { rows: Vec::new(), warnings });
        stream::iter(frames).map(Ok::<_, PeerError>)
    });
    let frames = stream::iter([Ok(Frame::default())]).chain(frames.try_flatten());
    Ok(frames.map_ok(|frame| encode(&frame).into()).boxed())
}

/// A value other than NULL.
#[derive(Serialize, Deserialize)]
enum Cell {
    Int(i64),
    UInt(u64),
    DoubleBits(u64),
    Text(String),
    Time(u64),
    Duration(i64),
    Json(String),
}

impl Cell {
    fn of(value: &Datum) -> Option<Self> {
        Some(match value {
            Datum::Null => return None,
            Datum::Int(value) => Self::Int(*value),
            Datum::UInt(value) => Self::UInt(*value),
            Datum::Float(value) => Self::DoubleBits(f64::from(*value).to_bits()),
            Datum::Double(value) => Self::DoubleBits(value.to_bits()),
            Datum::Decimal(value) => Self::Text(value.to_string()),
            Datum::Bytes(value) => Self::Text(String::from_utf8_lossy(value).into_owned()),
            Datum::Time(value) => Self::Time(value.packed()),
            Datum::Duration(value) => Self::Duration(value.micros()),
            Datum::Json(value) => Self::Json(value.to_string()),
        })
    }

    fn into_datum(self) -> Datum {
        match self {
            Self::Int(value) => Datum::Int(value),
            Self::UInt(value) => Datum::UInt(value),
            Self::DoubleBits(bits) => Datum::Double(f64::from_bits(bits)),
            Self::Text(value) => text(value),
            Self::Time(packed) => Time::from_packed(packed).map_or(Datum::Null, Datum::Time),
            Self::Duration(micros) => Datum::Duration(tidewater_types::Duration::from_micros_clamped(micros)),
            Self::Json(value) => Json::parse(&value).map_or(Datum::Null, Datum::Json),
        }
    }
}
