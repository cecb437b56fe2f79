//! The spatial functions: arguments and results. `tidewater-spatial` computes.

use std::collections::HashSet;

use tidewater_spatial::derive::{self, Overlay};
use tidewater_spatial::internal::{from_geohash, is_simple, to_geohash};
use tidewater_spatial::{
    self as spatial, LENGTH_UNITS, ReferenceSystem, Relation, Shape, SpatialError, is_geographic, measure,
    part, swap_axes,
};
use tidewater_types::{
    Datum, ErrorCode, ErrorDefinition, EvalType, FieldType, Geometry, GeometryKind as Kind, TypeCode,
};

use super::json::document;
use super::string::bytes;
use crate::display::sql_text;
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel, VARIADIC};

const INVALID_RADIUS: ErrorDefinition = ErrorDefinition::new(
    3706,
    b"22003",
    "Invalid radius provided to function %s: Radius must be greater than zero.",
);
const NO_LENGTH_UNIT: ErrorDefinition = ErrorDefinition::new(
    3882,
    b"SU001",
    "The geometry passed to function %s is in SRID 0, which doesn't specify a length unit. Can't convert to '%s'.",
);
const UNKNOWN_UNIT: ErrorDefinition =
    ErrorDefinition::new(3902, b"SU001", "There's no unit of measure named '%s'.");
const MIXED_SRIDS: ErrorDefinition = ErrorDefinition::new(
    4034,
    b"22S05",
    "Arguments to function %s contains geometries with different SRIDs: %u and %u. \
     All geometries must have the same SRID.",
);

const GEOHASH_SRID: ErrorDefinition =
    ErrorDefinition::new(3682, b"22S00", "Function %s is only defined for SRID 0 and SRID 4326.");

const GEOHASH_LENGTH_MAX: usize = 100;

/// A line has names, least and most arguments, their types (the last one repeats), the result's type and the body.
macro_rules! functions {
    ($($($name:literal)|+, $least:literal..=$most:expr, $args:tt, $result:expr, $body:expr;)*) => {
        &[$($(FunctionDef::new(
            $name,
            $least,
            $most,
            |i| infer(i, &$args, $result),
            Kernel::Strict(|call, args| run(call, args, $body)),
        ),)+)*]
    };
}

#[derive(Clone, Copy)]
enum Type {
    Geom,
    Bytes,
    Text,
    Int,
    Real,
    Json,
}
use Type::{Bytes, Geom, Int, Json, Real, Text};

pub(crate) const FUNCTIONS: &[FunctionDef] = functions! {
    "st_geomfromtext" | "st_geometryfromtext" | "st_pointfromtext" | "st_linefromtext" | "st_linestringfromtext"
        | "st_polyfromtext" | "st_polygonfromtext" | "st_mpointfromtext" | "st_multipointfromtext" | "st_mlinefromtext"
        | "st_multilinestringfromtext" | "st_mpolyfromtext" | "st_multipolygonfromtext" | "st_geomcollfromtext"
        | "st_geometrycollectionfromtext" | "st_geomcollfromtxt" | "geomfromtext", 1..=3, [Text, Int, Text], Geom, from_text;
    "st_geomfromwkb" | "st_geometryfromwkb" | "st_pointfromwkb" | "st_linefromwkb" | "st_linestringfromwkb"
        | "st_polyfromwkb" | "st_polygonfromwkb" | "st_mpointfromwkb" | "st_multipointfromwkb" | "st_mlinefromwkb"
        | "st_multilinestringfromwkb" | "st_mpolyfromwkb" | "st_multipolygonfromwkb" | "st_geomcollfromwkb"
        | "st_geometrycollectionfromwkb", 1..=3, [Bytes, Int, Text], Geom, from_wkb;
    "st_geomfromgeojson", 1..=3, [Json, Int], Geom, from_geojson;
    "st_astext" | "st_aswkt", 1..=2, [Geom, Text], Text, |a| Ok(text(&spatial::to_wkt(&a.written()?.shape)));
    "st_asbinary" | "st_aswkb", 1..=2, [Geom, Text], Bytes, |a| Ok(Datum::Bytes(a.written()?.to_bytes().split_off(4)));
    "st_asgeojson", 1..=3, [Geom, Int], Json, to_geojson;
    "st_geohash", 2..=3, [Real, Real, Int], Text, geohash;
    "st_pointfromgeohash", 2..=2, [Text, Int], Geom, decode_geohash;
    "st_latfromgeohash" | "st_longfromgeohash", 1..=1, [Text], Real, decode_geohash;
    "point", 2..=2, [Real], Geom, |a| stored(Geometry { srid: 0, shape: Shape::Point((a.real(0), a.real(1)).into()) });
    "linestring" | "polygon" | "multipoint" | "multilinestring" | "multipolygon", 1..=VARIADIC, [Geom], Geom, assemble;
    "geomcollection" | "geometrycollection", 0..=VARIADIC, [Geom], Geom, assemble;

    "st_srid", 1..=2, [Geom, Int], Int, srid;
    "st_x" | "st_y" | "st_latitude" | "st_longitude", 1..=2, [Geom, Real], Real, coordinate;
    "st_geometrytype", 1..=1, [Geom], Text, |a| Ok(text(Kind::of(&a.shape()?).name()));
    "st_dimension", 1..=1, [Geom], Int, |a| Ok(int(part::dimension(&a.shape()?)));
    "st_isempty", 1..=1, [Geom], Int, |a| Ok(Datum::Int(part::dimension(&a.shape()?).is_none().into()));
    "st_isclosed", 1..=1, [Geom], Int, |a| Ok(int(part::is_closed(&a.shape()?)));
    "st_isvalid", 1..=1, [Geom], Int, |a| Ok(Datum::Int(measure::is_valid(&a.shape()?).into()));
    "st_issimple", 1..=1, [Geom], Int, |a| Ok(Datum::Int(is_simple(&a.shape()?)?.into()));
    "st_validate", 1..=1, [Geom], Geom, |a| a.derived(|own| Ok(Some(own.shape).filter(measure::is_valid)));
    "st_numpoints", 1..=1, [Geom], Int, |a| a.count(part::points);
    "st_numinteriorrings" | "st_numinteriorring", 1..=1, [Geom], Int, |a| a.count(part::interiors);
    "st_numgeometries", 1..=1, [Geom], Int, |a| a.count(Geometry::members);
    "st_pointn", 2..=2, [Geom, Int], Geom, |a| a.nth(part::points);
    "st_interiorringn", 2..=2, [Geom, Int], Geom, |a| a.nth(part::interiors);
    "st_geometryn", 2..=2, [Geom, Int], Geom, |a| a.nth(Geometry::members);
    "st_startpoint", 1..=1, [Geom], Geom, |a| a.nth(part::points);
    "st_endpoint", 1..=1, [Geom], Geom, |a| a.derived(|own| Ok(part::points(&own.shape).and_then(|mut all| all.pop())));
    "st_exteriorring", 1..=1, [Geom], Geom, |a| a.derived(|own| Ok(part::exterior(&own.shape)));

    "st_length", 1..=2, [Geom, Text], Real, |a| a.in_unit(1, measure::length(&a.geometry(0)?));
    "st_area", 1..=1, [Geom], Real, |a| real(Some(measure::area(&a.geometry(0)?)?));
    "st_distance", 2..=3, [Geom, Geom, Text], Real,
        |a| a.in_unit(2, measure::distance(&a.geometry(0)?, &a.geometry(1)?)?);
    "st_distance_sphere", 2..=3, [Geom, Geom, Real], Real, distance_on_sphere;
    "st_contains" | "st_crosses" | "st_disjoint" | "st_equals" | "st_intersects" | "st_overlaps" | "st_touches"
        | "st_within" | "mbrcontains" | "mbrcoveredby" | "mbrcovers" | "mbrdisjoint" | "mbrequals" | "mbrintersects"
        | "mbroverlaps" | "mbrtouches" | "mbrwithin", 2..=2, [Geom], Int, relation;

    "st_envelope", 1..=1, [Geom], Geom, |a| a.derived(|own| Ok(Some(derive::envelope(&own.shape))));
    "st_makeenvelope", 2..=2, [Geom], Geom, |a| a.assembled(Kind::MultiPoint, derive::envelope);
    "st_swapxy", 1..=1, [Geom], Geom, |a| stored(swap_axes(a.geometry(0)?));
    "st_centroid", 1..=1, [Geom], Geom, |a| a.derived(|own| derive::centroid(&own));
    "st_convexhull", 1..=1, [Geom], Geom, |a| a.derived(|own| derive::convex_hull(&own));
    "st_buffer", 2..=2, [Geom, Real], Geom, buffer;
    "st_lineinterpolatepoint" | "st_lineinterpolatepoints" | "st_pointatdistance", 2..=2, [Geom, Real], Geom, along;
    "st_collect", 2..=2, [Json, Int], Geom, collect;
    "st_union", 2..=2, [Geom], Geom, |a| a.overlay(Overlay::Union);
    "st_intersection", 2..=2, [Geom], Geom, |a| a.overlay(Overlay::Intersection);
    "st_difference", 2..=2, [Geom], Geom, |a| a.overlay(Overlay::Difference);
    "st_symdifference", 2..=2, [Geom], Geom, |a| a.overlay(Overlay::Xor);
};

fn infer(i: &mut Inference<'_>, args: &[Type], result: Type) -> Result<FieldType, ExprError> {
    // A point may take the place of the two coordinates.
    let args = if i.name == "st_geohash" && i.args.len() == 2 { &[Geom, Int] } else { args };
    for position in 0..i.args.len() {
        let eval_type = match args[position.min(args.len() - 1)] {
            Geom if Kind::from_name(i.name).is_some()
                && !matches!(i.arg(position).code, TypeCode::Null)
                && !i.arg(position).is_string() =>
            {
                let shown = sql_text(&i.args[position]);
                return Err(ExprError::refused(ErrorCode::IllegalValueForType, &[&"non geometric", &shown]));
            }
            Geom | Bytes | Text => EvalType::String,
            Int => EvalType::Int,
            Real => EvalType::Real,
            Json if i.arg(position).is_text()
                || matches!(i.arg(position).code, TypeCode::Json | TypeCode::Null) =>
            {
                continue;
            }
            Json => {
                return Err(ExprError::refused(ErrorCode::InvalidTypeForJsonQuote, &[&"geojson", &i.name]));
            }
        };
        i.cast(position, eval_type);
    }
    // With a second argument, what tells a property sets it.
    let result = if i.args.len() == 2 && matches!((args, result), ([Geom, Int], Int) | ([Geom, Real], Real)) {
        Geom
    } else {
        result
    };
    let field_type = match result {
        Geom => FieldType::geometry(Kind::Geometry, None),
        Bytes => FieldType::binary_string(),
        Text => FieldType::new(TypeCode::LongBlob).with_collation(i.ctx.collation()),
        Int => FieldType::int(),
        Real => FieldType::double(),
        Json => FieldType::json(),
    };
    i.collation = field_type.collation;
    Ok(field_type)
}

enum Failure {
    Spatial(SpatialError),
    WrongArguments,
    Other(ExprError),
}

impl From<ExprError> for Failure {
    fn from(error: ExprError) -> Self {
        Self::Other(error)
    }
}

impl From<SpatialError> for Failure {
    fn from(error: SpatialError) -> Self {
        Self::Spatial(error)
    }
}

type Outcome = Result<Datum, Failure>;

fn run(call: &CallContext<'_>, values: &[Datum], body: fn(Args<'_>) -> Outcome) -> Result<Datum, ExprError> {
    let function = call.call.function.name;
    call.eval.check_killed()?;
    body(Args { call, function, values }).map_err(|failure| match failure {
        Failure::Spatial(error) => ExprError::Refused(Box::new(error.to_sql_error(function))),
        Failure::Other(error) => error,
        Failure::WrongArguments => ExprError::refused(ErrorCode::WrongArguments, &[&function]),
    })
}

#[derive(Clone, Copy)]
struct Args<'a> {
    call: &'a CallContext<'a>,
    function: &'a str,
    values: &'a [Datum],
}

impl Args<'_> {
    fn geometry(self, position: usize) -> Result<Geometry, SpatialError> {
        Geometry::from_bytes(bytes(&self.values[position])).ok_or(SpatialError::Invalid)
    }

    fn shape(self) -> Result<Shape, SpatialError> {
        Ok(self.geometry(0)?.shape)
    }

    fn real(self, position: usize) -> f64 {
        if let Datum::Double(number) = self.values[position] { number } else { 0.0 }
    }

    fn number<T: TryFrom<i64>>(self, position: usize, default: T) -> Result<T, Failure> {
        self.values
            .get(position)
            .map_or(Some(default), |value| value.as_i64()?.try_into().ok())
            .ok_or(Failure::WrongArguments)
    }

    fn srid(self, position: usize, default: u32) -> Result<u32, ExprError> {
        self.number(position, default)
            .map_err(|_| ExprError::refused(ErrorCode::DataOutOfRange, &[&"SRID", &self.function]))
    }

    /// Between the order of axes that is stored and the one that the option at `position` asks for.
    fn reordered(self, geometry: Geometry, position: usize) -> Result<Geometry, Failure> {
        let option = self
            .values
            .get(position)
            .map(|option| String::from_utf8_lossy(bytes(option)).to_lowercase().replace(' ', ""));
        let is_latitude_first = match option.as_deref() {
            None | Some("" | "axis-order=lat-long" | "axis-order=srid-defined") => {
                is_geographic(geometry.srid)
            }
            Some("axis-order=long-lat") => false,
            Some(_) => return Err(Failure::WrongArguments),
        };
        Ok(if is_latitude_first { swap_axes(geometry) } else { geometry })
    }

    /// Converts a length to the unit named at `position`, if there is one.
    fn in_unit(self, position: usize, length: Option<f64>) -> Outcome {
        let Some(unit) = self.values.get(position).map(|unit| String::from_utf8_lossy(bytes(unit))) else {
            return real(length);
        };
        let srid = self.geometry(0)?.srid;
        if srid == 0 {
            return Err(ExprError::defined(NO_LENGTH_UNIT, &[&self.function, &unit]).into());
        }
        ReferenceSystem::find(srid).ok_or(SpatialError::UnknownSrid(srid))?;
        let known = LENGTH_UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&unit));
        let (_, metres) = known.ok_or_else(|| ExprError::defined(UNKNOWN_UNIT, &[&unit]))?;
        real(length.map(|length| length / metres))
    }

    fn written(self) -> Result<Geometry, Failure> {
        self.reordered(self.geometry(0)?, 1)
    }

    /// What was read, if it is of the type in the function's name.
    fn read(self, geometry: Geometry) -> Outcome {
        let wanted = match self.function.trim_start_matches("st_").split("from").next().unwrap_or_default() {
            "line" => Kind::LineString,
            "poly" => Kind::Polygon,
            "mpoint" => Kind::MultiPoint,
            "mline" => Kind::MultiLineString,
            "mpoly" => Kind::MultiPolygon,
            "geomcoll" => Kind::GeomCollection,
            name => Kind::from_name(name).unwrap_or(Kind::Geometry),
        };
        if !wanted.holds(&geometry.shape) {
            return Err(SpatialError::Unexpected(wanted, Kind::of(&geometry.shape)).into());
        }
        stored(self.reordered(geometry, 2)?)
    }

    /// A new shape in the reference system of the first argument.
    fn derived(self, derive: impl FnOnce(Geometry) -> Result<Option<Shape>, SpatialError>) -> Outcome {
        let geometry = self.geometry(0)?;
        let srid = geometry.srid;
        derive(geometry)?.map_or(Ok(Datum::Null), |shape| stored(Geometry { srid, shape }))
    }

    fn count(self, parts: fn(&Shape) -> Option<Vec<Shape>>) -> Outcome {
        Ok(int(parts(&self.shape()?).map(|parts| parts.len() as i64)))
    }

    fn nth(self, parts: fn(&Shape) -> Option<Vec<Shape>>) -> Outcome {
        let position = self.number(1, 1usize).ok().and_then(|number| number.checked_sub(1));
        self.derived(|own| Ok(parts(&own.shape).and_then(|parts| parts.into_iter().nth(position?))))
    }

    fn overlay(self, operation: Overlay) -> Outcome {
        self.derived(|own| derive::overlay(operation, &own, &self.geometry(1)?).map(Some))
    }

    fn assembled(self, kind: Kind, finish: fn(&Shape) -> Shape) -> Outcome {
        let parts =
            (0..self.values.len()).map(|position| self.geometry(position)).collect::<Result<Vec<_>, _>>()?;
        let srid = parts.first().map_or(0, |first| first.srid);
        if let Some(other) = parts.iter().find(|part| part.srid != srid) {
            return Err(SpatialError::DifferentSrids(srid, other.srid).into());
        }
        let shape = part::assemble(kind, parts.into_iter().map(|part| part.shape).collect())
            .ok_or(Failure::WrongArguments)?;
        stored(Geometry { srid, shape: finish(&shape) })
    }
}

fn stored(geometry: Geometry) -> Outcome {
    spatial::check_coordinates(&geometry)?;
    let bytes = geometry.to_bytes();
    Geometry::from_bytes(&bytes).ok_or(SpatialError::Invalid)?;
    Ok(Datum::Bytes(bytes))
}

fn text(text: &str) -> Datum {
    Datum::Bytes(text.into())
}

fn int(number: Option<impl Into<i64>>) -> Datum {
    number.map_or(Datum::Null, |number| Datum::Int(number.into()))
}

fn real(number: Option<f64>) -> Outcome {
    if number.is_none_or(f64::is_finite) {
        Ok(number.map_or(Datum::Null, Datum::Double))
    } else {
        Err(SpatialError::Invalid.into())
    }
}

fn from_text(a: Args<'_>) -> Outcome {
    a.read(spatial::from_wkt(&String::from_utf8_lossy(bytes(&a.values[0])), a.srid(1, 0)?)?)
}

fn from_wkb(a: Args<'_>) -> Outcome {
    a.read(Geometry::from_wkb(bytes(&a.values[0]), a.srid(1, 0)?).ok_or(SpatialError::Invalid)?)
}

fn from_geojson(a: Args<'_>) -> Outcome {
    let (document, option @ 1..=4) = (document(a.call, a.values, 0)?, a.number(1, 1u8)?) else {
        return Err(Failure::WrongArguments);
    };
    let geometry = spatial::from_geojson(document.as_ref(), if option == 1 { 2 } else { usize::MAX })?;
    stored(Geometry { srid: a.srid(2, geometry.srid)?, ..geometry })
}

fn to_geojson(a: Args<'_>) -> Outcome {
    let options @ 0..8 = a.number(2, 0)? else { return Err(Failure::WrongArguments) };
    Ok(Datum::Json(spatial::to_geojson(&a.geometry(0)?, a.number(1, usize::MAX)?, options).to_json()))
}

fn geohash(a: Args<'_>) -> Outcome {
    let point = match a.values.len() {
        2 => match a.geometry(0)? {
            Geometry { srid: 0 | 4326, shape: Shape::Point(point) } => point,
            Geometry { shape: Shape::Point(_), .. } => {
                return Err(ExprError::defined(GEOHASH_SRID, &[&a.function]).into());
            }
            _ => {
                return Err(
                    ExprError::refused(ErrorCode::InvalidTypeForJsonQuote, &[&"point", &a.function]).into()
                );
            }
        },
        _ => (a.real(0), a.real(1)).into(),
    };
    let out_of_range = match a.number(a.values.len() - 1, 0usize) {
        _ if point.x().abs() > 180.0 => "longitude",
        _ if point.y().abs() > 90.0 => "latitude",
        Ok(length @ 1..=GEOHASH_LENGTH_MAX) => return Ok(text(&to_geohash(point, length))),
        _ => "max geohash length",
    };
    Err(ExprError::refused(ErrorCode::DataOutOfRange, &[&out_of_range, &a.function]).into())
}

fn decode_geohash(a: Args<'_>) -> Outcome {
    let hash = bytes(&a.values[0]);
    let point = from_geohash(hash).ok_or_else(|| {
        ExprError::refused(
            ErrorCode::WrongValueForType,
            &[&"geohash", &String::from_utf8_lossy(hash), &a.function],
        )
    })?;
    match a.function {
        "st_longfromgeohash" => real(Some(point.x())),
        "st_latfromgeohash" => real(Some(point.y())),
        _ => stored(Geometry { srid: a.srid(1, 0)?, shape: point.into() }),
    }
}

fn assemble(a: Args<'_>) -> Outcome {
    a.assembled(Kind::from_name(a.function).expect("these functions are named after types"), Shape::clone)
}

/// Completes the aggregate ST_Collect. The parser passes a JSON array with the geometries of the group in
/// hexadecimal, and whether DISTINCT was specified.
fn collect(a: Args<'_>) -> Outcome {
    let (group, is_distinct) = (document(a.call, a.values, 0)?, a.number(1, 0u8)? != 0);
    let (mut seen, mut shapes, mut srid) = (HashSet::new(), Vec::new(), None);
    let members = group.as_ref().elements().filter_map(|member| member.as_str());
    for digits in members.filter(|digits| !is_distinct || seen.insert(*digits)) {
        let member = hex::decode(digits).ok().and_then(|bytes| Geometry::from_bytes(&bytes));
        let member = member.ok_or(SpatialError::Invalid)?;
        let first = *srid.get_or_insert(member.srid);
        if first != member.srid {
            return Err(ExprError::defined(MIXED_SRIDS, &[&a.function, &first, &member.srid]).into());
        }
        shapes.push(member.shape);
    }
    let Some(srid) = srid else { return Ok(Datum::Null) };
    let kind = match Kind::of(&shapes[0]) {
        first if shapes.iter().any(|shape| Kind::of(shape) != first) => Kind::GeomCollection,
        Kind::Point => Kind::MultiPoint,
        Kind::LineString => Kind::MultiLineString,
        Kind::Polygon => Kind::MultiPolygon,
        _ => Kind::GeomCollection,
    };
    stored(Geometry { srid, shape: part::assemble(kind, shapes).ok_or(SpatialError::Invalid)? })
}

fn buffer(a: Args<'_>) -> Outcome {
    if a.real(1) < 0.0 && part::dimension(&a.shape()?).is_some_and(|dimension| dimension < 2) {
        return Err(Failure::WrongArguments);
    }
    a.derived(|own| derive::buffer(&own, a.real(1)).map(Some))
}

/// The point at a distance along a line, or the points at all multiples of the distance.
fn along(a: Args<'_>) -> Outcome {
    let line = a.geometry(0)?;
    let length =
        measure::length(&line).ok_or(SpatialError::Unexpected(Kind::LineString, Kind::of(&line.shape)))?;
    let (step, limit) =
        if a.function == "st_pointatdistance" { (a.real(1), length) } else { (a.real(1) * length, 1.0) };
    let repeats = a.function == "st_lineinterpolatepoints";
    let count = if repeats && step > 0.0 { a.real(1).recip() as usize } else { 1 };
    if !(0.0..=limit).contains(&a.real(1)) || count > a.call.eval.max_allowed_packet() / size_of::<Shape>() {
        return Err(ExprError::refused(ErrorCode::DataOutOfRange, &[&"Distance", &a.function]).into());
    }
    let mut points = derive::points_along(&line, (1..=count).map(|number| number as f64 * step))?;
    let shape = if repeats { part::assemble(Kind::MultiPoint, points) } else { points.pop() };
    stored(Geometry { srid: line.srid, shape: shape.ok_or(SpatialError::Invalid)? })
}

fn srid(a: Args<'_>) -> Outcome {
    let geometry = a.geometry(0)?;
    if a.values.len() == 1 {
        Ok(Datum::Int(geometry.srid.into()))
    } else {
        stored(Geometry { srid: a.srid(1, 0)?, ..geometry })
    }
}

fn coordinate(a: Args<'_>) -> Outcome {
    let Geometry { srid, shape } = a.geometry(0)?;
    let Shape::Point(mut point) = shape else {
        return Err(SpatialError::Unexpected(Kind::Point, Kind::of(&shape)).into());
    };
    // X is the first axis, which on the globe is the latitude.
    let coordinate = match (a.function, is_geographic(srid)) {
        ("st_x", false) | ("st_y" | "st_longitude", true) => &mut point.0.x,
        ("st_y", false) | (_, true) => &mut point.0.y,
        _ => return Err(SpatialError::NotGeographic(srid).into()),
    };
    if a.values.len() == 1 {
        return Ok(Datum::Double(*coordinate));
    }
    *coordinate = a.real(1);
    stored(Geometry { srid, shape: point.into() })
}

fn distance_on_sphere(a: Args<'_>) -> Outcome {
    let radius = (a.values.len() > 2).then(|| a.real(2));
    if radius.is_some_and(|radius| radius <= 0.0) {
        return Err(ExprError::defined(INVALID_RADIUS, &[&a.function]).into());
    }
    real(measure::distance_on_sphere(&a.geometry(0)?, &a.geometry(1)?, radius)?)
}

fn relation(a: Args<'_>) -> Outcome {
    let relation = Relation::of_function(a.function).expect("these functions are named after relations");
    let holds = if a.function.starts_with("mbr") { Relation::holds_of_bounds } else { Relation::holds };
    Ok(int(holds(relation, &a.geometry(0)?, &a.geometry(1)?)?))
}
