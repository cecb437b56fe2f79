//! Prints the CPU time of a computation on another task.

use tidewater_meter::{Meter, inherit};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), tokio::task::JoinError> {
    let meter = Meter::default();
    let worker = async { (0..1_000_000_u64).map(std::hint::black_box).sum::<u64>() };
    let sum = meter.run(async { tokio::spawn(inherit(worker)).await }).await?;
    println!("computed {sum} in {} ns of CPU time", meter.usage().sql_cpu_ns);
    Ok(())
}
