//! Clients migrate one table in transactions, and insert rows between their migrations.
//!
//! Migration `n` replaces the column, the index and the table of its predecessor by `c{n}`, `i{n}` and `s{n}`, and
//! stamps the first rows with `n`. A stamp therefore determines the whole schema, and the committed migrations form a
//! chain.

use std::collections::BTreeSet;

use rand::RngExt;

use super::{ACKNOWLEDGED, Client, ROWS, first_rows};
use crate::history::Outcome;

const NO_SUCH_TABLE: u16 = 1146;
const FIRST_INSERTED_ID: usize = 1_000;

pub(super) struct Ledger {
    /// By number. The first is the initial schema.
    migrations: Vec<Migration>,
    /// By ID, from [`FIRST_INSERTED_ID`] on.
    inserts: Vec<Outcome>,
}

#[derive(Clone, Copy)]
struct Migration {
    predecessor: Option<usize>,
    /// `Aborted` until it asks to commit. `ACKNOWLEDGED` also once it has been seen.
    outcome: Outcome,
}

impl Default for Ledger {
    fn default() -> Self {
        Self { migrations: vec![Migration { predecessor: None, outcome: ACKNOWLEDGED }], inserts: Vec::new() }
    }
}

impl Ledger {
    fn acknowledged(&self) -> BTreeSet<usize> {
        (0..self.migrations.len()).filter(|number| self.migrations[*number].outcome == ACKNOWLEDGED).collect()
    }

    /// A migration and its predecessors.
    fn chain(&self, last: usize) -> BTreeSet<usize> {
        let chain = std::iter::successors(Some(last), |number| self.migrations[*number].predecessor);
        chain.take(self.migrations.len()).collect()
    }
}

pub(super) fn setup() -> Vec<String> {
    vec![
        "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, k INT, stamp INT, c0 INT DEFAULT 0, KEY i0 (c0, k))".into(),
        first_rows(|id| format!("{id}, 0, 0")),
        "CREATE TABLE IF NOT EXISTS s0 (id INT PRIMARY KEY)".to_owned(),
        "INSERT IGNORE INTO s0 VALUES (0)".to_owned(),
    ]
}

pub(super) async fn step(client: &mut Client) -> Result<(), Outcome> {
    if client.rng.random_bool(0.5) {
        // A fault can make it fail, which must leave nothing behind.
        let _ = migrate(client).await;
    }
    let at = {
        let inserts = &mut client.run.migrations.lock().inserts;
        inserts.push(Outcome::Unknown);
        inserts.len() - 1
    };
    let sql = format!("INSERT INTO t (id, k) VALUES ({0}, {0})", FIRST_INSERTED_ID + at);
    let outcome = client.say(&sql).await.err().unwrap_or(ACKNOWLEDGED);
    client.run.migrations.lock().inserts[at] = outcome;
    observe(client).await
}

pub(super) async fn check(client: &mut Client) -> Result<(), Outcome> {
    observe(client).await?;
    client.say("ADMIN CHECK TABLE t").await?;
    let ids = client.say("SELECT id FROM t WHERE id = k").await?.concat();
    for (at, outcome) in client.run.migrations.lock().inserts.iter().enumerate() {
        let id = (FIRST_INSERTED_ID + at).to_string();
        if *outcome != Outcome::Unknown {
            client.expect(&format!("the presence of row {id}"), ids.contains(&id), *outcome == ACKNOWLEDGED);
        }
    }
    // This would wait for a lock that a migration has left behind.
    client.say("UPDATE t SET k = id").await.map(drop)
}

async fn migrate(client: &mut Client) -> Result<(), Outcome> {
    let new = {
        let migrations = &mut client.run.migrations.lock().migrations;
        migrations.push(Migration { predecessor: None, outcome: Outcome::Aborted });
        migrations.len() - 1
    };
    client.say("SET tidewater_transactional_ddl = ON").await?;
    client.say("BEGIN").await?;
    client.say(&format!("ALTER TABLE t ADD COLUMN c{new} INT DEFAULT {new}")).await?;
    let stamp = client.say("SELECT stamp FROM t WHERE id = 1 FOR UPDATE").await?.concat().concat();
    let old: usize = stamp.parse().expect("the first row has a stamp");
    let mut statements = vec![
        format!("UPDATE t SET stamp = {new} WHERE id <= {ROWS}"),
        format!("CREATE INDEX i{new} ON t (c{new}, k)"),
        format!("CREATE TABLE s{new} (id INT PRIMARY KEY)"),
        format!("INSERT INTO s{new} VALUES ({new})"),
        format!("DROP INDEX i{old} ON t"),
        format!("ALTER TABLE t DROP COLUMN c{old}"),
        format!("DROP TABLE s{old}"),
    ];
    let rng = &mut client.rng;
    if rng.random_bool(0.4) {
        let rebuild = format!("ALTER TABLE t MODIFY k {}", ["INT", "DECIMAL(9)"][new % 2]);
        statements.insert(rng.random_range(0..=statements.len()), rebuild);
    }
    if rng.random_bool(0.4) {
        let undone = ["SAVEPOINT p", "CREATE TABLE undone (id INT)", "TRUNCATE TABLE t", "ROLLBACK TO p"];
        let at = rng.random_range(0..=statements.len());
        statements.splice(at..at, undone.map(str::to_owned));
    }
    for sql in statements {
        client.risk_crash(0.01);
        client.say(&sql).await?;
    }
    if client.rng.random_bool(0.2) {
        return client.say("ROLLBACK").await.map(drop);
    }
    client.run.migrations.lock().migrations[new] =
        Migration { predecessor: Some(old), outcome: Outcome::Unknown };
    client.risk_crash(0.3);
    let outcome = client.commit("COMMIT").await;
    let before = client.run.migrations.lock().migrations[new].outcome;
    if before == ACKNOWLEDGED {
        client.expect("a visible migration has failed", outcome == Outcome::Aborted, false);
    } else {
        client.run.migrations.lock().migrations[new].outcome = outcome;
    }
    Ok(())
}

/// The schema and the rows must be those of one migration, which follows all that were acknowledged.
async fn observe(client: &mut Client) -> Result<(), Outcome> {
    let acknowledged = client.run.migrations.lock().acknowledged();
    let sql = format!("SELECT * FROM t WHERE id <= {ROWS}");
    let rows = client.say(&sql).await?;
    let stamp = rows.first().and_then(|row| row.get(2)?.parse::<usize>().ok()).unwrap_or(0);
    let mut expected =
        Vec::from_iter((1..=ROWS).map(|id| [id, id, stamp, stamp].map(|n| n.to_string()).to_vec()));
    expected.sort();
    client.expect("the rows of one migration", &rows, &expected);
    {
        let mut ledger = client.run.migrations.lock();
        let chain = ledger.chain(stamp);
        let lost = Vec::from_iter(acknowledged.difference(&chain));
        client.expect("the lost migrations", lost, Vec::new());
        for number in chain {
            let before = std::mem::replace(&mut ledger.migrations[number].outcome, ACKNOWLEDGED);
            client.expect(
                &format!("migration {number} is visible without a commit"),
                before == Outcome::Aborted,
                false,
            );
        }
    }
    let tables = client.say("SHOW TABLES").await?.concat();
    let indexes =
        Vec::from_iter(client.say("SHOW INDEX FROM t").await?.into_iter().map(|row| row[2].clone()));
    let own_rows = client.say_tolerating(&format!("SELECT * FROM s{stamp}"), &[NO_SUCH_TABLE]).await;
    // Otherwise another migration has committed in between.
    if client.say(&sql).await? == rows {
        client.expect("the tables", tables.join(" "), format!("s{stamp} t"));
        client.expect("the indexes", indexes.join(" "), format!("PRIMARY i{stamp} i{stamp}"));
        client.expect("the rows of the new table", own_rows?.concat(), vec![stamp.to_string()]);
    }
    Ok(())
}
