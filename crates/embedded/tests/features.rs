//! Random scripts that compare materialized views, branches and transactional DDL with ordinary statements.
//! `TIDEWATER_SEED` selects the first script.

use std::sync::Arc;

use tidewater_embedded::OpenOptions;
use tidewater_embedded::internal::{Setup, open_database};
use tidewater_kv::NodeConfig;
use tidewater_sqlgen::internal::{Feature, FeatureReport};
use tidewater_types::internal::Shortcuts;
use tokio::time::Instant;

use crate::cluster::PausedClock;
use crate::environment::Client;

/// Of each feature, in the full suite. Otherwise two run, and further ones only until the feature has been exercised.
const SCRIPTS_MAX: u64 = 8;

#[tokio::test(crate = "testkit", start_paused = true)]
async fn views_and_rewritten_queries_equal_plain_queries() {
    check(Feature::Views).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn branches_equal_real_copies() {
    check(Feature::Branches).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn migrations_commit_or_roll_back_as_a_whole() {
    check(Feature::Migrations).await;
}

async fn check(feature: Feature) {
    let first: u64 = std::env::var("TIDEWATER_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let count = if std::env::var_os("TIDEWATER_FULL_TESTS").is_some() { SCRIPTS_MAX } else { 2 };
    let mut report = FeatureReport::default();
    for seed in first..first + SCRIPTS_MAX {
        if seed >= first + count && report.is_conclusive(feature) {
            break;
        }
        let clock = Arc::new(PausedClock(Instant::now()));
        let mut store = NodeConfig { clock: clock.clone(), ..NodeConfig::default() };
        let mut setup = Setup::default();
        setup.clock = Some(clock);
        setup.adjust_sql = Some(Box::new(|options| options.sleeper = None));
        match seed % 4 {
            1 => (store.region_keys_max, store.region_keys_split) = (120, 60),
            3 => setup.shortcuts = Shortcuts::NONE,
            _ => {}
        }
        let options = OpenOptions { seed: seed + 1, store, ..OpenOptions::default() };
        let database = open_database(options, &Default::default(), Default::default(), setup).await.unwrap();
        let mut clients = [(); 2].map(|()| Client::new(database.sql()));
        if let Err(failure) = Box::pin(feature.run(seed, &mut clients, &mut report)).await {
            panic!("seed {seed}:\n{failure}");
        }
        drop(clients);
        database.close().await;
    }
    eprintln!("{report}");
    assert!(report.is_conclusive(feature));
}
