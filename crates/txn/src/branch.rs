//! Branch tables, which store only their differences from a *base*: another table as of a fixed timestamp.
//!
//! ```text
//! branch   t{id}_b ─► (base, ts)      t{id}_r1 = new    t{id}_r2 = MARKER
//! base at ts                          t{base}_r1 = old  t{base}_r2 = old   t{base}_r3 = old
//! a reader sees                       t{id}_r1 = new                       t{id}_r3 = old
//! ```
//!
//! The merge happens in this crate, below every caller: in reads of keys (`points`), scans (`scan`), plan fragments
//! (`fragment`), and locks and commits (`writes`). A base may itself be a branch table.
//!
//! # Invariants
//! * **A key shows whether it belongs to a branch table**, so no schema is involved and none can be stale.
//! * **The record of a table never changes**, so clients cache it. Resetting or detaching a table gives it another ID.
//! * **The record lies in the table's own range.** A scan across tables finds it, and it is destroyed with the table.
//!   A table without a record, or whose record names no base, is an ordinary one.
//! * **A stored key never disappears.** A deletion is committed as a marker.
//! * **The base is kept as long as the record exists**; the caller of [`put_base`] ensures that. So a read of the base
//!   is valid whenever the reader's own snapshot is, however far the GC safe point has passed the base.
//! * **Only this module writes markers and bases.** Applications could use these keys before branches existed, so all
//!   other writes to them are accepted, and behave as in an ordinary table.
//! * **The base needs no locks**, because it never changes. A transaction locks the key of the branch table.

mod fragment;
mod points;
mod scan;
mod writes;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tidewater_codec::{Key, PhysicalTableId, StartTs, physical_key};
pub use tidewater_proto::internal::branch::is_record;
use tidewater_proto::internal::branch::{
    self as wire, MARKER, RECORD_SUFFIX, RECORD_WITHOUT_BASE, TABLE_PREFIX_LEN,
};

pub(crate) use self::fragment::{is_fragment, send_fragment};
pub(crate) use self::points::{base_values, get, get_many, is_needed_for, read_locally};
pub(crate) use self::scan::Merge;
pub use self::scan::{Change, Changes, changes};
pub(crate) use self::writes::{complete_locks, stored_mutations};
use crate::cluster::Cluster;
use crate::{Isolation, Locking, Snapshot, Transaction, TxnClient, TxnError};

/// A client's cache is emptied when it has this many records.
const RECORDS_CACHED_MAX: usize = 1 << 16;
/// The longest chain of bases that a read follows.
const DEPTH_MAX: u8 = 32;

/// What a branch table reads where it has no key of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Base {
    /// The table or partition.
    pub table: PhysicalTableId,
    /// The timestamp at which it is read.
    pub ts: StartTs,
}

/// Makes the physical ID of a branch table from an ID that no other table has.
pub const fn physical_id(fresh: i64) -> PhysicalTableId {
    PhysicalTableId(wire::physical_id(fresh))
}

/// Whether a physical ID belongs to a branch table.
pub const fn is_branch(table: PhysicalTableId) -> bool {
    wire::is_branch(table.0)
}

/// Returns the branch table that a key belongs to.
#[inline]
pub fn table_of(key: &[u8]) -> Option<PhysicalTableId> {
    if wire::is_branch_key(key) { physical_key::table_of(key) } else { None }
}

/// Whether a range can hold keys of branch tables. An empty end is unbounded.
#[inline]
pub fn overlaps(start: &[u8], end: &[u8]) -> bool {
    (end.is_empty() || end > wire::KEYS_START) && start < wire::KEYS_END
}

/// Whether a stored value stands for a deletion.
pub fn is_marker(key: &[u8], value: &[u8]) -> bool {
    value == MARKER && wire::is_branch_key(key)
}

/// Gives a new branch table its base. The base must be kept from garbage collection until the table's range is
/// destroyed.
pub fn put_base(txn: &mut Transaction, table: PhysicalTableId, base: Base) -> Result<(), TxnError> {
    assert!(is_branch(table) && table != base.table, "table {table} cannot be a branch of {}", base.table);
    assert!(base.ts <= txn.start_ts(), "the base of table {table} could still change");
    let (id, ts) = (base.table.0.to_be_bytes(), base.ts.into_inner().to_be_bytes());
    txn.put_unchecked(
        record_key(table),
        [RECORD_WITHOUT_BASE, &id, &ts].concat().into(),
        Locking::WithStatement,
    )
}

/// Fails if readers would take a caller's value for a marker or for the record of a table.
#[inline]
pub(crate) fn check_write(key: &Key, value: &[u8]) -> Result<(), TxnError> {
    let is_reserved = (value == MARKER
        && wire::split_keyspace(key.as_bytes()).1.starts_with(wire::KEYS_START))
        || (is_record(key.as_bytes()) && value != RECORD_WITHOUT_BASE);
    if is_reserved { Err(reserved(key)) } else { Ok(()) }
}

#[cold]
fn reserved(key: &Key) -> TxnError {
    TxnError::Protocol { reason: format!("this write to key {key} is reserved for branches of databases") }
}

/// Returns the base of a table. A branch table that was restored from a backup has none.
pub fn base_of(client: &TxnClient, table: PhysicalTableId) -> BoxFuture<'_, Result<Option<Base>, TxnError>> {
    Box::pin(load_base(&client.cluster, table))
}

/// Returns the values that keys of branch tables have in their bases, whatever the branches have written since.
pub fn values_in_bases(
    snapshot: &Snapshot,
    keys: Vec<Bytes>,
) -> BoxFuture<'_, Result<BTreeMap<Bytes, Bytes>, TxnError>> {
    Box::pin(async move { Ok(base_values(snapshot, keys).await?.into_iter().collect()) })
}

/// The records that a client has read.
#[derive(Default)]
pub(crate) struct Records(RwLock<BTreeMap<PhysicalTableId, Option<Base>>>);

impl Records {
    fn get(&self, table: PhysicalTableId) -> Option<Option<Base>> {
        if is_branch(table) { self.0.read().get(&table).copied() } else { Some(None) }
    }

    fn insert(&self, table: PhysicalTableId, base: Option<Base>) {
        let mut records = self.0.write();
        if records.len() >= RECORDS_CACHED_MAX {
            records.clear();
        }
        let known = records.insert(table, base);
        debug_assert!(known.is_none_or(|known| known == base), "the base of table {table} has changed");
    }
}

async fn load_base(cluster: &Arc<Cluster>, table: PhysicalTableId) -> Result<Option<Base>, TxnError> {
    if let Some(base) = cluster.branches.get(table) {
        return Ok(base);
    }
    let latest = Snapshot::new(Arc::clone(cluster), Snapshot::LATEST, Isolation::Snapshot).unmerged();
    // A missing record is not cached, because it may be about to be committed.
    let Some(record) = latest.get(&record_key(table)).await? else { return Ok(None) };
    let base = wire::decode_record(&record).ok_or_else(|| TxnError::Protocol {
        reason: format!(
            "key {} is reserved for the record of a branch table, but its value is damaged, from a later release, or \
             an application's",
            record_key(table)
        ),
    })?;
    let base = base.map(|(table, ts)| Base { table: PhysicalTableId(table), ts: StartTs::new(ts) });
    cluster.branches.insert(table, base);
    Ok(base)
}

fn record_key(table: PhysicalTableId) -> Key {
    Key::new([physical_key::table_prefix(table).as_bytes(), RECORD_SUFFIX].concat())
}

/// What a reader sees of a stored key of a branch table. The merged keys are complete, so the record among them names
/// no base: a copy of them, such as a backup, is a table in its own right.
fn visible(key: &[u8], value: Bytes) -> Option<Bytes> {
    debug_assert!(wire::is_branch_key(key), "only the keys of branch tables are merged");
    match is_record(key) && wire::decode_record(&value).is_some() {
        true => Some(Bytes::from_static(RECORD_WITHOUT_BASE)),
        false => (value != MARKER).then_some(value),
    }
}

/// A base, ready to be read.
struct Layer {
    table: PhysicalTableId,
    snapshot: Snapshot,
}

impl Layer {
    /// The base of a table, for a reader of that table.
    async fn below(snapshot: &Snapshot, table: PhysicalTableId) -> Result<Option<Self>, TxnError> {
        let Some(base) = load_base(snapshot.cluster(), table).await? else { return Ok(None) };
        Self::new(snapshot, base).map(Some).ok_or_else(|| TxnError::Protocol {
            reason: format!("branch table {table} is in a chain of more than {DEPTH_MAX} bases"),
        })
    }

    /// Like [`Self::below`], without a request. The outer `None` means that this is not possible.
    fn try_below(snapshot: &Snapshot, table: PhysicalTableId) -> Option<Option<Self>> {
        match snapshot.cluster().branches.get(table)? {
            Some(base) => Self::new(snapshot, base).map(Some),
            None => Some(None),
        }
    }

    fn new(snapshot: &Snapshot, base: Base) -> Option<Self> {
        debug_assert!(base.ts != Snapshot::LATEST, "a base has a fixed timestamp");
        (snapshot.depth < DEPTH_MAX).then(|| Self { table: base.table, snapshot: snapshot.of_base(base.ts) })
    }
}

/// Replaces the table of a key.
fn set_table(key: &mut [u8], table: PhysicalTableId) {
    debug_assert!(physical_key::table_of(key).is_some(), "only the keys of tables have counterparts");
    key[1..TABLE_PREFIX_LEN].copy_from_slice(&(table.0.cast_unsigned() ^ 1 << 63).to_be_bytes());
}

/// Returns the key of table `to` that corresponds to a key of `from`, or to the end of its range.
fn moved(key: &[u8], from: PhysicalTableId, to: PhysicalTableId) -> Key {
    if physical_key::table_of(key) != Some(from) {
        return physical_key::table_range(to).end;
    }
    let mut key = key.to_vec();
    set_table(&mut key, to);
    Key::new(key)
}

fn moved_range(range: &Range<Key>, from: PhysicalTableId, to: PhysicalTableId) -> Range<Key> {
    moved(range.start.as_bytes(), from, to)..moved(range.end.as_bytes(), from, to)
}

/// Whether a range that starts in a table also ends in it.
fn ends_within(end: &[u8], table: PhysicalTableId) -> bool {
    physical_key::table_of(end) == Some(table) || end == physical_key::table_range(table).end.as_bytes()
}
