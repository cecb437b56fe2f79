//! This node's copy of the accounts, and the transactions that change the stored ones.
//!
//! A change locks one key that stands for all grant tables, because a statement also depends on rows that do not exist.
//! It then reads the stored rows, never the copy, and commits its writes together with the notice to other nodes.

use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use tidewater_accounts::{AccountName, Accounts, FailedLogins, Privileges, ResourceUsage};
use tidewater_statement::Interrupt;
use tidewater_statement::internal::after_commit;
use tidewater_types::SqlError;

use crate::database::Database;
use crate::environment::Environment;
use crate::error::{from_ddl, from_exec};
use crate::row_applier::Checkpoint;
use crate::session::system_sql::SystemSession;
pub(crate) use crate::session::system_sql::read_rows;

/// Errors after which nothing was committed: deadlock, lost locks, schema change and write conflict.
const RETRYABLE: [u16; 4] = [1213, 8022, 8028, 9007];
const ATTEMPTS_MAX: u32 = 10;

/// Among the extensions of a node that runs in Security Enhanced Mode.
pub(crate) struct EnhancedSecurity;

/// The accounts as this node last loaded them, and its counters for them.
#[derive(Default)]
pub(crate) struct AccountCache {
    current: ArcSwap<Accounts>,
    /// The notice that `current` includes. Held during a reload, so that an older snapshot never replaces a newer one.
    loaded: tokio::sync::Mutex<u64>,
    pub(crate) failed_logins: FailedLogins,
    pub(crate) usage: ResourceUsage,
}

/// Whether an account with some roles may do everything, according to one version of the accounts.
pub(crate) struct CachedAccess {
    /// Weak, so that an idle session keeps no outdated accounts. Their address cannot be reused meanwhile.
    accounts: Weak<Accounts>,
    account: AccountName,
    roles: Vec<AccountName>,
    is_unlimited: bool,
}

impl AccountCache {
    /// Returns [`Privileges::is_unlimited`], from `cached` if none of its inputs has changed.
    pub(crate) fn is_unlimited(
        &self,
        cached: &mut Option<CachedAccess>,
        account: &AccountName,
        roles: &[AccountName],
    ) -> bool {
        let accounts = self.current.load();
        cached.take_if(|known| {
            known.accounts.as_ptr() != Arc::as_ptr(&*accounts)
                || known.account != *account
                || known.roles != roles
        });
        let access = cached.get_or_insert_with(|| CachedAccess {
            accounts: Arc::downgrade(&*accounts),
            account: account.clone(),
            roles: roles.to_vec(),
            is_unlimited: Privileges::new(Arc::clone(&*accounts), Some(account.clone()), roles)
                .is_unlimited(),
        });
        access.is_unlimited
    }

    pub(crate) fn current(&self) -> Arc<Accounts> {
        self.current.load_full()
    }
}

/// Reloads the accounts unless this node has loaded the change with this notice, such as one of its own.
pub(crate) async fn catch_up(database: &Arc<Database>, notice: u64) -> Result<(), SqlError> {
    let loaded = *database.account_cache.loaded.lock().await;
    if loaded < notice { reload(database).await } else { Ok(()) }
}

/// Reads all grant tables from one snapshot.
pub(crate) async fn reload(database: &Arc<Database>) -> Result<(), SqlError> {
    let cache = &database.account_cache;
    let mut loaded = cache.loaded.lock().await;
    let mut txn = SystemSession::begin(database).await?;
    let notices = txn.meta().await?.notices().await.map_err(from_ddl)?;
    let new = load(database, &mut txn).await?;
    let old = cache.current.swap(Arc::clone(&new));
    *loaded = notices.accounts;
    cache.failed_logins.update(&old, &new);
    cache.usage.update(&new);
    txn.commit().await
}

/// Changes the stored accounts atomically and reloads this node's copy. KILL applies until the commit begins.
pub(crate) async fn change<T>(
    env: &Environment,
    checkpoint: Option<&Checkpoint>,
    edit: impl Fn(&Arc<Accounts>) -> Result<(Accounts, T), SqlError>,
) -> Result<T, SqlError> {
    change_unless(&env.db, &env.process.interrupt, checkpoint, edit).await
}

/// Like [`change`], but only `interrupt` stops it.
pub(crate) async fn change_unless<T>(
    database: &Arc<Database>,
    interrupt: &Interrupt,
    checkpoint: Option<&Checkpoint>,
    edit: impl Fn(&Arc<Accounts>) -> Result<(Accounts, T), SqlError>,
) -> Result<T, SqlError> {
    let mut attempts = 1;
    loop {
        let result = match interrupt
            .interruptible(Box::pin(write(database, checkpoint, &edit)))
            .await
            .map_err(from_exec)?
        {
            Ok((txn, output)) => {
                let committed = txn.commit().await;
                // A commit whose response was lost may have succeeded.
                let reloaded = Box::pin(reload(database)).await;
                match committed {
                    Ok(()) => return reloaded.map(|()| output).map_err(after_commit),
                    Err(error) => Err(error),
                }
            }
            Err(error) => Err(error),
        };
        match result {
            Err(error) if RETRYABLE.contains(&error.code) && attempts < ATTEMPTS_MAX => attempts += 1,
            result => return result,
        }
    }
}

async fn write<T>(
    database: &Arc<Database>,
    checkpoint: Option<&Checkpoint>,
    edit: &impl Fn(&Arc<Accounts>) -> Result<(Accounts, T), SqlError>,
) -> Result<(SystemSession, T), SqlError> {
    let mut txn = SystemSession::begin(database).await?;
    txn.meta().await?.lock_accounts().await.map_err(from_ddl)?;
    if let Some(checkpoint) = checkpoint {
        txn.record(checkpoint).await?;
    }
    let stored = load(database, &mut txn).await?;
    let (next, output) = edit(&stored)?;
    next.save(&mut txn, &stored).await?;
    txn.notify(|notices| notices.accounts += 1).await?;
    Ok((txn, output))
}

async fn load(database: &Database, txn: &mut SystemSession) -> Result<Arc<Accounts>, SqlError> {
    let mut accounts = Accounts::load(txn).await?;
    if database.extension::<EnhancedSecurity>().is_some() {
        accounts.enhance_security();
    }
    Ok(Arc::new(accounts))
}
