//! Reference systems: a few on the globe; any other is a plane.

use geo::{Coord, CoordsIter, MapCoordsInPlace};
use tidewater_types::{Geometry, GeometryKind};

use crate::SpatialError;

/// A spatial reference system whose definition is known.
#[derive(Clone, Copy, Debug)]
pub struct ReferenceSystem {
    /// The SRID, which is also the EPSG code unless it is 0.
    pub id: u32,
    /// The name in the EPSG registry.
    pub name: &'static str,
    surface: Surface,
}

#[derive(Clone, Copy, Debug)]
enum Surface {
    Plane,
    WebMercator,
    Globe { datum: &'static str, spheroid: &'static str },
}

const GRS_80: &str = r#""GRS 1980",6378137,298.257222101"#;
const WGS_84: ReferenceSystem =
    ReferenceSystem::globe(4326, "WGS 84", "World Geodetic System 1984", r#""WGS 84",6378137,298.257223563"#);

impl ReferenceSystem {
    /// All known systems, ordered by SRID.
    pub const ALL: &[Self] = &[
        Self { id: 0, name: "", surface: Surface::Plane },
        Self { id: 3857, name: "WGS 84 / Pseudo-Mercator", surface: Surface::WebMercator },
        Self::globe(4258, "ETRS89", "European Terrestrial Reference System 1989", GRS_80),
        Self::globe(4269, "NAD83", "North American Datum 1983", GRS_80),
        Self::globe(4283, "GDA94", "Geocentric Datum of Australia 1994", GRS_80),
        WGS_84,
        Self::globe(
            4490,
            "China Geodetic Coordinate System 2000",
            "China 2000",
            r#""CGCS2000",6378137,298.257222101"#,
        ),
        Self::globe(4674, "SIRGAS 2000", "Sistema de Referencia Geocentrico para las AmericaS 2000", GRS_80),
    ];

    const fn globe(id: u32, name: &'static str, datum: &'static str, spheroid: &'static str) -> Self {
        Self { id, name, surface: Surface::Globe { datum, spheroid } }
    }

    /// Returns the system with this SRID. All known systems except 0 measure lengths in metres.
    pub fn find(srid: u32) -> Option<&'static Self> {
        Self::ALL.iter().find(|system| system.id == srid)
    }

    /// Returns the definition as well-known text, which is empty for SRID 0.
    pub fn definition(&self) -> String {
        const DEGREES: &str =
            r#"PRIMEM["Greenwich",0],UNIT["degree",0.017453292519943278],AXIS["Lat",NORTH],AXIS["Lon",EAST]"#;
        const MERCATOR: &str = concat!(
            r#"PROJECTION["Popular Visualisation Pseudo Mercator"],PARAMETER["Latitude of natural origin",0],"#,
            r#"PARAMETER["Longitude of natural origin",0],PARAMETER["False easting",0],"#,
            r#"PARAMETER["False northing",0],UNIT["metre",1],AXIS["X",EAST],AXIS["Y",NORTH]"#
        );
        let (kind, body) = match self.surface {
            Surface::Plane => return String::new(),
            Surface::WebMercator => ("PROJCS", format!("{},{MERCATOR}", WGS_84.definition())),
            Surface::Globe { datum, spheroid } => {
                ("GEOGCS", format!(r#"DATUM["{datum}",SPHEROID[{spheroid}]],{DEGREES}"#))
            }
        };
        format!(r#"{kind}["{}",{body},AUTHORITY["EPSG","{}"]]"#, self.name, self.id)
    }
}

/// Whether coordinates are degrees on WGS 84 or on GRS 80, whose axes differ by a tenth of a millimetre.
pub fn is_geographic(srid: u32) -> bool {
    ReferenceSystem::find(srid).is_some_and(|system| matches!(system.surface, Surface::Globe { .. }))
}

/// Refuses degrees beyond the globe, and the other systems of EPSG's block of geographic ones.
pub fn check_coordinates(geometry: &Geometry) -> Result<(), SpatialError> {
    match geometry.srid {
        srid if is_geographic(srid) => geometry.shape.coords_iter().try_for_each(check_degrees),
        srid @ 4000..5000 => Err(SpatialError::UnknownSrid(srid)),
        _ => Ok(()),
    }
}

pub(crate) fn check_degrees(Coord { x, y }: Coord) -> Result<(), SpatialError> {
    if x.abs() > 180.0 {
        return Err(SpatialError::Longitude(x));
    }
    if y.abs() > 90.0 { Err(SpatialError::Latitude(y)) } else { Ok(()) }
}

/// Exchanges `x` and `y`. Geographic systems write the latitude first, and store it second.
pub fn swap_axes(mut geometry: Geometry) -> Geometry {
    geometry.shape.map_coords_in_place(|Coord { x, y }| Coord { x: y, y: x });
    geometry
}

pub(crate) fn check_same(one: &Geometry, other: &Geometry) -> Result<(), SpatialError> {
    if one.srid == other.srid { Ok(()) } else { Err(SpatialError::DifferentSrids(one.srid, other.srid)) }
}

pub(crate) fn check_plane(geometry: &Geometry) -> Result<(), SpatialError> {
    if is_geographic(geometry.srid) {
        Err(SpatialError::Geographic(GeometryKind::of(&geometry.shape)))
    } else {
        Ok(())
    }
}
