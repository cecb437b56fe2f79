//! Set operations on shapes that mix areas, lines and points.
//!
//! The library combines areas. Lines are cut here, against the original edges, because the library rounds coordinates
//! to a grid and would not recognize a line that runs along a border.

use geo::line_intersection::{LineIntersection, line_intersection};
use geo::{BooleanOps, Coord, GeometryCollection, Intersects, Line, LineString, Point, Polygon, unary_union};
use tidewater_types::GeometryKind as Kind;

use super::{Overlay, by_position, narrowest, oriented};
use crate::Shape;
use crate::part::{leaves, rings};

/// Applies an operation, and returns the narrowest type that holds the result.
pub(super) fn combine(operation: Overlay, one: &Shape, other: &Shape) -> Shape {
    let (one, other) = (Parts::of(one), Parts::of(other));
    let polygons = combine_areas(operation, &one.polygons, &other.polygons);
    let (lines, points) = match operation {
        Overlay::Intersection => in_common(&one, &other, polygons.is_empty()),
        Overlay::Difference => (one.lines_outside(&other), one.points_outside(&other)),
        Overlay::Union => (
            [split(&one.lines, &other.polygons, &[]).outside, other.lines_outside(&one)].concat(),
            [one.points.clone(), other.points_outside(&one)].concat(),
        ),
        Overlay::Xor => (
            [one.lines_outside(&other), other.lines_outside(&one)].concat(),
            [one.points_outside(&other), other.points_outside(&one)].concat(),
        ),
    };
    let mut result = Parts { polygons, lines, points };
    result.drop_covered_points();
    result.into_shape(operation)
}

/// The members of a shape by dimension.
#[derive(Default)]
struct Parts {
    polygons: Vec<Polygon>,
    lines: Vec<LineString>,
    points: Vec<Point>,
}

impl Parts {
    /// Omits what lies within members of a higher dimension.
    fn of(shape: &Shape) -> Self {
        let mut parts = Self::default();
        for leaf in leaves(shape) {
            match leaf {
                Shape::Polygon(polygon) => parts.polygons.push(oriented(polygon)),
                Shape::LineString(line) => parts.lines.push(line),
                Shape::Point(point) => parts.points.push(point),
                // Stored geometries have no other simple types.
                _ => {}
            }
        }
        parts.lines = split(&parts.lines, &parts.polygons, &[]).outside;
        parts.drop_covered_points();
        parts
    }

    fn drop_covered_points(&mut self) {
        let mut points = std::mem::take(&mut self.points);
        points.retain(|point| !self.covers(point));
        points.sort_by(|one, other| by_position(&one.0, &other.0));
        points.dedup();
        self.points = points;
    }

    fn covers(&self, point: &Point) -> bool {
        self.points.contains(point)
            || self.lines.iter().any(|line| line.intersects(point))
            || self.polygons.iter().any(|polygon| polygon.intersects(point))
    }

    fn lines_outside(&self, other: &Self) -> Vec<LineString> {
        split(&self.lines, &other.polygons, &other.lines).outside
    }

    fn points_outside(&self, other: &Self) -> Vec<Point> {
        self.points.iter().copied().filter(|point| !other.covers(point)).collect()
    }

    fn into_shape(self, operation: Overlay) -> Shape {
        match (self.polygons.len(), self.lines.len(), self.points.len()) {
            (_, 0, 0) => narrowest(Kind::MultiPolygon, self.polygons),
            (0, 0, _) => narrowest(Kind::MultiPoint, self.points),
            (0, _, 0) => narrowest(Kind::MultiLineString, self.lines),
            _ => {
                let mut members: [Vec<Shape>; 3] = [
                    self.polygons.into_iter().map(Shape::from).collect(),
                    self.lines.into_iter().map(Shape::from).collect(),
                    self.points.into_iter().map(Shape::from).collect(),
                ];
                // MySQL lists the members of an intersection by ascending dimension.
                if operation == Overlay::Intersection {
                    members.reverse();
                }
                Shape::GeometryCollection(GeometryCollection(members.concat()))
            }
        }
    }
}

fn combine_areas(operation: Overlay, one: &[Polygon], other: &[Polygon]) -> Vec<Polygon> {
    match (operation, one, other) {
        (Overlay::Intersection, _, [])
        | (Overlay::Intersection | Overlay::Difference, [], _)
        | (_, [], []) => Vec::new(),
        // A polygon that nothing changes keeps its exact coordinates.
        (_, [polygon], []) | (_, [], [polygon]) => vec![polygon.clone()],
        _ => unary_union(one).boolean_op(&unary_union(other), operation).0,
    }
}

/// The lines and points of an intersection. If the areas do not overlap, their borders may still touch.
fn in_common(one: &Parts, other: &Parts, are_areas_apart: bool) -> (Vec<LineString>, Vec<Point>) {
    let borders: Vec<LineString> =
        if are_areas_apart { one.polygons.iter().flat_map(rings).cloned().collect() } else { Vec::new() };
    let mut lines = Vec::new();
    let mut points: Vec<Point> = one.points.iter().copied().filter(|point| other.covers(point)).collect();
    points.extend(other.points.iter().copied().filter(|point| one.covers(point)));
    for pieces in [
        split(&one.lines, &other.polygons, &other.lines),
        split(&other.lines, &one.polygons, &[]),
        split(&borders, &other.polygons, &[]),
    ] {
        lines.extend(pieces.inside);
        points.extend(pieces.touches);
    }
    (lines, points)
}

/// Lines, cut where they enter or leave another shape.
#[derive(Default)]
struct Pieces {
    inside: Vec<LineString>,
    outside: Vec<LineString>,
    /// Where outside pieces meet the shape. A vertex may also be the end of an inside piece.
    touches: Vec<Point>,
}

/// Cuts `lines` by the shape that consists of `polygons` and `paths`.
fn split(lines: &[LineString], polygons: &[Polygon], paths: &[LineString]) -> Pieces {
    let borders: Vec<Line> =
        polygons.iter().flat_map(rings).chain(paths).flat_map(|line| line.lines()).collect();
    let mut pieces = Pieces::default();
    for line in lines {
        let mut was_inside = None;
        for edge in line.lines().filter(|edge| edge.start != edge.end) {
            let (met, shared) = meetings(edge, &borders);
            let mut cuts = vec![edge.start, edge.end];
            cuts.extend_from_slice(&met);
            cuts.sort_by(|one, other| position(edge, *one).total_cmp(&position(edge, *other)));
            cuts.dedup();
            for (&from, &to) in cuts.iter().zip(&cuts[1..]) {
                let middle = (from + to) / 2.0;
                let along = position(edge, middle);
                let is_inside = shared.iter().any(|(low, high)| (*low..=*high).contains(&along))
                    || polygons.iter().any(|polygon| polygon.intersects(&Point(middle)));
                if !is_inside && was_inside != Some(true) && met.contains(&from) {
                    pieces.touches.push(Point(from));
                }
                if !is_inside && to == edge.end && met.contains(&to) {
                    pieces.touches.push(Point(to));
                }
                let side = if is_inside { &mut pieces.inside } else { &mut pieces.outside };
                match side.last_mut() {
                    Some(piece) if was_inside == Some(is_inside) => {
                        // A cut that does not change the side is not a vertex of the result.
                        if from != edge.start {
                            piece.0.pop();
                        }
                        piece.0.push(to);
                    }
                    _ => side.push(LineString(vec![from, to])),
                }
                was_inside = Some(is_inside);
            }
        }
    }
    pieces
}

/// Returns where an edge meets the borders, and the ranges of [`position`] in which it runs along one.
fn meetings(edge: Line, borders: &[Line]) -> (Vec<Coord>, Vec<(f64, f64)>) {
    let (mut met, mut shared) = (Vec::new(), Vec::new());
    for meeting in borders.iter().filter_map(|border| line_intersection(edge, *border)) {
        match meeting {
            LineIntersection::SinglePoint { intersection, .. } => met.push(intersection),
            LineIntersection::Collinear { intersection } => {
                met.extend([intersection.start, intersection.end]);
                let (start, end) = (position(edge, intersection.start), position(edge, intersection.end));
                shared.push((start.min(end), start.max(end)));
            }
        }
    }
    (met, shared)
}

/// A number that increases from the start of an edge to its end.
fn position(edge: Line, coord: Coord) -> f64 {
    (coord.x - edge.start.x) * edge.dx() + (coord.y - edge.start.y) * edge.dy()
}
