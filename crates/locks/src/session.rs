//! The table locks of one session, and how its statements meet those of others.

use tidewater_catalog::Job;
use tidewater_ddl::LockSet;
use tidewater_types::{ErrorCode, SqlError};

use crate::node::NodeLocks;
use crate::plan_tables::new_names;
use crate::request::{LockRequest, LockedName};
use crate::table_locks::{Claim, GivesWay, Mode, TableName, Tables, all_tables};
use crate::waits::LockWaiter;

/// What a session holds through LOCK TABLES and FLUSH TABLES WITH READ LOCK. Dropping it releases the locks.
#[derive(Default)]
pub struct SessionLocks {
    locked: Option<Locked>,
    /// The lock on all tables. It outlasts BEGIN, so that dump programs can take their snapshots under it.
    read_lock: Option<Box<dyn Send + Sync>>,
}

/// Keeps the locks of a LOCK TABLES until it is dropped.
pub struct Locked {
    request: LockRequest,
    _held: Box<dyn Send + Sync>,
}

/// Whether a statement may use its tables.
pub enum Admission<'t> {
    /// It may. If it writes, its transaction must keep the claim.
    Entered(Option<Claim>),
    /// It must wait with [`LockWaiter::enter`].
    Blocked(Blocked<'t>),
}

/// A statement that another session's table lock holds back.
pub struct Blocked<'t> {
    pub(crate) wanted: &'t Tables,
    pub(crate) gives_way: GivesWay,
}

impl SessionLocks {
    /// Whether the session holds neither kind of lock.
    pub fn is_empty(&self) -> bool {
        self.locked.is_none() && self.read_lock.is_none()
    }

    /// Returns the tables of the LOCK TABLES that is in effect.
    #[inline]
    pub fn locked_tables(&self) -> Option<&Tables> {
        self.locked.as_ref().map(|locked| &locked.request.tables)
    }

    pub(crate) fn names(&self) -> &[LockedName] {
        self.locked.as_ref().map_or(&[], |locked| &locked.request.names)
    }

    /// Replaces the locks of LOCK TABLES. The session must have no open transaction.
    pub async fn lock_tables(&mut self, waiter: &LockWaiter, request: LockRequest) -> Result<(), SqlError> {
        self.replace_locks(waiter, request, false).await
    }

    /// Like [`Self::lock_tables`], for a DDL statement that may itself have locked the definitions of the tables.
    #[doc(hidden)]
    pub async fn lock_tables_for_ddl(
        &mut self,
        waiter: &LockWaiter,
        request: LockRequest,
    ) -> Result<(), SqlError> {
        self.replace_locks(waiter, request, true).await
    }

    async fn replace_locks(
        &mut self,
        waiter: &LockWaiter,
        request: LockRequest,
        is_ddl: bool,
    ) -> Result<(), SqlError> {
        self.locked = None;
        self.refuse_writes_under_read_lock(&request.tables)?;
        if self.read_lock.is_none() {
            let tables = request.all();
            let held = match is_ddl {
                true => waiter.lock(&tables).await?,
                false => waiter.lock_after_ddl(&tables).await?,
            };
            self.locked = Some(Locked { _held: held, request });
        }
        Ok(())
    }

    /// Locks the names that a job is about to give to the session's locked tables. The old names stay locked too.
    #[doc(hidden)]
    pub async fn follow_renames(
        &mut self,
        node: &NodeLocks,
        connection: u64,
        job: &Job,
    ) -> Result<(), SqlError> {
        let Some(locked) = &mut self.locked else { return Ok(()) };
        let names = new_names(&node.ddl.schema(), job, &locked.request.tables);
        if names.is_empty() {
            return Ok(());
        }
        match node.ddl.is_one_of_several() {
            true => Box::pin(node.mirror.extend(connection, &names)).await?,
            false => node.tables.extend(connection, &names),
        }
        locked.request.tables.extend(names);
        Ok(())
    }

    /// Locks all tables for reading. The session must have no open transaction and no locked tables.
    pub async fn lock_all(&mut self, waiter: &LockWaiter) -> Result<(), SqlError> {
        if self.read_lock.is_none() {
            self.read_lock = Some(waiter.lock_after_jobs(&Tables::from([(all_tables(), Mode::Read)])).await?);
        }
        Ok(())
    }

    /// Releases the locks of LOCK TABLES, but not the lock on all tables.
    pub fn unlock_tables(&mut self) {
        self.locked = None;
    }

    /// Releases the lock on all tables. Returns those of LOCK TABLES, so that the caller can commit under them.
    pub fn unlock_all(&mut self) -> Option<Locked> {
        std::mem::take(self).locked
    }

    /// Admits a statement to tables without waiting. `claims` and `metadata` are what its transaction already holds.
    pub fn try_enter<'t>(
        &self,
        node: &NodeLocks,
        connection: u64,
        wanted: &'t Tables,
        claims: &[Claim],
        metadata: Option<&LockSet>,
    ) -> Result<Admission<'t>, SqlError> {
        self.refuse_writes_under_read_lock(wanted)?;
        let own_mode = |name: &TableName| self.locked.as_ref()?.request.mode_of_named(name);
        if let Some(((_, name), _)) =
            wanted.iter().find(|(name, mode)| own_mode(name).is_some_and(|own| own < **mode))
        {
            return Err(SqlError::with(ErrorCode::TableNotLockedForWrite, &[name]));
        }
        let mut gives_way = GivesWay::ToAll;
        let mut entered = node.tables.try_enter(connection, wanted, gives_way);
        if entered.is_err()
            && (!self.is_empty() || !claims.is_empty() || metadata.is_some_and(|locks| locks.count() > 0))
        {
            gives_way = GivesWay::ToGranted;
            entered = node.tables.try_enter(connection, wanted, gives_way);
        }
        match entered {
            Ok(claim) => Ok(Admission::Entered((!claim.tables.is_empty()).then_some(claim))),
            Err((_, name)) if self.locked.is_some() => {
                Err(SqlError::with(ErrorCode::TableNotLocked, &[name]))
            }
            Err(_) => Ok(Admission::Blocked(Blocked { wanted, gives_way })),
        }
    }

    fn refuse_writes_under_read_lock(&self, wanted: &Tables) -> Result<(), SqlError> {
        if self.read_lock.is_some() && wanted.values().any(|mode| *mode == Mode::Write) {
            return Err(SqlError::with(ErrorCode::CantUpdateWithReadlock, &[]));
        }
        Ok(())
    }
}
