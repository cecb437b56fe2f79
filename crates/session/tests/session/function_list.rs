//! `docs/reference/functions.md` lists the functions that the registry has.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use tidewater_expr::{
    AggregateFunction, FunctionDef, FunctionTraits, VARIADIC, all_functions, function_aliases,
};

const HEAD: &str = "\
# Functions

This page is generated from the function registry. To add a function or regenerate the page, see
[Contributing](../../CONTRIBUTING.md#adding-a-function).

Functions marked *on stores* can be pushed down in filters and aggregations; the others run on the SQL node. Keywords
between arguments, such as `AS`, `FROM` and `USING`, follow MySQL. Aggregate and window functions are listed at the end.

";

/// What operators and the parser's own constructs are called in the registry.
const INTERNAL: &[&str] = &[
    "and",
    "between",
    "bitand",
    "bitneg",
    "bitor",
    "bitwise_bytes",
    "bitxor",
    "fulltext_match",
    "fulltext_rank",
    "fulltext_words",
    "case",
    "case_value",
    "cast",
    "collate",
    "column_value",
    "cast_compared",
    "cast_displayed",
    "cast_temporal_number",
    "convert_json",
    "convert_using",
    "div",
    "eq",
    "ge",
    "getvar",
    "gt",
    "in",
    "intdiv",
    "isfalse",
    "istrue",
    "json_memberof",
    "le",
    "leftshift",
    "like",
    "lt",
    "minus",
    "mul",
    "ne",
    "not",
    "nulleq",
    "or",
    "plus",
    "rightshift",
    "row",
    "setvar",
    "st_collect",
    "timestamp_at_utc",
    "trim_leading",
    "trim_trailing",
    "unaryminus",
    "vec_minus",
    "vec_mul",
    "vec_plus",
    "vec_sort_key",
    "xor",
];

const AGGREGATES: &[AggregateFunction] = &[
    AggregateFunction::AnyValue,
    AggregateFunction::ApproxCountDistinct,
    AggregateFunction::ApproxPercentile,
    AggregateFunction::Avg,
    AggregateFunction::BitAnd,
    AggregateFunction::BitOr,
    AggregateFunction::BitXor,
    AggregateFunction::Count,
    AggregateFunction::GroupConcat,
    AggregateFunction::JsonArrayAgg,
    AggregateFunction::JsonObjectAgg,
    AggregateFunction::Max,
    AggregateFunction::Min,
    AggregateFunction::StddevPop,
    AggregateFunction::StddevSamp,
    AggregateFunction::Sum,
    AggregateFunction::VarPop,
    AggregateFunction::VarSamp,
];

fn arguments(function: &FunctionDef) -> String {
    match (function.min_args, function.max_args) {
        (least, VARIADIC) => format!("{least} or more"),
        (least, most) if least == most => least.to_string(),
        (least, most) => format!("{least} to {most}"),
    }
}

fn place(function: &FunctionDef) -> &'static str {
    if function.is_pushable() {
        "on stores"
    } else if function.traits.contains(FunctionTraits::SESSION) {
        "once for a statement"
    } else {
        ""
    }
}

const WINDOWS: &str = "
Window functions: `ROW_NUMBER`, `RANK`, `DENSE_RANK`, `PERCENT_RANK`, `CUME_DIST`, `NTILE`, `LEAD`, `LAG`,
`FIRST_VALUE`, `LAST_VALUE`, `NTH_VALUE`, and the aggregates. A query block has up to 127 windows. As in MySQL,
`DISTINCT`, `IGNORE NULLS` and `FROM LAST` are refused there (1235).
";

fn list() -> String {
    let mut aliases: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (alias, name) in function_aliases() {
        aliases.entry(name).or_default().push(format!("`{}`", alias.to_uppercase()));
    }
    let functions: BTreeMap<&str, &FunctionDef> = all_functions()
        .filter(|function| !INTERNAL.contains(&function.name))
        .map(|function| (function.name, function))
        .collect();
    let mut text = String::from(HEAD);
    text.push_str("| name | arguments | runs | also called |\n| --- | --- | --- | --- |\n");
    for (name, function) in functions {
        let others = aliases.get(name).map_or_else(String::new, |names| names.join(", "));
        let cells =
            [format!("`{}`", name.to_uppercase()), arguments(function), place(function).to_owned(), others];
        let _ = writeln!(text, "| {} |", cells.join(" | "));
    }
    text.push_str("\nAggregates: ");
    let names: Vec<String> =
        AGGREGATES.iter().map(|aggregate| format!("`{}`", aggregate.name().to_uppercase())).collect();
    let _ = writeln!(text, "{}, `ST_COLLECT`.", names.join(", "));
    text.push_str(WINDOWS);
    text
}

#[test]
fn the_list_of_functions_is_fresh() {
    let folder = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it");
    let path = Path::new(&folder).join("../../docs/reference/functions.md");
    let wanted = list();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &wanted).expect("the page can be written");
    }
    let found = std::fs::read_to_string(&path).expect("the page is there");
    assert!(
        found == wanted,
        "docs/reference/functions.md is out of date: run this test with UPDATE_GOLDEN=1"
    );
}
