//! Reads of large values and cached aggregates, which are compared with the ledger of the same snapshot.

use std::collections::BTreeSet;

use crate::history::History;
use crate::workload::documents::Document;

pub(super) const LEDGER: &str = "SELECT number FROM done";
/// Stores compute it, so the result cache keeps its responses.
pub(super) const AGGREGATE: &str = "SELECT COUNT(*), COALESCE(SUM(number), 0) FROM done";

pub(super) fn ledger(rows: &[Vec<String>]) -> BTreeSet<usize> {
    rows.iter().flatten().filter_map(|number| number.parse().ok()).collect()
}

pub(super) fn check_aggregate(history: &History, ledger: &BTreeSet<usize>, rows: &[Vec<String>]) {
    let expected = [[ledger.len().to_string(), ledger.iter().sum::<usize>().to_string()]];
    if rows != expected {
        history.accuse(format!("{AGGREGATE} returns {rows:?}, but the rows are {ledger:?}"));
    }
}

/// Records the documents that transaction `number` has read.
pub(super) fn note_documents(history: &History, number: usize, rows: &[Vec<String>]) {
    let documents: Result<Vec<_>, _> = rows.iter().map(|row| Document::parse(row)).collect();
    let documents = history.expect(&format!("transaction {number}"), documents);
    history.note(number, |txn| txn.documents = documents);
}
