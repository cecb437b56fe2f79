//! ST_SPATIAL_REFERENCE_SYSTEMS and ST_UNITS_OF_MEASURE.

use tidewater_spatial::{LENGTH_UNITS, ReferenceSystem};
use tidewater_types::Datum;

use super::{Row, text};

pub(super) fn reference_systems() -> Vec<Row> {
    let row = |system: &ReferenceSystem| {
        let id = Datum::UInt(system.id.into());
        let (organization, code) =
            if system.id == 0 { (Datum::Null, Datum::Null) } else { (text("EPSG"), id.clone()) };
        vec![text(system.name), id, organization, code, text(system.definition()), Datum::Null]
    };
    ReferenceSystem::ALL.iter().map(row).collect()
}

pub(super) fn units() -> Vec<Row> {
    LENGTH_UNITS
        .iter()
        .map(|&(name, metres)| vec![text(name), text("LINEAR"), Datum::Double(metres), text("")])
        .collect()
}
