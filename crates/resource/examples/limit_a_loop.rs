//! Runs a loop at ten iterations per second.

use tidewater_resource::TokenBucket;
use tokio::time::Instant;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let (bucket, started) = (TokenBucket::default(), Instant::now());
    bucket.set_rate(Some(10.0));
    for iteration in 0..10 {
        println!("iteration {iteration} after {:.1?}", started.elapsed());
        if let Some(debt) = bucket.charge(1.0) {
            debt.wait().await;
        }
    }
}
