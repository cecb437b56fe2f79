//! Well-known text (WKT).

use geo::{Coord, GeometryCollection};
use tidewater_types::{Geometry, GeometryKind, number};
use wkt::Wkt;

use crate::part::rings;
use crate::{Shape, SpatialError};

/// Reads a text, with its coordinates in the order in which they stand.
pub fn from_wkt(text: &str, srid: u32) -> Result<Geometry, SpatialError> {
    let text = text
        .trim()
        .to_ascii_uppercase()
        .replace("GEOMCOLL", "GEOMETRYCOLL")
        .replace("COLLECTION()", "COLLECTION EMPTY");
    let mut depth = 0usize;
    for (position, byte) in text.bytes().enumerate() {
        depth = (depth + usize::from(byte == b'(')).saturating_sub(usize::from(byte == b')'));
        // The parser recurses, and does not look behind the geometry.
        if depth > Geometry::DEPTH_MAX || (depth == 0 && byte == b')' && position + 1 < text.len()) {
            return Err(SpatialError::Invalid);
        }
    }
    let shape = text.parse().ok().and_then(shape_of).ok_or(SpatialError::Invalid)?;
    well_formed(&Geometry { srid, shape }).ok_or(SpatialError::Invalid)
}

/// The geometry, if its stored form can be read again.
pub(crate) fn well_formed(geometry: &Geometry) -> Option<Geometry> {
    Geometry::from_bytes(&geometry.to_bytes())
}

/// The library's own conversion closes open rings and drops a third dimension; MySQL refuses both.
fn shape_of(wkt: Wkt) -> Option<Shape> {
    let is_closed = |polygon: &wkt::types::Polygon<f64>| {
        polygon.rings().iter().all(|ring| ring.coords().first() == ring.coords().last())
    };
    match wkt {
        _ if wkt.dimension() != wkt::types::Dimension::XY => None,
        Wkt::Polygon(ref polygon) if !is_closed(polygon) => None,
        Wkt::MultiPolygon(ref all) if !all.polygons().iter().all(is_closed) => None,
        Wkt::GeometryCollection(all) => Some(Shape::GeometryCollection(GeometryCollection(
            all.into_inner().0.into_iter().map(shape_of).collect::<Option<_>>()?,
        ))),
        wkt => wkt.try_into().ok(),
    }
}

/// The text as MySQL writes it.
pub fn to_wkt(shape: &Shape) -> String {
    match shape {
        Shape::GeometryCollection(all) if all.0.is_empty() => "GEOMETRYCOLLECTION EMPTY".to_owned(),
        Shape::GeometryCollection(all) => format!("GEOMETRYCOLLECTION{}", list(all.iter().map(to_wkt))),
        shape => format!("{}{}", GeometryKind::of(shape).name(), body(shape)),
    }
}

fn body(shape: &Shape) -> String {
    match shape {
        Shape::Point(point) => coords(&[point.0]),
        Shape::LineString(line) => coords(&line.0),
        Shape::Polygon(polygon) => list(rings(polygon).map(|ring| coords(&ring.0))),
        several => list(Geometry::members(several).unwrap_or_default().iter().map(body)),
    }
}

fn coords(coords: &[Coord]) -> String {
    list(coords.iter().map(|coord| {
        let mut text = Vec::new();
        number::write_f64(coord.x, &mut text);
        text.push(b' ');
        number::write_f64(coord.y, &mut text);
        String::from_utf8_lossy(&text).into_owned()
    }))
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("({})", items.collect::<Vec<_>>().join(","))
}
