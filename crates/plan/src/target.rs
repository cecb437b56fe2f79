//! The stores that a plan is made for.

use tidewater_expr::pushdown::Dialect;

/// What the stores are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum PushdownTarget {
    /// Ours: they evaluate all that we do.
    #[default]
    Tidewater,
    /// Any TiKV: they evaluate what has a public signature.
    Tikv,
}

impl PushdownTarget {
    /// How expressions are written for them.
    pub fn dialect(self) -> Dialect {
        match self {
            PushdownTarget::Tidewater => Dialect::Tidewater,
            PushdownTarget::Tikv => Dialect::Public,
        }
    }
}
