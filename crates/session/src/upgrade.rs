//! The cluster version on a SQL node: `ADMIN FINALIZE UPGRADE` and `ADMIN SHOW CLUSTER VERSION`.
//!
//! Finalization has two durable steps. PD raises its record, which excludes older stores and PD members. Then the
//! version of the system tables rises, which excludes older SQL nodes and travels with backups. SQL uses the new
//! version only after the second step. A node that starts and finds only one of them done completes the other.
//! Expression indexes are repaired between the steps, when no older node can write to them, so that an interrupted
//! repair is repeated.
//!
//! On TiKV, the stores and PD hold no format of Tidewater's, so only the second step exists.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_ddl::internal::node_versions;
use tidewater_parser::ast::{Admin, Command, Statement};
use tidewater_proto::PdError;
use tidewater_proto::internal::{
    ClusterVersion, NodeVersions, VersionRange, VersionRequest, VersionResponse,
};
use tidewater_statement::{ResultTable, StatementContext, text};
use tidewater_txn::TxnError;
use tidewater_txn::internal::is_tikv;
use tidewater_types::{Datum, ErrorDefinition, SqlError, Warning, WarningLevel};

use crate::bootstrap::{FINALIZED_VERSION, computed_indexes, raise_version};
use crate::database::Database;
use crate::error::{from_ddl, from_txn};
use crate::extensions::{CommandHandler, Effect};

/// How often a node of a cluster reads the version and the list of SQL nodes.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

const TARGET: ClusterVersion = ClusterVersion::V0_2;
const FINALIZE: &str = "finalize upgrade";
const SHOW: &str = "show cluster version";

const CANNOT_FINALIZE: ErrorDefinition =
    ErrorDefinition::new(1105, b"HY000", "Cannot finalize the upgrade: %s");
const NOT_FINALIZED: ErrorDefinition =
    ErrorDefinition::new(1235, b"42000", "%s require cluster version %s; run ADMIN FINALIZE UPGRADE");
const DATA_TOO_NEW: ErrorDefinition =
    ErrorDefinition::new(1105, b"HY000", "The data requires cluster version %s: %s");

impl Database {
    /// Whether SQL nodes or stores of release 0.1.1 may work on the same data. Never true for a standalone server.
    #[doc(hidden)]
    pub fn may_have_older_nodes(&self) -> bool {
        self.has_older_nodes.load(Ordering::Relaxed)
    }
}

/// What the system tables and the records of the SQL nodes show.
pub(crate) struct SqlVersions {
    active: ClusterVersion,
    nodes: Vec<NodeVersions>,
}

impl SqlVersions {
    /// Names the SQL nodes that are too old, if there are any.
    fn objection(&self) -> Option<String> {
        let objections: Vec<String> =
            self.nodes.iter().filter_map(|node| node.objection_to(TARGET)).collect();
        (!objections.is_empty()).then(|| objections.join("; "))
    }
}

/// Reads the versions and updates [`Database::may_have_older_nodes`].
///
/// Release 0.1.1 checks the system tables only when it starts, so a node that was starting or suspended during
/// finalization can still appear afterwards.
pub(crate) async fn refresh(db: &Database) -> Result<SqlVersions, SqlError> {
    let (stored, mut nodes) = db
        .ddl()
        .with_meta(|meta| {
            Box::pin(async move {
                let stored = meta.bootstrap_version().await?;
                Ok((stored, node_versions(meta).await?))
            })
        })
        .await
        .map_err(from_ddl)?;
    let is_cluster = db.ddl().is_one_of_several();
    if !is_cluster {
        nodes = vec![NodeVersions::new("SQL node", "local".to_owned(), VersionRange::SUPPORTED)];
    }
    let active = if stored >= FINALIZED_VERSION { TARGET } else { ClusterVersion::V0_1_1 };
    let versions = SqlVersions { active, nodes };
    let has_older_nodes = is_cluster && (active < TARGET || versions.objection().is_some());
    db.has_older_nodes.store(has_older_nodes, Ordering::Relaxed);
    Ok(versions)
}

/// Fails unless the cluster version allows the stored records of a feature, which is named in the plural.
pub(crate) async fn require_finalized(db: &Database, feature: &str) -> Result<(), SqlError> {
    let versions = refresh(db).await?;
    let is_allowed = versions.active >= TARGET && versions.objection().is_none();
    if is_allowed { Ok(()) } else { Err(NOT_FINALIZED.with(&[&feature, &TARGET])) }
}

/// Takes the first step for a new database. Returns false if older nodes prevent it.
pub(crate) async fn prepare_new_database(db: &Database) -> Result<bool, SqlError> {
    let objection = match refresh(db).await?.objection() {
        Some(objection) => Some(objection),
        None => raise_in_pd(db, DownNodes::Ignore).await?,
    };
    if let Some(objection) = &objection {
        tracing::warn!(%objection, "creating the database at cluster version 0.1.1");
    }
    Ok(objection.is_none())
}

/// Completes a finalization that was interrupted, or that a restored backup has brought to a new cluster.
pub(crate) async fn resume(db: &Arc<Database>) -> Result<(), SqlError> {
    let versions = refresh(db).await?;
    if versions.active >= TARGET {
        return match raise_in_pd(db, DownNodes::Ignore).await? {
            Some(objection) => Err(DATA_TOO_NEW.with(&[&TARGET, &objection])),
            None => Ok(()),
        };
    }
    let in_pd = ask_pd(db, VersionRequest::default()).await.map_err(from_pd)?;
    if in_pd.active_version() >= TARGET && versions.objection().is_none() {
        return raise_in_system_tables(db, versions.active).await.map(drop);
    }
    tracing::info!(version = %versions.active, "the upgrade is not finalized; see ADMIN FINALIZE UPGRADE");
    Ok(())
}

/// Returns the warnings of the statement.
async fn finalize(db: &Arc<Database>) -> Result<Vec<SqlError>, SqlError> {
    let versions = refresh(db).await?;
    let objection = match versions.objection() {
        Some(objection) => Some(objection),
        None => raise_in_pd(db, DownNodes::Refuse).await?,
    };
    match objection {
        Some(objection) => Err(CANNOT_FINALIZE.with(&[&objection])),
        None => raise_in_system_tables(db, versions.active).await,
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DownNodes {
    Refuse,
    Ignore,
}

/// Returns PD's objection, if it has one.
async fn raise_in_pd(db: &Database, down_nodes: DownNodes) -> Result<Option<String>, SqlError> {
    let request = VersionRequest {
        raise_to: TARGET.to_string(),
        ignores_down_nodes: down_nodes == DownNodes::Ignore,
        ..Default::default()
    };
    match ask_pd(db, request).await {
        Ok(_) => Ok(None),
        Err(PdError::InvalidValue { reason }) => Ok(Some(reason)),
        Err(error) => Err(from_pd(error)),
    }
}

async fn ask_pd(db: &Database, request: VersionRequest) -> Result<VersionResponse, PdError> {
    if is_tikv(db.client()) {
        return Ok(VersionResponse::default());
    }
    db.client().pd().cluster_version(request).await
}

/// Returns a message for each index that needs the operator.
async fn raise_in_system_tables(
    db: &Arc<Database>,
    active: ClusterVersion,
) -> Result<Vec<SqlError>, SqlError> {
    let failures = if active < TARGET { computed_indexes::recompute_online(db).await? } else { Vec::new() };
    raise_version(db, FINALIZED_VERSION).await?;
    tracing::info!(version = %TARGET, "the upgrade is finalized");
    refresh(db).await.map(|_| failures)
}

async fn show(db: &Database) -> Result<ResultTable, SqlError> {
    let SqlVersions { active, nodes } = refresh(db).await?;
    let request = VersionRequest { lists_nodes: true, ..Default::default() };
    let in_pd = ask_pd(db, request).await.map_err(from_pd)?;
    let row = |node: &NodeVersions| {
        vec![
            text(active.to_string()),
            text(node.kind.as_str()),
            text(node.name.as_str()),
            node.range().map_or(Datum::Null, |range| text(range.to_string())),
            text(if node.is_down { "Down" } else { "Up" }),
        ]
    };
    let rows = nodes.iter().chain(&in_pd.nodes).map(row).collect();
    Ok(ResultTable::of_text(&["ACTIVE_VERSION", "TYPE", "NODE", "SUPPORTED_VERSIONS", "STATE"], rows))
}

fn from_pd(error: PdError) -> SqlError {
    from_txn(&TxnError::Pd(error))
}

/// Runs the two statements.
pub(crate) struct UpgradeCommands;

fn admin_words(command: &Command) -> Option<&str> {
    match command {
        Command::Statement(Statement::Admin(Admin::Other(words))) => Some(words.as_str()),
        _ => None,
    }
}

#[async_trait]
impl CommandHandler for UpgradeCommands {
    fn effect(&self, command: &Command) -> Option<Effect> {
        match admin_words(command)? {
            // Not a write: a read-only replica must be able to finalize its own upgrade.
            FINALIZE => Some(Effect::Commit),
            SHOW => Some(Effect::Read),
            _ => None,
        }
    }

    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        tidewater_schema::check_admin(&cx.privileges)?;
        if admin_words(command) == Some(FINALIZE) {
            for SqlError { code, message, .. } in finalize(db).await? {
                cx.warnings.push(Warning { level: WarningLevel::Warning, code, message });
            }
            Ok(None)
        } else {
            show(db).await.map(Some)
        }
    }
}
