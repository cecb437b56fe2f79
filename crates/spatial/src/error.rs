//! Why a spatial function has no result.

use std::panic::{AssertUnwindSafe, catch_unwind};

use tidewater_types::{ErrorCode, GeometryKind, SqlError};

/// Why a spatial function has no result.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum SpatialError {
    /// A text or a geometry is not well-formed.
    #[error("invalid geometry")]
    Invalid,
    /// A document is no GeoJSON.
    #[error("invalid GeoJSON")]
    InvalidGeoJson,
    /// The function is not there for these types.
    #[error("unsupported geometry types")]
    Unsupported,
    /// The first type is wanted, the second given.
    #[error("{0:?} expected, not {1:?}")]
    Unexpected(GeometryKind, GeometryKind),
    /// Two arguments are of different reference systems.
    #[error("SRIDs {0} and {1} differ")]
    DifferentSrids(u32, u32),
    /// A geographic reference system whose ellipsoid is not known.
    #[error("unknown SRID {0}")]
    UnknownSrid(u32),
    /// The function is there for planes only.
    #[error("not implemented for a geographic {0:?}")]
    Geographic(GeometryKind),
    /// The function is there for the globe only.
    #[error("SRID {0} is not geographic")]
    NotGeographic(u32),
    /// Beyond 180 degrees.
    #[error("longitude {0} is out of range")]
    Longitude(f64),
    /// Beyond 90 degrees.
    #[error("latitude {0} is out of range")]
    Latitude(f64),
}

impl SpatialError {
    /// MySQL's error, which names the function.
    pub fn to_sql_error(&self, function: &str) -> SqlError {
        match self {
            Self::Invalid => SqlError::with(ErrorCode::GisInvalidData, &[&function]),
            Self::InvalidGeoJson => SqlError::with(ErrorCode::InvalidGeojsonUnspecified, &[&function]),
            Self::Unsupported => SqlError::with(ErrorCode::GisUnsupportedArgument, &[&function]),
            Self::Unexpected(wanted, given) => {
                SqlError::with(ErrorCode::UnexpectedGeometryType, &[&wanted.name(), &given.name(), &function])
            }
            Self::DifferentSrids(one, other) => {
                SqlError::with(ErrorCode::GisDifferentSrids, &[&function, one, other])
            }
            Self::UnknownSrid(srid) => SqlError::with(ErrorCode::SrsNotFound, &[srid]),
            Self::Geographic(kind) => {
                SqlError::with(ErrorCode::NotImplementedForGeographicSrs, &[&function, &kind.name()])
            }
            Self::NotGeographic(srid) => SqlError::with(ErrorCode::SrsNotGeographic, &[&function, srid]),
            Self::Longitude(degrees) => {
                SqlError::with(ErrorCode::LongitudeOutOfRange, &[&format!("{degrees:.6}"), &function])
            }
            Self::Latitude(degrees) => {
                SqlError::with(ErrorCode::LatitudeOutOfRange, &[&format!("{degrees:.6}"), &function])
            }
        }
    }
}

/// Runs an algorithm that asserts that polygons are valid. To check that first would be quadratic in their points.
pub(crate) fn guarded<T>(algorithm: impl FnOnce() -> T) -> Result<T, SpatialError> {
    catch_unwind(AssertUnwindSafe(algorithm)).map_err(|_| SpatialError::Invalid)
}
