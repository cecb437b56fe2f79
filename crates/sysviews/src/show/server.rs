//! SHOW VARIABLES, STATUS, WARNINGS, ENGINES, CHARACTER SET, COLLATION, PROCESSLIST, PLUGINS, PRIVILEGES.

use tidewater_parser::ast::{Limit, VariableScope};
use tidewater_statement::StatementContext;
use tidewater_sysvars::{self as variables, Scope, SessionVariables};
use tidewater_types::{Datum, FieldType, SqlError, WarningLevel};

use super::{ShowSession, Table, literal_u64, text_type};
use crate::Source;
use crate::cells::text;
use crate::infoschema::server_tables;

/// Characters of a statement that SHOW PROCESSLIST without FULL prints.
const PROCESS_INFO_CHARS: usize = 100;

pub(super) fn variables(session: &dyn ShowSession, source: &Source, scope: Option<VariableScope>) -> Table {
    let global = scope == Some(VariableScope::Global);
    let mut rows: Vec<_> = variables::all()
        .filter(|(_, definition)| definition.is_listed() && !(global && definition.scope == Scope::Session))
        .filter(|(_, definition)| source.privileges.sees_variable(definition.name))
        .map(|(id, definition)| {
            let value = if global || definition.scope == Scope::Global {
                source.node.services.variables.get(id).to_string()
            } else {
                session.variable_text(id)
            };
            vec![text(definition.name), text(value)]
        })
        .collect();
    let name = |row: &[Datum]| tidewater_statement::datum_text(&row[0]);
    for added in source.node.host.extension_variables() {
        rows.insert(rows.partition_point(|row| name(row) < name(&added)), added);
    }
    Table::of_text(&["Variable_name", "Value"], rows)
}

pub(super) fn status(source: &Source, scope: Option<VariableScope>) -> Table {
    let connection = source.connection.filter(|_| scope != Some(VariableScope::Global));
    Table::of_text(&["Variable_name", "Value"], server_tables::status(source, connection))
}

pub(super) fn warnings(
    cx: &StatementContext,
    limit: Option<&Limit>,
    errors_only: bool,
) -> Result<Table, SqlError> {
    let (offset, count) = match limit {
        None => (0, u64::MAX),
        Some(limit) => (
            limit.offset.as_ref().and_then(literal_u64).unwrap_or(0),
            literal_u64(&limit.count).unwrap_or(u64::MAX),
        ),
    };
    let rows = cx
        .warnings
        .list()
        .into_iter()
        .filter(|warning| !errors_only || warning.level == WarningLevel::Error)
        .skip(usize::try_from(offset).unwrap_or(usize::MAX))
        .take(usize::try_from(count).unwrap_or(usize::MAX))
        .map(|warning| {
            let level = match warning.level {
                WarningLevel::Note => "Note",
                WarningLevel::Warning => "Warning",
                WarningLevel::Error => "Error",
            };
            vec![text(level), Datum::UInt(u64::from(warning.code)), text(warning.message)]
        })
        .collect();
    Ok(Table::new(&[("Level", text_type()), ("Code", FieldType::uint()), ("Message", text_type())], rows))
}

pub(super) fn warning_count(cx: &StatementContext, name: &str, errors_only: bool) -> Table {
    let count = if errors_only { cx.warnings.error_count() } else { cx.warnings.total() };
    Table::new(&[(name, FieldType::int())], vec![vec![Datum::Int(count as i64)]])
}

pub(super) fn engines() -> Table {
    Table::of_text(
        &["Engine", "Support", "Comment", "Transactions", "XA", "Savepoints"],
        server_tables::engines(),
    )
}

/// The defaults follow the session's `default_collation_for_utf8mb4`, and in the information schema the global one.
pub(super) fn charsets(variables: &SessionVariables) -> Table {
    let rows = server_tables::sorted_charsets()
        .into_iter()
        .map(|charset| {
            vec![
                text(charset.name()),
                text(charset.description()),
                text(variables.default_collation(charset).name()),
                Datum::Int(charset.max_bytes() as i64),
            ]
        })
        .collect();
    Table::new(
        &[
            ("Charset", text_type()),
            ("Description", text_type()),
            ("Default collation", text_type()),
            ("Maxlen", FieldType::int()),
        ],
        rows,
    )
}

pub(super) fn collations(variables: &SessionVariables) -> Table {
    let rows = server_tables::collations_with(|charset| variables.default_collation(charset));
    let (t, i) = (text_type, FieldType::uint);
    Table::new(
        &[
            ("Collation", t()),
            ("Charset", t()),
            ("Id", i()),
            ("Default", t()),
            ("Compiled", t()),
            ("Sortlen", i()),
            ("Pad_attribute", t()),
        ],
        rows,
    )
}

pub(super) fn processlist(source: &Source, full: bool) -> Table {
    let mut rows = server_tables::processlist(source);
    if !full {
        for row in &mut rows {
            if let Some(Datum::Bytes(info)) = row.last_mut() {
                let shown: String =
                    String::from_utf8_lossy(&*info).chars().take(PROCESS_INFO_CHARS).collect();
                *info = shown.into_bytes();
            }
        }
    }
    let t = text_type;
    Table::new(
        &[
            ("Id", FieldType::uint()),
            ("User", t()),
            ("Host", t()),
            ("db", t()),
            ("Command", t()),
            ("Time", FieldType::int()),
            ("State", t()),
            ("Info", t()),
        ],
        rows,
    )
}

pub(super) fn plugins(source: &Source) -> Table {
    // Plugins that can be disabled have TiDB's status words.
    let status = |row: &[Datum]| match (row[3] == text("AUTHENTICATION"), row[2] == text("ACTIVE")) {
        (true, _) => row[2].clone(),
        (false, true) => text("Ready-enable"),
        (false, false) => text("Ready-disable"),
    };
    let rows = server_tables::plugins(source)
        .into_iter()
        .map(|row| {
            vec![row[0].clone(), status(&row), row[3].clone(), row[5].clone(), row[9].clone(), row[1].clone()]
        })
        .collect();
    Table::of_text(&["Name", "Status", "Type", "Library", "License", "Version"], rows)
}

pub(super) fn privileges() -> Table {
    let rows = tidewater_accounts::PRIVILEGE_HELP
        .iter()
        .map(|(name, on, comment)| vec![text(*name), text(*on), text(*comment)])
        .chain(
            tidewater_accounts::Privileges::dynamic_names()
                .iter()
                .map(|name| vec![text(*name), text("Server Admin"), text("")]),
        )
        .collect();
    Table::of_text(&["Privilege", "Context", "Comment"], rows)
}
