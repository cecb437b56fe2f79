//! Random ALTER TABLE statements with several clauses, stopped after each of their steps. A statement applies all of
//! its changes or none, or its error says that changes remain.
//!
//! `TIDEWATER_ALTER_SEEDS=100` runs that many seeds instead of a few.

use std::time::Duration;

use tidewater_ddl::internal::NOT_ROLLED_BACK;
use tidewater_session::Session;
use tidewater_types::SqlError;
use tokio::time::sleep;

use crate::generated::Choices;
use crate::harness::{Answer, run};
use crate::metadata_locks::ok;
use crate::nodes::{Cluster, Sql, calm, simulate, values};

const SEEDS: u64 = 6;
/// Much shorter than a step on the simulated network.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

const PARENT: &str = "CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1), (2), (3)";
const TABLE: &str = "DROP TABLE IF EXISTS t, u;
    CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, r INT, s VARCHAR(9), n DECIMAL(5, 2), KEY k (b), KEY kr (r),
        CONSTRAINT c CHECK (b < 9), CONSTRAINT f FOREIGN KEY (r) REFERENCES p (id));
    INSERT INTO t VALUES (1, 1, 1, 1, 'x', 1.25), (2, 2, 1, 2, 'y', 2.25), (3, 3, 2, NULL, 'z', 3.25)";

/// Each group changes its own part of the table, so clauses of different groups can be combined.
const CLAUSES: &[&[&str]] = &[
    &["ADD z INT DEFAULT 7", "ADD z INT NOT NULL FIRST", "ADD z INT AS (b + 1) STORED"],
    &["DROP a", "MODIFY a TINYINT", "MODIFY a INT NOT NULL", "RENAME COLUMN a TO a2", "ADD UNIQUE ua (a)"],
    &["DROP INDEX k", "DROP INDEX k, ADD INDEX k (b, id)", "RENAME INDEX k TO k2", "ADD INDEX e ((b * 2))"],
    &["DROP CHECK c", "ALTER CHECK c NOT ENFORCED", "ADD CONSTRAINT c2 CHECK (b > 0)"],
    &["DROP FOREIGN KEY f", "ADD CONSTRAINT f2 FOREIGN KEY (b) REFERENCES p (id)"],
    &["DROP s", "MODIFY s VARCHAR(3)", "MODIFY s VARCHAR(20) FIRST"],
    &["MODIFY n DECIMAL(5, 1)", "ALTER n SET DEFAULT 5", "COMMENT 'x'"],
    &["RENAME TO u", "DROP PRIMARY KEY, ADD PRIMARY KEY (id, b)"],
    // The rows violate these.
    &["ADD UNIQUE ub (b)", "ADD CONSTRAINT c3 CHECK (b > 1)"],
];

fn statement(choices: &mut Choices) -> String {
    let (mut groups, mut clauses) = (CLAUSES.to_vec(), Vec::new());
    for _ in 0..2 + choices.below(2) {
        let group = groups.remove(choices.below(groups.len()));
        clauses.push(group[choices.below(group.len())]);
    }
    format!("ALTER TABLE t {}", clauses.join(", "))
}

#[derive(Debug, Clone, Copy)]
enum Stop {
    Kill,
    /// Tries to cancel every job of the statement from then on, including one that undoes it.
    CancelJobs,
}

#[derive(Debug, PartialEq)]
struct Contents {
    /// The first line of the definition and those of the columns.
    columns: Vec<String>,
    /// The other lines. They are sorted, because a restored index is listed last.
    rest: Vec<String>,
    rows: String,
}

/// Reads the table under its current name, and checks its indexes.
async fn contents(node: &Sql, admin: &mut Session) -> Contents {
    let name = if node.database.info_schema().table("test", "t").is_some() { "t" } else { "u" };
    ok(admin, &format!("ADMIN CHECK TABLE {name}")).await;
    let rows = values(admin, &format!("SELECT * FROM {name} ORDER BY id")).await;
    let definition = values(admin, &format!("SHOW CREATE TABLE {name}")).await;
    let lines = definition.lines().map(|line| line.trim().trim_end_matches(',').to_owned());
    let (columns, mut rest): (Vec<String>, Vec<String>) =
        lines.partition(|line| line.starts_with('`') || line.ends_with('('));
    rest.sort();
    Contents { columns, rest, rows }
}

/// Runs a statement, and stops it once it has made the given number of schema versions.
async fn run_until(
    node: &Sql,
    admin: &mut Session,
    sql: &str,
    steps: i64,
    stop: Stop,
) -> Result<Answer, SqlError> {
    let (mut session, sql) = (node.session(), sql.to_owned());
    let process = session.process().clone();
    let version = || node.database.info_schema().version();
    let mut due = version() + steps;
    let alter = tokio::spawn(async move { run(&mut session, &sql).await });
    while !alter.is_finished() {
        if version() >= due {
            due = version() + 1;
            match stop {
                Stop::Kill => process.kill_query(),
                Stop::CancelJobs => {
                    for job in node.database.services().ddl.jobs(0).await.unwrap() {
                        ok(admin, &format!("ADMIN CANCEL DDL JOBS {}", job.id)).await;
                    }
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    alter.await.unwrap()
}

/// Returns how often the statement was stopped and rolled back.
async fn play(node: &Sql, seed: u64) -> usize {
    let (mut choices, mut admin) = (Choices(seed), node.session());
    let sql = statement(&mut choices);
    ok(&mut admin, TABLE).await;
    let before = contents(node, &mut admin).await;
    let first = node.database.info_schema().version();
    let uninterrupted = run(&mut admin, &sql).await;
    let steps = node.database.info_schema().version() - first;
    let after = contents(node, &mut admin).await;
    if let Err(error) = &uninterrupted {
        assert!([1062, 3819].contains(&error.code), "seed {seed}: {sql}: {error}");
        assert_eq!(after, before, "seed {seed}: {sql}: {error}");
    }
    let (mut is_changed, mut rollbacks) = (after != before, 0);
    for step in 1..steps {
        if is_changed {
            ok(&mut admin, TABLE).await;
        }
        let stop = [Stop::Kill, Stop::CancelJobs][choices.below(2)];
        let result = run_until(node, &mut admin, &sql, step, stop).await;
        let found = contents(node, &mut admin).await;
        let case = format!("seed {seed}: {sql}: {stop:?} after step {step}: {result:?}");
        match result {
            Ok(_) => {
                assert!(uninterrupted.is_ok(), "{case}");
                assert_eq!(found, after, "{case}");
            }
            // No rows are written meanwhile, so only an interruption after a lossy change can leave changes.
            Err(error) if error.code == 1317 && error.message.ends_with(NOT_ROLLED_BACK) => {}
            Err(error) => {
                assert_eq!(found, before, "{case}");
                rollbacks += usize::from(error.code == 1317);
            }
        }
        is_changed = found != before;
    }
    rollbacks
}

#[test]
fn a_stopped_statement_applies_all_changes_or_none_or_says_so() {
    let seeds =
        std::env::var("TIDEWATER_ALTER_SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(0).await;
        ok(&mut node.session(), PARENT).await;
        let mut rollbacks = 0;
        for seed in 0..seeds {
            rollbacks += Box::pin(play(&node, seed)).await;
        }
        assert!(rollbacks > 0, "no statement was stopped in time");
    });
}
