//! What a statement pays to set one column of a wide row.

use criterion::Criterion;
use tidewater_catalog::TableInfo;
use tidewater_codec::TableId;
use tidewater_expr::EvalContext;
use tidewater_rows::{RowMaker, layout_of};
use tidewater_statement::convert_context;
use tidewater_types::{Datum, FieldType};

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let (mut info, eval) = (TableInfo::new(TableId(1), "wide"), EvalContext::default());
    for column in 0..50 {
        info.add_column(format!("c{column}").as_str(), FieldType::int());
    }
    let table = tidewater_planner::write_table(&info.into()).unwrap();
    criterion.bench_function("assign_one_of_50_columns", |bencher| {
        bencher.iter(|| {
            let layout = layout_of(&table, &eval.time_zone);
            let maker = RowMaker::new(&table, &layout, &eval, &convert_context(&eval));
            maker.assign(&mut maker.blank(), 7, &Datum::Int(1), &FieldType::int())
        })
    });
}
