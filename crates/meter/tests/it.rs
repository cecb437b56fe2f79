//! Attribution of counters, CPU time and spans.

use std::time::Duration;

use futures::executor::block_on;
use tidewater_meter::*;
use tokio::time::Instant;

async fn read_keys(count: u64) {
    record(|usage| usage.keys_read += count);
}

#[tokio::test]
async fn work_counts_for_the_innermost_meter_and_its_current_statement() {
    let (outer, inner) = (Meter::default(), Meter::default());
    let statements = async {
        let late = inherit(read_keys(1));
        outer.begin(RequestTag::default());
        late.await;
        tokio::spawn(inherit(read_keys(2))).await.unwrap();
        tokio::spawn(read_keys(4)).await.unwrap();
        inner.run(read_keys(8)).await;
        unmetered(read_keys(16)).await;
        read_keys(32).await;
    };
    outer.run(statements).await;
    assert_eq!((outer.usage().keys_read, inner.usage().keys_read), (34, 8));
    assert_eq!(current_tag(), None);
}

#[test]
fn a_blocked_thread_uses_no_cpu() {
    let meter = Meter::default();
    block_on(meter.run(async { std::thread::park_timeout(Duration::from_millis(50)) }));
    assert!(meter.usage().sql_cpu_ns < 10_000_000, "{:?}", meter.usage());
}

#[test]
fn store_cpu_is_visible_during_a_poll_and_counted_once() {
    let (meter, started) = (Meter::default(), Instant::now());
    std::thread::scope(|threads| {
        let watcher = threads.spawn(|| {
            while meter.usage().store_cpu_ns < 20_000_000 {
                assert!(started.elapsed().as_secs() < 60, "no CPU time was published");
                std::thread::yield_now();
            }
        });
        let compute = || {
            while !watcher.is_finished() {
                checkpoint();
            }
        };
        block_on(meter.run(async { as_store(Instant::now(), compute) }));
    });
    let usage = meter.usage();
    assert!(usage.sql_cpu_ns < 10_000_000 && usage.store_cpu_ns <= nanos(started.elapsed()), "{usage:?}");
}

#[test]
fn store_time_ends_with_the_request_but_covers_its_tasks() {
    let meter = Meter::default();
    let compute = async || {
        let (before, mut used) = (meter.usage(), Usage::default());
        while used.sql_cpu_ns + used.store_cpu_ns < 1_000_000 {
            used = meter.usage().since(&before);
        }
        used
    };
    block_on(meter.run(async {
        let (task, _) = as_store(Instant::now(), || inherit(compute()));
        assert_eq!(compute().await.store_cpu_ns, 0);
        assert_eq!(task.await.sql_cpu_ns, 0);
        assert_eq!(compute().await.store_cpu_ns, 0);
    }));
}

#[test]
fn the_busiest_stores_are_listed_and_all_are_summed() {
    let meter = Meter::default();
    let sums =
        || meter.read_at(Instant::now(), |usage, _, stores| (usage.store_cpu_ns, stores.total_nanos()));
    block_on(meter.run(async { (1..=40).chain([40, 1]).for_each(|id| record_store_cpu(id, id)) }));
    assert_eq!(sums(), ((1..=41).sum(), (25..=40).sum::<u64>() + 40));
    meter.begin(RequestTag::default());
    assert_eq!(sums(), (0, 0));
}

#[test]
fn table_reads_are_merged_and_bounded() {
    let meter = Meter::default();
    let read = |table: i64| record_read(TableRead::new(table % 500, None, ReadKind::Range, 1, 3));
    block_on(meter.run(async { (0..1_000).for_each(read) }));
    meter.read(|usage, reads| assert_eq!((usage.rows_examined, reads.len(), reads[0].rows), (3_000, 256, 6)));
}

#[test]
fn spans_form_a_bounded_tree() {
    let meter = Meter::default();
    meter.start_trace(Trace::new(7, 0, 1_000, Destination::Caller));
    let root = meter.span("root");
    let leaves = || (0..20_000).for_each(|_| drop(Span::start("leaf")));
    block_on(meter.run(async { in_span("child", async { as_store(Instant::now(), leaves) }).await }));
    drop(root);
    let spans = meter.finish_trace();
    let [.., leaf, child, root] = &spans[..] else { panic!("{spans:?}") };
    assert_eq!((leaf.parent_id, child.parent_id, root.parent_id), (child.span_id, root.span_id, 0));
    assert_eq!(spans.len(), 10_000);
    assert!(meter.finish_trace().is_empty());
}
