//! What transactions cost in a cluster of nodes without faults, and how that grows with the cluster.
//!
//! The nodes have production settings, and fixed latencies on the paused clock. Computation takes no simulated time,
//! so elapsed time counts the round trips and syncs that follow each other.

mod accounts;
mod cluster;
mod counts;
mod growth;
mod links;
mod log;
#[cfg(test)]
mod tests;
mod transactions;

use std::fmt;
use std::time::Duration;

pub use counts::transaction_costs;
pub use growth::Growth;

/// A measurement that takes longer in simulated time is stuck.
const SIMULATED_MAX: Duration = Duration::from_secs(3_600);
const SEED: u64 = 1;

/// Why a measurement did not complete.
#[derive(Debug, Clone)]
pub struct MeasureError(String);

impl MeasureError {
    fn of(error: impl fmt::Display) -> Self {
        Self(error.to_string())
    }
}

impl fmt::Display for MeasureError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for MeasureError {}

/// Runs a measurement on a runtime of its own.
fn run<T>(measurement: impl Future<Output = Result<T, MeasureError>>) -> Result<T, MeasureError> {
    let mut builder = crate::runtime_builder(SEED);
    accounts::instrument(&mut builder)?;
    let runtime = builder.build().map_err(MeasureError::of)?;
    let result = runtime.block_on(async { tokio::time::timeout(SIMULATED_MAX, Box::pin(measurement)).await });
    result.map_err(|_| MeasureError::of("the measurement does not finish"))?
}

/// Lets other tasks run even if the latency is zero, as a message or a sync does.
async fn delay(latency: Duration) {
    match latency.is_zero() {
        true => tokio::task::yield_now().await,
        false => tokio::time::sleep(latency).await,
    }
}
