//! Geometries in MySQL's stored form: the id of the reference system in four bytes, then well-known binary (WKB).
//!
//! Computations are in `tidewater-spatial`.

use geo_types::{
    Coord, Geometry as Shape, GeometryCollection, LineString, MultiLineString, MultiPoint, MultiPolygon,
    Polygon,
};

use crate::{Collation, FieldType, TypeCode, TypeFlags};

/// A shape in a reference system. Geographic ones have the longitude as `x`.
#[derive(Clone, Debug, PartialEq)]
pub struct Geometry {
    /// The id of the reference system; 0 is a plane without units.
    pub srid: u32,
    /// The points, lines and areas.
    pub shape: Shape,
}

/// The spatial column types, by their numbers in WKB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names are MySQL's")]
pub enum GeometryKind {
    Geometry,
    Point,
    LineString,
    Polygon,
    MultiPoint,
    MultiLineString,
    MultiPolygon,
    GeomCollection,
}

const KINDS: [(GeometryKind, &str); 9] = [
    (GeometryKind::Geometry, "GEOMETRY"),
    (GeometryKind::Point, "POINT"),
    (GeometryKind::LineString, "LINESTRING"),
    (GeometryKind::Polygon, "POLYGON"),
    (GeometryKind::MultiPoint, "MULTIPOINT"),
    (GeometryKind::MultiLineString, "MULTILINESTRING"),
    (GeometryKind::MultiPolygon, "MULTIPOLYGON"),
    (GeometryKind::GeomCollection, "GEOMCOLLECTION"),
    (GeometryKind::GeomCollection, "GEOMETRYCOLLECTION"),
];

impl GeometryKind {
    /// The type of this name, in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        KINDS.iter().find(|(_, own)| own.eq_ignore_ascii_case(name)).map(|(kind, _)| *kind)
    }

    /// As ST_GeometryType gives it.
    pub fn name(self) -> &'static str {
        KINDS[self as usize].1
    }

    /// The narrowest type that holds a shape.
    pub fn of(shape: &Shape) -> Self {
        match shape {
            Shape::Point(_) => Self::Point,
            Shape::Line(_) | Shape::LineString(_) => Self::LineString,
            Shape::Polygon(_) | Shape::Rect(_) | Shape::Triangle(_) => Self::Polygon,
            Shape::MultiPoint(_) => Self::MultiPoint,
            Shape::MultiLineString(_) => Self::MultiLineString,
            Shape::MultiPolygon(_) => Self::MultiPolygon,
            Shape::GeometryCollection(_) => Self::GeomCollection,
        }
    }

    /// Whether a column of this type takes the shape. The MULTI types are collections.
    pub fn holds(self, shape: &Shape) -> bool {
        let own = Self::of(shape);
        self == own
            || self == Self::Geometry
            || (self == Self::GeomCollection && own as u8 >= Self::MultiPoint as u8)
    }
}

/// The kind and the SRID of a spatial type are its `elements`, which are stored and sent wherever a type is.
impl FieldType {
    /// A spatial type, perhaps for one reference system only.
    pub fn geometry(kind: GeometryKind, srid: Option<u32>) -> Self {
        let elements =
            [kind.name().to_owned()].into_iter().chain(srid.map(|srid| srid.to_string())).collect();
        Self { elements, ..Self::new(TypeCode::Geometry) }
            .with_collation(Collation::Binary)
            .with_flags(TypeFlags::BLOB)
    }

    /// `None` unless it is a spatial type.
    pub fn geometry_kind(&self) -> Option<GeometryKind> {
        let named = || self.elements.first().and_then(|name| GeometryKind::from_name(name));
        (self.code == TypeCode::Geometry).then(|| named().unwrap_or(GeometryKind::Geometry))
    }

    /// The SRID attribute of a spatial type.
    pub fn srid(&self) -> Option<u32> {
        self.geometry_kind().and(self.elements.get(1))?.parse().ok()
    }
}

impl Geometry {
    /// How deep collections may nest.
    pub const DEPTH_MAX: usize = 32;

    /// Reads the stored form; `None` unless it is well-formed.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (srid, wkb) = bytes.split_first_chunk()?;
        Self::from_wkb(wkb, u32::from_le_bytes(*srid))
    }

    /// Reads WKB of either byte order. Lines need two points, rings four and must be closed, numbers must be finite.
    pub fn from_wkb(wkb: &[u8], srid: u32) -> Option<Self> {
        let mut reader = Reader { rest: wkb, is_little_endian: true };
        let shape = reader.shape(Self::DEPTH_MAX)?;
        reader.rest.is_empty().then_some(Self { srid, shape })
    }

    /// The stored form.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = self.srid.to_le_bytes().to_vec();
        write_shape(&self.shape, &mut out);
        out
    }

    /// The members of a collection or of a MULTI type; `None` for other shapes.
    pub fn members(shape: &Shape) -> Option<Vec<Shape>> {
        Some(match shape {
            Shape::MultiPoint(all) => all.iter().copied().map(Shape::from).collect(),
            Shape::MultiLineString(all) => all.iter().cloned().map(Shape::from).collect(),
            Shape::MultiPolygon(all) => all.iter().cloned().map(Shape::from).collect(),
            Shape::GeometryCollection(all) => all.0.clone(),
            _ => return None,
        })
    }
}

struct Reader<'a> {
    rest: &'a [u8],
    is_little_endian: bool,
}

impl Reader<'_> {
    fn shape(&mut self, depth: usize) -> Option<Shape> {
        let depth = depth.checked_sub(1)?;
        self.is_little_endian = self.bytes().filter(|[order]| *order <= 1)? == [1];
        Some(match u32::from_le_bytes(self.bytes()?) {
            1 => Shape::Point(self.coord()?.into()),
            2 => LineString(self.list(2, Self::coord)?).into(),
            3 => {
                let mut rings = self.list(1, |reader| {
                    reader.list(4, Self::coord).map(LineString).filter(LineString::is_closed)
                })?;
                Polygon::new(rings.remove(0), rings).into()
            }
            4 => MultiPoint(self.members(depth)?).into(),
            5 => MultiLineString(self.members(depth)?).into(),
            6 => MultiPolygon(self.members(depth)?).into(),
            7 => Shape::GeometryCollection(GeometryCollection(self.list(0, |reader| reader.shape(depth))?)),
            _ => return None,
        })
    }

    fn members<T: TryFrom<Shape>>(&mut self, depth: usize) -> Option<Vec<T>> {
        self.list(1, |reader| reader.shape(depth)?.try_into().ok())
    }

    /// The list grows with what is really there, whatever its count says.
    fn list<T>(&mut self, least: u32, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = self.bytes().map(u32::from_le_bytes).filter(|count| *count >= least)?;
        (0..count).map(|_| item(self)).collect()
    }

    fn coord(&mut self) -> Option<Coord> {
        let mut number = || self.bytes().map(f64::from_le_bytes).filter(|number| number.is_finite());
        Some(Coord { x: number()?, y: number()? })
    }

    /// The bytes of the next number, the lowest first.
    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (&(mut bytes), rest) = self.rest.split_first_chunk::<N>()?;
        self.rest = rest;
        if !self.is_little_endian {
            bytes.reverse();
        }
        Some(bytes)
    }
}

fn write_shape(shape: &Shape, out: &mut Vec<u8>) {
    out.extend([1, GeometryKind::of(shape) as u8, 0, 0, 0]);
    match shape {
        Shape::Point(point) => write_coord(&point.0, out),
        Shape::Line(line) => write_list(&[line.start, line.end], write_coord, out),
        Shape::LineString(line) => write_list(&line.0, write_coord, out),
        Shape::Polygon(polygon) => write_rings(polygon, out),
        Shape::Rect(rect) => write_rings(&rect.to_polygon(), out),
        Shape::Triangle(triangle) => write_rings(&triangle.to_polygon(), out),
        collection => write_list(&Geometry::members(collection).unwrap_or_default(), write_shape, out),
    }
}

fn write_rings(polygon: &Polygon, out: &mut Vec<u8>) {
    let rings: Vec<_> = [polygon.exterior()].into_iter().chain(polygon.interiors()).collect();
    write_list(&rings, |ring, out| write_list(&ring.0, write_coord, out), out);
}

fn write_list<T>(items: &[T], write: fn(&T, &mut Vec<u8>), out: &mut Vec<u8>) {
    out.extend((items.len() as u32).to_le_bytes());
    items.iter().for_each(|item| write(item, out));
}

fn write_coord(coord: &Coord, out: &mut Vec<u8>) {
    out.extend([coord.x, coord.y].into_iter().flat_map(f64::to_le_bytes));
}
