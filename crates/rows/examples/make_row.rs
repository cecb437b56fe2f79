//! Converts text to the types of the columns of a table, as an INSERT does.

use tidewater_catalog::TableInfo;
use tidewater_codec::TableId;
use tidewater_expr::EvalContext;
use tidewater_rows::{RowMaker, layout_of};
use tidewater_statement::convert_context;
use tidewater_types::{Datum, FieldType};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut info = TableInfo::new(TableId(1), "orders");
    info.add_column("quantity", FieldType::int());
    let (table, eval) = (tidewater_planner::write_table(&info.into())?, EvalContext::default());
    let maker = RowMaker::new(&table, &layout_of(&table, &eval.time_zone), &eval, &convert_context(&eval));
    for value in ["12", "a dozen"] {
        let mut row = maker.blank();
        let result = maker.assign(&mut row, 0, &Datum::Bytes(value.into()), &FieldType::string());
        println!("{value}: {:?}", result.map(|()| row));
    }
    Ok(())
}
