//! Keeps one run of each started channel on the node that owns schema changes.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_session::extensions::{Service, async_trait};
use tidewater_session::{Database, on_growing_stack};
use tidewater_types::SqlError;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::OnStart;
use crate::run::{self, Control};
use crate::status::{self, Activity};
use crate::store::{self, Locked, State};

/// How often ownership is checked and the status is published. Without a started channel nothing is polled.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// A run that takes longer to end is recovered at the next start, as after a crash.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct Supervisor(Arc<Shared>);

type Run = (Arc<Control>, AbortOnDropHandle<()>);

#[derive(Default)]
struct Shared {
    on_start: OnStart,
    db: OnceLock<Weak<Database>>,
    runs: Mutex<BTreeMap<String, Run>>,
    changed: Notify,
    shutdown: CancellationToken,
    tasks: TaskTracker,
}

impl Supervisor {
    pub(crate) fn new(on_start: OnStart) -> Self {
        Self(Arc::new(Shared { on_start, ..Shared::default() }))
    }

    pub(crate) fn database(&self) -> Option<Arc<Database>> {
        self.0.db.get()?.upgrade()
    }

    /// Returns the activity of a channel that runs on this node.
    pub(crate) fn activity(&self, channel: &str) -> Option<Activity> {
        self.0.runs.lock().get(channel).map(|(control, _)| control.activity.lock().clone())
    }

    async fn supervise(self) {
        let mut reported = Vec::new();
        while let Some(db) = self.database() {
            let is_active = self.round(db, &mut reported).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "failed to check the replication channels");
                true
            });
            match is_active {
                true => _ = timeout(ROUND_INTERVAL, self.0.changed.notified()).await,
                false => self.0.changed.notified().await,
            }
        }
    }

    /// Returns whether any channel is started.
    async fn round(&self, db: Arc<Database>, reported: &mut Vec<String>) -> Result<bool, SqlError> {
        let channels = store::channels(&db.services().client).await?;
        let is_owner = db.services().ddl.is_owner();
        for channel in &channels {
            let mut runs = self.0.runs.lock();
            match runs.get(&channel.name) {
                Some((control, _)) if !is_owner || channel.state != State::Running => control.stop.cancel(),
                None if is_owner && channel.state != State::Stopped => {
                    runs.insert(channel.name.clone(), self.spawn(Arc::clone(&db), channel.name.clone()));
                }
                _ => {}
            }
        }
        let is_active = channels.iter().any(|channel| channel.state != State::Stopped);
        status::publish(self, db.services(), channels, reported).await?;
        Ok(is_active)
    }

    fn spawn(&self, db: Arc<Database>, name: String) -> Run {
        let control = Arc::new(Control { stop: self.0.shutdown.child_token(), activity: Mutex::default() });
        let (shared, own) = (Arc::clone(&self.0), Arc::clone(&control));
        let task = self.0.tasks.spawn(on_growing_stack(Box::pin(async move {
            run::run(&db, &name, &own).await;
            shared.runs.lock().remove(&name);
            shared.changed.notify_one();
        })));
        (control, AbortOnDropHandle::new(task))
    }
}

#[async_trait]
impl Service for Supervisor {
    async fn start(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        self.0.db.get_or_init(|| Arc::downgrade(db));
        if self.0.on_start == OnStart::Stop {
            db.set_variable_default("skip_replica_start", "ON");
            let client = &db.services().client;
            for channel in store::channels(client).await? {
                let mut locked = Locked::open(client, &channel.name).await?;
                locked.channel.state = State::Stopped;
                locked.fence()?;
                locked.commit().await?;
            }
        }
        self.0
            .tasks
            .spawn(self.0.shutdown.clone().run_until_cancelled_owned(Box::pin(self.clone().supervise())));
        Ok(())
    }

    async fn reload(&self, _db: &Arc<Database>) -> Result<(), SqlError> {
        self.0.changed.notify_one();
        Ok(())
    }

    async fn stop(&self) {
        self.0.shutdown.cancel();
        self.0.tasks.close();
        _ = timeout(SHUTDOWN_TIMEOUT, self.0.tasks.wait()).await;
        self.0.runs.lock().clear();
    }
}
