//! The URL of an archive, and the key that opens it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use tidewater_disk::internal::encryption::{MasterKey, key_source};

use crate::error::{Result, invalid};
use crate::keys::ArchiveKey;

const S3_PARAMETERS: [&str; 7] = [
    "access-key",
    "secret-access-key",
    "session-token",
    "endpoint",
    "region",
    "force-path-style",
    "conditional-writes",
];

/// Where a backup is. It is displayed without credentials.
#[derive(Clone, Serialize, Deserialize)]
pub struct Location {
    pub(crate) place: Place,
    pub(crate) key_file: Option<PathBuf>,
    /// The user has asked for an unencrypted archive, even of an encrypted database.
    #[serde(default)]
    pub(crate) is_plaintext: bool,
    /// Log backup keeps the archive's key, so that it continues after a rotation and on nodes with other master keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) archive_key: Option<ArchiveKey>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Place {
    Directory(PathBuf),
    S3 { bucket: String, prefix: String, parameters: BTreeMap<String, String> },
}

impl Location {
    /// Parses a path, `local://path`, `file://path` or `s3://bucket/prefix?parameters`.
    pub fn parse(url: &str, key_file: Option<PathBuf>) -> Result<Self> {
        let place = match url.split_once("://").unwrap_or(("local", url)) {
            ("local" | "file", path) if !path.is_empty() && !path.contains('?') => {
                Place::Directory(path.into())
            }
            ("s3", rest) => parse_s3(rest)?,
            _ => {
                return Err(invalid(
                    "the location must be a directory, local://directory or s3://bucket/prefix",
                ));
            }
        };
        Ok(Self { place, key_file, is_plaintext: false, archive_key: None })
    }

    /// Returns the path, unless the location is remote.
    pub fn directory(&self) -> Option<&Path> {
        if let Place::Directory(path) = &self.place { Some(path) } else { None }
    }

    /// The source of the master key that opens an existing backup.
    pub(crate) fn master_key(&self) -> Option<MasterKey> {
        self.key_file.clone().map(MasterKey::File).or_else(key_source)
    }

    /// Whether it uses the files or the environment of the process.
    pub(crate) fn uses_host(&self) -> bool {
        self.key_file.is_some()
            || !matches!(&self.place, Place::S3 { parameters, .. } if parameters.contains_key("access-key"))
    }
}

/// Returns an S3 URL without its parameters, or without any detail if it is malformed. Other text is unchanged.
pub fn redact_url(url: &str) -> String {
    if !url.get(..3).is_some_and(|scheme| scheme.eq_ignore_ascii_case("s3:")) {
        return url.to_owned();
    }
    let location = Location::parse(url, None).ok().filter(|location| location.directory().is_none());
    location.map_or_else(|| "s3://***".to_owned(), |location| location.to_string())
}

/// Errors quote no part of the URL, because a mistyped one can have a secret anywhere.
fn parse_s3(url: &str) -> Result<Place> {
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    // Parameters after `&` instead of `?` would be displayed and stored as a part of the prefix.
    let has_parameters = prefix.split_once('&').is_some_and(|(_, rest)| rest.contains('='));
    if bucket.is_empty() || !bucket.bytes().all(is_name) || has_parameters {
        return Err(invalid("an S3 location has the form s3://bucket/prefix?name=value&..."));
    }
    let mut parameters = BTreeMap::new();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').unwrap_or_default();
        let name = name.replace('_', "-");
        if !S3_PARAMETERS.contains(&name.as_str()) {
            return Err(invalid(format!(
                "unknown S3 parameter; the parameters are {}",
                S3_PARAMETERS.join(", ")
            )));
        }
        parameters.insert(name, percent_decode_str(value).decode_utf8_lossy().into_owned());
    }
    Ok(Place::S3 { bucket: bucket.to_owned(), prefix: prefix.trim_matches('/').to_owned(), parameters })
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Place::Directory(path) => write!(f, "local://{}", path.display()),
            Place::S3 { bucket, prefix, .. } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}
