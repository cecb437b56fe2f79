//! `cargo xtask plugins`: builds the example plugins from source.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::command;

const TARGET: &str = "wasm32-unknown-unknown";

/// Builds the examples of the plugin SDK, and returns a directory for `--plugin-dir`.
pub fn build() -> anyhow::Result<PathBuf> {
    let output = std::path::absolute(command::target_dir().join("plugins"))?;
    let mut build = command::cargo();
    build.args(["build", "--release", "--examples", "--package", "tidewater-plugin-sdk", "--target", TARGET]);
    build.arg("--target-dir").arg(output.join("build")).env("CARGO_PROFILE_RELEASE_STRIP", "symbols");
    if let Some(sysroot) = extra_sysroot(&output)? {
        build.env("CARGO_ENCODED_RUSTFLAGS", format!("--sysroot={}", sysroot.display()));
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

/// Installs the target's standard library from conda-forge if the toolchain lacks it.
fn extra_sysroot(parent: &Path) -> anyhow::Result<Option<PathBuf>> {
    let rustc = |option| command::output(Command::new("rustc").arg(option));
    let has_target = |sysroot: &Path| sysroot.join("lib/rustlib").join(TARGET).exists();
    if has_target(Path::new(rustc("--print=sysroot")?.trim())) {
        return Ok(None);
    }
    let version = rustc("--version")?;
    let version = version.split_whitespace().nth(1).context("cannot read the version of rustc")?;
    let sysroot = parent.join(format!("rust-{version}"));
    if !has_target(&sysroot) {
        ensure!(
            command::exists("micromamba"),
            "the WebAssembly target is missing: run `rustup target add {TARGET}`"
        );
        let create =
            ["create", "-y", "--quiet", "--no-deps", "--override-channels", "-c", "conda-forge", "-p"];
        command::run(
            Command::new("micromamba").args(create).arg(&sysroot).arg(format!("rust-std-{TARGET}={version}")),
        )?;
    }
    Ok(Some(sysroot))
}
