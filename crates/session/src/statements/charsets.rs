//! Collations in schema statements: where they name only `utf8mb4`, `default_collation_for_utf8mb4` is added; where they
//! name one that another stands in for, the client is warned.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tidewater_parser::ast::{
    AlterAction, AlterTable, ColumnDef, CreateTable, DataType, DatabaseOption, TableOption,
};
use tidewater_types::{Charset, Collation, ErrorCode, Warning};

use crate::session::Session;

/// Adds the collation to what names `utf8mb4` alone.
struct Naming {
    collation: &'static str,
}

impl Session {
    /// Warns once of each of these collations that is replaced by another.
    pub(crate) fn note_replaced_collations<'n>(&self, names: impl IntoIterator<Item = &'n str>) {
        let names: BTreeSet<&str> = names.into_iter().collect();
        for note in names.into_iter().filter_map(Collation::replacement_note) {
            self.warnings.push(Warning::new(ErrorCode::UnknownCollation, note));
        }
    }

    /// `None` while the variable says what holds anyway.
    fn naming(&self) -> Option<Naming> {
        let collation = self.vars.default_collation(Charset::Utf8mb4);
        let needed = collation != Charset::Utf8mb4.default_collation();
        needed.then_some(Naming { collation: collation.name() })
    }

    /// CREATE TABLE with its collations named.
    pub(crate) fn with_collations_named<'a>(&self, create: &'a CreateTable) -> Cow<'a, CreateTable> {
        self.note_replaced_collations(named(&create.columns, &create.options));
        let Some(naming) = self.naming() else { return Cow::Borrowed(create) };
        let mut create = create.clone();
        naming.table_options(&mut create.options);
        create.columns.iter_mut().for_each(|column| naming.column(column));
        Cow::Owned(create)
    }

    /// ALTER TABLE with its collations named.
    pub(crate) fn with_new_collations_named<'a>(&self, alter: &'a AlterTable) -> Cow<'a, AlterTable> {
        self.note_replaced_collations(alter.actions.iter().flat_map(named_by));
        let Some(naming) = self.naming() else { return Cow::Borrowed(alter) };
        let mut alter = alter.clone();
        alter.actions.iter_mut().for_each(|action| naming.action(action));
        Cow::Owned(alter)
    }

    /// Options of CREATE and ALTER DATABASE with the collation named.
    pub(crate) fn with_collation_named<'a>(
        &self,
        options: &'a [DatabaseOption],
    ) -> Cow<'a, [DatabaseOption]> {
        self.note_replaced_collations(options.iter().filter_map(|option| match option {
            DatabaseOption::Collate(name) => Some(name.as_str()),
            _ => None,
        }));
        let is_alone = |options: &[DatabaseOption]| {
            let names_charset =
                |option: &DatabaseOption| matches!(option, DatabaseOption::Charset(name) if is_utf8mb4(name));
            let names_collation = |option: &DatabaseOption| matches!(option, DatabaseOption::Collate(_));
            options.iter().any(names_charset) && !options.iter().any(names_collation)
        };
        match self.naming() {
            Some(naming) if is_alone(options) => {
                let collation = DatabaseOption::Collate(naming.collation.to_owned());
                Cow::Owned([options, &[collation]].concat())
            }
            _ => Cow::Borrowed(options),
        }
    }
}

impl Naming {
    fn action(&self, action: &mut AlterAction) {
        match action {
            AlterAction::AddColumn { column, .. }
            | AlterAction::ModifyColumn { column, .. }
            | AlterAction::ChangeColumn { column, .. } => self.column(column),
            AlterAction::AddColumns { columns, .. } => {
                columns.iter_mut().for_each(|column| self.column(column))
            }
            AlterAction::ConvertCharset { charset: Some(charset), collation } if is_utf8mb4(charset) => {
                collation.get_or_insert_with(|| self.collation.to_owned());
            }
            AlterAction::Options(options) => self.table_options(options),
            _ => {}
        }
    }

    fn column(&self, column: &mut ColumnDef) {
        let DataType { charset, collation, binary, .. } = &mut column.data_type;
        if charset.as_deref().is_some_and(is_utf8mb4) && !*binary {
            collation.get_or_insert_with(|| self.collation.to_owned());
        }
    }

    fn table_options(&self, options: &mut Vec<TableOption>) {
        let names_charset =
            |option: &TableOption| matches!(option, TableOption::Charset(name) if is_utf8mb4(name));
        let names_collation = |option: &TableOption| matches!(option, TableOption::Collate(_));
        if options.iter().any(names_charset) && !options.iter().any(names_collation) {
            options.push(TableOption::Collate(self.collation.to_owned()));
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

fn is_utf8mb4(name: &str) -> bool {
    Charset::from_name(name) == Some(Charset::Utf8mb4)
}
