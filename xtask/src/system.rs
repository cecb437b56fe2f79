//! The Debian packages a build needs, and installing them where we may.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use anyhow::bail;

use crate::command;

/// A system package and how to see whether it is there.
struct Package {
    name: &'static str,
    present: fn() -> bool,
}

/// What RocksDB's build needs: a C++ compiler, and libclang (with its headers) for the bindings.
const BUILD: &[Package] = &[
    Package { name: "build-essential", present: || command::exists("g++") && command::exists("make") },
    Package { name: "libclang-dev", present: has_libclang },
];

/// What the whole-system benchmarks need besides.
const BENCH: &[Package] = &[
    Package { name: "mariadb-server", present: has_mariadb },
    Package { name: "mariadb-client", present: || command::exists("mariadb") },
    Package { name: "sysbench", present: || command::exists("sysbench") },
];

/// Makes sure that everything the build needs is installed.
pub fn ensure_build_packages() -> anyhow::Result<()> {
    ensure(BUILD)
}

/// Installs Clang if this user may, and returns whether it is there.
pub fn try_clang() -> bool {
    ensure(&[Package { name: "clang", present: || command::exists("clang++") }]).is_ok()
}

/// Makes sure that the peers of the benchmarks are installed.
pub fn ensure_bench_packages() -> anyhow::Result<()> {
    ensure(BENCH)
}

/// Makes sure that MariaDB's server can be run. Unlike `mariadb-server`, these packages start no service.
pub fn ensure_mariadb() -> anyhow::Result<()> {
    ensure(&[
        Package { name: "mariadb-server-core", present: has_mariadb },
        Package { name: "mariadb-client-core", present: || command::exists("mariadb") },
    ])
}

/// Makes sure that HAProxy and `ip` are installed.
pub fn ensure_network_packages() -> anyhow::Result<()> {
    ensure(&[
        Package { name: "haproxy", present: || Path::new("/usr/sbin/haproxy").exists() },
        Package { name: "iproute2", present: || command::exists("ip") },
    ])
}

/// Makes sure that Galera and the network tools of `bench cluster` are installed.
pub fn ensure_cluster_bench_packages() -> anyhow::Result<()> {
    ensure(BENCH)?;
    ensure(&[
        Package { name: "galera-4", present: || Path::new("/usr/lib/galera/libgalera_smm.so").exists() },
        // The server can be installed without the scripts by which Galera's members join.
        Package { name: "mariadb-server", present: || command::exists("wsrep_sst_rsync") },
        Package { name: "iproute2", present: || command::exists("ip") },
        Package { name: "vde-wirefilter", present: || command::exists("wirefilter") },
    ])
}

/// Makes sure that PostgreSQL's programs are installed.
pub fn ensure_postgresql() -> anyhow::Result<()> {
    ensure(&[Package { name: "postgresql", present: || Path::new("/usr/lib/postgresql").exists() }])
}

/// Makes sure that Python can create virtual environments.
pub fn ensure_python() -> anyhow::Result<()> {
    let present = || command::output(Command::new("python3").args(["-c", "import ensurepip"])).is_ok();
    ensure(&[Package { name: "python3-venv", present }])
}

/// Makes sure that Node.js and npm are installed.
pub fn ensure_node() -> anyhow::Result<()> {
    ensure(&[
        Package { name: "nodejs", present: || command::exists("node") },
        Package { name: "npm", present: || command::exists("npm") },
    ])
}

/// Makes sure that Chromium and a font are installed.
pub fn ensure_browser_packages() -> anyhow::Result<()> {
    ensure(&[
        Package { name: "chromium", present: || command::exists("chromium") },
        Package { name: "fonts-dejavu-core", present: || folder_has("/usr/share/fonts/truetype", "dejavu") },
    ])
}

/// Makes sure that Percona Toolkit, mytop, mycli and Go are installed.
pub fn ensure_monitoring_tools() -> anyhow::Result<()> {
    ensure(&[
        Package { name: "percona-toolkit", present: || command::exists("pt-query-digest") },
        Package { name: "mariadb-client", present: || command::exists("mytop") },
        Package { name: "mycli", present: || command::exists("mycli") },
        Package { name: "golang-go", present: || command::exists("go") },
    ])
}

/// Returns a program from the path, or else from a Debian package unpacked into the target directory. Installing the
/// package would start its service.
pub fn unpacked(package: &str, program: &str) -> anyhow::Result<PathBuf> {
    if command::exists(program) {
        return Ok(program.into());
    }
    let folder = std::path::absolute(command::target_dir().join("debian").join(package))?;
    if !folder.exists() {
        let partial = folder.with_extension("partial");
        std::fs::create_dir_all(&partial)?;
        let download =
            || command::run(Command::new("apt-get").args(["download", "-qq", package]).current_dir(&partial));
        if let Err(error) = download() {
            command::run(privileged(privileged_prefix().ok_or(error)?).args(["apt-get", "update", "-qq"]))?;
            download()?;
        }
        for archive in partial.read_dir()?.flatten().map(|entry| entry.path()).filter(|path| path.is_file()) {
            command::run(Command::new("dpkg-deb").arg("--extract").arg(archive).arg(&partial))?;
        }
        std::fs::rename(partial, &folder)?;
    }
    let path = folder.join("usr/bin").join(program);
    anyhow::ensure!(path.exists(), "the package {package} does not contain {program}");
    Ok(path)
}

/// Returns the path of MySQL's server: `$MYSQLD`, or version 8.4 from conda-forge, since Debian does not package it.
pub fn ensure_mysql() -> anyhow::Result<PathBuf> {
    if let Some(program) = std::env::var_os("MYSQLD") {
        return Ok(program.into());
    }
    ensure_mysql_package("mysql-server=8.4", "mysqld")
}

/// Returns the path of one of MySQL's client programs, which is beside the server.
pub fn ensure_mysql_client(name: &str) -> anyhow::Result<PathBuf> {
    let program = ensure_mysql()?.with_file_name(name);
    if program.exists() { Ok(program) } else { ensure_mysql_package("mysql-client=8.4", name) }
}

fn ensure_mysql_package(package: &str, name: &str) -> anyhow::Result<PathBuf> {
    let prefix = std::path::absolute(command::target_dir().join("mysql-8.4"))?;
    let program = prefix.join("bin").join(name);
    if !program.exists() {
        let Some(installer) = ["micromamba", "mamba", "conda"].into_iter().find(|name| command::exists(name))
        else {
            bail!("MySQL 8.4 is required: install micromamba, or set MYSQLD to the path of mysqld");
        };
        let action = if prefix.join("conda-meta").exists() { "install" } else { "create" };
        let arguments = [action, "-y", "--override-channels", "-c", "conda-forge", package, "-p"];
        command::run(Command::new(installer).args(arguments).arg(&prefix))?;
    }
    Ok(program)
}

fn ensure(packages: &[Package]) -> anyhow::Result<()> {
    // Steps of CI run concurrently, and APT fails instead of waiting for its lock.
    static INSTALLING: Mutex<()> = Mutex::new(());
    let _installing = INSTALLING.lock().expect("no holder panics");
    let missing: Vec<&str> =
        packages.iter().filter(|package| !(package.present)()).map(|package| package.name).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let by_hand = format!("sudo apt-get update && sudo apt-get install -y {}", missing.join(" "));
    if !command::exists("apt-get") {
        bail!("missing system packages (Debian names): {}; install them and try again", missing.join(", "));
    }
    let Some(prefix) = privileged_prefix() else {
        bail!(
            "missing system packages: {}\nThis user may not install them. Run:\n    {by_hand}",
            missing.join(", ")
        );
    };
    eprintln!("installing missing system packages: {}", missing.join(", "));
    command::run(privileged(prefix).args(["apt-get", "update", "-qq"]))?;
    command::run(
        privileged(prefix)
            .args(["apt-get", "install", "-y", "-qq", "--no-install-recommends"])
            .args(&missing),
    )
}

/// `env` when we are root, `sudo` when it works without a password, else nothing.
fn privileged_prefix() -> Option<&'static str> {
    let id = Command::new("id").arg("-u").output().ok()?;
    if id.stdout.trim_ascii() == b"0" {
        return Some("env");
    }
    let sudo = Command::new("sudo").args(["-n", "true"]).output().ok()?;
    sudo.status.success().then_some("sudo")
}

fn privileged(prefix: &str) -> Command {
    let mut command = Command::new(prefix);
    if prefix == "sudo" {
        command.args(["-n", "env"]);
    }
    command.arg("DEBIAN_FRONTEND=noninteractive");
    command
}

fn has_mariadb() -> bool {
    command::exists("mariadbd") || Path::new("/usr/sbin/mariadbd").exists()
}

/// libclang's library and its resource headers lie in versioned folders; any version does.
fn has_libclang() -> bool {
    if std::env::var_os("LIBCLANG_PATH").is_some() {
        return true;
    }
    let library = ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64"]
        .iter()
        .any(|folder| folder_has(folder, "libclang-") || folder_has(folder, "libclang.so"));
    let llvm = std::fs::read_dir("/usr/lib").is_ok_and(|entries| {
        entries.flatten().any(|entry| {
            entry.file_name().to_string_lossy().starts_with("llvm-")
                && entry.path().join("lib/clang").is_dir()
        })
    });
    library && (llvm || Path::new("/usr/lib/clang").is_dir())
}

fn folder_has(folder: &str, prefix: &str) -> bool {
    std::fs::read_dir(folder).is_ok_and(|entries| {
        entries.flatten().any(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
    })
}
