//! `cargo xtask fuzz-sql --feature`: materialized views, branches and transactional DDL against ordinary statements.

use std::time::Duration;

use anyhow::ensure;
use clap::ValueEnum;
use tidewater_sqlgen::internal::{Feature, FeatureReport};
use tokio::time::Instant;

use super::Options;
use crate::sql_client::Client;

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum FeatureName {
    Views,
    Branches,
    Migrations,
}

pub(super) async fn run(options: &Options, name: FeatureName, port: u16) -> anyhow::Result<()> {
    let feature = match name {
        FeatureName::Views => Feature::Views,
        FeatureName::Branches => Feature::Branches,
        FeatureName::Migrations => Feature::Migrations,
    };
    let end = Instant::now() + Duration::from_secs_f64(options.minutes * 60.0);
    let (mut seed, mut found, mut report) = (options.seed, 0, FeatureReport::default());
    let mut clients = [Client::without_database(port).await?, Client::without_database(port).await?];
    while Instant::now() < end && found < options.differences {
        if let Err(failure) = feature.run(seed, &mut clients, &mut report).await {
            found += 1;
            println!("seed {seed}:\n{failure}\n");
        }
        seed += 1;
    }
    println!("{} scripts, {found} differences: {report}", seed - options.seed);
    ensure!(found == 0, "results differ");
    ensure!(report.is_conclusive(feature), "too few statements used the feature");
    Ok(())
}
