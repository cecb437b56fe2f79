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

use crate::{command, system};

/// What the build script defines on Linux, with the features that the workspace asks for.
/// The last two leave out per-thread counters that we never read.
const DEFINES: &str = "NDEBUG LZ4 ZSTD HAVE_ALIGNED_NEW HAVE_UINT128_EXTENSION OS_LINUX ROCKSDB_PLATFORM_POSIX \
    ROCKSDB_LIB_IO_POSIX ROCKSDB_SCHED_GETCPU_PRESENT ROCKSDB_AUXV_GETAUXVAL_PRESENT ROCKSDB_FALLOCATE_PRESENT \
    ROCKSDB_RANGESYNC_PRESENT NPERF_CONTEXT NIOSTATS_CONTEXT";
/// Sources of a step of a scan, which goes through six iterators. With GCC's own limits their small functions are not
/// inlined, and a step takes twice as long.
const PER_STEP: &str = "db/arena_wrapped_db_iter.cc db/db_iter.cc db/dbformat.cc db/memtable.cc \
    db/wide/read_path_blob_resolver.cc memtable/skiplistrep.cc table/block_based/block.cc \
    table/block_based/block_based_table_iterator.cc table/merging_iterator.cc util/comparator.cc";
const INLINING: &str = "-O3 --param inline-unit-growth=200 --param large-function-growth=400 \
    --param max-inline-insns-single=400 --param max-inline-insns-auto=60";
/// Other sources that run once for every key or block. They are fully optimised.
const PER_KEY: &str = "cache/lru_cache.cc db/compaction/compaction.cc db/compaction/compaction_iterator.cc \
    db/compaction/compaction_outputs.cc db/compaction/subcompaction_state.cc db/output_validator.cc \
    db/table_properties_collector.cc db/version_edit.cc db/version_set.cc db/write_batch.cc memory/arena.cc \
    memory/concurrent_arena.cc table/block_based/block_based_table_builder.cc \
    table/block_based/block_based_table_reader.cc table/block_based/block_builder.cc table/block_based/filter_ \
    table/block_based/flush_block_policy.cc table/block_based/full_filter_block.cc \
    table/compaction_merging_iterator.cc table/get_context.cc table/meta_blocks.cc util/cleanable.cc util/coding.cc \
    util/crc32c util/hash.cc util/random.cc util/slice.cc util/status.cc util/thread_local.cc util/xxhash.cc";
/// Sources that run once for every request, or do little for a key. They get the optimisations that take little time.
/// All others open, configure and schedule, or serve features that we do not use: only packages optimise them.
const PER_REQUEST: &str = "cache/cache_key.cc cache/clock_cache.cc db/builder.cc db/c.cc db/column_family.cc \
    db/compaction/compaction_job.cc db/db_impl/db_impl.cc db/db_impl/db_impl_write.cc db/file_indexer.cc \
    db/log_writer.cc db/memtable_list.cc db/range_ db/table_cache.cc db/write_thread.cc \
    file/random_access_file_reader.cc file/writable_file_writer.cc monitoring/instrumented_mutex.cc port/port_posix.cc \
    table/block_based/binary_search_index_reader.cc table/block_based/block_prefetcher.cc table/block_based/index_ \
    table/block_based/partitioned_ table/block_fetcher.cc table/format.cc table/sst_file_writer.cc \
    utilities/table_properties_collectors/compact_on_deletion_collector.cc";
/// Sources of features that we do not use. They are not compiled; the linker discards the functions of the C API that
/// refer to them, and reports an undefined symbol if one of those is called.
const UNUSED: &str = "db/experimental.cc table/sst_file_dumper.cc test_util/transaction_ tools/ utilities/agg_merge/ \
    utilities/backup/ utilities/blob_db/ utilities/cache_dump_ utilities/debug.cc utilities/env_mirror.cc \
    utilities/fault_injection_ utilities/option_change_migration/ utilities/persistent_cache/ \
    utilities/secondary_index/ utilities/simulator_cache/ utilities/sorted_run_builder/ utilities/transactions/lock/ \
    utilities/transactions/optimistic_ utilities/transactions/pessimistic_ utilities/transactions/transaction_ \
    utilities/transactions/write_";
/// With a profile, all of the sources above are one unit: a virtual call is inlined only where its target is seen.
/// Beside the steps of scans, GCC would take those of a commit for cold.
const GUIDED: &str = "-O2 --param inline-unit-growth=100 --param hot-bb-count-fraction=1000000";
/// Bytes of source in a unit, which then takes the compiler about 2 GB.
const UNIT_BYTES: u64 = 2_000_000;
/// Compilers at once, for the sake of memory.
const COMPILERS_MAX: usize = 4;

/// What the library is compiled for.
#[derive(Clone, Copy)]
pub enum Purpose<'a> {
    /// The default build of the server.
    Server,
    /// The packaged server, for which the size of rarely used code matters more than the time to compile it.
    Package,
    /// Unoptimized tests, which spend too little time in RocksDB to repay its full optimization.
    Tests,
    /// A profile-guided build.
    Guided(Profile<'a>),
}

impl<'a> Purpose<'a> {
    fn profile(self) -> Option<Profile<'a>> {
        if let Self::Guided(profile) = self { Some(profile) } else { None }
    }
}

/// A step of a profile-guided build, with the folder of the counts.
#[derive(Clone, Copy)]
pub enum Profile<'a> {
    /// A program with this library adds its counts when it ends.
    Generate(&'a Path),
    /// The library is optimised by the counts.
    Use(&'a Path),
}

impl Profile<'_> {
    /// Without the prefix, the counts would be named after the folder in which the compiler works.
    fn flags(self, work: &Path) -> Vec<String> {
        let prefix = format!("-fprofile-prefix-path={}", work.display());
        match self {
            Self::Generate(counts) => vec![prefix, format!("-fprofile-generate={}", counts.display())],
            Self::Use(counts) => vec![
                prefix,
                format!("-fprofile-use={}", counts.display()),
                // Threads lose some of each other's counts.
                "-fprofile-correction".into(),
                "-fprofile-partial-training".into(),
                "--param=max-inline-insns-auto=120".into(),
                "--param=max-inline-insns-single=400".into(),
                // Knowing the usual length of a key, GCC copies it with `rep movs`, which is slow to start.
                #[cfg(target_arch = "x86_64")]
                "-mstringop-strategy=libcall".into(),
            ],
        }
    }
}

/// Files that one run of the compiler takes.
#[derive(Hash)]
struct Unit {
    optimisation: &'static str,
    files: Vec<PathBuf>,
}

/// The variables that have a build link the library, unless the user has named another. If it cannot be made, the build
/// script compiles RocksDB its own way.
pub fn environment(purpose: Purpose<'_>) -> Vec<(&'static str, std::ffi::OsString)> {
    if std::env::var_os("ROCKSDB_LIB_DIR").is_some() {
        return Vec::new();
    }
    let built = build(purpose)
        .inspect_err(|error| eprintln!("RocksDB is compiled file by file, which takes longer: {error:#}"));
    built
        .map(|folder| vec![("ROCKSDB_LIB_DIR", folder.into()), ("ROCKSDB_STATIC", "1".into())])
        .unwrap_or_default()
}

/// Builds `librocksdb.a` for this machine unless it is there, and gives its folder.
pub fn build(purpose: Purpose<'_>) -> anyhow::Result<PathBuf> {
    let profile = purpose.profile();
    ensure!(cfg!(target_os = "linux"), "the unity build is for Linux");
    let [package, lz4, zstd] = package_folders(["librocksdb-sys", "lz4-sys", "zstd-sys"])?;
    let includes = [
        package.join("rocksdb"),
        package.join("rocksdb/include"),
        lz4.join("liblz4/lib"),
        zstd.join("zstd/lib"),
    ];
    let (units, flags) = (units(&package, purpose)?, flags(&includes));
    let mut inputs = DefaultHasher::new();
    (&units, &flags).hash(&mut inputs);
    profile.iter().for_each(|profile| profile.flags(Path::new("")).hash(&mut inputs));
    if let Some(Profile::Use(counts)) = profile {
        fs::read(counts.join("0.gcda")).context("there are no counts of RocksDB")?.hash(&mut inputs);
    }
    let folder =
        std::path::absolute(command::target_dir().join(format!("rocksdb/{:016x}", inputs.finish())))?;
    if folder.join("librocksdb.a").exists() {
        return Ok(folder);
    }
    let work = folder.join(format!("work-{}", std::process::id()));
    fs::create_dir_all(&work)?;
    compile(&units, &flags, purpose, &work.canonicalize()?)?;
    // Of the copies of an inline function a linker keeps the first: one object fixes that to an optimised copy.
    let mut objects: Vec<_> = (0..units.len()).map(|number| format!("{number}.o")).collect();
    if let Some(Profile::Generate(_)) = profile {
        objects
            .push(command::output(Command::new("g++").arg("-print-file-name=libgcov.a"))?.trim().to_owned());
    }
    command::output(linker().current_dir(&work).args(["-r", "-o", "rocksdb.o"]).args(objects))?;
    command::output(Command::new("ar").current_dir(&work).args(["crs", "librocksdb.a", "rocksdb.o"]))?;
    fs::rename(work.join("librocksdb.a"), folder.join("librocksdb.a"))?;
    fs::remove_dir_all(work)?;
    Ok(folder)
}

/// Prefers the LLD of the Rust toolchain: GNU ld needs minutes to merge this many groups of sections.
fn linker() -> Command {
    let libraries = command::output(Command::new("rustc").args(["--print", "target-libdir"]));
    let lld = libraries.map(|folder| Path::new(folder.trim()).with_file_name("bin").join("gcc-ld/ld.lld"));
    Command::new(lld.ok().filter(|lld| lld.exists()).unwrap_or_else(|| "ld".into()))
}

fn package_folders<const N: usize>(names: [&str; N]) -> anyhow::Result<[PathBuf; N]> {
    let metadata = command::output(command::cargo().args([
        "metadata",
        "--format-version=1",
        "--filter-platform",
        &command::host()?,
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
fn units(package: &Path, purpose: Purpose<'_>) -> anyhow::Result<Vec<Unit>> {
    let list = fs::read_to_string(package.join("rocksdb_lib_sources.txt"))?;
    let names =
        list.split_whitespace().filter(|name| *name != "util/build_version.cc" && !is_in(UNUSED, name));
    let names: Vec<_> = names.chain(["../build_version.cc"]).collect();
    let mut units = Vec::new();
    for optimisation in [GUIDED, INLINING, "-O2", "-O1", "-Os", "-O0"] {
        let (mut files, mut bytes) = (Vec::new(), 0);
        for name in names.iter().filter(|name| optimisation_of(name, purpose) == optimisation) {
            if bytes >= UNIT_BYTES && optimisation != GUIDED {
                units.push(Unit { optimisation, files: std::mem::take(&mut files) });
                bytes = 0;
            }
            let file = package.join("rocksdb").join(name);
            bytes += fs::metadata(&file)?.len();
            files.push(file);
        }
        units.push(Unit { optimisation, files });
    }
    units.retain(|unit| !unit.files.is_empty());
    Ok(units)
}

fn optimisation_of(source: &str, purpose: Purpose<'_>) -> &'static str {
    let (levels, other) = match purpose {
        Purpose::Server => ([INLINING, "-O2", "-O1"], "-O0"),
        Purpose::Package => ([INLINING, "-O2", "-O1"], "-Os"),
        Purpose::Tests => (["-O1", "-O1", "-O0"], "-O0"),
        Purpose::Guided(_) => ([GUIDED; 3], "-O0"),
    };
    let mut tiers = [PER_STEP, PER_KEY, PER_REQUEST].into_iter().zip(levels);
    tiers.find(|(sources, _)| is_in(sources, source)).map_or(other, |(_, level)| level)
}

fn is_in(prefixes: &str, source: &str) -> bool {
    prefixes.split_whitespace().any(|prefix| source.starts_with(prefix))
}

fn flags(includes: &[PathBuf]) -> Vec<String> {
    let mut flags = vec![
        "-std=c++20",
        "-w",
        "-fPIC",
        "-fno-semantic-interposition",
        "-ffunction-sections",
        "-fdata-sections",
        "-include",
        "cstdint",
    ];
    // RocksDB chooses its checksum code when it is compiled.
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq") {
        flags.extend(["-msse4.2", "-mpclmul"]);
    }
    // On AArch64, it also checks at run time that the processor has these instructions.
    if cfg!(target_arch = "aarch64") {
        flags.push("-march=armv8-a+crc+crypto");
    }
    flags.push("-c");
    let defines = DEFINES.split_whitespace().map(|name| format!("-D{name}"));
    let includes = includes.iter().map(|folder| format!("-I{}", folder.display()));
    flags.into_iter().map(str::to_owned).chain(defines).chain(includes).collect()
}

fn compile(units: &[Unit], flags: &[String], purpose: Purpose<'_>, folder: &Path) -> anyhow::Result<()> {
    let has_clang = matches!(purpose, Purpose::Server | Purpose::Tests) && system::try_clang();
    let next = AtomicUsize::new(0);
    let compiler = || loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        let Some(unit) = units.get(number) else { return anyhow::Ok(()) };
        eprintln!("   Compiling RocksDB, part {} of {}", number + 1, units.len());
        let source = format!("{number}.cc");
        let lines: Vec<_> =
            unit.files.iter().map(|file| format!("#include \"{}\"\n", file.display())).collect();
        fs::write(folder.join(&source), lines.concat())?;
        let profile = purpose.profile().filter(|_| unit.optimisation == GUIDED);
        let run = |program: &str| {
            let mut compiler = Command::new(program);
            compiler.current_dir(folder).args(flags).args(unit.optimisation.split_whitespace());
            compiler.args(profile.iter().flat_map(|profile| profile.flags(folder))).arg(&source);
            // Huge pages spare the compiler most of its page faults.
            command::output(compiler.env("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1"))
        };
        // Clang compiles unoptimized code in half the time, but can be too old for the machine's C++ library.
        if !(has_clang && unit.optimisation == "-O0" && run("clang++").is_ok()) {
            run("g++")?;
        }
    };
    let count = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(COMPILERS_MAX));
    std::thread::scope(|scope| {
        let compilers: Vec<_> = (0..count).map(|_| scope.spawn(compiler)).collect();
        compilers.into_iter().try_for_each(|thread| thread.join().expect("it only starts programs"))
    })
}
