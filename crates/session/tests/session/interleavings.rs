//! Short versions of `cargo xtask fuzz-sql --clients` and `cargo xtask orders`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tidewater_proto::PdService;
use tidewater_sqlgen::{Recording, run_orders};

use crate::harness::{Regions, open, open_wrapped, root};
use crate::random::Client;
use crate::strict::StrictPd;

/// The files were recorded on MySQL 8.4 with `cargo xtask fuzz-sql --clients N --recordings DIR`. Those named
/// `ranges-*` were recorded with `--ranges`, and differ on a server without range locks.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn results_and_waits_match_mysql() {
    replay_recordings(|pd| pd).await;
}

/// This PD issues no timestamp without a request, so statements by primary key lock their rows without a new one.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn results_and_waits_match_mysql_with_a_remote_pd() {
    replay_recordings(|pd| Arc::new(StrictPd::new(pd))).await;
}

async fn replay_recordings(wrap_pd: fn(Arc<dyn PdService>) -> Arc<dyn PdService>) {
    let folder = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests/interleavings");
    let mut waits = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let recording: Recording = std::fs::read_to_string(&path).unwrap().parse().unwrap();
        let database = open_wrapped(Regions::One, Default::default(), None, |store| store, wrap_pd).await;
        let mut clients: Vec<_> = (0..recording.clients()).map(|_| Client::new(root(&database))).collect();
        let replayed = recording.replay(&mut clients).await;
        waits += replayed.unwrap_or_else(|difference| panic!("{}: {difference}", path.display())).waits;
        drop(clients);
        database.close().await;
    }
    assert!(waits >= 20, "only {waits} lock waits were compared");
}

#[tokio::test]
async fn orders_succeed_beside_schema_changes_and_full_table_updates() {
    let database = open(Regions::One).await;
    let mut clients: Vec<_> = (0..6).map(|_| Client::new(root(&database))).collect();
    let report = run_orders(&mut clients, 50, Duration::ZERO, Duration::from_secs(300), |_, _| ()).await;
    assert!(report.failures.is_empty() && report.orders > 0 && report.table_updates > 0, "{report:#?}");
}
