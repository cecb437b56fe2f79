//! Clients move money in a shared database, and each keeps a branch of it.
//!
//! A new branch must preserve the total and contain its client's last write. From then on it must equal a model. Every
//! change of a branch is idempotent, and is repeated until it is acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;
use tokio::time::sleep;

use super::{ACKNOWLEDGED, Client, ROWS, first_rows};
use crate::history::Outcome;

const NOT_A_BRANCH: u16 = 1347;
const SCHEMA_CHANGE_IN_PROGRESS: u16 = 1235;
const BALANCE: i64 = 100;
/// Each worker counts its steps in the row with its number plus this.
const FIRST_COUNTER: usize = 100;
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const BRANCHES_ABOVE_SAFE_POINT: &str = "SELECT schema_name FROM information_schema.branches \
    WHERE DATE_FORMAT(branch_time, '%Y%m%d-%H:%i:%s') >= \
    (SELECT IFNULL(MAX(variable_value), '') FROM mysql.tidb WHERE variable_name = 'tikv_gc_safe_point')";

#[derive(Clone)]
pub(super) struct Branch {
    pub(super) name: String,
    rows: BTreeMap<usize, i64>,
    /// Whether it is a branch of the shared database itself.
    can_reset: bool,
}

pub(super) fn setup() -> Vec<String> {
    let create = "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, v BIGINT NOT NULL, KEY by_v (v))";
    vec![create.to_owned(), first_rows(|_| BALANCE.to_string())]
}

pub(super) async fn step(client: &mut Client, step: usize) -> Result<(), Outcome> {
    let (name, counter) = (format!("b{}_{step}", client.worker), FIRST_COUNTER + client.worker);
    client.insist(&format!("REPLACE INTO t VALUES ({counter}, {step})")).await?;
    let old = client.run.branches.lock().get(&client.worker).cloned();
    client.risk_crash(0.15);
    let mut branch = match (old, client.rng.random_range(0..10)) {
        (Some(old), 0..=4) => old,
        (Some(old), 5) if old.can_reset => {
            client.insist(&format!("ALTER DATABASE {} RESET", old.name)).await?;
            adopt(client, old.name, step).await?
        }
        (Some(old), 6) => {
            let detach = format!("ALTER DATABASE {} DETACH", old.name);
            if client.say_tolerating(&detach, &[NOT_A_BRANCH]).await.is_err() {
                // This completes an interrupted rebuild.
                client.insist(&format!("ALTER TABLE {}.t FORCE", old.name)).await?;
            }
            Branch { can_reset: false, ..old }
        }
        (Some(old), 7) => {
            // A rebuild can outlive its connection. If it never ended, the run would exceed its time limit.
            let clone = format!("CREATE DATABASE IF NOT EXISTS {name} CLONE {}", old.name);
            client.insist_tolerating(&clone, &[SCHEMA_CHANGE_IN_PROGRESS]).await?;
            client.insist(&format!("DROP DATABASE IF EXISTS {}", old.name)).await?;
            Branch { name, rows: old.rows, can_reset: false }
        }
        (old, _) => {
            client.insist(&format!("CREATE DATABASE IF NOT EXISTS {name} CLONE test")).await?;
            if let Some(old) = old {
                client.insist(&format!("DROP DATABASE IF EXISTS {}", old.name)).await?;
            }
            adopt(client, name, step).await?
        }
    };
    for _ in 0..2 {
        write(client, &mut branch).await?;
        // A fault can make it fail.
        let _ = transfer(client).await;
    }
    client.run.branches.lock().insert(client.worker, branch.clone());
    if client.rng.random_bool(0.4) {
        client.say("OPTIMIZE TABLE t").await?;
    }
    compare(client, &branch).await
}

/// Garbage collection must pass the branch points, and must leave the branches intact.
pub(super) async fn check(client: &mut Client) -> Result<(), Outcome> {
    client.say("SET time_zone = '+00:00'").await?;
    while !client.say(BRANCHES_ABOVE_SAFE_POINT).await?.is_empty() {
        sleep(POLL_INTERVAL).await;
        client.say("OPTIMIZE TABLE t").await?;
    }
    client.say("OPTIMIZE TABLE t").await?;
    let parent = read(client, "test", "PRIMARY").await?;
    client.expect("the total of the parent", total(&parent), BALANCE * ROWS as i64);
    let branches = client.run.branches.lock().clone();
    for branch in branches.values() {
        compare(client, branch).await?;
        client.say(&format!("ADMIN CHECK TABLE {}.t", branch.name)).await?;
    }
    Ok(())
}

/// Checks a new branch of the shared database, and returns its model.
async fn adopt(client: &mut Client, name: String, step: usize) -> Result<Branch, Outcome> {
    let rows = read(client, &name, "PRIMARY").await?;
    client.expect("the total of a new branch", total(&rows), BALANCE * ROWS as i64);
    client.expect(
        "the last write before it",
        rows.get(&(FIRST_COUNTER + client.worker)),
        Some(&(step as i64)),
    );
    Ok(Branch { name, rows, can_reset: true })
}

async fn write(client: &mut Client, branch: &mut Branch) -> Result<(), Outcome> {
    let (id, v) = (client.rng.random_range(1..ROWS + 4), client.rng.random_range(0..BALANCE));
    let (ids, table) = (id..id + 2, format!("{}.t", branch.name));
    let condition = format!("WHERE id >= {id} AND id < {}", ids.end);
    let sql = match client.rng.random_range(0..4) {
        0 => {
            branch.rows.retain(|id, _| !ids.contains(id));
            format!("DELETE FROM {table} {condition}")
        }
        1 => {
            branch.rows.range_mut(ids).for_each(|(_, own)| *own = v);
            format!("UPDATE {table} SET v = {v} {condition}")
        }
        2 => {
            branch.rows.entry(id).or_insert(v);
            format!("INSERT IGNORE INTO {table} VALUES ({id}, {v})")
        }
        _ => {
            branch.rows.insert(id, v);
            format!("REPLACE INTO {table} VALUES ({id}, {v})")
        }
    };
    while client.commit(&sql).await != ACKNOWLEDGED {
        if client.run.history.accusation().is_some() {
            return Err(Outcome::Aborted);
        }
    }
    Ok(())
}

async fn transfer(client: &mut Client) -> Result<(), Outcome> {
    let (low, amount) = (client.rng.random_range(1..ROWS), client.rng.random_range(1..9));
    let high = client.rng.random_range(low + 1..=ROWS);
    client.say("BEGIN PESSIMISTIC").await?;
    client.say(&format!("UPDATE t SET v = v - {amount} WHERE id = {low}")).await?;
    client.say(&format!("UPDATE t SET v = v + {amount} WHERE id = {high}")).await?;
    client.say("COMMIT").await.map(drop)
}

async fn compare(client: &mut Client, branch: &Branch) -> Result<(), Outcome> {
    for index in ["PRIMARY", "by_v"] {
        let rows = read(client, &branch.name, index).await?;
        client.expect("a branch", &rows, &branch.rows);
    }
    Ok(())
}

async fn read(client: &mut Client, database: &str, index: &str) -> Result<BTreeMap<usize, i64>, Outcome> {
    let found = client.insist(&format!("SELECT id, v FROM {database}.t FORCE INDEX ({index})")).await?;
    let rows: BTreeMap<_, _> =
        found.iter().filter_map(|row| Some((row[0].parse().ok()?, row[1].parse().ok()?))).collect();
    client.expect("the number of distinct rows", rows.len(), found.len());
    Ok(rows)
}

fn total(rows: &BTreeMap<usize, i64>) -> i64 {
    rows.range(..FIRST_COUNTER).map(|(_, v)| v).sum()
}
