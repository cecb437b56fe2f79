//! CHANGE REPLICATION, START, STOP and RESET REPLICA, and SHOW REPLICA STATUS.

use std::sync::Arc;
use std::time::Duration;

use tidewater_accounts::Rights;
use tidewater_binlog_client::Position;
use tidewater_parser::ast::{Command, ReplicaAction, ReplicaCommand};
use tidewater_session::Database;
use tidewater_session::extensions::{CommandHandler, Effect, ResultTable, StatementContext, async_trait};
use tidewater_statement::error::{from_exec, unsupported};
use tidewater_statement::internal::after_commit;
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

use crate::config::Until;
use crate::status::{self, Spelling};
use crate::store::{self, CHANNELS_MAX, Channel, Locked, State};
use crate::supervisor::Supervisor;

const fn error(number: u16, template: &'static str) -> ErrorDefinition {
    ErrorDefinition::new(number, b"HY000", template)
}

const NOT_CONFIGURED: ErrorDefinition =
    error(1200, "The server is not configured as replica; fix with CHANGE REPLICATION SOURCE TO");
const NO_SUCH_CHANNEL: ErrorDefinition = error(3074, "Replica channel '%s' does not exist.");
const BAD_CHANNEL_NAME: ErrorDefinition =
    error(3076, "Couldn't create channel: Channel name is either invalid or too long.");
const TOO_MANY_CHANNELS: ErrorDefinition =
    error(3080, "Maximum number of replication channels allowed exceeded.");
const MUST_STOP: ErrorDefinition = error(
    3081,
    "This operation cannot be performed with running replication threads; run STOP REPLICA FOR CHANNEL '%s' first",
);
const ALREADY_RUNNING: ErrorDefinition =
    error(3083, "Replication thread(s) for channel '%s' are already running.");
const ALREADY_STOPPED: ErrorDefinition =
    error(3084, "Replication thread(s) for channel '%s' are already stopped.");
const AMBIGUOUS_CHANNEL: ErrorDefinition =
    error(3079, "Multiple channels exist on the replica. Please provide channel name as an argument.");

const NAME_BYTES_MAX: usize = 64;
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct Commands(pub(crate) Supervisor);

#[async_trait]
impl CommandHandler for Commands {
    fn effect(&self, command: &Command) -> Option<Effect> {
        let Command::Replica(command) = command else { return None };
        Some(if spelling(&command.action).is_some() { Effect::Read } else { Effect::Commit })
    }

    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        let Command::Replica(command) = command else { return Err(unsupported("this command")) };
        if let Some(spelling) = spelling(&command.action) {
            status::check_privilege(&cx.privileges)?;
            let channels = addressed(cx, command).await?;
            return status::show(&self.0, &cx.services, channels, spelling).await.map(Some);
        }
        match command.action {
            ReplicaAction::Reset | ReplicaAction::ResetAll => {
                cx.privileges.check_global(Rights::RELOAD, "RELOAD")?
            }
            _ => cx.require_admin("SUPER or REPLICATION_SLAVE_ADMIN")?,
        }
        let mut channels = addressed(cx, command).await?;
        match &command.action {
            ReplicaAction::Start(until) => {
                channels.retain(Channel::has_source);
                let result = start(cx, &channels, Until::parse(until)?).await;
                db.reload_services(cx).await.and(result)?;
            }
            ReplicaAction::Stop => {
                for channel in &channels {
                    stop(db, cx, &channel.name).await?;
                }
            }
            action => {
                channels.iter().try_for_each(require_stopped)?;
                for channel in &channels {
                    change(cx, &channel.name, action).await?;
                }
            }
        }
        Ok(None)
    }
}

fn spelling(action: &ReplicaAction) -> Option<Spelling> {
    match action {
        ReplicaAction::ShowStatus => Some(Spelling::Replica),
        ReplicaAction::ShowSlaveStatus => Some(Spelling::Slave),
        _ => None,
    }
}

/// Returns the channels to which a statement applies, including one that it creates.
async fn addressed(cx: &StatementContext, command: &ReplicaCommand) -> Result<Vec<Channel>, SqlError> {
    let mut channels = store::channels(&cx.services.client).await?;
    let (count, name) = (channels.len(), command.channel.clone().unwrap_or_default());
    let changes_source = matches!(command.action, ReplicaAction::ChangeSource(_));
    if changes_source || command.channel.is_some() {
        channels.retain(|channel| channel.name == name);
    }
    match command.action {
        _ if !channels.is_empty() => Ok(channels),
        _ if !changes_source && !name.is_empty() => Err(NO_SUCH_CHANNEL.with(&[&name])),
        ReplicaAction::ChangeSource(_) if name.len() > NAME_BYTES_MAX => Err(BAD_CHANNEL_NAME.with(&[])),
        ReplicaAction::ChangeSource(_) if count >= CHANNELS_MAX => Err(TOO_MANY_CHANNELS.with(&[])),
        ReplicaAction::ChangeSource(_) | ReplicaAction::ChangeFilter(_) => {
            Ok(vec![Channel { name, ..Channel::default() }])
        }
        _ => Ok(channels),
    }
}

fn require_stopped(channel: &Channel) -> Result<(), SqlError> {
    if channel.state == State::Stopped { Ok(()) } else { Err(MUST_STOP.with(&[&channel.name])) }
}

async fn change(cx: &StatementContext, name: &str, action: &ReplicaAction) -> Result<(), SqlError> {
    let mut locked = Locked::open(&cx.services.client, name).await?;
    let Locked { channel, progress, .. } = &mut locked;
    require_stopped(channel)?;
    (channel.source_error, channel.apply_error, channel.config.until) = (None, None, None);
    match action {
        ReplicaAction::ChangeSource(options) => {
            // The source decides what runs here, with all privileges.
            cx.privileges.check_restricted("RESTRICTED_PRIV_ADMIN")?;
            channel.config.change(progress, options)?;
            if options.iter().any(|option| option.name == "SOURCE_GTID_SET") {
                channel.declared_gtids = declared_gtids(cx);
            }
            let limit = crate::memory::transaction_cost_max();
            if channel.config.transaction_memory_limit > limit
                && options.iter().any(|option| option.name == "TRANSACTION_MEMORY_LIMIT")
            {
                let message =
                    format!("The memory budget reduces TRANSACTION_MEMORY_LIMIT to {limit} on this node");
                cx.warnings.push(tidewater_types::Warning::new(ErrorCode::UnknownError, message));
            }
        }
        ReplicaAction::ChangeFilter(options) => {
            options.iter().try_for_each(|option| channel.config.filter.set(option))?
        }
        // As in MySQL the executed GTIDs remain, so that a new source does not send them again.
        ReplicaAction::Reset | ReplicaAction::ResetAll => {
            (progress.position, progress.skip_counter) = (Position::default(), 0)
        }
        _ => return Err(unsupported("this command")),
    }
    locked.fence()?;
    if *action == ReplicaAction::ResetAll { locked.delete().await } else { locked.commit().await }
}

async fn start(cx: &StatementContext, channels: &[Channel], until: Option<Until>) -> Result<(), SqlError> {
    let skip_counter = crate::run::setting(&cx.services, "sql_replica_skip_counter");
    let stopped = channels.iter().filter(|channel| channel.state == State::Stopped).count();
    if channels.is_empty() {
        return Err(NOT_CONFIGURED.with(&[]));
    } else if stopped > 1 && (skip_counter > 0 || until.is_some()) {
        return Err(AMBIGUOUS_CHANNEL.with(&[]));
    } else if stopped == 1 && skip_counter > 0 {
        // In this order a crash loses the request, and cannot repeat it.
        cx.services.system_sql()?.query("SET GLOBAL sql_replica_skip_counter = 0").await?;
    }
    let (declared, cluster_id) = (declared_gtids(cx), store::cluster_id(&cx.services.client).await?);
    for Channel { name, .. } in channels {
        let mut locked = Locked::open(&cx.services.client, name).await?;
        let Locked { channel, progress, .. } = &mut locked;
        match channel.state {
            State::Running => {
                note(cx, ALREADY_RUNNING, name);
                continue;
            }
            _ if !channel.has_source() => return Err(NOT_CONFIGURED.with(&[])),
            _ => require_stopped(channel)?,
        }
        if channel.declared_gtids != declared {
            let malformed = |_| SqlError::with(ErrorCode::MalformedGtidSetSpecification, &[&declared]);
            progress.gtids.extend(&declared.parse().map_err(malformed)?);
            channel.declared_gtids.clone_from(&declared);
        }
        progress.skip_counter = skip_counter;
        (channel.state, channel.config.until) = (State::Running, until.clone());
        (channel.source_error, channel.apply_error) = (None, None);
        locked.bind(cluster_id);
        locked.fence()?;
        locked.commit().await?;
    }
    Ok(())
}

async fn stop(db: &Arc<Database>, cx: &StatementContext, name: &str) -> Result<(), SqlError> {
    let client = &cx.services.client;
    let mut locked = Locked::open(client, name).await?;
    if locked.channel.state == State::Stopped {
        note(cx, ALREADY_STOPPED, name);
        return Ok(());
    }
    locked.channel.state = State::Stopping;
    locked.commit().await?;
    db.reload_services(cx).await?;
    while store::channels(client)
        .await
        .map_err(after_commit)?
        .iter()
        .any(|channel| channel.name == name && channel.state == State::Stopping)
    {
        cx.interrupt.interruptible(tokio::time::sleep(STOP_POLL_INTERVAL)).await.map_err(from_exec)?;
    }
    if store::progress(client, name).await.map_err(after_commit)?.partial.is_some() {
        let message =
            format!("Channel '{name}' has applied only a part of a transaction; START REPLICA completes it");
        cx.warnings.push(tidewater_types::Warning::new(ErrorCode::UnknownError, message));
    }
    Ok(())
}

/// Dumps of MySQL and MariaDB set these variables to the transactions that they contain.
fn declared_gtids(cx: &StatementContext) -> String {
    let value = |name| cx.services.global_variable(name).unwrap_or_default().replace('+', "");
    ["gtid_purged", "gtid_slave_pos"].map(value).join(",")
}

fn note(cx: &StatementContext, definition: ErrorDefinition, channel: &str) {
    cx.warnings.push_note(definition.number(), definition.with(&[&channel]).message);
}
