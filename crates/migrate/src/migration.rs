//! The steps of a migration, and where an interrupted one continues.

use std::collections::BTreeSet;

use crate::check::{self, Report};
use crate::error::{Result, refuse};
use crate::inventory::{self, Inventory, Table};
use crate::options::{Options, Plan, Scope};
use crate::server::{Server, identifier, rejection};
use crate::snapshot::{Coordinates, Snapshot};
use crate::state::{self, Phase, State};
use crate::{accounts, channel, copy, schema, switch, verify};

struct Migration {
    plan: Plan,
    source: Server,
    target: Server,
}

pub(crate) async fn run(options: &Options) -> Result<()> {
    let mut migration = Migration::connect(options.plan()?).await?;
    let mut earlier = State::load(&mut migration.target).await?;
    let is_discarded = |state: &mut State| {
        state.phase == Phase::Checking || (options.restart && state.phase < Phase::Switching)
    };
    if let Some(state) = earlier.take_if(is_discarded) {
        if !options.restart {
            require_no_rows(&mut migration.target, &state).await?;
        }
        migration.discard(state).await?;
    }
    let state = match earlier {
        Some(state) if options.check || state.scope != migration.plan.scope => {
            let source = state.scope.address;
            return refuse(format!(
                "the target has an unfinished migration from {source}; repeat its options, or use --restart"
            ));
        }
        Some(state)
            if state.phase == Phase::Switching || (options.switch && state.phase == Phase::Verified) =>
        {
            return switch::switch(&migration.plan, &mut migration.source, &mut migration.target, state)
                .await;
        }
        _ if options.switch => {
            return refuse("no verified migration is waiting; run this command without --switch");
        }
        Some(state) if state.phase >= Phase::Following => state,
        None if options.check => return Box::pin(migration.check()).await,
        earlier => Box::pin(migration.load(earlier)).await?,
    };
    Box::pin(migration.follow(state)).await
}

impl Migration {
    async fn connect(plan: Plan) -> Result<Self> {
        let (mut source, mut target) = (Server::source(&plan).await?, Server::target(&plan).await?);
        if let Err(rejected) = rejection(channel::status(&mut target).await)? {
            return refuse(format!(
                "--to must name an administrator of a Tidewater server: {}",
                rejected.message
            ));
        }
        if check::variable(&mut source, "server_uuid").await?
            == check::variable(&mut target, "server_uuid").await?
        {
            return refuse("--from and --to name the same database");
        }
        if target.row::<1>("SELECT GET_LOCK('tidewater migrate', 5)").await? != ["1"] {
            return refuse("another migration to this target is running");
        }
        Ok(Self { plan, source, target })
    }

    async fn check(&mut self) -> Result<()> {
        let (_, state) = self.create_schema().await?;
        self.discard(state).await?;
        println!("Nothing prevents the migration.");
        Ok(())
    }

    /// Reports incompatibilities. If there are none, the target is left with the definitions but no rows.
    async fn create_schema(&mut self) -> Result<(Inventory, State)> {
        let Self { plan, source, target } = self;
        println!("Checking {} ({})", plan.source, source.connection.server_version());
        let mut report = Report::default();
        check::settings(source, target, &mut report).await?;
        let inventory = Inventory::read(source, &plan.scope, &mut report).await?;
        check::tables(&inventory.tables, &mut report);
        let accounts =
            accounts::select(plan, &inventory.accounts, &accounts::existing(target).await?, &mut report);
        let mut state = State {
            scope: plan.scope.clone(),
            phase: Phase::Checking,
            fingerprint: inventory.fingerprint(),
            databases: inventory.databases.clone(),
            accounts: accounts.iter().map(|account| account.name.clone()).collect(),
            replaced: empty_databases(target, &inventory.databases).await?,
        };
        state.enter(target, Phase::Checking).await?;
        drop_databases(target, &state).await?;
        schema::create(target, inventory.definitions.iter().collect(), &mut report).await?;
        accounts::create(target, &accounts, &mut report).await?;
        if let Err(error) = report.conclude() {
            self.discard(state).await?;
            return Err(error);
        }
        Ok((inventory, state))
    }

    /// Returns the target to its state before the migration.
    async fn discard(&mut self, mut state: State) -> Result<()> {
        let target = &mut self.target;
        state.enter(target, Phase::Checking).await?;
        channel::remove(target).await?;
        drop_databases(target, &state).await?;
        for statement in
            state.accounts.iter().map(|name| format!("DROP USER IF EXISTS {name}")).chain(state.replaced)
        {
            target.run(&statement).await?;
        }
        state::remove(target).await
    }

    /// Copies everything that an earlier run has not, and leaves the channel ready to start.
    async fn load(&mut self, earlier: Option<State>) -> Result<State> {
        let resumed = match earlier {
            Some(state) => self.resume(state).await?,
            None => None,
        };
        let (inventory, mut state) = match resumed {
            Some(resumed) => resumed,
            None => self.create_schema().await?,
        };
        state.enter(&mut self.target, Phase::Copying).await?;
        for trigger in inventory.triggers() {
            self.target.run(&format!("DROP TRIGGER IF EXISTS {}", trigger.name)).await?;
        }
        let snapshot = Snapshot::take_for_copy(&self.plan, &inventory.tables).await?;
        if self.inventory().await?.fingerprint() != state.fingerprint {
            return refuse(
                "a definition or an account changed on the source during the check; run this command again",
            );
        }
        let Self { plan, target, .. } = self;
        let copied = state::copied_tables(target).await?;
        if copied.is_empty() {
            channel::create(target, plan, &snapshot.coordinates).await?;
        } else {
            println!("Resuming: updating the {} tables that are already copied", copied.len());
            channel::filter(target, &plan.scope, &copied).await?;
            channel::advance_to(target, &snapshot.coordinates).await?;
        }
        let remaining = unfinished(&inventory.tables, &copied);
        println!("Copying {} tables as of {}", remaining.len(), snapshot.coordinates.position);
        copy::copy(plan, snapshot, &remaining).await?;

        let mut report = Report::default();
        schema::create(target, inventory.triggers().collect(), &mut report).await?;
        report.conclude()?;
        channel::filter(target, &plan.scope, &[]).await?;
        state.enter(target, Phase::Following).await?;
        Ok(state)
    }

    /// Empties the tables that must be copied again. Returns `None` if nothing can be kept.
    async fn resume(&mut self, state: State) -> Result<Option<(Inventory, State)>> {
        let (inventory, copied) = (self.inventory().await?, state::copied_tables(&mut self.target).await?);
        if copied.is_empty() || inventory.fingerprint() != state.fingerprint {
            let reason = if copied.is_empty() {
                "no table was complete"
            } else {
                "definitions or accounts have changed"
            };
            println!("Starting over, because {reason}");
            return self.discard(state).await.map(|()| None);
        }
        channel::stop(&mut self.target).await?;
        for Table { name, .. } in unfinished(&inventory.tables, &copied) {
            state::unmark_copied(&mut self.target, name).await?;
            self.target.run(&format!("TRUNCATE TABLE {name}")).await?;
        }
        Ok(Some((inventory, state)))
    }

    async fn inventory(&mut self) -> Result<Inventory> {
        Box::pin(Inventory::read(&mut self.source, &self.plan.scope, &mut Report::default())).await
    }

    async fn follow(&mut self, mut state: State) -> Result<()> {
        let Self { plan, source, target } = self;
        state.enter(target, Phase::Following).await?;
        println!("Following the binary log");
        channel::start(target).await?;
        channel::wait_for(target, &Coordinates::current(source).await?).await?;
        verify::verify(plan, source, target).await?;
        channel::wait_for(target, &Coordinates::current(source).await?).await?;
        let mut report = Report::default();
        schema::check_definers(target, &mut report).await?;
        report.conclude()?;
        state.enter(target, Phase::Verified).await?;
        println!("It is safe to switch. The target keeps replicating until you do:");
        println!(
            "  1. Stop the application's writes. If the whole server moves, run SET GLOBAL read_only = ON there."
        );
        println!("  2. Run this command again with --switch.");
        Ok(())
    }
}

/// Returns the definitions of those databases that exist on the target. All of them must be empty.
async fn empty_databases(target: &mut Server, wanted: &[String]) -> Result<Vec<String>> {
    let (everything, mut definitions) = (Scope::default(), Vec::new());
    for name in inventory::databases(target, &everything).await? {
        if wanted.iter().any(|wanted| wanted.to_lowercase() == name.to_lowercase()) {
            if inventory::objects(target, &everything, &name).await?.len() > 1 {
                return refuse(format!(
                    "database '{name}' is not empty on the target; drop it, or use --databases"
                ));
            }
            let [_, definition] = target.row(&format!("SHOW CREATE DATABASE {}", identifier(&name))).await?;
            definitions.push(definition);
        }
    }
    Ok(definitions)
}

/// Someone may have put data into what an interrupted check has left behind.
async fn require_no_rows(target: &mut Server, state: &State) -> Result<()> {
    for database in &state.databases {
        for (kind, name) in inventory::objects(target, &Scope::default(), database).await? {
            if kind == "TABLE" && target.row::<1>(&format!("SELECT 1 FROM {name} LIMIT 1")).await? == ["1"] {
                return refuse(format!(
                    "{name} is left from an interrupted migration and has rows; --restart drops it"
                ));
            }
        }
    }
    Ok(())
}

async fn drop_databases(target: &mut Server, state: &State) -> Result<()> {
    for name in &state.databases {
        target.run(&format!("DROP DATABASE IF EXISTS {}", identifier(name))).await?;
    }
    Ok(())
}

/// A copied table cannot be kept without its parents: the log has their changes, but not the cascades.
fn unfinished<'a>(tables: &'a [Table], copied: &[String]) -> Vec<&'a Table> {
    let mut kept: BTreeSet<&String> = copied.iter().collect();
    while let Some(orphan) = tables
        .iter()
        .find(|table| kept.contains(&table.name) && table.parents.iter().any(|parent| !kept.contains(parent)))
    {
        kept.remove(&orphan.name);
    }
    tables.iter().filter(|table| !kept.contains(&table.name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_of_an_unfinished_table_are_copied_again() {
        let table = |(name, parent): (&str, &str)| Table {
            name: name.into(),
            parents: vec![parent.into()],
            ..Table::default()
        };
        let tables = [("a", "b"), ("b", "c"), ("c", "d"), ("d", "d")].map(table);
        let again = unfinished(&tables, &["a", "b", "d"].map(String::from));
        assert_eq!(again.iter().map(|table| table.name.as_str()).collect::<Vec<_>>(), ["a", "b", "c"]);
    }
}
