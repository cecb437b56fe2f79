//! The cluster version, which decides the formats and commands that nodes may use, and the messages that carry it.
//!
//! Each binary supports a range of versions. PD records the active one, which rises only when the operator finalizes an
//! upgrade. Until then, new binaries write only what the previous release can read.

use std::fmt;

use crate::{metapb, pdpb};

/// A set of stored formats and commands. Values without a constant come from newer releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterVersion([u16; 3]);

impl ClusterVersion {
    /// The version of all data and nodes that name none.
    pub const V0_1_1: Self = Self([0, 1, 1]);
    /// Every node supports range locks.
    pub const V0_2: Self = Self([0, 2, 0]);

    /// Parses `major.minor` or `major.minor.patch`.
    pub fn parse(text: &str) -> Option<Self> {
        let numbers: Vec<u16> = text.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        match numbers[..] {
            [major, minor] => Some(Self([major, minor, 0])),
            [major, minor, patch] => Some(Self([major, minor, patch])),
            _ => None,
        }
    }
}

impl Default for ClusterVersion {
    fn default() -> Self {
        Self::V0_1_1
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [major, minor, 0] => write!(f, "{major}.{minor}"),
            [major, minor, patch] => write!(f, "{major}.{minor}.{patch}"),
        }
    }
}

/// The cluster versions that a binary supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VersionRange {
    oldest: ClusterVersion,
    newest: ClusterVersion,
}

/// Separates a store's release from its range, which is build metadata in the terms of semantic versioning.
const RANGE_MARK: &str = "+cluster.";
/// Ends the build metadata of a store that encrypts its files.
const ENCRYPTED_MARK: &str = ".encrypted";

/// Returns the `version` that a store of this release registers.
pub fn own_store_version(release: &str, is_encrypted: bool) -> String {
    VersionRange::SUPPORTED.store_version(release) + if is_encrypted { ENCRYPTED_MARK } else { "" }
}

/// Whether a store encrypted its files when it last started.
pub fn is_store_encrypted(store: &metapb::Store) -> bool {
    store.version.ends_with(ENCRYPTED_MARK)
}

impl VersionRange {
    /// The range of this binary.
    pub const SUPPORTED: Self = Self { oldest: ClusterVersion::V0_1_1, newest: ClusterVersion::V0_2 };

    /// Parses what a node has reported. A node that reports no range supports only 0.1.1.
    pub fn from_report(text: &str) -> Self {
        let (oldest, newest) = text.split_once('-').unwrap_or((text, text));
        let ends = ClusterVersion::parse(oldest).zip(ClusterVersion::parse(newest));
        ends.map(|(oldest, newest)| Self { oldest, newest }).unwrap_or_default()
    }

    /// Extracts the range from the `version` of a store.
    pub fn from_store_version(version: &str) -> Self {
        let version = version.strip_suffix(ENCRYPTED_MARK).unwrap_or(version);
        Self::from_report(version.split_once(RANGE_MARK).map_or("", |(_, range)| range))
    }

    /// Returns the `version` of a store with this range.
    pub fn store_version(self, release: &str) -> String {
        format!("{release}{RANGE_MARK}{self}")
    }

    /// Whether a binary with this range can run at `version`.
    pub fn contains(self, version: ClusterVersion) -> bool {
        (self.oldest..=self.newest).contains(&version)
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            write!(f, "{}", self.oldest)
        } else {
            write!(f, "{}-{}", self.oldest, self.newest)
        }
    }
}

/// Reads PD's cluster version, and optionally raises it first.
#[derive(Clone, PartialEq, prost::Message)]
pub struct VersionRequest {
    /// Names the cluster.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::RequestHeader>,
    /// The version to activate, unless it or a later one is active. Empty to change nothing.
    #[prost(string, tag = "2")]
    pub raise_to: String,
    /// Nodes that are down do not prevent the change, unless they are known to be too old.
    #[prost(bool, tag = "3")]
    pub ignores_down_nodes: bool,
    /// Asks for [`VersionResponse::nodes`], for which PD contacts its members.
    #[prost(bool, tag = "4")]
    pub lists_nodes: bool,
}

/// The response to a [`VersionRequest`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct VersionResponse {
    /// Carries errors.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::ResponseHeader>,
    /// The active version. Empty if PD records none.
    #[prost(string, tag = "2")]
    pub active: String,
    /// The PD members and stores, if they were requested.
    #[prost(message, repeated, tag = "3")]
    pub nodes: Vec<NodeVersions>,
}

impl VersionResponse {
    /// Parses [`Self::active`].
    pub fn active_version(&self) -> ClusterVersion {
        ClusterVersion::parse(&self.active).unwrap_or_default()
    }
}

/// What is known about the versions of one node.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NodeVersions {
    /// `PD member`, `store` or `SQL node`.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// Identifies the node to an operator.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The [`VersionRange`] that it has reported; absent if it could not be asked.
    #[prost(string, optional, tag = "3")]
    pub report: Option<String>,
    /// Whether it does not respond.
    #[prost(bool, tag = "4")]
    pub is_down: bool,
}

impl NodeVersions {
    /// Describes a node that is up.
    pub fn new(kind: &str, name: String, range: VersionRange) -> Self {
        Self { kind: kind.to_owned(), name, report: Some(range.to_string()), is_down: false }
    }

    /// Returns the versions that the node supports, if they are known.
    pub fn range(&self) -> Option<VersionRange> {
        self.report.as_deref().map(VersionRange::from_report)
    }

    /// Explains why the node cannot run at `version`, if that is known to be so.
    pub fn objection_to(&self, version: ClusterVersion) -> Option<String> {
        let range = self.range().filter(|range| !range.contains(version))?;
        Some(format!("{} {} supports cluster version {range}, but not {version}", self.kind, self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_number() {
        let parse = |text: &str| ClusterVersion::parse(text).unwrap();
        assert_eq!([parse("0.1.1"), parse("0.2")], [ClusterVersion::V0_1_1, ClusterVersion::V0_2]);
        assert!(parse("0.1.1") < parse("0.2") && parse("0.2") < parse("0.10"));
        for text in ["", "1", "0.2.x", "0.2.0.1"] {
            assert_eq!(ClusterVersion::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_store_without_a_range_supports_only_the_first_version() {
        let current = VersionRange::SUPPORTED.store_version("0.1.2");
        assert_eq!(VersionRange::from_store_version(&current), VersionRange::SUPPORTED);
        let encrypted = metapb::Store { version: own_store_version("0.1.2", true), ..Default::default() };
        assert!(is_store_encrypted(&encrypted));
        assert_eq!(VersionRange::from_store_version(&encrypted.version), VersionRange::SUPPORTED);
        for version in ["", "0.1.1", "8.5.0-alpha"] {
            assert_eq!(VersionRange::from_store_version(version).to_string(), "0.1.1");
        }
    }
}
