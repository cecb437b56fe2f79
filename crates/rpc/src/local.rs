//! Direct calls between the components of one process.
//!
//! A store and a PD member register in the [`Colocated`] of their process while they run. [`LocalConnector`] and
//! [`LocalPd`] wrap the network clients, look there on every call, and use the network if they find nothing. A direct
//! call reaches the same handler as a message, so the component makes the same epoch and lease checks.

mod pd;
mod store;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use tidewater_proto::{PdService, StoreService};

pub use self::pd::LocalPd;
pub use self::store::LocalConnector;

/// The store and the PD member that currently run in a process. Clones share them.
#[derive(Clone, Default)]
pub struct Colocated(Arc<Components>);

#[derive(Default)]
struct Components {
    store: RwLock<Option<Store>>,
    member: RwLock<Option<Member>>,
    member_id: AtomicU64,
}

struct Store {
    address: String,
    service: Arc<dyn StoreService>,
}

struct Member {
    service: Arc<dyn PdService>,
    leads: Box<dyn Fn(u64) -> bool + Send + Sync>,
}

/// Removes a component from its [`Colocated`] when dropped. Calls that have begun continue.
#[must_use]
pub struct Registration {
    components: Arc<Components>,
    remove: fn(&Components),
}

impl Colocated {
    /// Registers the store under the address that PD knows it by.
    ///
    /// # Panics
    /// If a store is registered already.
    pub fn register_store(&self, address: &str, service: Arc<dyn StoreService>) -> Registration {
        let previous = self.0.store.write().replace(Store { address: address.to_owned(), service });
        assert!(previous.is_none(), "a process has one store at a time");
        Registration { components: self.0.clone(), remove: |components| remove(&components.store) }
    }

    /// Registers the PD member. `leads` tells whether it leads the cluster with the given ID. That only selects the
    /// route: `service` must check its own lease.
    ///
    /// # Panics
    /// If a member is registered already.
    pub fn register_member(
        &self,
        service: Arc<dyn PdService>,
        leads: impl Fn(u64) -> bool + Send + Sync + 'static,
    ) -> Registration {
        let previous = self.0.member.write().replace(Member { service, leads: Box::new(leads) });
        assert!(previous.is_none(), "a process has one PD member at a time");
        Registration { components: self.0.clone(), remove: |components| remove(&components.member) }
    }

    /// Records the ID of the PD member that is about to register.
    pub fn set_member_id(&self, member_id: u64) {
        self.0.member_id.store(member_id, Ordering::Relaxed);
    }

    /// The ID of the PD member, while one is registered.
    pub fn member_id(&self) -> Option<u64> {
        self.0.member.read().as_ref().map(|_| self.0.member_id.load(Ordering::Relaxed))
    }

    fn store_at(&self, address: &str) -> Option<Arc<dyn StoreService>> {
        let store = self.0.store.read();
        store.as_ref().filter(|store| store.address == address).map(|store| store.service.clone())
    }

    fn leader_of(&self, cluster_id: u64) -> Option<Arc<dyn PdService>> {
        let member = self.0.member.read();
        member.as_ref().filter(|member| (member.leads)(cluster_id)).map(|member| member.service.clone())
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        (self.remove)(&self.components);
    }
}

/// This may be the last reference, so the component is dropped outside the lock.
fn remove<T>(slot: &RwLock<Option<T>>) {
    let component = slot.write().take();
    drop(component);
}
