//! How two geometries lie to each other, by the nine intersections of interiors, boundaries and exteriors.

use geo::{Contains, Intersects, Polygon, Relate, unary_union};
use tidewater_types::Geometry;

use crate::error::guarded;
use crate::part::{dimension, leaves};
use crate::reference::check_same;
use crate::{Shape, SpatialError};

/// What `ST_Contains`, `MBRContains` and their kin ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of the standard")]
pub enum Relation {
    Contains,
    CoveredBy,
    Covers,
    Crosses,
    Disjoint,
    Equals,
    Intersects,
    Overlaps,
    Touches,
    Within,
}

impl Relation {
    /// That of a function, by its name in lower case.
    pub fn of_function(name: &str) -> Option<Self> {
        Some(match name.strip_prefix("st_").or_else(|| name.strip_prefix("mbr"))? {
            "contains" => Self::Contains,
            "coveredby" => Self::CoveredBy,
            "covers" => Self::Covers,
            "crosses" => Self::Crosses,
            "disjoint" => Self::Disjoint,
            "equals" => Self::Equals,
            "intersects" => Self::Intersects,
            "overlaps" => Self::Overlaps,
            "touches" => Self::Touches,
            "within" => Self::Within,
            _ => return None,
        })
    }

    /// `None` where it is not defined: for empty geometries, and for some dimensions.
    pub fn holds(self, one: &Geometry, other: &Geometry) -> Result<Option<bool>, SpatialError> {
        check_same(one, other)?;
        match (self, dimension(&one.shape), dimension(&other.shape)) {
            (Self::Equals, None, rest) | (Self::Equals, rest, None) => Ok(Some(rest.is_none())),
            (_, None, _)
            | (_, _, None)
            | (Self::Crosses, Some(2), _)
            | (Self::Crosses, _, Some(0))
            | (Self::Touches, Some(0), Some(0)) => Ok(None),
            (Self::Overlaps, first, second) if first != second => Ok(None),
            _ => guarded(|| Some(self.of_shapes(&one.shape, &other.shape))),
        }
    }

    /// The same of their bounding boxes.
    pub fn holds_of_bounds(self, one: &Geometry, other: &Geometry) -> Result<Option<bool>, SpatialError> {
        let [one, other] =
            [one, other].map(|own| Geometry { srid: own.srid, shape: crate::derive::envelope(&own.shape) });
        Ok(self.holds(&one, &other)?.or(dimension(&one.shape).and(dimension(&other.shape)).map(|_| false)))
    }

    fn of_shapes(self, one: &Shape, other: &Shape) -> bool {
        let matrix = || dissolved(one).relate(&dissolved(other));
        match (self, one, other) {
            (Self::Within, ..) => Self::Contains.of_shapes(other, one),
            // The commonest question needs no graph of edges.
            (Self::Contains, Shape::Polygon(area), Shape::Point(point)) => area.contains(point),
            (Self::Contains, Shape::MultiPolygon(area), Shape::Point(point)) => area.contains(point),
            (Self::Contains, ..) => matrix().is_contains(),
            (Self::Intersects, ..) => one.intersects(other),
            (Self::Disjoint, ..) => !one.intersects(other),
            (Self::CoveredBy, ..) => matrix().is_coveredby(),
            (Self::Covers, ..) => matrix().is_covers(),
            (Self::Crosses, ..) => matrix().is_crosses(),
            (Self::Equals, ..) => matrix().is_equal_topo(),
            (Self::Overlaps, ..) => matrix().is_overlaps(),
            (Self::Touches, ..) => matrix().is_touches(),
        }
    }
}

/// The polygons of a collection may overlap, which a graph of edges cannot hold.
fn dissolved(shape: &Shape) -> Shape {
    let Shape::GeometryCollection(_) = shape else { return shape.clone() };
    let (areas, mut rest): (Vec<_>, Vec<_>) =
        leaves(shape).into_iter().partition(|leaf| matches!(leaf, Shape::Polygon(_)));
    if areas.len() < 2 {
        return shape.clone();
    }
    let areas: Vec<_> = areas
        .into_iter()
        .filter_map(|area| Polygon::try_from(area).ok())
        .map(crate::derive::oriented)
        .collect();
    rest.push(unary_union(&areas).into());
    Shape::GeometryCollection(geo::GeometryCollection(rest))
}
