//! A node's identity on disk: `node.json` and `tls/`.
//!
//! The key is written first and `node.json` last. A directory that has only the key is an unfinished join, and
//! repeating the command continues with the same key.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_disk::{DirectoryLock, create_private_directory};
use tidewater_rpc::Security;
use tidewater_trust::internal::{
    Authority, Bundle, Certificate, Fingerprint, NODE_LIFETIME, NodeId, NodeKey, Token, TrustError,
};
use tidewater_types::clock::SystemClock;
use tokio::time::{Instant, sleep};

use crate::enrollment::{Join, Request};
use crate::error::{ClusterError, Refusal, Result};
use crate::files::{
    AUTHORITIES, AUTHORITY_KEY, DiskFiles, Files, NODE_CERTIFICATE, NODE_FILE, NODE_KEY, PD_DIRECTORY,
    TLS_DIRECTORY,
};
use crate::link::{Doors, NODE_LABEL, TlsDoors};
use crate::registry::{FORMAT, Node, Profile, Registry, Report, decode, encode, now};
use crate::rotation::Trust;

/// The member of a server that was started with `--cluster` has this name, and keeps it.
const FIRST_MEMBER: &str = "pd";
const DATA_DIRECTORIES: [&str; 3] = ["kv", "raft", PD_DIRECTORY];
const CERTIFICATE_LIFETIME_MIN: Duration = Duration::from_secs(10);
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
const JOIN_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const JOIN_PAUSE: Duration = Duration::from_millis(250);

/// The data directory of a node. Only the node's own process writes to it; commands only read.
pub struct NodeDirectory {
    files: Box<dyn Files>,
    id: NodeId,
    is_encrypted: bool,
    /// Changes only after the corresponding file has been written.
    state: Mutex<State>,
}

struct State {
    file: NodeFile,
    authorities: Bundle,
    certificate: Certificate,
    authority: Option<Arc<Authority>>,
}

/// The content of `node.json`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct NodeFile {
    format: u32,
    member: String,
    profile: Profile,
    /// True on the first node until PD has stored the registry.
    is_founding: bool,
    /// PD addresses that the operator has given. They are kept until the registry has been read.
    hints: Vec<String>,
    /// Every authority that the node has trusted, so that it recognizes an old token of its own cluster.
    authorities_seen: BTreeSet<Fingerprint>,
    registry: Registry,
}

/// The addresses in a token, from which a joining node can derive its own.
pub fn token_addresses(token: &str) -> Result<Vec<String>> {
    Ok(token.parse::<Token>()?.addresses().to_vec())
}

impl NodeDirectory {
    /// Whether the directory belongs to a node, even one whose join is unfinished.
    pub fn exists(path: &Path) -> bool {
        path.join(NODE_FILE).exists() || path.join(NODE_KEY).exists()
    }

    /// Opens the directory of a node that has joined and has not been removed.
    pub fn open(path: &Path) -> Result<Arc<Self>> {
        Self::open_files(disk(path)?)
    }

    /// Creates a cluster's authority and first node, or opens the directory if it already is a node.
    pub fn create(
        path: &Path,
        profile: &Profile,
        certificate_lifetime: Option<Duration>,
    ) -> Result<Arc<Self>> {
        let lifetime = certificate_lifetime.unwrap_or(NODE_LIFETIME);
        if !(CERTIFICATE_LIFETIME_MIN..=NODE_LIFETIME).contains(&lifetime) {
            let range = "the certificate lifetime must be between 10 seconds and 365 days";
            return Err(ClusterError::Rejected(range.to_owned()));
        }
        let _lock = lock(path)?;
        DiskFiles(path.to_owned()).encrypt_leftover_key()?;
        Self::create_files(disk(path)?, profile, lifetime, now(&SystemClock))
    }

    /// Joins the token's cluster, or opens the directory if it already is a node of that cluster.
    pub fn join<'a>(
        path: &'a Path,
        token: &'a str,
        profile: &'a Profile,
    ) -> BoxFuture<'a, Result<Arc<Self>>> {
        Box::pin(async move {
            let (token, deadline) = (token.parse::<Token>()?, Instant::now() + JOIN_TIMEOUT);
            check_no_data(&DiskFiles(path.to_owned()))?;
            let _lock = lock(path)?;
            DiskFiles(path.to_owned()).encrypt_leftover_key()?;
            loop {
                match Self::join_files(disk(path)?, &TlsDoors, &token, profile).await {
                    Err(ClusterError::Unavailable(_)) if Instant::now() < deadline => {}
                    result => return result,
                }
                sleep(JOIN_PAUSE).await;
            }
        })
    }

    /// The node's ID.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The node's ID as text.
    pub fn name(&self) -> String {
        self.id.to_string()
    }

    /// The name of the node's PD member, whenever it has one.
    pub fn member_name(&self) -> String {
        self.state.lock().file.member.clone()
    }

    /// Where the node was at its last start.
    pub fn profile(&self) -> Profile {
        self.state.lock().file.profile.clone()
    }

    /// The label that the node's store must have.
    pub fn store_label(&self) -> (String, String) {
        (NODE_LABEL.to_owned(), self.name())
    }

    /// Whether the node is to start a new PD, instead of joining one.
    pub fn is_founding(&self) -> bool {
        self.state.lock().file.is_founding
    }

    /// The TLS files for all internal connections.
    pub fn security(&self) -> Security {
        let path = |name: &str| self.files.root().join(name);
        Security { ca_path: path(AUTHORITIES), cert_path: path(NODE_CERTIFICATE), key_path: path(NODE_KEY) }
    }

    /// The PD URLs of all nodes, since any of them may have become a member while this one was stopped.
    pub fn pd_endpoints(&self) -> Vec<String> {
        self.pd_addresses().iter().map(|address| format!("https://{address}")).collect()
    }

    /// Adds addresses at which to look for PD, for when the recorded ones have all changed.
    pub fn add_pd_endpoints(&self, endpoints: &[String]) -> Result<()> {
        let address = |url: &String| url.rsplit("://").next().unwrap_or(url).trim_end_matches('/').to_owned();
        self.change_file(|file| file.hints = endpoints.iter().map(address).collect())
    }

    pub(crate) fn open_files(files: Box<dyn Files>) -> Result<Arc<Self>> {
        if !files.exists(NODE_FILE)? {
            let path = files.root().to_owned();
            let has_key = files.exists(NODE_KEY)?;
            return Err(if has_key { ClusterError::Unfinished(path) } else { ClusterError::NotANode(path) });
        }
        let what = files.root().join(NODE_FILE).display().to_string();
        let file: NodeFile = decode(&what, &files.read(NODE_FILE)?)?;
        let certificate = Certificate::from_pem(&files.read(NODE_CERTIFICATE)?)?;
        let id = NodeId::of(certificate.public_key());
        file.registry.check_not_denied(id)?;
        let authority = match files.exists(AUTHORITY_KEY)? {
            true => Some(Arc::new(Authority::from_pem(&files.read(AUTHORITY_KEY)?)?)),
            false => None,
        };
        let authorities = Bundle::from_pem(&files.read(AUTHORITIES)?)?;
        Ok(Arc::new(Self {
            is_encrypted: files.is_encrypted()?,
            files,
            id,
            state: Mutex::new(State { file, authorities, certificate, authority }),
        }))
    }

    pub(crate) fn create_files(
        files: Box<dyn Files>,
        profile: &Profile,
        certificate_lifetime: Duration,
        now: SystemTime,
    ) -> Result<Arc<Self>> {
        if files.exists(NODE_FILE)? {
            return Self::open_files(files);
        }
        let (key, authority) = (load_or_generate_key(&*files)?, Authority::create(now)?);
        let node = Node {
            member: FIRST_MEMBER.to_owned(),
            is_encrypted: files.is_encrypted()?,
            ..Node::new(key.public_key(), profile.clone())
        };
        let certificate = authority.issue_for(node.id, key.public_key(), now, certificate_lifetime)?;
        let registry = Registry {
            format: FORMAT,
            certificate_lifetime,
            trust: Trust::new(authority.certificate()),
            nodes: vec![node.clone()],
            denied: Default::default(),
            tokens: Vec::new(),
            invited: None,
        };
        files.write(AUTHORITY_KEY, authority.to_pem().as_bytes())?;
        Self::initialize(files, node, &certificate, registry)
    }

    /// Makes one attempt at each address of the token.
    pub(crate) async fn join_files(
        files: Box<dyn Files>,
        doors: &dyn Doors,
        token: &Token,
        profile: &Profile,
    ) -> Result<Arc<Self>> {
        if files.exists(NODE_FILE)? {
            let directory = Self::open_files(files)?;
            let is_own = directory.state.lock().file.authorities_seen.contains(&token.authority());
            let path = directory.files.root().to_owned();
            return if is_own { Ok(directory) } else { Err(ClusterError::OtherCluster(path)) };
        }
        check_no_data(&*files)?;
        // Left by an interrupted attempt to create a cluster.
        if files.exists(AUTHORITY_KEY)? {
            files.remove(AUTHORITY_KEY)?;
        }
        let node_key = load_or_generate_key(&*files)?;
        let node = Node::new(node_key.public_key(), profile.clone());
        let join = Join {
            secret: token.secret().to_vec(),
            profile: profile.clone(),
            is_encrypted: files.is_encrypted()?,
        };
        let (request, authority) = (Request::new(node_key.public_key(), Some(join)), [token.authority()]);
        let mut asked = FuturesUnordered::new();
        for address in token.addresses() {
            asked.push(request.send(doors, address, &authority, JOIN_ATTEMPT_TIMEOUT));
        }
        let (mut reasons, mut foreign) = (Vec::new(), None);
        while let Some(answer) = asked.next().await {
            match answer {
                Ok((certificate, Some(registry))) => {
                    return Self::initialize(files, node, &certificate, registry);
                }
                Ok((_, None)) => reasons.push("the response is incomplete".to_owned()),
                Err(ClusterError::Unavailable(reason)) => reasons.push(reason),
                Err(error @ ClusterError::ForeignToken(_)) => foreign = Some(error),
                Err(error @ ClusterError::Refused(Refusal::NotEncrypted)) => {
                    // The cluster does not know this key, and a retry should not use one that was stored in plain text.
                    files.remove(NODE_KEY)?;
                    return Err(error);
                }
                Err(error) => return Err(error),
            }
        }
        Err(foreign.unwrap_or_else(|| ClusterError::Unavailable(reasons.join("; "))))
    }

    fn initialize(
        files: Box<dyn Files>,
        node: Node,
        certificate: &Certificate,
        registry: Registry,
    ) -> Result<Arc<Self>> {
        files.write(AUTHORITIES, registry.trust.bundle()?.to_pem().as_bytes())?;
        files.write(NODE_CERTIFICATE, certificate.to_pem().as_bytes())?;
        let file = NodeFile {
            format: FORMAT,
            is_founding: node.member == FIRST_MEMBER,
            member: node.member,
            profile: node.profile,
            hints: Vec::new(),
            authorities_seen: registry.trust.fingerprints().into_iter().collect(),
            registry,
        };
        files.write(NODE_FILE, &encode(&file))?;
        Self::open_files(files)
    }

    pub(crate) fn lock(&self) -> Result<DirectoryLock> {
        lock(self.files.root())
    }

    pub(crate) fn pd_addresses(&self) -> Vec<String> {
        let state = self.state.lock();
        let NodeFile { profile, hints, registry, .. } = &state.file;
        let mut seen = BTreeSet::new();
        let all = hints.iter().cloned().chain(registry.pd_addresses()).chain([profile.pd.clone()]);
        all.filter(|address| seen.insert(address.clone())).collect()
    }

    /// The registry as the node saw it last.
    pub(crate) fn registry(&self) -> Registry {
        self.state.lock().file.registry.clone()
    }

    pub(crate) fn authorities(&self) -> Bundle {
        self.state.lock().authorities.clone()
    }

    pub(crate) fn certificate(&self) -> Certificate {
        self.state.lock().certificate.clone()
    }

    pub(crate) fn authority(&self) -> Option<Arc<Authority>> {
        self.state.lock().authority.clone()
    }

    /// Creates another authority for this node's cluster.
    pub(crate) fn new_authority(&self, now: SystemTime) -> Result<Authority> {
        let cluster = self.authorities().certificates().iter().find_map(Certificate::authority_of);
        Ok(Authority::for_cluster(cluster.ok_or(TrustError::NotAuthority)?, now)?)
    }

    pub(crate) fn has_member_data(&self) -> Result<bool> {
        Ok(self.files.exists(PD_DIRECTORY)?)
    }

    /// The node's record, as far as the node itself knows it.
    pub(crate) fn describe(&self, has_member: bool) -> Node {
        let state = self.state.lock();
        let State { file, authorities, certificate, .. } = &*state;
        let issuer = authorities.certificates().iter().find(|authority| certificate.names_issuer(authority));
        let report = Report {
            trusts: authorities.fingerprints(),
            issuer: issuer.map(Certificate::fingerprint),
            expires_at: Some(certificate.expires_at()),
            has_member,
        };
        Node {
            member: file.member.clone(),
            is_encrypted: self.is_encrypted,
            report,
            ..Node::new(certificate.public_key(), file.profile.clone())
        }
    }

    pub(crate) fn save_profile(&self, profile: Profile) -> Result<()> {
        self.change_file(|file| {
            if let Some(node) = file.registry.node_mut(self.id) {
                node.profile = profile.clone();
            }
            file.profile = profile;
        })
    }

    /// Stores a registry that was read from PD, and trusts its authorities.
    pub(crate) fn save_registry(&self, registry: &Registry) -> Result<()> {
        let trusted = registry.trust.fingerprints();
        if self.authorities().fingerprints() != trusted {
            let authorities = registry.trust.bundle()?;
            self.files.write(AUTHORITIES, authorities.to_pem().as_bytes())?;
            self.state.lock().authorities = authorities;
        }
        self.change_file(|file| {
            file.authorities_seen.extend(trusted);
            file.hints.clear();
            file.is_founding = false;
            file.registry = registry.for_nodes();
        })
    }

    pub(crate) fn save_certificate(&self, certificate: Certificate) -> Result<()> {
        self.files.write(NODE_CERTIFICATE, certificate.to_pem().as_bytes())?;
        self.state.lock().certificate = certificate;
        Ok(())
    }

    pub(crate) fn save_authority(&self, authority: Option<Authority>) -> Result<()> {
        match &authority {
            Some(authority) => self.files.write(AUTHORITY_KEY, authority.to_pem().as_bytes())?,
            None if self.authority().is_some() => self.files.remove(AUTHORITY_KEY)?,
            None => {}
        }
        self.state.lock().authority = authority.map(Arc::new);
        Ok(())
    }

    /// Records that the node was removed, and returns the error with which it stops.
    pub(crate) fn retire(&self) -> ClusterError {
        let saved = self
            .save_authority(None)
            .and_then(|()| self.change_file(|file| file.registry.deny(self.id, file.member.clone())));
        if let Err(error) = saved {
            tracing::warn!(%error, "failed to record the removal of this node");
        }
        Refusal::Removed(self.id).into()
    }

    fn change_file(&self, change: impl FnOnce(&mut NodeFile)) -> Result<()> {
        let mut state = self.state.lock();
        let mut file = state.file.clone();
        change(&mut file);
        if file != state.file {
            self.files.write(NODE_FILE, &encode(&file))?;
            state.file = file;
        }
        Ok(())
    }
}

/// The path is made absolute because denials are registered under the paths of the TLS files.
fn disk(path: &Path) -> Result<Box<dyn Files>> {
    Ok(Box::new(DiskFiles(std::path::absolute(path)?)))
}

/// Locks `tls/`, because the store locks the directory itself.
fn lock(path: &Path) -> Result<DirectoryLock> {
    let tls = path.join(TLS_DIRECTORY);
    create_private_directory(&tls)?;
    Ok(DirectoryLock::acquire(&tls)?)
}

fn check_no_data(files: &dyn Files) -> Result<()> {
    for name in DATA_DIRECTORIES {
        if files.exists(name)? && !files.exists(NODE_FILE)? {
            return Err(ClusterError::HasData(files.root().to_owned()));
        }
    }
    Ok(())
}

fn load_or_generate_key(files: &dyn Files) -> Result<NodeKey> {
    if files.exists(NODE_KEY)? {
        return Ok(NodeKey::from_pem(&files.read(NODE_KEY)?)?);
    }
    let key = NodeKey::generate()?;
    files.write(NODE_KEY, key.to_pem().as_bytes())?;
    Ok(key)
}
