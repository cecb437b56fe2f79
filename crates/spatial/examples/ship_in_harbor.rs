//! Whether a point lies in a polygon, and where a spatial index has it.

use tidewater_spatial::{Relation, SpatialError, cells, from_wkt};

fn main() -> Result<(), SpatialError> {
    let (harbor, ship) = (from_wkt("POLYGON((0 0,4 0,4 4,0 4,0 0))", 0)?, from_wkt("POINT(1 2)", 0)?);
    println!("inside: {:?}, cells: {:x?}", Relation::Contains.holds(&harbor, &ship)?, cells(&ship));
    Ok(())
}
