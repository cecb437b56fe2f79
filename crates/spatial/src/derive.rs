//! New shapes out of others. Most operations are defined for planes only.

mod overlay;

pub use geo::OpType as Overlay;
use geo::algorithm::buffer::{BufferStyle, LineCap, LineJoin};
use geo::orient::Direction;
use geo::{
    Area, BoundingRect, Buffer, Centroid, ConvexHull, Coord, CoordsIter, Distance, Euclidean, Geodesic,
    GeometryCollection, InterpolatePoint, LineString, Orient, Point, Polygon,
};
use tidewater_types::{Geometry, GeometryKind as Kind};

use crate::error::guarded;
use crate::part::assemble;
use crate::reference::{check_plane, check_same};
use crate::{Shape, SpatialError, geodesic, is_geographic};

/// Round ends and corners have 32 points to the circle, as in MySQL.
const ARC_STEP: f64 = std::f64::consts::TAU / geodesic::CIRCLE_VERTICES as f64;

/// The bounding box; a line or a point if it has no area.
pub fn envelope(shape: &Shape) -> Shape {
    let Some((min, max)) = shape.bounding_rect().map(|bounds| (bounds.min(), bounds.max())) else {
        return shape.clone();
    };
    if min.x == max.x || min.y == max.y {
        return segment(min, max);
    }
    Polygon::new(LineString(vec![min, (max.x, min.y).into(), max, (min.x, max.y).into(), min]), Vec::new())
        .into()
}

fn segment(from: Coord, to: Coord) -> Shape {
    if from == to { Point(from).into() } else { LineString(vec![from, to]).into() }
}

/// The centre of mass of the parts of the highest dimension.
pub fn centroid(geometry: &Geometry) -> Result<Option<Shape>, SpatialError> {
    check_plane(geometry)?;
    Ok(geometry.shape.centroid().map(Shape::from))
}

/// The smallest convex shape around.
pub fn convex_hull(geometry: &Geometry) -> Result<Option<Shape>, SpatialError> {
    check_plane(geometry)?;
    let hull = guarded(|| geometry.shape.convex_hull())?;
    if hull.unsigned_area() > 0.0 {
        // As in MySQL, the ring starts at the lowest of its leftmost vertices.
        let mut ring = hull.exterior().0.clone();
        ring.pop();
        let first = (0..ring.len()).min_by(|one, other| by_position(&ring[*one], &ring[*other]));
        ring.rotate_left(first.unwrap_or(0));
        return Ok(Some(Polygon::new(LineString(ring), Vec::new()).into()));
    }
    let coords = || geometry.shape.coords_iter();
    Ok(coords().min_by(by_position).zip(coords().max_by(by_position)).map(|(from, to)| segment(from, to)))
}

fn by_position(one: &Coord, other: &Coord) -> std::cmp::Ordering {
    one.x.total_cmp(&other.x).then(one.y.total_cmp(&other.y))
}

/// Returns the points at ascending distances from the start of a line. A distance beyond its end yields the end.
pub fn points_along(
    geometry: &Geometry,
    distances: impl Iterator<Item = f64>,
) -> Result<Vec<Shape>, SpatialError> {
    let Shape::LineString(line) = &geometry.shape else {
        return Err(SpatialError::Unexpected(Kind::LineString, Kind::of(&geometry.shape)));
    };
    let points = match is_geographic(geometry.srid) {
        true => interpolate(&Geodesic, line, distances),
        false => interpolate(&Euclidean, line, distances),
    };
    points.ok_or(SpatialError::Invalid)
}

fn interpolate(
    space: &(impl Distance<f64, Point, Point> + InterpolatePoint<f64>),
    line: &LineString,
    distances: impl Iterator<Item = f64>,
) -> Option<Vec<Shape>> {
    let (mut distances, mut passed, mut points) = (distances.peekable(), 0.0, Vec::new());
    for (start, end) in line.lines().map(|edge| edge.points()) {
        let length = space.distance(start, end);
        while let Some(distance) = distances.next_if(|distance| *distance < passed + length) {
            points.push(space.point_at_ratio_between(start, end, (distance - passed) / length).into());
        }
        passed += length;
    }
    let last = Point(*line.0.last()?);
    points.extend(distances.map(|_| Shape::Point(last)));
    Some(points)
}

/// All points within a distance. On the globe the distance is in metres, and the shape must be a point.
pub fn buffer(geometry: &Geometry, distance: f64) -> Result<Shape, SpatialError> {
    if distance == 0.0 {
        return Ok(geometry.shape.clone());
    }
    if let Shape::Point(center) = geometry.shape
        && is_geographic(geometry.srid)
        && distance > 0.0
    {
        return guarded(|| geodesic::circle(center, distance))?.ok_or(SpatialError::Geographic(Kind::Point));
    }
    check_plane(geometry)?;
    let style =
        BufferStyle::new(distance).line_cap(LineCap::Round(ARC_STEP)).line_join(LineJoin::Round(ARC_STEP));
    guarded(|| narrowest(Kind::MultiPolygon, geometry.shape.buffer_with_style(style)))
}

/// The union, intersection, difference or symmetric difference of two geometries.
pub fn overlay(operation: Overlay, one: &Geometry, other: &Geometry) -> Result<Shape, SpatialError> {
    check_same(one, other)?;
    check_plane(one)?;
    guarded(|| overlay::combine(operation, &one.shape, &other.shape))
}

pub(crate) fn oriented(polygon: Polygon) -> Polygon {
    polygon.orient(Direction::Default)
}

fn narrowest(several: Kind, parts: impl IntoIterator<Item = impl Into<Shape>>) -> Shape {
    let mut parts: Vec<Shape> = parts.into_iter().map(Into::into).collect();
    let shape = if parts.len() > 1 { assemble(several, parts) } else { parts.pop() };
    shape.unwrap_or(Shape::GeometryCollection(GeometryCollection::default()))
}
