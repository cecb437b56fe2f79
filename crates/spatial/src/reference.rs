//! Reference systems: a few on the globe; any other is a plane.

use geo::{Coord, CoordsIter, MapCoordsInPlace};
use tidewater_types::{Geometry, GeometryKind};

use crate::SpatialError;

/// Whether coordinates are degrees on WGS 84 or on GRS 80, whose axes differ by a tenth of a millimetre.
pub fn is_geographic(srid: u32) -> bool {
    matches!(srid, 4326 | 4258 | 4269 | 4283 | 4490 | 4674)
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
