//! A quadtree over the whole plane, whose cells are numbered along the Z curve.
//!
//! A cell's number is its path from the root, two bits a level, then a one, then zeros: all cells inside it are one
//! range of numbers around its own. A row is entered in the cells (four at most) that cover its bounding box. A search
//! reads the ranges of the cells that cover its own box, and the single numbers of the cells around these.
//!
//! The axes are logarithmic, so that degrees and metres both have fine cells without a declared extent.

use std::ops::RangeInclusive;

use geo::BoundingRect;
use tidewater_types::Geometry;

const LEVELS: u32 = 31;
/// Cells along one side of a row's box, and of a search's.
const ROW_SIDE_MAX: u64 = 2;
const SEARCH_SIDE_MAX: u64 = 4;

/// The cells under which an index has a geometry; none if it is empty.
pub fn cells(geometry: &Geometry) -> Vec<u64> {
    cover(geometry, ROW_SIDE_MAX).unwrap_or_default()
}

/// Sorted, disjoint ranges that have a cell of each geometry whose box meets that of this one; `None` if it is empty.
pub fn cell_ranges(window: &Geometry) -> Option<Vec<RangeInclusive<u64>>> {
    let mut ranges = Vec::new();
    for cell in cover(window, SEARCH_SIDE_MAX)? {
        let inside = (1 << cell.trailing_zeros()) - 1;
        ranges.push(cell - inside..=cell + inside);
        let around =
            (cell.trailing_zeros() / 2 + 1..=LEVELS).map(|height| (cell >> (2 * height) | 1) << (2 * height));
        ranges.extend(around.map(|cell| cell..=cell));
    }
    ranges.sort_by_key(|range| *range.start());
    ranges.dedup();
    Some(ranges)
}

/// The smallest cells of which a few cover the bounding box.
fn cover(geometry: &Geometry, side_max: u64) -> Option<Vec<u64>> {
    let bounds = geometry.shape.bounding_rect()?;
    let sides = [(bounds.min().x, bounds.max().x), (bounds.min().y, bounds.max().y)];
    let sides_at = |height: u32| sides.map(|(min, max)| position(min) >> height..=position(max) >> height);
    let height = (0..=LEVELS)
        .find(|height| sides_at(*height).iter().all(|side| side.end() - side.start() < side_max))?;
    let [xs, ys] = sides_at(height);
    Some(
        xs.flat_map(|x| ys.clone().map(move |y| (spread(x) << 2 | spread(y) << 1 | 1) << (2 * height)))
            .collect(),
    )
}

/// The bits of a float are a logarithm that every machine computes alike: five of the exponent, 25 of the fraction.
fn position(coordinate: f64) -> u64 {
    const HALF: u64 = 1 << (LEVELS - 1);
    let magnitude = (((1.0 + coordinate.abs()).to_bits() - 1f64.to_bits()) >> 27).min(HALF - 1);
    if coordinate < 0.0 { HALF - 1 - magnitude } else { HALF + magnitude }
}

/// Puts a zero before each bit.
fn spread(bits: u64) -> u64 {
    (0..LEVELS).map(|bit| (bits >> bit & 1) << (2 * bit)).sum()
}

#[cfg(test)]
mod tests {
    use geo::{Intersects, Rect};
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn boxed(from: (f64, f64), to: (f64, f64)) -> Geometry {
        Geometry { srid: 0, shape: Rect::new(from, to).into() }
    }

    fn finds(window: &Geometry, row: &Geometry) -> bool {
        let (ranges, cells) = (cell_ranges(window).unwrap(), cells(row));
        assert!(ranges.is_sorted_by(|one, other| one.end() < other.start()) && cells.len() <= 4);
        cells.iter().any(|cell| ranges.iter().any(|range| range.contains(cell)))
    }

    #[test]
    fn a_search_finds_every_box_that_meets_its_own() {
        let mut random = SmallRng::seed_from_u64(1);
        for _ in 0..5000 {
            let scale = 10f64.powi(random.random_range(-9..12));
            let mut corner = || {
                (f64::from(random.random_range(-4..9)) * scale, f64::from(random.random_range(-4..9)) * scale)
            };
            let (window, row) = (boxed(corner(), corner()), boxed(corner(), corner()));
            assert!(finds(&window, &row) || !window.shape.intersects(&row.shape), "{window:?} {row:?}");
        }
    }

    #[test]
    fn a_search_leaves_out_the_next_town() {
        assert!(!finds(&boxed((9.9, 53.5), (10.1, 53.6)), &boxed((10.7, 53.9), (10.7, 53.9))));
    }

    #[test]
    fn numbers_of_cells_are_a_stored_format() {
        assert_eq!(cells(&boxed((1.0, 0.0), (1.0, 0.0))), [0b11 << 61 | 1 << 52 | 1]);
    }
}
