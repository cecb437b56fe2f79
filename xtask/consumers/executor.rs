//! Runs `ORDER BY n + 1000 LIMIT 10, 3` over a permutation.

use tidewater_executor::{ExecContext, Limit, Sort, SortKey, Values, collect};
use tidewater_expr::{EvalContext, Expr, build_function};
use tidewater_types::{Datum, FieldType};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (context, int) = (ExecContext::default(), FieldType::int());
    let rows = (0..5000).map(|n| vec![Datum::Int(n * 7 % 5000)]).collect();
    let values = Values::from_rows(&context, vec![int.clone()], rows);
    let key = build_function(
        "plus",
        vec![Expr::column(0, int.clone(), "n"), Expr::int(1000)],
        &EvalContext::default(),
    )?;
    let sorted = Sort::new(&context, Box::new(values), vec![SortKey::ascending(key)]);
    let chunks = futures::executor::block_on(collect(&mut Limit::new(&context, Box::new(sorted), 10, 3)))?;

    let mut found = Vec::new();
    for chunk in &chunks {
        found.extend((0..chunk.num_rows()).flat_map(|row| chunk.row(row, std::slice::from_ref(&int))));
    }
    assert_eq!(found, [10, 11, 12].map(Datum::Int));
    Ok(())
}
