//! Items that only other Tidewater crates use. They are not part of the stable API.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{Key, Pairs, StartTs};
use tidewater_proto::diagnosticspb::HeldLock;
pub use tidewater_proto::internal::rangelockpb::{HeldRange, Mode as RangeMode};
use tidewater_proto::{PdService, StoreConnector};
use tidewater_types::internal::Shortcuts;
use tidewater_types::on_heap;

pub use crate::bounded_reads::{KeyPages, get_page, keys_exist, page_bytes};
pub use crate::buffer::{IndexPage, SecondaryIndex, Writes};
use crate::cluster::Cluster;
use crate::keyspace::Mode;
pub use crate::read_ahead::ReadAhead;
pub use crate::request_counts::RequestCounts;
use crate::scan::Direction;
pub use crate::spill::{MapCursor, Spill, SpillMap, TempSpace};
pub use crate::store_kind::StoreKind;
pub use crate::tikv::{
    ClusterError, Feature, Unsupported, check_owner, check_restored_key, localize_key, localize_region,
    open_cluster, owned_ranges, region_bounds, take_ownership,
};
use crate::transaction::RangeLocks;
use crate::{
    BufferView, LockOptions, LockWait, Locked, Presumption, Snapshot, Stage, StoreReport, Transaction,
    TxnClient, TxnConfig, TxnError, Write, WriteBuffer,
};

/// The name of the hash that holds the timestamps of materialized views.
pub const REFRESH_STATES: &[u8] = b"MaterializedViewStates";

/// Returns the keys of [`REFRESH_STATES`]. Backups omit them, because a restore commits at new timestamps.
pub fn refresh_state_range() -> Range<Key> {
    let prefix = tidewater_codec::meta_key::hash_prefix(REFRESH_STATES);
    prefix.clone()..prefix.prefix_next()
}

/// Tables that store only their differences from another table. All reads and writes of this crate merge them.
pub mod branch {
    pub use crate::branch::{
        Base, Change, Changes, base_of, changes, is_branch, is_marker, is_record, overlaps, physical_id,
        put_base, table_of, values_in_bases,
    };
}

/// Like [`TxnClient::collect_garbage`], but does not wait for the stores that collect in the background.
pub async fn start_collection(client: &TxnClient, safe_point: StartTs) -> Result<StartTs, TxnError> {
    let mut context = tidewater_proto::kvrpcpb::Context::default();
    tidewater_proto::internal::wire::set_deferrable(&mut context);
    client.collect_regions(safe_point, &context).await
}

/// Like [`TxnClient::new`]. The shortcuts apply to the client and to the SQL node that reads through it.
pub fn new_client(
    pd: Arc<dyn PdService>,
    connector: Arc<dyn StoreConnector>,
    config: TxnConfig,
    shortcuts: Shortcuts,
) -> TxnClient {
    new_client_for(StoreKind::Tidewater, pd, connector, config, shortcuts)
}

/// Like [`new_client`], for stores of a known kind.
pub fn new_client_for(
    kind: StoreKind,
    pd: Arc<dyn PdService>,
    connector: Arc<dyn StoreConnector>,
    config: TxnConfig,
    shortcuts: Shortcuts,
) -> TxnClient {
    let mut cluster = Cluster::new(pd, connector, config, Mode::Transactions);
    (cluster.store_kind, cluster.shortcuts) = (kind, shortcuts);
    TxnClient { cluster: Arc::new(cluster) }
}

/// Whether the stores of a client are TiKV. Every layer above asks here.
#[inline]
pub fn is_tikv(client: &TxnClient) -> bool {
    client.cluster.is_tikv()
}

/// Whether a client has used a store, and calls it directly.
pub fn is_local_store(client: &TxnClient, store_id: u64) -> bool {
    client.cluster.stores.opened(store_id).is_some_and(|store| store.is_local())
}

/// Makes a client and its clones count their requests and timestamps. Only the first call for a client has an effect.
pub fn count_requests(client: &TxnClient, counts: Arc<RequestCounts>) {
    client.cluster.counts.get_or_init(|| counts);
}

/// Returns the shortcuts of the node that a client belongs to.
#[inline]
pub fn shortcuts(client: &TxnClient) -> Shortcuts {
    client.cluster.shortcuts
}

/// Lets a transaction move its writes and locks to temporary files, and lifts [`TxnConfig::txn_bytes_max`].
///
/// Once it has spilled, the methods of [`WriteBuffer`] that lend references panic. Use [`lookup`], [`writes`],
/// [`writes_since`] and [`has_writes`] instead.
pub fn enable_spill(txn: &mut Transaction, spill: &Arc<Spill>) {
    txn.enable_spill(spill);
}

/// Returns what [`enable_spill`] was given.
pub fn spill(txn: &Transaction) -> Option<&Arc<Spill>> {
    txn.spill()
}

/// Returns the write of a key, in memory or spilled.
#[inline]
pub fn lookup(buffer: &WriteBuffer, key: &[u8]) -> Result<Option<Write>, TxnError> {
    buffer.lookup(key)
}

/// Returns a snapshot of the writes to a range; an empty end is unbounded. It copies the entries that are in memory.
pub fn writes(buffer: &WriteBuffer, range: &Range<Key>) -> Writes {
    buffer.writes(range)
}

/// Returns a snapshot of the current writes to the keys that were written since a stage was opened.
pub fn writes_since(buffer: &WriteBuffer, stage: Stage) -> Writes {
    buffer.writes_since(stage)
}

/// Whether a range has a write. It is also true if a read error hides the answer.
pub fn has_writes(buffer: &WriteBuffer, range: &Range<Key>) -> bool {
    buffer.has_writes(range)
}

/// Whether some writes are in temporary files.
#[inline]
pub fn has_spilled(buffer: &WriteBuffer) -> bool {
    buffer.has_spilled()
}

/// Returns the memory of a transaction's writes, undo log and locks.
pub fn memory_bytes(txn: &Transaction) -> usize {
    txn.memory_bytes()
}

/// Like [`lookup`], in a view: a value, or `None` for a deletion.
#[inline]
pub fn view_lookup(view: &BufferView, key: &[u8]) -> Result<Option<Option<Bytes>>, TxnError> {
    view.lookup(key)
}

/// Like [`has_writes`], in a view.
pub fn view_has_writes(view: &BufferView, range: &Range<Key>) -> bool {
    view.has_writes(range)
}

/// The pairs of a view, without deletions.
pub type ViewValues<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), TxnError>> + 'a>;

/// Returns the values in a range of a view, in ascending order of their keys.
pub fn view_values<'a>(view: &'a BufferView, range: &Range<Key>) -> ViewValues<'a> {
    Box::new(view.scan(range, Direction::Forward))
}

/// Returns the values in a range of a view, in descending order of their keys.
pub fn view_values_reverse<'a>(view: &'a BufferView, range: &Range<Key>) -> ViewValues<'a> {
    Box::new(view.scan(range, Direction::Backward))
}

/// Whether a read followed by a lock can cost a transaction two messages, so that the lock should return the value.
#[inline]
pub fn prefers_values_with_locks(txn: &Transaction) -> bool {
    txn.prefers_values_with_locks()
}

/// Whether the last known leader of a key is in this process, so that a read needs no message.
pub fn is_read_directly(txn: &Transaction, key: &Key) -> bool {
    txn.is_read_directly(key)
}

/// Whether a key is stored in the cluster, and not yet locked exclusively by the transaction.
pub fn needs_lock(txn: &Transaction, key: &Key) -> bool {
    txn.needs_lock(key)
}

/// Returns the committed value that came with the exclusive lock of a single key, if the transaction has kept it.
pub fn locked_value(txn: &Transaction, key: &Key) -> Option<Bytes> {
    txn.locked_value(key)
}

/// Like [`Transaction::refresh_for_update_ts`], if that needs no message. Returns whether the time has moved.
pub fn try_refresh_for_update_ts(txn: &mut Transaction) -> bool {
    txn.try_refresh_for_update_ts()
}

/// Like [`Transaction::lock_written_since`]. It waits for the keys that `goes_first` selects before it locks others.
pub fn lock_written_in_order(
    txn: &mut Transaction,
    stage: Stage,
    goes_first: fn(&[u8]) -> bool,
) -> BoxFuture<'_, Result<Locked, TxnError>> {
    on_heap(move || txn.lock_written_in_order(stage, LockOptions::default(), goes_first))
}

/// Like [`Transaction::lock_keys`], in the order of [`lock_written_in_order`].
pub fn lock_in_order(
    txn: &mut Transaction,
    keys: Vec<Key>,
    options: LockOptions,
    goes_first: fn(&[u8]) -> bool,
) -> BoxFuture<'_, Result<Locked, TxnError>> {
    let keys = keys.into_iter().map(|key| key.into_bytes().into()).collect();
    on_heap(move || txn.lock_in_order(keys, options, goes_first))
}

/// Prewrites new keys of a pessimistic transaction without keeping them in its buffer. They commit with it.
///
/// The pairs must be sorted, and no key may be written twice in the transaction. The transaction cannot read them or
/// undo them in part, and must be rolled back after an error. Without a presumption, the keys are not checked.
pub fn prewrite_early<'t>(
    txn: &'t mut Transaction,
    pairs: &'t Pairs,
    presumption: Presumption,
) -> BoxFuture<'t, Result<(), TxnError>> {
    on_heap(move || txn.prewrite_early(pairs, presumption))
}

/// Allows the commit after the last [`prewrite_early`]. Without it, as after a dropped future, the commit fails.
pub fn complete_early_prewrites(txn: &mut Transaction) {
    txn.complete_early_prewrites();
}

/// Locks keys that the statement has read and that exist. In a large transaction, those in its ranges cost nothing.
///
/// Changed keys are locked too, so that a statement can lock page by page. It has to end with [`check_conflict`].
pub fn lock_found(
    txn: &mut Transaction,
    keys: Vec<Key>,
    is_shared: bool,
    wait: LockWait,
) -> BoxFuture<'_, Result<(), TxnError>> {
    on_heap(move || txn.lock_found(keys, is_shared, wait))
}

/// Fails with a write conflict if something is locked over a commit that the current statement does not see.
pub fn check_conflict(txn: &Transaction) -> Result<(), TxnError> {
    txn.check_conflict()
}

/// Gives every key a lock of its own, however large the transaction grows. [`Transaction::prepare`] needs that.
pub fn keep_key_locks(txn: &mut Transaction) {
    txn.keep_key_locks();
}

/// Begins an attempt of a statement that locks, after `tries` earlier ones.
#[inline]
pub fn begin_attempt(txn: &mut Transaction, tries: u32) {
    txn.begin_attempt(tries);
}

/// Makes [`take_wait`] report the lock waits of the current attempt. The first of them costs another request.
pub fn watch_waits(txn: &mut Transaction) {
    txn.watch_waits();
}

/// Whether a lock request has waited since [`watch_waits`], which this ends.
#[inline]
pub fn take_wait(txn: &mut Transaction) -> bool {
    txn.take_wait()
}

/// Whether the transaction has neither locked nor written a key.
pub fn is_untouched(txn: &Transaction, key: &Key) -> bool {
    txn.is_untouched(key)
}

/// Releases the exclusive locks on those of the keys that have not been written. The primary stays as long as other
/// locks refer to it.
pub fn release_unwritten(txn: &mut Transaction, keys: Vec<Key>) -> BoxFuture<'_, ()> {
    on_heap(move || txn.release_unwritten(keys))
}

/// Releases the locks on those of the keys that neither exist nor have been written.
pub fn release_vacant(txn: &mut Transaction, keys: Vec<Key>) -> BoxFuture<'_, ()> {
    on_heap(move || txn.release_vacant(keys))
}

/// Makes a transaction announce the writes that have no lock of their own at the end of each statement, so that they
/// and range locks wait for each other.
pub fn use_range_locks(txn: &mut Transaction) {
    txn.ranges.is_enabled = true;
}

/// Sets whether the calls that lock written keys leave the announcements to [`intend_deferred`]. A store then receives
/// them once and in key order, instead of changing pages all over its spilled set for each batch of a large statement.
pub fn defer_intentions(txn: &mut Transaction, defers: bool) {
    txn.ranges.defers_intentions = defers;
}

/// Ends [`defer_intentions`], and announces the writes since a stage was opened.
pub fn intend_deferred(txn: &mut Transaction, stage: Stage) -> BoxFuture<'_, Result<(), TxnError>> {
    on_heap(move || txn.intend_deferred(stage))
}

/// Returns what is committed now, without moving the time of the statement.
pub fn latest_snapshot(txn: &Transaction) -> BoxFuture<'_, Result<Snapshot, TxnError>> {
    on_heap(|| txn.latest_snapshot())
}

/// Makes a transaction without [`use_range_locks`] announce such writes before it commits in several requests.
pub fn announce_at_commit(txn: &mut Transaction) {
    txn.ranges.announces_at_commit = true;
}

/// Notes a non-locking read that sees commits later than the transaction's writes and locks so far. The commit then
/// fails if a store has lost a lock or an intention, because a locking scan may have passed over its keys.
pub fn note_unlocked_read(txn: &mut Transaction) {
    txn.note_unlocked_read();
}

/// Whether [`use_range_locks`] was called, and no store has refused a range lock since.
#[inline]
pub fn uses_range_locks(txn: &Transaction) -> bool {
    txn.ranges.is_enabled
}

/// Locks bounded ranges that were read at the transaction's `for_update_ts`.
///
/// # Errors
/// A write conflict if a range was written since then; the ranges stay locked. Also if a store has no range locks.
pub fn lock_ranges(
    txn: &mut Transaction,
    ranges: Vec<Range<Key>>,
    mode: RangeMode,
    wait: LockWait,
) -> BoxFuture<'_, Result<(), TxnError>> {
    lock_scanned(txn, ranges, mode, ScanOrder::Ascending, wait)
}

/// The order in which InnoDB would lock the keys of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScanOrder {
    /// A waiting request holds the keys below the one that blocks it.
    Ascending,
    /// It does not hold those of the same range and region during its first wait.
    Descending,
}

/// Like [`lock_ranges`], for a scan in either order.
pub fn lock_scanned(
    txn: &mut Transaction,
    ranges: Vec<Range<Key>>,
    mode: RangeMode,
    order: ScanOrder,
    wait: LockWait,
) -> BoxFuture<'_, Result<(), TxnError>> {
    on_heap(move || txn.lock_ranges(ranges, mode, order, wait))
}

/// Waits until each of these existing keys has been free for a lock, without taking any.
pub fn await_keys<'t>(
    txn: &'t Transaction,
    keys: &'t [Key],
    is_shared: bool,
    wait: LockWait,
) -> BoxFuture<'t, Result<(), TxnError>> {
    on_heap(move || txn.await_keys(keys, is_shared, wait))
}

/// Makes the commit fail if another transaction has written to bounded ranges since this one began.
pub fn validate_ranges(txn: &mut Transaction, ranges: Vec<Range<Key>>) {
    txn.validate_ranges(ranges);
}

/// Like [`Transaction::rollback_to`]. With range locks, it also frees the keys whose inserts it undoes.
pub fn undo_and_release(txn: &mut Transaction, stage: Stage) -> BoxFuture<'_, ()> {
    Box::pin(txn.undo_and_release(stage))
}

/// Like [`Transaction::release`], but later savepoints stay valid.
pub fn dissolve(txn: &mut Transaction, stage: Stage) {
    txn.dissolve(stage);
}

/// The range locks of a prepared transaction. They exist only in memory, and are released when this is dropped.
pub struct PreparedRanges(RangeLocks);

impl PreparedRanges {
    /// Takes them from a transaction after [`Transaction::prepare`].
    pub fn take(txn: &mut Transaction) -> Option<Self> {
        (!txn.ranges.is_empty()).then(|| Self(std::mem::take(&mut txn.ranges)))
    }

    /// Releases them, and waits for the stores.
    pub fn release(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.0.release().await })
    }
}

/// Turns the locks that committed transactions have left in a bounded range into versions.
pub fn settle_commits(client: &TxnClient, range: Range<Key>) -> BoxFuture<'_, Result<(), TxnError>> {
    Box::pin(crate::columnar::settle::settle_commits(&client.cluster, range))
}

/// The latest keys at which a range lock has blocked a request, each with the transaction that held the range. Like
/// those of the other histories, the keys are truncated to 256 bytes.
pub fn range_conflicts(client: &TxnClient) -> BoxFuture<'_, Result<StoreReport<HeldLock>, TxnError>> {
    Box::pin(client.range_conflicts())
}

/// Returns the number of a transaction's locks on rows and index entries, and whether it has locked a range.
pub fn lock_counts(txn: &Transaction) -> (usize, bool) {
    txn.lock_counts()
}

/// The range locks of open transactions, at most `limit` of each store.
pub fn held_ranges(
    client: &TxnClient,
    limit: u32,
) -> BoxFuture<'_, Result<StoreReport<HeldRange>, TxnError>> {
    Box::pin(client.held_ranges(limit))
}
