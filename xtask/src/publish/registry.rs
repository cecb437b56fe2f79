//! Reads a registry's sparse index and its packages, with curl.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use crate::command;
use crate::crates::packages::{self, Package};

const CRATES_IO: &str = "https://index.crates.io";

pub struct Registry {
    index: String,
    /// The address of a package, with the markers `{crate}` and `{version}`.
    downloads: String,
    work: PathBuf,
}

/// What the registry has of one version of a crate.
#[derive(Clone, Copy, PartialEq)]
pub enum Presence {
    NewCrate,
    NewVersion,
    Published,
    Yanked,
}

impl Registry {
    pub fn open(index: Option<&str>, work: &Path) -> anyhow::Result<Self> {
        let index = index.unwrap_or(CRATES_IO).trim_start_matches("sparse+").trim_end_matches('/').to_owned();
        ensure!(
            index.starts_with("https://") || index.starts_with("http://"),
            "{index} is not an HTTP address"
        );
        fs::create_dir_all(work)?;
        let config = get(&format!("{index}/config.json"), work)?
            .with_context(|| format!("{index} is not an index"))?;
        let config: Value =
            serde_json::from_slice(&fs::read(config)?).context("the index has an invalid config.json")?;
        let mut downloads = config["dl"].as_str().context("the index has no download address")?.to_owned();
        if !downloads.contains('{') {
            downloads += "/{crate}/{version}/download";
        }
        Ok(Self { index, downloads, work: work.to_owned() })
    }

    pub fn find(&self, package: &Package) -> anyhow::Result<Presence> {
        let address = format!("{}/{}", self.index, index_path(&package.name));
        let Some(entries) = get(&address, &self.work)? else { return Ok(Presence::NewCrate) };
        for line in fs::read_to_string(entries)?.lines() {
            let entry: Value = serde_json::from_str(line).with_context(|| format!("{address} is invalid"))?;
            if entry["vers"] == package.version {
                return Ok(if entry["yanked"] == true { Presence::Yanked } else { Presence::Published });
            }
        }
        Ok(Presence::NewVersion)
    }

    /// Returns a directory with the files of a published version, valid until the next call.
    pub fn download(&self, package: &Package) -> anyhow::Result<PathBuf> {
        let address = self.downloads.replace("{crate}", &package.name).replace("{version}", &package.version);
        let archive = get(&address, &self.work)?.with_context(|| format!("{address} does not exist"))?;
        let directory = self.work.join("published");
        packages::unpack(&archive, &directory)?;
        Ok(directory)
    }

    /// Returns the options that make `cargo publish` upload to this registry and resolve dependencies in it.
    pub fn cargo_options(&self) -> Vec<String> {
        if self.index == CRATES_IO {
            return vec!["--registry=crates-io".to_owned()];
        }
        let index = toml::Value::from(format!("sparse+{}/", self.index));
        vec![
            "--registry=rehearsal".to_owned(),
            format!("--config=registries.rehearsal.index={index}"),
            "--config=source.crates-io.replace-with='rehearsal'".to_owned(),
        ]
    }
}

/// Returns the file that holds the response until the next call, or `None` if the address does not exist.
fn get(address: &str, work: &Path) -> anyhow::Result<Option<PathBuf>> {
    let response = work.join("response");
    let mut curl = Command::new("curl");
    // The retries cover rate limits and server errors.
    curl.args(["--silent", "--show-error", "--location", "--globoff", "--retry", "5", "--max-time", "120"]);
    curl.args(["--write-out", "%{http_code}", "--output"]).arg(&response).args(["--url", address]);
    match command::output(&mut curl)?.as_str() {
        "200" => Ok(Some(response)),
        "404" | "410" => Ok(None),
        status => bail!("{address} returned HTTP status {status}"),
    }
}

fn index_path(name: &str) -> String {
    let name = name.to_ascii_lowercase();
    match name.len() {
        length @ ..=2 => format!("{length}/{name}"),
        3 => format!("3/{}/{name}", &name[..1]),
        _ => format!("{}/{}/{name}", &name[..2], &name[2..4]),
    }
}
