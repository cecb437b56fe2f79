//! The cost model, in units of "looking at one row of a hundred bytes or so".
//!
//! Only ratios matter: a random row read costs some ten scanned rows, a row over the network about one, building a hash
//! table twice what probing it does.

/// Scanning rows on a store.
pub(crate) fn scan(rows: f64, width: f64) -> f64 {
    rows * (1.0 + width / 128.0)
}

/// This many rows of any scan have the full price, so that short statements never depend on the column cache.
pub(crate) const ROW_PRICED_MAX: f64 = 16_384.0;

/// The number of stored rows that cost as much to scan, filter or transfer as `rows` rows of cached columns.
pub(crate) fn columnar(rows: f64) -> f64 {
    rows.min(ROW_PRICED_MAX) + (rows - ROW_PRICED_MAX).max(0.0) / 100.0
}

/// The same for rows of a columnar replica, which has no cache to fill.
pub(crate) fn replica_rows(rows: f64) -> f64 {
    rows / 100.0
}

/// Starting a scan of a columnar replica: checking locks, finding the files and the keys that have changed.
pub(crate) const COLUMN_REQUEST: f64 = 200.0;

/// Scanning columns of `width` bytes in total from a replica. Each range touches at least one block of 1,024 rows.
pub(crate) fn column_scan(rows: f64, ranges: f64, width: f64) -> f64 {
    COLUMN_REQUEST + seek(ranges) + (rows + ranges * 1024.0) * (0.005 + width / 4096.0)
}

/// Dispatching an MPP fragment and connecting its exchange.
pub(crate) const FRAGMENT: f64 = 10_000.0;

/// The share of a column scan's `rows` that a hash join pays for, given the runtime filter from its `other` input.
pub(crate) fn filtered_share(rows: f64, other: f64, output: f64) -> f64 {
    if rows <= other { 1.0 } else { ((output.max(other) + replica_rows(rows)) / rows).min(1.0) }
}

/// Bringing rows from a store.
pub(crate) fn network(rows: f64, width: f64) -> f64 {
    rows * (0.3 + width / 256.0)
}

/// Starting a scan at so many places.
pub(crate) fn seek(ranges: f64) -> f64 {
    4.0 * ranges
}

/// Reading single rows by handle.
pub(crate) fn fetch(rows: f64, width: f64) -> f64 {
    rows * 8.0 + scan(rows, width)
}

/// What a seek costs more in a table of so many rows, whose blocks are not in the processor's caches: nothing at 10,000
/// rows, and twice the seek itself from a million on.
pub(crate) fn cache_misses(table_rows: f64) -> f64 {
    8.0 * (table_rows / 10_000.0).max(1.0).log10().min(2.0)
}

/// One request to a store.
pub(crate) const REQUEST: f64 = 20.0;

/// Locking scanned keys for which no row is fetched by handle. They are so cheap that their scan would be preferred to
/// one that locks far fewer. As in MySQL, an index then wins up to a quarter or a third of the rows.
pub(crate) fn range_lock(rows: f64) -> f64 {
    rows * 3.0
}

/// Locking rows that are the work of other transactions, which blocks these however few the rows are.
pub(crate) const BLOCKING: f64 = 1_000.0;

/// Locking the rows of a scan without bounds. If there are no statistics, an index always wins.
pub(crate) fn table_lock(rows: f64, is_estimate_guessed: bool) -> f64 {
    BLOCKING + if is_estimate_guessed { rows * 16.0 } else { range_lock(rows) }
}

/// Each such number of alternatives of an OR costs as much as a further condition, on rows and columns alike.
pub(crate) const ALTERNATIVES_PER_CONDITION: usize = 16;

/// Checking conditions.
pub(crate) fn filter(rows: f64, conditions: usize) -> f64 {
    rows * 0.1 * conditions as f64
}

/// Computing columns.
pub(crate) fn project(rows: f64, columns: usize) -> f64 {
    rows * 0.02 * columns as f64
}

/// Sorting.
pub(crate) fn sort(rows: f64) -> f64 {
    rows * rows.max(2.0).log2() * 0.3
}

/// Keeping the first few of an order.
pub(crate) fn top_n(rows: f64, wanted: f64) -> f64 {
    rows * 0.2 + sort(wanted.min(rows))
}

/// Building and probing a hash table.
pub(crate) fn hash_join(build: f64, probe: f64, output: f64) -> f64 {
    build * 2.0 + probe + output * 0.2
}

/// Comparing each row with each, where a join has no keys.
pub(crate) fn all_pairs(left: f64, right: f64) -> f64 {
    left * right * 0.3
}

/// A hash table of more rows is likely to spill.
pub(crate) const HASHED_ROWS_MAX: f64 = 4_000_000.0;

/// Walking two sorted inputs.
pub(crate) fn merge_join(rows: f64, output: f64) -> f64 {
    rows + output * 0.2
}

/// Grouping by hash.
pub(crate) fn hash_aggregate(rows: f64, groups: f64, aggregates: usize) -> f64 {
    rows * (0.6 + 0.15 * aggregates as f64) + groups
}

/// What text keys add to a grouping: they are hashed and compared byte by byte.
pub(crate) fn text_keys(rows: f64, keys: usize) -> f64 {
    rows * 0.6 * keys as f64
}

/// Sending rows to workers by their keys, or merging those of several.
pub(crate) fn exchange(rows: f64) -> f64 {
    rows * 0.2
}
