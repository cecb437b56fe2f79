//! Shapes out of their parts, and parts out of shapes. A shape of another type has no such part.

use geo::{GeometryCollection, LineString, MultiLineString, MultiPoint, MultiPolygon, Point, Polygon};
use tidewater_types::{Geometry, GeometryKind as Kind};

use crate::Shape;

/// A line of points, a polygon of closed lines, a collection of members.
pub fn assemble(kind: Kind, parts: Vec<Shape>) -> Option<Shape> {
    fn all<T: TryFrom<Shape>>(parts: Vec<Shape>) -> Option<Vec<T>> {
        parts.into_iter().map(|part| part.try_into().ok()).collect()
    }
    Some(match kind {
        Kind::LineString => LineString::from(all::<Point>(parts)?).into(),
        Kind::Polygon => {
            let mut rings =
                all::<LineString>(parts).filter(|rings| rings.iter().all(LineString::is_closed))?.into_iter();
            Polygon::new(rings.next()?, rings.collect()).into()
        }
        Kind::MultiPoint => MultiPoint(all(parts)?).into(),
        Kind::MultiLineString => MultiLineString(all(parts)?).into(),
        Kind::MultiPolygon => MultiPolygon(all(parts)?).into(),
        Kind::GeomCollection => Shape::GeometryCollection(GeometryCollection(parts)),
        Kind::Geometry | Kind::Point => return None,
    })
}

/// The points of a line.
pub fn points(shape: &Shape) -> Option<Vec<Shape>> {
    let Shape::LineString(line) = shape else { return None };
    Some(line.points().map(Shape::from).collect())
}

/// The outer ring of a polygon.
pub fn exterior(shape: &Shape) -> Option<Shape> {
    let Shape::Polygon(polygon) = shape else { return None };
    Some(polygon.exterior().clone().into())
}

/// The holes of a polygon.
pub fn interiors(shape: &Shape) -> Option<Vec<Shape>> {
    let Shape::Polygon(polygon) = shape else { return None };
    Some(polygon.interiors().iter().cloned().map(Shape::from).collect())
}

/// Whether all lines end where they begin.
pub fn is_closed(shape: &Shape) -> Option<bool> {
    Some(lines(shape)?.iter().all(LineString::is_closed))
}

/// 0 for points, 1 for lines, 2 for areas; the highest of a collection, and none of an empty one.
pub fn dimension(shape: &Shape) -> Option<u8> {
    match (shape, Kind::of(shape)) {
        (Shape::GeometryCollection(all), _) => all.iter().filter_map(dimension).max(),
        (_, Kind::Point | Kind::MultiPoint) => Some(0),
        (_, Kind::LineString | Kind::MultiLineString) => Some(1),
        _ => Some(2),
    }
}

pub(crate) fn lines(shape: &Shape) -> Option<&[LineString]> {
    match shape {
        Shape::LineString(line) => Some(std::slice::from_ref(line)),
        Shape::MultiLineString(all) => Some(&all.0),
        _ => None,
    }
}

pub(crate) fn rings(polygon: &Polygon) -> impl Iterator<Item = &LineString> {
    [polygon.exterior()].into_iter().chain(polygon.interiors())
}

/// The single points, lines and polygons of a shape.
pub(crate) fn leaves(shape: &Shape) -> Vec<Shape> {
    Geometry::members(shape)
        .map_or_else(|| vec![shape.clone()], |members| members.iter().flat_map(leaves).collect())
}

/// The same, if all are of one type.
pub(crate) fn only<T: TryFrom<Shape>>(shape: &Shape) -> Option<Vec<T>> {
    leaves(shape).into_iter().map(|leaf| leaf.try_into().ok()).collect()
}
