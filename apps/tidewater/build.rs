//! Linker options for an optimized program. Unlike `.cargo/config.toml`, they also reach a build from a registry.

use std::env;
use std::error::Error;
use std::path::PathBuf;
use std::process::Command;

/// Each crate has its own copies of generic code, and a statement would load all of them into the processor's caches.
const MERGE_FUNCTIONS: &str = "-Wl,--icf=all";
/// The kernel can map code with huge pages only if it is aligned to them.
const ALIGN_TO_HUGE_PAGES: &str = "-Wl,-z,max-page-size=0x200000";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var("PROFILE")? != "release" {
        return Ok(());
    }
    if env::var("TARGET")? == "x86_64-unknown-linux-gnu" {
        println!("cargo::rustc-link-arg-bins={ALIGN_TO_HUGE_PAGES}");
    }
    if is_supported()? {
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
