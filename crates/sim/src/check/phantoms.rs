//! Verifies that no committed transaction of the predicate workload had a phantom.
//!
//! Without phantoms, the positions in a group increase in commit order. They thus give the order of its readers, and
//! each reader must have seen exactly the rows that its predecessors left. A blind insert has no position. It precedes
//! a reader if it was acknowledged before the reader's `COMMIT` was sent, or if an earlier reader saw it. If it
//! follows the reader, it has waited for the reader's range, so its later check must see the reader's row.
//!
//! A transaction whose outcome is unknown has committed if its row was ever seen. No other evidence is needed, because
//! a row is read before it is deleted. Transactions that did not commit a write may have had phantoms: the loss of a
//! range is reported only when writes depend on it.

use std::collections::BTreeSet;

use super::Finding;
use crate::history::Outcome;
use crate::workload::predicates::{Attempt, Row};

/// `last` is the content of the table at the end.
pub(crate) fn check(attempts: &[Attempt], last: &BTreeSet<Row>) -> Result<(), Finding> {
    let checked = attempts.iter().flat_map(|attempt| attempt.checked.iter().flatten());
    let visible: BTreeSet<Row> =
        attempts.iter().flat_map(rows_read).chain(checked.chain(last).copied()).collect();
    for &row in &visible {
        let writer = attempts.get(row.writer).filter(|writer| writer.insert == Some(row));
        if writer.is_none_or(|writer| writer.outcome == Outcome::Aborted) {
            return Err(finding(attempts, format!("{row:?} was visible but never committed"), &[row]));
        }
    }

    let mut committed = visible;
    let acknowledged = attempts.iter().filter(|attempt| matches!(attempt.outcome, Outcome::Committed(_)));
    committed.extend(acknowledged.filter_map(|attempt| attempt.insert));
    for &own in &committed {
        check_reader(attempts, &committed, own)?;
    }

    let deleted: BTreeSet<Row> = committed.iter().filter_map(|row| attempts[row.writer].delete).collect();
    let expected = &committed - &deleted;
    match expected.symmetric_difference(last).next() {
        None => Ok(()),
        Some(&row) => {
            let state = if last.contains(&row) { "exists despite its deletion" } else { "is missing" };
            Err(finding(attempts, format!("at the end, {row:?} {state}"), &[row]))
        }
    }
}

/// Checks the read of the transaction that inserted `own`.
fn check_reader(attempts: &[Attempt], committed: &BTreeSet<Row>, own: Row) -> Result<(), Finding> {
    let reader = &attempts[own.writer];
    let Some(read) = &reader.read else { return Ok(()) };
    let others: Vec<Row> =
        committed.iter().copied().filter(|row| row.group == own.group && *row != own).collect();
    let earlier: Vec<&Attempt> =
        others.iter().filter(|row| row.position < own.position).map(|row| &attempts[row.writer]).collect();
    let deleted: BTreeSet<Row> = earlier.iter().filter_map(|attempt| attempt.delete).collect();
    let seen_earlier: BTreeSet<Row> = earlier.iter().copied().flat_map(rows_read).collect();
    // Whether a check that follows must see `own`.
    let is_due = !read.is_optimistic && others.iter().all(|row| attempts[row.writer].delete != Some(own));

    for &row in others.iter().filter(|row| **row >= read.from) {
        if deleted.contains(&row) || read.rows.contains(&row) {
            continue;
        }
        // Of two transactions with the same position, one committed first, and neither saw the other.
        let precedes = (1..=own.position).contains(&row.position)
            || attempts[row.writer].acknowledged < reader.commit_sent
            || seen_earlier.contains(&row);
        if precedes {
            let text = format!("phantom: transaction {} committed without seeing {row:?}", own.writer);
            return Err(finding(attempts, text, &[own, row]));
        }
        if is_due && attempts[row.writer].checked.as_ref().is_some_and(|seen| !seen.contains(&own)) {
            let text =
                format!("phantom: neither of transactions {} and {} saw the other", own.writer, row.writer);
            return Err(finding(attempts, text, &[own, row]));
        }
    }
    for &row in &read.rows {
        if deleted.contains(&row) {
            let text = format!("phantom: transaction {} relied on the deleted {row:?}", own.writer);
            return Err(finding(attempts, text, &[own, row]));
        }
        if row.group != own.group || row < read.from {
            let text = format!("transaction {} read {row:?}, which is outside its predicate", own.writer);
            return Err(finding(attempts, text, &[own]));
        }
    }
    Ok(())
}

fn rows_read(attempt: &Attempt) -> impl Iterator<Item = Row> {
    attempt.read.iter().flat_map(|read| read.rows.iter().copied())
}

/// Appends the statements of the transactions that inserted `rows`.
fn finding(attempts: &[Attempt], mut text: String, rows: &[Row]) -> Finding {
    for row in rows {
        if let Some(Attempt { outcome, log, .. }) = attempts.get(row.writer) {
            text += &format!("\ntransaction {}, {outcome:?}:\n{}", row.writer, log.join("\n"));
        }
    }
    Finding { text, keys: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::predicates::PredicateRead;

    const COMMITTED: Outcome = Outcome::Committed(0);

    /// The transactions of one group. Their commits overlap unless a test says otherwise.
    #[derive(Default)]
    struct Group(Vec<Attempt>);

    impl Group {
        fn insert(&mut self, position: usize, outcome: Outcome) -> Row {
            let row = Row { group: 0, position, writer: self.0.len() };
            let acknowledged = if outcome == COMMITTED { 20 } else { u64::MAX };
            self.0.push(Attempt {
                insert: Some(row),
                outcome,
                commit_sent: 10,
                acknowledged,
                ..Attempt::new()
            });
            row
        }

        fn append_with_limit(&mut self, seen: &[Row], limit: Option<usize>, outcome: Outcome) -> Row {
            let row = self.insert(seen.iter().map(|row| row.position).max().unwrap_or(0) + 1, outcome);
            let from = Row { group: 0, position: 0, writer: 0 };
            self.0[row.writer].read = Some(PredicateRead::new(from, limit, seen.iter().copied().collect()));
            row
        }

        fn append(&mut self, seen: &[Row], outcome: Outcome) -> Row {
            self.append_with_limit(seen, None, outcome)
        }

        #[track_caller]
        fn accepts(&self, last: &[Row]) {
            check(&self.0, &last.iter().copied().collect()).expect("the history is valid");
        }

        #[track_caller]
        fn rejects(&self, last: &[Row], reason: &str) {
            let finding =
                check(&self.0, &last.iter().copied().collect()).expect_err("the history is invalid");
            assert!(finding.text.contains(reason), "{}", finding.text);
        }
    }

    #[test]
    fn two_commits_after_the_same_read_are_a_phantom() {
        let mut group = Group::default();
        let first = group.append(&[], COMMITTED);
        let second = group.append(&[first], COMMITTED);
        group.accepts(&[first, second]);
        let rival = group.append(&[first], COMMITTED);
        group.rejects(&[first, second, rival], "without seeing");
    }

    #[test]
    fn transactions_without_a_committed_write_may_have_phantoms() {
        let mut group = Group::default();
        let first = group.append(&[], COMMITTED);
        let aborted = group.append(&[], Outcome::Aborted);
        let read_only = group.append(&[], COMMITTED);
        group.0[read_only.writer].insert = None;
        group.accepts(&[first]);
        group.rejects(&[first, aborted], "never committed");
        group.rejects(&[], "is missing");
    }

    #[test]
    fn an_unknown_outcome_is_a_commit_if_its_row_was_seen() {
        let mut group = Group::default();
        let first = group.append(&[], COMMITTED);
        let unknown = group.append(&[], Outcome::Unknown);
        group.accepts(&[first]);
        group.rejects(&[first, unknown], "without seeing");

        let second = group.append(&[first, unknown], COMMITTED);
        group.0[second.writer].delete = Some(unknown);
        group.rejects(&[first, second], "without seeing");
    }

    #[test]
    fn deleted_rows_are_invisible_to_later_readers() {
        let mut group = Group::default();
        let first = group.append(&[], Outcome::Unknown);
        let second = group.append(&[first], Outcome::Unknown);
        group.0[second.writer].delete = Some(first);
        let third = group.append(&[second], COMMITTED);
        group.accepts(&[second, third]);
        group.rejects(&[first, second, third], "despite its deletion");
        let fourth = group.append(&[first, second, third], COMMITTED);
        group.rejects(&[second, third, fourth], "relied on the deleted");
    }

    #[test]
    fn a_limit_that_is_reached_ends_the_predicate() {
        let mut group = Group::default();
        let first = group.append(&[], COMMITTED);
        let second = group.append(&[first], COMMITTED);
        let third = group.append_with_limit(&[second], Some(1), COMMITTED);
        group.accepts(&[first, second, third]);
        let fourth = group.append_with_limit(&[third], Some(2), COMMITTED);
        group.rejects(&[first, second, third, fourth], "without seeing");
    }

    #[test]
    fn a_blind_insert_is_a_phantom_if_it_was_acknowledged_before_the_commit() {
        let mut group = Group::default();
        let (reader, blind) = (group.append(&[], COMMITTED), group.insert(0, COMMITTED));
        group.accepts(&[reader, blind]);
        group.0[blind.writer].acknowledged = 5;
        group.rejects(&[reader, blind], "without seeing");
    }

    #[test]
    fn the_check_after_a_blind_insert_sees_a_reader_that_missed_the_insert() {
        let mut group = Group::default();
        let (reader, blind) = (group.append(&[], COMMITTED), group.insert(0, COMMITTED));
        group.0[blind.writer].checked = Some([reader].into());
        group.accepts(&[reader, blind]);
        group.0[blind.writer].checked = Some(BTreeSet::new());
        group.rejects(&[reader, blind], "saw the other");
    }

    #[test]
    fn a_blind_insert_stays_visible_once_it_was_seen() {
        let mut group = Group::default();
        let blind = group.insert(0, Outcome::Unknown);
        let first = group.append(&[blind], COMMITTED);
        let second = group.append(&[first], COMMITTED);
        group.rejects(&[blind, first, second], "without seeing");
    }

    #[test]
    fn a_row_of_another_group_is_rejected() {
        let mut group = Group::default();
        let foreign = Row { group: 1, ..group.insert(0, COMMITTED) };
        group.0[foreign.writer].insert = Some(foreign);
        let reader = group.append(&[foreign], COMMITTED);
        group.rejects(&[foreign, reader], "outside its predicate");
    }
}
