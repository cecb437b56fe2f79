//! The cost of dispatching a query, and of exchanging its rows, on three in-memory stores.

#[path = "../tests/it/cluster.rs"]
#[expect(dead_code, reason = "the tests also use it to inject faults")]
mod cluster;

use criterion::Criterion;
use tidewater_executor::collect;

const QUERIES: [(&str, &str); 3] = [
    ("small_broadcast_join", "SELECT /*+ BROADCAST_JOIN(a, b) */ a.id FROM t a JOIN t b ON a.g = b.id"),
    ("shuffle_360k_rows", "SELECT /*+ MPP_1PHASE_AGG() */ COUNT(*) FROM t a, t b GROUP BY a.id + b.id"),
    ("gather_360k_rows", "SELECT a.id, b.name FROM t a, t b"),
];

fn main() {
    // With time paused, the latency of the simulated network is not measured.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime");
    let cluster = runtime.block_on(cluster::Cluster::start());
    let mut criterion = Criterion::default().configure_from_args();
    for (name, sql) in QUERIES {
        let run = async || {
            let ctx = cluster.context().await;
            collect(&mut *cluster.gather(&ctx, sql)).await.expect(sql);
            assert!(ctx.exec.eval.warnings.is_empty(), "{name} fell back to the SQL node");
        };
        criterion.bench_function(name, |bencher| bencher.iter(|| runtime.block_on(run())));
    }
    criterion.final_summary();
}
