//! The columns of a FROM clause, by name.

use std::rc::Rc;

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::{ColumnName, Ident, ObjectName};

#[derive(Clone, Default)]
pub(super) struct Scope {
    tables: Vec<Rc<Table>>,
    /// In the order of `*`.
    columns: Vec<Column>,
    /// The columns of some table are unknown.
    is_incomplete: bool,
}

struct Table {
    /// `None` for a derived table or common table expression.
    database: Option<Ident>,
    name: Ident,
    is_alias: bool,
}

#[derive(Clone)]
struct Column {
    table: Rc<Table>,
    name: Ident,
    /// Its position in the table.
    ordinal: usize,
    is_invisible: bool,
    /// `USING` shows the column of the other side instead.
    is_coalesced: bool,
}

/// What an unqualified name means.
#[derive(PartialEq, Eq)]
pub(super) enum Lookup {
    Found(ColumnName),
    Missing,
    /// It is ambiguous, may be in an unknown table, or has no unique qualified form.
    Unknown,
}

impl Scope {
    pub(super) fn unknown() -> Self {
        Self { is_incomplete: true, ..Self::default() }
    }

    pub(super) fn stored(database: &str, info: &TableInfo, alias: Option<&Ident>) -> Self {
        let name = alias.cloned().unwrap_or_else(|| info.name.as_str().into());
        let table = Table { database: Some(database.into()), name, is_alias: alias.is_some() };
        Self::of(table, info.public_columns().map(|column| (column.name.as_str().into(), column.invisible)))
    }

    pub(super) fn derived(alias: &Ident, names: Option<Vec<Ident>>) -> Self {
        let Some(names) = names else { return Self::unknown() };
        let table = Table { database: None, name: alias.clone(), is_alias: true };
        Self::of(table, names.into_iter().map(|name| (name, false)))
    }

    fn of(table: Table, columns: impl Iterator<Item = (Ident, bool)>) -> Self {
        let table = Rc::new(table);
        let columns = columns.enumerate().map(|(ordinal, (name, is_invisible))| Column {
            table: Rc::clone(&table),
            name,
            ordinal,
            is_invisible,
            is_coalesced: false,
        });
        Self { columns: columns.collect(), tables: vec![table], is_incomplete: false }
    }

    pub(super) fn table_count(&self) -> usize {
        self.tables.len()
    }

    pub(super) fn append(&mut self, mut right: Self) {
        self.tables.append(&mut right.tables);
        self.columns.append(&mut right.columns);
        self.is_incomplete |= right.is_incomplete;
    }

    /// The columns that a `NATURAL` join compares.
    pub(super) fn common_names(&self, right: &Self) -> Option<Vec<Ident>> {
        let is_common = |name: &&Ident| right.shown().any(|other| other.name.eq_ignore_case(name));
        let names = self.shown().map(|column| &column.name).filter(is_common);
        (!self.is_incomplete && !right.is_incomplete).then(|| names.cloned().collect())
    }

    /// The common columns come first, then the others of the side whose rows are all kept.
    pub(super) fn join_using(self, right: Self, names: &[Ident], keeps_right: bool) -> Self {
        let (mut kept, mut other) = if keeps_right { (right, self) } else { (self, right) };
        let is_common = |column: &Column| {
            !column.is_coalesced && names.iter().any(|name| name.eq_ignore_case(&column.name))
        };
        kept.columns.sort_by_key(|column| !is_common(column));
        for column in &mut other.columns {
            column.is_coalesced |= is_common(column);
        }
        kept.append(other);
        kept
    }

    pub(super) fn lookup(&self, name: &Ident) -> Lookup {
        let mut named =
            self.columns.iter().filter(|column| !column.is_coalesced && name.eq_ignore_case(&column.name));
        match (named.next(), named.next()) {
            (None, _) if !self.is_incomplete => Lookup::Missing,
            (Some(column), None) if !self.is_incomplete => {
                self.qualified(column).map_or(Lookup::Unknown, Lookup::Found)
            }
            _ => Lookup::Unknown,
        }
    }

    /// The columns of `*`.
    pub(super) fn all_columns(&self) -> Option<Vec<ColumnName>> {
        self.listed(self.shown())
    }

    /// The columns of `table.*`.
    pub(super) fn columns_of(&self, name: &ObjectName) -> Option<Vec<ColumnName>> {
        let is_named = |table: &Table| {
            let mut databases = name.schema.iter().zip(&table.database);
            name.name.eq_ignore_case(&table.name) && databases.all(|(given, own)| given.eq_ignore_case(own))
        };
        let mut columns: Vec<_> =
            self.columns.iter().filter(|column| !column.is_invisible && is_named(&column.table)).collect();
        columns.sort_by_key(|column| column.ordinal);
        self.listed(columns.into_iter())
    }

    fn shown(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| !column.is_coalesced && !column.is_invisible)
    }

    fn listed<'c>(&self, columns: impl Iterator<Item = &'c Column>) -> Option<Vec<ColumnName>> {
        let names: Option<Vec<_>> = columns.map(|column| self.qualified(column)).collect();
        names.filter(|_| !self.is_incomplete)
    }

    fn qualified(&self, Column { table, name, .. }: &Column) -> Option<ColumnName> {
        let has_namesake = self
            .tables
            .iter()
            .any(|other| !Rc::ptr_eq(other, table) && other.name.eq_ignore_case(&table.name));
        let schema = table.database.clone().filter(|_| has_namesake || !table.is_alias);
        let is_unique = schema.is_some() || !has_namesake;
        is_unique.then(|| ColumnName { schema, table: Some(table.name.clone()), name: name.clone() })
    }
}
