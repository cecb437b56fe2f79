//! The state of the channels in `SHOW REPLICA STATUS`, `information_schema.replica_status` and the metrics.

mod show;

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use tidewater_accounts::{Privileges, Rights};
use tidewater_binlog_client::{GtidSet, Position};
use tidewater_session::extensions::{Column, Rows, Source, VirtualTable};
use tidewater_statement::{Row, Services, optional, text};
use tidewater_txn::TxnKind;
use tidewater_types::{Datum, ErrorCode, SqlError};

use crate::progress::{End, Progress, Unit};
use crate::store::{self, Channel, LastError, State};
use crate::supervisor::Supervisor;
pub(crate) use show::{Spelling, show};

/// For this long after connecting, an empty queue does not yet mean that there is no backlog.
const SETTLING_MICROS: i64 = 200_000;

/// What only the node that runs a channel knows. It stores a copy for the others every second.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Activity {
    pub(crate) epoch: u64,
    pub(crate) is_connected: bool,
    pub(crate) connected_micros: i64,
    pub(crate) source_id: u32,
    pub(crate) source_uuid: String,
    /// The local clock minus the source's.
    pub(crate) clock_skew_secs: i64,
    pub(crate) received: Position,
    pub(crate) received_gtids: GtidSet,
    /// The source's times of the uncommitted units.
    pub(crate) pending: VecDeque<u32>,
    pub(crate) incomplete_since: Option<u32>,
    /// Errors after which the channel tries again.
    pub(crate) source_error: Option<LastError>,
    pub(crate) apply_error: Option<LastError>,
}

impl Activity {
    pub(crate) fn note_received(
        &mut self,
        position: &Position,
        units: &[Unit],
        incomplete_since: Option<u32>,
    ) {
        self.received.clone_from(position);
        self.incomplete_since = incomplete_since;
        for unit in units {
            self.pending.push_back(unit.origin.timestamp);
            if let (Some(gtid), End::Committed(_) | End::Skipped(_)) = (&unit.origin.gtid, &unit.end) {
                self.received_gtids.insert(gtid);
            }
        }
    }

    pub(crate) fn note_committed(&mut self, units: usize) {
        self.pending.drain(..units.min(self.pending.len()));
    }

    pub(crate) fn age_secs(&self, source_timestamp: u32, now_micros: i64) -> i64 {
        (now_micros / 1_000_000 - self.clock_skew_secs - i64::from(source_timestamp)).max(0)
    }

    fn oldest_unapplied(&self) -> Option<u32> {
        self.pending.iter().copied().find(|timestamp| *timestamp != 0).or(self.incomplete_since)
    }
}

#[derive(Default)]
struct Status {
    channel: Channel,
    progress: Progress,
    activity: Activity,
    /// The age of the oldest transaction that is not applied; unknown without a connection.
    lag_secs: Option<i64>,
}

impl Status {
    async fn load(
        supervisor: &Supervisor,
        services: &Services,
        channels: Vec<Channel>,
    ) -> Result<Vec<Self>, SqlError> {
        let mut all = Vec::new();
        for mut channel in channels.into_iter().filter(Channel::has_source) {
            let mut activity = match supervisor.activity(&channel.name) {
                Some(activity) => activity,
                None => {
                    let txn = store::begin(&services.client, TxnKind::Optimistic).await?;
                    store::get(&txn, &store::activity_key(&channel.name)).await?.unwrap_or_default()
                }
            };
            let progress = store::progress(&services.client, &channel.name).await?;
            activity.is_connected &= activity.epoch == progress.epoch && channel.state != State::Stopped;
            if channel.state != State::Stopped {
                (channel.source_error, channel.apply_error) =
                    (activity.source_error.take(), activity.apply_error.take());
            }
            if !activity.is_connected || activity.received < progress.position {
                activity.received = progress.position.clone();
            }
            let now = services.clock.now_micros();
            let lag_secs = match activity.oldest_unapplied() {
                _ if !activity.is_connected => None,
                Some(timestamp) => Some(activity.age_secs(timestamp, now)),
                None => (now - activity.connected_micros >= SETTLING_MICROS).then_some(0),
            };
            all.push(Self { channel, progress, activity, lag_secs });
        }
        Ok(all)
    }

    fn error(&self) -> Option<&LastError> {
        self.channel.apply_error.as_ref().or(self.channel.source_error.as_ref())
    }

    fn state(&self) -> &'static str {
        match self.channel.state {
            State::Stopped if self.error().is_some() => "failed",
            State::Stopped => "stopped",
            State::Stopping => "stopping",
            State::Running if self.activity.is_connected => "running",
            State::Running => "connecting",
        }
    }
}

pub(crate) fn check_privilege(privileges: &Privileges) -> Result<(), SqlError> {
    match privileges.has_global(Rights::SUPER) {
        true => Ok(()),
        false => privileges.check_global(Rights::REPLICATION_CLIENT, "SUPER, REPLICATION CLIENT"),
    }
}

type Field = (&'static str, Column, fn(&Status) -> Datum);

const FIELDS: &[Field] = &[
    ("CHANNEL_NAME", Column::Text(64), |s| text(&s.channel.name)),
    ("SOURCE", Column::Long, |s| text(s.channel.config.source.to_string())),
    ("STATE", Column::Text(16), |s| text(s.state())),
    ("LAG_SECONDS", Column::Int, |s| s.lag_secs.map_or(Datum::Null, Datum::Int)),
    ("APPLIED_FILE", Column::Long, |s| text(&*s.progress.position.file)),
    ("APPLIED_POSITION", Column::UInt, |s| Datum::UInt(s.progress.position.offset)),
    ("APPLIED_GTID_SET", Column::Long, |s| text(s.progress.gtids.to_string())),
    ("APPLIED_TRANSACTIONS", Column::UInt, |s| Datum::UInt(s.progress.transactions)),
    ("APPLIED_ROWS", Column::UInt, |s| Datum::UInt(s.progress.rows)),
    ("SKIPPED_TRANSACTIONS", Column::UInt, |s| Datum::UInt(s.progress.skipped_transactions)),
    ("HAS_PARTIAL_TRANSACTION", Column::Int, |s| Datum::Int(s.progress.partial.is_some().into())),
    ("ERROR_NUMBER", Column::UInt, |s| Datum::UInt(s.error().map_or(0, |error| error.code.into()))),
    ("ERROR_MESSAGE", Column::Long, |s| optional(s.error().map(|error| &error.message))),
];

pub(crate) fn table(supervisor: Supervisor) -> VirtualTable {
    let columns: Vec<_> = FIELDS.iter().map(|(name, column, _)| (*name, *column)).collect();
    let rows = Rows::fetched(move |source| rows(supervisor.clone(), source));
    VirtualTable::new("information_schema", "REPLICA_STATUS", &columns, rows)
}

async fn rows(supervisor: Supervisor, source: Source) -> Result<Vec<Row>, SqlError> {
    check_privilege(&source.privileges)?;
    let db = supervisor.database().ok_or_else(|| SqlError::with(ErrorCode::ServerShutdown, &[]))?;
    let all = Status::load(&supervisor, db.services(), store::channels(&db.services().client).await?).await?;
    Ok(all.iter().map(|status| FIELDS.iter().map(|(.., value)| value(status)).collect()).collect())
}

/// Stores the activity of this node's runs, and sets the metrics. `reported` has the channels of the last call.
pub(crate) async fn publish(
    supervisor: &Supervisor,
    services: &Services,
    channels: Vec<Channel>,
    reported: &mut Vec<String>,
) -> Result<(), SqlError> {
    for Channel { name, .. } in &channels {
        let Some(mut activity) = supervisor.activity(name) else { continue };
        activity.pending = activity.oldest_unapplied().into_iter().collect();
        let (mut txn, key) =
            (store::begin(&services.client, TxnKind::Optimistic).await?, store::activity_key(name));
        if store::get::<Activity>(&txn, &key).await?.as_ref() != Some(&activity) {
            store::put(&mut txn, key, &activity)?;
            store::commit(&mut txn).await?;
        }
    }
    let all = Status::load(supervisor, services, channels).await?;
    for name in reported.drain(..).filter(|name| all.iter().all(|status| status.channel.name != *name)) {
        set_metrics(&name, None);
    }
    for status in all {
        set_metrics(&status.channel.name, Some(&status));
        reported.push(status.channel.name);
    }
    Ok(())
}

fn set_metrics(channel: &str, status: Option<&Status>) {
    let labels = [("channel", channel.to_owned())];
    let is_running = status.is_some_and(|status| status.activity.is_connected);
    metrics::gauge!("tidewater_replication_running", &labels).set(u8::from(is_running));
    let lag = status.and_then(|status| status.lag_secs).map_or(f64::NAN, |lag| lag as f64);
    metrics::gauge!("tidewater_replication_lag_seconds", &labels).set(lag);
    if let Some(Status { progress, .. }) = status {
        metrics::counter!("tidewater_replication_transactions_total", &labels)
            .absolute(progress.transactions);
        metrics::counter!("tidewater_replication_rows_total", &labels).absolute(progress.rows);
    }
}
