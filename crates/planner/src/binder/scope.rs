//! Which names mean which columns.

use std::sync::Arc;

use tidewater_expr::internal::displayed_as;
use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_types::TypeFlags;

use crate::expr_tools::same;
use crate::{OutputColumn, PlanError};

/// The columns in sight, in the order `*` gives them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub(crate) columns: Vec<ScopeColumn>,
}

/// A column in sight.
#[derive(Clone, Debug)]
pub(crate) struct ScopeColumn {
    pub(crate) column: ColumnRef,
    /// The same value with the digits that `column` does not display; see [`super::merged_digits`].
    pub(crate) exact: Option<Box<ColumnRef>>,
    /// What the statement calls it.
    pub(crate) name: Arc<str>,
    /// The table's alias; empty for what is no column of a table.
    pub(crate) table: Arc<str>,
    /// The database; empty for derived tables.
    pub(crate) db: Arc<str>,
    /// What the table calls it.
    pub(crate) org_name: Arc<str>,
    /// The table's own name.
    pub(crate) org_table: Arc<str>,
    /// Seen only when qualified: USING and NATURAL show the other side's.
    pub(crate) coalesced: bool,
    /// Not part of `*`.
    pub(crate) hidden: bool,
    /// Its place among the columns of its table; USING and NATURAL change the order of a scope.
    pub(crate) ordinal: usize,
    /// The stored column that it shows, through any views and derived tables.
    pub(crate) origin: Option<Origin>,
}

/// A column of a stored table, in one reference to that table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) table: tidewater_codec::TableId,
    pub(crate) offset: usize,
    /// The column's id in the scan of the table.
    pub(crate) id: u64,
}

impl ScopeColumn {
    /// A computed output column.
    pub(crate) fn computed(column: ColumnRef, name: impl Into<Arc<str>>) -> Self {
        ScopeColumn {
            column,
            exact: None,
            name: name.into(),
            table: Arc::from(""),
            db: Arc::from(""),
            org_name: Arc::from(""),
            org_table: Arc::from(""),
            coalesced: false,
            hidden: false,
            ordinal: 0,
            origin: None,
        }
    }

    /// What a reference to the column means.
    pub(crate) fn value(&self) -> Expr {
        self.value_from(|column| Expr::Column(column.clone()))
    }

    /// Like [`Self::value`], with another way to read a column of the plan.
    pub(crate) fn value_from(&self, read: impl FnOnce(&ColumnRef) -> Expr) -> Expr {
        match &self.exact {
            Some(exact) => displayed_as(read(exact), &self.column.field_type),
            None => read(&self.column),
        }
    }

    /// The ID of the column that [`Self::value`] reads.
    pub(crate) fn read_id(&self) -> u64 {
        self.exact.as_deref().unwrap_or(&self.column).unique_id
    }

    /// Whether `expr` is [`Self::value`].
    pub(crate) fn is_value(&self, expr: &Expr) -> bool {
        match (&self.exact, expr) {
            (None, Expr::Column(column)) => column.unique_id == self.column.unique_id,
            (None, _) => false,
            (Some(_), _) => same(&self.value(), expr),
        }
    }

    /// As clients see it.
    pub(crate) fn output(&self) -> OutputColumn {
        OutputColumn {
            name: Arc::clone(&self.name),
            org_name: Arc::clone(&self.org_name),
            table: Arc::clone(&self.table),
            org_table: Arc::clone(&self.org_table),
            db: Arc::clone(&self.db),
            field_type: self.column.field_type.clone(),
        }
    }

    fn has_qualifier(&self, schema: Option<&ast::Ident>, table: Option<&ast::Ident>) -> bool {
        table.is_none_or(|table| table.eq_ignore_case(&self.table))
            && schema.is_none_or(|schema| self.db.is_empty() || schema.eq_ignore_case(&self.db))
    }
}

impl Scope {
    /// The column a name means; an unqualified name must not mean two.
    pub(crate) fn resolve(
        &self,
        name: &ast::ColumnName,
        clause: &'static str,
    ) -> Result<Option<&ScopeColumn>, PlanError> {
        let mut found: Option<&ScopeColumn> = None;
        for column in &self.columns {
            if !name.name.eq_ignore_case(&column.name)
                || !column.has_qualifier(name.schema.as_ref(), name.table.as_ref())
                || (column.coalesced && name.table.is_none())
            {
                continue;
            }
            match found {
                // A database in the name means a stored table rather than a derived one of the same name.
                Some(first) if name.schema.is_some() && first.db.is_empty() != column.db.is_empty() => {
                    found = Some(if first.db.is_empty() { column } else { first });
                }
                Some(first) if first.column.unique_id != column.column.unique_id => {
                    return Err(PlanError::AmbiguousColumn { column: column_text(name), clause });
                }
                _ => found = Some(column),
            }
        }
        Ok(found)
    }

    /// A column as error messages name it: by the names that the statement uses.
    pub(crate) fn path_of(&self, column: &ColumnRef) -> String {
        let Some(found) = self.columns.iter().find(|own| own.read_id() == column.unique_id) else {
            return column.name.to_string();
        };
        let parts = [&found.db, &found.table, &found.name];
        let parts: Vec<&str> =
            parts.into_iter().map(|part| &**part).filter(|part| !part.is_empty()).collect();
        parts.join(".")
    }

    /// The scope with some of its columns only.
    pub(crate) fn only(&self, shown: impl Fn(&ColumnRef) -> bool) -> Scope {
        Scope { columns: self.columns.iter().filter(|column| shown(&column.column)).cloned().collect() }
    }

    /// The columns of `table.*`, in the table's order.
    pub(crate) fn of_table(&self, name: &ast::ObjectName) -> Vec<&ScopeColumn> {
        let mut columns: Vec<_> = self
            .columns
            .iter()
            .filter(|column| !column.hidden && !column.table.is_empty())
            .filter(|column| column.has_qualifier(name.schema.as_ref(), Some(&name.name)))
            .collect();
        columns.sort_by_key(|column| column.ordinal);
        columns
    }

    /// The columns of `*`.
    pub(crate) fn star(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.columns.iter().filter(|column| !column.coalesced && !column.hidden)
    }

    /// All columns may be NULL now: the scope is the inner side of an outer join.
    pub(crate) fn make_nullable(&mut self) {
        for column in &mut self.columns {
            column.column.field_type.flags.remove(TypeFlags::NOT_NULL);
            column.exact.iter_mut().for_each(|exact| exact.field_type.flags.remove(TypeFlags::NOT_NULL));
        }
    }
}

/// A column's name as it was written.
pub(crate) fn column_text(name: &ast::ColumnName) -> String {
    let mut text = String::new();
    for qualifier in [&name.schema, &name.table].into_iter().flatten() {
        text.push_str(qualifier);
        text.push('.');
    }
    text.push_str(&name.name);
    text
}
