//! Encryption at rest as SQL sees it: whether it is on, and `ALTER INSTANCE ROTATE ... MASTER KEY`.
//!
//! Whole data directories are encrypted, so no table or database records a choice. All of them count as encrypted while
//! this node has a key and every store reports one.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_disk::internal::encryption;
use tidewater_parser::ast::Command;
use tidewater_proto::internal::is_store_encrypted;
use tidewater_proto::pdpb::GetAllStoresRequest;
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_txn::TxnError;
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError, Warning};

use crate::database::Database;
use crate::error::from_txn;
use crate::extensions::{CommandHandler, Effect};

/// How often a node with a key reads the list of stores.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

const NO_MASTER_KEY: ErrorDefinition = ErrorDefinition::new(
    3185,
    b"HY000",
    "Can't find master key from keyring; start the server with --encryption-key-file or --encryption-key-command",
);
const NO_BINLOG_KEY: ErrorDefinition = ErrorDefinition::new(
    3794,
    b"HY000",
    "Unable to recover binlog encryption master key; encryption at rest is not enabled on every node",
);
const BINLOG_NOT_ENCRYPTED: ErrorDefinition = ErrorDefinition::new(
    3805,
    b"HY000",
    "Cannot rotate binary log master key when 'binlog-encryption' is off.",
);
const ROTATION_FAILED: ErrorDefinition =
    ErrorDefinition::new(3185, b"HY000", "Cannot rotate the master key: %s");

/// Updates the variables that report encryption.
pub(crate) async fn refresh(db: &Database) -> Result<(), SqlError> {
    if !encryption::is_active() {
        return Ok(());
    }
    let request = GetAllStoresRequest { exclude_tombstone_stores: true, ..Default::default() };
    let listed = db.client().pd().get_all_stores(request).await;
    let mut stores = listed.map_err(|error| from_txn(&TxnError::Pd(error)))?.stores;
    stores.retain(|store| !store.physically_destroyed);
    db.services.variables.set_encrypted(!stores.is_empty() && stores.iter().all(is_store_encrypted));
    Ok(())
}

/// The error for turning on a variable that would promise encryption which does not exist.
pub(crate) fn refusal(variable: &str) -> SqlError {
    match variable {
        "binlog_encryption" => NO_BINLOG_KEY.with(&[]),
        _ => crate::error::unsupported(&format!("{variable} without encryption at rest on every node")),
    }
}

/// Runs `ALTER INSTANCE ROTATE INNODB MASTER KEY` and its `BINLOG` form. One key protects both.
pub(crate) struct KeyRotation;

#[async_trait]
impl CommandHandler for KeyRotation {
    fn effect(&self, command: &Command) -> Option<Effect> {
        matches!(command, Command::RotateInnodbKey | Command::RotateBinlogKey).then_some(Effect::Commit)
    }

    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        let (privilege, without_key) = match command {
            Command::RotateBinlogKey => ("SUPER or BINLOG_ENCRYPTION_ADMIN", BINLOG_NOT_ENCRYPTED),
            _ => ("SUPER or ENCRYPTION_KEY_ADMIN", NO_MASTER_KEY),
        };
        cx.require_admin(privilege)?;
        if !encryption::is_active() {
            return Err(without_key.with(&[]));
        }
        // The key's source can be a command.
        let rotated = tokio::task::spawn_blocking(encryption::rotate_master_key).await;
        let rotated = rotated.map_err(|error| ROTATION_FAILED.with(&[&error]))?;
        // MySQL generates the new key itself, so a script written for it would otherwise rotate nothing in silence.
        if !rotated.map_err(|error| ROTATION_FAILED.with(&[&error]))? {
            return Err(ROTATION_FAILED
                .with(&[&"its source still provides the current key; put a new key there first"]));
        }
        if db.ddl().is_one_of_several() {
            let message = "The master key was rotated on this node only; repeat this on the other nodes";
            cx.warnings.push(Warning::new(ErrorCode::UnknownError, message.to_owned()));
        }
        Ok(None)
    }
}
