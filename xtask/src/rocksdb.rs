//! `cargo xtask rocksdb`: the sources that `librocksdb-sys` carries, compiled as a few large translation units.
//!
//! Its own build script compiles 343 files one by one and spends most of its time on the same headers. RocksDB supports
//! unity builds, and the script takes a finished library from `ROCKSDB_LIB_DIR`.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, ensure};

use crate::command;

/// What the build script defines on Linux, with the features that the workspace asks for.
/// The last two leave out per-thread counters that we never read.
const DEFINES: &str = "NDEBUG LZ4 ZSTD HAVE_ALIGNED_NEW HAVE_UINT128_EXTENSION OS_LINUX ROCKSDB_PLATFORM_POSIX \
    ROCKSDB_LIB_IO_POSIX ROCKSDB_SCHED_GETCPU_PRESENT ROCKSDB_AUXV_GETAUXVAL_PRESENT ROCKSDB_FALLOCATE_PRESENT \
    ROCKSDB_RANGESYNC_PRESENT NPERF_CONTEXT NIOSTATS_CONTEXT";
/// Sources that no read, write or compaction of ours runs: they are not optimised.
const COLD: &str = "utilities/ tools/ test_util/ trace_replay/ options/ db/blob/ table/plain/ table/cuckoo/ db/repair \
    db/experimental db/db_impl/db_impl_open db/db_impl/db_impl_secondary db/db_impl/db_impl_follower \
    db/db_impl/db_impl_readonly db/compaction/compaction_service_job env/mock_env env/env_encryption \
    env/file_system_tracer table/sst_file_dumper";
/// Bytes of source in a unit, which then takes the compiler about 2 GB.
const UNIT_BYTES: u64 = 1_400_000;
/// Compilers at once, for the sake of memory.
const COMPILERS_MAX: usize = 4;

/// Files that one run of the compiler takes.
#[derive(Hash)]
struct Unit {
    optimisation: &'static str,
    files: Vec<PathBuf>,
}

/// The variables that have a build link the library, unless the user has named another. If it cannot be made, the build
/// script compiles RocksDB its own way.
pub fn environment() -> Vec<(&'static str, std::ffi::OsString)> {
    if std::env::var_os("ROCKSDB_LIB_DIR").is_some() {
        return Vec::new();
    }
    let built = build()
        .inspect_err(|error| eprintln!("RocksDB is compiled file by file, which takes longer: {error:#}"));
    built
        .map(|folder| vec![("ROCKSDB_LIB_DIR", folder.into()), ("ROCKSDB_STATIC", "1".into())])
        .unwrap_or_default()
}

/// Builds `librocksdb.a` for this machine unless it is there, and gives its folder.
pub fn build() -> anyhow::Result<PathBuf> {
    ensure!(cfg!(target_os = "linux"), "the unity build is for Linux");
    let [package, lz4, zstd] = package_folders(["librocksdb-sys", "lz4-sys", "zstd-sys"])?;
    let includes = [
        package.join("rocksdb"),
        package.join("rocksdb/include"),
        lz4.join("liblz4/lib"),
        zstd.join("zstd/lib"),
    ];
    let (units, flags) = (units(&package)?, flags(&includes));
    let mut inputs = DefaultHasher::new();
    (&units, &flags).hash(&mut inputs);
    let folder =
        std::path::absolute(command::target_dir().join(format!("rocksdb/{:016x}", inputs.finish())))?;
    if folder.join("librocksdb.a").exists() {
        return Ok(folder);
    }
    let work = folder.join(format!("work-{}", std::process::id()));
    fs::create_dir_all(&work)?;
    compile(&units, &flags, &work)?;
    // Of the copies of an inline function a linker keeps the first: one object fixes that to an optimised copy.
    let objects = (0..units.len()).map(|number| format!("{number}.o"));
    command::output(Command::new("ld").current_dir(&work).args(["-r", "-o", "rocksdb.o"]).args(objects))?;
    command::output(Command::new("ar").current_dir(&work).args(["crs", "librocksdb.a", "rocksdb.o"]))?;
    fs::rename(work.join("librocksdb.a"), folder.join("librocksdb.a"))?;
    fs::remove_dir_all(work)?;
    Ok(folder)
}

fn package_folders<const N: usize>(names: [&str; N]) -> anyhow::Result<[PathBuf; N]> {
    let version = command::output(command::cargo().arg("-vV"))?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: ")).context("cargo names no host")?;
    let metadata = command::output(command::cargo().args([
        "metadata",
        "--format-version=1",
        "--filter-platform",
        host,
    ]))?;
    let metadata: serde_json::Value = serde_json::from_str(&metadata)?;
    let mut folders = names.map(|_| PathBuf::new());
    for (name, folder) in names.into_iter().zip(&mut folders) {
        let package =
            metadata["packages"].as_array().into_iter().flatten().find(|package| package["name"] == name);
        let found = package.and_then(|package| Path::new(package["manifest_path"].as_str()?).parent());
        *folder = found.with_context(|| format!("{name} is no dependency"))?.to_owned();
    }
    Ok(folders)
}

/// The optimised units come first.
fn units(package: &Path) -> anyhow::Result<Vec<Unit>> {
    let list = fs::read_to_string(package.join("rocksdb_lib_sources.txt"))?;
    let (cold, hot): (Vec<_>, Vec<_>) = list
        .split_whitespace()
        .filter(|name| *name != "util/build_version.cc")
        .chain(["../build_version.cc"])
        .partition(|name| COLD.split_whitespace().any(|prefix| name.starts_with(prefix)));
    let mut units = Vec::new();
    for (optimisation, names) in [("-O2", hot), ("-O0", cold)] {
        let (mut files, mut bytes) = (Vec::new(), 0);
        for name in names {
            if bytes >= UNIT_BYTES {
                units.push(Unit { optimisation, files: std::mem::take(&mut files) });
                bytes = 0;
            }
            let file = package.join("rocksdb").join(name);
            bytes += fs::metadata(&file)?.len();
            files.push(file);
        }
        units.push(Unit { optimisation, files });
    }
    Ok(units)
}

fn flags(includes: &[PathBuf]) -> Vec<String> {
    let mut flags = vec!["-std=c++20", "-w", "-fPIE", "-include", "cstdint"];
    // RocksDB chooses its checksum code when it is compiled.
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq") {
        flags.extend(["-msse4.2", "-mpclmul"]);
    }
    flags.push("-c");
    let defines = DEFINES.split_whitespace().map(|name| format!("-D{name}"));
    let includes = includes.iter().map(|folder| format!("-I{}", folder.display()));
    flags.into_iter().map(str::to_owned).chain(defines).chain(includes).collect()
}

fn compile(units: &[Unit], flags: &[String], folder: &Path) -> anyhow::Result<()> {
    let next = AtomicUsize::new(0);
    let compiler = || loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        let Some(unit) = units.get(number) else { return anyhow::Ok(()) };
        eprintln!("   Compiling RocksDB, part {} of {}", number + 1, units.len());
        let source = folder.join(format!("{number}.cc"));
        let lines: Vec<_> =
            unit.files.iter().map(|file| format!("#include \"{}\"\n", file.display())).collect();
        fs::write(&source, lines.concat())?;
        command::output(
            Command::new("g++").current_dir(folder).args(flags).arg(unit.optimisation).arg(source),
        )?;
    };
    let count = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(COMPILERS_MAX));
    std::thread::scope(|scope| {
        let compilers: Vec<_> = (0..count).map(|_| scope.spawn(compiler)).collect();
        compilers.into_iter().try_for_each(|thread| thread.join().expect("it only starts programs"))
    })
}
