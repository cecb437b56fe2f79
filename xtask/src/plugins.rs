//! `cargo xtask plugins`: builds the example plugins from source.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use crate::command;

const TARGET: &str = "wasm32-unknown-unknown";
const CONDA_RUST: &str = "1.96.0";

/// Builds the examples of the plugin SDK, and returns a directory for `--plugin-dir`.
pub fn build() -> anyhow::Result<PathBuf> {
    let output = std::path::absolute(command::target_dir().join("plugins"))?;
    let mut build = command::cargo();
    build.args(["build", "--release", "--examples", "--package", "tidewater-plugin-sdk", "--target", TARGET]);
    build.arg("--target-dir").arg(output.join("build")).env("CARGO_PROFILE_RELEASE_STRIP", "symbols");
    if !has_target() {
        build.env("RUSTC", install_compiler(&output)?);
    }
    command::run(&mut build)?;
    let modules = output.join("build").join(TARGET).join("release/examples");
    for entry in std::fs::read_dir(command::workspace_root().join("crates/plugin-sdk/examples"))? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        if name.extension().is_some_and(|extension| extension == "toml") {
            let module = name.with_extension("wasm");
            std::fs::copy(entry.path(), output.join(name))?;
            std::fs::copy(modules.join(&module), output.join(module))?;
        }
    }
    Ok(output)
}

/// Whether the current toolchain can build plugins, so that [`build`] installs nothing.
pub fn has_target() -> bool {
    let sysroot = command::output(Command::new("rustc").arg("--print=sysroot"));
    sysroot.is_ok_and(|sysroot| includes_target(Path::new(sysroot.trim())))
}

fn includes_target(sysroot: &Path) -> bool {
    sysroot.join("lib/rustlib").join(TARGET).exists()
}

/// Installs the target from conda-forge, with the compiler that its standard library was built for.
fn install_compiler(parent: &Path) -> anyhow::Result<PathBuf> {
    let prefix = parent.join("rust");
    if !includes_target(&prefix) {
        ensure!(
            command::exists("micromamba"),
            "the WebAssembly target is missing: run `rustup target add {TARGET}`"
        );
        let create = ["create", "-y", "--no-deps", "--override-channels", "-c", "conda-forge", "-p"];
        let packages = [format!("rust={CONDA_RUST}"), format!("rust-std-{TARGET}={CONDA_RUST}")];
        command::output(Command::new("micromamba").args(create).arg(&prefix).args(packages))?;
    }
    Ok(prefix.join("bin/rustc"))
}
