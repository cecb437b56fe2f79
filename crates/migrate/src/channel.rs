//! Controls the target's replication channel `migrate`.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish};
use tidewater_binlog_client::{GtidSet, Position, TlsMode};
use tokio::time::{Instant, sleep};

use crate::accounts;
use crate::error::{MigrateError, Result};
use crate::options::Plan;
use crate::server::{Server, identifier, list, literal, qualified};
use crate::snapshot::Coordinates;
use crate::state::Baseline;

const NAME: &str = "'migrate'";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the target may fail to reach the source.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates the stopped channel at a snapshot.
pub(crate) async fn create(target: &mut Server, plan: &Plan, start: &Coordinates) -> Result<()> {
    remove(target).await?;
    let (source, tls) = (&plan.source, &plan.source.tls);
    let gtids = start.gtids.as_ref().map(GtidSet::to_string).unwrap_or_default();
    let texts = [
        ("HOST", &source.host),
        ("USER", &source.user),
        ("PASSWORD", &source.password),
        ("SSL_CA", &tls.ca),
        ("SSL_CERT", &tls.certificate),
        ("SSL_KEY", &tls.key),
        ("GTID_SET", &gtids),
    ];
    let mut options = texts.map(|(name, value)| format!("SOURCE_{name} = {}", literal(value))).to_vec();
    options
        .push(format!("SOURCE_PORT = {}, SOURCE_CONNECT_RETRY = 5, GET_SOURCE_PUBLIC_KEY = 1", source.port));
    options.push(format!("SOURCE_SSL_VERIFY_SERVER_CERT = {}", u8::from(tls.verifies_host)));
    if tls.mode != TlsMode::Preferred {
        options.push(format!("SOURCE_SSL = {}", u8::from(tls.mode == TlsMode::Required)));
    }
    options.push(if start.gtids.is_some() {
        "SOURCE_AUTO_POSITION = 1".to_owned()
    } else {
        options_of(&start.position)
    });
    run(target, &format!("CHANGE REPLICATION SOURCE TO {}", options.join(", "))).await
}

/// Limits the channel to what is moved, and to `only_tables` unless that is empty.
pub(crate) async fn filter(
    target: &mut Server,
    plan: &Plan,
    baseline: &Baseline,
    only_tables: &[String],
) -> Result<()> {
    let scope = &plan.scope;
    // Account statements count as changes to the database mysql.
    let accounts = (baseline.has_accounts && !scope.databases.is_empty()).then(|| "mysql".to_owned());
    let left_out = baseline.accounts.iter().chain(&baseline.omitted_accounts);
    let statement = format!(
        "CHANGE REPLICATION FILTER REPLICATE_DO_DB = ({}), REPLICATE_IGNORE_DB = ({}), REPLICATE_DO_TABLE = ({}), \
         REPLICATE_IGNORE_TABLE = ({}), REPLICATE_IGNORE_USER = ({}), REPLICATE_IGNORE_ACCOUNT = ({})",
        list(scope.databases.iter().map(|name| identifier(name)).chain(accounts)),
        if baseline.has_accounts { "" } else { "mysql" },
        only_tables.join(", "),
        list(scope.excluded.iter().map(|(database, name)| qualified(database, name))),
        list(accounts::reserved_users(plan).into_iter().map(literal)),
        list(left_out.map(|(user, host)| literal(&format!("{user}@{host}")))),
    );
    run(target, &statement).await
}

pub(crate) async fn start(target: &mut Server) -> Result<()> {
    // An interrupted migration may have left it running with UNTIL.
    stop(target).await?;
    run(target, "START REPLICA").await
}

pub(crate) async fn stop(target: &mut Server) -> Result<()> {
    run(target, "STOP REPLICA").await
}

pub(crate) async fn remove(target: &mut Server) -> Result<()> {
    let [state, ..] = status(target).await?;
    if !state.is_empty() {
        stop(target).await?;
        run(target, "RESET REPLICA ALL").await?;
    }
    Ok(())
}

/// Runs the stopped channel exactly up to `end`.
pub(crate) async fn advance_to(target: &mut Server, end: &Coordinates) -> Result<()> {
    let condition = match &end.gtids {
        Some(gtids) => format!("SQL_AFTER_GTIDS = '{gtids}'"),
        None => options_of(&end.position),
    };
    run(target, &format!("START REPLICA UNTIL {condition}")).await?;
    wait_for(target, end).await?;
    stop(target).await
}

/// Waits until everything up to `end` is applied.
pub(crate) async fn wait_for(target: &mut Server, end: &Coordinates) -> Result<()> {
    let (spinner, mut last_connected) =
        (ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear), Instant::now());
    loop {
        let [state, error, lag, file, offset, gtids, _] = status(target).await?;
        let position = Position { file: file.into(), offset: offset.parse().unwrap_or(0) };
        let has_arrived = match &end.gtids {
            Some(wanted) => gtids.parse::<GtidSet>().is_ok_and(|applied| applied.contains_all(wanted)),
            None => position >= end.position,
        };
        match state.as_str() {
            "running" | "stopped" if has_arrived => return Ok(()),
            "running" => last_connected = Instant::now(),
            "connecting" if error.is_empty() || last_connected.elapsed() < CONNECT_TIMEOUT => {}
            _ if error.is_empty() => {
                return Err(MigrateError::Replication("the channel was stopped".to_owned()));
            }
            _ => return Err(MigrateError::Replication(error)),
        }
        spinner.set_message(if lag.is_empty() { state } else { format!("at {position}, {lag} s behind") });
        sleep(POLL_INTERVAL).await;
    }
}

/// The values are empty if there is no channel.
pub(crate) async fn status(target: &mut Server) -> Result<[String; 7]> {
    let columns =
        "state, error_message, lag_seconds, applied_file, applied_position, applied_gtid_set, applied_rows";
    target
        .row(&format!("SELECT {columns} FROM information_schema.replica_status WHERE channel_name = {NAME}"))
        .await
}

fn options_of(position: &Position) -> String {
    format!("SOURCE_LOG_FILE = {}, SOURCE_LOG_POS = {}", literal(&position.file), position.offset)
}

async fn run(target: &mut Server, statement: &str) -> Result<()> {
    target.run(&format!("{statement} FOR CHANNEL {NAME}")).await
}
