//! MySQL's spatial functions over [`Geometry`](tidewater_types::Geometry), and the cells of a spatial index.
//!
//! Sits above `types`, below `expr`, `table` and `planner`. The algorithms are those of [`geo`].
//!
//! # Invariants
//! * **Cells are a stored format**: equal geometries have equal [`cells`] on every machine and in every release.
//! * Distances, lengths and areas on the globe are geodesic. Relations take edges as straight in longitude and
//!   latitude.
//!
//! # Tour
//! [`from_wkt`] and [`from_geojson`] make geometries, [`part`] takes them apart, [`measure`] measures, [`Relation`]
//! compares, [`derive`](mod@derive) makes new ones; [`cell_ranges`] searches.
//!
//! ```
//! use tidewater_spatial::{from_wkt, measure};
//!
//! assert_eq!(measure::length(&from_wkt("LINESTRING(0 0,3 4)", 0)?), Some(5.0));
//! # Ok::<(), tidewater_spatial::SpatialError>(())
//! ```

pub mod derive;
mod error;
mod geodesic;
mod geohash;
mod geojson;
mod grid;
pub mod measure;
pub mod part;
mod reference;
mod relation;
mod simple;
mod text;
mod unit;

pub use error::SpatialError;
pub use geo::Geometry as Shape;
pub use geojson::{from_geojson, to_geojson};
pub use grid::{cell_ranges, cells};
pub use reference::{ReferenceSystem, check_coordinates, is_geographic, swap_axes};
pub use relation::Relation;
pub use text::{from_wkt, to_wkt};
pub use unit::LENGTH_UNITS;

/// For other Tidewater crates. Not covered by the API promise.
#[doc(hidden)]
pub mod internal {
    pub use crate::geohash::{from_geohash, to_geohash};
    pub use crate::simple::is_simple;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
