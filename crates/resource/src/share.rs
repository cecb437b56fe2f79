//! Max-min fair division of a rate.

/// Returns the part of `rate` that a node may use, given the demands of the other nodes.
///
/// A node that wants more than it has demands infinity. Such nodes get equal parts of what the others leave.
pub fn fair_share(rate: f64, mut other_demands: Vec<f64>) -> f64 {
    other_demands.sort_by(f64::total_cmp);
    let (mut remaining, mut nodes) = (rate, other_demands.len() as f64 + 1.0);
    for demand in other_demands {
        remaining -= demand.min(remaining / nodes);
        nodes -= 1.0;
    }
    remaining
}
