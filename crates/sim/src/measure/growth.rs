//! The cost of a transaction on the busiest node and on PD, as the cluster grows.
//!
//! Each node runs sysbench's read/write transaction on its own table, first at a low rate and then at a higher one.
//! The difference between the two periods is the cost of the additional transactions; the rest is background work.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures::future::try_join_all;
use tidewater_codec::physical_key::table_prefix;
use tidewater_session::Session;
use tokio::time::{Instant, sleep_until};

use super::MeasureError;
use super::accounts::{Account, take_cpu};
use super::cluster::{Cluster, table_id};
use super::links::{Links, PD_MEMBERS};
use super::transactions::{Kind, create_sysbench_table, execute};

/// The interval of store heartbeats, so that each period has one of every store.
const PERIOD: Duration = Duration::from_secs(10);
const WARM_UP_PERIOD: Duration = Duration::from_secs(2);
/// Transactions of each node in a period. The low rate still keeps regions from hibernating.
const WARM_UP: u32 = 3;
const LOW: u32 = 4;
/// More would not fit into a period.
const HIGH_MAX: u32 = 500;

/// The costs in clusters of several sizes. Its text is a table, and the size at which PD limits the cluster.
#[derive(Debug, Clone)]
pub struct Growth {
    pub(super) sizes: Vec<Size>,
}

#[derive(Debug, Clone)]
pub(super) struct Size {
    pub(super) nodes: usize,
    /// Per transaction of its own clients. The busiest node is the one with the most messages, its PD member included.
    pub(super) busiest: Load,
    /// The mean of the other nodes.
    pub(super) others: Load,
    /// Of PD's leader, per transaction of the cluster.
    pub(super) pd: Load,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    pub(super) per_transaction: Cost,
    pub(super) per_second: Cost,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Cost {
    pub(super) cpu_micros: f64,
    /// Requests that were sent or served over the network, each with its response.
    pub(super) messages: f64,
}

/// What the accounts used in one period.
struct Usage {
    cpu: BTreeMap<Account, Duration>,
    messages: BTreeMap<Account, u64>,
}

impl Growth {
    /// Measures a cluster of each size, in which each node runs `transactions` at the higher rate. Message counts are
    /// repeatable. CPU times depend on the build and the machine, and are more precise with more transactions.
    pub fn measure(sizes: &[usize], transactions: u32) -> Result<Self, MeasureError> {
        if !(LOW + 1..=HIGH_MAX).contains(&transactions) {
            return Err(MeasureError(format!(
                "a node must run between {} and {HIGH_MAX} transactions",
                LOW + 1
            )));
        }
        if sizes.is_empty() || sizes.iter().any(|nodes| *nodes < PD_MEMBERS) {
            return Err(MeasureError(format!("a cluster needs at least {PD_MEMBERS} nodes")));
        }
        let sizes = sizes.iter().map(|nodes| super::run(measure(*nodes, transactions)));
        Ok(Self { sizes: sizes.collect::<Result<_, _>>()? })
    }
}

fn table(node: usize) -> String {
    format!("sbtest{node}")
}

async fn measure(nodes: usize, transactions: u32) -> Result<Size, MeasureError> {
    let mut cluster = Cluster::start(nodes).await?;
    cluster.remove_schedulers().await?;
    let (pd, _) = cluster.links.wait_for_pd_leader().await;
    let (mut session, mut boundaries) = (cluster.connect(0).await?, Vec::new());
    for node in 0..nodes {
        execute(&mut session, 0, &create_sysbench_table(&table(node))).await?;
        boundaries.push(table_prefix(table_id(&mut session, &table(node)).await?));
    }
    cluster.split(boundaries.clone()).await?;
    // The system tables are led beside PD, which is the worst case for that node.
    let owner =
        |start: &[u8]| boundaries.iter().position(|key| key.encode().as_bytes() == start).unwrap_or(pd);
    cluster.place(|region| [0, 1, 2].map(|offset| (owner(&region.start_key) + offset) % nodes)).await;

    let mut sessions = Vec::new();
    for node in 0..nodes {
        sessions.push(cluster.connect(node).await?);
    }
    period(&cluster.links, &mut sessions, 0..WARM_UP, WARM_UP_PERIOD).await?;
    let low = period(&cluster.links, &mut sessions, WARM_UP..WARM_UP + LOW, PERIOD).await?;
    let high =
        period(&cluster.links, &mut sessions, WARM_UP + LOW..WARM_UP + LOW + transactions, PERIOD).await?;

    let accounts =
        |node| [Account::Client(node), Account::Server(node), Account::Oracle(node), Account::Pd(node)];
    let mean = |nodes: &[usize]| {
        let accounts: Vec<Account> = nodes.iter().copied().flat_map(accounts).collect();
        let [low, high] = [&low, &high].map(|usage| usage.of(&accounts).shared_by(nodes.len()));
        Load::between(low, high, transactions)
    };
    let mut ranked: Vec<usize> = (0..nodes).collect();
    ranked.sort_by_key(|node| high.of(&accounts(*node)).messages as u64);
    let (others, busiest) = ranked.split_at(nodes - 1);

    let (background, oracle) = ([Account::Pd(pd)], [Account::Oracle(pd)]);
    let mut pd = Load::between(low.of(&background), high.of(&background), transactions);
    // Timestamps take so little CPU time that the difference between two periods would be noise.
    pd.per_transaction.cpu_micros = high.of(&oracle).cpu_micros / f64::from(transactions);
    pd.per_second.cpu_micros = high.of(&background).cpu_micros / PERIOD.as_secs_f64();
    pd.per_transaction = pd.per_transaction.shared_by(nodes);
    Ok(Size { nodes, busiest: mean(busiest), others: mean(others), pd })
}

/// Runs the transactions with these numbers on every node, evenly spread over the time.
async fn period(
    links: &Links,
    sessions: &mut [Session],
    numbers: std::ops::Range<u32>,
    length: Duration,
) -> Result<Usage, MeasureError> {
    let (started, interval, nodes) = (Instant::now(), length / numbers.len() as u32, sessions.len() as u32);
    drop((take_cpu(), links.take_counts()));
    let clients = sessions.iter_mut().zip(0..).map(|(session, node): (_, u32)| {
        let numbers = numbers.clone();
        async move {
            for (step, number) in (0..).zip(numbers) {
                // Nodes take turns, so that their requests to PD do not coincide.
                sleep_until(started + interval * step + interval / 2 * node / nodes).await;
                let statements = Kind::Sysbench.statements(&table(node as usize), number as usize);
                execute(session, node as usize, &statements).await?;
            }
            Ok::<_, MeasureError>(())
        }
    });
    try_join_all(clients).await?;
    if started.elapsed() > length {
        return Err(MeasureError::of("the transactions do not fit into the period; run fewer"));
    }
    sleep_until(started + length).await;
    Ok(Usage { cpu: take_cpu(), messages: links.take_counts().messages })
}

impl Usage {
    fn of(&self, accounts: &[Account]) -> Cost {
        let cpu: Duration = accounts.iter().filter_map(|account| self.cpu.get(account)).sum();
        let messages: u64 = accounts.iter().filter_map(|account| self.messages.get(account)).sum();
        Cost { cpu_micros: cpu.as_secs_f64() * 1e6, messages: messages as f64 }
    }
}

impl Cost {
    fn shared_by(self, count: usize) -> Self {
        Self { cpu_micros: self.cpu_micros / count as f64, messages: self.messages / count as f64 }
    }
}

impl Load {
    /// Divides the usage of two periods into what grows with the transactions of a node, and what does not.
    fn between(low: Cost, high: Cost, transactions: u32) -> Self {
        let divide = |low: f64, high: f64| {
            let each = (high - low) / f64::from(transactions - LOW);
            (each, (low - each * f64::from(LOW)) / PERIOD.as_secs_f64())
        };
        let (cpu, messages) = (divide(low.cpu_micros, high.cpu_micros), divide(low.messages, high.messages));
        Self {
            per_transaction: Cost { cpu_micros: cpu.0, messages: messages.0 },
            per_second: Cost { cpu_micros: cpu.1, messages: messages.1 },
        }
    }
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = |title: &str, cost: fn(&Load) -> Cost| {
            writeln!(f, "{title}\n     {:>22}{:>22}{:>22}", "other nodes", "busiest node", "PD leader")?;
            writeln!(f, "nodes{}", format!("{:>12}{:>10}", "CPU (us)", "messages").repeat(3))?;
            for size in &self.sizes {
                write!(f, "{:>5}", size.nodes)?;
                for Cost { cpu_micros, messages } in [&size.others, &size.busiest, &size.pd].map(cost) {
                    write!(f, "{cpu_micros:>12.0}{messages:>10.1}")?;
                }
                writeln!(f)?;
            }
            writeln!(f)
        };
        table("Per transaction (of the node; for PD, of the cluster)", |load| load.per_transaction)?;
        table("Background work per second", |load| load.per_second)?;
        let Some(largest) = self.sizes.iter().max_by_key(|size| size.nodes) else { return Ok(()) };
        let (node, pd) = (largest.others.per_transaction, largest.pd.per_transaction);
        writeln!(
            f,
            "Without batching of timestamps, PD's leader works as much as a whole node\n\
             at {:.0} nodes by CPU time (if messages are free), and at {:.1} nodes by messages (if only they cost).",
            node.cpu_micros / pd.cpu_micros,
            node.messages / pd.messages,
        )
    }
}
