//! The life of a started channel: claim it, replicate, connect again, and record why it stopped.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tidewater_session::Database;
use tidewater_statement::Services;
use tidewater_types::SqlError;
use tokio_util::sync::CancellationToken;

use crate::failure::{Failure, fatal};
use crate::filter::Filter;
use crate::pipeline;
use crate::source::Source;
use crate::status::Activity;
use crate::store::{self, Channel, LastError, Locked, State};

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(250);
const UNAVAILABLE_DELAY: Duration = Duration::from_secs(1);

/// What a run shares with its supervisor.
pub(crate) struct Control {
    pub(crate) stop: CancellationToken,
    pub(crate) activity: Mutex<Activity>,
}

/// What the tasks of one connection to the source share.
pub(crate) struct Context {
    pub(crate) db: Arc<Database>,
    pub(crate) channel: Channel,
    pub(crate) control: Arc<Control>,
    pub(crate) source: OnceLock<Source>,
}

impl Context {
    pub(crate) fn source(&self) -> &Source {
        self.source.get().expect("the receiver describes the source before it reads an event")
    }

    pub(crate) fn filter(&self) -> &Filter {
        &self.source().filter
    }
}

/// Delays double up to `SOURCE_CONNECT_RETRY`. Only those of that length count towards `SOURCE_RETRY_COUNT`.
#[derive(Default)]
struct Retries {
    delay: Duration,
    count: u64,
}

pub(crate) async fn run(db: &Arc<Database>, name: &str, control: &Arc<Control>) {
    let mut retries = Retries::default();
    while !control.stop.is_cancelled() {
        let delay = match attempt(db, name, control, &mut retries).await {
            Ok(None) => return,
            Ok(Some(delay)) => delay,
            Err(error) => {
                tracing::warn!(channel = name, %error, "replication is interrupted and will be retried");
                control.activity.lock().apply_error = Some(last_error(db, error));
                UNAVAILABLE_DELAY
            }
        };
        control.stop.run_until_cancelled(tokio::time::sleep(delay)).await;
    }
}

/// Replicates over one connection. Returns the delay before the next, if there is to be one.
async fn attempt(
    db: &Arc<Database>,
    name: &str,
    control: &Arc<Control>,
    retries: &mut Retries,
) -> Result<Option<Duration>, SqlError> {
    let cluster_id = store::cluster_id(&db.services().client).await?;
    let mut locked = Locked::open(&db.services().client, name).await?;
    match locked.channel.state {
        State::Stopped => return Ok(None),
        State::Stopping => return mark_stopped(locked).await.map(|()| None),
        // Catching up would repeat the very mistake that a restore to an earlier time is meant to undo.
        State::Running if locked.channel.cluster_id != cluster_id => {
            let error = fatal(
                "The channel was restored from a backup. Run START REPLICA to follow the source again.",
            );
            locked.channel.source_error = Some(last_error(db, error));
            return mark_stopped(locked).await.map(|()| None);
        }
        State::Running => locked.fence()?,
    }
    locked.commit().await?;
    let epoch = locked.progress.epoch;
    let cx = Arc::new(Context {
        db: Arc::clone(db),
        channel: locked.channel.clone(),
        control: Arc::clone(control),
        source: OnceLock::new(),
    });
    let replication = Box::pin(pipeline::replicate(&cx, locked.progress.clone()));
    drop(locked);
    let result = AssertUnwindSafe(replication).catch_unwind().await;
    if std::mem::take(&mut control.activity.lock().is_connected) {
        *retries = Retries::default();
    }
    let (source_error, apply_error) = match result.unwrap_or_else(|_| Err(internal_error())) {
        _ if control.stop.is_cancelled() => return Ok(None),
        Err(Failure::Superseded) => return Ok(Some(UNAVAILABLE_DELAY)),
        Err(Failure::Unavailable(error)) => return Err(error),
        Err(Failure::Disconnected(mut error)) => {
            error.message =
                format!("Connection to source '{}' failed: {}", cx.channel.config.source, error.message);
            if let Some(delay) = retries.next_delay(&cx.channel) {
                tracing::warn!(channel = name, %error, ?delay, "reconnecting to the replication source");
                control.activity.lock().source_error = Some(last_error(db, error));
                return Ok(Some(delay));
            }
            (Some(error), None)
        }
        Err(Failure::Source(error)) => (Some(error), None),
        Err(Failure::Apply(error)) => (None, Some(error)),
        Ok(()) => (None, None),
    };
    let mut locked = Locked::open(&db.services().client, name).await?;
    if locked.progress.epoch == epoch {
        locked.channel.source_error = source_error.map(|error| last_error(db, error));
        locked.channel.apply_error = apply_error.map(|error| last_error(db, error));
        mark_stopped(locked).await?;
    }
    Ok(None)
}

async fn mark_stopped(mut locked: Locked) -> Result<(), SqlError> {
    locked.channel.state = State::Stopped;
    locked.fence()?;
    locked.commit().await?;
    let Channel { name, source_error, apply_error, .. } = &locked.channel;
    match source_error.as_ref().or(apply_error.as_ref()) {
        Some(error) => {
            tracing::error!(channel = name, code = error.code, error = error.message, "replication stopped")
        }
        None => tracing::info!(channel = name, position = %locked.progress.position, "replication stopped"),
    }
    Ok(())
}

impl Retries {
    fn next_delay(&mut self, channel: &Channel) -> Option<Duration> {
        let longest = Duration::from_secs(channel.config.connect_retry_secs.into());
        self.delay = (self.delay * 2).max(FIRST_RETRY_DELAY).min(longest);
        self.count += u64::from(self.delay == longest);
        (channel.config.retry_count == 0 || self.count <= channel.config.retry_count).then_some(self.delay)
    }
}

/// The failure of a task that has panicked.
pub(crate) fn internal_error() -> Failure {
    Failure::Apply(fatal("internal error; see the server's log"))
}

pub(crate) fn setting(services: &Services, name: &str) -> u64 {
    services.global_variable(name).and_then(|value| value.parse().ok()).unwrap_or(0)
}

fn last_error(db: &Database, error: SqlError) -> LastError {
    LastError { code: error.code, message: error.message, at_micros: db.services().clock.now_micros() }
}
