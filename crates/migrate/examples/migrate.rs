//! The migration tool as a program of its own, without the server.

use clap::Parser;

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    options: tidewater_migrate::Options,
}

fn main() -> Result<(), String> {
    tidewater_migrate::run(&Arguments::parse().options).map_err(|error| error.to_string())
}
