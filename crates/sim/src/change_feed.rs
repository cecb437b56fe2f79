//! Checks the change stream against snapshots, and the binary log against the change stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidewater_catalog::ColumnInfo;
use tidewater_cdc::{ChangeStream, Event, FeedError};
use tidewater_codec::{StartTs, TimeStamp, physical_key};
use tidewater_ddl::{SchemaCache, table_layout};
use tidewater_session::Session;
use tidewater_txn::{TxnClient, TxnOptions};
use tidewater_types::{Datum, TimeZone};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::history::History;
use crate::sql::insist;

/// From this seed on, SQL workloads write a binary log and have a consumer of their changes.
pub const FIRST_CHANGE_FEED_SEED: u64 = 1_000_000;

/// The columns that no schema change of the workloads removes.
const COLUMNS: [&str; 3] = ["id", "v", "number"];
const PAUSE: Duration = Duration::from_millis(150);

/// How often each row occurs in each table.
type Rows = BTreeMap<(String, BTreeMap<String, String>), i64>;

/// The result of replaying the stream.
#[derive(Clone, Default)]
struct Replay {
    resolved: TimeStamp,
    rows: Rows,
    commits: Vec<u64>,
}

pub(crate) struct Follower {
    client: TxnClient,
    replay: watch::Receiver<Replay>,
}

impl Follower {
    /// Starts before the first table exists.
    pub(crate) async fn start(client: TxnClient, history: Arc<History>) -> Self {
        let resolved = client.current_timestamp().await.expect("a healthy cluster has timestamps");
        let (checkpoint, replay) = watch::channel(Replay { resolved, ..Replay::default() });
        let follower = Self { client: client.clone(), replay };
        tokio::spawn(async move {
            loop {
                match follow(&client, &checkpoint).await {
                    Ok(difference) => return history.accuse(format!("change feed: {difference}")),
                    Err(_) => sleep(PAUSE).await,
                }
            }
        });
        follower
    }

    /// Waits until the stream has been checked up to the present, or has differed.
    pub(crate) async fn catch_up(mut self) {
        let now = self.client.current_timestamp().await.expect("a healthy cluster has timestamps");
        // A difference is in the history.
        let _ = self.replay.wait_for(|replay| replay.resolved >= now).await;
    }

    /// The log must have each transaction once, in order and without a gap in its GTIDs, whichever nodes wrote it.
    pub(crate) async fn check_binlog(&self, session: &mut Session) -> Result<(), String> {
        insist(session, "SHOW MASTER STATUS").await.map_err(|error| error.to_string())?;
        let events = insist(session, "SHOW BINLOG EVENTS").await.map_err(|error| error.to_string())?.rows;
        let numbers = |kind: &str| -> Vec<u64> {
            let last_number =
                |info: &str| info.rsplit([' ', '=', ':', '\'']).find_map(|word| word.parse().ok());
            events
                .iter()
                .filter(|event| event[2] == kind)
                .filter_map(|event| last_number(&event[5]))
                .collect()
        };
        let (gtids, logged) = (numbers("Gtid"), numbers("Xid"));
        let now = self.client.current_timestamp().await.map_err(|error| error.to_string())?;
        let mut replay = self.replay.clone();
        let replay = replay
            .wait_for(|replay| replay.resolved >= now)
            .await
            .map_err(|_| "change feed: it differs from the last snapshot")?;
        if gtids.is_empty() || !gtids.iter().copied().eq(1..=gtids.len() as u64) || logged != replay.commits {
            return Err(format!(
                "binary log: GTIDs {gtids:?} and commits {logged:?}, expected {:?}",
                replay.commits
            ));
        }
        Ok(())
    }
}

/// Resumes at the checkpoint, and returns the first difference.
async fn follow(client: &TxnClient, checkpoint: &watch::Sender<Replay>) -> Result<String, FeedError> {
    let mut replay = checkpoint.borrow().clone();
    let mut stream =
        ChangeStream::open(client.clone(), "checker", Some(replay.resolved), std::env::temp_dir().into())
            .await?;
    let schemas = SchemaCache::load(&mut client.begin(at(replay.resolved)).await?, |_| {}).await?;
    stream.feed().hold_gc(Duration::from_secs(3600)).await?;
    loop {
        match stream.next().await? {
            Event::Begin(commit_ts) => replay.commits.push(commit_ts.into_inner()),
            Event::Row(change) => {
                for (row, count) in [(&change.before, -1), (&change.after, 1)] {
                    if let Some(row) = row
                        && add(&mut replay.rows, change.table.name(), change.table.columns().zip(row), count)
                            < 0
                    {
                        return Ok(format!("{change:?} changes a row that does not exist"));
                    }
                }
            }
            Event::Schema(change) => {
                replay.rows.retain(|(table, _), _| change.sql != format!("TRUNCATE TABLE `{table}`"))
            }
            Event::Resolved(resolved) => {
                replay.rows.retain(|_, count| *count != 0);
                let expected = snapshot(client, &schemas, resolved).await?;
                if replay.rows != expected {
                    return Ok(format!(
                        "at {resolved} it gives {:?}, but the snapshot has {expected:?}",
                        replay.rows
                    ));
                }
                replay.resolved = resolved;
                checkpoint.send_replace(replay.clone());
                sleep(PAUSE).await;
            }
            _ => {}
        }
    }
}

async fn snapshot(client: &TxnClient, schemas: &SchemaCache, ts: TimeStamp) -> Result<Rows, FeedError> {
    let (mut txn, mut rows) = (client.begin(at(ts)).await?, Rows::new());
    schemas.advance(&mut txn).await?;
    let tables: Vec<_> = schemas.get().tables("test").cloned().collect();
    for table in tables {
        let (layout, ranges) = (
            table_layout(&table, &TimeZone::utc()),
            Vec::from_iter(table.physical_tables().map(physical_key::row_range)),
        );
        for range in ranges {
            for (key, value) in txn.snapshot().scan(range).collect(usize::MAX).await? {
                let row = layout.decode_row(&physical_key::decode_row_key(key.as_bytes())?.1, &value)?;
                add(&mut rows, table.name.as_str(), table.columns.iter().zip(&row), 1);
            }
        }
    }
    Ok(rows)
}

fn add<'a>(
    rows: &mut Rows,
    table: &str,
    row: impl Iterator<Item = (&'a ColumnInfo, &'a Datum)>,
    count: i64,
) -> i64 {
    let compared = row.filter(|(column, _)| COLUMNS.contains(&column.name.lower()));
    let total = rows
        .entry((
            table.to_owned(),
            compared.map(|(column, value)| (column.name.to_string(), value.to_string())).collect(),
        ))
        .or_default();
    *total += count;
    *total
}

fn at(ts: TimeStamp) -> TxnOptions {
    TxnOptions { start_ts: Some(StartTs(ts)), ..TxnOptions::default() }
}
