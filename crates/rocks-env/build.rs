//! Compiles `src/env.cc` against the headers that `librocksdb-sys` uses.

use std::env;
use std::path::PathBuf;

fn main() {
    println!("cargo::rerun-if-changed=src/env.cc");
    println!("cargo::rerun-if-env-changed=ROCKSDB_INCLUDE_DIR");
    let package =
        env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").expect("librocksdb-sys exports its directory");
    let headers = env::var_os("ROCKSDB_INCLUDE_DIR").unwrap_or_else(|| "rocksdb/include".into());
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
