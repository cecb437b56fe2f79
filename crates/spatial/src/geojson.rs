//! GeoJSON, on MySQL's JSON values.

use std::collections::BTreeMap;

use geo::{BoundingRect, Coord, Point};
use tidewater_types::{Geometry, GeometryKind as Kind, JsonRef, JsonType, JsonValue};

use crate::part::{assemble, rings};
use crate::text::well_formed;
use crate::{Shape, SpatialError};

const NAMES: [&str; 8] = [
    "",
    "Point",
    "LineString",
    "Polygon",
    "MultiPoint",
    "MultiLineString",
    "MultiPolygon",
    "GeometryCollection",
];

/// The geometry of a document, or of its features; in WGS 84 unless the document names another system. Positions may
/// have up to `dimensions_max` numbers, of which two count.
pub fn from_geojson(document: JsonRef<'_>, dimensions_max: usize) -> Result<Geometry, SpatialError> {
    let read = || {
        let name = document.get("crs").and_then(|crs| crs.get("properties")?.get("name")?.as_str());
        let srid = name
            .filter(|name| !name.ends_with("CRS84"))
            .map_or(Some(4326), |name| name.rsplit(':').next()?.parse().ok())?;
        well_formed(&Geometry { srid, shape: read_object(document, dimensions_max)? })
    };
    read().ok_or(SpatialError::InvalidGeoJson)
}

fn read_object(object: JsonRef<'_>, dimensions_max: usize) -> Option<Shape> {
    let collection = |member| {
        assemble(Kind::GeomCollection, each(object.get(member)?, |one| read_object(one, dimensions_max))?)
    };
    match object.get("type")?.as_str()? {
        "Feature" => read_object(object.get("geometry")?, dimensions_max),
        "FeatureCollection" => collection("features"),
        "GeometryCollection" => collection("geometries"),
        name => read_coordinates(Kind::from_name(name)?, object.get("coordinates")?, dimensions_max),
    }
}

fn read_coordinates(kind: Kind, array: JsonRef<'_>, dimensions_max: usize) -> Option<Shape> {
    let member = match kind {
        Kind::Point => {
            let numbers = each(array, JsonRef::as_f64)
                .filter(|numbers| (2..=dimensions_max).contains(&numbers.len()))?;
            return Some(Point::new(numbers[0], numbers[1]).into());
        }
        Kind::LineString | Kind::MultiPoint => Kind::Point,
        Kind::Polygon | Kind::MultiLineString => Kind::LineString,
        Kind::MultiPolygon => Kind::Polygon,
        Kind::Geometry | Kind::GeomCollection => return None,
    };
    assemble(kind, each(array, |one| read_coordinates(member, one, dimensions_max))?)
}

fn each<'j, T>(array: JsonRef<'j>, read: impl Fn(JsonRef<'j>) -> Option<T>) -> Option<Vec<T>> {
    (array.json_type() == JsonType::Array).then(|| array.elements().map(read).collect())?
}

/// The document of a geometry. The bits of `options` add a bounding box (1) and the short (2) or long (4) name of the
/// reference system.
pub fn to_geojson(geometry: &Geometry, digits: usize, options: u8) -> JsonValue {
    let mut members = write_object(&geometry.shape, digits);
    if let Some(bounds) = geometry.shape.bounding_rect().filter(|_| options & 1 != 0) {
        members.insert("bbox".to_owned(), position(&[bounds.min(), bounds.max()], digits));
    }
    if options >= 2 && geometry.srid != 0 {
        let name =
            format!("{}:{}", if options >= 4 { "urn:ogc:def:crs:EPSG:" } else { "EPSG" }, geometry.srid);
        let properties = JsonValue::Object([("name".to_owned(), JsonValue::String(name))].into());
        members.insert("crs".to_owned(), JsonValue::Object(typed("name", "properties", properties)));
    }
    JsonValue::Object(members)
}

fn write_object(shape: &Shape, digits: usize) -> BTreeMap<String, JsonValue> {
    let name = NAMES[Kind::of(shape) as usize];
    let Shape::GeometryCollection(all) = shape else {
        return typed(name, "coordinates", write_coordinates(shape, digits));
    };
    typed(
        name,
        "geometries",
        JsonValue::Array(all.iter().map(|one| JsonValue::Object(write_object(one, digits))).collect()),
    )
}

fn typed(name: &str, member: &str, value: JsonValue) -> BTreeMap<String, JsonValue> {
    [("type".to_owned(), JsonValue::String(name.to_owned())), (member.to_owned(), value)].into()
}

fn write_coordinates(shape: &Shape, digits: usize) -> JsonValue {
    let members = match shape {
        Shape::Point(point) => return position(&[point.0], digits),
        Shape::LineString(line) => line.points().map(Shape::from).collect(),
        Shape::Polygon(polygon) => rings(polygon).cloned().map(Shape::from).collect(),
        several => Geometry::members(several).unwrap_or_default(),
    };
    JsonValue::Array(members.iter().map(|one| write_coordinates(one, digits)).collect())
}

fn position(coords: &[Coord], digits: usize) -> JsonValue {
    let rounded = |number: f64| {
        if digits > 30 { number } else { format!("{number:.digits$}").parse().unwrap_or(number) }
    };
    JsonValue::Array(
        coords.iter().flat_map(|coord| [coord.x, coord.y]).map(rounded).map(JsonValue::Double).collect(),
    )
}
