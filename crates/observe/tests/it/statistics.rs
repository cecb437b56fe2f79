//! Summaries, their history, Top SQL and counters.

use std::fs;

use tidewater_observe::{Measure, Recorded, RunningStatement, StatementObserver, Window};

use crate::{MILLISECOND, Node, SECOND, START_MICROS};

fn executions(window: &Window) -> u64 {
    window.statements.iter().map(|summary| summary.totals.count).sum::<u64>() + window.evicted.count
}

fn history(node: &Node) -> Vec<Option<u64>> {
    node.recorders
        .windows(i64::MIN..=i64::MAX, i64::MIN)
        .map(|window| window.ok().as_ref().map(executions))
        .collect()
}

#[test]
fn a_summary_has_exact_totals_and_close_quantiles() {
    let node = Node::new();
    (1..=100).for_each(|number| node.run(&format!("SELECT {number}"), number * MILLISECOND));
    let [summary] = &node.recorders.current_window().statements[..] else { panic!("expected one summary") };
    let totals = &summary.totals;
    assert_eq!((&*summary.sample.digest_text, totals.count), ("select ?", 100));
    assert_eq!((totals.latency_nanos_min, totals.sum[Measure::Latency]), (MILLISECOND, 5050 * MILLISECOND));
    assert!((50..57).contains(&(totals.quantile(0.5) / MILLISECOND)));
    assert_eq!(totals.quantile(1.0), 100 * MILLISECOND);
    node.recorders.reset(Recorded::Statements);
    assert_eq!(
        [node.recorders.cumulative(), node.recorders.current_window()].each_ref().map(executions),
        [0, 100]
    );
}

#[test]
fn concurrent_sessions_and_evictions_lose_no_execution() {
    let node = Node::new();
    node.set("tidb_stmt_summary_max_stmt_count", "16");
    node.run("do expensive", SECOND);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let session = node.recorders.session();
                for sql in (0..500).map(|number| format!("do c{}", number % 40)) {
                    let record = node.record(&sql, 1000);
                    session.admit(&record.statement);
                    session.finish(&record);
                }
            });
        }
    });
    let window = node.recorders.current_window();
    assert_eq!((executions(&window), node.status("Com_do")), (2001, [1, 2001]));
    assert!(window.statements.len() <= 16 && window.evictions > 0);
    assert!(window.statements.iter().any(|summary| summary.sample.text == "do expensive"));
    node.recorders.flush_status(1);
    assert_eq!(node.status("Questions"), [0, 2001]);
}

#[test]
fn history_keeps_the_configured_number_of_windows() {
    let directory = tempfile::tempdir().unwrap();
    for node in [Node::new(), Node::new().in_directory(directory.path())] {
        node.set("tidb_stmt_summary_history_size", "3");
        for count in 1..=5 {
            (0..count).for_each(|_| node.run("do 1", 1000));
            node.wait(1800);
            node.flush();
        }
        assert_eq!(history(&node), [Some(0), Some(5), Some(4)]);
        assert_eq!(executions(&node.recorders.cumulative()), 15);
    }
    assert_eq!(tidewater_disk::files_with_extension(directory.path(), "summary").unwrap().len(), 2);
}

#[test]
fn history_survives_a_crash_a_shutdown_and_a_damaged_file() {
    let directory = tempfile::tempdir().unwrap();
    let start =
        |minute: i64| Node::starting_at(START_MICROS + minute * 60_000_000).in_directory(directory.path());
    let crashed = start(0);
    crashed.run("do 1", 1000);
    crashed.wait(10);
    // Reading waits for the writer without saving anything itself.
    crashed.slow_log();
    std::mem::forget(crashed);
    let stopped = start(1);
    (0..2).for_each(|_| stopped.run("do 1", 1000));
    drop(stopped);
    let node = start(2);
    assert_eq!(history(&node), [Some(0), Some(2), Some(1)]);

    let path = directory.path().join(format!("{}.summary", START_MICROS + 60_000_000));
    let mut bytes = fs::read(&path).unwrap();
    bytes[200] ^= 1;
    fs::write(path, bytes).unwrap();
    assert_eq!(history(&node), [Some(0), None, Some(1)]);
}

#[test]
fn top_sql_spreads_cpu_time_and_keeps_its_total() {
    let node = Node::new();
    let rows = |running: &[RunningStatement]| -> Vec<_> {
        let rows = node.recorders.top_sql(&(i64::MIN..=i64::MAX), running).into_iter();
        rows.map(|row| (row.interval_micros / 1_000_000, row.usage.count, row.usage.sql_nanos / MILLISECOND))
            .collect()
    };
    node.run("do slow", 24 * SECOND);
    assert_eq!(rows(&[]), [(10, 0, 5000), (10, 0, 5000), (10, 1, 2000)]);
    assert_eq!(
        rows(&[RunningStatement::new("do slow", Default::default(), START_MICROS, 24 * SECOND, 0)])[0],
        (10, 0, 15_000)
    );
    (0..100).for_each(|number| node.run(&format!("do c{number}"), 2 * MILLISECOND));
    node.wait(2 * 3600);
    let aged = rows(&[]);
    assert!(aged.contains(&(300, 1, 12_000)));
    assert_eq!((aged.len(), aged[20]), (21, (300, 81, 81)));
    node.wait(24 * 3600);
    assert_eq!(rows(&[]), []);
}

#[test]
fn top_sql_keeps_the_time_of_each_store() {
    let (node, mut stores) = (Node::new(), tidewater_meter::CpuByStore::default());
    stores.add(1, 1000);
    stores.add(4, 77);
    for number in 0..30 {
        let sql = format!("do c{number}");
        let mut record = node.record(&sql, 7 * SECOND);
        (record.usage.store_cpu_ns, record.cpu_by_store) = (1077, Some(&stores));
        node.report(&record);
    }
    for seconds in [0, 2 * 3600] {
        node.wait(seconds);
        let mut sum = tidewater_meter::CpuByStore::default();
        for row in node.recorders.top_sql(&(i64::MIN..=i64::MAX), &[]) {
            assert_eq!(row.usage.store_nanos, row.usage.stores.total_nanos());
            sum.merge(&row.usage.stores);
        }
        assert_eq!(Vec::from_iter(sum.iter()), [(1, 30_000), (4, 2310)]);
    }
}

#[test]
fn only_counters_work_while_recording_is_off() {
    let node = Node::new();
    for state in ["ON", "OFF", "ON"] {
        node.set("tidewater_recording", state);
        node.run("do 1", SECOND);
    }
    assert_eq!(
        (history(&node), node.slow_log().len(), node.status("Slow_queries")),
        (vec![Some(2)], 2, [3, 3])
    );
}

#[test]
fn failures_are_counted_exactly_until_the_oldest_must_leave() {
    let node = Node::new();
    let error = tidewater_types::SqlError::new(tidewater_types::ErrorCode::UnknownError, "é".repeat(5000));
    for number in 0..1200 {
        for sql in [format!("savepoint s{number}"), format!("do {number}")] {
            let mut record = node.record(&sql, 10 * MILLISECOND);
            record.error = Some(&error);
            node.report(&record);
        }
    }
    let failures = tidewater_observe::internal::failures(&node.recorders);
    assert!(failures.len() <= 1000 && failures.iter().all(|failure| failure.message.len() == 512));
    assert_eq!(failures.iter().map(|failure| failure.count).max(), Some(1200));
    node.set("tidb_enable_stmt_summary", "OFF");
    assert!(tidewater_observe::internal::failures(&node.recorders).is_empty());
}

#[test]
fn a_slow_execution_becomes_the_sample() {
    let node = Node::new();
    for (offset, nanos) in [(0, MILLISECOND), (9000, SECOND), (10, MILLISECOND)] {
        node.run(&format!("select a from t limit {offset}, 10"), nanos);
    }
    assert_eq!(node.recorders.current_window().statements[0].sample.text, "select a from t limit 9000, 10");
}
