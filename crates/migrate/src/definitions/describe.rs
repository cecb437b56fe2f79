//! Reduces a definition to parts and attributes that do not depend on how a server prints them.

use std::collections::BTreeMap;

use tidewater_parser::ast::{
    CreateView, DatabaseOption, ProgramDefinition, ProgramKind, ProgramOption, Query, QueryBody, Statement,
    TableRef,
};
use tidewater_parser::{ParserOptions, parse_stored_program};
use tidewater_types::{Charset, Collation, IntervalUnit, SqlMode};

use super::table;
use crate::constants::mask;
use crate::inventory::Definition;
use crate::server::list;
use crate::tokens::canonical;

/// The parts of an object, by kind and lower-case name. The object itself has an empty kind and name.
pub(crate) type Description = BTreeMap<(&'static str, String), Part>;
/// An attribute that has its default value is absent.
pub(crate) type Part = BTreeMap<&'static str, Value>;

#[derive(Clone)]
pub(crate) struct Value {
    pub(crate) shown: String,
    /// What is compared.
    pub(crate) canonical: String,
    /// For an expression or a query: a statement that the source can print in its own notation.
    pub(crate) query: Option<String>,
}

impl Value {
    pub(crate) fn exact(text: impl ToString) -> Self {
        Self::of(text.to_string(), text.to_string())
    }

    pub(crate) fn of(shown: String, canonical: String) -> Self {
        Self { shown, canonical, query: None }
    }

    pub(crate) fn sql(text: impl ToString, home: &str) -> Self {
        Self::of(text.to_string(), canonical(&text.to_string(), home))
    }

    /// MySQL stores comments in `utf8mb3`.
    pub(crate) fn comment(text: &str) -> Option<Self> {
        (!text.is_empty()).then(|| Self::of(format!("'{text}'"), mask(text)))
    }

    /// A collation equals its substitute, of which the check has warned.
    pub(crate) fn collation(name: &str) -> Self {
        Self::of(name.to_owned(), Collation::from_name(name).map_or(name, |known| known.name()).to_owned())
    }
}

/// Builds a part from the attributes that are present.
pub(crate) fn part(attributes: impl IntoIterator<Item = (&'static str, Option<Value>)>) -> Part {
    attributes.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

pub(crate) fn describe(definition: &Definition) -> Result<Description, String> {
    let context = |name: &str| definition.context.get(name).map(String::as_str);
    let modes = context("sql_mode").unwrap_or_default().split(',');
    let sql_mode =
        modes.filter_map(|name| name.parse::<SqlMode>().ok()).fold(SqlMode::empty(), |all, one| all | one);
    let parsed = parse_stored_program(&definition.sql, &ParserOptions { sql_mode });
    let home = definition.database.as_str();
    let mut own = match parsed.map_err(|error| error.to_string())?.statement {
        Statement::CreateTable(create) => return Ok(table::describe(&create, definition)),
        Statement::CreateDatabase(create) => {
            let (mut charset, mut collation) = (None, None);
            for option in &create.options {
                match option {
                    DatabaseOption::Charset(name) => charset = Some(name.as_str()),
                    DatabaseOption::Collate(name) => collation = Some(name.as_str()),
                    _ => {}
                }
            }
            part([(
                "collation",
                collation_of(definition, charset, collation).as_deref().map(Value::collation),
            )])
        }
        Statement::CreateView(view) => self::view(&view, home),
        Statement::CreateProgram(program) => self::program(&program, home, sql_mode),
        _ => return Err("the statement is of an unexpected kind".to_owned()),
    };
    let collations = |names: &str| {
        Value::of(names.to_owned(), list(names.split(", ").map(|name| Value::collation(name).canonical)))
    };
    own.extend(part([
        ("connection collation", context("collation_connection").map(Value::collation)),
        ("database collation", context("Database Collation").map(Value::collation)),
        ("collation of the result and parameters", context("parameter collations").map(collations)),
        ("preceding trigger", context("follows").map(|name| Value::of(name.to_owned(), name.to_lowercase()))),
        ("time zone", context("time_zone").map(|name| Value::of(name.to_owned(), name.to_lowercase()))),
    ]));
    Ok(Description::from([(("", String::new()), own)]))
}

/// A definition omits the collation that is the default of its character set.
pub(crate) fn collation_of(
    definition: &Definition,
    charset: Option<&str>,
    collation: Option<&str>,
) -> Option<String> {
    let utf8mb4 = definition.context.get("default_collation_for_utf8mb4");
    let utf8mb4 = utf8mb4.and_then(|name| Collation::from_name(name)).unwrap_or(Collation::Utf8mb4GeneralCi);
    let default = |name: &str| {
        Charset::from_name(name).map_or(name, |known| known.default_collation_with(utf8mb4).name()).to_owned()
    };
    collation.map(str::to_owned).or_else(|| charset.map(default))
}

fn view(view: &CreateView, home: &str) -> Part {
    let names = match view.columns.is_empty() {
        true => column_names(&view.query),
        false => view.columns.iter().map(|name| name.0.clone()).collect(),
    };
    let names = names.join(", ");
    let algorithm = view.algorithm.as_deref().filter(|name| !name.eq_ignore_ascii_case("UNDEFINED"));
    let mut query = Value { query: Some(view.query.to_string()), ..Value::sql(&view.query, home) };
    // With a single table and no subquery, a qualifier adds nothing to the name of a column.
    if let Some([TableRef::Table(table)]) = view.query.as_select().map(|select| select.from.as_slice())
        && table.alias.is_none()
        && query.canonical.matches("select ").count() == 1
    {
        query.canonical = query.canonical.replace(&format!("`{}` . ", table.name.name.lower()), "");
    }
    part([
        ("list of columns", Some(Value::of(names.clone(), mask(&names).replace("Name_exp_", "name_exp_")))),
        ("query", Some(query)),
        ("algorithm", algorithm.map(|name| Value::sql(name, ""))),
        ("definer", view.definer.as_ref().map(|name| Value::exact(definer(&name.user, &name.host)))),
        ("security", view.invoker.then(|| Value::exact("INVOKER"))),
        ("check option", view.check_option.as_ref().map(|level| Value::sql(level, ""))),
    ])
}

fn column_names(query: &Query) -> Vec<String> {
    let mut body = &query.body;
    loop {
        body = match body {
            QueryBody::Select(select) => return select.items.iter().filter_map(|item| item.name()).collect(),
            QueryBody::SetOperation(operation) => &operation.first,
            QueryBody::Query(inner) => &inner.body,
            QueryBody::Values(_) | QueryBody::Table(_) => return Vec::new(),
        };
    }
}

/// A role of MariaDB has no host.
fn definer(user: &str, host: &str) -> String {
    format!("{user}@{}", if host.is_empty() { "%".to_owned() } else { host.to_lowercase() })
}

fn program(program: &ProgramDefinition, home: &str, sql_mode: SqlMode) -> Part {
    let firing = program.firing.as_ref().map(|firing| {
        let timing = if firing.is_before { "BEFORE" } else { "AFTER" };
        Value::sql(format!("{timing} {} ON {}", firing.event, firing.table.name), "")
    });
    // Without the modes that only affect account statements or name groups of others.
    let modes = sql_mode - SqlMode::NO_AUTO_CREATE_USER - SqlMode::ANSI - SqlMode::TRADITIONAL;
    let mut own = part([
        ("definer", program.definer.as_ref().map(|name| Value::exact(definer(&name.user, &name.host)))),
        ("list of parameters", Some(Value::sql(&program.parameter_text, ""))),
        ("result type", program.returns.as_ref().map(table::data_type)),
        ("timing", firing),
        (
            "body",
            program.body.as_ref().map(|body| {
                let text = body.text.trim_end_matches([';', ' ', '\n']);
                Value::of(text.to_owned(), crate::tokens::canonical_body(text))
            }),
        ),
        ("sql_mode", Some(Value::exact(modes))),
        ("status", (program.kind == ProgramKind::Event).then(|| Value::exact("ENABLED"))),
    ]);
    own.extend(part(program.options.iter().map(|option| match option {
        ProgramOption::Comment(text) => ("comment", Value::comment(text)),
        ProgramOption::Deterministic(is) => ("determinism", is.then(|| Value::exact("DETERMINISTIC"))),
        ProgramOption::DataAccess(words) => {
            ("data access", (words != "CONTAINS SQL").then(|| Value::exact(words)))
        }
        ProgramOption::Invoker(is) => ("security", is.then(|| Value::exact("INVOKER"))),
        ProgramOption::At(time) => ("time", Some(Value::sql(time, home))),
        ProgramOption::Every(count, unit) => ("interval", Some(interval(&count.to_string(), *unit))),
        ProgramOption::Starts(time) => ("start", Some(Value::sql(time, home))),
        ProgramOption::Ends(time) => ("end", Some(Value::sql(time, home))),
        ProgramOption::Preserve(is) => ("completion", is.then(|| Value::exact("PRESERVE"))),
        ProgramOption::Enabled(is) => {
            ("status", Some(Value::exact(if *is { "ENABLED" } else { "DISABLED" })))
        }
        // The order of triggers is taken from `information_schema`.
        ProgramOption::Follows(_) | ProgramOption::Precedes(_) | ProgramOption::RenameTo(_) => ("", None),
    })));
    own
}

/// MySQL prints an interval with all its fields and after carrying, so that `90 MINUTE_SECOND` becomes
/// `1:30`.
fn interval(count: &str, unit: IntervalUnit) -> Value {
    // From the last field to the first.
    let weights: &[u64] = match unit {
        IntervalUnit::YearMonth => &[1, 12],
        IntervalUnit::DayHour => &[1, 24],
        IntervalUnit::DayMinute => &[1, 60, 1440],
        IntervalUnit::DaySecond => &[1, 60, 3600, 86_400],
        IntervalUnit::HourMinute | IntervalUnit::MinuteSecond => &[1, 60],
        IntervalUnit::HourSecond => &[1, 60, 3600],
        _ => &[1],
    };
    let count = count.replace('\'', "");
    let mut fields = count.rsplit(|own: char| !own.is_ascii_digit()).enumerate();
    let total = fields.try_fold(0u64, |total, (at, field)| {
        total.checked_add(field.parse::<u64>().ok()?.checked_mul(*weights.get(at)?)?)
    });
    let total = total.map_or_else(|| count.clone(), |total| total.to_string());
    Value::of(format!("{count} {unit:?}"), format!("{total} {unit:?}"))
}
