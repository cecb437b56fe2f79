//! What a search costs once, and for each row that it finds.

use std::hint::black_box;

use criterion::Criterion;
use tidewater_spatial::{Relation, SpatialError, cell_ranges, from_wkt};

fn main() -> Result<(), SpatialError> {
    let (area, place) = (from_wkt("POLYGON((9 53,11 53,10 54,9 53))", 0)?, from_wkt("POINT(10 53.5)", 0)?);
    let mut criterion = Criterion::default().configure_from_args();
    criterion.bench_function("ranges_of_a_window", |bencher| bencher.iter(|| cell_ranges(black_box(&area))));
    criterion.bench_function("point_in_polygon", |bencher| {
        bencher.iter(|| Relation::Contains.holds(&area, black_box(&place)))
    });
    criterion.final_summary();
    Ok(())
}
