//! Prints the metrics of one layer: `cargo run --example list_metrics -- raft`.

fn main() {
    let layer = std::env::args().nth(1).unwrap_or_else(|| "server".to_owned());
    for metric in tidewater_telemetry::METRICS.iter().filter(|metric| metric.layer() == layer) {
        println!("{} ({}): {}", metric.name, metric.kind.name(), metric.help);
    }
}
