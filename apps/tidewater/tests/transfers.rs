//! Clients that move money between accounts while something befalls the cluster: they try again what may be tried
//! again, must be told nothing else, and at the end nothing that was acknowledged is missing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, Error, Opts};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::cluster_process::accepted;

const CLIENTS: u64 = 4;
const ACCOUNTS: u64 = 30;
const STAKE: u64 = 100;
/// How long a client may be told to try again. An abandoned lock alone lasts twenty seconds.
const PATIENCE: Duration = Duration::from_secs(90);
/// As in `docs/operations/troubleshooting.md`.
const RETRYABLE: [u16; 15] =
    [1053, 1205, 1213, 1412, 8002, 8022, 8027, 8028, 8501, 9001, 9002, 9004, 9005, 9006, 9007];

/// The clients at work.
pub struct Transfers {
    load: Arc<Load>,
    clients: Vec<JoinHandle<()>>,
}

/// What they share.
struct Load {
    nodes: Vec<Opts>,
    stop: AtomicBool,
    next_id: AtomicU64,
    acknowledged: Mutex<BTreeSet<u64>>,
}

/// Makes the tables and opens the accounts.
pub async fn open_accounts(node: &Opts) {
    let mut conn = accepted(node).await;
    for statement in [
        "CREATE DATABASE bank",
        "CREATE TABLE bank.account (id BIGINT PRIMARY KEY, balance BIGINT, KEY by_balance (balance))",
        "CREATE TABLE bank.entry (id BIGINT PRIMARY KEY, client INT, KEY by_client (client, id))",
    ] {
        conn.query_drop(statement).await.expect("the tables are made");
    }
    let rows: Vec<_> = (0..ACCOUNTS).map(|id| format!("({id}, {STAKE})")).collect();
    let insert = format!("INSERT INTO bank.account VALUES {}", rows.join(", "));
    conn.query_drop(insert).await.expect("the accounts are opened");
}

impl Transfers {
    /// Has clients work at all of these nodes.
    pub fn start(nodes: Vec<Opts>) -> Self {
        let load = Arc::new(Load {
            nodes,
            stop: AtomicBool::new(false),
            next_id: AtomicU64::new(0),
            acknowledged: Mutex::default(),
        });
        let clients = (0..CLIENTS).map(|client| tokio::spawn(work(load.clone(), client))).collect();
        Self { load, clients }
    }

    /// Waits until some transactions more are through.
    pub async fn progress(&self) {
        let begun = Instant::now();
        let before = self.load.acknowledged.lock().await.len();
        let went_on = tokio::time::timeout(PATIENCE, async {
            while self.load.acknowledged.lock().await.len() < before + 2 * CLIENTS as usize {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        went_on.await.expect("transactions go through");
        eprintln!("after {:?}: some transactions are through", begun.elapsed());
    }

    /// Has them stop, and looks at what became of their work.
    pub async fn finish(self) {
        self.load.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.expect("the client was told nothing that it may not try again");
        }
        for node in &self.load.nodes {
            check(node, &*self.load.acknowledged.lock().await).await;
        }
    }
}

/// Moves money and notes it, until told to stop; tries again what may be tried again, at the other node if need be.
async fn work(load: Arc<Load>, client: u64) {
    let mut node = client as usize;
    let mut conn = None;
    let mut troubled: Option<Instant> = None;
    while !load.stop.load(Ordering::Relaxed) {
        let id = load.next_id.fetch_add(1, Ordering::Relaxed);
        match transfer(&mut conn, &load.nodes[node % load.nodes.len()], client, id).await {
            Ok(()) => {
                load.acknowledged.lock().await.insert(id);
                troubled = None;
            }
            Err(error) => {
                must_be_retryable(&error);
                let since = *troubled.get_or_insert_with(Instant::now);
                assert!(since.elapsed() < PATIENCE, "tried again for {:?}: {error}", since.elapsed());
                conn = None;
                node += 1;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }
}

async fn transfer(conn: &mut Option<Conn>, node: &Opts, client: u64, id: u64) -> Result<(), Error> {
    let conn = match conn {
        Some(conn) => conn,
        None => conn.insert(Conn::new(node.clone()).await?),
    };
    let (from, to) = (id * 7 % ACCOUNTS, id * 11 % ACCOUNTS);
    conn.query_drop("BEGIN").await?;
    conn.exec_drop("UPDATE bank.account SET balance = balance - 1 WHERE id = ?", (from,)).await?;
    conn.exec_drop("UPDATE bank.account SET balance = balance + 1 WHERE id = ?", (to,)).await?;
    conn.exec_drop("INSERT INTO bank.entry VALUES (?, ?)", (id, client)).await?;
    conn.query_drop("COMMIT").await
}

/// Whoever may try again is told so by the error.
pub fn must_be_retryable(error: &Error) {
    match error {
        Error::Server(server) => assert!(RETRYABLE.contains(&server.code), "{server}"),
        Error::Io(_) | Error::Driver(DriverError::ConnectionClosed) => {}
        error => panic!("{error}"),
    }
}

async fn check(node: &Opts, acknowledged: &BTreeSet<u64>) {
    let mut conn = accepted(node).await;
    let sums = "SELECT COUNT(*), CAST(SUM(balance) AS SIGNED) FROM bank.account";
    let found: Option<(u64, u64)> = conn.query_first(sums).await.expect("a sum");
    assert_eq!(found, Some((ACCOUNTS, ACCOUNTS * STAKE)));
    let present: Vec<u64> = conn.query("SELECT id FROM bank.entry").await.expect("the entries");
    let present = present.into_iter().collect();
    let lost: Vec<_> = acknowledged.difference(&present).collect();
    assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");
    conn.query_drop("ADMIN CHECK TABLE bank.account, bank.entry").await.expect("indexes equal rows");
}
