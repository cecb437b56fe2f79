//! ENGINES, CHARACTER_SETS, COLLATIONS, PROCESSLIST, variables and status.

use tidewater_accounts::Rights;
use tidewater_sysvars::{self as variables, Effect, Kind, Scope, Values};
use tidewater_types::{Charset, Collation, Datum};

use super::{Row, Source, optional, text};
use crate::SessionInfo;

/// The character sets in order of their names.
pub(crate) fn sorted_charsets() -> Vec<Charset> {
    let mut charsets = Charset::ALL.to_vec();
    charsets.sort_by_key(|charset| charset.name());
    charsets
}

/// The collations in order of their names.
fn sorted_collations() -> Vec<Collation> {
    let mut collations = Collation::ALL.to_vec();
    collations.sort_by_key(|collation| collation.name());
    collations
}

pub(crate) fn engines() -> Vec<Row> {
    vec![vec![
        text("InnoDB"),
        text("DEFAULT"),
        text("Supports transactions, row-level locking, and foreign keys"),
        text("YES"),
        text("YES"),
        text("YES"),
    ]]
}

pub(super) fn character_sets(source: &Source) -> Vec<Row> {
    let globals = source.node.services.variables.values();
    sorted_charsets()
        .into_iter()
        .map(|charset| {
            vec![
                text(charset.name()),
                text(globals.default_collation(charset).name()),
                text(charset.description()),
                Datum::UInt(charset.max_bytes() as u64),
            ]
        })
        .collect()
}

/// The columns of SHOW COLLATION.
fn collation_row(collation: Collation, default: Collation) -> Row {
    vec![
        text(collation.name()),
        text(collation.charset().name()),
        Datum::UInt(u64::from(collation.id())),
        text(if collation == default { "Yes" } else { "" }),
        text("Yes"),
        Datum::UInt(u64::from(collation.sort_length())),
        text(if collation.pad_space() { "PAD SPACE" } else { "NO PAD" }),
    ]
}

pub(super) fn collations(source: &Source) -> Vec<Row> {
    let globals = source.node.services.variables.values();
    collations_with(|charset| globals.default_collation(charset))
}

/// The collations, with these as the defaults of their character sets.
pub(crate) fn collations_with(default: impl Fn(Charset) -> Collation) -> Vec<Row> {
    let row = |collation: Collation| collation_row(collation, default(collation.charset()));
    sorted_collations().into_iter().map(row).collect()
}

pub(super) fn applicability() -> Vec<Row> {
    sorted_collations()
        .into_iter()
        .map(|collation| vec![text(collation.name()), text(collation.charset().name())])
        .collect()
}

pub(crate) fn processlist(source: &Source) -> Vec<Row> {
    process_rows(source, &source.node.sessions())
}

pub(super) fn process_rows(source: &Source, processes: &[SessionInfo]) -> Vec<Row> {
    processes
        .iter()
        .filter(|info| source.privileges.sees_process(&info.user))
        .map(|info| {
            vec![
                Datum::UInt(info.id),
                text(info.user.as_str()),
                text(info.host.as_str()),
                optional(info.db.as_deref()),
                text(&*info.command),
                Datum::Int((source.now_micros - info.since_micros).max(0) / 1_000_000),
                text(&*info.state),
                optional(info.statement.as_deref()),
            ]
        })
        .collect()
}

pub(super) fn variables(source: &Source, values: &Values) -> Vec<Row> {
    variables::all()
        .filter(|(_, definition)| source.privileges.sees_variable(definition.name))
        .map(|(id, definition)| vec![text(definition.name), text(values.get(id).as_ref())])
        .chain(source.node.host.extension_variables())
        .collect()
}

pub(super) fn keywords() -> Vec<Row> {
    tidewater_parser::reserved_words().iter().map(|word| vec![text(*word), Datum::Int(1)]).collect()
}

/// All variables with their bounds and whether they do anything.
pub(super) fn variables_info(source: &Source) -> Vec<Row> {
    let scope = |scope| match scope {
        Scope::Both => "SESSION,GLOBAL",
        Scope::Global => "GLOBAL",
        Scope::Session => "SESSION",
        Scope::ReadOnly => "NONE",
    };
    let listed = variables::all()
        .filter(|(_, definition)| definition.is_listed() && source.privileges.sees_variable(definition.name));
    listed
        .map(|(id, definition)| {
            let current = match definition.scope {
                Scope::Session | Scope::Both => source.session.get(id).clone(),
                Scope::Global | Scope::ReadOnly => source.node.services.variables.get(id),
            };
            let (min, max) = definition.kind.bounds().unzip();
            let words = match definition.kind {
                Kind::Enum(words) => Some(words.join(",")),
                _ => None,
            };
            vec![
                text(definition.name),
                text(scope(definition.scope)),
                text(definition.default),
                text(current.as_ref()),
                min.map_or(Datum::Null, Datum::Int),
                max.map_or(Datum::Null, Datum::UInt),
                optional(words),
                text(if definition.effect == Effect::Works { "NO" } else { "YES" }),
            ]
        })
        .collect()
}

/// The status variables of a connection, or the global ones.
pub(crate) fn status(source: &Source, connection: Option<u64>) -> Vec<Row> {
    source
        .node
        .host
        .status(connection)
        .into_iter()
        .map(|(name, value)| vec![text(name), text(value)])
        .collect()
}

pub(super) fn plan_regressions(source: &Source) -> Vec<Row> {
    if source.privileges.has_global(Rights::PROCESS) {
        source.node.host.plan_regressions()
    } else {
        Vec::new()
    }
}

pub(super) fn plan_history(source: &Source) -> Vec<Row> {
    if source.privileges.has_global(Rights::PROCESS) { source.node.host.plan_history() } else { Vec::new() }
}

pub(crate) fn plugins(source: &Source) -> Vec<Row> {
    ["mysql_native_password", "caching_sha2_password"]
        .iter()
        .map(|name| {
            vec![
                text(*name),
                text("1.0"),
                text("ACTIVE"),
                text("AUTHENTICATION"),
                text("1.1"),
                Datum::Null,
                Datum::Null,
                text("Tidewater"),
                text("password authentication"),
                text("MIT OR Apache-2.0"),
                text("FORCE"),
            ]
        })
        .chain(source.node.host.plugins())
        .collect()
}
