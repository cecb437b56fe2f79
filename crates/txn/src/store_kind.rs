//! Which program the stores of a cluster run, judged by the versions that they have registered with PD.
//!
//! Tidewater 0.1.0 and 0.1.1 register a bare `0.1.x`. Later releases append their range of cluster versions, so they
//! stay recognizable whatever their number. Every other version with a major number is TiKV's. TiDB's `unistore`, which
//! imitates TiKV, registers an address without a version, as no release of Tidewater does.

use tidewater_proto::internal::VersionRange;
use tidewater_proto::metapb::{Store, StoreState};

use crate::tikv::ClusterError;

/// The oldest TiKV release that understands all requests and plan fragments, as its major and minor number.
pub(crate) const TIKV_VERSION_MIN: (u32, u32) = (8, 5);

/// The program that the stores run. It does not change during the life of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StoreKind {
    /// Tidewater's stores, of any release.
    #[default]
    Tidewater,
    /// TiKV, which has none of Tidewater's protocol extensions.
    Tikv,
}

impl StoreKind {
    /// Recognizes the version of one store.
    pub fn of_version(version: &str) -> Option<Self> {
        match release(version)? {
            _ if VersionRange::from_store_version(version) != VersionRange::default() => {
                Some(Self::Tidewater)
            }
            (0, 1) => Some(Self::Tidewater),
            (0, _) => None,
            _ => Some(Self::Tikv),
        }
    }

    /// Recognizes a cluster by PD's list of stores. Removed stores and TiFlash do not count.
    pub fn of_stores(stores: &[Store]) -> Result<Self, ClusterError> {
        let (mut own, mut tikv, mut unknown) = (None, Vec::new(), None);
        for store in stores.iter().filter(|store| holds_rows(store)) {
            match Self::of_version(&store.version) {
                Some(Self::Tidewater) => own = own.or(Some(store)),
                Some(Self::Tikv) => tikv.extend(release(&store.version).map(|release| (release, store))),
                None if store.version.is_empty() => tikv.push((TIKV_VERSION_MIN, store)),
                None => unknown = unknown.or(Some(store)),
            }
        }
        match (own, tikv.into_iter().min_by_key(|(release, _)| *release), unknown) {
            (Some(own), Some((_, tikv)), _) => {
                Err(ClusterError::Mixed { tidewater: describe(own), tikv: describe(tikv) })
            }
            (Some(_), None, _) => Ok(Self::Tidewater),
            (None, Some((release, store)), _) if release < TIKV_VERSION_MIN => {
                Err(ClusterError::TikvTooOld { store: describe(store) })
            }
            (None, _, Some(store)) => Err(ClusterError::UnknownStore { store: describe(store) }),
            (None, Some(_), None) => Ok(Self::Tikv),
            (None, None, None) => Err(ClusterError::NoStores),
        }
    }
}

/// TiFlash's compute nodes are labeled `tiflash_compute`.
pub(crate) fn is_tiflash(store: &Store) -> bool {
    store.labels.iter().any(|label| label.key == "engine" && label.value.starts_with("tiflash"))
}

fn holds_rows(store: &Store) -> bool {
    // A rebuilt PD knows only the ID of a store until that store has started again.
    !is_tiflash(store)
        && !store.address.is_empty()
        && store.state() != StoreState::Tombstone
        && !store.physically_destroyed
}

fn release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.strip_prefix('v').unwrap_or(version).split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn describe(store: &Store) -> String {
    format!("store {} at {} (version \"{}\")", store.id, store.address, store.version)
}

#[cfg(test)]
mod tests {
    use tidewater_proto::internal::own_store_version;
    use tidewater_proto::metapb::StoreLabel;

    use super::*;

    /// Each store is a version, optionally followed by its state or the value of its `engine` label.
    fn recognize(stores: &[&str]) -> String {
        let store = |text: &&str| {
            let (version, detail) = text.split_once(' ').unwrap_or((text, ""));
            let mut store =
                Store { version: version.to_owned(), address: "a:1".to_owned(), ..Default::default() };
            match detail {
                "" => {}
                "offline" => store.set_state(StoreState::Offline),
                "tombstone" => store.set_state(StoreState::Tombstone),
                "placeholder" => store.address.clear(),
                "destroyed" => store.physically_destroyed = true,
                engine => store.labels.push(StoreLabel { key: "engine".into(), value: engine.into() }),
            }
            store
        };
        let found = StoreKind::of_stores(&stores.iter().map(store).collect::<Vec<_>>());
        let text = found.map_or_else(|error| format!("{error:?}"), |kind| format!("{kind:?}"));
        text.split(' ').next().unwrap().to_owned()
    }

    #[test]
    fn clusters_are_recognized_by_their_stores() {
        let (current, future) = (own_store_version("0.1.2", true), own_store_version("9.0.0", false));
        let cases: &[(&[&str], &str)] = &[
            (&["0.1.0"], "Tidewater"),
            (&["0.1.1", current.as_str(), " placeholder"], "Tidewater"),
            (&[future.as_str()], "Tidewater"),
            (&["0.1.1", "8.5.0 tombstone"], "Tidewater"),
            (&["8.5.0", "v8.5.3", "9.0.0-beta.2", "10.0.0"], "Tikv"),
            (&["8.5.0 tikv", "v7.1.0 tiflash", "v7.1.0 tiflash_compute"], "Tikv"),
            (&["8.5.0", "6.5.0 tombstone", "0.1.1 destroyed"], "Tikv"),
            (&["8.5.0", "8.1.2 offline"], "TikvTooOld"),
            (&["8.5.0", "0.1.1"], "Mixed"),
            (&["4.0.0", future.as_str()], "Mixed"),
            (&[""], "Tikv"),
            (&[" placeholder"], "NoStores"),
            (&["8.5.0", "0.9.0"], "UnknownStore"),
            (&["None"], "UnknownStore"),
            (&["v8.5.0 tiflash", "8.5.0 tombstone"], "NoStores"),
            (&[], "NoStores"),
        ];
        for (stores, expected) in cases {
            assert_eq!(recognize(stores), *expected, "{stores:?}");
        }
    }
}
