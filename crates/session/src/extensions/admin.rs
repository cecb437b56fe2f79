//! Administrative statements and their background jobs.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_parser::ast::{Admin, Command, Statement};
use tidewater_sysviews::{Config, set_config};
use tidewater_types::{ErrorCode, SqlError};

use super::{CommandHandler, Effect, Extensions, JobScope, ResultTable, Service, Source, StatementContext};
use crate::database::Database;
use crate::error::{from_exec, from_txn};
use crate::privileges::EnhancedSecurity;
use crate::session::evolution::evolve;
use crate::transaction::{BranchRanges, OpenBranches};

/// An XA COMMIT whose node has crashed holds back resolved timestamps until the next round.
const XA_RECOVERY_INTERVAL: Duration = Duration::from_secs(5);
const XA_RELEASE_INTERVAL: Duration = Duration::from_secs(1);
const EVOLUTION_INTERVAL: Duration = Duration::from_secs(30);

pub(super) fn register(extensions: &mut Extensions) {
    extensions.provide(Arc::new(OpenBranches::default())).add_commands(Arc::new(Commands));
    extensions.add_job("xa_recovery", XA_RECOVERY_INTERVAL, JobScope::Owner, |db| {
        Box::pin(
            async move { db.client().recover_prepared().await.map(drop).map_err(|error| from_txn(&error)) },
        )
    });
    let ranges = Arc::new(BranchRanges::default());
    extensions.provide(ranges.clone());
    extensions.add_job("xa_range_release", XA_RELEASE_INTERVAL, JobScope::EveryNode, move |db| {
        let ranges = ranges.clone();
        Box::pin(async move { ranges.release_finished(db.client()).await.map_err(|error| from_txn(&error)) })
    });
    extensions.add_job("evolve_bindings", EVOLUTION_INTERVAL, JobScope::EveryNode, |db| {
        Box::pin(async move {
            if db.plans.bindings().is_evolution_due(&db.services)? {
                evolve(&db).await?;
            }
            Ok(())
        })
    });
}

impl Extensions {
    /// Turns on Security Enhanced Mode, in which SUPER no longer implies the `RESTRICTED_*` privileges.
    pub fn enhance_security(&mut self) -> &mut Self {
        self.provide(Arc::new(EnhancedSecurity)).add_service(Arc::new(EnhancedSecurity))
    }
}

impl Database {
    /// Supplies `SHOW CONFIG` and `SET CONFIG` with this node's items (`tidb`), or with those of a store (`tikv`) or
    /// placement driver (`pd`) that is embedded in it.
    pub fn publish_config(&self, kind: &'static str, config: Config) {
        self.views.publish_config(kind, config);
    }
}

#[async_trait]
impl Service for EnhancedSecurity {
    async fn start(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        db.set_variable_default("tidb_enable_enhanced_security", "ON");
        Ok(())
    }
}

struct Commands;

#[async_trait]
impl CommandHandler for Commands {
    fn effect(&self, command: &Command) -> Option<Effect> {
        let is_own = match command {
            Command::SetConfig(_) | Command::Statement(Statement::Admin(Admin::ChecksumTable(_))) => true,
            Command::Statement(Statement::Admin(Admin::Other(words))) => words == "evolve bindings",
            _ => false,
        };
        is_own.then_some(Effect::Read)
    }

    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        match command {
            Command::SetConfig(set) => {
                set_config(&Source::new(&db.views, cx, db.schema()), set).await.map(|()| None)
            }
            Command::Statement(Statement::Admin(Admin::ChecksumTable(names))) => {
                tidewater_schema::checksum_tables(cx, names).await.map(Some)
            }
            _ => evolve_now(db, cx).await.map(|()| None),
        }
    }
}

async fn evolve_now(db: &Arc<Database>, cx: &StatementContext) -> Result<(), SqlError> {
    tidewater_schema::check_admin(&cx.privileges)?;
    db.plans.bindings().forget_rejected_plans();
    let mut reports = cx.interrupt.interruptible(evolve(db)).await.map_err(from_exec)??;
    if reports.is_empty() {
        reports.push(
            "No global binding was used with tidb_evolve_plan_baselines = ON since the last run".to_owned(),
        );
    }
    reports.into_iter().for_each(|report| cx.warnings.push_note(ErrorCode::UnknownError.number(), report));
    Ok(())
}
