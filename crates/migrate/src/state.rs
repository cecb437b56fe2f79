//! The progress of a migration, in a table of the target. It has one row for the whole, and one for each copied table.

use serde::{Deserialize, Serialize};

use crate::accounts::{self, Name};
use crate::error::{Result, refuse};
use crate::inventory::Inventory;
use crate::options::{Plan, Scope};
use crate::server::{Server, literal, rejection};

const TABLE: &str = "mysql.tidewater_migration";
/// The key of the main row, which has the version of its format.
const STATE: &str = "state.1";
const NO_SUCH_TABLE: u16 = 1146;

#[derive(Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) scope: Scope,
    pub(crate) phase: Phase,
    pub(crate) fingerprint: u64,
    /// What the migration has created, and may therefore drop.
    pub(crate) databases: Vec<String>,
    pub(crate) accounts: Vec<String>,
    /// The definitions of the empty databases that it has replaced.
    pub(crate) replaced: Vec<String>,
    /// Absent only in the state that release 0.1.1 wrote.
    #[serde(default)]
    pub(crate) baseline: Option<Baseline>,
    /// From the switch: the file and offset of the target's log at which its own writes begin.
    #[serde(default)]
    pub(crate) way_back: Option<(String, u64)>,
    /// From the switch: the source as it was when the target had all of it. Release 0.1.1 did not store this.
    #[serde(default)]
    pub(crate) source_mark: Option<SourceMark>,
}

/// Differs after any write to the source, even one to a database that is not moved.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct SourceMark {
    /// The end of the binary log.
    pub(crate) file: String,
    pub(crate) offset: u64,
    /// Covers what the log may lack, such as the accounts of a Tidewater source.
    pub(crate) fingerprint: u64,
}

/// What the check has found, and later steps can no longer see.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Baseline {
    /// The target's own accounts and databases.
    pub(crate) accounts: Vec<Name>,
    pub(crate) databases: Vec<String>,
    /// The accounts of the source that could not be created.
    pub(crate) omitted_accounts: Vec<Name>,
    /// Whether accounts are moved at all.
    pub(crate) has_accounts: bool,
    /// Whether the source's event scheduler was on. It is turned off for the switch.
    pub(crate) runs_events: bool,
}

impl Baseline {
    pub(crate) fn has_database(&self, name: &str) -> bool {
        self.databases.iter().any(|own| own.to_lowercase() == name.to_lowercase())
    }
}

#[derive(Clone, Copy, PartialEq, PartialOrd, Serialize, Deserialize)]
pub(crate) enum Phase {
    Checking,
    Copying,
    Following,
    Verified,
    /// Everything is applied, and the target may have writes of its own.
    Switching,
}

impl State {
    pub(crate) async fn load(target: &mut Server) -> Result<Option<Self>> {
        let rows = target.rows(&format!("SELECT item, state FROM {TABLE} WHERE state IS NOT NULL")).await;
        match rejection(rows)?.as_deref() {
            Ok([]) => Ok(None),
            Ok([[item, json], ..]) => match serde_json::from_str(json) {
                Ok(state) if item == STATE => Ok(Some(state)),
                _ => refuse(format!("{TABLE} is damaged or was written by a newer release")),
            },
            Err(rejected) if rejected.code == NO_SUCH_TABLE => Ok(None),
            Err(rejected) => refuse(format!("cannot read {TABLE}: {}", rejected.message)),
        }
    }

    /// Takes over the source's new databases and accounts, which the channel creates on the target.
    pub(crate) fn adopt(&mut self, plan: &Plan, source: &Inventory) {
        let Some(baseline) = &self.baseline else { return };
        self.databases.extend(source.databases.iter().filter(|name| !baseline.has_database(name)).cloned());
        let accounts = source.accounts.iter().flatten().filter(|_| baseline.has_accounts);
        let moved = accounts.filter(|account| !accounts::is_left_out(plan, baseline, &account.key));
        self.accounts.extend(moved.map(|account| account.name.clone()));
        for names in [&mut self.databases, &mut self.accounts] {
            names.sort();
            names.dedup();
        }
    }

    pub(crate) async fn enter(&mut self, target: &mut Server, phase: Phase) -> Result<()> {
        self.phase = phase;
        let json = literal(&serde_json::to_string(self).expect("the state has no maps"));
        target
            .run(&format!(
                "CREATE TABLE IF NOT EXISTS {TABLE} (item VARBINARY(1024) PRIMARY KEY, state LONGBLOB)"
            ))
            .await?;
        target.run(&format!("REPLACE INTO {TABLE} VALUES ('{STATE}', {json})")).await
    }
}

pub(crate) async fn remove(target: &mut Server) -> Result<()> {
    target.run(&format!("DROP TABLE {TABLE}")).await
}

pub(crate) async fn copied_tables(target: &mut Server) -> Result<Vec<String>> {
    Ok(target.rows::<1>(&format!("SELECT item FROM {TABLE} WHERE state IS NULL")).await?.into_flattened())
}

pub(crate) async fn mark_copied(target: &mut Server, table: &str) -> Result<()> {
    target.run(&format!("REPLACE INTO {TABLE} VALUES ({}, NULL)", literal(table))).await
}

pub(crate) async fn unmark_copied(target: &mut Server, table: &str) -> Result<()> {
    target.run(&format!("DELETE FROM {TABLE} WHERE item = {}", literal(table))).await
}
