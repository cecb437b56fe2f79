//! The steps of a migration, and where an interrupted one continues.

use std::collections::BTreeSet;

use crate::accounts::{self, Selection};
use crate::check::{self, Report};
use crate::error::{Result, refuse};
use crate::inventory::{self, Inventory, Object, Table};
use crate::options::{Options, Plan, Scope};
use crate::server::{Server, identifier, rejection};
use crate::snapshot::{Coordinates, Snapshot};
use crate::state::{self, Baseline, Phase, State};
use crate::verify::{self, Rows};
use crate::{channel, constants, copy, schema, settings, switch, way_back};

pub(crate) struct Migration {
    pub(crate) plan: Plan,
    pub(crate) source: Server,
    pub(crate) target: Server,
    pub(crate) report: Report,
}

pub(crate) async fn run(options: &Options) -> Result<()> {
    let mut migration = Migration::connect(options.plan()?).await?;
    let mut earlier = State::load(&mut migration.target).await?;
    if let Some(state) = earlier.as_mut().filter(|state| state.baseline.is_none()) {
        let baseline = migration.reconstruct_baseline(state).await;
        let is_switching = state.phase == Phase::Switching;
        state.baseline =
            Some(baseline.map_err(|error| if is_switching { switch::unfinished(error) } else { error })?);
    }
    if let Some(state) = earlier.take_if(|state| state.phase == Phase::Switching) {
        return Box::pin(switch::resume(&mut migration, state, options)).await.map_err(switch::unfinished);
    }
    let is_discarded = |state: &mut State| state.phase == Phase::Checking || options.restart;
    if let Some(mut state) = earlier.take_if(is_discarded) {
        if state.phase >= Phase::Following {
            let inventory = migration.inventory().await.ok().filter(|_| state.scope == migration.plan.scope);
            inventory.into_iter().for_each(|inventory| state.adopt(&migration.plan, &inventory));
        }
        if !options.restart {
            require_no_rows(&mut migration.target, &state, &BTreeSet::new()).await?;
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
        Some(state) if options.switch && state.phase == Phase::Verified => {
            let rows = if options.no_row_comparison { Rows::Trusted } else { Rows::Compared };
            return Box::pin(switch::switch(&mut migration, state, rows)).await;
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
        Ok(Self { report: Report::new(plan.accepted.clone()), plan, source, target })
    }

    async fn check(&mut self) -> Result<()> {
        let (_, state, differences) = self.create_schema().await?;
        self.discard(state).await?;
        match differences {
            0 => println!("Nothing prevents the migration."),
            count => {
                println!("Nothing prevents the copy. Differences to correct before the switch: {count}.")
            }
        }
        Ok(())
    }

    /// Returns what the target has apart from the given databases and accounts.
    async fn baseline(&mut self, databases: &[String], accounts: &[String]) -> Result<Baseline> {
        let mut baseline = Baseline {
            accounts: accounts::names(&mut self.target).await?,
            databases: inventory::databases(&mut self.target, &Scope::default()).await?,
            omitted_accounts: Vec::new(),
            has_accounts: self.plan.scope.has_accounts,
            runs_events: check::variable(&mut self.source, "event_scheduler").await? == "ON",
        };
        baseline.accounts.retain(|(user, host)| !accounts.contains(&accounts::quoted(user, host)));
        baseline
            .databases
            .retain(|own| !databases.iter().any(|name| name.to_lowercase() == own.to_lowercase()));
        Ok(baseline)
    }

    /// Returns the baseline for a state of release 0.1.1, which stored none.
    async fn reconstruct_baseline(&mut self, state: &State) -> Result<Baseline> {
        let mut baseline = self.baseline(&state.databases, &state.accounts).await?;
        // That release also went on without the accounts if it could not read them.
        if baseline.has_accounts && state.accounts.is_empty() {
            baseline.has_accounts = rejection(accounts::names(&mut self.source).await)?.is_ok();
        }
        Ok(Baseline { runs_events: true, ..baseline })
    }

    /// Reports incompatibilities. If there are none, the target is left with the definitions but no rows.
    /// Also returns the number of differences that prevent only the switch.
    async fn create_schema(&mut self) -> Result<(Inventory, State, usize)> {
        println!("Checking {} ({})", self.plan.source, self.source.connection.server_version());
        let mut inventory =
            Box::pin(Inventory::read(&mut self.source, &self.plan.scope, &mut self.report)).await?;
        let mut baseline = self.baseline(&inventory.databases, &[]).await?;
        baseline.has_accounts = inventory.accounts.is_some();
        let fingerprint = inventory.fingerprint();
        Box::pin(self.check_source(&mut inventory, &baseline)).await?;
        let Self { plan, source, target, report } = self;
        let selection = Selection::new(plan, source, &inventory, &baseline, report);
        let mut state = State {
            scope: plan.scope.clone(),
            phase: Phase::Checking,
            fingerprint,
            databases: inventory.databases.clone(),
            accounts: selection.accounts.iter().map(|account| account.name.clone()).collect(),
            replaced: empty_databases(target, &inventory.databases).await?,
            baseline: Some(baseline.clone()),
            way_back: None,
            source_mark: None,
        };
        state.enter(target, Phase::Checking).await?;
        drop_databases(target, &state).await?;
        // Names that differ only in case have been reported already.
        let mut names = BTreeSet::new();
        let distinct = inventory
            .definitions
            .iter()
            .filter(|object| names.insert((&object.kind, object.name.to_lowercase())));
        schema::create(target, distinct.collect(), report).await?;
        baseline.omitted_accounts = accounts::create(target, selection, report).await?;
        // The user may create these by hand.
        let omitted: Vec<_> =
            baseline.omitted_accounts.iter().map(|(user, host)| accounts::quoted(user, host)).collect();
        state.accounts.retain(|name| !omitted.contains(name));
        state.baseline = Some(baseline);
        match report.conclude() {
            Ok(differences) => Ok((inventory, state, differences)),
            Err(error) => self.discard(state).await.and(Err(error)),
        }
    }

    /// The checks that need no definitions on the target.
    async fn check_source(&mut self, inventory: &mut Inventory, baseline: &Baseline) -> Result<()> {
        way_back::end_cycle(self).await?;
        way_back::check(self).await?;
        let Self { plan, source, target, report } = self;
        check::binary_log(source, report).await?;
        settings::compare(source, target, report).await?;
        check::visibility(source, &plan.scope, &inventory.databases, report).await?;
        check::names(source, &plan.scope, inventory, report).await?;
        check::tables(&inventory.tables, report);
        inventory.unreadable.iter().for_each(|text| report.error(text.clone()));
        for table in inventory.definitions.iter_mut().filter(|definition| definition.kind == "TABLE") {
            constants::restore_members(source, table, report).await?;
        }
        if inventory.definitions.iter().any(|definition| definition.kind == "EVENT") {
            if !baseline.runs_events {
                report.warn(
                    "event_scheduler is off on the source, so the switch leaves the events disabled".into(),
                );
            } else if check::variable(target, "event_scheduler").await? != "ON" {
                report.warn(
                    "event_scheduler is on on the source; turn it on on the target after the switch".into(),
                );
            }
        }
        Ok(())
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
            None => Box::pin(self.create_schema()).await.map(|(inventory, state, _)| (inventory, state))?,
        };
        let baseline = state.baseline.clone().unwrap_or_default();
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
        let Self { plan, target, report, .. } = self;
        let copied = state::copied_tables(target).await?;
        if copied.is_empty() {
            channel::create(target, plan, &snapshot.coordinates).await?;
        } else {
            println!("Resuming: updating the {} tables that are already copied", copied.len());
            channel::filter(target, plan, &baseline, &copied).await?;
            channel::advance_to(target, &snapshot.coordinates).await?;
        }
        let remaining = unfinished(&inventory.tables, &copied);
        println!("Copying {} tables as of {}", remaining.len(), snapshot.coordinates.position);
        copy::copy(plan, snapshot, &remaining).await?;

        schema::create(target, inventory.triggers().collect(), report).await?;
        report.conclude()?;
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
            let own = inventory.tables.iter().map(|table| &table.name).chain(&copied);
            require_no_rows(&mut self.target, &state, &own.map(|name| name.to_lowercase()).collect()).await?;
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

    /// Starts the channel on everything that is moved.
    pub(crate) async fn start_channel(&mut self, state: &State) -> Result<()> {
        way_back::end_cycle(self).await?;
        channel::stop(&mut self.target).await?;
        channel::filter(&mut self.target, &self.plan, &state.baseline.clone().unwrap_or_default(), &[])
            .await?;
        channel::start(&mut self.target).await
    }

    async fn follow(&mut self, mut state: State) -> Result<()> {
        state.enter(&mut self.target, Phase::Following).await?;
        println!("Following the binary log");
        self.start_channel(&state).await?;
        way_back::check(self).await?;
        self.report.conclude()?;
        channel::wait_for(&mut self.target, &Coordinates::current(&mut self.source).await?).await?;
        Box::pin(verify::verify(self, &mut state, Rows::Compared)).await?;
        channel::wait_for(&mut self.target, &Coordinates::current(&mut self.source).await?).await?;
        state.enter(&mut self.target, Phase::Verified).await?;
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

/// Someone may have put data into what an interrupted run has left behind. The `own` tables, whose names are in lower
/// case, hold rows of the source.
async fn require_no_rows(target: &mut Server, state: &State, own: &BTreeSet<String>) -> Result<()> {
    for database in &state.databases {
        for Object { kind, name, .. } in inventory::objects(target, &Scope::default(), database).await? {
            if kind == "TABLE"
                && !own.contains(&name.to_lowercase())
                && target.row::<1>(&format!("SELECT 1 FROM {name} LIMIT 1")).await? == ["1"]
            {
                return refuse(format!(
                    "{name} has rows and is in a database of an interrupted migration; move it, or use --restart to drop it"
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
