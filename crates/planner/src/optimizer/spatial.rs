//! The way into a table by a SPATIAL index: the rows in the cells that a constant geometry touches. The conditions are
//! tried on these.

use tidewater_catalog::IndexInfo;
use tidewater_expr::Expr;
use tidewater_plan::ScanColumn;
use tidewater_spatial::{Relation, cell_ranges};
use tidewater_stats::KeyRange;
use tidewater_types::{Datum, Geometry};

use super::Optimizer;
use super::paths::Path;
use crate::estimate::FOUND_SHARE;
use crate::expr_tools::as_call;
use crate::logical::DataSource;
use crate::ranges::Ranges;

impl Optimizer<'_> {
    pub(super) fn spatial_path(&self, source: &DataSource, index: &IndexInfo) -> Option<Path> {
        let column = source.column(&ScanColumn::Column(index.columns[0].offset))?;
        let cells = source
            .conditions
            .iter()
            .find_map(|condition| cell_ranges(&window(condition, column.unique_id)?))?;
        let key = |cell: &u64| vec![Datum::Bytes(cell.to_be_bytes().into())];
        let ranges = cells
            .iter()
            .map(|cells| KeyRange { high: key(cells.end()), ..KeyRange::point(key(cells.start())) });
        Some(Path {
            index: Some(index.clone()),
            // Without a key it neither orders rows nor stands in for the column.
            key: Vec::new(),
            unique: false,
            range_count: cells.len() as f64,
            ranges: Ranges::Static(ranges.collect()),
            is_full: false,
            rows: source.stats.row_count * FOUND_SHARE,
            fixed_columns: 0,
            points: None,
            exact: Vec::new(),
            is_restricted: true,
        })
    }
}

/// The constant whose bounding box that of the column meets if the condition holds.
fn window(condition: &Expr, column: u64) -> Option<Geometry> {
    let (name, args) = as_call(condition)?;
    Relation::of_function(name).filter(|relation| *relation != Relation::Disjoint)?;
    match args {
        [Expr::Column(own), Expr::Literal { value: Datum::Bytes(bytes), .. }]
        | [Expr::Literal { value: Datum::Bytes(bytes), .. }, Expr::Column(own)]
            if own.unique_id == column =>
        {
            Geometry::from_bytes(bytes)
        }
        _ => None,
    }
}
