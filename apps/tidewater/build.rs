//! Lets the linker merge identical functions in an optimized program.
//!
//! Each crate has its own copies of generic code, and a statement would load all of them into the processor's caches.

use std::env;
use std::error::Error;
use std::path::PathBuf;
use std::process::Command;

const MERGE_FUNCTIONS: &str = "-Wl,--icf=all";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var("PROFILE")? == "release" && is_supported()? {
        println!("cargo::rustc-link-arg-bins={MERGE_FUNCTIONS}");
    }
    Ok(())
}

/// LLD has the option, but GNU ld does not.
fn is_supported() -> Result<bool, Box<dyn Error>> {
    let directory = PathBuf::from(env::var("OUT_DIR")?);
    std::fs::write(directory.join("probe.rs"), "fn main() {}")?;
    let mut rustc = Command::new(env::var("RUSTC")?);
    rustc.current_dir(directory).args(["probe.rs", "--target", &env::var("TARGET")?]);
    rustc.args(env::var("CARGO_ENCODED_RUSTFLAGS")?.split_terminator('\x1f'));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    Ok(rustc.arg(format!("-Clink-arg={MERGE_FUNCTIONS}")).output()?.status.success())
}
