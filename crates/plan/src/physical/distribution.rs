//! Which nodes of a plan run in several workers, and how rows get to them.
//!
//! A *stage* is a node with an exchange below it, and the nodes above it that stay in its workers. Above a stage the
//! rows of all workers are gathered. A plan says nothing of how many workers there are: with one, it runs as if all
//! nodes were [`Distribution::Single`].

use tidewater_expr::Expr;

/// Rows that an input gives before an exchange starts workers.
pub const FEW_ROWS: usize = 16 * 1024;

/// A build side of fewer rows is hashed by every worker.
pub const BROADCAST_ROWS_MAX: usize = 256 * 1024;

/// How the input of a node is divided among workers.
///
/// An aggregation whose workers do not have whole groups computes partial results in them, and ends its stage. So does
/// a sort that no window follows: its rows are merged.
#[derive(Clone, Debug, Default)]
pub enum Distribution {
    /// One task gets all rows.
    #[default]
    Single,
    /// Any worker takes any chunk.
    InTurn,
    /// Rows with equal values of these expressions go to the same worker.
    ByKeys(Vec<Expr>),
    /// Both sides of a hash join go to the workers by its keys.
    ByJoinKeys,
    /// Every worker gets all of a hash join's build side, if that turns out small; otherwise as `ByJoinKeys`.
    Broadcast,
    /// The node runs in the workers of its only child.
    AsInput {
        /// The node is an aggregation, and all rows of a group are in one of these workers.
        has_whole_groups: bool,
    },
}

impl Distribution {
    /// Whether workers may compute an expression: it gives the same value whenever and wherever it is computed.
    pub fn allows(expr: &Expr) -> bool {
        expr.is_deterministic() && !expr.may_wait()
    }
}
