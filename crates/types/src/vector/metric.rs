//! Distances between vectors.
//!
//! The loops are always inlined, so that a caller can compile them for wider vector instructions. The order of the
//! additions is fixed, so every processor computes the same result.

/// Independent partial sums: four AVX2 registers, which hides the latency of an addition.
const LANES: usize = 32;

/// A measure of the distance between two vectors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Metric {
    /// Euclidean distance.
    L2 = 1,
    /// One minus the cosine of the angle.
    Cosine = 2,
    /// The inner product, negated so that the most similar vector sorts first.
    NegativeInnerProduct = 3,
    /// Manhattan distance.
    L1 = 4,
}

impl Metric {
    const ALL: [Self; 4] = [Self::L2, Self::Cosine, Self::NegativeInnerProduct, Self::L1];

    /// The number that identifies the metric in stored data.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// The inverse of [`code`](Self::code).
    pub fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|metric| metric.code() == code)
    }

    /// The SQL function that computes it, in lower case.
    pub const fn function(self) -> &'static str {
        match self {
            Self::L2 => "vec_l2_distance",
            Self::Cosine => "vec_cosine_distance",
            Self::NegativeInnerProduct => "vec_negative_inner_product",
            Self::L1 => "vec_l1_distance",
        }
    }

    /// The inverse of [`function`](Self::function).
    pub fn from_function(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|metric| metric.function() == name)
    }

    /// The name that EXPLAIN shows.
    pub fn name(self) -> &'static str {
        match self {
            Self::L2 => "L2",
            Self::Cosine => "COSINE",
            Self::NegativeInnerProduct => "INNER_PRODUCT",
            Self::L1 => "L1",
        }
    }

    /// The distance between two vectors of the same length. A zero vector has no cosine distance.
    #[inline(always)]
    pub fn distance(self, a: &[f32], b: &[f32]) -> Option<f64> {
        Some(match self {
            Self::L2 => sum(a, b, |x, y| (x - y) * (x - y), |x, y| (x - y) * (x - y)).sqrt(),
            Self::L1 => sum(a, b, |x, y| (x - y).abs(), |x, y| (x - y).abs()),
            Self::NegativeInnerProduct => 0.0 - inner_product(a, b),
            Self::Cosine => {
                let norms = (inner_product(a, a) * inner_product(b, b)).sqrt();
                if norms == 0.0 {
                    return None;
                }
                1.0 - (inner_product(a, b) / norms).clamp(-1.0, 1.0)
            }
        })
    }
}

#[inline(always)]
fn inner_product(a: &[f32], b: &[f32]) -> f64 {
    sum(a, b, |x, y| x * y, |x, y| x * y)
}

/// Adds the terms in single precision, as TiDB does, and again in double precision after an overflow or underflow.
#[inline(always)]
fn sum(a: &[f32], b: &[f32], term: impl Fn(f32, f32) -> f32, wide_term: impl Fn(f64, f64) -> f64) -> f64 {
    let ((a_groups, a_rest), (b_groups, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut total = 0.0;
    if !a_groups.is_empty() {
        let mut lanes = [0.0; LANES];
        for (a, b) in a_groups.iter().zip(b_groups) {
            for lane in 0..LANES {
                lanes[lane] += term(a[lane], b[lane]);
            }
        }
        total = add_lanes(&lanes);
    }
    for (x, y) in a_rest.iter().zip(b_rest) {
        total += term(*x, *y);
    }
    if total.is_normal() {
        return f64::from(total);
    }
    a.iter().zip(b).fold(0.0, |total, (x, y)| total + wide_term(f64::from(*x), f64::from(*y)))
}

/// Not inlined, so that the shape of this reduction does not limit the vector width of the caller's loop.
#[inline(never)]
fn add_lanes(lanes: &[f32; LANES]) -> f32 {
    let quarter: [f32; LANES / 4] =
        std::array::from_fn(|at| (lanes[at] + lanes[at + 8]) + (lanes[at + 16] + lanes[at + 24]));
    quarter.iter().sum()
}
