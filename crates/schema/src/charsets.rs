//! Session defaults in schema statements: a character set without COLLATE gets its default collation, a default
//! value gets the connection's character set, and a full-text index follows `innodb_ft_enable_stopword`. A collation
//! that is replaced by another causes a warning.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tidewater_parser::ast::{
    AlterAction, AlterTable, BytesLiteral, ColumnDef, ColumnOption, CreateTable, DataType, DatabaseOption,
    Expr, IndexKind, Literal, TableConstraint, TableOption,
};
use tidewater_statement::{StatementContext, WarningList};
use tidewater_types::{Charset, Collation, ErrorCode, Warning};

/// Writes the defaults of a session into a statement.
struct Naming {
    utf8mb4: Collation,
    stopwords: bool,
    client: Charset,
    connection: Charset,
}

/// Warns once of each of these collations that is replaced by another.
pub fn note_replaced_collations<'n>(warnings: &WarningList, names: impl IntoIterator<Item = &'n str>) {
    let names: BTreeSet<&str> = names.into_iter().collect();
    for note in names.into_iter().filter_map(Collation::replacement_note) {
        warnings.push(Warning::new(ErrorCode::UnknownCollation, note));
    }
}

/// `None` if the session has the built-in defaults.
fn naming(cx: &StatementContext) -> Option<Naming> {
    let utf8mb4 = cx.vars.default_collation(Charset::Utf8mb4);
    let stopwords = cx.vars.by_name("innodb_ft_enable_stopword") != "OFF";
    let (client, connection) = (cx.eval.client_charset(), cx.eval.collation().charset());
    (utf8mb4 != Charset::Utf8mb4.default_collation()
        || !stopwords
        || !client.is_utf8()
        || !connection.is_utf8())
    .then_some(Naming { utf8mb4, stopwords, client, connection })
}

/// CREATE TABLE with its collations named.
pub(crate) fn with_collations_named<'a>(
    cx: &StatementContext,
    create: &'a CreateTable,
) -> Cow<'a, CreateTable> {
    note_replaced_collations(&cx.warnings, named(&create.columns, &create.options));
    let Some(naming) = naming(cx) else { return Cow::Borrowed(create) };
    let mut create = create.clone();
    naming.table_options(&mut create.options);
    create.columns.iter_mut().for_each(|column| naming.column(column));
    create.constraints.iter_mut().for_each(|constraint| naming.constraint(constraint));
    Cow::Owned(create)
}

/// ALTER TABLE with its collations named.
pub(crate) fn with_new_collations_named<'a>(
    cx: &StatementContext,
    alter: &'a AlterTable,
) -> Cow<'a, AlterTable> {
    note_replaced_collations(&cx.warnings, alter.actions.iter().flat_map(named_by));
    let Some(naming) = naming(cx) else { return Cow::Borrowed(alter) };
    let mut alter = alter.clone();
    alter.actions.iter_mut().for_each(|action| naming.action(action));
    Cow::Owned(alter)
}

/// Options of CREATE and ALTER DATABASE with the collation named.
pub(crate) fn with_collation_named<'a>(
    cx: &StatementContext,
    options: &'a [DatabaseOption],
) -> Cow<'a, [DatabaseOption]> {
    note_replaced_collations(
        &cx.warnings,
        options.iter().filter_map(|option| match option {
            DatabaseOption::Collate(name) => Some(name.as_str()),
            _ => None,
        }),
    );
    let charset = options.iter().find_map(|option| match option {
        DatabaseOption::Charset(name) => Some(name.as_str()),
        _ => None,
    });
    match naming(cx).and_then(|naming| naming.collation(charset)) {
        Some(collation) if !options.iter().any(|option| matches!(option, DatabaseOption::Collate(_))) => {
            let collation = DatabaseOption::Collate(collation);
            Cow::Owned([options, &[collation]].concat())
        }
        _ => Cow::Borrowed(options),
    }
}

impl Naming {
    fn collation(&self, charset: Option<&str>) -> Option<String> {
        Some(Charset::from_name(charset?)?.default_collation_with(self.utf8mb4).name().to_owned())
    }

    fn constraint(&self, constraint: &mut TableConstraint) {
        if let TableConstraint::Index(index) = constraint
            && index.kind == IndexKind::FullText
            && !self.stopwords
        {
            index.options.parser.get_or_insert_with(|| tidewater_expr::fulltext::NO_STOPWORDS_PARSER.into());
        }
    }

    fn action(&self, action: &mut AlterAction) {
        match action {
            AlterAction::AddColumn { column, .. }
            | AlterAction::ModifyColumn { column, .. }
            | AlterAction::ChangeColumn { column, .. } => self.column(column),
            AlterAction::AddColumns { columns, constraints } => {
                columns.iter_mut().for_each(|column| self.column(column));
                constraints.iter_mut().for_each(|constraint| self.constraint(constraint));
            }
            AlterAction::AddConstraint(constraint) => self.constraint(constraint),
            AlterAction::ConvertCharset { charset, collation: collation @ None } => {
                *collation = self.collation(charset.as_deref())
            }
            AlterAction::Options(options) => self.table_options(options),
            AlterAction::SetDefault { value, .. } => self.default_value(value),
            _ => {}
        }
    }

    fn column(&self, column: &mut ColumnDef) {
        let DataType { charset, collation, binary, .. } = &mut column.data_type;
        if collation.is_none() && !*binary {
            *collation = self.collation(charset.as_deref());
        }
        for option in &mut column.options {
            if let ColumnOption::Default { value, .. } = option {
                self.default_value(value);
            }
        }
    }

    /// The text of the statement is UTF-8, but binary columns and introducers take the bytes that the client sent.
    fn default_value(&self, value: &mut Expr) {
        let Expr::Literal(Literal::String(string)) = value else { return };
        let sent_as = if string.charset.is_some() { self.client } else { self.connection };
        let bytes = sent_as.encode(&string.value);
        if *bytes != string.value && sent_as.decode(&bytes).is_ok_and(|text| *text == string.value) {
            let charset = Some(string.charset.take().unwrap_or_else(|| sent_as.name().to_owned()));
            *value = Expr::Literal(Literal::Hex(BytesLiteral { charset, value: bytes.into_owned() }));
        }
    }

    fn table_options(&self, options: &mut Vec<TableOption>) {
        let charset = options.iter().find_map(|option| match option {
            TableOption::Charset(name) => Some(name.as_str()),
            _ => None,
        });
        let collation = self.collation(charset);
        if !options.iter().any(|option| matches!(option, TableOption::Collate(_))) {
            options.extend(collation.map(TableOption::Collate));
        }
    }
}

/// The collations that columns and options of a table name.
fn named<'a>(columns: &'a [ColumnDef], options: &'a [TableOption]) -> Vec<&'a str> {
    let of_table = options.iter().filter_map(|option| match option {
        TableOption::Collate(name) => Some(name.as_str()),
        _ => None,
    });
    columns.iter().filter_map(|column| column.data_type.collation.as_deref()).chain(of_table).collect()
}

fn named_by(action: &AlterAction) -> Vec<&str> {
    match action {
        AlterAction::AddColumn { column, .. }
        | AlterAction::ModifyColumn { column, .. }
        | AlterAction::ChangeColumn { column, .. } => {
            column.data_type.collation.as_deref().into_iter().collect()
        }
        AlterAction::AddColumns { columns, .. } => named(columns, &[]),
        AlterAction::ConvertCharset { collation, .. } => collation.as_deref().into_iter().collect(),
        AlterAction::Options(options) => named(&[], options),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parse_create;

    #[test]
    fn the_session_default_applies_only_to_a_charset_without_collation() {
        let mut create = parse_create(
            "CREATE TABLE t (a TEXT CHARSET utf8mb4, b TEXT CHARSET utf8mb4 COLLATE utf8mb4_bin, c TEXT)",
        );
        let naming = Naming {
            utf8mb4: Collation::Utf8mb4GeneralCi,
            stopwords: true,
            client: Charset::Utf8mb4,
            connection: Charset::Utf8mb4,
        };
        create.columns.iter_mut().for_each(|column| naming.column(column));
        assert_eq!(named(&create.columns, &[]), ["utf8mb4_general_ci", "utf8mb4_bin"]);
    }
}
