//! The registry: the nodes, tokens, denials and authorities of a cluster. It holds no secret.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidewater_trust::internal::{Authority, Fingerprint, NodeId};
use tidewater_types::clock::WallClock;

use crate::error::{ClusterError, Refusal, Result};
use crate::rotation::Trust;

/// The format of the registry, of `node.json` and of requests for certificates.
pub(crate) const FORMAT: u32 = 1;
/// These limits keep the registry far below the size of one write to PD.
const NODES_MAX: usize = 250;
const TOKENS_MAX: usize = 256;
const FIELD_BYTES_MAX: usize = 300;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Registry {
    pub(crate) format: u32,
    pub(crate) certificate_lifetime: Duration,
    pub(crate) trust: Trust,
    /// In the order of their admission.
    pub(crate) nodes: Vec<Node>,
    /// Removed nodes, with the names of their PD members.
    pub(crate) denied: BTreeMap<NodeId, String>,
    pub(crate) tokens: Vec<TokenRecord>,
    /// The one node that is to add a PD member. Apart from this, PD's own roster says who is a member.
    pub(crate) invited: Option<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Node {
    pub(crate) id: NodeId,
    /// The hash of the public key, of which the ID is only a part.
    pub(crate) key: Fingerprint,
    /// The name of its PD member, whenever it has one.
    pub(crate) member: String,
    /// The token that admitted it. The node may repeat its request with it, even after the token has expired.
    pub(crate) token: Option<Fingerprint>,
    pub(crate) profile: Profile,
    pub(crate) is_encrypted: bool,
    pub(crate) report: Report,
    pub(crate) is_leaving: bool,
    /// How many removed nodes its process refuses.
    #[serde(default)]
    pub(crate) denials: usize,
}

/// Where a node is. Addresses are those at which others reach it, as `host:port`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Profile {
    /// The address of its PD member, whether or not it has one at present.
    pub pd: String,
    /// The address of its store.
    pub store: String,
    /// The address for MySQL clients.
    pub sql: String,
    /// The address of its status pages.
    pub status: String,
    /// Its `zone` label, or an empty string.
    pub zone: String,
}

impl Profile {
    /// Creates a profile from its fields.
    pub fn new(pd: String, store: String, sql: String, status: String, zone: String) -> Self {
        Self { pd, store, sql, status, zone }
    }
}

/// What a node has durably stored. It is empty until the node's first heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) trusts: Vec<Fingerprint>,
    /// The authority that issued its certificate.
    pub(crate) issuer: Option<Fingerprint>,
    pub(crate) expires_at: Option<SystemTime>,
    /// Whether it has, or is about to create, the data of a PD member.
    pub(crate) has_member: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct TokenRecord {
    /// The hash of the secret.
    pub(crate) hash: Fingerprint,
    pub(crate) expires_at: SystemTime,
    pub(crate) uses_left: u32,
}

impl Node {
    pub(crate) fn new(public_key: &[u8], profile: Profile) -> Self {
        let id = NodeId::of(public_key);
        let (key, member) = (Fingerprint::of(public_key), format!("node-{id}"));
        Self {
            id,
            key,
            member,
            token: None,
            profile,
            is_encrypted: false,
            report: Report::default(),
            is_leaving: false,
            denials: 0,
        }
    }
}

impl Registry {
    pub(crate) fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|node| node.id == id)
    }

    pub(crate) fn check_not_denied(&self, id: NodeId) -> Result<(), Refusal> {
        if self.denied.contains_key(&id) { Err(Refusal::Removed(id)) } else { Ok(()) }
    }

    /// The PD addresses of all nodes, beginning with those that have a member.
    pub(crate) fn pd_addresses(&self) -> Vec<String> {
        let mut nodes: Vec<_> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| !node.report.has_member);
        nodes.into_iter().map(|node| node.profile.pd.clone()).collect()
    }

    /// Records a token. Spent tokens are kept while there is room, so that their holders get a precise error.
    pub(crate) fn add_token(&mut self, token: TokenRecord, now: SystemTime) -> Result<()> {
        if self.tokens.len() >= TOKENS_MAX {
            let spent = self.tokens.iter().position(|old| old.uses_left == 0 || old.expires_at <= now);
            let full =
                || ClusterError::Rejected(format!("the cluster already has {TOKENS_MAX} valid tokens"));
            self.tokens.remove(spent.ok_or_else(full)?);
        }
        self.tokens.push(token);
        Ok(())
    }

    /// Admits a node. A node that is already known consumes no further use of a token.
    pub(crate) fn admit(&mut self, node: &Node, token: Fingerprint, now: SystemTime) -> Result<(), Refusal> {
        self.check_not_denied(node.id)?;
        let known = self.node(node.id).cloned();
        if known.as_ref().is_none_or(|known| known.token != Some(token)) {
            let record = self.tokens.iter().find(|record| record.hash == token).ok_or(Refusal::WrongToken)?;
            if record.expires_at <= now {
                return Err(Refusal::ExpiredToken);
            }
            if record.uses_left == 0 {
                return Err(Refusal::UsedToken);
            }
        }
        self.check_profile(node)?;
        match known {
            Some(known) if known.key == node.key => Ok(()),
            Some(_) => Err(Refusal::Invalid("another key has the same node ID".to_owned())),
            None if !node.is_encrypted && self.nodes.iter().all(|other| other.is_encrypted) => {
                Err(Refusal::NotEncrypted)
            }
            None if self.nodes.len() >= NODES_MAX => {
                Err(Refusal::Invalid(format!("a cluster can have at most {NODES_MAX} nodes")))
            }
            None => {
                for record in self.tokens.iter_mut().filter(|record| record.hash == token) {
                    record.uses_left -= 1;
                }
                self.nodes.push(Node { token: Some(token), ..node.clone() });
                Ok(())
            }
        }
    }

    fn check_profile(&self, node: &Node) -> Result<(), Refusal> {
        let Profile { pd, store, sql, status, zone } = &node.profile;
        let is_plain =
            |text: &String| text.len() <= FIELD_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_graphic());
        if pd.is_empty() || store.is_empty() || ![pd, store, sql, status, zone].into_iter().all(is_plain) {
            return Err(Refusal::Invalid("an address or the zone is not valid".to_owned()));
        }
        for other in self.nodes.iter().filter(|other| other.id != node.id) {
            let is_taken = |address: &&String| [&other.profile.pd, &other.profile.store].contains(address);
            if let Some(address) = [pd, store].into_iter().find(is_taken) {
                return Err(Refusal::AddressInUse { address: address.clone(), node: other.id });
            }
        }
        Ok(())
    }

    pub(crate) fn deny(&mut self, id: NodeId, member: String) {
        self.nodes.retain(|node| node.id != id);
        self.trust.is_exposed |= self.denied.insert(id, member).is_none();
        self.invited.take_if(|invited| *invited == id);
    }

    /// Starts to replace the authority. Tokens name the old one, and may have leaked with it.
    pub(crate) fn begin_rotation(&mut self, authority: &Authority) {
        self.trust.propose(authority.certificate());
        self.tokens.clear();
    }

    /// The copy that nodes keep. It omits the tokens, whose use counts would be out of date when it is restored.
    pub(crate) fn for_nodes(&self) -> Self {
        Self { tokens: Vec::new(), invited: None, ..self.clone() }
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all map keys are strings, and no time precedes 1970")
}

/// Parses a JSON object that has a `format` field, which is checked first.
pub(crate) fn decode<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T> {
    #[derive(Deserialize)]
    struct Header {
        format: u32,
    }
    let unreadable = |reason: String| ClusterError::Unreadable { what: what.to_owned(), reason };
    let Header { format } = serde_json::from_slice(bytes).map_err(|error| unreadable(error.to_string()))?;
    if format != FORMAT {
        return Err(unreadable(format!(
            "it has format {format}, but this release reads only format {FORMAT}"
        )));
    }
    serde_json::from_slice(bytes).map_err(|error| unreadable(error.to_string()))
}

pub(crate) fn now(clock: &dyn WallClock) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(u64::try_from(clock.now_micros()).unwrap_or(0))
}
