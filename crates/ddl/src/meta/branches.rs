//! Branches in storage: the record of each, the pins of their tables, and the clones whose jobs are queued.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidewater_catalog::internal::{Branch, Pin};
use tidewater_catalog::{DbInfo, ProgramInfo};
use tidewater_codec::{DbId, Key, PhysicalTableId, StartTs, meta_key};
use tidewater_txn::internal::branch::{Base, is_branch, put_base};
use tidewater_txn::{Isolation, TxnError};
use tidewater_types::ErrorDefinition;

use super::{Meta, SchemaDiff, parse};
use crate::branches::{ClonedTable, DatabaseClone, counter_keys};
use crate::error::{DdlError, outdated, raise};

/// The parts of queued clones, by job and number.
const QUEUED: &[u8] = b"BranchClones";

const BASE_IS_GONE: ErrorDefinition = ErrorDefinition::new(
    9006,
    b"HY000",
    "Cannot clone '%s': its data at that time has been garbage collected",
);

/// One record for a whole database could exceed the size limit of a value.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Part {
    Database(Box<(DbInfo, Branch)>),
    Table(Box<ClonedTable>),
    Program(Box<ProgramInfo>),
}

impl Meta<'_> {
    pub(crate) async fn branch(&mut self, database: DbId) -> Result<Option<Branch>, DdlError> {
        self.get_json(&Branch::key(database)).await
    }

    /// `None` removes the record.
    pub(crate) fn set_branch(&mut self, database: DbId, branch: Option<&Branch>) -> Result<(), DdlError> {
        match branch {
            Some(branch) => self.put_json(Branch::key(database), branch),
            None => Ok(self.txn.delete(Branch::key(database))?),
        }
    }

    pub(crate) async fn pins(&mut self) -> Result<Vec<Pin>, DdlError> {
        let stored = self.txn.scan(Pin::range()).collect(usize::MAX).await?;
        let unreadable = || DdlError::Corrupt { what: "the pin of a branch is unreadable".to_owned() };
        stored.iter().map(|(_, value)| Pin::decode(value).ok_or_else(unreadable)).collect()
    }

    pub(crate) fn put_pin(&mut self, pin: &Pin) -> Result<(), DdlError> {
        assert!(is_branch(pin.holder) && pin.holder != pin.base, "{pin:?} is not the pin of a branch table");
        self.put_json(Pin::key(pin.holder), pin)
    }

    /// Releases the pin of a physical table whose range has been destroyed.
    #[doc(hidden)]
    pub fn remove_pin(&mut self, holder: PhysicalTableId) -> Result<(), DdlError> {
        Ok(self.txn.delete(Pin::key(holder))?)
    }

    /// Writes a clone and its pins, in the transaction that queues its job.
    pub(crate) fn queue_clone(&mut self, job: i64, clone: &DatabaseClone) -> Result<(), DdlError> {
        for pin in clone.tables.iter().flat_map(|table| &table.pins) {
            self.put_pin(pin)?;
        }
        let database = Part::Database(Box::new((clone.database.clone(), clone.branch.clone())));
        let tables = clone.tables.iter().map(|table| Part::Table(Box::new(table.clone())));
        let programs = clone.programs.iter().map(|program| Part::Program(Box::new(program.clone())));
        for (number, part) in (0..).zip([database].into_iter().chain(tables).chain(programs)) {
            self.put_json(part_key(job, number), &part)?;
        }
        Ok(())
    }

    /// Creates the clone that was queued with a job, if there is one, and adds its objects to `diff`. It inherits the
    /// expiry of the branch that it replaces.
    pub(crate) async fn publish_clone(
        &mut self,
        job: i64,
        replaces: Option<DbId>,
        diff: &mut SchemaDiff,
    ) -> Result<(), DdlError> {
        let parts = self.clone_parts(part_key(job, 0)..part_key(job + 1, 0)).await?;
        let Some((_, Part::Database(head))) = parts.first() else { return Ok(()) };
        let (database, mut branch) = (**head).clone();
        if let Some(replaced) = replaces {
            // EXPIRE and DETACH do not queue behind the job, so either may have come first.
            branch.expire_micros = self.branch(replaced).await?.ok_or_else(outdated)?.expire_micros;
        }
        self.check_base(&branch, &parts).await?;
        self.put_database(&database)?;
        self.set_branch(database.id, Some(&Branch { create_ts: self.now(), ..branch }))?;
        diff.databases.push(database.id);
        for (key, part) in parts {
            self.txn.delete(key)?;
            match part {
                Part::Database(_) => {}
                Part::Table(cloned) => {
                    diff.tables.push((database.id, cloned.table.id));
                    self.put_cloned_table(database.id, *cloned)?;
                }
                Part::Program(program) => {
                    self.put_program(database.id, &program)?;
                    diff.programs.push((database.id, program.kind, program.name));
                }
            }
        }
        Ok(())
    }

    /// Fails unless the pins were in force before the safe point passed their timestamp.
    async fn check_base(&mut self, branch: &Branch, parts: &[(Key, Part)]) -> Result<(), DdlError> {
        let keys: Vec<Key> =
            parts.iter().flat_map(|(_, part)| part.pins()).map(|pin| Pin::key(pin.holder)).collect();
        // A backup keeps a queued job, but neither its pins nor the old versions.
        let has_pins = self.txn.batch_get(&keys).await?.len() == keys.len();
        let base = self.txn.snapshot_at(StartTs::new(branch.point_ts), Isolation::Snapshot);
        match base.check_kept().await {
            Ok(()) if has_pins => Ok(()),
            Ok(()) | Err(TxnError::Collected { .. }) => Err(raise(BASE_IS_GONE, &[&branch.parent])),
            Err(error) => Err(error.into()),
        }
    }

    fn put_cloned_table(&mut self, database: DbId, cloned: ClonedTable) -> Result<(), DdlError> {
        let ClonedTable { mut table, pins, counters, .. } = cloned;
        table.update_ts = self.now();
        self.put_table(database, &table)?;
        for (key, value) in counter_keys(database, table.id).into_iter().zip(counters) {
            value.map_or(Ok(()), |value| self.txn.put(key, value))?;
        }
        for pin in pins {
            put_base(self.txn, pin.holder, Base { table: pin.base, ts: StartTs::new(pin.ts) })?;
        }
        Ok(())
    }

    /// Removes the clones and pins of jobs that ended without publishing them.
    pub(crate) async fn discard_failed_clones(&mut self) -> Result<(), DdlError> {
        let prefix = meta_key::hash_prefix(QUEUED);
        let parts = self.clone_parts(prefix.clone()..prefix.prefix_next()).await?;
        let jobs = if parts.is_empty() { Vec::new() } else { self.jobs().await? };
        for (key, part) in parts {
            if !jobs.iter().any(|job| (part_key(job.id, 0)..part_key(job.id + 1, 0)).contains(&key)) {
                part.pins().iter().try_for_each(|pin| self.remove_pin(pin.holder))?;
                self.txn.delete(key)?;
            }
        }
        Ok(())
    }

    async fn clone_parts(&mut self, range: Range<Key>) -> Result<Vec<(Key, Part)>, DdlError> {
        let stored = self.txn.scan(range).collect(usize::MAX).await?;
        stored.into_iter().map(|(key, value)| Ok((key, parse_part(&value)?))).collect()
    }
}

impl Part {
    fn pins(&self) -> &[Pin] {
        if let Self::Table(table) = self { &table.pins } else { &[] }
    }
}

fn part_key(job: i64, number: u64) -> Key {
    meta_key::hash_key(QUEUED, &[job.to_be_bytes(), number.to_be_bytes()].concat())
}

#[inline(never)]
fn parse_part(value: &[u8]) -> Result<Part, DdlError> {
    parse(value)
}
