//! Global transaction identifiers of MySQL (`uuid[:tag]:number`) and MariaDB (`domain-server-sequence`).

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::{ClientError, Result};

const TAG_LENGTH_MAX: usize = 32;

/// The identifier of one transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gtid(pub(crate) Id);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Id {
    MySql(Origin, u64),
    MariaDb { domain: u32, server: u32, sequence: u64 },
}

/// A server and a tag, which may be empty.
type Origin = (Uuid, String);

/// The transactions that a server has executed. For MariaDB this is the last one of each domain.
///
/// ```
/// let uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
/// let set: tidewater_binlog_client::GtidSet = format!("{uuid}:4-6:1-3:9").parse()?;
/// assert_eq!(set.to_string(), format!("{uuid}:1-6:9"));
/// # Ok::<(), tidewater_binlog_client::ClientError>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct GtidSet {
    /// Sorted inclusive ranges that do not touch.
    origins: BTreeMap<Origin, Vec<(u64, u64)>>,
    /// The server and the sequence number.
    domains: BTreeMap<u32, (u32, u64)>,
}

impl GtidSet {
    /// Whether there is no transaction.
    pub fn is_empty(&self) -> bool {
        self.origins.is_empty() && self.domains.is_empty()
    }

    /// Adds a transaction.
    pub fn insert(&mut self, gtid: &Gtid) {
        match &gtid.0 {
            Id::MySql(origin, number) => self.insert_range(origin, *number, *number),
            Id::MariaDb { domain, server, sequence } => {
                _ = self.domains.insert(*domain, (*server, *sequence))
            }
        }
    }

    /// Adds all transactions of another set.
    pub fn extend(&mut self, other: &Self) {
        for (origin, ranges) in &other.origins {
            ranges.iter().for_each(|(first, last)| self.insert_range(origin, *first, *last));
        }
        for (domain, last) in &other.domains {
            if self.domains.get(domain).is_none_or(|known| known.1 < last.1) {
                self.domains.insert(*domain, *last);
            }
        }
    }

    /// Whether the set has a transaction.
    pub fn contains(&self, gtid: &Gtid) -> bool {
        match &gtid.0 {
            Id::MySql(origin, number) => self
                .origins
                .get(origin)
                .into_iter()
                .flatten()
                .any(|(first, last)| (first..=last).contains(&number)),
            Id::MariaDb { domain, sequence, .. } => {
                self.domains.get(domain).is_some_and(|last| *sequence <= last.1)
            }
        }
    }

    /// Whether the set has every transaction of another.
    pub fn contains_all(&self, other: &Self) -> bool {
        let mut union = self.clone();
        union.extend(other);
        union == *self
    }

    pub(crate) fn mariadb_position(&self) -> String {
        Self { origins: BTreeMap::new(), domains: self.domains.clone() }.to_string()
    }

    /// The form in `COM_BINLOG_DUMP_GTID`. Only MySQL 8.3 and later understand the variant with tags.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (count, has_tags) =
            (self.origins.len() as u64, self.origins.keys().any(|(_, tag)| !tag.is_empty()));
        let header = if has_tags { (1 << 56) | (count << 8) | 1 } else { count };
        let mut out = header.to_le_bytes().to_vec();
        for ((uuid, tag), ranges) in &self.origins {
            out.extend(uuid.as_bytes());
            if has_tags {
                out.push((tag.len() as u8) << 1);
                out.extend(tag.as_bytes());
            }
            out.extend((ranges.len() as u64).to_le_bytes());
            out.extend(ranges.iter().flat_map(|(first, last)| [*first, last + 1]).flat_map(u64::to_le_bytes));
        }
        out
    }

    fn insert_range(&mut self, origin: &Origin, first: u64, last: u64) {
        let ranges = self.origins.entry(origin.clone()).or_default();
        let start = ranges.partition_point(|range| range.1 + 1 < first);
        let end = ranges.partition_point(|range| range.0 <= last + 1);
        let merged =
            ranges.drain(start..end).fold((first, last), |all, one| (all.0.min(one.0), all.1.max(one.1)));
        ranges.insert(start, merged);
    }

    fn insert_text(&mut self, text: &str) -> Option<()> {
        if let [domain, server, sequence] = text.split('-').collect::<Vec<_>>()[..] {
            self.domains.insert(domain.parse().ok()?, (server.parse().ok()?, sequence.parse().ok()?));
            return Some(());
        }
        let mut parts = text.split(':').map(str::trim);
        let mut origin = (Uuid::try_parse(parts.next()?).ok()?, String::new());
        for part in parts {
            if is_tag(part) {
                origin.1 = part.to_ascii_lowercase();
                continue;
            }
            let number = |text: &str| text.trim().parse().ok().filter(|number| is_number(*number));
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = number(first).zip(number(last)).filter(|(first, last)| first <= last)?;
            self.insert_range(&origin, first, last);
        }
        Some(())
    }
}

impl Gtid {
    /// Whether this is in the format of MariaDB.
    pub fn is_mariadb(&self) -> bool {
        matches!(self.0, Id::MariaDb { .. })
    }

    pub(crate) fn of_mysql(uuid: &[u8], tag: String, number: u64) -> Result<Self> {
        let uuid =
            Uuid::from_slice(uuid).ok().filter(|_| is_number(number) && (tag.is_empty() || is_tag(&tag)));
        Ok(Self(Id::MySql((uuid.ok_or(ClientError::Malformed("GTID"))?, tag), number)))
    }
}

fn is_number(number: u64) -> bool {
    (1..i64::MAX as u64).contains(&number)
}

fn is_tag(text: &str) -> bool {
    text.len() <= TAG_LENGTH_MAX
        && text.starts_with(|first: char| !first.is_ascii_digit())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

impl FromStr for GtidSet {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self> {
        let mut set = Self::default();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            set.insert_text(item).ok_or(ClientError::Malformed("GTID set"))?;
        }
        Ok(set)
    }
}

impl TryFrom<String> for GtidSet {
    type Error = ClientError;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<GtidSet> for String {
    fn from(set: GtidSet) -> Self {
        set.to_string()
    }
}

impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut separator, mut previous) = ("", None);
        for ((uuid, tag), ranges) in &self.origins {
            if previous.replace(uuid) != Some(uuid) {
                write!(f, "{}{uuid}", std::mem::replace(&mut separator, ",\n"))?;
            }
            if !tag.is_empty() {
                write!(f, ":{tag}")?;
            }
            for (first, last) in ranges {
                if first == last { write!(f, ":{first}")? } else { write!(f, ":{first}-{last}")? }
            }
        }
        for (domain, (server, sequence)) in &self.domains {
            write!(f, "{}{domain}-{server}-{sequence}", std::mem::replace(&mut separator, ","))?;
        }
        Ok(())
    }
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut set = GtidSet::default();
        set.insert(self);
        fmt::Display::fmt(&set, f)
    }
}
