//! Histories that cannot be, written by hand, and some that can: each check has to tell them apart by itself.

use tidewater_txn::TxnKind;

use super::*;
use crate::history::{Outcome, Point, PointOp, Txn};
use crate::workload::SqlTable;
use crate::workload::documents::{CREATOR, Document, DocumentWrite};

/// A transaction that was acknowledged and did nothing yet; what it does is added to it.
fn txn() -> Txn {
    Txn {
        kind: TxnKind::Optimistic,
        start_ts: 0,
        began: 0,
        ended: u64::MAX,
        at_ms: 0,
        reads: BTreeMap::new(),
        locked: BTreeMap::new(),
        shared: BTreeMap::new(),
        strict_ts: None,
        writes: BTreeMap::new(),
        outcome: Outcome::Committed(0),
        said: String::new(),
        ledger: None,
        is_stale: false,
        documents: None,
        document_write: None,
    }
}

/// Nothing is what is not there.
fn value(text: &str) -> Value {
    (!text.is_empty()).then(|| text.to_owned())
}

impl Txn {
    fn read(mut self, key: &str, text: &str) -> Self {
        self.reads.insert(key.to_owned(), value(text));
        self
    }

    fn wrote(mut self, key: &str, text: &str) -> Self {
        self.writes.insert(key.to_owned(), value(text));
        self
    }

    /// From its snapshot to its commit.
    fn at(self, start_ts: u64, commit_ts: u64) -> Self {
        Self { start_ts, outcome: Outcome::Committed(commit_ts), ..self }
    }

    /// From its first moment to its last on the wall.
    fn during(self, began: u64, ended: u64) -> Self {
        Self { began, ended, ..self }
    }

    fn refused(self) -> Self {
        Self { outcome: Outcome::Aborted, ..self }
    }

    fn saw_in_ledger(self, numbers: &[usize]) -> Self {
        Self { ledger: Some(numbers.iter().copied().collect()), ..self }
    }
}

/// Start, commit and value of a version.
type Written<'t> = (u64, u64, &'t str);

/// What the stores hold of each key.
fn truth(keys: &[(&str, &[Written<'_>])]) -> Truth {
    let version = |(start_ts, commit_ts, text): &Written<'_>| Version {
        start_ts: *start_ts,
        commit_ts: *commit_ts,
        value: value(text),
    };
    keys.iter().map(|(key, versions)| ((*key).to_owned(), versions.iter().map(version).collect())).collect()
}

#[track_caller]
fn assert_found(verdict: Result<(), Finding>, wanted: &str) {
    let finding = verdict.expect_err(wanted);
    assert!(finding.text.contains(wanted), "{wanted} is not {}", finding.text);
}

// Elements of lists are named after the transaction that appends them: 1.0 is the first by the second transaction.

#[test]
fn g0_is_found_where_writes_are_in_two_orders() {
    let history = [
        txn().wrote("x", "0.0").wrote("y", "1.0 0.0"),
        txn().wrote("x", "0.0 1.0").wrote("y", "1.0"),
        txn().read("x", "0.0 1.0").read("y", "1.0 0.0"),
    ];
    assert_found(lists::check(&history), "G0:");
}

#[test]
fn g1a_is_found_where_somebody_saw_what_was_refused() {
    let history = [txn().wrote("x", "0.0").refused(), txn().read("x", "0.0")];
    assert_found(lists::check(&history), "G1a:");
}

#[test]
fn g1b_is_found_where_somebody_saw_half_a_change() {
    let history = [txn().wrote("x", "0.0 0.1"), txn().read("x", "0.0")];
    assert_found(lists::check(&history), "G1b:");
}

#[test]
fn g1c_is_found_where_two_saw_each_other() {
    let history = [txn().wrote("x", "0.0").read("y", "1.0"), txn().wrote("y", "1.0").read("x", "0.0")];
    assert_found(lists::check(&history), "G1c:");
}

#[test]
fn g_single_is_found_where_somebody_saw_one_write_of_two() {
    let history = [
        txn().wrote("x", "0.0").wrote("y", "0.0"),
        txn().read("x", "0.0").read("y", ""),
        txn().read("y", "0.0"),
    ];
    assert_found(lists::check(&history), "G-single:");
}

#[test]
fn a_lost_update_is_found_where_two_wrote_over_the_same() {
    let history = [
        txn().read("x", "").wrote("x", "0.0"),
        txn().read("x", "").wrote("x", "1.0"),
        txn().read("x", "0.0 1.0"),
    ];
    assert_found(lists::check(&history), "lost update:");
}

/// Snapshot isolation allows it: each read what the other then wrote to, and none wrote over the other.
#[test]
fn write_skew_may_be() {
    let history = [
        txn().at(1, 3).read("x", "").read("y", "").wrote("x", "0.0"),
        txn().at(2, 4).read("x", "").read("y", "").wrote("y", "1.0"),
        txn().at(5, 5).read("x", "0.0").read("y", "1.0"),
    ];
    let truth = truth(&[("x", &[(1, 3, "0.0")]), ("y", &[(2, 4, "1.0")])]);
    lists::check(&history).expect("no circle but one of two rw edges");
    long_fork::check(&history, &truth).expect("one order");
    truth::check(&history, &truth).expect("every read is right");
}

#[test]
fn a_long_fork_is_found_where_two_saw_two_writes_in_two_orders() {
    let truth = truth(&[("x", &[(1, 3, "new")]), ("y", &[(2, 4, "new")])]);
    let reader = |x: &str, y: &str| txn().read("x", x).read("y", y);
    long_fork::check(&[reader("new", ""), reader("new", "new")], &truth).expect("first x, then y");
    assert_found(long_fork::check(&[reader("new", ""), reader("", "new")], &truth), "long fork:");
}

#[test]
fn money_is_missed() {
    let keys = ["a".to_owned(), "b".to_owned()];
    let reader = |a: &str, b: &str| check_accounts(&keys, &txn().read("a", a).read("b", b).reads);
    reader("90:1", "110:1").expect("all of it");
    assert_found(reader("90:1", "100:open"), "a snapshot holds 190");
}

#[test]
fn a_snapshot_shows_the_newest_version_below_it() {
    let truth = truth(&[("x", &[(1, 2, "old"), (3, 4, "new")])]);
    let history = |reader: Txn| [txn().at(1, 2).wrote("x", "old"), txn().at(3, 4).wrote("x", "new"), reader];
    truth::check(&history(txn().at(5, 5).read("x", "new")), &truth).expect("the newest");
    assert_found(truth::check(&history(txn().at(5, 5).read("x", "old")), &truth), "read Some(\"old\") at 5");
}

#[test]
fn a_transaction_is_there_as_a_whole_or_not_at_all() {
    let both = txn().at(1, 2).wrote("x", "new").wrote("y", "new");
    let check =
        |txn: Txn, y: &[Written<'_>]| truth::check(&[txn], &truth(&[("x", &[(1, 2, "new")]), ("y", y)]));
    check(both.clone(), &[(1, 2, "new")]).expect("all of it");
    assert_found(check(both.clone(), &[]), "what was acknowledged is not there");
    assert_found(check(Txn { outcome: Outcome::Unknown, ..both.clone() }, &[]), "half of it is there");
    assert_found(check(both.refused(), &[(1, 2, "new")]), "what was refused is there");
}

#[test]
fn nobody_commits_between_snapshot_and_commit_of_another_writer() {
    let history = [txn().at(1, 3).wrote("x", "a"), txn().at(2, 4).wrote("x", "b")];
    let truth = truth(&[("x", &[(1, 3, "a"), (2, 4, "b")])]);
    assert_found(truth::check(&history, &truth), "was committed below a writer");
}

#[test]
fn who_begins_after_a_commit_begins_above_it() {
    let truth = truth(&[("x", &[(2, 4, "new")])]);
    let check = |reader: Txn| truth::check(&[txn().at(2, 4).during(1, 2).wrote("x", "new"), reader], &truth);
    check(txn().at(5, 5).during(3, 4)).expect("above");
    assert_found(check(txn().at(3, 3).during(3, 4)), "and below it");
}

#[test]
fn who_reads_the_latest_sees_what_was_acknowledged_before() {
    let truth = truth(&[("x", &[(1, 2, "new")])]);
    let check = |text: &str| {
        let op = PointOp::Read(value(text));
        let read = Point { key: "x".to_owned(), op, began: 3, ended: 4, at_ms: 0 };
        points::check_latest(&[txn().at(1, 2).during(1, 2).wrote("x", "new")], &[read], &truth)
    };
    check("new").expect("the latest");
    assert_found(check(""), "was there already");
}

#[test]
fn an_index_has_the_entries_of_its_rows() {
    let nothing = Workload::Index.keys().into_iter().map(|key| (key, None)).collect();
    let row = Txn { reads: nothing, ..txn() }.read("k3", "c2:17");
    assert_found(index::check(std::slice::from_ref(&row)), "the index has {}");
    index::check(&[row.read("kc2r3", "17")]).expect("a row with its entry");
}

/// What somebody read by SQL, and whose changes it saw.
fn sql(history: &[Txn]) -> Result<(), Finding> {
    sql::check(SqlTable::Items, history)
}

#[test]
fn a_table_has_the_changes_of_those_in_the_ledger() {
    let writer = || txn().during(1, 2).wrote("k1", "0:0:0");
    let reader = || txn().during(3, 4);
    sql(&[writer(), reader().saw_in_ledger(&[0]).read("k1", "0:0:0")]).expect("all of them");
    assert_found(sql(&[writer(), reader().saw_in_ledger(&[0]).read("k1", "")]), "of which its ledger makes");
    assert_found(sql(&[writer(), reader().saw_in_ledger(&[])]), "which did not see it");
    assert_found(sql(&[writer().refused(), reader().saw_in_ledger(&[0])]), "which was refused");
}

#[test]
fn a_long_fork_is_found_in_two_ledgers() {
    let history = [txn(), txn(), txn().saw_in_ledger(&[0]), txn().saw_in_ledger(&[1])];
    assert_found(sql(&history), "long fork:");
}

/// Holds a shared lock on `parent` and commits at 20.
fn sharer() -> Txn {
    Txn { shared: [("parent".to_owned(), value("a"))].into(), ..txn().at(10, 20).wrote("child", "c") }
}

#[test]
fn a_write_under_a_shared_lock_is_found() {
    let deleted_at = |ts| truth(&[("parent", &[(1, 2, "a"), (11, ts, "")]), ("child", &[(10, 20, "c")])]);
    assert_found(shared_locks::check(&[sharer()], &deleted_at(19)), "did not keep out");
    shared_locks::check(&[sharer()], &deleted_at(21)).expect("the holder committed first");
}

#[test]
fn a_writer_that_misses_the_holder_of_a_shared_lock_is_found() {
    let stored = truth(&[("parent", &[(1, 2, "a"), (11, 30, "")]), ("child", &[(10, 20, "c")])]);
    let read_at = |ts| [sharer(), Txn { strict_ts: Some(ts), ..txn().at(11, 30).wrote("parent", "") }];
    assert_found(shared_locks::check(&read_at(19), &stored), "missed by a later writer");
    shared_locks::check(&read_at(21), &stored).expect("the writer saw the child");
}

#[test]
fn documents_have_the_updates_in_the_ledger() {
    let writer =
        |replaces_body| Txn { document_write: Some(DocumentWrite { id: 0, replaces_body }), ..txn() };
    let is_possible = |ledger: &[usize], updates, by| {
        let rows =
            vec![Document { id: 0, updates, writer: by }, Document { id: 1, updates: 0, writer: CREATOR }];
        let reader = Txn { documents: Some(rows), ..txn().refused().saw_in_ledger(ledger) };
        sql::check(SqlTable::Items, &[writer(true), writer(false), reader]).is_ok()
    };
    assert!(is_possible(&[0, 1], 2, 0));
    assert!(is_possible(&[1], 1, CREATOR));
    assert!(!is_possible(&[0, 1], 1, 0), "a lost update");
    assert!(!is_possible(&[0, 1], 2, CREATOR), "an old body");
    assert!(!is_possible(&[1], 1, 0), "the body of a transaction that is not in the snapshot");
}
