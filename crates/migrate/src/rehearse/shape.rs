//! Which aspects of its result a statement determines.

use super::objects::Traits;
use super::tokens::{Kind, Text};

pub(super) const SYSTEM_DATABASES: [&str; 4] = ["information_schema", "mysql", "performance_schema", "sys"];
/// Functions whose result depends on chance, the server or earlier statements.
pub(super) const VOLATILE: [&str; 26] = [
    "connection_id",
    "current_role",
    "current_user",
    "encrypt",
    "found_rows",
    "icu_version",
    "is_free_lock",
    "is_used_lock",
    "last_insert_id",
    "lastval",
    "ps_current_thread_id",
    "ps_thread_id",
    "rand",
    "random_bytes",
    "roles_graphml",
    "row_count",
    "session_user",
    "sys_guid",
    "sysdate",
    "system_user",
    "user",
    "uuid",
    "uuid_short",
    "uuid_v4",
    "uuid_v7",
    "version",
];
/// Functions whose result depends on the order of rows that tie.
pub(super) const ORDER_DEPENDENT: [&str; 9] =
    ["any_value", "first_value", "lag", "last_value", "lead", "nth_value", "ntile", "row_number", "rownum"];
pub(super) const CONCATENATIONS: [&str; 3] = ["group_concat", "json_arrayagg", "json_objectagg"];
const SUMS: [&str; 9] =
    ["avg", "std", "stddev", "stddev_pop", "stddev_samp", "sum", "var_pop", "var_samp", "variance"];
const CLOCK: [&str; 13] = [
    "curdate",
    "current_date",
    "current_time",
    "current_timestamp",
    "curtime",
    "localtime",
    "localtimestamp",
    "now",
    "sysdate",
    "unix_timestamp",
    "utc_date",
    "utc_time",
    "utc_timestamp",
];

#[derive(Clone, Copy)]
pub(super) struct Shape {
    /// The outermost query has `ORDER BY`.
    pub has_order: bool,
    /// The outermost query has `LIMIT`.
    pub has_limit: bool,
    /// One of several values that are equal in their collation can stand for all.
    pub has_groups: bool,
    /// It may select a column that is neither grouped nor aggregated.
    pub aggregates: bool,
    /// It joins the values of a group in an order that may be open.
    pub concatenates: bool,
    /// Floating-point results can differ in their last digits.
    pub computes: bool,
    /// The error of a floating-point result is relative to its terms, which can cancel.
    pub sums: bool,
    pub reads_clock: bool,
    /// Why no result is wrong.
    pub volatility: Option<&'static str>,
    /// Why the result may depend on the order in which a server reads rows.
    pub order_dependence: Option<&'static str>,
}

impl Shape {
    pub(super) fn of(text: &Text, database: Option<&str>, used: &Traits) -> Self {
        let has_any = |words: &[&str]| text.tokens.iter().any(|token| token.is_any(words));
        let has_groups = has_any(&["group", "distinct", "distinctrow"]) || text.calls_any(&["min", "max"]);
        let sums = text.calls_any(&SUMS);
        Self {
            has_order: text.find(&["order", "by"]).any(|token| token.depth == 0),
            has_limit: limit_offset(text).is_some(),
            has_groups: has_groups || used.has_groups || has_any(&["union", "intersect", "except"]),
            aggregates: has_groups || sums || text.calls_any(&["count"]),
            concatenates: used.concatenates || text.calls_any(&CONCATENATIONS),
            computes: used.has_definition
                || text.calls().any(|call| !call.is_any(&["in", "and", "or", "where"])),
            sums: sums || used.has_groups,
            reads_clock: used.has_definition || has_any(&CLOCK),
            volatility: volatility(text, database, used),
            order_dependence: order_dependence(text, used),
        }
    }

    /// Returns the statement with all result columns as further sort keys, so that no different rows tie.
    pub(super) fn without_ties(&self, text: &Text, columns: usize, direction: &str) -> Vec<u8> {
        let keys: Vec<String> = (1..=columns).map(|position| format!("{position} {direction}")).collect();
        let clause = format!("{} {}", if self.has_order { "," } else { "ORDER BY" }, keys.join(", "));
        text.with_insertion(limit_offset(text).unwrap_or(text.sql.len()), &clause)
    }
}

/// Returns the statement in a form that no cache of results answers.
pub(super) fn uncached(text: &Text) -> Vec<u8> {
    let select = text.tokens.windows(2).find(|pair| pair[0].is("select") && pair[0].depth == 0);
    match select.filter(|_| !text.has(&["sql_no_cache"]) && !text.has(&["sql_cache"])) {
        Some(pair) => text.with_insertion(pair[1].range.start, "SQL_NO_CACHE"),
        None => text.sql.clone(),
    }
}

fn limit_offset(text: &Text) -> Option<usize> {
    let is_limit = |index: usize| {
        let (token, unit) = (&text.tokens[index], text.tokens.get(index + 2));
        token.is_any(&["limit", "fetch"])
            || (token.is("offset") && unit.is_some_and(|it| it.is_any(&["row", "rows"])))
    };
    let index = (0..text.tokens.len()).find(|index| text.tokens[*index].depth == 0 && is_limit(*index))?;
    Some(text.tokens[index].range.start)
}

fn volatility(text: &Text, database: Option<&str>, used: &Traits) -> Option<&'static str> {
    let is_system = |name: &str| SYSTEM_DATABASES.contains(&name);
    let describes_server =
        text.tokens.first().is_some_and(|first| first.is_any(&["show", "describe", "desc"]))
            || database.is_some_and(is_system)
            || text
                .tokens
                .windows(2)
                .any(|pair| pair[0].is_name() && is_system(&pair[0].text) && pair[1].is("."))
            || text.tokens.iter().any(|token| token.kind == Kind::SystemVariable);
    if describes_server {
        Some("it describes the server")
    } else if text.calls_any(&VOLATILE) || text.has(&["current_user"]) || text.has(&["previous", "value"]) {
        Some("it calls a function whose result depends on chance, the server or the session")
    } else {
        used.is_volatile
            .then_some("it uses a view or function that depends on chance, the server or the session")
    }
}

fn order_dependence(text: &Text, used: &Traits) -> Option<&'static str> {
    if text.tokens.iter().any(|token| token.depth > 0 && token.is_any(&["limit", "fetch"])) {
        Some("a subquery has LIMIT, and its choice among rows that tie is not checked")
    } else if text.calls_any(&ORDER_DEPENDENT) || (text.has(&["over"]) && text.has(&["rows"])) {
        Some("it calls a function whose result depends on the order of rows that tie")
    } else if text.calls().any(|call| call.depth > 0 && CONCATENATIONS.contains(&call.text.as_str())) {
        Some("it computes with a list whose order may be unspecified")
    } else if text.has(&[":="]) {
        Some("it assigns to a variable, and the order of evaluation is unspecified")
    } else {
        used.is_order_dependent.then_some("it uses a view or function that may depend on the order of rows")
    }
}
