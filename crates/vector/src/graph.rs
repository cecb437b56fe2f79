//! What building and searching share: the graph's parameters, its distance function and the stored format.
//!
//! ```text
//! format version, metric, dimensions, row count, member count    little-endian u32 each
//! members: (node, row), sorted                                   little-endian u32 each
//! the graph with its vectors                                     USearch's format
//! ```
//!
//! Equal vectors would link only to each other and trap a search. Therefore each distinct vector is one node, keyed by
//! its first row, and its other rows are listed as *members* of that node.

use std::borrow::Cow;
use std::io;

use tidewater_chunk::vectorized;
use tidewater_types::vector::Metric;
use usearch::{IndexOptions, MetricKind, ScalarKind};

pub(crate) const FORMAT_VERSION: u32 = 1;
/// The node, absent from the graph, whose members are the rows with a NULL distance.
pub(crate) const NULL_NODE: u32 = u32::MAX;
/// `M`: links per node in the upper layers. The lowest layer has twice as many.
pub(crate) const CONNECTIVITY: usize = 16;
/// `efConstruction`: candidates for the links of a new node.
const BUILD_WIDTH: usize = 96;

pub(crate) fn empty(metric: Metric, dimensions: usize) -> io::Result<usearch::Index> {
    let options = IndexOptions {
        dimensions: dimensions + usize::from(metric == Metric::Cosine),
        // Replaced by `set_metric`.
        metric: MetricKind::L2sq,
        quantization: ScalarKind::F32,
        connectivity: CONNECTIVITY,
        expansion_add: BUILD_WIDTH,
        // A search is as wide as the number of results that it requests.
        expansion_search: 1,
        multi: false,
    };
    usearch::Index::new(&options).map_err(io::Error::other)
}

/// Makes the graph use the kernels of the SQL functions. USearch's own SIMD kernels are a large optional C library.
pub(crate) fn set_metric(graph: &mut usearch::Index, metric: Metric) {
    let dimensions = graph.dimensions();
    graph.change_metric::<f32>(Box::new(move |a, b| {
        // SAFETY: USearch passes two vectors of the graph's dimensions. They are aligned, being a query, in its own
        // allocation, or in a buffer whose alignment `Index::load` has checked.
        let (a, b) =
            unsafe { (std::slice::from_raw_parts(a, dimensions), std::slice::from_raw_parts(b, dimensions)) };
        let distance = vectorized(
            &mut [(); 0],
            #[inline(always)]
            |_| distance(metric, a, b),
        );
        // USearch is compiled on the assumption that numbers are finite.
        distance.map_or(f32::MAX, |distance| (distance as f32).clamp(f32::MIN, f32::MAX))
    }));
}

/// The vector as the graph holds it, or `None` if all its distances are NULL.
///
/// For cosine distance, an additional element saves computing the norm again. It is the norm's square root, which
/// cannot overflow.
pub(crate) fn point(metric: Metric, vector: &[f32]) -> Option<Cow<'_, [f32]>> {
    if metric != Metric::Cosine {
        return Some(Cow::Borrowed(vector));
    }
    let norm = vector.iter().copied().map(f64::from).map(|x| x * x).sum::<f64>().sqrt();
    (norm > 0.0).then(|| [vector, &[norm.sqrt() as f32]].concat().into())
}

/// The distance between two [points](point).
#[inline(always)]
fn distance(metric: Metric, a: &[f32], b: &[f32]) -> Option<f64> {
    let (Metric::Cosine, [a @ .., a_root], [b @ .., b_root]) = (metric, a, b) else {
        return metric.distance(a, b);
    };
    let roots = f64::from(*a_root) * f64::from(*b_root);
    Some(1.0 + Metric::NegativeInnerProduct.distance(a, b)? / (roots * roots))
}
