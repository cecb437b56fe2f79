//! A statement's result must be true, whichever of its commit requests an outage begins with.
//!
//! The oracle is the same statement without an outage. After success, the database must be as it is then. After an
//! error it must be unchanged, unless the error says that the outcome is unknown; then it may be either.
//!
//! `TIDEWATER_OUTAGE_CASE=text` makes `every_kind_of_outage` run the cases in `outages/cases.txt` with that text.

#[path = "outages/link.rs"]
mod link;

use std::time::Duration;

use tidewater_session::Session;
use tidewater_txn::fault::Faults;
use tidewater_txn::{Patience, TxnConfig};
use tokio::time::{sleep, sleep_until, timeout};

use self::link::{Fate, Link, OUTAGE_LENGTH, Outage};
use crate::harness::{Answer, run};
use crate::nodes::{Cluster, Sql, calm, must, simulate};

const SETUP: &str = "CREATE DATABASE d; USE d; \
    CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, KEY by_a (a)); INSERT INTO t VALUES (1, 4, 7), (2, 5, 8); \
    CREATE TABLE u (id INT PRIMARY KEY, a INT, b INT); INSERT INTO u VALUES (3, 1, 1); \
    CREATE TABLE h (a INT, b INT); INSERT INTO h VALUES (1, 1), (2, 1); \
    CREATE TABLE p (id INT PRIMARY KEY, a INT) PARTITION BY RANGE (id) \
        (PARTITION p0 VALUES LESS THAN (10), PARTITION p1 VALUES LESS THAN (100)); \
    INSERT INTO p VALUES (1, 1), (11, 11)";
const UNDETERMINED: [u16; 2] = [1399, 8501];
const NOT_COMMITTED: [u16; 6] = [8022, 8027, 8028, 9004, 9005, 9007];
/// Longer than the locks and leases that an outage can leave behind.
const RECOVERY: Duration = Duration::from_secs(10);
const STATEMENT_TIME_MAX: Duration = Duration::from_secs(900);

struct Case {
    setup: &'static str,
    statements: &'static str,
    queries: &'static str,
    /// After an unknown outcome, only a part of the change may be in effect.
    is_partial: bool,
}

/// What the second SQL node does during the outage of the first, which owns the DDL jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Peer {
    /// It starts only afterward.
    Absent,
    /// It takes the jobs over.
    Stays,
    /// It takes the jobs over and stops, so that the first node regains them.
    Leaves,
}

struct Trial {
    /// The error code, or 0.
    code: u16,
    message: String,
    /// As each node sees it.
    states: [String; 2],
}

fn split(statements: &str) -> impl Iterator<Item = &str> {
    statements.split(';').map(str::trim).filter(|sql| !sql.is_empty())
}

async fn lines(session: &mut Session, sql: &str) -> Vec<String> {
    let mut lines = match run(session, sql).await {
        Ok(Answer::Rows(rows)) => rows.iter().map(|row| row.join(" ")).collect(),
        Ok(Answer::Ok(_)) => Vec::new(),
        Err(error) => vec![format!("{sql}: error {}", error.code)],
    };
    lines.sort();
    lines
}

impl Case {
    fn containing(text: &str) -> Vec<Self> {
        let lines = include_str!("outages/cases.txt").lines();
        lines
            .filter(|line| !line.starts_with('#') && line.contains(text))
            .filter_map(|line| line.split_once("=>"))
            .map(|(setup, rest)| {
                let (statements, queries) = rest.split_once('?').unwrap_or((rest, ""));
                Self {
                    setup: setup.trim_start_matches('~'),
                    statements,
                    queries,
                    is_partial: setup.starts_with('~'),
                }
            })
            .collect()
    }

    async fn state(&self, node: &Sql) -> String {
        let (mut session, mut state) = (node.session(), Vec::new());
        let tables = "SELECT CONCAT(table_schema, '.', table_name) FROM information_schema.tables \
            WHERE table_schema IN ('d', 'e')";
        for table in lines(&mut session, tables).await {
            for query in ["SHOW CREATE TABLE", "SELECT * FROM", "ADMIN CHECK TABLE"] {
                state.extend(lines(&mut session, &format!("{query} {table}")).await);
            }
        }
        for query in split(self.queries).chain(["SHOW DATABASES"]) {
            state.extend(lines(&mut session, query).await);
        }
        session.close().await;
        state.join("\n")
    }

    async fn prepare(&self, cluster: &Cluster, link: &Link) -> (Sql, Session) {
        let node = cluster.sql_behind(0, impatient(), |connector| link.wrap(connector)).await;
        let mut session = node.session();
        for sql in split(SETUP).chain(split(self.setup)) {
            must(&mut session, sql).await;
        }
        sleep(Duration::from_millis(100)).await;
        (node, session)
    }

    fn state_before(&self) -> String {
        simulate(1, async {
            let (node, _) = self.prepare(&cluster().await, &Link::default()).await;
            self.state(&node).await
        })
    }

    /// Returns `None` if the statements end before the outage begins.
    fn play(&self, outage: Option<Outage>, peer: Peer) -> Option<Trial> {
        simulate(1, async {
            let (cluster, link) = (cluster().await, Link::default());
            let (node, mut session) = self.prepare(&cluster, &link).await;
            let mut other = if peer == Peer::Absent { None } else { Some(cluster.sql(1).await) };
            if let Some(leaving) = other.take_if(|_| peer == Peer::Leaves) {
                tokio::spawn(async move {
                    sleep(OUTAGE_LENGTH * 9 / 10).await;
                    leaving.database.close().await;
                });
            }
            outage.inspect(|outage| link.plan(*outage));
            let statements = async {
                for sql in split(self.statements) {
                    run(&mut session, sql).await?;
                }
                Ok::<(), tidewater_types::SqlError>(())
            };
            let (code, message) = match timeout(STATEMENT_TIME_MAX, statements).await {
                Ok(Ok(())) => (0, String::new()),
                Ok(Err(error)) => (error.code, error.message),
                Err(_) => (u16::MAX, "no result".to_owned()),
            };
            if outage.is_some() {
                sleep_until(link.end_of_outage()?).await;
            }
            session.close().await;
            sleep(RECOVERY).await;
            let other = match other {
                Some(other) => other,
                None => cluster.sql(2).await,
            };
            Some(Trial { code, message, states: [self.state(&node).await, self.state(&other).await] })
        })
    }
}

/// Gives up early, so that a short outage outlasts several attempts in a row.
pub(crate) fn impatient() -> TxnConfig {
    let limit = Duration::from_secs(2);
    let patience = Patience { timestamp: limit, read: limit, lock: limit, prewrite: limit, commit: limit };
    TxnConfig { patience, lock_ttl: 2 * limit, heart_beat_interval: limit / 2, ..TxnConfig::default() }
}

async fn cluster() -> Cluster {
    Cluster::new(1, Faults { delay_ms: 0..=0, ..calm() }).await
}

fn difference(state: &str, expected: &str) -> String {
    let only = |one: &str, other: &str| -> Vec<String> {
        one.lines().filter(|line| !other.lines().any(|other| other == *line)).map(str::to_owned).collect()
    };
    format!("+{:?} -{:?}", only(state, expected), only(expected, state))
}

/// Begins the outage with each commit request of a case in turn, and returns the untrue results.
fn sweep(case: &Case, variants: &[(Fate, Peer)]) -> Vec<String> {
    let (before, plain) = (case.state_before(), case.play(None, Peer::Absent).expect("a result"));
    let (after, mut faults) = (&plain.states[0], Vec::new());
    for &(fate, peer) in variants {
        for position in 0.. {
            let Some(Trial { code, message, states }) = case.play(Some(Outage { position, fate }), peer)
            else {
                assert!(position > 0, "{} commits nothing", case.statements);
                break;
            };
            let is_true = |state: &String| match code {
                0 => plain.code == 0 && state == after,
                code if UNDETERMINED.contains(&code) => state == after || *state == before || case.is_partial,
                code => *state == before && (code == plain.code || NOT_COMMITTED.contains(&code)),
            };
            if !states.iter().all(is_true) || (states[0] != states[1] && !case.is_partial) {
                let [first, second] = states.map(|state| difference(&state, after));
                faults.push(format!(
                    "{}: request {position} {fate:?}, peer {peer:?}: {code} {message}\n  {first}\n  {second}",
                    case.statements
                ));
            }
        }
    }
    faults
}

fn check(text: &str, variants: &[(Fate, Peer)]) {
    let cases = Case::containing(text);
    assert!(!cases.is_empty(), "no case contains {text}");
    let faults: Vec<_> = cases.iter().flat_map(|case| sweep(case, variants)).collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn a_step_whose_response_was_lost_is_not_repeated() {
    check("ADD PARTITION", &[(Fate::Executed, Peer::Absent)]);
}

#[test]
fn a_batch_whose_response_was_lost_is_not_repeated() {
    check("ADD COLUMN id INT AUTO_INCREMENT", &[(Fate::Executed, Peer::Absent)]);
}

#[test]
fn a_node_that_regains_a_job_continues_where_its_peer_stopped() {
    check("MODIFY a VARCHAR", &[(Fate::AnsweredLate, Peer::Leaves)]);
}

#[test]
fn a_failure_after_the_commit_is_not_reported_as_a_rollback() {
    check("=> CREATE USER", &[(Fate::Answered, Peer::Absent)]);
    check("max_connections", &[(Fate::Answered, Peer::Absent)]);
}

#[test]
fn a_committed_change_reaches_the_other_nodes() {
    check("GLOBAL BINDING", &[(Fate::Answered, Peer::Stays)]);
}

#[test]
fn a_delayed_commit_does_not_take_a_named_lock_after_its_release() {
    let holder = |is_released: bool| {
        simulate(1, async {
            let (cluster, link) = (cluster().await, Link::default());
            let node = cluster.sql_behind(0, impatient(), |connector| link.wrap(connector)).await;
            let ddl = &node.database.services().ddl;
            sleep(Duration::from_millis(100)).await;
            link.plan(Outage { position: 0, fate: Fate::Delayed(100) });
            assert!(ddl.take_named_lock("x", 7).await.is_err());
            sleep_until(link.end_of_outage().expect("it has begun")).await;
            if is_released {
                ddl.release_named_locks(&["x".to_owned()], 7).await.unwrap();
            }
            sleep(2 * RECOVERY).await;
            ddl.named_lock_holder("x").await.unwrap()
        })
    };
    assert_eq!([holder(false), holder(true)], [Some(7), None]);
}

#[test]
fn every_kind_of_outage() {
    let variants = [
        (Fate::Executed, Peer::Absent),
        (Fate::Answered, Peer::Absent),
        (Fate::Delayed(20), Peer::Stays),
        (Fate::Lost, Peer::Leaves),
        (Fate::AnsweredLate, Peer::Leaves),
    ];
    check(std::env::var("TIDEWATER_OUTAGE_CASE").as_deref().unwrap_or("=> UPDATE t"), &variants);
}
