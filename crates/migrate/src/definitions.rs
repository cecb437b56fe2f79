//! Compares the definitions of the source with those of the target.
//!
//! Both are parsed and reduced to attributes. An expression can still be worded in two ways, because MySQL prints its
//! own rewriting of what the target received through the log. The source then decides: `EXPLAIN` prints both versions
//! in its notation, without running them.

mod describe;
mod table;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use tidewater_types::{Charset, Collation};

use crate::check::Report;
use crate::error::Result;
use crate::inventory::{Definition, Inventory};
use crate::options::Plan;
use crate::server::{Server, identifier, literal, rejection};
use crate::tokens::{self, Kind};
use describe::{Description, Part, Value, describe};

/// Attributes that only choose where rows are kept. Tidewater accepts and ignores them.
const LINEAR: &str = "variant of partitioning";
const SUBPARTITIONING: &str = "subpartitioning";
const EXCERPT_CHARS: usize = 120;

/// One way in which an object differs.
struct Difference {
    text: String,
    changes_results: bool,
}

pub(crate) async fn compare(
    plan: &Plan,
    source: &Server,
    theirs: &Inventory,
    ours: &[Definition],
    report: &mut Report,
) -> Result<()> {
    let key = |definition: &Definition| (definition.kind.clone(), definition.name.to_lowercase());
    let mut remaining: BTreeMap<_, _> = ours.iter().map(|definition| (key(definition), definition)).collect();
    let mut referee = None;
    let functions = theirs.definitions.iter().filter(|definition| definition.kind == "FUNCTION");
    let functions: BTreeSet<String> =
        functions.map(|function| function.subject[function.database.len() + 1..].to_lowercase()).collect();
    for original in &theirs.definitions {
        let object = format!("{} {}", original.kind.to_lowercase(), original.name);
        let Some(copy) = remaining.remove(&key(original)) else {
            report.differ(&original.subject, format!("{object} is missing on the target"));
            continue;
        };
        if source.has_case_sensitive_names && copy.name != original.name && original.is_named_exactly() {
            report.differ(&original.subject, format!("{object} is named {} on the target", copy.name));
        }
        let (mut expected, mut found) = match describe_both(original, copy) {
            Ok(both) => both,
            Err(reason) => {
                report.differ(&original.subject, format!("{object} cannot be compared: {reason}"));
                continue;
            }
        };
        if differences(&expected, &found).iter().any(|difference| difference.changes_results) {
            // `USE` changes how a session prints views, so this needs a connection of its own.
            let referee = match &mut referee {
                Some(server) => server,
                none => none.insert(Server::source(plan).await?),
            };
            referee.run(&format!("USE {}", identifier(&original.database))).await?;
            let collation =
                original.context.get("collation_connection").map_or("utf8mb4_general_ci", String::as_str);
            _ = rejection(referee.run(&format!("SET collation_connection = {}", literal(collation))).await)?;
            // Each wording is sent once, so values that were equal stay equal.
            let mut reworded = BTreeMap::new();
            for value in expected.values_mut().chain(found.values_mut()).flat_map(Part::values_mut) {
                let Some(query) = &value.query else { continue };
                let answer = match reworded.entry(value.canonical.clone()) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new
                        .insert(reword(referee, &for_explain(query, &functions, &original.database)).await?),
                };
                if let Some(answer) = answer {
                    // The query of a view is easier to compare in one notation.
                    if original.kind == "VIEW" {
                        value.shown.clone_from(&answer.shown);
                    }
                    value.canonical.clone_from(&answer.canonical);
                }
            }
        }
        for Difference { text, changes_results } in differences(&expected, &found) {
            if changes_results {
                report.differ(&original.subject, format!("{object}: {text}"));
            } else if !(source.connection.is_mariadb() && text.starts_with("check ")) {
                // MariaDB's checks are renamed on purpose, because their names are unique only within a table.
                report.warn(format!("{object}: {text}"));
            }
        }
    }
    // What the source could not show has been reported already.
    let is_unreadable = |extra: &Definition| theirs.unreadable.iter().any(|text| text.contains(&extra.name));
    for extra in remaining.into_values().filter(|extra| !is_unreadable(extra)) {
        let text = format!("{} {} exists only on the target", extra.kind.to_lowercase(), extra.name);
        report.differ(&extra.subject, text);
    }
    Ok(())
}

/// Returns how two definitions differ as far as their text shows, without the differences that change no result.
pub fn differences_of(database: &str, source: &str, target: &str) -> Result<Vec<String>, String> {
    let [source, target] = [source, target].map(|sql| Definition {
        database: database.to_owned(),
        sql: sql.to_owned(),
        ..Definition::default()
    });
    let (expected, found) = describe_both(&source, &target)?;
    let all = differences(&expected, &found).into_iter();
    Ok(all.filter(|difference| difference.changes_results).map(|difference| difference.text).collect())
}

fn describe_both(original: &Definition, copy: &Definition) -> Result<(Description, Description), String> {
    let (mut expected, found) = (describe(original)?, describe(copy)?);
    // The source runs an event until the switch.
    for status in expected.values_mut().filter_map(|part| part.get_mut("status")) {
        *status = Value::of("expected to be DISABLED until the switch".to_owned(), "DISABLED".to_owned());
    }
    Ok((expected, found))
}

/// Replaces the calls of stored functions, which `EXPLAIN` could run and for which it needs `EXECUTE`. Also removes the
/// introducers of UTF-8 strings, after which it would print backslashes without escaping them.
fn for_explain(query: &str, functions: &BTreeSet<String>, home: &str) -> String {
    let (tokens, mut edits) = (tokens::split(query.as_bytes()), Vec::new());
    for pair in tokens.windows(2) {
        if pair[0].introduced().is_some_and(Charset::is_utf8) && pair[1].kind == Kind::Text {
            edits.push((pair[0].span.clone(), String::new()));
        }
    }
    for (index, call) in tokens.windows(3).enumerate() {
        let name = call[0].text().to_lowercase();
        if call[0].kind != Kind::Text && call[1].is("(") && functions.contains(&name) {
            let (start, database) = match &tokens[..index] {
                [.., database, dot] if dot.is(".") => (database.span.start, database.text()),
                _ => (call[0].span.start, home.to_owned()),
            };
            let name = literal(&format!("{}.{name}", database.to_lowercase()));
            // `RAND` keeps the optimizer from evaluating the replacement.
            let separator = if call[2].is(")") { "" } else { ", " };
            edits.push((start..call[1].span.end, format!("FIELD(RAND(), {name}{separator}")));
        }
    }
    tokens::replace(query.as_bytes(), edits)
}

/// Returns a query in the notation of the source, or `None` if the source does not accept it.
async fn reword(source: &mut Server, query: &str) -> Result<Option<Value>> {
    let format = if source.connection.is_mariadb() { "EXTENDED" } else { "FORMAT = TRADITIONAL" };
    let Ok(plan) = rejection(source.rows::<12>(&format!("EXPLAIN {format} {query}")).await)? else {
        return Ok(None);
    };
    let notes = source.rows::<3>("SHOW WARNINGS").await?;
    let Some([.., text]) = notes.iter().find(|[_, code, _]| code == "1003") else { return Ok(None) };
    let mut reworded = tokens::canonical(text, "");
    // Conditions on a table that the optimizer has read are gone from the text, so their constants must agree too.
    let is_evaluated = |cell: &String| {
        ["const", "system"].contains(&cell.as_str())
            || ["Impossible", "o matching", "optimized away", "const row"]
                .iter()
                .any(|note| cell.contains(note))
    };
    if plan.iter().any(|row| row[3..5].iter().chain(&row[10..]).any(is_evaluated)) {
        let is_constant = |token: &tokens::Token| {
            token.kind == Kind::Text || (token.kind == Kind::Word && token.value[0].is_ascii_digit())
        };
        let constants =
            tokens::split(query.as_bytes()).into_iter().filter(is_constant).map(|token| token.text());
        // `COUNT(*)` is printed as `COUNT(0)`, and `GROUP_CONCAT` with its separator.
        let constants: BTreeSet<String> = constants
            .filter(|text| text != "0" && text != ",")
            .filter(|text| Charset::from_name(text).is_none() && Collation::from_name(text).is_none())
            .collect();
        reworded.extend(constants);
        // So must the columns, which it has replaced by their present values.
        reworded.extend(tokens::names_and_comparisons(query));
    }
    Ok(Some(Value::of(text.trim_start_matches("/* select#1 */ ").to_owned(), reworded)))
}

fn differences(expected: &Description, found: &Description) -> Vec<Difference> {
    let is_equal = |left: &Part, right: &Part| changed_attributes(left, right).is_empty();
    let unmatched = |own: &Description, other: &Description| -> Description {
        let is_matched = |key, part| other.get(key).is_some_and(|twin| is_equal(part, twin));
        own.iter()
            .filter(|(key, part)| !is_matched(*key, *part))
            .map(|(key, part)| (key.clone(), part.clone()))
            .collect()
    };
    let (mut missing, mut extra) = (unmatched(expected, found), unmatched(found, expected));
    let (mut all, label) =
        (Vec::new(), |(kind, name): &(&str, String)| format!("{kind} {}", identifier(name)));
    let mut add = |text, changes_results| all.push(Difference { text, changes_results });
    // No statement of an application names a constraint, so a different name is not a different meaning.
    missing.retain(|key, part| {
        let mut twins = extra.iter().filter(|(other, twin)| other.0 == key.0 && is_equal(part, twin));
        let twin = twins.next().filter(|_| ["check", "foreign key", "index"].contains(&key.0));
        let Some(twin) = twin.map(|(twin, _)| twin.clone()) else { return true };
        add(format!("{} is named {} on the target", label(key), identifier(&twin.1)), key.0 == "index");
        extra.remove(&twin);
        false
    });
    for (key, part) in &missing {
        let Some(twin) = extra.remove(key) else {
            add(format!("{} is missing on the target", label(key)), true);
            continue;
        };
        let owner = if key.0.is_empty() { String::new() } else { format!(" of {}", label(key)) };
        for name in changed_attributes(part, &twin) {
            let [left, right] = excerpts([part.get(name), twin.get(name)]);
            let text = match name {
                "status" => format!("the status is {right} on the target, but {left}"),
                _ => format!("the {name}{owner} is {left} on the source, but {right} on the target"),
            };
            add(text, ![LINEAR, SUBPARTITIONING].contains(&name));
        }
    }
    for key in extra.keys() {
        add(format!("{} exists only on the target", label(key)), true);
    }
    all
}

fn changed_attributes(left: &Part, right: &Part) -> BTreeSet<&'static str> {
    let canonical = |part: &Part, name: &str| part.get(name).map(|value| value.canonical.clone());
    left.keys()
        .chain(right.keys())
        .copied()
        .filter(|name| canonical(left, name) != canonical(right, name))
        .collect()
}

/// Shortens long values to the part where they begin to differ.
fn excerpts(values: [Option<&Value>; 2]) -> [String; 2] {
    let [left, right] = values.map(|value| value.map_or("not set", |value| value.shown.as_str()));
    let common = left.chars().zip(right.chars()).take_while(|(left, right)| left == right).count();
    [left, right].map(|text| {
        let length = text.chars().count();
        let start = if length > EXCERPT_CHARS { common.saturating_sub(EXCERPT_CHARS / 4) } else { 0 };
        let excerpt: String = text.chars().skip(start).take(EXCERPT_CHARS).collect();
        let dots = |is_cut: bool| if is_cut { "..." } else { "" };
        format!("{}{excerpt}{}", dots(start > 0), dots(start + EXCERPT_CHARS < length))
    })
}
