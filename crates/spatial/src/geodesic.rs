//! Distances and buffers on the ellipsoid, where an edge is the shortest path between its ends.

use geo::{
    Bearing, BooleanOps, Coord, CoordsIter, Destination, Distance, Geodesic, Haversine, Line, LineString,
    MapCoords, MultiPolygon, Point, Polygon, Rect, Translate,
};
use tidewater_types::checkpoint;

use crate::Shape;
use crate::part::{leaves, rings};

/// The mean radius of WGS 84, in metres.
pub(crate) const MEAN_RADIUS: f64 = 6_371_008.771_415_059;
/// A bound on the relative error of a distance computed on the sphere.
const SPHERE_ERROR: f64 = 0.01;
/// The search for the nearest point of an edge gains at least two digits in each step.
const PROJECTION_STEPS: usize = 6;
/// Vertices of a circle, as in MySQL.
pub(crate) const CIRCLE_VERTICES: u8 = 32;

/// Returns the shortest distance in metres, or `None` if a shape is empty.
pub(crate) fn distance(one: &Shape, other: &Shape) -> Option<f64> {
    let (ones, others) = (leaves(one), leaves(other));
    let pairs = ones.iter().flat_map(|one| others.iter().map(move |other| (one, other)));
    pairs.map(|(one, other)| simple_distance(one, other)).reduce(f64::min)
}

fn simple_distance(one: &Shape, other: &Shape) -> f64 {
    if let (Shape::Point(one), Shape::Point(other)) = (one, other) {
        return Geodesic.distance(*one, *other);
    }
    let (own_edges, other_edges) = (edges(one), edges(other));
    let is_crossed = |edge: &Line| {
        checkpoint();
        other_edges.iter().any(|other| cross(*edge, *other))
    };
    if starts_inside(one, other) || starts_inside(other, one) || own_edges.iter().any(is_crossed) {
        return 0.0;
    }
    let mut nearest = f64::INFINITY;
    for (shape, edges) in [(one, &other_edges), (other, &own_edges)] {
        for vertex in shape.coords_iter().map(Point) {
            checkpoint();
            for edge in edges {
                if lower_bound(vertex, *edge) < nearest {
                    nearest = nearest.min(distance_to_edge(vertex, *edge));
                }
            }
        }
    }
    nearest
}

fn edges(shape: &Shape) -> Vec<Line> {
    match shape {
        Shape::LineString(line) => line.lines().collect(),
        Shape::Polygon(polygon) => rings(polygon).flat_map(|ring| ring.lines()).collect(),
        _ => Vec::new(),
    }
}

/// A cheap bound from the triangle inequality.
fn lower_bound(point: Point, edge: Line) -> f64 {
    let (start, end) = edge.points();
    let detour = Haversine.distance(start, point) + Haversine.distance(point, end);
    (detour * (1.0 - SPHERE_ERROR) - Haversine.distance(start, end) * (1.0 + SPHERE_ERROR)) / 2.0
}

/// Approaches the foot of the perpendicular by solving a spherical right triangle in each step.
fn distance_to_edge(point: Point, edge: Line) -> f64 {
    let (start, end) = edge.points();
    let (length, heading) = (Geodesic.distance(start, end), Geodesic.bearing(start, end));
    let (mut foot, mut along, mut nearest) = (start, 0.0, Geodesic.distance(end, point));
    for _ in 0..PROJECTION_STEPS {
        let distance = Geodesic.distance(foot, point);
        nearest = nearest.min(distance);
        let angle = (Geodesic.bearing(foot, point) - Geodesic.bearing(foot, end)).to_radians();
        let (sin, cos) = (distance / MEAN_RADIUS).sin_cos();
        along += MEAN_RADIUS * (sin * angle.cos()).atan2(cos);
        if along <= 0.0 || along >= length {
            break;
        }
        foot = Geodesic.destination(start, heading, along);
    }
    nearest
}

/// The angle from `from` to `to` as seen from `origin`, between -180 and 180 degrees.
fn turn(origin: Point, from: Point, to: Point) -> f64 {
    wrapped(Geodesic.bearing(origin, to) - Geodesic.bearing(origin, from))
}

fn wrapped(degrees: f64) -> f64 {
    (degrees + 180.0).rem_euclid(360.0) - 180.0
}

/// Two edges cross if they are the diagonals of a convex quadrilateral.
fn cross(one: Line, other: Line) -> bool {
    let ((a, c), (b, d)) = (one.points(), other.points());
    if lower_bound(a, other) > Haversine.distance(a, c) * (1.0 + SPHERE_ERROR) {
        return false;
    }
    let corners = [turn(a, d, b), turn(b, a, c), turn(c, b, d), turn(d, c, a)];
    corners.iter().all(|angle| *angle > 0.0) || corners.iter().all(|angle| *angle < 0.0)
}

/// Whether the first vertex of `shape` is inside `area`.
fn starts_inside(shape: &Shape, area: &Shape) -> bool {
    let (Some(point), Shape::Polygon(area)) = (shape.coords_iter().next().map(Point), area) else {
        return false;
    };
    let surrounds = |ring: &LineString| {
        let winding: f64 = ring.lines().map(|edge| turn(point, edge.start_point(), edge.end_point())).sum();
        // A ring also winds around the antipodes of its interior.
        let nearness: f64 =
            ring.points().map(|vertex| (Haversine.distance(point, vertex) / MEAN_RADIUS).cos()).sum();
        winding.abs() > 180.0 && nearness > 0.0
    };
    surrounds(area.exterior()) && !area.interiors().iter().any(surrounds)
}

/// Returns the area within `radius` metres of a point, or `None` if it contains a pole.
///
/// Relations and indexes treat longitude as a straight axis, so a circle across the antimeridian is split there.
pub(crate) fn circle(center: Point, radius: f64) -> Option<Shape> {
    if radius >= Geodesic.distance(center, Point::new(center.x(), 90_f64.copysign(center.y()))) {
        return None;
    }
    let vertex = |number: u8| {
        let bearing = 180.0 - 360.0 * f64::from(number) / f64::from(CIRCLE_VERTICES);
        let vertex = Geodesic.destination(center, bearing, radius);
        Coord { x: center.x() + wrapped(vertex.x() - center.x()), y: vertex.y() }
    };
    let circle = Polygon::new((0..CIRCLE_VERTICES).map(vertex).collect(), Vec::new());
    if circle.coords_iter().all(|vertex| vertex.x.abs() <= 180.0) {
        return Some(circle.into());
    }
    let globe = Rect::new((-180.0, -90.0), (180.0, 90.0)).to_polygon();
    let halves =
        [0.0, 360_f64.copysign(-center.x())].map(|shift| circle.translate(shift, 0.0).intersection(&globe));
    let halves = MultiPolygon(halves.into_iter().flatten().collect());
    Some(halves.map_coords(|Coord { x, y }| Coord { x: x.clamp(-180.0, 180.0), y }).into())
}

#[cfg(test)]
mod tests {
    use geo::Intersects;

    use super::*;
    use crate::from_wkt;

    #[test]
    fn distances_follow_geodesic_edges() {
        let square = "POLYGON((-2 -2,2 -2,2 2,-2 2,-2 -2))";
        for (one, other, metres) in [
            ("POINT(11 48)", "LINESTRING(11.01 47.9,11.01 48.1)", 746.0),
            ("POINT(180 1)", "LINESTRING(179 0,-179 0)", 110_574.0),
            ("LINESTRING(0 0,1 0)", "LINESTRING(2 0,3 0)", 111_319.0),
            ("LINESTRING(-1 0,1 0)", "LINESTRING(0 -1,0 1)", 0.0),
            ("POINT(1 1)", square, 0.0),
            ("POINT(3 0)", square, 111_319.0),
            ("POINT(1 0)", "POLYGON((-9 -9,9 -9,9 9,-9 9,-9 -9),(-2 -2,2 -2,2 2,-2 2,-2 -2))", 111_319.0),
        ] {
            let [one, other] = [one, other].map(|text| from_wkt(text, 4326).unwrap().shape);
            assert_eq!(distance(&one, &other).map(f64::round), Some(metres), "{one:?} {other:?}");
        }
        let antipode = Point::new(180.0, 0.0).into();
        assert!(distance(&antipode, &from_wkt(square, 4326).unwrap().shape).unwrap() > 19e6);
    }

    #[test]
    fn a_circle_is_split_at_the_antimeridian() {
        let area = circle(Point::new(179.9, 0.0), 50_000.0).unwrap();
        let covered = [179.8, -179.9, 0.0].map(|longitude| area.intersects(&Point::new(longitude, 0.0)));
        assert_eq!(covered, [true, true, false]);
        assert_eq!(circle(Point::new(0.0, 89.9), 50_000.0), None);
    }
}
