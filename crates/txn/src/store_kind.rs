//! Which program the stores of a cluster run.

/// The program that the stores run. It does not change during the life of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StoreKind {
    /// Tidewater's stores, of any release.
    #[default]
    Tidewater,
    /// TiKV, which has none of Tidewater's protocol extensions.
    Tikv,
}
