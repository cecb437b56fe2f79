//! The file that declares what a plugin provides and may consume.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use tidewater_plugin_sdk::abi::{self, Operation};
use tidewater_session::extensions::ScalarType;

use crate::LoadError;

pub(crate) const NAME_RULE: &str =
    "expected up to 64 lower-case letters, digits and underscores, a letter first";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Manifest {
    #[serde(rename = "interface")]
    _interface: u32,
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) kind: Kind,
    #[serde(default)]
    pub(crate) description: String,
    #[serde(default)]
    pub(crate) license: String,
    #[serde(default)]
    pub(crate) events: Vec<Event>,
    #[serde(default)]
    pub(crate) variables: BTreeMap<String, DefaultValue>,
    #[serde(default)]
    pub(crate) functions: BTreeMap<String, Function>,
    #[serde(default)]
    pub(crate) limits: Limits,
}

impl Manifest {
    pub(crate) fn parse(
        path: &Path,
        text: &[u8],
        name: &str,
        version: Option<&str>,
    ) -> Result<Self, LoadError> {
        /// It is read first, because another interface can have other keys.
        #[derive(Deserialize)]
        struct Header {
            interface: u32,
        }
        let invalid = |reason: String| LoadError::Manifest(path.to_owned(), reason.trim_end().to_owned());
        let header: Header = toml::from_slice(text).map_err(|error| invalid(error.to_string()))?;
        if header.interface != abi::VERSION {
            return Err(LoadError::Interface(path.to_owned(), header.interface));
        }
        let manifest: Self = toml::from_slice(text).map_err(|error| invalid(error.to_string()))?;
        manifest.check(name, version).map_err(invalid)?;
        Ok(manifest)
    }

    fn check(&self, name: &str, version: Option<&str>) -> Result<(), String> {
        if self.name != name {
            return Err(format!("the name is '{}', not '{name}'", self.name));
        }
        if let Some(version) = version.filter(|version| *version != self.version) {
            return Err(format!("the version is '{}', not '{version}'", self.version));
        }
        if let Some(name) = self.variables.keys().chain(self.functions.keys()).find(|name| !is_name(name)) {
            return Err(format!("invalid name '{name}': {NAME_RULE}"));
        }
        // Otherwise a client could pass the plugin as one user and then become another.
        if self.events.contains(&Event::Connected) && !self.events.contains(&Event::ChangeUser) {
            return Err("the event 'connected' requires 'change-user'".to_owned());
        }
        let limits = [
            ("memory-mib", self.limits.memory_mib, 1024),
            ("instructions", self.limits.instructions, 1_000_000_000),
            ("instances", self.limits.instances, 256),
        ];
        match limits.iter().find(|(_, value, max)| !(1..=*max).contains(value)) {
            Some((key, _, max)) => Err(format!("limits.{key} must be between 1 and {max}")),
            None => Ok(()),
        }
    }
}

#[derive(Debug, Deserialize)]
pub(crate) enum Kind {
    Audit,
    Function,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Event {
    PreAuth,
    Connected,
    ChangeUser,
    Rejected,
    Disconnected,
    Starting,
    Completed,
}

impl Event {
    pub(crate) fn operation(self) -> Operation {
        match self {
            Self::PreAuth => Operation::PreAuth,
            Self::Connected => Operation::Connected,
            Self::ChangeUser => Operation::ChangeUser,
            Self::Rejected => Operation::Rejected,
            Self::Disconnected => Operation::Disconnected,
            Self::Starting => Operation::Starting,
            Self::Completed => Operation::Completed,
        }
    }
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string, an integer or a Boolean")]
pub(crate) enum DefaultValue {
    Boolean(bool),
    Integer(i64),
    Text(String),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Function {
    pub(crate) parameters: Vec<Type>,
    pub(crate) returns: Type,
    #[serde(default)]
    pub(crate) deterministic: bool,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Type {
    Int,
    Double,
    Text,
    Bytes,
}

impl Type {
    pub(crate) fn scalar(self) -> ScalarType {
        match self {
            Self::Int => ScalarType::Int,
            Self::Double => ScalarType::Double,
            Self::Text => ScalarType::Text,
            Self::Bytes => ScalarType::Bytes,
        }
    }
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub(crate) struct Limits {
    /// For each instance.
    pub(crate) memory_mib: u32,
    /// For each event, or each row of a function call.
    pub(crate) instructions: u32,
    pub(crate) instances: u32,
}

impl Limits {
    pub(crate) fn memory_bytes(self) -> usize {
        (self.memory_mib as usize) << 20
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory_mib: 32, instructions: 10_000_000, instances: 16 }
    }
}

pub(crate) fn is_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
}
