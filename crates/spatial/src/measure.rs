//! Lengths, areas and distances: in the plane's units, and on the globe in metres.

use geo::orient::Direction;
use geo::{
    Area, Distance, Euclidean, Geodesic, GeodesicArea, HaversineMeasure, Length, Orient, Point, Polygon,
    Validation,
};
use tidewater_types::{Geometry, GeometryKind as Kind};

use crate::error::guarded;
use crate::part::{dimension, lines, only};
use crate::reference::{check_degrees, check_same};
use crate::{Shape, SpatialError, check_coordinates, geodesic, is_geographic};

/// The radius that MySQL takes without a reference system.
const RADIUS_OF_PLANE: f64 = 6_370_986.0;

/// The length of lines; `None` for other shapes.
pub fn length(geometry: &Geometry) -> Option<f64> {
    let of = |line| if is_geographic(geometry.srid) { Geodesic.length(line) } else { Euclidean.length(line) };
    Some(lines(&geometry.shape)?.iter().map(of).sum())
}

/// The area of polygons.
pub fn area(Geometry { srid, shape }: &Geometry) -> Result<f64, SpatialError> {
    let polygons = only(shape).ok_or(SpatialError::Unexpected(Kind::Polygon, Kind::of(shape)))?;
    let of = |polygon: &Polygon| match is_geographic(*srid) {
        true => polygon.orient(Direction::Default).geodesic_area_signed().abs(),
        false => polygon.unsigned_area(),
    };
    Ok(polygons.iter().map(of).sum())
}

/// The shortest distance; `None` if one is empty.
pub fn distance(one: &Geometry, other: &Geometry) -> Result<Option<f64>, SpatialError> {
    check_same(one, other)?;
    if is_geographic(one.srid) {
        check_coordinates(one)?;
        check_coordinates(other)?;
        return Ok(geodesic::distance(&one.shape, &other.shape));
    }
    guarded(|| {
        dimension(&one.shape)
            .and(dimension(&other.shape))
            .map(|_| Euclidean.distance(&one.shape, &other.shape))
    })
}

/// The shortest distance of points on a sphere, by default the earth.
pub fn distance_on_sphere(
    one: &Geometry,
    other: &Geometry,
    radius: Option<f64>,
) -> Result<Option<f64>, SpatialError> {
    check_same(one, other)?;
    let earth = match one.srid {
        0 => RADIUS_OF_PLANE,
        srid if is_geographic(srid) => geodesic::MEAN_RADIUS,
        srid => return Err(SpatialError::NotGeographic(srid)),
    };
    let sphere = HaversineMeasure::new(radius.unwrap_or(earth));
    nearest(&one.shape, &other.shape, |one, other| sphere.distance(one, other))
}

fn nearest(
    one: &Shape,
    other: &Shape,
    distance: impl Fn(Point, Point) -> f64,
) -> Result<Option<f64>, SpatialError> {
    let points = |shape| only::<Point>(shape).ok_or(SpatialError::Geographic(Kind::of(shape)));
    let (ones, others) = (points(one)?, points(other)?);
    ones.iter().chain(&others).try_for_each(|point| check_degrees(point.0))?;
    Ok(ones.iter().flat_map(|one| others.iter().map(|other| distance(*one, *other))).reduce(f64::min))
}

/// Whether rings do not cross themselves or each other, and holes are inside.
pub fn is_valid(shape: &Shape) -> bool {
    guarded(|| shape.is_valid()).unwrap_or(false)
}
