//! Checks what the binder assumes about functions against every function of the registry, so that a new function
//! cannot be overlooked.

use std::collections::BTreeMap;

use tidewater_expr::internal::{Dependencies, record};
use tidewater_expr::{EvalContext, Expr, FunctionDef, all_functions, build_function, cast_datum};
use tidewater_types::{Collation, Datum, EvalType, FieldType, IntervalUnit, SqlMode};

use super::function::decides_type;
use super::mode_effect::ModeEffect;

fn context(sql_mode: SqlMode) -> EvalContext {
    // The small limit keeps REPEAT and similar functions fast.
    EvalContext { sql_mode, max_allowed_packet: 64, ..EvalContext::default() }
}

fn typed(text: &str, field_type: FieldType) -> (Datum, FieldType) {
    let ctx = context(SqlMode::ALLOW_INVALID_DATES);
    (cast_datum(&text.into(), &FieldType::string(), &field_type, &ctx).expect("a valid sample"), field_type)
}

fn unit(unit: IntervalUnit) -> Expr {
    Expr::string(unit.name())
}

/// Every pair of samples, followed by every one of `third`, and then by integers.
fn argument_lists(function: &FunctionDef, samples: &[Expr], third: &[Expr]) -> Vec<Vec<Expr>> {
    let (mut all, mut lists) = (Vec::new(), vec![Vec::new()]);
    let one = [Expr::int(1)];
    for count in 1..=function.max_args.min(function.min_args + 1) {
        let choices = match count {
            1 | 2 => samples,
            3 => third,
            _ => &one,
        };
        let extended = |list: &Vec<Expr>| -> Vec<Vec<Expr>> {
            choices.iter().map(|choice| list.iter().chain([choice]).cloned().collect()).collect()
        };
        lists = lists.iter().flat_map(extended).collect();
        if count >= function.min_args {
            all.extend(lists.iter().cloned());
        }
    }
    all
}

#[test]
fn mode_effect_covers_every_function() {
    let (row, types): (Vec<_>, Vec<_>) = [
        typed("2023-02-31", FieldType::string()),
        typed("2023-00-00", FieldType::string()),
        typed("20230201235959.9999999", FieldType::string()),
        typed("2023-02-01 23:59:59.9", FieldType::datetime(1)),
        typed("20230231", FieldType::int()),
        typed("2023-02-01", FieldType::date()),
        typed("2023-02-31", FieldType::date()),
        typed("2023-01-00", FieldType::date()),
        typed("0000-00-00", FieldType::datetime(0)),
        (Datum::Bytes(vec![0xFF]), FieldType::string().with_collation(Collation::Binary)),
    ]
    .into_iter()
    .unzip();
    let columns = types.iter().enumerate().map(|(at, own)| Expr::column(at, own.clone(), &format!("c{at}")));
    let third = [Expr::int(1), unit(IntervalUnit::Day), Expr::column(0, types[0].clone(), "c0")];
    let samples: Vec<_> = columns.chain([Expr::string("%Y-%m-%d")]).chain(third[..2].to_vec()).collect();
    let index = context(SqlMode::empty());
    let modes = [
        SqlMode::STRICT_ALL_TABLES,
        SqlMode::NO_ZERO_DATE,
        SqlMode::NO_ZERO_IN_DATE,
        SqlMode::ALLOW_INVALID_DATES,
        SqlMode::TIME_TRUNCATE_FRACTIONAL,
    ];
    let sessions = modes.map(context);

    let (mut missed, mut differences) = (BTreeMap::new(), 0);
    for function in all_functions().filter(|function| function.is_pushable()) {
        for args in argument_lists(function, &samples, &third) {
            let Ok(expr) = build_function(function.name, args, &index) else { continue };
            let (Ok(indexed), reads) = record(&index, || expr.eval_row(&index, &row, &types)) else {
                continue;
            };
            for session in sessions.iter().filter(|_| reads.dependencies().contains(Dependencies::SQL_MODE)) {
                let actual = match expr.eval_row(session, &row, &types) {
                    Ok(Datum::Null) if indexed != Datum::Null => ModeEffect::MoreNulls,
                    Ok(value) if value != indexed => ModeEffect::OtherValues,
                    _ => continue,
                };
                differences += 1;
                if actual > ModeEffect::of(&expr, session.sql_mode) {
                    missed.insert(function.name, format!("{expr}: {actual:?} under {:?}", session.sql_mode));
                }
            }
        }
    }
    assert!(differences > 0, "no sample depends on the mode");
    assert!(missed.is_empty(), "{missed:#?}");
}

#[test]
fn decides_type_covers_every_function() {
    let column = |field_type| Expr::column(0, field_type, "c");
    let samples = [
        column(FieldType::decimal(10, 4)),
        column(FieldType::datetime(0)),
        column(FieldType::duration(0)),
        column(FieldType::string()),
        Expr::int(2),
        Expr::string("2023-01-02"),
        Expr::string("2023-01-02 03:04:05.67"),
        Expr::string("03:04:05"),
        Expr::string("%H:%i"),
    ];
    let third = [Expr::int(1), unit(IntervalUnit::Second), Expr::string("+01:00")];
    let ctx = context(SqlMode::empty());
    let form = |expr: Expr| {
        let own = expr.field_type();
        let has_scale =
            matches!(own.eval_type(), EvalType::Decimal | EvalType::DateTime | EvalType::Duration);
        has_scale.then_some((own.code, own.decimals))
    };

    let (mut missed, mut differences) = (BTreeMap::new(), 0);
    for function in all_functions() {
        for args in argument_lists(function, &samples, &third) {
            let Ok(expected) = build_function(function.name, args.clone(), &ctx).map(form) else { continue };
            // A unit is a keyword, and thus never a parameter.
            let can_be_parameter = |arg: &Expr| arg.is_constant() && *arg != third[1];
            for (position, arg) in args.iter().enumerate().filter(|(_, arg)| can_be_parameter(arg)) {
                let mut unknown = args.clone();
                unknown[position] = Expr::Parameter { index: 0, field_type: arg.field_type() };
                if build_function(function.name, unknown, &ctx).is_ok_and(|call| form(call) != expected) {
                    differences += 1;
                    if !decides_type(function.name, position, arg.field_type_ref()) {
                        let texts: Vec<_> = args.iter().map(Expr::to_string).collect();
                        missed.insert((function.name, position), texts.join(", "));
                    }
                }
            }
        }
    }
    assert!(differences > 0, "no sample decides a type");
    assert!(missed.is_empty(), "{missed:#?}");
}
