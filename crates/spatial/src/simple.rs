//! Whether a shape is free of repeated points and self-intersections.

use geo::coordinate_position::CoordPos::{self, Inside, OnBoundary};
use geo::dimensions::Dimensions;
use geo::line_intersection::{LineIntersection, line_intersection};
use geo::{Intersects, Line, LineString, Relate};

use crate::error::guarded;
use crate::part::{leaves, rings};
use crate::{Shape, SpatialError};

/// Implements `ST_IsSimple`. As in MySQL, a polygon is assumed to be valid. The cost is quadratic in the edges.
pub fn is_simple(shape: &Shape) -> Result<bool, SpatialError> {
    let forbidden: &[(CoordPos, CoordPos)] = match shape {
        Shape::MultiPolygon(_) => &[],
        Shape::MultiLineString(_) => &[(Inside, Inside), (Inside, OnBoundary), (OnBoundary, Inside)],
        _ => &[(Inside, Inside)],
    };
    let collide = |one: &Shape, other: &Shape| {
        !forbidden.is_empty() && one.intersects(other) && {
            let matrix = one.relate(other);
            forbidden.iter().any(|(first, second)| matrix.get(*first, *second) != Dimensions::Empty)
        }
    };
    let parts = leaves(shape);
    guarded(|| {
        let is_apart = |at: usize| parts[..at].iter().all(|earlier| !collide(earlier, &parts[at]));
        parts.iter().all(is_simple_part) && (0..parts.len()).all(is_apart)
    })
}

fn is_simple_part(part: &Shape) -> bool {
    match part {
        Shape::LineString(line) => !repeats_point(line) && !meets_itself(line),
        Shape::Polygon(polygon) => !rings(polygon).any(repeats_point),
        _ => true,
    }
}

fn repeats_point(line: &LineString) -> bool {
    line.lines().any(|edge| edge.start == edge.end)
}

fn meets_itself(line: &LineString) -> bool {
    let edges: Vec<Line> = line.lines().collect();
    let are_adjacent = |first: usize, second: usize| {
        first + 1 == second || (first == 0 && second + 1 == edges.len() && line.is_closed())
    };
    let meet = |first: usize, second: usize| match line_intersection(edges[first], edges[second]) {
        None => false,
        Some(LineIntersection::SinglePoint { .. }) => !are_adjacent(first, second),
        Some(LineIntersection::Collinear { intersection }) => {
            intersection.start != intersection.end || !are_adjacent(first, second)
        }
    };
    (0..edges.len()).any(|second| (0..second).any(|first| meet(first, second)))
}
