//! Every function is built and evaluated in contexts that differ in everything that it has not recorded or declared as
//! a dependency. The outcome must stay the same.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_expr::internal::{Dependencies, record, unrecorded};
use tidewater_expr::{
    EvalContext, Expr, FunctionServices, FunctionTraits, RandomSource, SessionInfo, all_functions,
    build_cast, build_function, cast_datum,
};
use tidewater_types::clock::ManualClock;
use tidewater_types::{Charset, Collation, Datum, FieldType, SqlMode, TimeZone, TypeCode};

/// 2024-05-01 11:00:00 UTC.
const NOW: i64 = 1_714_561_200_000_000;
const DAY: i64 = 86_400_000_000;

/// A session whose variables have their first or their second values.
struct Variables(usize);

impl FunctionServices for Variables {
    fn variable(&self, name: &str) -> Option<Arc<str>> {
        let values = match name {
            "lc_time_names" => ["en_US", "de_DE"],
            "block_encryption_mode" => ["aes-128-ecb", "aes-256-ecb"],
            "validate_password.enable" => ["OFF", "ON"],
            _ => return None,
        };
        Some(values[self.0].into())
    }

    fn normalize(&self, statement: &str) -> (String, String) {
        (statement.to_owned(), String::new())
    }

    fn start_ts(&self) -> u64 {
        0
    }

    fn runs_schema_changes(&self) -> bool {
        false
    }
}

fn context(change: Change) -> EvalContext {
    let mut ctx = EvalContext { services: Some(Arc::new(Variables(0))), ..EvalContext::new(NOW) };
    // A date used as a length would make a long string.
    ctx.max_allowed_packet = 1024;
    set_user_variable(&ctx, Datum::Int(1), FieldType::int());
    change(&mut ctx);
    ctx
}

fn set_user_variable(ctx: &EvalContext, value: Datum, field_type: FieldType) {
    ctx.user_vars.lock().insert("week".to_owned(), (value, field_type));
}

type Change = fn(&mut EvalContext);

/// Each change, with the dependencies of which one must be named if it has an effect.
const CHANGES: &[(Dependencies, Change)] = &[
    (Dependencies::CLOCK, |ctx| ctx.now_micros += 61_000_000),
    (Dependencies::CLOCK, |ctx| ctx.clock = Arc::new(ManualClock::new(NOW + DAY))),
    (Dependencies::CLOCK.union(Dependencies::DATE), |ctx| ctx.now_micros += 400 * DAY),
    (Dependencies::TIME_ZONE, |ctx| ctx.time_zone = TimeZone::fixed(5 * 3600)),
    (Dependencies::SQL_MODE, |ctx| ctx.sql_mode = SqlMode::NO_UNSIGNED_SUBTRACTION),
    (Dependencies::DIV_PRECISION_INCREMENT, |ctx| ctx.div_precision_increment = 9),
    (Dependencies::MAX_ALLOWED_PACKET, |ctx| ctx.max_allowed_packet = 8),
    (Dependencies::COLLATION, |ctx| ctx.collation = Collation::Utf8mb4GeneralCi),
    (Dependencies::DEFAULT_WEEK_FORMAT, |ctx| ctx.default_week_format = 3),
    (Dependencies::SYSTEM_VARIABLES, |ctx| ctx.services = Some(Arc::new(Variables(1)))),
    (Dependencies::USER_VARIABLES, |ctx| set_user_variable(ctx, Datum::Int(2), FieldType::int())),
    (Dependencies::USER_VARIABLE_TYPES.union(Dependencies::USER_VARIABLES), |ctx| {
        set_user_variable(ctx, Datum::Double(1.0), FieldType::double());
    }),
    (Dependencies::ACCOUNT, |ctx| {
        let [user, current_user, current_role] = ["a@b", "a@%", "r"].map(str::to_owned);
        ctx.session = Arc::new(SessionInfo { user, current_user, current_role, ..SessionInfo::default() });
    }),
    (Dependencies::SESSION, |ctx| {
        let info = SessionInfo { database: Some("d".to_owned()), ..SessionInfo::default() };
        ctx.session = Arc::new(SessionInfo {
            connection_id: 5,
            last_insert_id: 6,
            found_rows: 7,
            row_count: 8,
            ..info
        });
    }),
    (Dependencies::RANDOM, |ctx| ctx.random = RandomSource::new(77)),
];

/// Settings that no sample need depend on.
const RARE_CHANGES: &[(Dependencies, Change)] = &[
    (Dependencies::GROUP_CONCAT_MAX_LEN, |ctx| ctx.group_concat_max_len = 4),
    (Dependencies::UTF8MB4_COLLATION, |ctx| ctx.utf8mb4_collation = Collation::Utf8mb4GeneralCi),
    (Dependencies::CLIENT_CHARSET, |ctx| ctx.client_charset = Charset::Latin1),
];

fn literal(text: &str, field_type: FieldType) -> Expr {
    let value = cast_datum(&text.into(), &FieldType::string(), &field_type, &EvalContext::default());
    Expr::literal(value.expect("a valid sample"), field_type)
}

fn time_of_day() -> Expr {
    literal("10:00:00", FieldType::duration(0))
}

/// All lists of up to two samples, and longer lists that end with a number, a unit or a date.
fn argument_lists(count: usize) -> Vec<Vec<Expr>> {
    let samples = [
        Expr::int(3),
        // A unit of time, and the name of the user variable.
        Expr::string("WEEK"),
        literal("2023-01-01 00:30:00", FieldType::datetime(0)),
        Expr::string("2023-01-01 00:30:00+01:00"),
        time_of_day(),
        literal("2023-01-00", FieldType::date()),
    ];
    let mut lists = vec![Vec::new()];
    for position in 0..count {
        let choices = match position {
            0 | 1 => &samples[..],
            2 => &samples[..3],
            _ => &samples[..1],
        };
        let extended = |list: &Vec<Expr>| -> Vec<Vec<Expr>> {
            choices.iter().map(|choice| list.iter().chain([choice]).cloned().collect()).collect()
        };
        lists = lists.iter().flat_map(extended).collect();
    }
    lists
}

/// The context with every change that these dependencies do not name.
fn context_without(named: Dependencies) -> EvalContext {
    let mut ctx = context(|_| {});
    let changes = CHANGES.iter().chain(RARE_CHANGES).filter(|(own, _)| !own.intersects(named));
    changes.for_each(|(_, change)| change(&mut ctx));
    ctx
}

/// Checks one call, and adds the positions of the [`CHANGES`] that have an effect on it.
fn check(effective: &mut BTreeSet<usize>, build: &dyn Fn(&EvalContext) -> Option<Expr>) {
    let outcome = |expr: &Expr, ctx: &EvalContext| (expr.field_type(), expr.eval_datum(ctx).ok());
    let rebuilt = |ctx: EvalContext| build(&ctx).map(|expr| outcome(&expr, &ctx));
    let base = context(|_| {});
    let (built, reads) = record(&base, || build(&base).map(|expr| (outcome(&expr, &base), expr)));
    let Some((expected, expr)) = built else { return };
    let (recorded, declared) = (reads.dependencies(), Dependencies::of(&expr));
    assert_eq!(rebuilt(context_without(recorded)).as_ref(), Some(&expected), "{expr} records {recorded:?}");
    // A store evaluates what another context has built.
    if expr.is_deterministic() {
        assert_eq!(outcome(&expr, &context_without(declared)), expected, "{expr} declares {declared:?}");
    }
    for (position, (own, change)) in CHANGES.iter().enumerate() {
        if own.intersects(recorded)
            && !effective.contains(&position)
            && rebuilt(context(*change)).as_ref() != Some(&expected)
        {
            effective.insert(position);
        }
    }
}

#[test]
fn every_function_records_and_declares_what_changes_its_result() {
    let mut effective = BTreeSet::new();
    // These take their values from the operating system and from a counter of the process.
    let is_repeatable = |name: &str| !matches!(name, "random_bytes" | "uuid_short");
    for function in all_functions().filter(|own| is_repeatable(own.name)) {
        if function.traits.contains(FunctionTraits::WAITS) {
            assert!(!function.is_pushable(), "{} must be declared VOLATILE or SESSION", function.name);
            continue;
        }
        for args in
            (function.min_args..=function.max_args.min(function.min_args + 1)).flat_map(argument_lists)
        {
            check(&mut effective, &|ctx| build_function(function.name, args.clone(), ctx).ok());
        }
    }
    let without_effect: Vec<_> = (0..CHANGES.len()).filter(|own| !effective.contains(own)).collect();
    assert!(without_effect.is_empty(), "no sample depends on changes {without_effect:?}");
}

#[test]
fn every_cast_records_and_declares_what_changes_its_result() {
    let temporal = [TypeCode::Date, TypeCode::Timestamp, TypeCode::Year].map(FieldType::new);
    let others = [FieldType::datetime(0), FieldType::duration(0), FieldType::int(), FieldType::string()];
    let mut effective = BTreeSet::new();
    for to in temporal.iter().chain(&others) {
        for arg in argument_lists(1).concat() {
            check(&mut effective, &|_| Some(build_cast(arg.clone(), to.clone())));
            check(&mut effective, &|_| Some(tidewater_expr::build_column_value(arg.clone(), to.clone())));
        }
    }
    assert!(effective.iter().any(|own| CHANGES[*own].0.contains(Dependencies::DATE)));
}

#[test]
fn a_folded_date_holds_until_midnight() {
    let ctx = context(|_| {});
    let (_, reads) = record(&ctx, || build_cast(time_of_day(), FieldType::datetime(0)).fold(&ctx));
    assert!(reads.are_comparable() && !reads.are_plan_settings());
    assert!(reads.hold_in(&context(|ctx| ctx.now_micros += DAY / 2)));
    assert!(!reads.hold_in(&context(|ctx| ctx.now_micros += DAY)));
}

#[test]
fn only_the_variables_that_were_read_are_compared() {
    let ctx = context(|_| {});
    let (_, reads) = record(&ctx, || build_function("getvar", vec![Expr::string("week")], &ctx));
    assert!(reads.hold_in(&context(|ctx| set_user_variable(ctx, Datum::Int(2), FieldType::int()))));
    assert!(reads.hold_in(&context(|ctx| ctx.services = Some(Arc::new(Variables(1))))));
    assert!(!reads.hold_in(&context(|ctx| set_user_variable(ctx, "a".into(), FieldType::string()))));
}

#[test]
fn an_enclosing_record_sees_nested_reads_unless_they_are_unrecorded() {
    let ctx = context(|_| {});
    let (_, reads) = record(&ctx, || {
        record(&ctx, || ctx.variable("lc_time_names"));
        unrecorded(|| ctx.now_micros());
    });
    assert_eq!(reads.dependencies(), Dependencies::SYSTEM_VARIABLES);
    assert!(!reads.hold_in(&context(|ctx| ctx.services = Some(Arc::new(Variables(1))))));
}
