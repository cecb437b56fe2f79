//! Kernels that treat long columns specially return what they return for single rows.

use tidewater_chunk::{Chunk, ChunkBuilder, datum_at};
use tidewater_expr::{AggregateCall, AggregateFunction, EvalContext, Expr, build_function};
use tidewater_types::{Datum, Decimal, FieldType};

const ROWS: usize = 2100;

/// Returns a column and a slice of a chunk that holds it.
fn column(field_type: FieldType, value: impl Fn(usize) -> Datum) -> (Expr, Chunk) {
    let mut builder = ChunkBuilder::new(std::slice::from_ref(&field_type), ROWS);
    (0..ROWS + 6).for_each(|row| builder.push_row(&[value(row)]));
    (Expr::column(0, field_type, "a"), builder.finish().slice(3, ROWS))
}

#[test]
fn functions_of_a_column_equal_those_of_each_constant() {
    let ctx = EvalContext::default();
    let (text, chunk) = column(FieldType::varchar(20), |row| match row % 11 {
        0 => Datum::Null,
        _ => Datum::from(&*(0..row % 7).map(|at| ['a', 'b', 'é', ' '][(row >> at) % 4]).collect::<String>()),
    });
    let call = |name: &str, args: Vec<Expr>| build_function(name, args, &ctx).unwrap();
    let like = |pattern: &str| call("like", vec![text.clone(), Expr::string(pattern)]);
    let length = call("length", vec![text.clone()]);
    let tail = call("substring", vec![text.clone(), Expr::int(-2), length.clone()]);
    let choices = [
        call("case", vec![like("a%"), length.clone()]),
        call("case", vec![like("a%"), Expr::null(), like("%b%"), like("%a"), Expr::int(7)]),
        call("coalesce", vec![length.clone(), like("a%"), Expr::int(-1)]),
    ];
    let equalities =
        ["", "a", "éb ", "ébébéb"].map(|other| call("eq", vec![text.clone(), Expr::string(other)]));
    let others = [
        call("char_length", vec![text.clone()]),
        call("instr", vec![text.clone(), Expr::string("éa")]),
        call("in", vec![length, Expr::int(0), Expr::int(4)]),
        call("case", vec![like("%aa%"), tail]),
    ];
    for expr in
        ["%ba%", "%é%aa%", "%aa%b"].map(like).into_iter().chain(others).chain(choices).chain(equalities)
    {
        let all = expr.eval(&ctx, &chunk).unwrap();
        for row in 0..ROWS {
            let value = Expr::literal(chunk.datum(row, 0, text.field_type_ref()), text.field_type());
            let expected = expr.clone().map_columns(&mut |_| value.clone()).eval_datum(&ctx).unwrap();
            assert_eq!(datum_at(all.as_ref(), row, expr.field_type_ref()), expected, "{expr} of {value}");
        }
    }
}

#[test]
fn exact_aggregates_do_not_depend_on_batch_sizes() {
    use AggregateFunction::{Avg, FirstRow, Max, Min, Sum};
    let ctx = EvalContext::default();
    let groups: Vec<u32> = (0..ROWS as u32).map(|row| if row < 1100 { 2 } else { row % 3 }).collect();
    for outlier in ["0", "-1", "4398046511104", "18446744073709551616", &"9".repeat(45)] {
        let value = |row| {
            if row == 1500 { outlier.parse().unwrap() } else { Decimal::from_i64((1 << 42) - 1 - row as i64) }
        };
        let (arg, chunk) = column(FieldType::decimal(50, 0), |row| Datum::Decimal(value(row)));
        for function in [Sum, Avg, Min, Max, FirstRow] {
            let call = AggregateCall::new(function, vec![arg.clone()], false, &ctx).unwrap();
            let (mut whole, mut by_row) = (call.aggregator(&ctx).unwrap(), call.aggregator(&ctx).unwrap());
            whole.update(chunk.columns(), &groups, 4).unwrap();
            for (row, group) in groups.iter().enumerate() {
                let mut one = ChunkBuilder::new(&[arg.field_type()], 1);
                one.push_row(&[chunk.datum(row, 0, arg.field_type_ref())]);
                by_row.update(one.finish().columns(), &[*group], 4).unwrap();
            }
            let [whole, by_row] = [whole, by_row].map(|mut state| {
                let results = state.finish().unwrap();
                [0, 1, 2, 3].map(|group| datum_at(results.as_ref(), group, &call.field_type))
            });
            assert_eq!(whole, by_row, "{call} with {outlier}");
        }
    }
}
