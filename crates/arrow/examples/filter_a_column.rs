//! Keeps the values of a column that a mask selects.

use tidewater_arrow::array::{BooleanArray, Int64Array};
use tidewater_arrow::compute::filter;
use tidewater_arrow::error::ArrowError;

fn main() -> Result<(), ArrowError> {
    let values = Int64Array::from(vec![1, 2, 3]);
    println!("{:?}", filter(&values, &BooleanArray::from(vec![true, false, true]))?);
    Ok(())
}
