//! Compiles `src/env.cc` against the headers that `librocksdb-sys` uses.

use std::env;
use std::path::PathBuf;

fn main() {
    println!("cargo::rerun-if-changed=src/cached_tables.h");
    println!("cargo::rerun-if-changed=src/env.cc");
    println!("cargo::rerun-if-changed=src/log_guard.h");
    println!("cargo::rerun-if-changed=src/yielding_reads.h");
    println!("cargo::rerun-if-env-changed=ROCKSDB_INCLUDE_DIR");
    let package =
        env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").expect("librocksdb-sys exports its directory");
    let headers = env::var_os("ROCKSDB_INCLUDE_DIR").unwrap_or_else(|| "rocksdb/include".into());
    require_full_sync();
    // The standard, NDEBUG and RTTI match both the build of `librocksdb-sys` and that of `cargo xtask rocksdb`.
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        .define("NDEBUG", None)
        .flag("-Wno-unused-parameter")
        // The linker may choose this file's copies of inline functions for all of RocksDB.
        .opt_level(2)
        .include(PathBuf::from(package).join(headers))
        .file("src/env.cc")
        .compile("tidewater_rocks_env");
}

/// On Apple's systems `fsync` leaves data in the drive's cache, so a power failure would lose committed transactions.
/// RocksDB uses `F_FULLFSYNC` only with a definition that its own build files add, but `librocksdb-sys` does not.
fn require_full_sync() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    let is_apple = env::var("CARGO_CFG_TARGET_VENDOR").is_ok_and(|vendor| vendor == "apple");
    if is_apple && env::var_os("ROCKSDB_LIB_DIR").is_none() {
        let compiler = cc::Build::new().cpp(true).get_compiler();
        if !compiler.args().iter().any(|flag| flag.to_string_lossy().starts_with("-DHAVE_FULLFSYNC")) {
            println!(
                "cargo::error=commits would not survive a power failure: add -DHAVE_FULLFSYNC to CXXFLAGS"
            );
        }
    }
}
