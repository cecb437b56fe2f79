//! Counts the timestamps, requests, Raft rounds and syncs of single transactions on three nodes.
//!
//! To count the steps of one kind that follow each other before the acknowledgment, only that kind is given a latency.

use std::fmt::Write as _;
use std::time::Duration;

use tidewater_codec::physical_key::{row_prefix, table_prefix};
use tidewater_session::Session;
use tokio::time::{Instant, sleep};

use super::MeasureError;
use super::cluster::{Cluster, table_id};
use super::links::{Counts, Latency, Links};
use super::transactions::{Kind, ORDER_TABLES, create_order_tables, create_sysbench_table, execute};

const NODES: usize = 3;
const TABLE: &str = "sbtest";
/// Covers what follows an acknowledgment: commits of keys, delayed appends and commit notices.
const AFTERMATH: Duration = Duration::from_millis(30);
/// A Raft heartbeat can delay a transaction, or add messages and syncs, so each figure is the least of this many.
const TRIALS: usize = 4;
/// Fills the caches, wakes the regions and lets the leaders learn which follower they need.
const WARM_UP: usize = 4;

const HEADER: &str = "\
Totals include the work that follows the acknowledgment. A local call stays within the node.
In sequence before the acknowledgment: round trips to PD (T), to stores (S) and to a quorum (Q), and syncs (F).
Milliseconds, if a round trip takes 2 and a sync 1: in timers, in all, and directly after another transaction.

                 timestamps      requests             Raft                   in sequence         milliseconds
               local remote  local remote  rounds appends notices  syncs    T    S    Q    F  timers  all  next
";

/// Returns a table of what six kinds of transactions cost, beside their leaders and on another node.
pub fn transaction_costs() -> Result<String, MeasureError> {
    super::run(async {
        let mut cluster = Cluster::start(NODES).await?;
        cluster.remove_schedulers().await?;
        let (home, _) = cluster.links.wait_for_pd_leader().await;
        let replicas = [0, 1, 2].map(|offset| (home + offset) % NODES);
        cluster.links.lose_ties(replicas[2]);
        let session = &mut cluster.connect(home).await?;
        execute(session, home, &[create_sysbench_table(TABLE), create_order_tables()].concat()).await?;
        let first = table_id(session, TABLE).await?;
        // The indexes of a table precede its rows.
        let mut boundaries = vec![row_prefix(first)];
        for name in ORDER_TABLES {
            boundaries.push(table_prefix(table_id(session, name).await?));
        }
        boundaries.push(row_prefix(table_id(session, "payments").await?));

        let (mut table, mut numbers) = (HEADER.to_owned(), [0; Kind::ALL.len()]);
        for (layout, keys) in [("One region", vec![table_prefix(first)]), ("Several regions", boundaries)] {
            cluster.links.set_latency(Latency::ALL);
            cluster.split(keys).await?;
            cluster.place(|_| replicas).await;
            cluster.links.watch(cluster.regions_from(first).await.iter().map(|region| region.id).collect());
            for (position, node) in [("beside the leaders", home), ("on another node", replicas[1])] {
                let _ = writeln!(table, "{layout}, {position}");
                let session = &mut cluster.connect(node).await?;
                for (kind, number) in Kind::ALL.into_iter().zip(&mut numbers) {
                    table += &Client { links: &cluster.links, session, node, kind, number }.row().await?;
                }
            }
        }
        Ok(table)
    })
}

/// Runs transactions of one kind.
struct Client<'a> {
    links: &'a Links,
    session: &'a mut Session,
    node: usize,
    kind: Kind,
    /// How many there have been.
    number: &'a mut usize,
}

impl Client<'_> {
    async fn row(&mut self) -> Result<String, MeasureError> {
        self.links.set_latency(Latency::ALL);
        for _ in 0..WARM_UP {
            self.transact().await?;
        }
        let next = self.transact().await?.min(self.transact().await?);
        sleep(AFTERMATH).await;

        let (none, unit) = (Latency::default(), Latency::UNIT);
        let (all, counts) = self.measure(Latency::ALL).await?;
        let (timers, _) = self.measure(none).await?;
        let mut steps = async |latency, step: Duration| {
            let (elapsed, _) = self.measure(latency).await?;
            Ok::<_, MeasureError>(elapsed.saturating_sub(timers).div_duration_f64(step))
        };
        let pd = steps(Latency { pd: unit, ..none }, 2 * unit).await?;
        let store = steps(Latency { store: unit, ..none }, 2 * unit).await?;
        let raft = steps(Latency { raft: unit, ..none }, 2 * unit).await?;
        let sync = steps(Latency { sync: unit, ..none }, unit).await?;

        let Counts { timestamps, requests, rounds, appends, notices, syncs, .. } = counts;
        let [timers, all, next] = [timers, all, next].map(|time| time.as_millis());
        let mut row = format!("  {:<11}", self.kind.name());
        for calls in [timestamps, requests] {
            let _ = write!(row, "{:>7}{:>7}", calls.local, calls.remote);
        }
        let _ = write!(row, "{rounds:>8}{appends:>8}{notices:>8}{syncs:>7}");
        let _ = writeln!(row, "{pd:>5}{store:>5}{raft:>5}{sync:>5}{timers:>8}{all:>5}{next:>6}");
        Ok(row)
    }

    /// Returns the least costs of the transactions during which nothing else wrote.
    async fn measure(&mut self, latency: Latency) -> Result<(Duration, Counts), MeasureError> {
        self.links.set_latency(latency);
        let mut trials = Vec::new();
        while trials.len() < TRIALS {
            self.links.take_counts();
            let elapsed = self.transact().await?;
            sleep(AFTERMATH).await;
            trials.extend(Some((elapsed, self.links.take_counts())).filter(|(_, all)| !all.has_other_writes));
        }
        trials.sort_by_key(|(elapsed, _)| *elapsed);
        let least = trials.into_iter().reduce(|(elapsed, mut least), (_, other)| {
            least.appends = least.appends.min(other.appends);
            least.notices = least.notices.min(other.notices);
            least.syncs = least.syncs.min(other.syncs);
            (elapsed, least)
        });
        Ok(least.expect("there were trials"))
    }

    /// Returns the time until the acknowledgment.
    async fn transact(&mut self) -> Result<Duration, MeasureError> {
        *self.number += 1;
        let started = Instant::now();
        execute(self.session, self.node, &self.kind.statements(TABLE, *self.number)).await?;
        Ok(started.elapsed())
    }
}
