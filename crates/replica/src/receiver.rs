//! Reads the source's log into a bounded queue of units.

use std::sync::Arc;
use std::time::Duration;

use tidewater_binlog_client::{BinlogStream, ClientError, Connection, EventBody, StartAt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::assembler::Assembler;
use crate::failure::Failure;
use crate::memory::queue_cost;
use crate::prepared;
use crate::progress::{Progress, Unit};
use crate::run::{Context, setting};
use crate::source::Source;
use crate::statement::RowStatements;
use crate::status::Activity;

const UNIT_COST_MIN: usize = 1024;

/// A unit, and its share of the queue until it is committed.
pub(crate) type Queued = (Unit, OwnedSemaphorePermit);

/// Returns when the UNTIL condition holds or the queue is closed.
pub(crate) async fn receive(
    cx: Arc<Context>,
    progress: Progress,
    queue: mpsc::UnboundedSender<Queued>,
) -> Result<(), Failure> {
    let prepared = prepared::load(&cx.db.services().client, &cx.channel.name).await?;
    let mut assembler = Assembler::new(&cx, progress.clone(), prepared);
    if assembler.is_finished() {
        return Ok(());
    }
    let (mut stream, connected) = connect(&cx, &progress).await?;
    let capacity = queue_cost();
    let (space, mut connected) = (Arc::new(Semaphore::new(capacity)), Some(connected));
    let mut row_statements = RowStatements::default();
    while !assembler.is_finished() {
        let event = stream.next().await.map_err(|error| match assembler.position() {
            position if position.file.is_empty() => {
                Failure::from(error).at(&format!("the GTIDs '{}'", progress.gtids))
            }
            position => Failure::from(error).at(position),
        })?;
        let is_filtered = match (&event.body, assembler.open_transaction()) {
            (EventBody::Query(query), Some(origin)) => Box::pin(row_statements.is_filtered(&cx, query))
                .await
                .map_err(|failure| failure.at(origin))?,
            (EventBody::Query(_), None) => {
                row_statements.forget();
                false
            }
            _ => false,
        };
        match is_filtered {
            true => assembler.skip_statement(),
            false => assembler.push(event, stream.position())?,
        }
        {
            let mut activity = cx.control.activity.lock();
            // The source reports a bad position or a missing privilege in place of the first event.
            if let Some(connected) = connected.take() {
                let (channel, source) = (&cx.channel.name, &cx.channel.config.source);
                tracing::info!(channel, %source, position = %stream.position(), "replication started");
                *activity = connected;
            }
            activity.note_received(stream.position(), &assembler.units, assembler.incomplete_since());
        }
        for unit in assembler.units.drain(..) {
            delay(&cx, &unit).await;
            let cost = unit.cost + unit.statement.as_ref().map_or(0, |statement| statement.sql.len());
            // A spooled transaction takes the whole queue, and so commits alone.
            let cost = if unit.spool.is_some() { capacity } else { cost.clamp(UNIT_COST_MIN, capacity) };
            let share = Arc::clone(&space).acquire_many_owned(cost as u32).await;
            if queue.send((unit, share.expect("the semaphore is never closed"))).is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

async fn connect(cx: &Context, progress: &Progress) -> Result<(BinlogStream, Activity), ClientError> {
    let (config, services) = (&cx.channel.config, cx.db.services());
    let mut connection = Connection::open(&config.source).await?;
    let timeout = Duration::from_secs(setting(services, "replica_net_timeout"));
    connection.set_read_timeout(timeout);
    let source_id = connection.value("SELECT @@global.server_id").await?.parse().unwrap_or(0);
    let source_uuid = if connection.is_mariadb() {
        String::new()
    } else {
        connection.value("SELECT @@global.server_uuid").await?
    };
    if services.global_variable("server_uuid").as_ref() == Some(&source_uuid) {
        return Err(ClientError::Unsupported("a source with the replica's own server_uuid".to_owned()));
    }
    let source = Source::describe(&mut connection, &config.filter).await?;
    cx.source.get_or_init(|| source);
    let source_secs = connection.value("SELECT UNIX_TIMESTAMP()").await?.parse::<i64>();
    let connected_micros = services.clock.now_micros();
    // A source disconnects an earlier replica that has the same id, so the default of 1 will not do.
    let server_id = match setting(services, "server_id") {
        0 | 1 => cx.channel.replica_id,
        id => id as u32,
    };
    let start = if config.uses_gtids {
        StartAt::Gtids(&progress.gtids)
    } else {
        StartAt::Position(&progress.position)
    };
    let stream =
        BinlogStream::open(connection, server_id, start, config.heartbeat.unwrap_or(timeout / 2)).await?;
    let activity = Activity {
        epoch: progress.epoch,
        is_connected: true,
        connected_micros,
        source_id,
        source_uuid,
        clock_skew_secs: source_secs.map_or(0, |source| connected_micros / 1_000_000 - source),
        ..Activity::default()
    };
    Ok((stream, activity))
}

/// Waits until the transaction is `SOURCE_DELAY` old.
async fn delay(cx: &Context, unit: &Unit) {
    let delay_secs = i64::from(cx.channel.config.delay_secs);
    if delay_secs > 0 && unit.origin.timestamp != 0 {
        let age =
            cx.control.activity.lock().age_secs(unit.origin.timestamp, cx.db.services().clock.now_micros());
        if age < delay_secs {
            tokio::time::sleep(Duration::from_secs((delay_secs - age) as u64)).await;
        }
    }
}
