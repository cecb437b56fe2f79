//! Stores the registry, and the private keys of its authorities, in PD's key store.

use tidewater_trust::internal::{Authority, Fingerprint};

use crate::error::{ClusterError, Result};
use crate::link::{Link, Write};
use crate::registry::{Registry, decode, encode};

pub(crate) const REGISTRY_KEY: &str = "/tidewater/nodes/registry";
/// Each conflict means that another writer has succeeded, so this bounds only extreme contention.
const ATTEMPTS_MAX: usize = 64;

/// The registry as of one revision.
pub(crate) struct Stored {
    pub(crate) revision: i64,
    pub(crate) registry: Registry,
}

fn authority_key(fingerprint: Fingerprint) -> String {
    format!("/tidewater/nodes/authority/{fingerprint}")
}

/// Returns `None` in a new or rebuilt PD.
pub(crate) async fn load_if_exists(link: &dyn Link) -> Result<Option<Stored>> {
    let Some((revision, bytes)) = link.get(REGISTRY_KEY).await? else { return Ok(None) };
    Ok(Some(Stored { revision, registry: decode("the cluster's list of nodes", &bytes)? }))
}

pub(crate) async fn load(link: &dyn Link) -> Result<Stored> {
    let missing = || ClusterError::Unavailable("PD has no list of nodes yet".to_owned());
    load_if_exists(link).await?.ok_or_else(missing)
}

pub(crate) async fn load_authority(link: &dyn Link, fingerprint: Fingerprint) -> Result<Authority> {
    let replaced = || ClusterError::Unavailable("the authority has just been replaced".to_owned());
    let (_, pem) = link.get(&authority_key(fingerprint)).await?.ok_or_else(replaced)?;
    Ok(Authority::from_pem(&pem)?)
}

/// Replaces `old` unless it has changed, and returns whether it did. The same transaction stores the keys of `added`
/// and deletes those of the authorities that are no longer trusted.
pub(crate) async fn swap(
    link: &dyn Link,
    old: Option<&Stored>,
    new: &Registry,
    added: &[&Authority],
) -> Result<bool> {
    let mut writes: Vec<Write> = vec![(REGISTRY_KEY.to_owned(), Some(encode(new)))];
    let trusted = new.trust.fingerprints();
    for authority in added {
        let fingerprint = authority.certificate().fingerprint();
        if trusted.contains(&fingerprint) {
            writes.push((authority_key(fingerprint), Some(authority.to_pem().into_bytes())));
        }
    }
    for fingerprint in old.map(|old| old.registry.trust.fingerprints()).unwrap_or_default() {
        if !trusted.contains(&fingerprint) {
            writes.push((authority_key(fingerprint), None));
        }
    }
    link.swap(REGISTRY_KEY, old.map_or(0, |old| old.revision), writes).await
}

/// Applies `change` to the current registry, again after each conflict, and returns the result.
pub(crate) async fn update(
    link: &dyn Link,
    added: &[&Authority],
    change: &(dyn Fn(&mut Registry) -> Result<()> + Sync),
) -> Result<Registry> {
    for _ in 0..ATTEMPTS_MAX {
        let stored = load(link).await?;
        let mut registry = stored.registry.clone();
        change(&mut registry)?;
        if registry == stored.registry || swap(link, Some(&stored), &registry, added).await? {
            return Ok(registry);
        }
    }
    Err(ClusterError::Unavailable("the list of nodes changes too often".to_owned()))
}
