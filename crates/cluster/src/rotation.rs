//! The trusted authorities, and the three steps that replace them. Each step waits for the reports of all nodes.
//!
//! | Step | Trusted | Signs |
//! | --- | --- | --- |
//! | 1. Trust | old, new | old |
//! | 2. Reissue | old, new | new |
//! | 3. Drop | new | new |
//!
//! The old private key is not needed, so the same steps recover from its loss.

use serde::{Deserialize, Serialize};
use tidewater_trust::internal::{Bundle, Certificate, Fingerprint, NodeId};

use crate::error::Result;
use crate::registry::Node;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Trust {
    /// Oldest first.
    authorities: Vec<Trusted>,
    /// The authority that issues certificates; `None` if its key was lost.
    pub(crate) signer: Option<Fingerprint>,
    /// Becomes the signer when all nodes trust it.
    pub(crate) next: Option<Fingerprint>,
    /// Whether a node has been removed since the newest authority was created. That node may have read its key.
    #[serde(default)]
    pub(crate) is_exposed: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Trusted {
    fingerprint: Fingerprint,
    pem: String,
}

/// The step that a rotation has reached.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RotationStep {
    /// 1, 2 or 3.
    pub number: u8,
    /// What nodes do in this step.
    pub action: &'static str,
    /// The nodes that have not done it yet.
    pub waiting_for: Vec<NodeId>,
    /// Whether a node was removed during this rotation, so that another is needed.
    pub is_exposed: bool,
}

impl Trust {
    pub(crate) fn new(authority: &Certificate) -> Self {
        let mut trust = Self { authorities: Vec::new(), signer: None, next: None, is_exposed: false };
        trust.propose(authority);
        trust.signer = trust.next.take();
        trust
    }

    pub(crate) fn propose(&mut self, authority: &Certificate) {
        self.authorities.push(Trusted { fingerprint: authority.fingerprint(), pem: authority.to_pem() });
        self.next = Some(authority.fingerprint());
        self.is_exposed = false;
    }

    pub(crate) fn fingerprints(&self) -> Vec<Fingerprint> {
        self.authorities.iter().map(|trusted| trusted.fingerprint).collect()
    }

    pub(crate) fn bundle(&self) -> Result<Bundle> {
        let pem: String = self.authorities.iter().map(|trusted| trusted.pem.as_str()).collect();
        Ok(Bundle::from_pem(pem.as_bytes())?)
    }

    /// The only authority, unless it is being replaced.
    pub(crate) fn settled(&self) -> Option<Fingerprint> {
        self.signer.filter(|_| self.authorities.len() == 1)
    }

    /// The current step; `None` if no rotation is in progress.
    pub(crate) fn step(&self, nodes: &[Node]) -> Option<RotationStep> {
        let step = |number: u8, action: &'static str, is_done: &dyn Fn(&Node) -> bool| {
            let waiting_for = nodes.iter().filter(|node| !is_done(node)).map(|node| node.id).collect();
            RotationStep { number, action, waiting_for, is_exposed: self.is_exposed }
        };
        if let Some(next) = self.next {
            return Some(step(1, "trust the new authority", &|node| node.report.trusts.contains(&next)));
        }
        if self.authorities.len() > 1 {
            return Some(step(2, "obtain new certificates", &|node| node.report.issuer == self.signer));
        }
        let last = step(3, "drop the old authority", &|node| node.report.trusts.len() <= 1);
        Some(last).filter(|last| !last.waiting_for.is_empty())
    }

    /// Begins the next step if all nodes have completed the current one.
    pub(crate) fn advance(&mut self, nodes: &[Node]) {
        if self.step(nodes).is_none_or(|step| !step.waiting_for.is_empty()) {
            return;
        }
        match (self.next.take(), self.signer) {
            (Some(next), _) => self.signer = Some(next),
            (None, Some(signer)) => self.authorities.retain(|trusted| trusted.fingerprint == signer),
            (None, None) => {}
        }
    }
}
