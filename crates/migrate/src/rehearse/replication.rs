//! Tells whether the target has applied what the source has committed.

use std::time::Duration;

use tidewater_binlog_client::Position;
use tokio::time::{Instant, sleep};

use super::endpoint::Endpoint;
use crate::error::Result;

const WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The lag is reported in whole seconds.
const LAG_RESOLUTION: Duration = Duration::from_secs(1);
const STATUS: &str =
    "SELECT state, lag_seconds, applied_file, applied_position FROM information_schema.replica_status";

/// It has sessions of its own, which the settings of the log do not affect.
pub(super) struct Replication {
    pub source: Endpoint,
    target: Endpoint,
    /// `None` if the account cannot see the target's channels.
    has_channel: Option<bool>,
    /// The last wait timed out, so the next one is short.
    is_behind: bool,
}

pub(super) enum Progress {
    /// The target has applied all that preceded the call. The position of the source is known or not.
    CaughtUp(Option<Position>),
    Behind,
}

impl Replication {
    pub(super) async fn new(source: Endpoint, mut target: Endpoint) -> Result<Self> {
        let has_channel = target.query::<0>(STATUS).await?.ok().map(|channels| !channels.is_empty());
        Ok(Self { source, target, has_channel, is_behind: false })
    }

    pub(super) fn note(&self) -> Option<&'static str> {
        match self.has_channel {
            Some(true) => None,
            Some(false) => Some(
                "The target is not a replica. Rows that have changed since its copy count as differences.",
            ),
            None => {
                Some("The target's replication status is not readable, so its lag can count as a difference.")
            }
        }
    }

    /// Returns the end of the source's binary log, if it has one and the account can see it.
    pub(super) async fn position(&mut self) -> Result<Option<Position>> {
        for statement in ["SHOW BINARY LOG STATUS", "SHOW MASTER STATUS"] {
            if let Ok(mut rows) = self.source.query(statement).await? {
                return Ok(rows.pop().and_then(|[file, offset]| parse_position(&file, &offset)));
            }
        }
        Ok(None)
    }

    pub(super) async fn catch_up(&mut self) -> Result<Progress> {
        let end = self.position().await?;
        if self.has_channel != Some(true) {
            return Ok(Progress::CaughtUp(end));
        }
        if end.is_none() {
            sleep(LAG_RESOLUTION).await;
        }
        let deadline = Instant::now() + if self.is_behind { 10 * POLL_INTERVAL } else { WAIT_MAX };
        loop {
            let channels = self.target.require::<4>(STATUS).await?;
            // A position counts only if it is in the source's log; a channel can come from another server.
            let stem = |position: &Position| position.file.rsplit_once('.').map(|(stem, _)| stem.to_owned());
            let has_arrived =
                |[state, lag, file, offset]: &[String; 4]| match (&end, parse_position(file, offset)) {
                    (Some(end), Some(applied)) if stem(end) == stem(&applied) => applied >= *end,
                    _ => state == "running" && lag == "0",
                };
            self.is_behind = !channels.iter().all(has_arrived);
            if !self.is_behind {
                return Ok(Progress::CaughtUp(end));
            }
            if Instant::now() >= deadline || channels.iter().all(|[state, ..]| state != "running") {
                return Ok(Progress::Behind);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn disconnect(&mut self) {
        self.source.disconnect().await;
        self.target.disconnect().await;
    }
}

fn parse_position(file: &str, offset: &str) -> Option<Position> {
    Some(Position { file: file.into(), offset: offset.parse().ok()? })
}
